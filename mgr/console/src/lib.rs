//! What a command runs with: its [`Context`], which finds a credential and sends requests to the
//! cluster, and the terminal on which it prints results, progress and errors.
//!
//! This crate is internal: its items can change in any release.

pub mod auth;
mod context;
mod error;
pub mod help;
pub mod monitor_host;
pub mod names;
pub mod output;
mod plan;
pub mod rates;
pub mod times;

pub use context::{ADMIN, Context, daemons_dir, dev_dir, run_new_command};
pub use error::{explain_old_leader, sentence};
pub use plan::set_planning;
