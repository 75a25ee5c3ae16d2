//! Log recovery to an OSD without room. It must block neither clients nor the moves that make room.

use super::gate::PG_OBJECTS_MAX;
use crate::pg::{Pg, PgContext};
use nacre_types::{Feature, OsdId, mutant};
use nacre_wire::messages::Reserve;

impl Pg {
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
