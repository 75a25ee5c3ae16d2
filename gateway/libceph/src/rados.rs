//! `librados`: clusters, pools and objects.
//!
//! Every read and write is a list of `steps`, whether it comes from one call (`objects`) or from
//! a compound operation (`read_op`, `write_op`). `calls` keeps it in order with other calls on the
//! object, and `operation` runs it atomically.

mod absent;
mod aio;
mod calls;
mod cluster;
mod commands;
mod context;
mod listing;
mod locks;
mod objects;
mod operation;
mod pairs;
mod pools;
mod read_op;
mod snapshots;
mod steps;
mod watch;
mod write_op;

#[cfg(test)]
pub use absent::ABSENT;
pub use cluster::Rados;
pub use context::{Io, Place};
pub use locks::put_lockers;
pub(crate) use pools::rados_application_enable;
