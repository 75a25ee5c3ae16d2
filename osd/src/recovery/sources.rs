//! Which peers the primary asks for an object that it misses, and in what order.

use crate::pg::{Pg, PgContext};
use nacre_types::{EVersion, ObjectId, OsdId, mutant};

impl Pg {
    /// Where a missing object may be fetched from, best first.
    pub(super) fn sources(
        &self,
        ctx: &PgContext<'_>,
        object: &ObjectId,
        need: EVersion,
    ) -> Vec<OsdId> {
        let tried = self.recovery.tried.get(object);
        let reverts_to =
            self.missing.get(object).map_or(EVersion::ZERO, |missing| missing.reverts_to);
        let mut sources: Vec<OsdId> = self
            .peers
            .iter()
            .filter(|(osd, peer)| {
                let has = match peer.missing.get(object) {
                    None => {
                        let covers = peer.info.last_backfill.covers(object);
                        !covers || self.members.is_acting(**osd) || peer.info.last_update >= need
                    }
                    Some(missing) => {
                        let may_have = missing.holds(reverts_to) || missing.may_be_read(need);
                        may_have
                            || self.has_adopted_copy(**osd, object)
                            || mutant!(OldVersionPushed)
                    }
                };
                ctx.map.is_up(**osd)
                    && peer.info.exists
                    && has
                    && tried.is_none_or(|tried| !tried.sources.contains(*osd))
            })
            .map(|(&osd, _)| osd)
            .collect();
        // Beyond its backfill mark a copy has leftovers, of which one may be just what is wanted.
        let covers =
            |osd| self.peers.get(&osd).is_some_and(|peer| peer.info.last_backfill.covers(object));
        let failed = |osd| self.peers.get(&osd).is_some_and(|peer| peer.missing.contains(object));
        let silent = |osd| tried.and_then(|tried| tried.silent.get(&osd)).copied();
        sources.sort_by_key(|&osd| {
            (silent(osd), failed(osd), !covers(osd), !self.members.is_acting(osd))
        });
        sources
    }
}
