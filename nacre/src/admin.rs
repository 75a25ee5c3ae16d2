//! Administration: each module is one noun of the command line. They ask the monitors, or an OSD,
//! and print the answer.

pub mod auth;
pub mod balancer;
pub mod bench;
pub mod config;
mod context;
pub mod crush;
mod crush_msr;
pub mod device;
pub mod explain;
pub mod force_quorum;
pub mod fs;
pub mod image;
pub mod image_args;
mod image_boot;
pub mod image_migration;
mod image_namespace;
mod image_space;
mod image_trash;
pub mod map;
pub mod mds;
pub mod mon;
mod mon_removal;
pub mod monitor_host;
pub mod nbd;
pub mod object;
mod object_value;
pub mod osd;
pub mod osd_local;
pub mod osd_removal;
pub mod osd_replacement;
pub mod pg;
pub mod plan;
pub mod pool;
pub mod s3;
pub mod slow;
pub mod status;
pub mod upgrade;

pub use context::Context;
