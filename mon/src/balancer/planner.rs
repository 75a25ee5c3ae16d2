//! From a draft and statistics to the final members of every PG, and the upmaps and queue for that.

mod outcome;

pub(crate) use outcome::Outcome;

use super::model::{Freedom, Model, Osd, Pg};
use super::records::{Displaced, Drain, Hold, Move, Off, Reason, Reweighted};
use super::rule::Rule;
use super::spread::Scope;
use super::trigger::{self, Trigger};
use super::{Usage, primaries, setting, user_upmaps};
use crate::draft::Draft;
use nacre_maps::{OsdMap, Pool};
use nacre_types::{Feature, OsdId, PgId, PoolId, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// A pool that fills less of its OSDs is spread by PG count: its bytes say little about its future.
const COUNTED_BELOW: f64 = 0.001;
/// So is a PG with less of its pool's mean. By bytes, all such PGs could end up on one OSD.
const EMPTY_BELOW: f64 = 0.01;

pub(super) fn plan_for(draft: &Draft<'_>, usage: &Usage<'_>, trigger: Trigger) -> Outcome {
    let Ok(next) = draft.state.osdmap.apply(&draft.step) else { return Outcome::default() };
    Planner::new(draft, usage, &next, trigger).run()
}

/// Each OSD's bytes and goal in the present osdmap, for the OSDs of pools that are spread by bytes.
pub(super) fn loads(draft: &Draft<'_>, usage: &Usage<'_>) -> Vec<(OsdId, f64, f64)> {
    let planner = Planner::new(draft, usage, &draft.state.osdmap, Trigger::Local);
    let mut outcome = Outcome::default();
    let [mut counted, mut weighed] = planner.pgs(&mut outcome);
    counted.iter_mut().chain(&mut weighed).for_each(|pg| pg.members = pg.present.clone());
    outcome.targets.extend(counted.into_iter().map(|pg| (pg.id, pg.members)));
    let model = Model::new(&planner.rules, weighed, planner.osds(&outcome.targets));
    let osds = model.fullest_first().map(|id| (id, model.osd(id)));
    osds.filter(|(_, osd)| !osd.is_draining && osd.goal >= 1.0)
        .map(|(id, osd)| (id, osd.load, osd.goal))
        .collect()
}

struct Planner<'a> {
    draft: &'a Draft<'a>,
    usage: &'a Usage<'a>,
    before: &'a OsdMap,
    /// The draft's osdmap, with the upmaps as they were.
    next: &'a OsdMap,
    trigger: Trigger,
    rules: Vec<Rule>,
    /// Each pool's index in `rules`. CRUSH alone places the pools that have none.
    rule_of: BTreeMap<PoolId, usize>,
    draining: BTreeSet<OsdId>,
    /// The OSDs whose share has changed. They get it even if the balancer is off.
    reweighted: BTreeSet<OsdId>,
    /// The OSDs that queued moves of an earlier change fill, and those that they empty.
    unfinished: [BTreeSet<OsdId>; 2],
    /// Whether existing PGs may move for balance.
    spreads: bool,
    is_on: bool,
}

impl<'a> Planner<'a> {
    fn new(draft: &'a Draft<'a>, usage: &'a Usage<'a>, next: &'a OsdMap, trigger: Trigger) -> Self {
        let before = &draft.state.osdmap;
        let osd = |key: u64| OsdId(key as u32);
        let mut reweighted: BTreeSet<OsdId> =
            draft.records::<Reweighted>().into_keys().map(osd).collect();
        reweighted.extend(draft.changed_records::<Drain>().map(osd));
        let disks = draft.records();
        let (mut rules, mut rule_of, mut known) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (id, pool) in next.pools().filter(|_| before.has(Feature::Balancer)) {
            let index = known.entry((pool.rule, pool.size)).or_insert_with(|| {
                rules.push(Rule::of(next, pool, &disks)?);
                Some(rules.len() - 1)
            });
            let Some(index) = *index else { continue };
            rule_of.insert(id, index);
            if let Some(old) = before.pool(id).filter(|_| trigger == Trigger::Layout) {
                let old = Rule::of(before, old, &disks).filter(|_| old.pgp_num == pool.pgp_num);
                let changed = rules[index].leaves().filter(|&(osd, leaf)| {
                    old.as_ref().and_then(|old| old.leaf(osd)) != Some(leaf)
                });
                reweighted.extend(changed.map(|(osd, _)| osd));
            }
        }
        let may_spread = match trigger {
            Trigger::Layout => true,
            Trigger::Review => draft.record::<Hold>(0).is_none(),
            Trigger::Local | Trigger::Restore => false,
        };
        Planner {
            draft,
            usage,
            before,
            next,
            trigger,
            rules,
            rule_of,
            reweighted,
            unfinished: outcome::unfinished(draft),
            draining: draft.records::<Drain>().into_keys().map(osd).collect(),
            spreads: may_spread && usage.is_complete() && !trigger::splits(draft),
            is_on: draft.record::<Off>(0).is_none(),
        }
    }

