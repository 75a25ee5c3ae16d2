//! The programs `ceph`, `rbd` and `rados`, which are other names of the `nacre` binary, and
//! `nacre ceph-libs`. They parse and print as Ceph's do. The rules are in `nacre-ceph`.
//!
//! This crate is internal: its items can change in any release.

mod arguments;
mod ceph;
mod libs;
mod program;
mod rados;
mod rbd;

pub use libs::LibsCommand;
pub use program::Program;
