//! The gateways' processes: each takes its arguments, connects to the cluster and serves until it
//! is stopped.
//!
//! This crate is on the data path. Keep each `run` neither generic nor async, or the caller
//! compiles the server.
//!
//! This crate is internal: its items can change in any release.

pub mod csi;
mod gateways;
pub mod mount;
pub mod nbd;
pub mod node;
pub mod s3;
