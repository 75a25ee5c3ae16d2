//! `nacre mirror` and its job. They drive the protocol of `nacre-mirroring` between real clusters.
//!
//! This crate is internal: its items can change in any release.

mod command;
mod mounts;
mod pairing;
pub mod peer;
mod status;
mod worker;

pub use command::MirrorCommand;
pub use worker::run_job;
