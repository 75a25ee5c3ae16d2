//! Log recovery to an OSD without room. It must block neither clients nor the moves that make room.

use super::gate::PG_OBJECTS_MAX;
use crate::objects::stored::family;
use crate::pg::{Pg, PgContext};
use nacre_store::StoreError;
use nacre_types::{Feature, ObjectId, OsdId, SnapId, mutant};
use nacre_wire::messages::{Push, Reserve};
use std::time::Duration;

/// A member that refuses pushes leaves the acting set within this time, which covers two retries.
/// If the primary has to keep it, writes wait for those pushes, so it takes them.
const DROPPED_WITHIN: Duration = Duration::from_secs(25);

fn has_clones(ctx: &PgContext<'_>, object: &ObjectId) -> Result<bool, StoreError> {
    let oldest = object.at(SnapId(0)).key();
    Ok(!ctx.store.list(&oldest, true, &object.key(), 1)?.is_empty())
}

impl Pg {
    /// Whether a push by log would fill this OSD beyond the backfillfull ratio, although the PG can
    /// serve without it.
    pub(super) fn passes_backfillfull(
        &mut self,
        ctx: &PgContext<'_>,
        object: &ObjectId,
        push: &Push,
    ) -> Result<bool, StoreError> {
        let others = self.members.acting.iter().filter(|&&osd| osd != self.me).count();
        let is_unseen = |one| self.missing.get(one).is_some_and(|missing| missing.is_unseen());
        if push.delete
            || !self.missing.contains(object)
            || !ctx.is_backfill_full(true)
            || !ctx.map.has(Feature::FullReplicaBypass)
            || others < self.min_size(&ctx.map)
            || self.missing.family(family(object)).any(is_unseen)
            || mutant!(RecoveryFillsDisk)
        {
            return Ok(false);
        }
        // An OSD that was away briefly must catch up, however full its peers and it are.
        let (own, ratios) = (ctx.shared.fullness.own(ctx.store.usage()), ctx.map.ratios());
        let peers = self.members.acting.iter().filter(|&&osd| osd != self.me);
        let is_fullest = peers.map(|&osd| ctx.shared.fullness.of(osd)).all(|used| used < own);
        let is_close = own >= u32::midpoint(ratios.backfillfull_permille, ratios.full_permille);
        let grows = match ctx.store.stat(object) {
            Ok(Some(_)) if !is_close || !is_fullest => false,
            // The old blocks do not come free if a snapshot still has them.
            Ok(Some(old)) => push.size > old.allocated_bytes || has_clones(ctx, object)?,
            Ok(None) => push.size > 0 || !push.omap.is_empty(),
            Err(StoreError::Corrupt(_)) => false,
            Err(error) => return Err(error),
        };
        if grows && self.members.is_acting(self.me) {
            // The primary may not have been able to drop this OSD at first, or may never have seen it
            // above the ratio, because a refusal drops the object's first pieces. So it gets another
            // chance whenever the OSD has become fuller.
            let step = ratios.full_permille.saturating_sub(ratios.backfillfull_permille) / 4;
            self.recovery.refusing.take_if(|(_, at)| own > *at + step);
            let (since, _) = *self.recovery.refusing.get_or_insert((ctx.now, own));
            return Ok(ctx.now.since(since) < DROPPED_WITHIN);
        }
        Ok(grows)
    }

    /// Whether recovery can only retry refused objects. The stall timer does that without slots.
    pub(super) fn only_awaits_room(&self) -> bool {
        let active = &self.recovery.active;
        self.recovery.gate.too_full()
            && !active.is_empty()
            && active.values().all(|object| !object.counted)
            && (active.len() >= PG_OBJECTS_MAX || self.next_to_recover().is_none())
            && !mutant!(FullRecoveryKeepsSlots)
    }

    /// A peer has refused a push that cannot be given up.
    pub(super) fn on_push_without_room(&mut self, ctx: &mut PgContext<'_>, full: OsdId) {
        if self.recovery.gate.admits(full) {
            let interval = self.interval().0;
            self.send(ctx, full, Reserve { interval, release: true, ..Reserve::default() });
        }
        self.gate_too_full(ctx, full);
        self.drop_full_member(ctx, full);
    }

    /// Takes a full member out of the acting set, if `min_size` allows it. Writes wait for each
    /// object that an acting member lacks, and so does a move away from that member.
    fn drop_full_member(&mut self, ctx: &mut PgContext<'_>, full: OsdId) {
        // Under these conditions, `choose_acting` does not take it back.
        if ctx.map.has(Feature::FullReplicaBypass)
            // In a clean PG this is a repair, which peering would forget.
            && !self.clean
            && self.members.is_acting(full)
            && self.members.acting.len() > self.min_size(&ctx.map)
            && self.missing.is_empty()
            && ctx.is_too_full_to_lead(Some(full))
            && !mutant!(FullMemberActs)
        {
            let others = self.members.acting.iter().copied().filter(|&osd| osd != full);
            self.want_acting(ctx, others.collect());
        }
    }
}
