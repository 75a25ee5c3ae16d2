//! Lets pools work on one host, and spreads them over hosts once there are enough.
//!
//! The only state is a pool's rule. The leader moves pools from [`NARROW_RULE`] to [`HOST_RULE`],
//! and touches no other rule, nor these two if they were edited. It never narrows by itself.

use crate::balancer::{self, Usage};
use crate::commands::{Failure, drain};
use crate::draft::Draft;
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

fn narrow_rule(draft: &Draft<'_>) -> Option<u32> {
    plain_rule(draft.crush(), NARROW_RULE, "osd")
}

/// Whether the monitors will widen this pool's failure domain once they can.
pub(crate) fn awaits_hosts(crush: &CrushMap, pool: &Pool) -> bool {
    plain_rule(crush, NARROW_RULE, "osd") == Some(pool.rule)
}

fn ensure_narrow_rule(draft: &mut Draft<'_>) -> Result<u32, Failure> {
    if let Some(rule) = narrow_rule(draft) {
        return Ok(rule);
    }
    placement::edit(draft, |crush| crush.create_replicated_rule(NARROW_RULE, ROOT, "osd", None))
        .map_err(|error| Failure::invalid(format!("cannot create rule '{NARROW_RULE}': {error}")))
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
    let narrow = narrow_rule(draft);
    let is_small = hosts == 1 || draft.pools().any(|(_, pool)| Some(pool.rule) == narrow);
    let shares_disks = || draft.osds().any(|(_, info)| shared_disk(&info.uuid).is_some());
    if hosts >= size || !is_small || shares_disks() {
        return first;
    }
    ensure_narrow_rule(draft).unwrap_or(first)
}

pub(crate) fn is_narrow(draft: &Draft<'_>, rule: u32) -> bool {
    narrow_rule(draft) == Some(rule)
}

/// Whether the pool has the default rule, and more replicas than there are hosts to take them.
pub(crate) fn lacks_hosts(draft: &Draft<'_>, pool: &Pool) -> bool {
    host_rule(draft) == Some(pool.rule)
        && count_hosts(draft, |info, weight| info.is_in() && weight > 0) < pool.size
}

/// Gives the narrow rule to the pools that lack hosts, and returns their names.
pub(crate) fn narrow(draft: &mut Draft<'_>) -> Result<Vec<String>, Failure> {
    let lacking = draft.pools().filter(|(_, pool)| lacks_hosts(draft, pool));
    let pools: Vec<PoolId> = lacking.map(|(id, _)| id).collect();
    if pools.is_empty() {
        return Ok(Vec::new());
    }
    let rule = ensure_narrow_rule(draft)?;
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

/// The number of running hosts, and the narrow pools that can widen if there is room.
fn ready_pools(draft: &Draft<'_>, memory: &Memory, narrow: u32) -> (u32, Vec<PoolId>) {
    let hosts = count_hosts(draft, |info, weight| info.up && info.is_in() && weight > 0)
        + u32::from(mutant!(WidenedEarly));
    let ready = draft.pools().filter(|(_, pool)| pool.rule == narrow && pool.size <= hosts);
    // The replicas that leave may be the only good ones.
    let is_sound = |id: &PoolId| {
        !memory.pgs.iter().any(|(pg, report)| pg.pool == *id && report.stat.scrub_errors > 0)
    };
    (hosts, ready.map(|(id, _)| id).filter(is_sound).collect())
}

fn have_room(draft: &Draft<'_>, usage: &Usage<'_>, pools: &[PoolId], wide: u32) -> bool {
    let mut trial = draft.clone();
    set_rule(&mut trial, pools, wide);
    balancer::plan(&trial, usage).overfull.is_empty()
}

/// For a forecast: widens at once the pools that [`widen`] would in turn, and returns their names.
pub(crate) fn widen_all(draft: &mut Draft<'_>, memory: &Memory, usage: &Usage<'_>) -> Vec<String> {
    let (Some(narrow), Some(wide)) = (narrow_rule(draft), host_rule(draft)) else {
        return Vec::new();
    };
    let ((_, mut pools), stored) = (ready_pools(draft, memory, narrow), memory.pool_use());
    pools.sort_by_key(|id| stored.get(id).map_or(0, |pool| pool.bytes));
    while !pools.is_empty() && !have_room(draft, usage, &pools, wide) {
        pools.pop();
    }
    set_rule(draft, &pools, wide)
}

/// Widens the narrow pools that fit on the running hosts: all of them, or else the smallest.
pub(crate) fn widen(draft: &mut Draft<'_>, memory: &mut Memory, now: Instant) {
    let (Some(narrow), Some(wide)) = (narrow_rule(draft), host_rule(draft)) else { return };
    let flags = draft.flags();
    let holds = [Flag::NoRebalance, Flag::NoBackfill, Flag::NoRecover];
    let is_held = !draft.has(Feature::FailureDomainWidening)
        || holds.iter().any(|&flag| flags.contains(flag));
    if is_held || draft.changes_osdmap() || now < memory.next_widening {
        return;
    }
    let (hosts, mut pools) = ready_pools(draft, memory, narrow);
    if pools.is_empty() {
        return;
    }
    let usage = Usage::new(&draft.state.osdmap, memory, now);
    if !usage.is_complete() {
        return;
    }
    let stored = memory.pool_use();
    pools.sort_by_key(|id| stored.get(id).map_or(0, |pool| pool.bytes));
    let fits = |pools: &&[PoolId]| have_room(draft, &usage, pools, wide);
    let Some(chosen) = [&pools[..], &pools[..1]].into_iter().find(fits) else {
        memory.next_widening = now + RETRY_PERIOD;
        return;
    };
    for name in set_rule(draft, chosen, wide) {
        let text = format!("there are {hosts} hosts: pool '{name}' moves to one replica per host");
        draft.log(LogLevel::Info, "mon", text);
    }
}
