//! Restores the settings, upmaps and PG members from before a change, or refuses.

use super::layout::{self, Pin, Settings, Targets};
use super::records::{self, Entry, State, Undo};
use super::{conversion, forecast, split};
use crate::balancer::{self, Usage, user_upmaps};
use crate::commands::{Context, Done, Failure, pool};
use crate::draft::Draft;
use crate::erasure;
use nacre_admin::plan::{Revert, Started};
use nacre_admin::text::human_bytes;
use nacre_crush::CrushMap;
use nacre_types::{OsdId, PgId, PoolId, mutant};
use nacre_wire::ErrorCode;
use std::collections::BTreeSet;

/// The changes in effect, newest first.
fn in_effect(draft: &Draft<'_>) -> Vec<(u64, Entry)> {
    let mut changes = Vec::from_iter(draft.records::<Entry>());
    changes.retain(|(_, entry)| entry.state() == State::Applied && !entry.is_revert);
    changes.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.version));
    changes
}

pub(super) fn latest(draft: &Draft<'_>) -> Result<u64, Failure> {
    let latest = in_effect(draft).first().map(|(id, _)| *id);
    latest.ok_or_else(|| Failure::not_found("there is no change to revert: see `nacre plans`"))
}

pub(crate) fn revert(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Revert,
) -> Result<Done<Started>, Failure> {
    super::require_level(draft, "reverting a change")?;
    let id = order.id.map_or_else(|| latest(draft), Ok)?;
    let entry = records::entry(draft, id)?;
    let name = format!("change {id} ({})", entry.command);
    let refused = |why: String| {
        Failure::new(
            ErrorCode::Busy,
            format!("{name} cannot be reverted: {why}. Nothing was changed"),
        )
    };
    let undo = undo_of(draft, id, &entry).map_err(refused)?;
    restore_osds(draft, &undo);
    if undo.after.is_balancing && !undo.before.is_balancing {
        balancer::status::switch(draft, false);
    }
    restore_rules(draft, context, &undo).map_err(refused)?;
    let wanted = restore_pgs(draft, &undo);
    draft.targets = (!mutant!(RevertReplans)).then_some(wanted);
    let usage = super::usage(draft.state, context);
    let targets = reachable_targets(draft, &usage).map_err(refused)?;
    let bytes = forecast::without_bound(draft, &usage, &targets, None)?.bytes;
    draft.set_record::<Undo>(id, None);
    records::store(draft, context, id, entry, State::Reverted);
    let text = format!("{name} is reverted: {} to copy", human_bytes(bytes));
    Ok(Done::new(text).with(Started { id, bytes }))
}

fn undo_of(draft: &Draft<'_>, id: u64, entry: &Entry) -> Result<Undo, String> {
    let undo: Undo = draft.record(id).ok_or_else(|| match entry.state() {
        State::Planned => "it is a plan that was never applied",
        State::Reverted => "it is already reverted",
        State::Applied => entry.irreversible.as_deref().unwrap_or("it is a revert itself"),
    })?;
    let newest = in_effect(draft).into_iter().find(|(_, entry)| entry.irreversible.is_none());
    if let Some((later, entry)) = newest.filter(|(newest, _)| *newest != id) {
        return Err(format!("change {later} ({}) came after it. Revert that first", entry.command));
    }
    match undo.after.difference(&Settings::of(draft)) {
        Some(what) => Err(format!("{what} since then. Use the opposite command instead")),
        None => Ok(undo),
    }
}

fn restore_osds(draft: &mut Draft<'_>, undo: &Undo) {
    for (&id, old) in
        undo.before.osds.iter().filter(|(id, old)| undo.after.osds.get(id) != Some(old))
    {
        draft.set_record(id.into(), old.drain.clone());
        if let Some(info) = draft.osd_mut(OsdId(id)) {
            (info.weight, info.weight_before_out) = (old.weight, old.weight_before_out);
            (info.auto_out, info.primary_affinity) = (old.auto_out, old.primary_affinity);
            info.device_class.clone_from(&old.device_class);
        }
    }
}

