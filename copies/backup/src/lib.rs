//! Backup to a restic repository, and restore from it.
//!
//! `repository` stores blobs and snapshots. `image`, `tree`, `bucket`, `objects` and `cluster` each
//! turn one kind of data into a restic tree and back, and `backup` and `restore` drive them.
//!
//! This crate is internal: its items can change in any release.

#![recursion_limit = "256"]

mod backup;
mod bucket;
mod catalog;
mod cli;
mod cluster;
mod folder;
mod image;
mod job;
mod objects;
mod pacer;
mod pages;
mod repository;
mod restore;
mod retention;
mod session;
mod source;
mod tree;

pub use cli::BackupCommand;
pub use job::{Schedule, run_job};
pub use repository::Access;
pub use restore::RestoreArgs;
pub use retention::Retention;
pub use session::add_repository;
pub use source::Source;
