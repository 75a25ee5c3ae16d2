//! `librados`: clusters, pools and objects.

mod cluster;
mod context;

pub use cluster::Rados;
pub use context::{Context, Io, Place};
