//! Second copies of volumes: the blocks that a backup must read, and mirrors in another cluster.

use crate::{Call, Refusal};
use std::ops::Range;
use std::time::Duration;
use tokio::sync::mpsc;

/// Ascending ranges of bytes, in pages. The list is whole only if it ends with `None`.
pub type BlockPages = mpsc::Receiver<Result<Option<Vec<Range<u64>>>, Refusal>>;

/// Every call may be repeated.
pub trait Copies: Send + Sync {
    /// A snapshot's size, and its ranges from `start` on that may differ from the older snapshot
    /// `base`, or else from zeroes.
    fn blocks(
        &self,
        snapshot: String,
        base: Option<String>,
        start: u64,
    ) -> Call<'_, (u64, BlockPages)>;

    /// Changes a volume's mirror.
    fn mirror(&self, volume: String, change: MirrorChange) -> Call<'_, ()>;

    /// `NotFound` if the volume is not mirrored.
    fn mirror_status(&self, volume: String) -> Call<'_, MirrorStatus>;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MirrorChange {
    /// The volume must be copied at least this often, counted from so many seconds after midnight UTC.
    Enable(Option<(Duration, u32)>),
    /// It has no effect on a copy, which follows its primary.
    Disable,
    /// It fails with `InUse` only if waiting for the peer would not help.
    Promote,
    ForcePromote,
    Demote,
    /// Decides a split brain in the peer's favour.
    Resync,
}

#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct MirrorStatus {
    /// Why the copy does not follow its primary.
    pub problem: Option<String>,
    /// Both sites have the data as of this time, unless it is 0.
    pub synced_ms: u64,
    /// The size and the duration of the last transfer.
    pub sent_bytes: u64,
    pub sent_in_ms: u64,
}
