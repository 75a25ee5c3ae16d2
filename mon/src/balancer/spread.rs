//! Moves for balance: from the fullest OSDs to the emptiest, until all are near their goals.
//!
//! A move must leave its destination less full than its source was. So the sorted list of all
//! ratios falls with every move, and no sequence of moves returns to an earlier placement.

use super::model::{Freedom, Model, Pg};
use nacre_types::OsdId;
use std::collections::{BTreeSet, BinaryHeap};

/// A move must still pay if the PG were this much larger, so that small changes do not undo it.
const MARGIN: f64 = 1.1;
/// OSDs that are tried as the other end of a move.
const PARTNERS_MAX: usize = 64;
/// Pairs of PGs that are tried for one swap.
const PAIRS_MAX: usize = 20_000;
/// How often OSDs that found no move try again after others have moved.
const ROUNDS_MAX: usize = 16;
/// An OSD gets no PG of a pool of which it has more than this many times its share, plus one.
const POOL_SHARE_MAX: f64 = 1.5;

/// The moves that one pass may make.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// Those that only redirect a move of this plan.
    Free,
    /// Those from or to these OSDs.
    Around(&'a BTreeSet<OsdId>),
    All,
}

impl Model<'_> {
    /// Moves replicas until each OSD is within `tolerance` of its goal, or no move helps it.
    pub fn spread(&mut self, tolerance: f64, scope: Scope<'_>) {
        if !self.pgs.iter().any(|pg| is_in_scope(pg, scope)) {
            return;
        }
        for _ in 0..ROUNDS_MAX {
            let mut worst: BinaryHeap<_> =
                self.fullest_first().filter_map(|osd| self.outlier(osd, tolerance)).collect();
            let mut has_moved = false;
            while let Some(entry @ (_, osd)) = worst.pop() {
                if self.outlier(osd, tolerance) == Some(entry)
                    && let Some((at, from, to)) = self.move_for(osd, tolerance, scope)
                {
                    self.remove(at, from);
                    self.add(at, to);
                    worst.extend(
                        [from, to].into_iter().filter_map(|osd| self.outlier(osd, tolerance)),
                    );
                    has_moved = true;
                }
            }
            if !(has_moved || (matches!(scope, Scope::All) && self.swap_round(tolerance))) {
                return;
            }
        }
    }

    /// Lets each OSD that is still too full exchange a PG for a smaller one. False if none can.
    fn swap_round(&mut self, tolerance: f64) -> bool {
        let mut has_swapped = false;
        for from in Vec::from_iter(self.fullest_first()) {
            if self.osd(from).ratio(0.0) > 1.0 + tolerance
                && self.takes_part(from)
                && let Some((large, small, to)) = self.best_swap(from, tolerance)
            {
                for (at, from, to) in [(large, from, to), (small, to, from)] {
                    self.remove(at, from);
                    self.add(at, to);
                }
                has_swapped = true;
            }
        }
        has_swapped
    }

    /// A swap copies two PGs, so it must gain a third of the tolerance.
    fn best_swap(&self, from: OsdId, tolerance: f64) -> Option<(usize, usize, OsdId)> {
        let source = self.osd(from);
        let movable = |from: OsdId, to: OsdId| {
            self.osd(from).pgs.iter().copied().filter(move |&at| {
                let pg = &self.pgs[at];
                pg.freedom == Freedom::Spread
                    && pg.bytes <= self.osd(to).room
                    && self.rules[pg.rule].admits(&pg.members, Some(from), to)
            })
        };
        let partners = self.fullest_first().rev().filter(|&to| self.are_partners(from, to));
        let pairs = partners.take(PARTNERS_MAX).flat_map(|to| {
            movable(from, to)
                .flat_map(move |large| movable(to, from).map(move |small| (large, small, to)))
        });
        let fuller = |&(large, small, to): &(usize, usize, OsdId)| {
            let difference = self.pgs[large].load - self.pgs[small].load;
            source.ratio(-difference).max(self.osd(to).ratio(difference))
        };
        let best = pairs.take(PAIRS_MAX).min_by_key(|swap| fuller(swap).to_bits());
        best.filter(|swap| fuller(swap) < source.ratio(0.0) - tolerance / 3.0)
    }

    fn are_partners(&self, osd: OsdId, other: OsdId) -> bool {
        self.takes_part(other)
            && self.rules.iter().any(|rule| rule.leaf(osd).and(rule.leaf(other)).is_some())
    }

    pub fn takes_part(&self, osd: OsdId) -> bool {
        self.osd(osd).is_up && !self.osd(osd).is_draining
    }

    /// The OSD with its deviation as a sort key, if that exceeds the tolerance.
    fn outlier(&self, osd: OsdId, tolerance: f64) -> Option<(u64, OsdId)> {
        let deviation = (self.osd(osd).ratio(0.0) - 1.0).abs();
        (deviation > tolerance && self.takes_part(osd)).then_some((deviation.to_bits(), osd))
    }

    /// A PG, a source and a destination that bring `osd` nearer to its goal.
    fn move_for(
        &self,
        osd: OsdId,
        tolerance: f64,
        scope: Scope<'_>,
    ) -> Option<(usize, OsdId, OsdId)> {
        let is_partner = |&other: &OsdId| {
            self.are_partners(osd, other)
                && !matches!(scope, Scope::Around(osds) if !osds.contains(&osd) && !osds.contains(&other))
        };
        let between = |from, to| Some((self.best_pg(from, to, tolerance, scope)?, from, to));
        if self.osd(osd).ratio(0.0) > 1.0 {
            self.emptiest_first()
                .filter(is_partner)
                .take(PARTNERS_MAX)
                .find_map(|to| between(osd, to))
        } else {
            self.fullest_first()
                .filter(is_partner)
                .take(PARTNERS_MAX)
                .find_map(|from| between(from, osd))
        }
    }

    fn best_pg(&self, from: OsdId, to: OsdId, tolerance: f64, scope: Scope<'_>) -> Option<usize> {
        let (source, destination) = (self.osd(from), self.osd(to));
        let load_max = (source.ratio(0.0) * destination.goal - destination.load) / MARGIN;
        if load_max < source.least_load {
            return None;
        }
        let needed = (source.load - source.goal * (1.0 + tolerance))
            .max(destination.goal * (1.0 - tolerance) - destination.load);
        let harmless = (source.load - source.goal * (1.0 - tolerance))
            .min(destination.goal * (1.0 + tolerance) - destination.load);
        let is_backfillfull = source.room_to_backfillfull() < 0.0;
        let room = destination.room + if is_backfillfull { destination.reserve } else { 0.0 };
        let rank = |at: usize| {
            let pg = &self.pgs[at];
            let is_possible = pg.load < load_max
                && pg.bytes <= room
                && is_in_scope(pg, scope)
                && self.rules[pg.rule].admits(&pg.members, Some(from), to);
            if !is_possible {
                return None;
            }
            let is_free = !pg.present.contains(&from) || pg.present.contains(&to);
            let ((has, share), (gets, due)) = (self.pool_count(pg, from), self.pool_count(pg, to));
            if gets > due * POOL_SHARE_MAX + 1.0 || (matches!(scope, Scope::Free) && !is_free) {
                return None;
            }
            let copies = i8::from(pg.holders.contains(&from)) - i8::from(pg.holders.contains(&to));
            let surplus = (has - share) / share.max(1.0) - (gets - due) / due.max(1.0);
            // Near the end, the best fit. Before, any size: always taking the largest PGs would
            // leave the destination with few. The hash also scatters the choice over a pool.
            let misfit = match needed / pg.load {
                ..=1.0 => (pg.load - needed) as u64,
                _ => u64::MAX,
            };
            let scatter = nacre_crush::hash2(pg.id.seed, to.0);
            Some((copies, pg.load > harmless, (-surplus * 10.0) as i64, misfit, scatter, at))
        };
        source.pgs.iter().filter_map(|&at| rank(at)).min().map(|(.., at)| at)
    }
}

fn is_in_scope(pg: &Pg, scope: Scope<'_>) -> bool {
    pg.freedom == Freedom::Spread
        && (!matches!(scope, Scope::Free) || (pg.wanted.is_empty() && pg.members != pg.present))
}