    fn run(&self) -> Outcome {
        let mut outcome = Outcome::default();
        let tolerance = setting(self.draft.state, "mon_balancer_max_deviation") as f64 / 1000.0;
        let (mut mapper, mut cache) = (self.next.crush_mapper(), BTreeMap::new());
        let mut crush = |pg: PgId| match self.next.pg_upmap().contains_key(&pg) {
            true => cache.entry(pg).or_insert_with(|| mapper(pg)).clone(),
            false => self.next.pg_members(pg).to_vec(),
        };
        let [counted, weighed] = self.pgs(&mut outcome);
        let (mut rooms, mut receivers) = (Vec::<f64>::new(), BTreeSet::<OsdId>::new());
        for (pgs, by_bytes) in [(counted, false), (weighed, true)] {
            let mut osds =
                if by_bytes { self.osds(&outcome.targets) } else { self.osds(&BTreeMap::new()) };
            osds.iter_mut().zip(&rooms).for_each(|(osd, &room)| osd.room = room);
            let mut model = Model::new(&self.rules, pgs, osds);
            model.repair(&mut crush);
            // Redirecting costs nothing, so it aims closer, and leaves room for the next change.
            model.spread(if by_bytes { tolerance / 3.0 } else { tolerance }, Scope::Free);
            if self.spreads && self.is_on {
                model.spread(tolerance, Scope::All);
                // Not for uneven growth, which goes on: it leaves OSDs near the tolerance.
                if by_bytes && (self.trigger == Trigger::Layout || !self.reweighted.is_empty()) {
                    model.trim(tolerance);
                    // An OSD that no move could help may have one now. A review would find it.
                    model.spread(tolerance, Scope::All);
                }
            } else if self.spreads && !self.reweighted.is_empty() {
                model.spread(tolerance, Scope::Around(&self.reweighted));
            }
            primaries::order(&mut model.pgs, &mut crush);
            rooms = model.osds.iter().map(|osd| osd.room).collect();
            receivers.extend(model.pgs.iter().flat_map(Pg::joining));
            self.record_model(&mut outcome, model, &mut crush);
        }
        outcome.overfull =
            receivers.into_iter().filter(|osd| rooms[osd.0 as usize] < 0.0).collect();
        self.conclude(&mut outcome);
        outcome
    }

    /// All OSDs by ID, loaded with the bytes of the PGs in `placed`.
    fn osds(&self, placed: &BTreeMap<PgId, Vec<OsdId>>) -> Vec<Osd> {
        let count = self.next.osds().last().map_or(0, |(id, _)| id.0 as usize + 1);
        let mut osds = vec![Osd::default(); count];
        for (id, info) in self.next.osds() {
            let osd = &mut osds[id.0 as usize];
            let space = self.usage.space(id).unwrap_or((0, info.capacity_bytes));
            osd.room = Usage::room_in(space, self.next.ratios().nearfull_permille);
            osd.reserve =
                Usage::room_in(space, self.next.ratios().backfillfull_permille) - osd.room;
            (osd.is_up, osd.is_draining) = (info.up, self.draining.contains(&id));
            if self.usage.is_index_full(self.next, id) {
                osd.room = f64::NEG_INFINITY;
            }
        }
        for (&pg, members) in placed {
            members.iter().for_each(|osd| osds[osd.0 as usize].load += self.usage.bytes(pg) as f64);
        }
        osds
    }

