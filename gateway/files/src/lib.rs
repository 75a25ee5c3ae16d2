//! A Nacre file system as the kernel asks for it: what FUSE wants on one side, the cluster's client
//! on the other.
//!
//! ```text
//!  programs --> kernel --> /dev/fuse --> Served --> nacre_client::fs --> metadata server, OSDs
//! ```
//!
//! The kernel keeps no name and no attribute: it asks each time, and what this client holds needs
//! no further question. It keeps pages of files, and drops them when somebody else is about to
//! write.

mod attributes;
mod directories;
mod failed_writes;
mod locks;
mod open_files;
mod owners;
mod pages;
mod saved;
mod served;
mod space;
mod writers;
mod xattrs;

pub use pages::Pages;
pub use served::Served;
