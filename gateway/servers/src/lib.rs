//! The gateways' processes: each takes its arguments, connects to the cluster and serves until it
//! is stopped.
//!
//! A development build does not optimize this crate. It must enter the data path through
//! functions that are neither generic nor async, or it compiles that code itself.
//!
//! This crate is internal: its items can change in any release.

#[doc(hidden)]
pub mod boot;
pub mod csi;
mod gateways;
pub mod mount;
pub mod nbd;
pub mod node;
pub mod s3;
