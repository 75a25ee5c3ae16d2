//! Copies on a store that has gone back in time. They are true as far as they go, but do not show
//! where the PG's log ended.
//!
//! A process that is restored with its memory also gives new writes the versions of lost ones, until
//! it notices. The whole log of a restored copy is therefore compared, entry by entry.

use super::lost_copies::Infos;
use crate::log::{Info, MergeError, PgLog};
use crate::pg::{Pg, PgContext, State};
use nacre_types::{EVersion, Epoch, Feature, OsdId};
use nacre_wire::Transaction;
use std::collections::BTreeSet;

/// More writes than clients can have in flight to one PG.
const REUSED_MAX: usize = 1_024;

impl Pg {
    /// Since when the store of a copy counts, if that is later than the copy's last start.
    fn restored_at(&self, ctx: &PgContext<'_>, osd: OsdId, info: &Info) -> Option<Epoch> {
        let since = self.peers.get(&osd).map_or(ctx.store_since, |peer| peer.store_since);
        (Epoch::ZERO < info.last_epoch_started && info.last_epoch_started < since).then_some(since)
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
        let shares_first = auth.entries().next().is_some_and(|first| {
            log.at(first.version).is_some_and(|own| !own.is_other_write(first))
        });
        if shares_first || log.tail() >= auth.tail() || !self.is_restored(ctx, osd) {
            return Ok(());
        }
        let (own_tail, own_head) = (log.tail(), log.head());
        Err(MergeError::NoOverlap {
            own_tail,
            own_head,
            auth_tail: auth.tail(),
            auth_head: auth.head(),
        })
    }

    /// Counts a restored copy as one of an earlier interval, if its own has a copy that was not
    /// restored or has more.
    pub(super) fn demote_restored(&self, ctx: &PgContext<'_>, infos: &mut Infos) {
        let rank = |osd: OsdId, info: &Info| {
            (info.last_epoch_started, !self.is_restored(ctx, osd), info.last_update)
        };
        let complete = infos.iter().filter(|(_, info)| info.is_complete());
        let Some(best) = complete.map(|(&osd, info)| rank(osd, info)).max() else { return };
        for (&osd, info) in infos {
            let own @ (started, is_intact, _) = rank(osd, info);
            if started == best.0 && !is_intact && own < best {
                info.last_epoch_started = started.prev();
            }
        }
    }

    /// Where no past intervals are known: the OSDs to wait for, if all complete copies are restored
    /// ones and an operator has not accepted that.
    pub(super) fn only_restored(&self, ctx: &PgContext<'_>) -> BTreeSet<OsdId> {
        let infos = self.known_infos();
        let complete = infos.iter().filter(|(_, info)| info.exists && info.is_complete());
        let waited_for = complete.map(|(&osd, info)| {
            (ctx.map.osd(osd)?.lost_at() < self.restored_at(ctx, osd, info)?).then_some(osd)
        });
        waited_for.collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether a peer has shown a write of this interval that the log here lacks, although it must
    /// have passed through it. The OSD acts on that at the end of the step.
    pub(crate) fn is_behind(&self, ctx: &mut PgContext<'_>, peer: OsdId, shown: EVersion) -> bool {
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
            let (members, map) = (self.members.clone(), ctx.map.clone());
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

    /// Before a backfill, which keeps objects that have the right version.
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
