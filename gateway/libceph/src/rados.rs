//! `librados`: clusters, pools and objects.

mod absent;
mod cluster;
mod context;
mod pools;

#[cfg(test)]
pub use absent::ABSENT;
pub use cluster::Rados;
pub use context::{Context, Io, Place};
pub(crate) use pools::rados_application_enable;
