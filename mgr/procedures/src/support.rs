//! Support bundles: what the cluster and this host know, in one archive without secrets.

pub mod bundle;
mod cluster;
pub mod host;
