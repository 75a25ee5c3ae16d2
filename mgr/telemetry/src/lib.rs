//! What daemons and gateways report about themselves: metrics and crash reports. The exporter that
//! serves the metrics to Prometheus is in `nacre-monitor`.
//!
//! This crate is internal: its items can change in any release.

pub mod crash;
pub mod metrics;