    /// The PGs to spread by count, and by bytes. Those left to CRUSH go straight into `outcome`.
    fn pgs(&self, outcome: &mut Outcome) -> [Vec<Pg>; 2] {
        let (mut groups, mut crush) = ([Vec::new(), Vec::new()], self.next.crush_mapper());
        for (id, pool) in self.next.pools() {
            let rule = self.rule_of.get(&id).copied();
            let by_bytes = rule.is_some_and(|rule| self.has_data(id, pool, &self.rules[rule]));
            for id in (0..pool.pg_num).map(|seed| PgId::new(id, seed)) {
                let fixed = self.fixed_members(id, rule, outcome, &mut crush);
                let Some(rule) = rule else {
                    outcome.targets.insert(id, fixed.unwrap_or_default());
                    continue;
                };
                let least = self.usage.mean_bytes(id.pool) as f64 * EMPTY_BELOW;
                let by_bytes = by_bytes && self.usage.bytes(id) as f64 >= least;
                let mut pg = self.pg(id, pool, rule, by_bytes);
                match fixed {
                    Some(members) => {
                        (pg.wanted, pg.members) = (members.clone(), members);
                        pg.freedom = Freedom::None;
                    }
                    None => {
                        self.resume(&mut pg);
                        outcome
                            .displaced
                            .extend(self.displace(&mut pg).map(|one| (id.as_u64(), one)));
                    }
                }
                for osds in [&mut pg.members, &mut pg.holders] {
                    osds.retain(|&osd| self.next.osd(osd).is_some());
                }
                groups[usize::from(by_bytes)].push(pg);
            }
        }
        groups
    }

    fn has_data(&self, id: PoolId, pool: &Pool, rule: &Rule) -> bool {
        let osds = rule.leaves().filter_map(|(osd, _)| self.next.osd(osd));
        let capacity: f64 = osds.map(|info| info.capacity_bytes as f64).sum();
        self.usage.mean_bytes(id) as f64 * f64::from(pool.pg_num * pool.size)
            > capacity * COUNTED_BELOW
    }

    /// The members of a PG that an administrator or CRUSH places. If an upmap that the planner
    /// wrote earlier is in their way, it goes.
    fn fixed_members(
        &self,
        pg: PgId,
        rule: Option<usize>,
        outcome: &mut Outcome,
        crush: &mut impl FnMut(PgId) -> Vec<OsdId>,
    ) -> Option<Vec<OsdId>> {
        let (upmap, items) = (self.next.pg_upmap().get(&pg), self.next.pg_upmap_items().get(&pg));
        let is_users = upmap.is_some() && user_upmaps::is_users(self.draft, pg);
        if rule.is_some() && !is_users && items.is_none() {
            return None;
        }
        let items = items.map_or(&[][..], Vec::as_slice);
        let is_valid = |upmap: &[OsdId], rule: &Rule| {
            let mut own = upmap.to_vec();
            own.retain(|&osd| !items.iter().any(|&(_, to)| to == osd && self.next.is_in(to)));
            upmap.len() == rule.width && rule.allows(&own)
        };
        if is_users
            || upmap.is_none_or(|upmap| rule.is_some_and(|at| is_valid(upmap, &self.rules[at])))
        {
            return Some(self.next.pg_members(pg).to_vec());
        }
        outcome.upmaps.insert(pg, Vec::new());
        let mut members = crush(pg);
        user_upmaps::substitute(self.draft, &mut members, items.iter().copied());
        Some(members)
    }

