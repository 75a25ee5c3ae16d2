//! The object store engine of one OSD: atomic transactions over objects, journaled, checksummed,
//! indexed.
//!
//! **Architecture Invariant:** no I/O, no threads, no clock here. The store emits [`DiskRequest`]s
//! and is told of their ends; its index is behind [`Kv`]. What it guarantees after a crash at any
//! step: every committed transaction, and exactly a prefix of those submitted.

mod allocator;
mod apply;
mod block_usage;
mod changes;
mod checkpoint;
mod codec;
mod commit;
mod deferred;
mod discard;
mod disk;
mod engine;
mod fetch;
mod format;
mod fsck;
mod grow;
mod index;
mod io;
mod journal;
mod kv;
mod level;
mod merge;
mod mount;
mod object_store;
mod omap_usage;
mod packed;
mod read;
mod rewrite;
mod shards;
mod sharing;
mod space;
mod spill;
mod store;
mod superblock;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod write;

#[cfg(test)]
mod tests;

pub use changes::{Changes, KeyRanges};
pub use disk::{DiskDone, DiskError, DiskRequest, DiskSync};
#[doc(hidden)]
pub use fetch::{Fetch, Missing};
pub use format::{FormatError, FormatOptions, format, wipe};
pub use fsck::{FsckError, FsckReport, fsck, fsck_with_progress};
pub use grow::grow;
#[doc(hidden)]
pub use journal::doubt::DOUBT_KEY;
pub use kv::{Kv, KvError, KvOp};
pub use object_store::{
    OBJECT_INDEX, OMAP_PAGE_BYTES_MAX, OSD_META, ObjectStat, ObjectStore, StoreError, StoreEvent,
    StoreStats, Usage, meta_of,
};
#[doc(hidden)]
pub use packed::Algorithm;
#[doc(hidden)]
pub use spill::{SPILL_TOKEN, Spill};
pub use store::{ReplayReport, Store, StoreConfig};
pub use superblock::{FORMAT_VERSION, JOURNAL_BYTES_MIN, OpenError, Superblock, inspect};
