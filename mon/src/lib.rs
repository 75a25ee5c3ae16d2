//! The monitors: a few machines that agree on the cluster's maps and publish them.
//!
//! `quorum` agrees on an order of opaque commands (Raft), `service` is the state they make,
//! `leader` decides what the next command is, `commands` is what people ask, `mon` ties them to
//! events and effects.
//!
//! **Architecture Invariant:** pure. The state is a function of the committed log alone; nothing
//! that a peer sends can make a monitor panic; nothing is promised before the driver reported it
//! durable.

mod balancer;
mod bootstrap;
mod census;
mod checkpoint;
mod commands;
mod config;
mod draft;
mod erasure;
mod error;
mod event;
mod explain;
mod failure_domain;
mod fault_groups;
mod forward;
mod health;
mod leader;
mod log_lines;
mod mon;
pub mod options;
mod osd_hosts;
mod pg_count;
mod placement;
mod plans;
mod quorum;
mod records;
mod recovery;
mod service;
mod session;
mod shared_disks;
mod sites;
mod survivor;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use balancer::offline::OfflineBalancer;
pub use config::{BatchConfig, CheckpointConfig, CommandConfig, MonConfig};
pub use error::OpenError;
pub use event::{LogLevel, MonEffect, MonEvent, Write};
pub use health::codes as health_codes;
pub use leader::PlanningJob;
pub use mon::schedules::RunnableJob;
pub use mon::{Bootstrap, Mon};
#[doc(hidden)]
pub use nacre_extension::{Embedded, Seal, TcpOnly};
pub use recovery::{RecoveryKey, StateCopy};
pub use survivor::Survivor;
