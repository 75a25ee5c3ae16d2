//! What the primary of a coded PG remembers. None of it outlives the interval.

mod backlog;
mod garbage;
mod job;
mod survey;
mod trend;
mod worn;

pub(crate) use backlog::{Backlog, RANK_LAST, is_rebuild};
pub(crate) use garbage::{Batch, BatchStage, Garbage, HeldShard, shard_id};
pub(crate) use job::{Job, JobStage};
pub(crate) use survey::{Census, NamedShard, Page, ShardScrub, Survey, SurveyStage};
use trend::Trend;
use worn::Worn;

use crate::objects::stripes::Rules;
use crate::pg::fetching::Fetching;
use nacre_erasure::messages::{Body, List};
use nacre_erasure::{Piece, Shard, Stripe};
use nacre_types::{Epoch, Instant, Needs, ObjectId, OsdId};
use nacre_wire::Data;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Coding {
    /// `None` unless the PG is active and its pool has a shard pool.
    pub rules: Option<Rules>,
    /// The osdmap of `rules` and `holders`.
    pub epoch: Epoch,
    /// The OSDs that have or get shards, each with the epoch since which it is up.
    pub holders: BTreeMap<OsdId, Option<Epoch>>,
    pub calls: BTreeMap<u64, Call>,
    /// When background work goes on.
    pub wake_at: Option<Instant>,

    pub gathers: BTreeMap<u64, Gather>,
    /// About the median time that the read of a shard takes.
    pub usual_read: Duration,
    /// The operations whose read of shards has failed.
    pub stalls: BTreeMap<u64, Stall>,
    /// The reads that were confirmed a second time, because they had found too few shards.
    pub reconfirmed: BTreeSet<u64>,

    /// The shards of these are pinned: they are not deleted, although no map may name them yet.
    pub uploads: BTreeMap<Owner, Upload>,
    /// After an upload has failed, large writes are replicated until then.
    pub uploads_from: Instant,
    /// The writes that are uploaded only when they no longer wait for space.
    pub postponed: BTreeSet<u64>,

    pub garbage: Garbage,

    pub survey: Option<Survey>,
    /// When the next survey begins, if one is needed.
    pub survey_at: Option<Instant>,
    /// The duration of the last survey that was not deep.
    pub survey_took: Duration,
    pub wants_deep_survey: bool,
    /// An administrator waits for it, so it ignores pauses and the permitted hours.
    pub is_deep_ordered: bool,
    /// Where it goes on, after it has given way to a quick survey.
    pub deep_position: Option<u64>,
    /// The next survey is a quick one, even if a deep one is wanted.
    pub needs_quick_survey: bool,
    /// The last one could not read the shards of an OSD that was down, so it is to be repeated.
    pub owes_deep_survey: bool,
    /// The last survey's result, unless a holder has changed since.
    pub census: Option<Census>,

    pub backlog: Backlog,
    pub job: Option<Job>,
    /// The OSD that had no room for a job.
    pub too_full: Option<OsdId>,
    /// The lowest pressure under which hashes have left the backlog since the last survey for that.
    pub lowest_pressure: u32,
    pub trend: Trend,
    pub worn: Worn,

    /// Heads that were last written by this wall time are to be defragmented.
    pub defragment_before_ms: Option<u64>,
    /// Since when an administrator waits for that.
    pub defragment_ordered_at: Option<Instant>,

    pub survey_rows: Fetching,
    pub job_rows: Fetching,
    pub garbage_rows: Fetching,
}

impl Coding {
    /// Requests a turn no later than `at`.
    pub fn wake(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// The census of the running survey, and that of the last one.
    pub fn censuses(&mut self) -> impl Iterator<Item = &mut Census> {
        let running = self.survey.iter_mut().map(|survey| &mut survey.census);
        running.chain(&mut self.census)
    }
}

/// Who waits for a read or an upload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Owner {
    Op(u64),
    Job,
}

/// A request to a holder, which is repeated until it gets a reply or expires.
#[derive(Debug)]
pub(crate) struct Call {
    pub to: OsdId,
    pub request: (Body, Data),
    /// How full a holder may be to take a shard, unless that follows from the ratios.
    pub limit_permille: Option<u32>,
    pub purpose: CallFor,
    pub began: Instant,
    pub resend_at: Instant,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum CallFor {
    Fetch { gather: u64, fetch: usize, shard: usize },
    Upload(Owner),
    List(List),
    Scrub(u64),
    Confirm,
    Delete,
}

/// A read of blocks from the replica and from stripes.
#[derive(Debug)]
pub(crate) struct Gather {
    pub owner: Owner,
    /// The number of an operation's read.
    pub piece: usize,
    pub object: ObjectId,
    /// The byte ranges that come from the replica, which are read as one.
    pub local_ranges: Vec<(u64, u64)>,
    pub local: Option<Data>,
    pub fetches: Vec<Fetch>,
    /// From then on, other shards are read beside those that have not arrived.
    pub late_at: Instant,
}

/// A read of the same rows of some shards of a stripe. Row N is the Nth block of every shard, and
/// any k blocks of a row give its others.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub stripe: Stripe,
    pub rows: Range<usize>,
    /// The numbers of the shards that the owner needs. Others are read only to decode these.
    pub wanted: Vec<usize>,
    /// Where the wanted blocks belong in the object.
    pub pieces: Vec<Piece>,
    /// One for each shard of the stripe.
    pub slots: Vec<Slot>,
    /// The rows that the slots are about: all, unless damage is being read around.
    pub part: Range<usize>,
    /// The wanted shards' data of each earlier part.
    pub earlier: Vec<Vec<Data>>,
    /// The holders that have failed to read this part.
    pub errors: usize,
    /// The checksums of all data blocks, once a parity shard has been read.
    pub data_crcs: Vec<u32>,
    /// Whether it goes on without blocks that the owner needs.
    pub is_rescue: bool,
    /// The rows of wanted shards that could not be read. Their data is only a filler.
    pub skipped: Vec<(usize, Range<usize>)>,
}

/// What a fetch knows of one shard.
///
/// ```text
///  Untried ──► Requested ──► Late
///     │            │           │
///     │            └─────┬─────┘ the reply, or its timeout
///     │                  ├──► Read
///     └──────────────────┴──► Unreachable or Lost
///      the holder is down
/// ```
///
/// A wanted shard also becomes `Read` when it is decoded from k others. The holders' replies drive
/// these transitions and can come in any order, so they are not asserted.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Slot {
    Untried,
    Requested,
    /// It may still arrive, but another shard is requested in its place.
    Late,
    /// It may be readable later.
    Unreachable,
    /// Its holder does not have it intact, or will not return.
    Lost,
    Read(Data),
}

/// What becomes of an operation that could not read enough shards.
#[derive(Debug)]
pub(crate) enum Stall {
    /// It runs again at that time.
    Until(Instant, Needs),
    Failed(String),
}

/// The new stripes of one write or job, from their first `Put` until their owner has ended.
#[derive(Debug)]
pub(crate) struct Upload {
    pub user: ObjectId,
    pub stripes: Vec<Stripe>,
    /// The OSD of each shard that is not durable yet.
    pub pending: Vec<OsdId>,
}

impl Upload {
    /// Whether its stripes may enter a map (E2).
    pub fn is_durable(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.stripes.iter().flat_map(|stripe| &stripe.shards)
    }
}
