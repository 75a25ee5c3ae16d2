//! Buckets: what S3 means, over the pools of a cluster.
//!
//! ```text
//!   Store    accounts, access keys, the names of buckets
//!   Bucket   put, get, list, delete, copy; Upload for objects that come in parts
//!     |                                   |
//!   Tree     an ordered map over range    blobs: pieces of 4 MiB, written once
//!            objects (`index/`)           and never changed
//! ```
//!
//! Objects of the pool:
//!
//! | name | holds |
//! |---|---|
//! | `TREE.RANGE` | one range of a tree, as rows of an index |
//! | `TREE.map` | where the ranges of a tree begin: a hint, which may be behind |
//! | `ID.PIECE` | 4 MiB of a blob |
//!
//! Trees are `users`, `keys`, `names`, `b-ID` for each bucket, and `u-ID` for each upload, whose
//! keys are its parts. Quotas, master keys, large settings, traffic counters and the state of
//! garbage collection are in the namespace `meta`, and are created when they are first needed.
//!
//! **Invariant (s3 B2):** each change that a client sees is one transaction on one range. What has
//! to happen before it leaves something that is found and removed if it does not come to that: see
//! [`Store::walk`].
//!
//! **Architecture Invariant:** no executor, clock, socket or thread, as in the client. Digests and
//! secrets are the caller's.

mod access;
mod accounts;
mod buckets;
mod chores;
mod content;
mod copy;
mod documents;
mod error;
mod events;
mod gc;
mod hold;
mod id;
mod identities;
mod lifecycle;
mod log;
mod lookup;
mod master_keys;
mod objects;
mod ownership;
mod piece_cache;
mod quota;
mod reclaim;
mod records;
mod references;
mod removal;
mod shared_reads;
mod store;
mod traffic;
mod tree;
mod upload;
mod walk;
mod window;
mod writer;

pub use access::{Acl, Extra, Grant, Group, Right};
pub use accounts::{ANONYMOUS, AccessKey, User};
pub use content::Content;
pub use error::Error;
pub use events::{EventReader, EventRules, Subscription};
pub use gc::{Gc, GcReport, GcStatus, RulesReader};
pub use id::{hex, unhex};
pub use lifecycle::{Calendar, DAY, Expiry, LIFECYCLE, LifecycleRule};
pub use log::{LogReader, REPLICATION};
pub use master_keys::MasterKey;
pub use objects::{Bucket, Deleted};
pub use piece_cache::PieceCache;
pub use quota::{Limits, QuotaSubject};
pub use records::{BucketRecord, KeyRecord, Setting, UserRecord};
pub use store::{BucketInfo, Store};
pub use traffic::{Traffic, TrafficRow};
pub use tree::Page;
pub use upload::{Sealed, Upload};
pub use walk::Walked;
pub use writer::{Place, Writer};

/// What every operation of this crate returns.
pub type Result<T> = std::result::Result<T, Error>;

/// Content up to this lies in the range, beside the row of its object.
pub const SMALL_BYTES: u64 = 16 << 10;
/// The rest is cut into pieces of this size, each an object of the pool.
pub const PIECE_BYTES: u64 = 4 << 20;

#[cfg(test)]
mod tests;
