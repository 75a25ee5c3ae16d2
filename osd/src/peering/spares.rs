//! Complete copies outside the up set, which keep a PG redundant and available while it moves.

use super::Choice;
use super::lost_copies::{Infos, best_of};
use crate::log::{Best, Info};
use crate::pg::{Pg, PgContext};
use nacre_maps::OsdMap;
use nacre_types::{EVersion, Feature, OsdId, mutant};

/// Whether the copy has every acknowledged write.
pub(super) fn has_everything(info: &Info, best: Best) -> bool {
    let is_current = info.last_epoch_started >= best.started || info.last_update == best.seen_to;
    info.is_complete() && info.missing_count == 0 && is_current
}

impl Pg {
    /// The members of the up set that lack objects, if a spare has everything. They act only where
    /// spares do not fill the acting set.
    pub(super) fn deferred_members(&self, infos: &Infos, map: &OsdMap) -> Vec<OsdId> {
        // A primary of level 1 would choose differently, and the two would alternate forever.
        if !map.has(Feature::SpareReplicas) || mutant!(SpareReplacedEarly) {
            return Vec::new();
        }
        let Some(best) = best_of(infos) else { return Vec::new() };
        let is_spare = |(osd, info): (&OsdId, &Info)| {
            !self.members.up.contains(osd)
                && has_everything(info, best)
                && info.last_update > EVersion::ZERO
        };
        if !infos.iter().any(is_spare) {
            return Vec::new();
        }
        let lacks =
            |osd: &OsdId| infos.get(osd).is_some_and(|info| !info.exists || info.missing_count > 0);
        self.members.up.iter().copied().filter(lacks).collect()
    }

    /// Below `min_size`, asks for the copies that were heard only after the acting set was chosen.
    pub(super) fn enlist_spares(&mut self, ctx: &mut PgContext<'_>) {
        if !self.is_active() || self.is_writeable(ctx) || mutant!(LateSpareIgnored) {
            return;
        }
        let mut infos = self.known_infos();
        self.exclude_diverged(&mut infos);
        if let Choice::Want(want) = self.choice(ctx, &infos)
            && want.len() > self.members.acting.len()
            && want.iter().any(|&osd| !self.members.is_member(osd))
        {
            self.want_acting(ctx, want);
        }
    }
}
