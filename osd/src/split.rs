//! Splitting one copy of a PG when its pool's `pg_num` rises. See `docs/internals/movement.md`.
//!
//! A split writes only PG metadata, and needs no other OSD: every copy splits the same way whenever
//! it learns of the map. Each child is what the parent was for the child's objects.

use crate::log::{BackfillMark, Info, MissingSet, persist};
use crate::pg::lifecycle::REMOVING;
use crate::pg::state::pipeline::ClientOp;
use crate::pg::{Pg, PgContext, State};
use crate::token::PgPurpose;
use nacre_maps::OsdMap;
use nacre_types::{ObjectId, PgId, mutant, reached};
use nacre_wire::{ErrorCode, Transaction};

/// The PG holds the hashes that equal its seed modulo this power of two.
fn modulus(pg: PgId, pg_num: u32) -> u32 {
    let full = pg_num.next_power_of_two();
    let lacks_sibling = pg.seed < full / 2 && pg.seed + full / 2 >= pg_num;
    if lacks_sibling { full / 2 } else { full }
}

/// The PGs that take objects from `pg` when its pool grows from `from` to `to` PGs.
pub(crate) fn children(pg: PgId, from: u32, to: u32) -> impl Iterator<Item = PgId> {
    let seeds = (pg.seed..to).step_by(modulus(pg, from) as usize).skip(1);
    seeds.map(move |seed| PgId::new(pg.pool, seed))
}

/// The mark for a part of the PG. A copy in backfill never becomes complete by a split: it may have
/// recorded the start of an interval that no complete copy recorded.
fn narrow_mark(mark: &BackfillMark, pg: PgId, pg_num: u32) -> BackfillMark {
    let (first, end) = ObjectId::pg_key_range(pg, pg_num);
    match mark {
        _ if mutant!(SplitCompletesBackfill) => BackfillMark::Complete,
        BackfillMark::At(key) if key[..] < first[..] => BackfillMark::START,
        BackfillMark::At(key) if key[..] >= end[..] => {
            // After every name of the range's last hash: UTF-8 has no byte 0xff.
            let last_hash = (pg.seed | !(modulus(pg, pg_num) - 1)).reverse_bits();
            BackfillMark::At([&first[..4], &last_hash.to_be_bytes(), &[0xff]].concat().into())
        }
        mark => mark.clone(),
    }
}

impl Pg {
    /// Narrows this copy to its range among `pg_num` PGs, and returns the given children. The copy
    /// must have been advanced to `map`, which ended its interval.
    pub(crate) fn split(
        &mut self,
        ctx: &mut PgContext<'_>,
        map: &OsdMap,
        pg_num: u32,
        children: &[PgId],
    ) -> Vec<Pg> {
        let from = std::mem::replace(&mut self.pg_num, pg_num);
        if *self.state() == State::Removing {
            return self.split_removal(ctx, children);
        }
        self.refuse_moved_ops(ctx);
        if !self.info.exists {
            // The primaries of the children find their copies as this one would have.
            return Vec::new();
        }
        self.note_split();
        let mut children: Vec<Pg> =
            children.iter().map(|&id| self.child(ctx, map, id, from)).collect();
        let mut transactions = Vec::new();
        for child in &mut children {
            self.info.objects -= child.info.objects;
            self.info.bytes -= child.info.bytes;
            let mut t = child.narrow();
            persist::log(&mut t, &child.log);
            transactions.push(t);
        }
        // The store commits in order. A parent that is stored last splits again after a crash.
        transactions.push(self.narrow());
        if mutant!(SplitParentFirst) {
            transactions.reverse();
        }
        transactions.into_iter().for_each(|t| ctx.submit_unwatched(t));
        children
    }

    fn note_split(&self) {
        for (is_so, site) in [
            (!self.info.is_complete(), "split: a copy in backfill"),
            (!self.missing.is_empty(), "split: a copy that misses objects"),
            (!self.members.is_member(self.me), "split: a stray"),
            (!self.members.sure, "split: after a gap in the maps"),
        ] {
            if is_so {
                reached(site);
            }
        }
    }

