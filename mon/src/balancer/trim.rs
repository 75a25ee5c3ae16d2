//! Looks for a plan that copies less and is as well balanced, by simulated annealing.
//!
//! Spreading is greedy: it overshoots, and it may fill an OSD that it must then relieve. This search
//! drops, redirects and exchanges moves. On its way, OSDs may leave their ranges at a price. Only a
//! plan with all OSDs in range is kept. Its seed is fixed, and its steps are bounded.

use super::model::{Freedom, Model};
use nacre_types::{OsdId, Rng};
use std::collections::BTreeMap;

/// There is no search for a plan within this factor of what the OSDs must gain or lose.
const WASTE_MIN: f64 = 1.035;
/// The search ends at this factor.
const WASTE_GOAL: f64 = 1.015;
const ROUNDS_MAX: usize = 12;
/// A larger plan gets another round only if the last one has paid.
const FEW_MOVES: f64 = 64.0;
/// Steps of one round.
const STEPS_PER_PG: usize = 64;
const STEPS_MAX: usize = 100_000;
/// At the start and the end of a round. The temperature is in mean PG sizes. The price is that of a
/// byte outside an OSD's range, in bytes copied.
const TEMPERATURES: (f64, f64) = (0.12, 0.0);
const PRICES: (f64, f64) = (2.0, 8.0);
/// An OSD's count of a pool's PGs may differ from its share by this fraction, plus one.
const POOL_DEVIATION: f64 = 0.5;

/// One replica of the PG with this index goes to another OSD.
#[derive(Clone, Copy)]
struct Shift {
    at: usize,
    from: OsdId,
    to: OsdId,
}

struct Search<'a, 'b> {
    model: &'a mut Model<'b>,
    rng: Rng,
    /// The least and the most load, by OSD ID.
    ranges: Vec<(f64, f64)>,
    osds: Vec<OsdId>,
    /// Indexes of the PGs that move, and of some that did.
    moving: Vec<usize>,
    is_listed: Vec<bool>,
    /// The OSDs that are out of range.
    outliers: Vec<OsdId>,
    copied: f64,
    least_copied: f64,
    /// The members in the best plan, of the PGs that have changed since.
    best: BTreeMap<usize, Vec<OsdId>>,
}

impl Model<'_> {
    /// No OSD ends outside `tolerance`, or further outside than it was.
    pub fn trim(&mut self, tolerance: f64) {
        let mut search = Search::new(self, tolerance);
        let floor = search.floor();
        if search.copied <= floor * WASTE_MIN || search.osds.is_empty() {
            return;
        }
        let pgs = &search.model.pgs;
        let steps = (pgs.len() * STEPS_PER_PG).min(STEPS_MAX);
        let size = pgs.iter().map(|pg| pg.load).sum::<f64>() / pgs.len() as f64;
        for _ in 0..ROUNDS_MAX {
            let before = search.least_copied;
            for step in 0..steps {
                if search.least_copied <= floor * WASTE_GOAL {
                    break;
                }
                let now =
                    |(first, last): (f64, f64)| first + (last - first) * step as f64 / steps as f64;
                search.step(size * now(TEMPERATURES), now(PRICES));
            }
            if before > size * FEW_MOVES && before < search.least_copied * WASTE_GOAL {
                break;
            }
        }
        for (at, members) in search.best {
            self.pgs[at].members.clone().into_iter().for_each(|osd| self.remove(at, osd));
            members.into_iter().for_each(|osd| self.add(at, osd));
        }
    }
}

impl<'a, 'b> Search<'a, 'b> {
    fn new(model: &'a mut Model<'b>, tolerance: f64) -> Self {
        let ranges = model.osds.iter().map(|osd| {
            (osd.load.min(osd.goal * (1.0 - tolerance)), osd.load.max(osd.goal * (1.0 + tolerance)))
        });
        let is_listed = Vec::from_iter(
            model.pgs.iter().map(|pg| pg.joining().chain(pg.leaving()).next().is_some()),
        );
        let copied = model.pgs.iter().map(|pg| pg.load * pg.joining().count() as f64).sum();
        Search {
            rng: Rng::new(0),
            ranges: ranges.collect(),
            osds: model.fullest_first().filter(|&osd| model.takes_part(osd)).collect(),
            moving: (0..model.pgs.len()).filter(|&at| is_listed[at]).collect(),
            is_listed,
            outliers: Vec::new(),
            copied,
            least_copied: copied,
            best: BTreeMap::new(),
            model,
        }
    }

    /// The largest of what the OSDs must gain, what they must lose, and what the rules require.
    fn floor(&self) -> f64 {
        let mut kept = Vec::from_iter(self.model.osds.iter().map(|osd| osd.load));
        let (mut growth, mut required) = (0.0, 0.0);
        for pg in &self.model.pgs {
            let (rule, mut legal) = (&self.model.rules[pg.rule], Vec::new());
            pg.members.iter().for_each(|osd| kept[osd.0 as usize] -= pg.load);
            for &osd in &pg.holders {
                kept[osd.0 as usize] += pg.load;
                if rule.admits(&legal, None, osd) && !self.model.osd(osd).is_draining {
                    legal.push(osd);
                }
            }
            growth += pg.load * (pg.members.len() as f64 - pg.holders.len() as f64);
            required += pg.load * pg.members.len().saturating_sub(legal.len()) as f64;
        }
        let osds = || kept.iter().zip(&self.ranges);
        let gained: f64 = osds().map(|(kept, (low, _))| (low - kept).max(0.0)).sum();
        let lost: f64 = osds().map(|(kept, (_, high))| (kept - high).max(0.0)).sum();
        gained.max(lost + growth).max(required)
    }