    /// A PG where it is now.
    fn pg(&self, id: PgId, pool: &Pool, rule: usize, by_bytes: bool) -> Pg {
        let (step, old) = (&self.draft.step, self.before.pool(id.pool));
        let mut source = id;
        while old.is_some_and(|old| source.seed >= old.pg_num) {
            source = crate::pg_count::parent(source);
        }
        let present = self.before.pg_members(source).to_vec();
        // An administrator has removed its upmap.
        let is_released = (step.pg_upmap.contains_key(&id)
            || step.pg_upmap_items.contains_key(&id))
            && old.is_some_and(|old| (old.pg_num, old.pgp_num) == (pool.pg_num, pool.pgp_num));
        let is_dropped =
            mutant!(UpmapDroppedWhole) && present.iter().any(|&osd| !self.next.is_in(osd));
        let is_released = is_released || is_dropped;
        let is_urgent = is_released || present.is_empty();
        let mut holders = self.usage.holders(self.before, source);
        // Redirecting a backfill would waste what it has copied.
        if self.usage.is_in_state(id, &["backfilling"]) {
            holders =
                BTreeSet::from_iter(holders.iter().chain(&present).copied()).into_iter().collect();
        }
        let is_sound = self.usage.stat(id).map_or(!pool.started, |stat| stat.scrub_errors == 0);
        let may_spread = match present.is_empty() {
            true => self.is_on,
            false => self.spreads && is_sound && !is_released && pool.pgp_num == pool.pg_num,
        };
        let bytes = self.usage.bytes(id) as f64;
        let members = if is_urgent { self.next.pg_members(id).to_vec() } else { present.clone() };
        Pg {
            id,
            rule,
            bytes,
            load: if by_bytes { bytes.max(1.0) } else { 1.0 },
            wanted: if is_released { members.clone() } else { Vec::new() },
            members,
            present,
            holders,
            freedom: if may_spread { Freedom::Spread } else { Freedom::Repair },
            is_urgent,
            is_blocked: self.usage.is_in_state(id, super::usage::TOO_FULL),
        }
    }

    /// Starts from the PG's target, if it has one that this plan does not compute again.
    fn resume(&self, pg: &mut Pg) {
        let given = self.draft.targets.as_ref().and_then(|targets| targets.get(&pg.id)).cloned();
        // Beside a required move, it would skip the queue's check for scrub errors.
        let rule = &self.rules[pg.rule];
        let is_risky = || {
            self.usage.stat(pg.id).is_some_and(|stat| stat.scrub_errors > 0)
                && (pg.present.len() != rule.width || !rule.allows(&pg.present))
        };
        let is_kept = |queued: &Move| {
            let is_needed = match queued.reason() {
                Reason::Drain => {
                    !self.spreads && pg.present.iter().any(|osd| self.draining.contains(osd))
                }
                Reason::Change | Reason::Balance => !(self.spreads && self.is_on),
            };
            is_needed && !pg.is_urgent && !is_risky() && rule.allows(&queued.target())
        };
        let queued = || Some(self.draft.record::<Move>(pg.id.as_u64()).filter(is_kept)?.target());
        if let Some(target) = given.or_else(queued) {
            (pg.wanted, pg.members) = (target.clone(), target);
        }
    }

    /// Notes the members that are marked out, and puts back those that have returned. That cannot
    /// wait: an OSD deletes its replica of a clean PG of which it is no member.
    fn displace(&self, pg: &mut Pg) -> Option<Displaced> {
        let is_out = |osd: &&OsdId| self.next.osd(**osd).is_some_and(|info| !info.is_in());
        let out: Vec<u32> = pg.present.iter().filter(is_out).map(|osd| osd.0).collect();
        let mut record = self.draft.record::<Displaced>(pg.id.as_u64()).or_else(|| {
            out.first()?;
            let home = pg.present.iter().map(|osd| osd.0).collect();
            Some(Displaced { home, absent: Vec::new(), since_ms: self.draft.at_ms })
        })?;
        record.absent.extend(out.into_iter().filter(|osd| record.home.contains(osd)));
        let (rule, home) =
            (&self.rules[pg.rule], Vec::from_iter(record.home.iter().copied().map(OsdId)));
        let is_back = |id: &mut u32| self.next.is_in(OsdId(*id)) && self.next.is_up(OsdId(*id));
        for osd in record.absent.extract_if(.., is_back).map(OsdId) {
            let substitutes = pg.members.iter().copied().filter(|osd| !home.contains(osd));
            let vacancy = (pg.members.len() < rule.size).then_some(None);
            let mut places = vacancy.into_iter().chain(substitutes.map(Some));
            let place = places.find(|&leaving| rule.admits(&pg.members, leaving, osd));
            let is_wanted = self.trigger != Trigger::Restore && !self.draining.contains(&osd);
            if let Some(leaving) = place.filter(|_| is_wanted) {
                pg.members.retain(|&member| Some(member) != leaving);
                pg.members.push(osd);
                (pg.wanted, pg.is_urgent) = (home.clone(), true);
            }
        }
        (!record.absent.is_empty()).then_some(record)
    }
}
