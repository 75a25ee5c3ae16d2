//! The monitor daemon, and what it serves over HTTPS: the dashboard, the Prometheus exporter and
//! the requests of hosts that join. Its scheduler starts jobs and scheduled snapshots.
//!
//! This crate is internal: its items can change in any release.

mod metrics;
mod mon;
mod probes;
mod scheduler;
mod seal_watch;
mod share_maps;
pub mod web;

pub use mon::run;
