//! A lower bound on the bytes that a change must copy. It shares no code with the planner.
//!
//! The bound covers every placement that follows the rules and brings each OSD within the balancer's
//! tolerance of its share. Where the plan leaves an OSD outside that range, the range is widened to
//! the plan's result, which can only lower the bound. It is the largest of the optimum for divisible
//! PGs ([`flow`]), which a large cluster goes without, and four sums:
//!
//! - over PGs, the replicas that cannot stay or do not exist yet;
//! - over OSDs, what each lacks to reach its range, in whole PGs;
//! - over OSDs, what each must give up, in whole PGs, plus the growth of the total;
//! - for one failure domain, what it lacks, plus the new replicas that it may not take.

mod flow;

use super::forecast::Transition;
use crate::balancer::Drain;
use crate::draft::Draft;
use crate::options::mon_number;
use flow::{PAIRS_MAX, Problem, round_up};
use nacre_crush::Step;
use nacre_types::{EntityName, OsdId};
use std::collections::{BTreeMap, BTreeSet};

/// If the plan is within this factor of the sums, the flow is not worth its time.
const CLOSE_ENOUGH: f64 = 1.02;

/// Bounds on the search for shares: its rounds, and the OSDs that it looks at in all.
const ROUNDS_MAX: usize = 1000;
const WORK_MAX: usize = 500_000;

/// The OSDs that a rule may use, each with its failure domain and weight.
type Candidates = BTreeMap<OsdId, (i32, f64)>;

/// Bytes of one OSD.
#[derive(Default)]
struct Load {
    now: f64,
    /// The part of `now` that may not stay.
    evicted: f64,
    share: f64,
    planned: f64,
    /// The part of `planned` for which there is no choice.
    prescribed: f64,
    /// Of the replicas that may stay.
    sizes: Vec<f64>,
}

/// Bytes of one failure domain.
#[derive(Default)]
struct Domain {
    osds: BTreeSet<OsdId>,
    /// Second and later replicas of a PG.
    duplicates: f64,
    /// The missing replicas of the PGs of which it has one already.
    barred: f64,
}

pub(super) fn bytes(draft: &Draft<'_>, pgs: &[Transition<'_>]) -> u64 {
    let (pins, mut loads, mut required) =
        (super::layout::pins(draft), BTreeMap::<OsdId, Load>::new(), 0.0);
    let (mut rules, mut domains) = (BTreeMap::new(), BTreeMap::<i32, Domain>::new());
    let (mut problem, mut prescribed, mut stored) = (Problem::default(), 0.0, BTreeMap::new());
    let is_small = pgs.len() * draft.osds().count() <= PAIRS_MAX;
    for pgs in pgs.chunk_by(|a, b| a.pg.pool == b.pg.pool) {
        let Some(pool) = draft.pool(pgs[0].pg.pool) else { continue };
        let candidates = &*rules.entry(pool.rule).or_insert_with(|| candidates(draft, pool.rule));
        let places = candidates.iter().map(|(osd, (domain, _))| (osd.0 as usize, *domain));
        problem.rules.push(if is_small { places.collect() } else { Vec::new() });
        for pg in pgs {
            let is_prescribed = pins.contains_key(&pg.pg.as_u64())
                || draft.targets.as_ref().is_some_and(|targets| targets.contains_key(&pg.pg));
            let (bytes, mut kept, mut holders) = (pg.bytes as f64, BTreeSet::new(), Vec::new());
            for osd in &pg.holders {
                let domain =
                    candidates.get(osd).filter(|_| !is_prescribed).map(|(domain, _)| *domain);
                let domain = domain.or(pg.target.contains(osd).then_some(osd.0 as i32));
                let load = loads.entry(*osd).or_default();
                load.now += bytes;
                load.evicted += if domain.is_none() { bytes } else { 0.0 };
                load.sizes.extend(domain.map(|_| bytes));
                holders.extend(domain.map(|domain| (osd.0 as usize, domain)));
                if let Some(domain) = domain.filter(|&domain| !kept.insert(domain)) {
                    domains.entry(domain).or_default().duplicates += bytes;
                }
            }
            let missing = bytes * pg.target.len().saturating_sub(kept.len()) as f64;
            required += missing;
            kept.into_iter()
                .for_each(|domain| domains.entry(domain).or_default().barred += missing);
            pg.target.iter().for_each(|&osd| loads.entry(osd).or_default().planned += bytes);
            // That includes a PG that the plan must send to a draining OSD.
            let is_foreign = |osd| !candidates.contains_key(osd) && !pg.holders.contains(osd);
            if is_prescribed || pg.target.iter().any(is_foreign) {
                prescribed += missing;
                pg.target.iter().for_each(|&osd| loads.entry(osd).or_default().prescribed += bytes);
            } else if is_small {
                let (replicas, rule) = (pg.target.len(), problem.rules.len() - 1);
                problem.pgs.push(flow::Pg { bytes, replicas, rule, holders });
            }
        }
        *stored.entry((pool.rule, pool.size)).or_insert(0.0) +=
            pgs.iter().map(|pg| pg.bytes as f64).sum::<f64>();
        for (&osd, &(domain, _)) in candidates {
            loads.entry(osd).or_default();
            domains.entry(domain).or_default().osds.insert(osd);
        }
    }
    for (osd, share) in shares(&rules, &stored) {
        loads.entry(osd).or_default().share = share;
    }
    let any_monitor = EntityName::Mon(String::new());
    let tolerance =
        mon_number(&draft.state.config, &any_monitor, "mon_balancer_max_deviation") as f64 / 1000.0;
    let low = |load: &Load| load.planned.min(load.share * (1.0 - tolerance));
    let high = |load: &Load| load.planned.max(load.share * (1.0 + tolerance));
    for (osd, load) in &mut loads {
        load.sizes.sort_by(f64::total_cmp);
        problem.ranges.resize(osd.0 as usize, (0.0, 0.0));
        problem.ranges.push((low(load) - load.prescribed, high(load) - load.prescribed));
    }
    let mut sizes = Vec::from_iter(pgs.iter().map(|pg| pg.bytes as f64));
    sizes.sort_by(f64::total_cmp);
    let lack = |load: &Load| low(load) - (load.now - load.evicted);
    let lost =
        |load: &Load| load.evicted + round_up(load.now - load.evicted - high(load), &load.sizes);
    let lacking = loads.values().map(|load| round_up(lack(load), &sizes)).sum();
    let displaced = loads.values().map(|load| lost(load) + load.planned - load.now).sum();
    let by_domain = domains.values().map(|domain| {
        let lacks = domain.osds.iter().map(|osd| lack(&loads[osd]));
        let together = lacks.clone().sum::<f64>() + domain.duplicates;
        together.max(lacks.map(|bytes| bytes.max(0.0)).sum()) + domain.barred
    });
    let sums = by_domain.chain([lacking, displaced]).fold(required, f64::max);
    let can_rise = is_small && super::forecast::copied(pgs) as f64 > sums * CLOSE_ENOUGH;
    let divisible = can_rise.then(|| problem.least_copied()).flatten().unwrap_or(0.0);
    sums.max(prescribed + divisible) as u64
}

