//! The rows of an index: an ordered map from S3 keys to objects, cut into ranges. What the rows of
//! one range mean, and every change of them, is here, as one pure function:
//!
//! ```text
//!   apply(rows, time, call) -> (changes, reply)
//! ```
//!
//! An OSD runs it over the omap of an object and makes the changes in one transaction, so a call is
//! one round trip and has no race in it. A bucket is such a map; so are the parts of a multipart
//! upload, and the lists of buckets, users and keys.
//!
//! | to learn | read |
//! |---|---|
//! | what can be asked | `call.rs`, a table |
//! | which rows there are | `keys.rs`, and `record.rs` for what they hold |
//! | how versions of a key change places | `versions.rs` |
//! | how keys move to another range while clients go on | `call/moves.rs`, `mover.rs` |
//! | what is always true | `audit.rs` |
//!
//! **Architecture Invariant:** no I/O and no clock. Whatever a caller sends is checked before it is
//! looked at (`check.rs`), and no call reads more than 1,000 rows or 4 MiB.

mod amend;
mod apply;
mod audit;
mod call;
mod check;
mod condition;
mod delete;
mod events;
mod expire;
mod garbage;
mod get;
mod header;
mod intents;
mod keys;
mod legacy;
mod list;
mod lock;
mod log;
mod mover;
mod moves;
mod parts;
mod put;
mod quota;
mod range;
mod record;
mod rows;
mod shape;
mod split_point;
mod stamp;
mod table;
mod uploads;
mod versions;
mod waits;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use apply::{Applied, Failure, apply};
pub use audit::{audit, blobs};
pub use call::*;
pub use check::{BYTES_MAX, Invalid, ROWS_MAX, SMALL_BYTES_MAX, TARGETS_MAX};
pub use header::{AT_TOP_SPLIT, Counters, Filling, Header, MOVER_SILENT_MS, Moved, Offer};
pub use keys::{ID_BYTES, KEY_BYTES_MAX};
pub use mover::{Mover, Step};
pub use parts::part_key;
pub use record::*;
pub use rows::{Row, Rows, Unreadable};
pub use shape::count_fields;
pub use stamp::Stamp;
