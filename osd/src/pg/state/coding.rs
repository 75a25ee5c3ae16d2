//! What the primary of a coded PG remembers. None of it outlives the interval.

mod backlog;

pub(crate) use backlog::Backlog;

use crate::objects::stripes::{Plan, Rules, Sharers};
use nacre_erasure::messages::{Body, Layout, List};
use nacre_erasure::{Piece, Shard, Stripe};
use nacre_types::{EVersion, Epoch, Instant, Needs, ObjectId, OsdId};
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
    pub gathers: BTreeMap<u64, Gather>,
    pub usual_read: Duration,
    /// The shards of these are pinned.
    pub uploads: BTreeMap<Owner, Upload>,
    /// After an upload has failed, large writes are replicated until then.
    pub uploads_from: Instant,
    /// The operations whose read of shards has failed.
    pub stalls: BTreeMap<u64, Stall>,
    /// Shards that may have no user any more.
    pub suspects: BTreeSet<(ObjectId, OsdId)>,
    pub has_lost_suspects: bool,
    pub collect_at: Instant,
    pub garbage: Option<Garbage>,
    /// The shards to whose deletion all replicas agree, by the mark that the monitors must confirm.
    pub condemned: BTreeMap<u64, Vec<(ObjectId, OsdId)>>,
    /// When `condemned` was last empty or shrank.
    pub deleted_at: Instant,
    pub survey: Option<Survey>,
    pub survey_at: Option<Instant>,
    pub survey_took: Duration,
    pub wants_deep_survey: bool,
    /// The last one could not read the shards of an OSD that was down, so it is to be repeated.
    pub owes_deep_survey: bool,
    /// The last survey's result, unless a holder has changed since.
    pub census: Option<Census>,
    pub backlog: Backlog,
    pub job: Option<Job>,
    /// The OSD that had no room for the last job, and until when it is not tried again.
    pub too_full: Option<OsdId>,
    pub too_full_until: Instant,
    /// When background work goes on.
    pub wake_at: Option<Instant>,
}

impl Coding {
    pub fn wake(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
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

/// A read of the same rows of some shards of a stripe.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub stripe: Stripe,
    pub rows: Range<usize>,
    pub wanted: Vec<usize>,
    pub pieces: Vec<Piece>,
    pub slots: Vec<Slot>,
    /// The rows that the slots are about: all, unless damage is being read around.
    pub part: Range<usize>,
    /// The wanted shards' data of each earlier part.
    pub earlier: Vec<Vec<Data>>,
    /// The holders that have failed to read this part.
    pub errors: usize,
    /// The checksums of all data blocks, once a parity shard has been read.
    pub data_crcs: Vec<u32>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Slot {
    Untried,
    Asked,
    Late,
    /// It may be readable later.
    Unreachable,
    Lost,
    Read(Data),
}

#[derive(Debug)]
pub(crate) enum Stall {
    Until(Instant, Needs),
    Failed(String),
}

#[derive(Debug)]
pub(crate) struct Upload {
    pub user: ObjectId,
    pub stripes: Vec<Stripe>,
    /// The OSD of each shard that is not durable yet.
    pub pending: Vec<OsdId>,
}

#[derive(Debug)]
pub(crate) struct Job {
    pub hash: u32,
    pub plan: Plan,
    pub is_throttled: bool,
    /// The head of the log when the replica was read.
    pub read_at: EVersion,
    /// The blocks for the replicas, once the job's reads have ended.
    pub data: Option<Data>,
    pub expires: Instant,
}

/// Shards that had no user when an empty entry was logged.
#[derive(Debug)]
pub(crate) struct Garbage {
    pub shards: Vec<(ObjectId, OsdId)>,
    pub entry: EVersion,
    /// Once the entry has committed: the replicas that have yet to confirm.
    pub unconfirmed: Option<usize>,
}

/// One walk over the PG.
#[derive(Debug)]
pub(crate) struct Survey {
    pub began: Instant,
    pub is_deep: bool,
    /// The positions of the hashes that are left.
    pub left: Range<u64>,
    pub next_page_at: Instant,
    pub page: Option<Page>,
    /// The newest write that it has seen, which must commit before the result counts.
    pub seen: EVersion,
    pub census: Census,
}

#[derive(Debug)]
pub(crate) struct Page {
    pub end: u64,
    pub hashes: Vec<(u32, Sharers)>,
    /// The shards that the maps name, by ID, with whether their holder has shown them intact.
    pub named: BTreeMap<u64, (Shard, bool)>,
    pub to_scrub: Vec<(Shard, Body)>,
    pub calls: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Census {
    pub layouts: BTreeSet<Layout>,
    pub stripes: u64,
    /// These two count shards.
    pub degraded: u64,
    pub misplaced: u64,
    /// The stripes with fewer than k intact shards, and some of their users.
    pub unfound: u64,
    pub unfound_users: BTreeMap<ObjectId, Layout>,
    /// Some maps were missing or damaged, or a read has found another lost shard.
    pub is_partial: bool,
}
