//! Copies on a store that has gone back in time. They are true as far as they go, but do not show
//! where the PG's log ended.
//!
//! A process that is restored with its memory also gives new writes the versions of lost ones, until
//! it notices. The whole log of a restored copy is therefore compared, entry by entry.
//!
//! ```text
//!  intact copy:    1 -- 2 -- 3 -- 4 -- 5     3 to 5 were acknowledged after the snapshot.
//!  restored copy:  1 -- 2 -- 3'              3' has the version of another write.
//! ```
//!
//! | Stage | Rule | Function |
//! |---|---|---|
//! | Serving | A peer's later write exposes the restore | `is_behind`, `stand_down` |
//! | `GetInfo` | Restored copies alone do not start a PG | `only_restored` |
//! | Choosing a log | An intact copy of the same interval wins | `demote_restored` |
//! | Merging logs | A log that cannot be compared is not merged | `check_comparable` |
//! | Backfill | Versions do not vouch for the last writes | `drop_last_written` |

use super::lost_copies::Infos;
use crate::log::{Info, MergeError, PgLog};
use crate::pg::{Pg, PgContext, State};
use nacre_types::{EVersion, Epoch, Feature, OsdId};
use nacre_wire::Transaction;
use std::collections::BTreeSet;

/// More writes than clients can have in flight to one PG.
const REUSED_MAX: usize = 1_024;

/// How well a copy's log can be trusted to have every acknowledged write. The fields count in
/// order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    last_epoch_started: Epoch,
    /// It comes before the log's end, because a restored log can be longer and still lack writes.
    is_intact: bool,
    last_update: EVersion,
}

impl Pg {
    /// The epoch from which a copy's store counts again, if the copy has not started an interval
    /// since. An activation brings a copy up to date, so it then no longer counts as restored.
    fn restored_at(&self, ctx: &PgContext<'_>, osd: OsdId, info: &Info) -> Option<Epoch> {
        let since = self.peers.get(&osd).map_or(ctx.store_since, |peer| peer.store_since);
        let has_started = info.last_epoch_started > Epoch::ZERO;
        (has_started && info.last_epoch_started < since).then_some(since)
    }

    pub(super) fn is_restored(&self, ctx: &PgContext<'_>, osd: OsdId) -> bool {
        let info = self.peers.get(&osd).map_or(&self.info, |peer| &peer.info);
        self.restored_at(ctx, osd, info).is_some()
    }

    /// Fails if a restored copy may have reused versions that the authoritative log has trimmed.
    pub(super) fn check_comparable(
        &self,
        ctx: &PgContext<'_>,
        (osd, log): (OsdId, &PgLog),
        auth: &PgLog,
    ) -> Result<(), MergeError> {
        // Reused versions follow the last write that both logs share. If that is in the
        // authoritative log, or this log begins no earlier, the merge sees all entries that differ.
        let shares_first = auth.entries().next().is_some_and(|first| {
            log.at(first.version).is_some_and(|own| !own.is_other_write(first))
        });
        if shares_first || log.tail() >= auth.tail() || !self.is_restored(ctx, osd) {
            return Ok(());
        }

        // The callers then treat it as a log that is too old, and the copy is backfilled.
        Err(MergeError::NoOverlap {
            own_tail: log.tail(),
            own_head: log.head(),
            auth_tail: auth.tail(),
            auth_head: auth.head(),
        })
    }

    /// Keeps a restored copy from leading if a better copy has started the same interval. It then
    /// counts as one of an earlier interval, which the usual choice of the log ranks lower.
    pub(super) fn demote_restored(&self, ctx: &PgContext<'_>, infos: &mut Infos) {
        let rank = |osd: OsdId, info: &Info| Rank {
            last_epoch_started: info.last_epoch_started,
            is_intact: !self.is_restored(ctx, osd),
            last_update: info.last_update,
        };
        let complete = infos.iter().filter(|(_, info)| info.is_complete());
        let Some(best) = complete.map(|(&osd, info)| rank(osd, info)).max() else { return };

        for (&osd, info) in infos {
            let own = rank(osd, info);
            if own.last_epoch_started == best.last_epoch_started && !own.is_intact && own < best {
                info.last_epoch_started = own.last_epoch_started.prev();
            }
        }
    }

    /// Where no past intervals are known: the OSDs to wait for, if all complete copies are restored
    /// ones and an operator has not accepted that. Starting with them would lose writes silently.
    pub(super) fn only_restored(&self, ctx: &PgContext<'_>) -> BTreeSet<OsdId> {
        // An operator accepts the loss by marking the OSD lost after the restore.
        let is_doubtful = |osd: OsdId, info: &Info| {
            let Some(restored_at) = self.restored_at(ctx, osd, info) else { return false };
            ctx.map.osd(osd).is_some_and(|known| known.lost_at() < restored_at)
        };

        let mut complete = self.known_infos();
        complete.retain(|_, info| info.exists && info.is_complete());
        if complete.iter().all(|(&osd, info)| is_doubtful(osd, info)) {
            complete.into_keys().collect()
        } else {
            BTreeSet::new()
        }
    }

    /// Whether a peer has shown a write of this interval that the log here lacks, although it must
    /// have passed through it. The OSD acts on that at the end of the step.
    pub(crate) fn is_behind(&self, ctx: &mut PgContext<'_>, peer: OsdId, shown: EVersion) -> bool {
        // Only within an active interval has every write passed through every member's log.
        let is_behind = shown > self.log.head()
            && matches!(self.state(), State::Active | State::ReplicaActive)
            && self.members.is_member(peer)
            && ctx.map.has(Feature::RestoredStores);
        if is_behind {
            ctx.shared.peer_ahead = Some(peer);
        }
        is_behind
    }

    /// Stops all work until the next interval.
    pub(crate) fn stand_down(&mut self, ctx: &mut PgContext<'_>) {
        if !matches!(self.state(), State::Reset | State::Removing) {
            // This drops all that is under way. The osdmap has begun no interval, so the PG keeps
            // the members and the first epoch of the present one.
            let members = self.members.clone();
            let map = ctx.map.clone();
            self.start_interval(ctx, &map, false);
            self.info.history.same_interval_since = members.since;
            self.members = members;
        }

        if !self.missing.is_empty() && *self.state() != State::Removing {
            // What no client had seen at the time of the snapshot may have been read since.
            self.missing.all_seen();
            self.persist_everything(ctx);
        }
    }

    /// Removes a restored copy's last written objects before a backfill. That keeps an object whose
    /// version is right, but a reused version may stand for other data.
    pub(super) fn drop_last_written(&mut self, ctx: &mut PgContext<'_>, t: &mut Transaction) {
        if self.is_restored(ctx, self.me) {
            let last = self.log.entries().rev().filter(|entry| !entry.is_error());
            let objects: BTreeSet<_> = last.take(REUSED_MAX).map(|it| it.object.clone()).collect();
            let objects = Vec::from_iter(objects);
            self.note_removals(ctx, t, &objects);
            objects.iter().for_each(|object| t.remove(object));
        }
    }
}
