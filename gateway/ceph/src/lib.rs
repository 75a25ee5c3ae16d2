//! Ceph's conventions on top of Nacre's client: settings, keys, error numbers, and the rules for
//! images. The C libraries and the programs `ceph`, `rbd` and `rados` share them.

pub mod commands;
pub mod config;
pub mod equivalents;
mod error;
pub mod images;

pub use error::{Error, Result, warn_once};
