//! The users, groups, roles and policies of one S3 account, and AWS's IAM API as a function on them.
//! It has no I/O and evaluates no policy: the gateway stores the [`Directory`] and decides who may
//! call what.
//!
//! This crate is internal: its items can change in any release.

mod call;
mod directory;
mod entities;
mod keys;
mod policies;
mod providers;
mod query;

pub use call::{Call, Error, Host, Result, action_names};
pub use directory::{
    DOCUMENT_BYTES_MAX, Directory, Entity, Key, Kind, PIN, Provider, Tags, account_in, arn,
    issuer_name,
};
pub use policies::encoded;
pub use query::{Parameters, date, escape, response};
