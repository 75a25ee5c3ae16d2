//! Scheduled snapshots: taking those that are due, and removing those that have expired.

mod retention;
pub mod run;
