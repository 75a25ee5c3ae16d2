//! Lets pools work on one host, and spreads them over hosts once there are enough.
//!
//! The only state is a pool's rule. The leader moves pools from [`NARROW_RULE`] through [`STAGES`]
//! towards [`HOST_RULE`], and touches no other rule, nor these if they were edited. It never narrows
//! by itself.

use crate::balancer::{self, Usage};
use crate::commands::{Failure, drain};
use crate::draft::Draft;
use crate::fault_groups::Shared;
use crate::leader::Memory;
use crate::placement;
use nacre_crush::{CrushMap, Mode, Step};
use nacre_maps::{Flag, OsdInfo, Pool, shared_disk};
use nacre_types::{Feature, Instant, OsdId, PoolId, mutant};
use nacre_wire::messages::LogLevel;
use std::time::Duration;

const ROOT: &str = "default";
const HOST_RULE: &str = "replicated_rule";
const NARROW_RULE: &str = "osd_until_enough_hosts";
/// Between two runs of the planner for pools that do not fit.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

/// A rule that a narrow pool can move to.
struct Stage {
    rule: &'static str,
    /// If set, CRUSH sees the narrow rule, and the planner keeps one replica apart.
    avoids: Option<Shared>,
    effect: &'static str,
}

/// The safest comes first.
const STAGES: [Stage; 3] = [
    Stage { rule: HOST_RULE, avoids: None, effect: "one replica per host" },
    Stage { rule: "osd_across_hosts", avoids: Some(Shared::Host), effect: "at least two hosts" },
    Stage { rule: "osd_across_disks", avoids: Some(Shared::Disk), effect: "at least two disks" },
];

/// The rule's ID, if it only picks a `domain` under the root for each replica.
fn plain_rule(crush: &CrushMap, name: &str, domain: &str) -> Option<u32> {
    let (rule, type_id) = (crush.rule_by_name(name)?, crush.type_id(domain)?);
    let take = Step::Take { item: crush.item_id(ROOT)?, class: None };
    let choose = Step::Choose { mode: Mode::Firstn, leaf: type_id > 0, num: 0, type_id };
    (rule.steps == [take, choose, Step::Emit]).then_some(rule.id)
}

fn host_rule(draft: &Draft<'_>) -> Option<u32> {
    plain_rule(draft.crush(), HOST_RULE, "host")
}

/// How many of [`STAGES`] a pool with this rule has ahead of it.
fn stages_ahead(crush: &CrushMap, rule: u32) -> usize {
    let mut names = STAGES.iter().map(|stage| stage.rule).chain([NARROW_RULE]);
    names.position(|name| plain_rule(crush, name, "osd") == Some(rule)).unwrap_or(0)
}

/// Whether the monitors will widen this pool's failure domain once they can.
pub(crate) fn awaits_hosts(crush: &CrushMap, pool: &Pool) -> bool {
    stages_ahead(crush, pool.rule) > 0
}

/// What the planner must not put all replicas of this pool's PGs on.
pub(crate) fn avoided(crush: &CrushMap, pool: &Pool) -> Option<Shared> {
    STAGES.get(stages_ahead(crush, pool.rule))?.avoids
}

fn ensure_osd_rule(draft: &mut Draft<'_>, name: &str) -> Result<u32, Failure> {
    if let Some(rule) = plain_rule(draft.crush(), name, "osd") {
        return Ok(rule);
    }
    placement::edit(draft, |crush| crush.create_replicated_rule(name, ROOT, "osd", None))
        .map_err(|error| Failure::invalid(format!("cannot create rule '{name}': {error}")))
}

