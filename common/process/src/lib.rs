//! The life of a long-running process: its log, readiness, shutdown, and running in the background.
//!
//! This crate is internal: its items can change in any release.

pub mod background;
pub mod log;
mod random;
pub mod ready;
mod shutdown;

pub use random::random_u64;
pub use shutdown::shutdown;