/// The CRUSH map, and each pool's rules, size and erasure profile.
fn restore_rules(draft: &mut Draft<'_>, context: &Context<'_>, undo: &Undo) -> Result<(), String> {
    if let Some(text) = &undo.crush {
        draft.step.crush = Some(CrushMap::parse(text).map_err(|error| error.to_string())?);
    }
    for (&id, old) in
        undo.before.pools.iter().filter(|(id, old)| undo.after.pools.get(id) != Some(old))
    {
        erasure::set_option(draft, PoolId(id), erasure::RULE, old.erasure_rule.clone());
        let profile = old.erasure.as_deref().map(str::parse).transpose()?;
        erasure::set_profile(draft, context, PoolId(id), profile).map_err(|it| it.message)?;
        let after = undo.after.pools.get(&id);
        // The shard pool may be younger than the change, and then has no entry of its own.
        if after.is_some_and(|it| (it.rule, &it.erasure_rule) != (old.rule, &old.erasure_rule)) {
            let rule =
                old.erasure_rule.as_ref().map_or(Ok(old.rule), |it| pool::rule_id(draft, it));
            if let Some(shards) = erasure::shard_pool_mut(draft, PoolId(id)) {
                shards.rule = rule.map_err(|it| it.message)?;
            }
        }
        let Some(pool) = draft.pool_mut(PoolId(id)) else { continue };
        pool.rule = old.rule;
        if pool.shards_of().is_some() {
            (pool.size, pool.min_size) = (old.size, old.min_size);
            continue;
        }
        if pool.size == old.size && after.is_none_or(|after| after.min_size == old.min_size) {
            continue;
        }
        if pool.has_option("nosizechange") {
            return Err(format!("pool '{}' has nosizechange set", pool.name));
        }
        if after.is_some_and(|after| after.min_size != pool.min_size) {
            return Err(format!("the min_size of pool '{}' has changed since then", pool.name));
        }
        (pool.size, pool.min_size) = (old.size, old.min_size);
        pool::check_sizes(draft, context, old.size, old.min_size)
            .map_err(|failure| failure.message)?;
    }
    match draft.pools().find(|(_, pool)| !draft.crush().rule_exists(pool.rule)) {
        Some((_, pool)) => Err(format!("pool '{}' uses a rule that it added", pool.name)),
        None => Ok(()),
    }
}

/// Restores the administrator's upmaps, and returns the old members. A PG that has been split off
/// since goes where its objects were.
fn restore_pgs(draft: &mut Draft<'_>, undo: &Undo) -> Targets {
    let (state, pins, mut wanted) = (draft.state, layout::pins(draft), Targets::new());
    let ids = |osds: &[u32]| Vec::from_iter(osds.iter().copied().map(OsdId));
    for pg in state.osdmap.pgs() {
        let Some(pool) = undo.targets.get(&pg.pool.0) else { continue };
        let old: PgId = split::ancestor(pg, pool.pgs.len() as u32);
        wanted.insert(pg, ids(&pool.pgs[old.seed as usize].osds));
        // Upmap items are relative to CRUSH's choice, which is another for a child.
        let pin = undo.pins.get(&old.as_u64()).filter(|pin| pin.is_users || old == pg);
        if pin != pins.get(&pg.as_u64()) {
            let Pin { upmap, is_users, items } = pin.cloned().unwrap_or_default();
            let pairs = items.as_chunks().0.iter().map(|&[from, to]| (OsdId(from), OsdId(to)));
            draft.step.pg_upmap_items.insert(pg, pairs.collect());
            draft.step.pg_upmap.insert(pg, ids(&upmap));
            user_upmaps::mark(draft, pg, is_users);
        }
    }
    wanted
}

/// The planner's targets, if they are the wanted ones and the OSDs can take their replicas.
fn reachable_targets(draft: &Draft<'_>, usage: &Usage<'_>) -> Result<Targets, String> {
    let (map, outcome) = (&draft.state.osdmap, balancer::plan(draft, usage));
    for (&pg, wanted) in draft.targets.iter().flatten() {
        let mut joining = wanted.iter().filter(|osd| !map.pg_members(pg).contains(osd));
        if let Some(osd) = joining.find(|&&osd| !map.is_up(osd)) {
            return Err(format!("{osd} would get {pg} back, but is down. Start it first"));
        }
        if outcome.targets.get(&pg) != Some(wanted) {
            return Err(format!(
                "{pg} cannot return to its old OSDs: one may lack room (`nacre osd df`). Use the opposite command instead"
            ));
        }
    }

    // The planner takes new shards for copies of the old ones. `conversion::check_room` judges those.
    let next = forecast::next_map(draft).map_err(|failure| failure.message)?;
    let rewritten = outcome.targets.iter().filter(|(pg, _)| conversion::rewrites(map, &next, **pg));
    let converting = BTreeSet::from_iter(rewritten.flat_map(|(_, osds)| osds));
    match outcome.overfull.iter().find(|osd| !converting.contains(osd)) {
        Some(osd) => {
            Err(format!("{osd} would pass the nearfull ratio. Delete data, or raise the ratio"))
        }
        None => Ok(outcome.targets),
    }
}
