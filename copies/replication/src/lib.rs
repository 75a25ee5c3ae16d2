//! Bucket replication, and the import of buckets and access keys from other stores.
//!
//! This crate is internal: its items can change in any release.

mod check;
mod command;
mod import;
pub mod keys;
mod listing;
mod run;
mod send;

pub use command::ReplicationCommand;
pub use import::ImportArgs;
pub use run::run_job;
