//! A Nacre file system as the kernel asks for it: what FUSE wants on one side, the cluster's client
//! on the other.
//!
//! ```text
//!  programs --> kernel --> /dev/fuse --> Served --> nacre_client::fs --> metadata server, OSDs
//! ```
//!
//! The kernel caches names, attributes and pages under this client's capabilities. They are
//! invalidated before another client changes them.

mod ancestors;
mod attributes;
mod directories;
mod failed_writes;
mod in_flight;
mod locks;
mod metadata;
mod open_files;
mod owners;
mod pages;
mod saved;
mod served;
mod space;
mod writers;
pub mod xattrs;

pub use pages::Pages;
pub use served::Served;
pub use space::Space;
