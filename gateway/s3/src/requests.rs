//! What each request does.

pub mod acls;
pub mod buckets;
pub mod complete;
pub mod copy;
pub mod delete;
pub mod encryption;
pub mod get;
pub mod lifecycle;
pub mod list;
mod list_metadata;
pub mod locks;
pub mod put;
pub mod replication;
pub mod settings;
pub mod tags;
pub mod uploads;
