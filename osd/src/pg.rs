//! One placement group on one OSD: what it is, and what it remembers for those who work on it.
//!
//! The work is done above, in `impl Pg` blocks: `peering` takes it from the start of an interval to
//! its activation, `operations` carries out what clients ask, `replication` ships writes;
//! `recovery`, `backfill` and `scrub` keep copies whole. What each of them remembers is in
//! [`state`], behind methods.
//!
//! **Architecture Invariant:** all change happens inside `Osd::step`, through a [`PgContext`]. A PG
//! never reaches another PG or the OSD itself; what it wants of them it leaves in
//! [`Requests`](context::Requests).

pub mod context;
mod counts;
pub(crate) mod fetching;
pub(crate) mod lifecycle;
mod readiness;
pub(crate) mod shared;
pub mod state;

pub use context::{PgContext, Requests};
pub use readiness::{Readiness, RecoverySummary};
pub use shared::{OsdShared, used_permille};
pub use state::{Membership, State};

use crate::log::{Info, MissingSet, PastIntervals, PgLog};
use crate::stages::MeasuredWrites;
use nacre_types::{EVersion, Epoch, Instant, OsdId, PgId};
use nacre_wire::{Message, Packet};
use state::backfill::Backfill;
use state::lease::{Lease, ReplicaReads};
use state::peering::Peering;
use state::pipeline::Pipeline;
use state::recovery::Recovery;
use state::scrub::Scrub;
use state::transfers::Transfers;
use state::trimming::Trimming;
use state::writes::Writes;
use std::collections::{BTreeMap, BTreeSet};

/// What the primary knows of another copy.
#[derive(Clone, Debug)]
pub struct PgPeer {
    pub info: Info,
    /// Known once its log was compared (GetMissing) or it was activated; empty before.
    pub missing: MissingSet,
    /// Everything up to here is durable there, in this interval.
    pub durable: EVersion,
    /// Whether `missing` can be relied on.
    pub missing_known: bool,
    /// Newest version its log shares with the authoritative one; `None` while it has nothing to go
    /// by.
    pub common: Option<EVersion>,
    /// Since when this run of it is up.
    pub run: Epoch,
    /// Since when its store takes part: what went before left no trace in it, even under the same
    /// number.
    pub store_since: Epoch,
}

/// A PG's state on this OSD.
pub struct Pg {
    pub id: PgId,
    pub me: OsdId,
    pub members: Membership,
    pub info: Info,
    pub past: PastIntervals,
    pub log: PgLog,
    pub missing: MissingSet,
    state: State,
    state_since: Instant,
    /// When the present primary became that, as far as is known here: leases of locks count from
    /// then.
    pub(crate) primary_from: Instant,
    /// The map this PG was last advanced to.
    pub epoch: Epoch,
    /// Primary: the other copies heard of in this interval, strays too.
    pub peers: BTreeMap<OsdId, PgPeer>,
    /// Primary: members of the up set that are filled by backfill.
    pub backfill_targets: BTreeSet<OsdId>,
    /// Primary: acting equals up, nothing is missing, nothing to fill.
    pub clean: bool,
    /// Primary: who watches what.
    pub watch: crate::objects::watch::Registry,
    /// Gives the range of the copy's objects, also after the pool is gone. Only a split changes it.
    pub(crate) pg_num: u32,
    recount: Option<counts::Recount>,
    /// Whether `past` covers all since the PG was last clean; not if this OSD missed maps or has
    /// just met the PG.
    pub(crate) past_known: bool,
    /// The map epoch that is written down: older maps are not needed for this PG.
    pub(crate) written_epoch: Epoch,
    /// The membership changed and is not written down yet.
    pub(crate) dirty: bool,
    /// The start of the interval whose last write the store may have dropped.
    pub(crate) doubted_start: Option<Epoch>,
    pub(crate) peering: Peering,
    pub(crate) lease: Lease,
    pub(crate) replica_reads: ReplicaReads,
    pub(crate) parked: state::parked::Parked,
    pub(crate) pipeline: Pipeline,
    pub(crate) writes: Writes,
    pub(crate) measured: MeasuredWrites,
    pub(crate) report_seq: u64,
    /// Snapshots whose clones are all gone.
    pub(crate) trimming: Trimming,
    pub(crate) recovery: Recovery,
    pub(crate) transfers: Transfers,
    pub(crate) backfills: BTreeMap<OsdId, Backfill>,
    pub(crate) scrub: Scrub,
    pub(crate) coding: Box<state::coding::Coding>,
}

impl Pg {
    /// Where this copy stands in peering.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Whether this OSD is the first of the acting set, active or not.
    pub fn is_primary(&self) -> bool {
        self.members.primary() == Some(self.me)
    }

    /// Whether this OSD is the primary and has activated the PG. False on every replica.
    pub fn is_active(&self) -> bool {
        matches!(self.state, State::Active)
    }

    pub(crate) fn state_since(&self) -> Instant {
        self.state_since
    }

    /// The first epoch of the current interval, which names it in messages and tokens.
    pub fn interval(&self) -> Epoch {
        self.members.since
    }

    /// The one place a state changes.
    pub(crate) fn enter(&mut self, ctx: &mut PgContext<'_>, next: State) {
        assert!(
            self.state.may_become(&next),
            "{} of {}: {} must not become {}",
            self.id,
            self.me,
            self.state.name(),
            next.name()
        );
        self.state = next;
        self.state_since = ctx.now;
        ctx.requests.report.insert(self.id);
    }

    /// Everyone a write is shipped to besides this OSD: acting members and backfill targets.
    pub(crate) fn replicas(&self) -> Vec<OsdId> {
        let acting = self.members.acting.iter().copied().filter(|&osd| osd != self.me);
        if self.backfill_targets.is_empty() {
            return acting.collect();
        }
        let others =
            self.backfill_targets.iter().copied().filter(|&osd| !self.members.is_acting(osd));
        acting.chain(others).collect()
    }

    /// Sends a message of this PG to another member.
    pub(crate) fn send(&self, ctx: &mut PgContext<'_>, to: OsdId, message: impl Into<Message>) {
        let packet = ctx.packet(message).on(self.id);
        self.send_packet(ctx, to, packet);
    }

    pub(crate) fn send_packet(&self, ctx: &mut PgContext<'_>, to: OsdId, packet: Packet) {
        ctx.send_osd(to, packet);
    }

    /// Recovery: the object is whole here and on every acting member (or as far as it asked to be):
    /// operations that wait for it may go on.
    pub(crate) fn object_recovered(
        &mut self,
        ctx: &mut PgContext<'_>,
        _object: &nacre_types::ObjectId,
    ) {
        ctx.requests.kick.insert(self.id);
    }

    /// Recovery, scrub: whatever blocked operations may have gone; look at all of them.
    pub(crate) fn kick(&mut self, ctx: &mut PgContext<'_>) {
        ctx.requests.kick.insert(self.id);
    }

    /// Recovery: what `recovery_summary` says has changed enough to tell the monitors, or the PG
    /// may be clean now.
    pub(crate) fn recovery_changed(&mut self, ctx: &mut PgContext<'_>) {
        ctx.requests.report.insert(self.id);
        ctx.requests.kick.insert(self.id);
    }
}
