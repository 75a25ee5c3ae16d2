//! `libcephfs`: files by path, by descriptor and by inode.
//!
//! ```text
//!  exports --> Client --> Call: walk, names, files, attributes, .. --> nacre_client::fs
//!                          '--> permissions
//! ```
//!
//! An `Inode *` is the inode's number, and an `Fh *` or a directory stream is a descriptor. So the
//! program has no pointer into a mount, and its references take no memory.
//!
//! **Architecture Invariant:** the MDS checks no user. `permissions` has every such rule, and
//! `walk` alone decides what is inside the mount's root.

mod absent;
mod attributes;
mod client;
mod directories;
mod errno;
mod exports;
mod files;
mod locks;
mod mount;
mod names;
mod permissions;
mod reclaim;
mod snapshots;
mod stat;
mod walk;

#[cfg(test)]
pub use absent::ABSENT;
