//! Administration: each module is one noun of the command line. They ask the monitors, or an OSD,
//! and print the answer.

pub mod auth;
pub mod balancer;
pub mod ca;
pub mod config;
pub mod crush;
mod crush_msr;
pub mod explain;
pub mod fs;
pub mod history;
pub mod image;
pub mod image_args;
mod image_boot;
mod image_copy;
mod image_fence;
mod image_group;
mod image_meta;
mod image_namespace;
mod image_space;
mod image_trash;
pub mod map;
pub mod object;
mod object_value;
pub mod osd;
pub mod pg;
pub mod plan;
pub mod pool;
pub mod qos;
pub mod s3;
pub mod slow;
pub mod status;
pub mod upgrade;

pub use nacre_console::Context;
