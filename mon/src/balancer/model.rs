//! The planner's working copy of a placement: PGs with their members, and OSDs ordered by load.

use super::goals;
use super::rule::Rule;
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::{BTreeMap, BTreeSet};

/// Keeps ratios finite for an OSD that should have nothing.
const GOAL_MIN: f64 = 1e-9;

/// What the planner may do to a PG.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Freedom {
    /// An administrator's upmap places it.
    None,
    /// Required moves and drains.
    Repair,
    /// Also moves for balance.
    Spread,
}

pub(super) struct Pg {
    pub id: PgId,
    /// Index of its rule.
    pub rule: usize,
    pub bytes: f64,
    /// The load of one replica: its bytes, or 1 where PGs are counted.
    pub load: f64,
    /// The members in the osdmap. Empty for a new PG.
    pub present: Vec<OsdId>,
    /// The OSDs that need no copy to become members.
    pub holders: Vec<OsdId>,
    /// The planned members.
    pub members: Vec<OsdId>,
    /// The members in an order to restore, if the plan ends with the same OSDs.
    pub wanted: Vec<OsdId>,
    pub freedom: Freedom,
    /// Its move bypasses the queue.
    pub is_urgent: bool,
    /// Its backfill waits for space.
    pub is_blocked: bool,
}

impl Pg {
    /// The planned members that need a copy.
    pub fn joining(&self) -> impl Iterator<Item = OsdId> + Clone {
        self.members.iter().copied().filter(|osd| !self.holders.contains(osd))
    }

    /// The OSDs that have a copy and are no planned members.
    pub fn leaving(&self) -> impl Iterator<Item = OsdId> + Clone {
        self.holders.iter().copied().filter(|osd| !self.members.contains(osd))
    }
}

#[derive(Clone, Default)]
pub(super) struct Osd {
    pub is_up: bool,
    pub is_draining: bool,
    /// Bytes that it can still take below the nearfull ratio.
    pub room: f64,
    /// Bytes between the nearfull and the backfillfull ratio.
    pub reserve: f64,
    pub load: f64,
    pub goal: f64,
    /// No PG of it has less load.
    pub least_load: f64,
    /// Indexes of its PGs.
    pub pgs: Vec<usize>,
    pub pool_counts: BTreeMap<PoolId, u32>,
}

impl Osd {
    /// Load over goal, with `more` load.
    pub fn ratio(&self, more: f64) -> f64 {
        (self.load + more).max(0.0) / self.goal
    }

    /// Bytes that it can still take before it refuses to receive replicas.
    pub fn room_to_backfillfull(&self) -> f64 {
        self.room + self.reserve
    }
}

pub(super) struct Model<'a> {
    pub rules: &'a [Rule],
    pub pgs: Vec<Pg>,
    /// By ID.
    pub osds: Vec<Osd>,
    /// By rule and OSD ID: the fraction of the rule's PGs that the OSD should have.
    fractions: Vec<Vec<f64>>,
    pool_sizes: BTreeMap<PoolId, u32>,
    mean_load: f64,
    /// The OSDs that can have replicas, by their ratio. Positive floats sort like their bits.
    sources: BTreeSet<(u64, OsdId)>,
    /// The same, by their ratio with one more PG: a small OSD may be emptiest and fit none.
    destinations: BTreeSet<(u64, OsdId)>,
}

