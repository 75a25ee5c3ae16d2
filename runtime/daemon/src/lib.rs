//! The OSD and MDS daemons, and the files in every daemon's directory.
//!
//! This crate is on the data path: the drivers and state machines are generic, and are compiled
//! here. Keep [`osd::run`] and [`mds::run`] neither generic nor async, or the caller compiles them.
//!
//! This crate is internal: its items can change in any release.

pub mod admission;
mod boot;
mod cpu_wait;
mod generation;
mod lineage;
pub mod mds;
pub mod old_directory;
pub mod osd;
mod osd_machine;
mod osd_metrics;
pub mod recovery_files;
mod save_settings;
mod settings;
pub mod wrappers;

pub use boot::mark_moved;
pub use lineage::Lineage;
pub use settings::Settings;

/// Follows the error of a daemon that cannot listen.
pub const RENUMBER_HINT: &str = "If this host has a new address, run `nacre host renumber OLD=NEW`";
