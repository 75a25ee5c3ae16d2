//! Peering after an administrator has given up data, with `osd lost` or `pg force-create`.

use crate::log::{BackfillMark, Best, Info, find_best};
use crate::pg::{Pg, PgContext, State};
use nacre_maps::OsdMap;
use nacre_types::{Epoch, OsdId, mutant};
use nacre_wire::messages::LogLevel;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Infos = BTreeMap<OsdId, Info>;

impl Pg {
    /// The copies to choose the acting set from. `None` if the PG has entered a state that waits.
    pub(super) fn candidates(&mut self, ctx: &mut PgContext<'_>) -> Option<Infos> {
        let mut infos = self.known_infos();
        self.demote_restored(ctx, &mut infos);
        if self.is_given_up(&ctx.map) && best_of(&infos).is_none() {
            if !mutant!(RecreatedUnheard) && !self.ask_every_osd(ctx) {
                return None;
            }
            // Only for this choice. The stored history keeps the PG incomplete without the mark.
            infos.values_mut().for_each(|info| info.history.last_epoch_started = Epoch::ZERO);
            if let Some(Best { osd, .. }) = best_of(&infos) {
                let (pg, version) = (self.id, infos[&osd].last_update);
                let text = format!("PG {pg}: recreated from the copy on {osd}, at {version}");
                ctx.log(LogLevel::Warning, text);
            } else {
                infos.insert(self.me, self.create_empty(ctx)?);
            }
        }
        if !mutant!(DivergedCopyActing) {
            self.exclude_diverged(&mut infos);
        }
        Some(infos)
    }

    /// A copy with writes that were given up may have trimmed its log past the last common entry.
    /// Its info looks up to date, but it cannot act until it is backfilled.
    pub(super) fn exclude_diverged(&self, infos: &mut Infos) {
        let Some(best) = best_of(infos) else { return };
        for (osd, info) in infos {
            if info.last_epoch_started < best.started
                && self.peering.diverged.get(osd) == Some(&info.last_update)
            {
                info.last_backfill = BackfillMark::START;
            }
        }
    }

    /// The primary's own log cannot be merged: its copy becomes a backfill target.
    pub(super) fn give_up_own_log(&mut self, ctx: &mut PgContext<'_>) {
        self.info.last_backfill = BackfillMark::START;
        self.persist_info(ctx);
        self.start_get_info(ctx);
    }

    /// Whether `pg force-create` was run since the PG was last active.
    fn is_given_up(&self, map: &OsdMap) -> bool {
        let ordered = map.pool(self.id.pool).and_then(|pool| pool.begun_anew.get(&self.id.seed));
        ordered.is_some_and(|&epoch| self.info.history.last_epoch_started < Epoch(epoch))
    }

    /// Returns whether every OSD has answered or is lost. Past intervals do not name all copies.
    fn ask_every_osd(&mut self, ctx: &mut PgContext<'_>) -> bool {
        let all = self.discovery_set(&ctx.map);
        let waiting: BTreeSet<OsdId> =
            all.probe.iter().copied().filter(|osd| !self.peers.contains_key(osd)).collect();
        if !waiting.is_empty() {
            self.peering.probe = all.probe;
            self.enter(ctx, State::GetInfo { waiting, discovery: true });
            self.send_queries(ctx);
        } else if all.is_down() {
            self.peering.blocking = all.blocking;
            self.enter(ctx, State::Down { blocked_by: all.blocked_by });
        } else {
            return true;
        }
        false
    }

    /// Creates an empty copy. A partial one is removed first, and peering then starts again.
    fn create_empty(&mut self, ctx: &mut PgContext<'_>) -> Option<Info> {
        if self.info.exists && !mutant!(RecreatedWithObjects) {
            self.start_removal(ctx);
            return None;
        }
        ctx.log(LogLevel::Warning, format!("PG {}: no complete copy, recreated empty", self.id));
        let empty = Info::created(self.id, self.info.history.created);
        self.info = Info { history: self.info.history, ..empty.clone() };
        self.info.follow(&self.log, &self.missing);
        self.persist_everything(ctx);
        Some(empty)
    }
}

pub(super) fn best_of(infos: &Infos) -> Option<Best> {
    find_best(infos.iter().map(|(&osd, info)| (osd, info)), None)
}
