//! A lower bound on the bytes that a change must copy. It shares no code with the planner.
//!
//! The bound covers every placement that follows the rules and brings each OSD within the balancer's
//! tolerance of its share. Where the plan leaves an OSD outside that range, the range is widened to
//! the plan's result, which can only lower the bound. PGs count as divisible, so no placement may
//! reach it. It is the largest of four sums:
//!
//! - over PGs, the replicas that cannot stay or do not exist yet;
//! - over OSDs, what each lacks to reach its range;
//! - over OSDs, what each must give up, plus the growth of the total;
//! - for one failure domain, what it lacks, plus the new replicas that it may not take.

use super::forecast::Transition;
use crate::balancer::Drain;
use crate::draft::Draft;
use crate::options::mon_number;
use nacre_crush::Step;
use nacre_types::{EntityName, OsdId};
use std::collections::{BTreeMap, BTreeSet};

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
    for pgs in pgs.chunk_by(|a, b| a.pg.pool == b.pg.pool) {
        let Some(pool) = draft.pool(pgs[0].pg.pool) else { continue };
        let candidates = &*rules.entry(pool.rule).or_insert_with(|| candidates(draft, pool.rule));
        for pg in pgs {
            let is_prescribed = pins.contains_key(&pg.pg.as_u64())
                || draft.targets.as_ref().is_some_and(|targets| targets.contains_key(&pg.pg));
            let (bytes, mut kept) = (pg.bytes as f64, BTreeSet::new());
            for osd in &pg.holders {
                let domain =
                    candidates.get(osd).filter(|_| !is_prescribed).map(|(domain, _)| *domain);
                let domain = domain.or(pg.target.contains(osd).then_some(osd.0 as i32));
                let load = loads.entry(*osd).or_default();
                load.now += bytes;
                load.evicted += if domain.is_none() { bytes } else { 0.0 };
                if let Some(domain) = domain.filter(|&domain| !kept.insert(domain)) {
                    domains.entry(domain).or_default().duplicates += bytes;
                }
            }
            let missing = bytes * pg.target.len().saturating_sub(kept.len()) as f64;
            required += missing;
            kept.into_iter()
                .for_each(|domain| domains.entry(domain).or_default().barred += missing);
            pg.target.iter().for_each(|&osd| loads.entry(osd).or_default().planned += bytes);
        }
        let stored: f64 = pgs.iter().map(|pg| pg.bytes as f64).sum();
        for (osd, fraction) in fractions(candidates, pool.size) {
            loads.entry(osd).or_default().share += stored * fraction;
            domains.entry(candidates[&osd].0).or_default().osds.insert(osd);
        }
    }
    let any_monitor = EntityName::Mon(String::new());
    let tolerance =
        mon_number(&draft.state.config, &any_monitor, "mon_balancer_max_deviation") as f64 / 1000.0;
    let lack =
        |load: &Load| load.planned.min(load.share * (1.0 - tolerance)) - (load.now - load.evicted);
    let excess = |load: &Load| load.now - load.planned.max(load.share * (1.0 + tolerance));
    let lacking = loads.values().map(|load| lack(load).max(0.0)).sum();
    let displaced =
        loads.values().map(|load| excess(load).max(load.evicted) + load.planned - load.now).sum();
    let by_domain = domains.values().map(|domain| {
        let lacks = domain.osds.iter().map(|osd| lack(&loads[osd]));
        let together = lacks.clone().sum::<f64>() + domain.duplicates;
        together.max(lacks.map(|bytes| bytes.max(0.0)).sum()) + domain.barred
    });
    by_domain.chain([lacking, displaced]).fold(required, f64::max) as u64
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