/// The count and weight of each group of a rule's OSDs that can take data and that `counts`.
fn group_sizes(
    draft: &Draft<'_>,
    rule: u32,
    shared: Shared,
    counts: impl Fn(&OsdInfo) -> bool,
) -> Vec<(u32, f64)> {
    let osds = placement::osds_of_rule(draft.crush(), rule).into_iter().filter(|&osd| {
        draft.osd(osd).is_some_and(|info| info.is_in() && counts(info))
            && placement::weight(draft.crush(), osd) > 0.0
            && !drain::is_marked(draft, osd)
    });
    let mut sizes = std::collections::BTreeMap::<i32, (u32, f64)>::new();
    for (osd, group) in shared.groups(draft.crush(), &draft.records(), osds) {
        let (count, weight) = sizes.entry(group).or_default();
        *count += 1;
        *weight += placement::weight(draft.crush(), osd);
    }
    sizes.into_values().collect()
}

/// The number of hosts under the root with an OSD that is not draining and that `counts`, given its
/// CRUSH weight.
fn count_hosts(draft: &Draft<'_>, counts: impl Fn(&OsdInfo, u32) -> bool) -> u32 {
    let crush = draft.crush();
    let (mut pending, mut hosts) = (Vec::from_iter(crush.item_id(ROOT)), 0);
    let mut seen = std::collections::BTreeSet::new();
    while let Some(id) = pending.pop() {
        let Some(bucket) = crush.bucket(id).filter(|_| seen.insert(id)) else { continue };
        if crush.type_name(bucket.type_id) != Some("host") {
            pending.extend(bucket.items.iter().map(|item| item.id));
            continue;
        }
        hosts += u32::from(bucket.items.iter().any(|item| {
            u32::try_from(item.id).map(OsdId).is_ok_and(|osd| {
                draft.osd(osd).is_some_and(|info| counts(info, item.weight))
                    && !drain::is_marked(draft, osd)
            })
        }));
    }
    hosts
}

/// The rule for a new pool whose creator named none, and which would otherwise get `first`.
pub(crate) fn initial_rule(draft: &mut Draft<'_>, first: u32, size: u32) -> u32 {
    if !draft.has(Feature::FailureDomainWidening) || host_rule(draft) != Some(first) {
        return first;
    }
    // Hosts that are down or out count: a failure must not weaken new pools.
    let hosts = count_hosts(draft, |_, _| true);
    let is_small = hosts == 1 || draft.pools().any(|(_, pool)| is_narrow(draft, pool.rule));
    let shares_disks = || draft.osds().any(|(_, info)| shared_disk(&info.uuid).is_some());
    if hosts >= size || !is_small || shares_disks() {
        return first;
    }
    ensure_osd_rule(draft, NARROW_RULE).unwrap_or(first)
}

pub(crate) fn is_narrow(draft: &Draft<'_>, rule: u32) -> bool {
    stages_ahead(draft.crush(), rule) > 0
}

/// Whether the pool has the default rule, and more replicas than there are hosts to take them.
pub(crate) fn lacks_hosts(draft: &Draft<'_>, pool: &Pool) -> bool {
    host_rule(draft) == Some(pool.rule)
        && count_hosts(draft, |info, weight| info.is_in() && weight > 0) < pool.size
}

/// For a drain: gives the narrow rule to the pools that need it, and returns their names. Those with
/// one replica per host get it only with `consent`.
pub(crate) fn narrow(draft: &mut Draft<'_>, consent: bool) -> Result<Vec<String>, Failure> {
    let lacking = draft.pools().filter(|(_, pool)| match avoided(draft.crush(), pool) {
        Some(shared) => group_sizes(draft, pool.rule, shared, |_| true).len() < 2,
        None => consent && lacks_hosts(draft, pool),
    });
    let pools: Vec<PoolId> = lacking.map(|(id, _)| id).collect();
    if pools.is_empty() {
        return Ok(Vec::new());
    }
    let rule = ensure_osd_rule(draft, NARROW_RULE)?;
    Ok(set_rule(draft, &pools, rule))
}

fn set_rule(draft: &mut Draft<'_>, pools: &[PoolId], rule: u32) -> Vec<String> {
    let set = |&id: &PoolId| {
        let pool = draft.pool_mut(id)?;
        pool.rule = rule;
        Some(pool.name.clone())
    };
    pools.iter().filter_map(set).collect()
}

