//! The files of a restic repository, versions 1 and 2, without I/O.
//!
//! Everything that touches each byte of a backup is here, so that only this crate needs
//! optimization. It is internal: its items can change in any release.

mod documents;
mod edit;
mod id;
mod index;
mod key;
mod pack;
pub mod text;
mod tree;

pub use documents::{Config, Lock, Snapshot};
pub use edit::TreeEdit;
pub use id::Id;
pub use index::{Index, IndexFile, Location, PackListing};
pub use key::Key;
pub use pack::{BLOB_BYTES_MAX, Blob, BlobKind, Codec, Pack};
pub use tree::{Attribute, Node, Quota, References};

#[cfg(test)]
mod tests;