    /// How far an OSD is outside its range with `more` load.
    fn excess(&self, osd: OsdId, more: f64) -> f64 {
        let (load, (low, high)) = (self.model.osd(osd).load + more, self.ranges[osd.0 as usize]);
        (low - load).max(load - high).max(0.0)
    }

    fn step(&mut self, temperature: f64, price: f64) -> Option<()> {
        let first = self.draw_first().filter(|shift| self.is_legal(shift))?;
        let pair;
        let shifts = if self.rng.chance(1, 4) {
            std::slice::from_ref(&first)
        } else {
            pair = [first, self.draw_second(first).filter(|one| one.at != first.at)?];
            &pair[..]
        };
        let (mut copies, mut loads) = (0.0, [(first.from, 0.0); 4]);
        for (index, &Shift { at, from, to }) in shifts.iter().enumerate() {
            let pg = &self.model.pgs[at];
            let has = |osd| f64::from(pg.holders.contains(&osd));
            copies += pg.load * (has(from) - has(to));
            for (free, osd, more) in [(2 * index, from, -pg.load), (2 * index + 1, to, pg.load)] {
                let slot = loads[..free].iter().position(|one| one.0 == osd).unwrap_or(free);
                loads[slot] = (osd, loads[slot].1 + more);
            }
        }
        let excess =
            loads.iter().map(|&(osd, more)| self.excess(osd, more) - self.excess(osd, 0.0));
        let cost = copies + price * excess.sum::<f64>();
        // Nearly exponential, without a function whose result depends on the platform.
        let bits = self.rng.next_u64();
        let allowance = f64::from(bits.leading_zeros()) + f64::from(bits as u8) / 256.0;
        if cost <= temperature * allowance
            && shifts.iter().all(|shift| self.is_legal(shift) && self.keeps_pool_spread(shift))
        {
            shifts.iter().for_each(|&shift| self.apply(shift));
            self.copied += copies;
            if self.outliers.is_empty() && self.copied < self.least_copied {
                self.least_copied = self.copied;
                self.best.clear();
            }
        }
        Some(())
    }

    /// A change to a planned move, or a new move for an OSD that is out of range.
    fn draw_first(&mut self) -> Option<Shift> {
        let other = *self.rng.pick(&self.osds)?;
        if self.rng.chance(1, 4)
            && let Some(&osd) = self.rng.pick(&self.outliers)
        {
            let is_full = self.model.osd(osd).ratio(0.0) > 1.0;
            return if is_full { self.draw(osd, other) } else { self.draw(other, osd) };
        }
        let index = self.rng.below(self.moving.len().max(1) as u64) as usize;
        let at = *self.moving.get(index)?;
        let pg = &self.model.pgs[at];
        let (joining, leaving) =
            (pick(&mut self.rng, pg.joining()), pick(&mut self.rng, pg.leaving()));
        if joining.or(leaving).is_none() {
            self.is_listed[self.moving.swap_remove(index)] = false;
        }
        let (from, to) = match self.rng.below(4) {
            0 => (joining?, other),
            1 => (*self.rng.pick(&pg.members)?, leaving?),
            _ => (joining?, leaving?),
        };
        Some(Shift { at, from, to })
    }

    /// A move that makes up for `first` at one end or both.
    fn draw_second(&mut self, first: Shift) -> Option<Shift> {
        let other = *self.rng.pick(&self.osds)?;
        match self.rng.below(4) {
            0 => self.draw(first.to, first.from),
            1 => self.draw(first.to, other),
            2 => self.draw(other, first.from),
            _ => self.draw_first(),
        }
    }

    fn draw(&mut self, from: OsdId, to: OsdId) -> Option<Shift> {
        Some(Shift { at: *self.rng.pick(&self.model.osd(from).pgs)?, from, to })
    }

    fn is_legal(&self, &Shift { at, from, to }: &Shift) -> bool {
        let (model, pg) = (&*self.model, &self.model.pgs[at]);
        pg.freedom == Freedom::Spread
            && model.takes_part(from)
            && model.takes_part(to)
            // Both shifts of a step may have this destination.
            && 2.0 * pg.bytes <= model.osd(to).room
            && model.rules[pg.rule].admits(&pg.members, Some(from), to)
    }

    /// Otherwise the pool with the smallest PGs would do all the moving.
    fn keeps_pool_spread(&self, &Shift { at, from, to }: &Shift) -> bool {
        let pg = &self.model.pgs[at];
        let [(has, share), (gets, due)] = [from, to].map(|osd| self.model.pool_count(pg, osd));
        (!pg.holders.contains(&from) || has >= share * (1.0 - POOL_DEVIATION))
            && (pg.holders.contains(&to) || gets <= due * (1.0 + POOL_DEVIATION))
    }

    fn apply(&mut self, Shift { at, from, to }: Shift) {
        self.best.entry(at).or_insert_with(|| self.model.pgs[at].members.clone());
        self.model.remove(at, from);
        self.model.add(at, to);
        if !std::mem::replace(&mut self.is_listed[at], true) {
            self.moving.push(at);
        }
        self.outliers.retain(|&osd| osd != from && osd != to);
        for osd in [from, to] {
            if self.excess(osd, 0.0) > 0.0 {
                self.outliers.push(osd);
            }
        }
    }
}

fn pick(rng: &mut Rng, mut osds: impl Iterator<Item = OsdId> + Clone) -> Option<OsdId> {
    let count = osds.clone().count().max(1);
    osds.nth(rng.below(count as u64) as usize)
}