/// The pools that can move to a stage if there is room, the smallest first.
fn ready_pools(draft: &Draft<'_>, memory: &Memory, stage: usize) -> Vec<PoolId> {
    let gains = |pool: &Pool| match STAGES[stage].avoids {
        None => {
            let hosts = count_hosts(draft, |info, weight| info.up && info.is_in() && weight > 0);
            pool.size <= hosts + u32::from(mutant!(WidenedEarly))
        }
        Some(shared) => {
            let sizes = group_sizes(draft, pool.rule, shared, |info| info.up);
            let is_exposed = sizes.iter().any(|&(count, _)| (2..=count).contains(&pool.size));
            let total: f64 = sizes.iter().map(|(_, weight)| weight).sum();
            let keeps_half =
                |(_, weight): &(u32, f64)| 2.0 * f64::from(pool.size) * (total - weight) >= total;
            draft.has(Feature::FaultGroups) && is_exposed && sizes.iter().all(keeps_half)
        }
    };
    let behind = draft.pools().filter(|(_, pool)| stages_ahead(draft.crush(), pool.rule) > stage);
    // The replicas that leave may be the only good ones.
    let is_sound = |id: &PoolId| {
        !memory.pgs.iter().any(|(pg, report)| pg.pool == *id && report.stat.scrub_errors > 0)
    };
    let mut pools: Vec<PoolId> =
        behind.filter(|(_, pool)| gains(pool)).map(|(id, _)| id).filter(is_sound).collect();
    if pools.len() > 1 {
        let stored = memory.pool_use();
        pools.sort_by_key(|id| stored.get(id).map_or(0, |pool| pool.bytes));
    }
    pools
}

/// Moves pools to a stage if they fit, and returns their names.
fn advance(
    draft: &mut Draft<'_>,
    usage: &Usage<'_>,
    pools: &[PoolId],
    stage: &Stage,
) -> Option<Vec<String>> {
    let mut trial = draft.clone();
    let rule = match stage.avoids {
        None => host_rule(&trial)?,
        Some(_) => ensure_osd_rule(&mut trial, stage.rule).ok()?,
    };
    let names = set_rule(&mut trial, pools, rule);
    balancer::plan(&trial, usage).overfull.is_empty().then(|| {
        *draft = trial.clone();
        names
    })
}

/// For a forecast: widens at once the pools that [`widen`] would in turn, and describes that.
pub(crate) fn widen_all(draft: &mut Draft<'_>, memory: &Memory, usage: &Usage<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    for (at, stage) in STAGES.iter().enumerate() {
        let pools = ready_pools(draft, memory, at);
        let moved =
            (1..=pools.len()).rev().find_map(|end| advance(draft, usage, &pools[..end], stage));
        let note =
            |name| format!("pool '{name}' then moves to {}, which is included", stage.effect);
        notes.extend(moved.into_iter().flatten().map(note));
    }
    notes
}

/// Widens the narrow pools that fit on the running hosts: all of them, or else the smallest.
pub(crate) fn widen(draft: &mut Draft<'_>, memory: &mut Memory, now: Instant) {
    let flags = draft.flags();
    let holds = [Flag::NoRebalance, Flag::NoBackfill, Flag::NoRecover];
    let is_held = !draft.has(Feature::FailureDomainWidening)
        || holds.iter().any(|&flag| flags.contains(flag));
    if is_held || draft.changes_osdmap() || now < memory.next_widening {
        return;
    }
    let mut retry_at = now;
    for (at, stage) in STAGES.iter().enumerate() {
        let pools = ready_pools(draft, memory, at);
        if pools.is_empty() {
            continue;
        }
        let usage = Usage::new(&draft.state.osdmap, memory, now);
        if !usage.is_complete() {
            return;
        }
        let mut tries = [&pools[..], &pools[..1]].into_iter();
        let Some(names) = tries.find_map(|pools| advance(draft, &usage, pools, stage)) else {
            retry_at = now + RETRY_PERIOD;
            continue;
        };
        for name in names {
            draft.log(LogLevel::Info, "mon", format!("pool '{name}' moves to {}", stage.effect));
        }
        return;
    }
    memory.next_widening = retry_at;
}