/// For a rule with several choose steps, each OSD counts as its own domain, which allows more.
fn candidates(draft: &Draft<'_>, rule: u32) -> Candidates {
    let (crush, mut found) = (draft.crush(), Candidates::new());
    let steps = crush.rule(rule).map_or(&[][..], |rule| &rule.steps);
    let types = Vec::from_iter(steps.iter().filter_map(|step| match step {
        Step::Choose { type_id, .. } => Some(*type_id),
        _ => None,
    }));
    for step in steps {
        let Step::Take { item, class } = step else { continue };
        let (mut pending, mut seen) = (vec![(*item, 1, None)], BTreeSet::new());
        while let Some((id, weight, domain)) = pending.pop() {
            if weight == 0 || !seen.insert(id) {
                continue;
            }
            if let Some(bucket) = crush.bucket(id) {
                let domain = domain.or((id != *item && types == [bucket.type_id]).then_some(id));
                pending.extend(bucket.items.iter().map(|item| (item.id, item.weight, domain)));
            } else if let Some(info) = draft.osd(OsdId(id as u32)).filter(|info| info.is_in())
                && (class.is_none()
                    || crush.device(id as u32).is_some_and(|device| device.class == *class))
                && draft.record::<Drain>(id as u64).is_none()
            {
                let weight = f64::from(weight) * f64::from(info.weight);
                found.insert(OsdId(id as u32), (domain.unwrap_or(id), weight));
            }
        }
    }
    found
}

/// Each OSD's bytes when all are as evenly full as the rules allow. `stored` is by rule and size.
///
/// A host that one pool cannot fill takes more of another. In each round, each pool therefore shifts
/// its data towards the emptier OSDs, in proportion to their fullness.
fn shares(
    rules: &BTreeMap<u32, Candidates>,
    stored: &BTreeMap<(u32, u32), f64>,
) -> BTreeMap<OsdId, f64> {
    let pools = stored.iter().filter(|(_, bytes)| **bytes > 0.0);
    let mut pools = Vec::from_iter(
        pools.map(|(&(rule, size), &bytes)| (rule, size, bytes, rules[&rule].clone())),
    );
    let work: usize = pools.iter().map(|(.., parts)| parts.len()).sum();
    let mut shares = BTreeMap::new();
    for _ in 0..(WORK_MAX / work.max(1)).clamp(1, ROUNDS_MAX) {
        let before: BTreeMap<OsdId, f64> = std::mem::take(&mut shares);
        for (_, size, bytes, parts) in &mut pools {
            for ((osd, fraction), part) in
                Vec::from_iter(fractions(parts, *size)).into_iter().zip(parts.values_mut())
            {
                part.1 = fraction.max(f64::EPSILON);
                *shares.entry(osd).or_insert(0.0) += *bytes * part.1;
            }
        }
        if shares
            .iter()
            .all(|(osd, new)| before.get(osd).is_some_and(|old| (new / old - 1.0).abs() < 1e-7))
        {
            break;
        }
        for (rule, .., parts) in &mut pools {
            parts.iter_mut().for_each(|(osd, part)| part.1 *= rules[rule][osd].1 / shares[osd]);
        }
    }
    shares
}

/// The fraction of a pool's PGs that each OSD should have. No domain can have more than all.
fn fractions(candidates: &Candidates, size: u32) -> impl Iterator<Item = (OsdId, f64)> {
    let mut domains: BTreeMap<i32, f64> = BTreeMap::new();
    candidates.values().for_each(|&(domain, weight)| *domains.entry(domain).or_default() += weight);
    let mut weights = Vec::from_iter(domains.values().copied());
    weights.sort_by(f64::total_cmp);
    let mut replicas = f64::from(size);
    while replicas > 1.0
        && weights.last().is_some_and(|heaviest| heaviest * replicas > weights.iter().sum())
    {
        weights.pop();
        replicas -= 1.0;
    }
    let per_replica = weights.iter().sum::<f64>() / replicas;
    candidates
        .iter()
        .map(move |(&osd, (domain, weight))| (osd, weight / domains[domain].max(per_replica)))
}
