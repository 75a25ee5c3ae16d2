//! Several shards on each host, and how many hosts a coded pool can do without.
//!
//! The setting is only a rule, which is made of the one that the shards would have otherwise. Its
//! name says both, so plans and reverts need nothing else.

use super::{RULE, refused, set_option, shard_pool_mut, shard_rule};
use crate::commands::Failure;
use crate::draft::Draft;
use crate::health::plural;
use crate::{balancer, placement};
use nacre_admin::erasure::{PER_HOST, grouped_rule, ungrouped_rule};
use nacre_maps::{ErasureProfile, Pool};
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::BTreeMap;

/// Reads `K+M` or `K+M,per_host=N`.
pub(super) fn parse(text: &str) -> Result<(ErasureProfile, u32), Failure> {
    if text.contains(",size=") {
        return Err(Failure::invalid(
            "the profile of a new pool cannot include its size: give that with --size".to_owned(),
        ));
    }

    let (profile, per_host) = text.split_once(PER_HOST).unwrap_or((text, "1"));
    let profile: ErasureProfile = profile.parse().map_err(Failure::invalid)?;

    match per_host.parse() {
        Ok(count) if (1..=profile.m).contains(&count) => Ok((profile, count)),
        _ => Err(refused(format!(
            "{profile} cannot have '{per_host:.20}' shards on each host: give a number from 1 to {}, \
             because with more, the loss of one host would lose data",
            profile.m
        ))),
    }
}

/// The rule from which that of a pool's shards was made, and the shards that a host may have.
pub(super) fn grouping(draft: &Draft<'_>, pool: &Pool) -> Option<(u32, u32)> {
    let rule = draft.crush().rule(shard_rule(draft, pool)?)?;
    let (base, per_host) = ungrouped_rule(&rule.name);
    Some((draft.crush().rule_by_name(base).map_or(pool.rule, |base| base.id), per_host))
}

/// Gives the shards of a coded pool the rule for so many on each host.
pub(super) fn group(draft: &mut Draft<'_>, id: PoolId, per_host: u32) -> Result<(), Failure> {
    let Some(pool) = draft.pool(id) else { return Ok(()) };
    let Some((base, _)) = grouping(draft, pool).filter(|it| it.1 != per_host) else {
        return Ok(());
    };
    let base_name = draft.crush().rule(base).map(|rule| rule.name.clone()).unwrap_or_default();

    let (rule, name) = if per_host == 1 {
        (base, (base != pool.rule).then_some(base_name))
    } else {
        let name = grouped_rule(&base_name, per_host);
        let made = placement::edit(draft, |crush| crush.set_grouped_rule(&name, base, per_host));
        let rule = made.map_err(refused)?.ok_or_else(|| {
            refused(format!(
                "rule '{base_name}' does not take one OSD from each host or wider failure domain. \
                 Choose an erasure_rule that does"
            ))
        })?;
        (rule, Some(name))
    };

    set_option(draft, id, RULE, name);
    shard_pool_mut(draft, id).into_iter().for_each(|shards| shards.rule = rule);
    Ok(())
}

/// If the shards' rule was made of the pool's, makes it again of the one that `new` has.
pub(crate) fn follow_rule(
    draft: &mut Draft<'_>,
    id: PoolId,
    new: &mut Pool,
) -> Result<(), Failure> {
    let Some(old) = draft.pool(id) else { return Ok(()) };

    // The name of that rule outlasts the shard pool, and would place the shards of the next profile.
    let old_name = draft.crush().rule(old.rule).map_or("", |rule| &rule.name);
    let made_of = old.options.get(RULE).map(|name| ungrouped_rule(name));
    if old.shard_pool().is_none() && matches!(made_of, Some((base, 2..)) if base == old_name) {
        new.options.remove(RULE);
    }

    let Some((_, per_host @ 2..)) = grouping(draft, old).filter(|it| it.0 == old.rule) else {
        return Ok(());
    };

    shard_pool_mut(draft, id).into_iter().for_each(|shards| shards.rule = new.rule);
    group(draft, id, per_host)?;
    new.options = draft.pool(id).map(|pool| pool.options.clone()).unwrap_or_default();
    Ok(())
}

/// Why a rule that finds only so many OSDs cannot have the profile, and what would work.
pub(super) fn shortage(profile: ErasureProfile, rule: &str, found: usize) -> String {
    let width = profile.width();
    if let (base, per_host @ 2..) = ungrouped_rule(rule) {
        return format!(
            "{profile} needs {width} OSDs with at most {per_host} on a host, and rule '{base}' finds \
             {found}. Add hosts or disks, or choose a smaller profile"
        );
    }

    let per_host = width.div_ceil(found.max(1) as u32);
    let hint =
        format!(" With {per_host} OSDs on each host, {profile}{PER_HOST}{per_host} also works");
    format!(
        "{profile} needs {width} failure domains, and rule '{rule}' finds {found}. Add hosts, or \
         choose a smaller profile or another erasure_rule{}",
        if per_host <= profile.m { format!(".{hint}") } else { String::new() }
    )
}

/// How many hosts, the fullest first, can be taken away before fewer than `needed` members are left.
fn spare_hosts(members: &[OsdId], needed: u32, host: impl Fn(&OsdId) -> Option<String>) -> usize {
    let mut by_host = BTreeMap::<_, usize>::new();
    members.iter().for_each(|osd| *by_host.entry(host(osd)).or_default() += 1);
    let mut counts = Vec::from_iter(by_host.into_values());
    counts.sort_unstable();

    let mut left = members.len();
    let is_spare = |count: &usize| {
        left -= count;
        left >= needed as usize
    };
    counts.into_iter().rev().take_while(is_spare).count()
}

/// What to add to the reply if the pool cannot be read with any M hosts down. Otherwise it is empty.
pub(crate) fn warning(draft: &Draft<'_>, id: PoolId) -> String {
    let Ok(map) = balancer::next_map(draft) else { return String::new() };
    let Some(pool) = map.pool(id) else { return String::new() };
    let Some((profile, shards)) = pool.erasure().zip(pool.shard_pool()) else {
        return String::new();
    };

    // The most hosts that may fail while each PG of a pool keeps so many members. The CRUSH map can
    // put OSDs on one host although they report different ones, and the worse of the two counts.
    let reported = |osd: &OsdId| map.osd(*osd).map(|info| info.host.clone());
    let placed = BTreeMap::from_iter(
        map.osds().map(|(osd, _)| (osd, placement::location(map.crush(), osd).remove("host"))),
    );
    let placed = |osd: &OsdId| placed.get(osd).cloned().flatten().or_else(|| reported(osd));
    let spare = |pool_id: PoolId, needed: u32| {
        let of_pg = |seed| {
            let members = map.pg_members(PgId::new(pool_id, seed));
            spare_hosts(members, needed, reported).min(spare_hosts(members, needed, placed))
        };
        (0..pool.pg_num).map(of_pg).min().unwrap_or(0)
    };
    let survives = spare(shards, profile.k).min(spare(id, 1));
    let serves = spare(shards, profile.k).min(spare(id, pool.min_size));

    let [lost, down] = [survives, serves + 1].map(|count| plural(count, "host", "hosts"));
    if serves >= profile.m as usize {
        String::new()
    } else if serves == survives {
        format!(". Its data survives the loss of {lost}, and cannot be read with {down} down")
    } else {
        format!(
            ". Its data survives the loss of {lost}, but parts of it cannot be read or written with \
             {down} down. A size of {} avoids that",
            pool.min_size as usize + survives
        )
    }
}