    /// A duplicate of this copy under the child's id, with the child's share of the counts.
    fn child(&self, ctx: &PgContext<'_>, map: &OsdMap, id: PgId, from: u32) -> Pg {
        let mut child = Pg::phantom(id, map, map.epoch(), self.me, ctx.now);
        child.members.sure = self.members.sure;
        let parts = u64::from(modulus(id, self.pg_num) / modulus(self.id, from));
        let (objects, bytes) = (self.info.objects / parts, self.info.bytes / parts);
        child.info = Info { pg: id, objects, bytes, ..self.info.clone() };
        child.log =
            if mutant!(SplitDropsDups) { self.log.without_dups() } else { self.log.clone() };
        child.missing = self.missing.clone();
        child.doubted_start = self.doubted_start;
        (child.past, child.past_known) = (self.past.clone(), self.past_known);
        if !mutant!(SplitDropsLease) {
            child.lease = self.lease.clone();
        }
        child.scrub = self.scrub.for_child();
        child.coding.wants_deep_survey = self.coding.wants_deep_survey;
        child.coding.is_deep_ordered = self.coding.is_deep_ordered;
        child
    }

    /// Drops what concerns objects outside the copy's range. Returns what stores all but the log.
    fn narrow(&mut self) -> Transaction {
        let (id, pg_num) = (self.id, self.pg_num);
        let owns = |object: &ObjectId| object.pg(pg_num) == id;
        self.log.void_foreign(id, pg_num);
        let mut missing = MissingSet::new();
        for (object, &need) in self.missing.iter().filter(|(object, _)| owns(object)) {
            missing.add(object.clone(), need);
        }
        self.missing = missing;
        self.info.last_backfill = narrow_mark(&self.info.last_backfill, id, pg_num);
        self.info.follow(&self.log, &self.missing);
        let has_errors = self.is_primary() && self.info.history.scrub_errors > 0;
        self.scrub.narrow(owns, has_errors);
        let mut t = Transaction::new(id);
        persist::missing(&mut t, &self.missing);
        self.begin_recount(&mut t);
        self.write_info(&mut t);
        self.dirty = false;
        t
    }

    /// Each part is removed by a copy of its own.
    fn split_removal(&mut self, ctx: &mut PgContext<'_>, children: &[PgId]) -> Vec<Pg> {
        if ctx.requests.removed.contains(&self.id) {
            return Vec::new();
        }
        reached("split: a copy that is being removed");
        let child = |&id: &PgId| {
            let mut child = Pg::bare(id, self.me, ctx.now);
            (child.pg_num, child.epoch) = (self.pg_num, self.epoch);
            child.enter(ctx, State::Removing);
            let mut t = Transaction::new(id);
            t.meta_set(REMOVING, &b"1"[..]);
            child.write_info(&mut t);
            ctx.submit(id, child.interval(), PgPurpose::Removal, t);
            child
        };
        let children = children.iter().map(child).collect();
        self.persist_info(ctx);
        children
    }

    /// Clients resend these to the child, whose log knows those that took effect.
    fn refuse_moved_ops(&mut self, ctx: &mut PgContext<'_>) {
        let has_moved =
            |op: &ClientOp| op.message.list.is_none() && op.object.pg(self.pg_num) != self.id;
        let moved = self.pipeline.iter().filter(|(_, op)| has_moved(op));
        let moved: Vec<(u64, ObjectId)> = moved.map(|(&id, op)| (id, op.object.head())).collect();
        let text = format!("PG {} has split in epoch {}", self.id, self.epoch);
        for (id, head) in moved {
            reached("split: a request moves to the child");
            self.fail(ctx, id, ErrorCode::TryAgain, &text);
            self.pipeline.drop_idle(&head);
        }
    }
}

#[cfg(test)]
mod tests;
