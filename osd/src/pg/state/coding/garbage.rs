//! The shards that are on their way to deletion, and the stages that they must pass (E4).
//! `coding/garbage.rs` moves them, and explains why each stage is needed.

use nacre_types::{EVersion, Instant, ObjectId, OsdId, mutant};
use std::collections::BTreeSet;

/// A shard's store object on one OSD. The order keeps the shards of a hash together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct HeldShard {
    pub object: ObjectId,
    pub holder: OsdId,
}

/// The ID of a shard, which its store object has in place of a snapshot ID.
pub(crate) fn shard_id(object: &ObjectId) -> u64 {
    object.snap.0
}

#[derive(Debug, Default)]
pub(crate) struct Garbage {
    /// Shards that may have no user any more. Nothing has been checked about them.
    pub suspects: BTreeSet<HeldShard>,
    /// Some suspects did not fit, so a survey has to find them again.
    pub has_overflowed: bool,
    /// When the next batch is taken from the suspects.
    pub check_at: Instant,
    /// The one batch that is `Logged` or `Confirming`.
    pub batch: Option<Batch>,
    /// The batches that are `Condemned`, oldest first.
    pub condemned: Vec<Batch>,
    /// When `condemned` was last empty or shrank.
    pub progress_at: Instant,
}

/// Shards that pass the stages together.
#[derive(Debug)]
pub(crate) struct Batch {
    pub shards: Vec<HeldShard>,
    stage: BatchStage,
}

/// How much of the proof that its shards are garbage a batch has.
///
/// ```text
///  suspects ◄─────────────────────────────────────────────────┐
///     │ not pinned, no object of the hash is missing,         │
///     ▼ and no map on the primary names it                    │
///  Checked                                                    │
///     │ the primary logs an empty entry                       │
///     ▼                                                       │
///  Logged                                                     │
///     │ the entry has committed on all members                │
///     ▼                                                       │
///  Confirming ── a replica's log differs, or it is silent ────┘
///     │ every replica has confirmed; the shards that
///     ▼ its maps name have left the batch
///  Condemned
///     │ the monitors have recorded the primary's mark
///     ▼
///  deleted
/// ```
///
/// The end of the interval drops a batch in any stage, and its shards stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchStage {
    Checked,
    Logged { entry: EVersion },
    Confirming { replicas_left: usize },
    Condemned { mark: u64 },
}

impl BatchStage {
    fn may_become(self, next: BatchStage) -> bool {
        use BatchStage::*;
        match (self, next) {
            (Checked, Logged { .. }) => true,
            (Logged { .. }, Confirming { .. }) => true,
            (Confirming { replicas_left: old }, Confirming { replicas_left }) => {
                replicas_left + 1 == old
            }
            (Confirming { replicas_left: 0 }, Condemned { .. }) => true,
            // The simulator's own checker has to catch this mutant.
            (_, Condemned { .. }) => mutant!(ShardBarrierSkipped),
            _ => false,
        }
    }
}

impl Batch {
    pub fn checked(shards: Vec<HeldShard>) -> Batch {
        Batch { shards, stage: BatchStage::Checked }
    }

    pub fn stage(&self) -> BatchStage {
        self.stage
    }

    /// The one place where the stage changes.
    pub fn enter(&mut self, next: BatchStage) {
        let stage = self.stage;
        assert!(stage.may_become(next), "E4: garbage must not go from {stage:?} to {next:?}");
        self.stage = next;
    }

    /// Whether the batch has passed every stage, once the monitors have recorded this mark.
    pub fn is_deletable(&self, confirmed_mark: u64) -> bool {
        matches!(self.stage, BatchStage::Condemned { mark } if mark <= confirmed_mark)
    }
}

impl Garbage {
    /// Lets a batch that all replicas have confirmed wait for a mark.
    pub fn condemn(&mut self, mut batch: Batch, mark: u64) {
        batch.enter(BatchStage::Condemned { mark });

        // The mark does not rise while the monitors are away, so merging keeps the list short.
        match self.condemned.last_mut() {
            Some(last) if last.stage == batch.stage => last.shards.extend(batch.shards),
            _ => self.condemned.push(batch),
        }
    }

    pub fn condemned_shards(&self) -> usize {
        self.condemned.iter().map(|batch| batch.shards.len()).sum()
    }
}
