//! How metrics reach Prometheus, whose only targets are the monitors.
//!
//! ```text
//!  MDS, gateway, mount --push--> any monitor <--ask-- exporter --ask--> every OSD
//!                                     ^                  ^
//!                   its own metrics   +--- Prometheus ---+   everything else
//! ```
//!
//! The exporter is the leader, or without one the first monitor by name that responds. The labels of
//! a series never name the exporter, so the series continues when that changes.

mod gather;
mod liveness;
mod liveness_file;
mod reports;
mod routes;
mod token;

pub use routes::Routes;