impl<'a> Model<'a> {
    /// `osds` have their present room, and the load that does not come from `pgs`.
    pub fn new(rules: &'a [Rule], pgs: Vec<Pg>, mut osds: Vec<Osd>) -> Model<'a> {
        let fixed: Vec<f64> = osds.iter().map(|osd| osd.load).collect();
        let mut demands: Vec<(&Rule, f64)> = rules.iter().map(|rule| (rule, 0.0)).collect();
        let mut pool_sizes = BTreeMap::new();
        for (at, pg) in pgs.iter().enumerate() {
            demands[pg.rule].1 += pg.load;
            *pool_sizes.entry(pg.id.pool).or_default() += 1;
            pg.holders.iter().for_each(|osd| osds[osd.0 as usize].room += pg.bytes);
            pg.members.iter().for_each(|osd| charge(&mut osds[osd.0 as usize], at, pg));
        }
        // A share that its OSD cannot take would make all others look too full.
        let has_no_share = |osd: &Osd| osd.is_draining || (!osd.is_up && osd.pgs.is_empty());
        let mut fractions =
            goals::shares(&demands, &fixed, |id| has_no_share(&osds[id.0 as usize]));
        for (at, osd) in osds.iter_mut().enumerate() {
            let shares: f64 = fractions.iter().map(|share| share[at]).sum();
            osd.goal = (fixed[at] + shares).max(GOAL_MIN);
        }
        for (shares, (_, load)) in fractions.iter_mut().zip(&demands) {
            shares.iter_mut().for_each(|share| *share /= load.max(1.0));
        }
        let mean_load = demands.iter().map(|(_, load)| load).sum::<f64>() / pgs.len().max(1) as f64;
        let (sources, destinations) = Default::default();
        let mut model =
            Model { rules, pgs, osds, fractions, pool_sizes, mean_load, sources, destinations };
        let used = demands.iter().filter(|(_, load)| *load > 0.0);
        used.flat_map(|(rule, _)| rule.leaves()).for_each(|(osd, _)| model.list(osd));
        model
    }

    pub fn osd(&self, id: OsdId) -> &Osd {
        &self.osds[id.0 as usize]
    }

    pub fn fullest_first(&self) -> impl DoubleEndedIterator<Item = OsdId> {
        self.sources.iter().rev().map(|&(_, osd)| osd)
    }

    pub fn emptiest_first(&self) -> impl Iterator<Item = OsdId> {
        self.destinations.iter().map(|&(_, osd)| osd)
    }

    /// How many PGs of this one's pool an OSD has, and how many it should have.
    pub fn pool_count(&self, pg: &Pg, osd: OsdId) -> (f64, f64) {
        let count = self.osd(osd).pool_counts.get(&pg.id.pool).copied().unwrap_or(0);
        let fraction = self.fractions[pg.rule][osd.0 as usize];
        (f64::from(count), fraction * f64::from(self.pool_sizes[&pg.id.pool]))
    }

    pub fn add(&mut self, at: usize, id: OsdId) {
        self.unlist(id);
        self.pgs[at].members.push(id);
        charge(&mut self.osds[id.0 as usize], at, &self.pgs[at]);
        self.list(id);
    }

    pub fn remove(&mut self, at: usize, id: OsdId) {
        let was_listed = self.unlist(id);
        let (pg, osd) = (&mut self.pgs[at], &mut self.osds[id.0 as usize]);
        pg.members.retain(|&member| member != id);
        osd.pgs.retain(|&other| other != at);
        osd.load -= pg.load;
        osd.room += pg.bytes;
        osd.pool_counts.entry(pg.id.pool).and_modify(|count| *count -= 1);
        if was_listed {
            self.list(id);
        }
    }

    fn list(&mut self, id: OsdId) {
        self.sources.insert((self.osd(id).ratio(0.0).to_bits(), id));
        self.destinations.insert((self.osd(id).ratio(self.mean_load).to_bits(), id));
    }

    fn unlist(&mut self, id: OsdId) -> bool {
        self.destinations.remove(&(self.osd(id).ratio(self.mean_load).to_bits(), id));
        self.sources.remove(&(self.osd(id).ratio(0.0).to_bits(), id))
    }
}

fn charge(osd: &mut Osd, at: usize, pg: &Pg) {
    osd.least_load = if osd.pgs.is_empty() { pg.load } else { osd.least_load.min(pg.load) };
    osd.pgs.push(at);
    osd.load += pg.load;
    osd.room -= pg.bytes;
    *osd.pool_counts.entry(pg.id.pool).or_default() += 1;
}
