//! Administration, defined once. Each command of the monitors is a type with its arguments, and so
//! is its answer.
//!
//! The monitors read a command into a [`Question`] or a [`Change`] and answer with the type that
//! belongs to it; whoever asks uses the same types. [`table`] lists all commands with what each
//! needs. Names of fields are what programs see in JSON: Ceph's, where Ceph has the thing.

mod arguments;
pub mod audit;
pub mod auth;
pub mod balancer;
pub mod config;
pub mod crash;
pub mod crush;
pub mod erasure;
pub mod explain;
pub mod fence;
pub mod follow;
pub mod fs;
pub mod fs_clients;
pub mod fs_control;
pub mod fs_inspect;
pub mod fs_quota;
pub mod fs_scrub;
pub mod fs_snapshots;
pub mod fs_tree;
pub mod full_status;
pub mod growth;
pub mod guard;
pub mod history;
pub mod host;
pub mod job;
#[doc(hidden)]
pub mod keys;
pub mod mon;
pub mod mounts;
pub mod mute;
pub mod osd;
pub mod osd_daemon;
pub mod osd_perf;
pub mod pg;
pub mod plan;
pub mod pool;
pub mod qos;
pub mod redact;
#[doc(hidden)]
pub mod retention;
pub mod s3;
pub mod schedule;
pub mod sites;
#[doc(hidden)]
pub mod space;
pub mod stale;
pub mod status;
pub mod subvolume;
pub mod table;
#[cfg(test)]
mod tests;
pub mod text;
pub mod upgrade;
mod word;

pub use arguments::Misread;
pub use table::{Change, Command, Question, Request, Rules};
pub use word::Word;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// What a command gives back; as JSON for programs.
pub trait Answer: Serialize + DeserializeOwned + 'static {
    /// For people, in 80 columns. Empty where the monitors say in words what they did.
    fn text(&self) -> String {
        String::new()
    }
}

/// There is nothing to tell but that it was done.
impl Answer for () {}
