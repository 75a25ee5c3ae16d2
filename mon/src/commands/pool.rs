//! Pools: made, changed, removed; self-managed snapshots.

use super::upgrade::require_finished;
use super::{Context, Done, Failure, compression};
use crate::draft::Draft;
use crate::erasure::{self, user_pools};
use crate::failure_domain;
use crate::options::mon_number;
use crate::pg_count::{OVERRIDE, autoscaler, override_of};
use crate::placement;
use crate::service::Service;
use crate::sites::Sites;
use nacre_admin::erasure::{setting as with_per_host, ungrouped_rule};
use nacre_admin::pool::{
    Create, Created, EnableApplication, Get, Ls, Pools, Rename, Rm, Set, SetQuota, Settings, Snap,
    SnapCreate, SnapRm,
};
use nacre_maps::{
    FileSystem, LISTED_SNAPS_MAX, OWNED_SNAPS_MAX, OsdMap, PG_NUM_MAX, Pool, SNAP_OWNERS_MAX,
};
use nacre_types::{EntityName, Feature, NAMESPACE_BYTES_MAX, PoolId, SnapId};
use nacre_wire::ErrorCode;

const NAME_BYTES_MAX: usize = 128;
const SIZE_MAX: u32 = 10;
/// Pools of a cluster.
pub(crate) const POOLS_MAX: usize = 1_000;
/// PG copies per OSD that the default aims at.
const PGS_PER_OSD: u64 = 100;
const PG_NUM_DEFAULT_MIN: u64 = 32;
const PG_NUM_DEFAULT_MAX: u64 = 1024;
/// Settings of a pool that are only kept, for whoever they are for.
const FREE_OPTIONS: &[(&str, &str)] = &[
    ("nodelete", "bool"),
    ("nosizechange", "bool"),
    (Pool::CONFIRM_READS, "bool"),
    ("noscrub", "bool"),
    ("nodeep-scrub", "bool"),
    ("bulk", "bool"),
    ("scrub_min_interval", "seconds"),
    ("scrub_max_interval", "seconds"),
    ("deep_scrub_interval", "seconds"),
    ("recovery_priority", "-10..10"),
];

pub(super) fn no_pool(name: &str) -> Failure {
    let shown: String = name.chars().take(80).collect();
    Failure::not_found(format!("there is no pool '{shown}': `nacre pool ls` lists them"))
}

pub(super) fn find(draft: &Draft<'_>, name: &str) -> Result<PoolId, Failure> {
    draft.pool_by_name(name).map(|(id, _)| id).ok_or_else(|| no_pool(name))
}

pub(crate) fn find_in<'a>(map: &'a OsdMap, name: &str) -> Result<(PoolId, &'a Pool), Failure> {
    user_pools(map).find(|(_, pool)| pool.name == name).ok_or_else(|| no_pool(name))
}

/// Whether a pool may go, or hold something else.
pub(super) fn has_no_file_system(draft: &Draft<'_>, id: PoolId) -> Result<(), Failure> {
    let uses = |fs: &&FileSystem| fs.metadata_pool == id || fs.data_pool == id;
    let Some(fs) = draft.fsmap().file_systems.values().find(uses) else { return Ok(()) };
    let pool = draft.pool(id).map_or("", |pool| pool.name.as_str());
    let text = format!("pool '{pool}' is in use by file system '{}'", fs.name);
    Err(Failure::new(ErrorCode::Busy, text))
}

fn check_name(name: &str) -> Result<(), Failure> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(legal) {
        let shown: String = name.chars().take(80).collect();
        let text = format!(
            "'{shown}' is not a valid pool name: use 1 to {NAME_BYTES_MAX} letters, digits, '.', '_', '-'"
        );
        return Err(Failure::invalid(text));
    }
    Ok(())
}

fn mon_entity(context: &Context<'_>) -> EntityName {
    EntityName::Mon(context.quorum.me.clone())
}

/// As many PGs as give each OSD its share when a handful of pools like this one exist; a power of
/// two.
fn default_pg_num(draft: &Draft<'_>, size: u32) -> u32 {
    let osds = draft.osds().filter(|(_, info)| info.is_in()).count() as u64;
    let wanted = osds * PGS_PER_OSD / (u64::from(size) * 2);
    let count = wanted.next_power_of_two().clamp(PG_NUM_DEFAULT_MIN, PG_NUM_DEFAULT_MAX) as u32;
    if !draft.has(Feature::PgSplit) {
        return count;
    }
    // A cluster with fewer OSDs than replicas is still being installed.
    count.min(autoscaler::initial_max(pg_replicas(draft, None) / osds.max(size.into())))
}

/// The PG replicas of all pools but `except`, once they have reached their overrides.
fn pg_replicas(draft: &Draft<'_>, except: Option<PoolId>) -> u64 {
    let count = |pool: &Pool| u64::from(override_of(pool).unwrap_or(pool.pg_num));
    let pools =
        draft.pools().filter(|(id, pool)| Some(*id) != except && pool.shards_of().is_none());
    pools.map(|(_, pool)| count(pool) * u64::from(pool.size)).sum()
}

/// PGs that a pool may have, by `mon_max_pg_per_osd`; one always.
fn room_for_pgs(draft: &Draft<'_>, context: &Context<'_>, id: PoolId, size: u32) -> u32 {
    let osds = draft.osds().filter(|(_, info)| info.is_in()).count().max(1) as u64;
    let copies = pg_replicas(draft, Some(id));
    let most = osds * mon_number(&draft.state.config, &mon_entity(context), "mon_max_pg_per_osd");
    (most.saturating_sub(copies) / u64::from(size.max(1))).clamp(1, u64::from(PG_NUM_MAX)) as u32
}

/// The PGs with which this pool alone reaches `mon_max_pg_per_osd` on the OSDs of its rule.
fn room_in_rule(draft: &Draft<'_>, context: &Context<'_>, pool: &Pool) -> u32 {
    let osds = autoscaler::rule_osds(&draft.state.osdmap, pool.rule).len().max(1) as u64;
    let most = osds * mon_number(&draft.state.config, &mon_entity(context), "mon_max_pg_per_osd");
    (most / u64::from(pool.size.max(1))).min(u64::from(PG_NUM_MAX)) as u32
}

fn check_pg_num(pg_num: u32, size: u32, room: u32) -> Result<(), Failure> {
    if !(1..=PG_NUM_MAX).contains(&pg_num) {
        return Err(Failure::invalid(format!("pg_num {pg_num} is not between 1 and {PG_NUM_MAX}")));
    }
    if pg_num > room {
        let text = format!(
            "{pg_num} PGs of {size} copies are more than the OSDs should hold: there is room for {room} (setting \
             mon_max_pg_per_osd)"
        );
        return Err(Failure::invalid(text));
    }
    Ok(())
}

/// Sets or removes the override that [`crate::pg_count`] works towards.
fn set_pg_num(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    id: PoolId,
    mut pool: Pool,
    value: &str,
) -> Result<Done, Failure> {
    let (name, count) = (&pool.name, pool.pg_num);
    if !draft.has(Feature::PgSplit) && value.parse() == Ok(count) {
        return Ok(Done::new(format!("pool '{name}' has {count} PGs")));
    }
    let message = if value == "auto" {
        pool.options.remove(OVERRIDE);
        format!("pool '{name}' has {count} PGs, and the autoscaler raises that as needed")
    } else {
        let wanted: u32 = value.parse().map_err(|_| {
            Failure::invalid(format!(
                "'{value}' is not a valid value for pg_num: give a number, or auto"
            ))
        })?;
        if wanted < count {
            let text = format!(
                "pool '{name}' has {count} PGs, and PGs cannot be merged: for fewer, create another pool \
                 and copy the data to it"
            );
            return Err(Failure::new(ErrorCode::NotSupported, text));
        }
        let room = room_for_pgs(draft, context, id, pool.size);
        check_pg_num(wanted, pool.size, room.min(room_in_rule(draft, context, &pool)).max(count))?;
        pool.options.insert(OVERRIDE.into(), wanted.to_string());
        let state = match wanted == count {
            true => format!("has {count} PGs"),
            false => {
                format!("grows from {count} to {wanted} PGs, a few at a time while all are active")
            }
        };
        format!(
            "pool '{name}' {state}; `nacre pool set {name} pg_num auto` returns it to the autoscaler"
        )
    };
    require_finished(draft, Feature::PgSplit, "changing a pool's PG count")?;
    if draft.pool(id) != Some(&pool) {
        draft.step.pools.insert(id, Some(pool));
    }
    Ok(Done::new(message))
}

pub(crate) fn check_sizes(
    draft: &Draft<'_>,
    context: &Context<'_>,
    size: u32,
    min_size: u32,
) -> Result<(), Failure> {
    if !(1..=SIZE_MAX).contains(&size) {
        return Err(Failure::invalid(format!("size {size} is not between 1 and {SIZE_MAX}")));
    }
    if !(1..=size).contains(&min_size) {
        return Err(Failure::invalid(format!(
            "min_size {min_size} is not between 1 and the pool's size {size}"
        )));
    }
    let allowed =
        mon_number(&draft.state.config, &mon_entity(context), "mon_allow_pool_size_one") == 1;
    if size == 1 && !allowed {
        return Err(Failure::new(
            ErrorCode::NotPermitted,
            "a pool of size 1 loses data with the first failed disk; to allow it, run \
             `nacre config set global mon_allow_pool_size_one true`",
        ));
    }
    Ok(())
}

/// Whether another pool ID may be used.
pub(crate) fn check_new_id(draft: &Draft<'_>, context: &Context<'_>) -> Result<(), Failure> {
    if !context.memory.daemons_ahead.is_empty() {
        let text = "the monitors have lost committed changes, so a new pool could get the ID and \
                    the data of a lost one: see MON_ROLLED_BACK in `nacre health detail`";
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    if draft.pools().count() >= POOLS_MAX {
        return Err(Failure::invalid(format!(
            "there are {POOLS_MAX} pools already: use namespaces within a pool"
        )));
    }
    Ok(())
}

pub(crate) fn create(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Create,
) -> Result<Done<Created>, Failure> {
    let name = &order.pool;
    check_name(name)?;
    if let Some((id, _)) = draft.pool_by_name(name) {
        // As with Ceph, so that scripts can be run twice.
        let known = Created { pool_id: id.0, pg_num: None, size: None };
        return Ok(Done::new(format!("pool '{name}' already exists")).with(known));
    }
    check_new_id(draft, context)?;
    let me = mon_entity(context);
    let setting = |key: &str| mon_number(&draft.state.config, &me, key) as u32;
    let rule = order.rule.as_ref().map(|rule| rule_id(draft, rule)).transpose()?;
    let sites = sites_of(draft, rule);
    let copies = sites.as_ref().map(|sites| sites.copies);
    let size = order.size.or(copies.map(|copies| 2 * copies));
    let size = size.unwrap_or_else(|| setting("osd_pool_default_size"));
    let min_size = match order.min_size.or(copies) {
        Some(min_size) => min_size,
        None => match setting("osd_pool_default_min_size") {
            0 => size / 2 + 1,
            given => given.min(size),
        },
    };
    check_sizes(draft, context, size, min_size)?;
    sites.iter().try_for_each(|sites| sites.check_sizes(size, min_size))?;
    let rule = match rule.or(sites.map(|sites| sites.rule)) {
        Some(rule) => rule,
        None => {
            let first = draft.crush().rules().next().map(|rule| rule.id);
            let none = || Failure::not_found("the CRUSH map has no rule: create one first");
            failure_domain::initial_rule(draft, first.ok_or_else(none)?, size)
        }
    };
    let id = draft.next_pool();
    let room = room_for_pgs(draft, context, id, size);
    let counts = [order.pg_num.unwrap_or(0), setting("osd_pool_default_pg_num")];
    let given = counts.into_iter().find(|&count| count > 0);
    let pg_num = given.unwrap_or_else(|| default_pg_num(draft, size).min(room));
    check_pg_num(pg_num, size, room)?;
    let mut pool = Pool::new(name, size, min_size, pg_num, rule, draft.epoch());
    pool.created_ms = draft.at_ms;
    if given.is_some() && draft.has(Feature::PgSplit) {
        pool.options.insert(OVERRIDE.into(), pg_num.to_string());
    }
    pool.applications = order.application.iter().cloned().collect();
    draft.step.pools.insert(id, Some(pool));
    let mut message = format!("pool '{name}' created");
    if failure_domain::is_narrow(draft, rule) {
        message += &format!("; its replicas share hosts until there are {size} hosts");
    }
    if let Some(copies) =
        placement::copies_found(draft, id).filter(|copies| *copies < min_size as usize)
    {
        message += &format!(
            "; it takes no writes yet: its rule finds places for {copies} of at least {min_size} copies. Add disks or machines: \
             `nacre host add`"
        );
    }
    Ok(Done::new(message).with(Created { pool_id: id.0, pg_num: Some(pg_num), size: Some(size) }))
}

/// The sites over which a rule spreads a pool. `None` stands for the default rule.
fn sites_of(draft: &Draft<'_>, rule: Option<u32>) -> Option<Sites> {
    let sites = Sites::of(draft.crush()).filter(|_| draft.has(Feature::TwoSites))?;
    rule.is_none_or(|rule| sites.owns_rule(draft.crush(), rule)).then_some(sites)
}

pub(crate) fn rule_id(draft: &Draft<'_>, rule: &str) -> Result<u32, Failure> {
    let found = draft.crush().rule_by_name(rule).map(|rule| rule.id);
    let found = found.or_else(|| rule.parse().ok().filter(|&id| draft.crush().rule_exists(id)));
    found.ok_or_else(|| {
        let shown: String = rule.chars().take(80).collect();
        Failure::not_found(format!(
            "there is no CRUSH rule '{shown}': `nacre crush show` lists them"
        ))
    })
}

fn details(map: &OsdMap, id: PoolId, pool: &Pool) -> nacre_admin::pool::Pool {
    let mut options = pool.options.clone();
    options.remove(Pool::LEASE_BARRIER);
    if let Some(rule) = pool.shard_pool().and_then(|id| map.crush().rule(map.pool(id)?.rule)) {
        options.insert(erasure::RULE.into(), rule.name.clone());
        options.insert(Pool::ERASURE_IDLE.into(), pool.erasure_idle().as_secs().to_string());
        options.insert(Pool::ERASURE_MIN_BYTES.into(), pool.erasure_min_bytes().to_string());
    }
    nacre_admin::pool::Pool {
        pool_id: id.0,
        pool_name: pool.name.clone(),
        size: pool.size,
        min_size: pool.min_size,
        pg_num: pool.pg_num,
        pg_placement_num: pool.pgp_num,
        crush_rule: pool.rule,
        crush_rule_name: map.crush().rule(pool.rule).map(|rule| rule.name.clone()),
        kind: pool.erasure().map_or("replicated", |_| "erasure").into(),
        create_epoch: pool.created().0,
        application_metadata: pool.applications.clone(),
        quota_max_bytes: pool.quota_bytes_max,
        quota_max_objects: pool.quota_objects_max,
        snap_seq: pool.snap_seq().0,
        removed_snaps: pool.removed_snaps.iter().map(|run| (run.start, run.length)).collect(),
        full: pool.full,
        options,
    }
}

pub(crate) fn all_details(map: &OsdMap) -> Vec<nacre_admin::pool::Pool> {
    user_pools(map).map(|(id, pool)| details(map, id, pool)).collect()
}

pub(super) fn ls(state: &Service, asked: &Ls) -> Pools {
    let map = &state.osdmap;
    match asked.detail {
        true => Pools::Details(all_details(map)),
        false => Pools::Names(user_pools(map).map(|(_, pool)| pool.name.clone()).collect()),
    }
}

pub(super) fn get(state: &Service, asked: &Get) -> Result<Settings, Failure> {
    let (id, pool) = find_in(&state.osdmap, &asked.pool)?;
    let all = details(&state.osdmap, id, pool);
    let var = match asked.var.as_deref() {
        None | Some("all") => return Ok(Settings::All(Box::new(all))),
        Some(var) => var,
    };
    let mut value = all.setting(var).ok_or_else(|| {
        let shown: String = var.chars().take(60).collect();
        Failure::not_found(format!("pool '{}' has no setting '{shown}'", pool.name))
    })?;

    // Setting the bare profile again would put one shard on each host.
    if let Some(profile) = pool.erasure().filter(|_| var == Pool::ERASURE) {
        let rule = all.options.get("erasure_rule").map_or("", String::as_str);
        value = with_per_host(&profile.to_string(), ungrouped_rule(rule).1).into();
    }

    let setting = [(var.to_string(), value)].into();
    Ok(Settings::One { pool: pool.name.clone(), pool_id: id.0, setting })
}

pub(super) fn set(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Set,
) -> Result<Done, Failure> {
    let name = &order.pool;
    let id = find(draft, name)?;
    let pool = draft.pool(id).cloned().ok_or_else(|| no_pool(name))?;
    let (var, whole) = (order.var.as_str(), order.val.0.as_str());

    // With `3,min_size=2`, nobody ever sees the pool with only one of the two changes.
    let sets_size = |val: &str| var == "size" || (var == Pool::ERASURE && val.contains(",size="));
    let both = whole.split_once(",min_size=").filter(|(val, _)| sets_size(val));
    let (val, min_size) = both.map_or((whole, None), |(val, min_size)| (val, Some(min_size)));

    // With `4+3,size=4`, a profile that is refused does not leave the pool resized.
    if let Some((before, rest)) = val.split_once(",size=").filter(|_| var == Pool::ERASURE) {
        let (size, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
        let profile = &format!("{before}{after}");
        if profile.contains(",size=") {
            return Err(Failure::invalid("the profile has two sizes: give one".to_owned()));
        }

        let size: String = format!("{size}{}", &whole[val.len()..]);
        let (var, val) = ("size".into(), size.clone().into());
        set(draft, context, &Set { pool: name.clone(), var, val, yes: order.yes })?;
        erasure::set(draft, context, id, Pool::ERASURE, profile)?;
        let note = erasure::warning(draft, id);
        return Ok(Done::new(format!("pool '{name}' has erasure {profile} and size {size}{note}")));
    }
    let number_for = |var: &str, val: &str| {
        val.parse::<u32>().map_err(|_| {
            Failure::invalid(format!("'{val}' is not a valid value for {var}: give a number"))
        })
    };
    let number = || number_for(var, val);
    let mut new = pool.clone();
    match var {
        "size" => {
            new.size = number()?;
            // A pool that comes back from size 1 must not go on taking writes with one copy.
            let least = if pool.size == 1 { new.size / 2 + 1 } else { 1 };
            new.min_size = new.min_size.min(new.size).max(least);
            if let Some(min_size) = min_size {
                new.min_size = number_for("min_size", min_size)?;
                check_sizes(draft, context, new.size, new.min_size)?;
                check_lowering(&pool, &new, order.yes)?;
            }
            if pool.options.get("nosizechange").is_some_and(|v| v == "true") {
                return Err(Failure::new(
                    ErrorCode::NotPermitted,
                    format!("pool '{name}' has nosizechange set"),
                ));
            }
            check_sizes(draft, context, new.size, new.min_size)?;
        }
        "min_size" => {
            new.min_size = number()?;
            check_sizes(draft, context, new.size, new.min_size)?;
            check_lowering(&pool, &new, order.yes)?;
        }
        "pg_num" => return set_pg_num(draft, context, id, pool, val),
        "pgp_num" => {
            // Scripts for Ceph set it after pg_num.
            if number()? == override_of(&pool).unwrap_or(pool.pg_num) {
                return Ok(Done::new(format!("pool '{name}' has {} PGs", pool.pg_num)));
            }
            let text = format!("pgp_num follows pg_num: use `nacre pool set {name} pg_num {val}`");
            return Err(Failure::new(ErrorCode::NotSupported, text));
        }
        "crush_rule" | "rule" => {
            new.rule = rule_id(draft, val)?;
            if !pool.options.contains_key(erasure::RULE)
                && let Some(shards) = erasure::shard_pool_mut(draft, id)
            {
                shards.rule = new.rule;
            }
            erasure::follow_rule(draft, id, &mut new)?;
        }
        _ if erasure::SETTINGS.contains(&var) => erasure::set(draft, context, id, var, val)?,
        _ if compression::SETTINGS.contains(&var) => compression::set(draft, &mut new, var, val)?,
        "target_max_bytes" | "quota_max_bytes" => {
            new.quota_bytes_max = val.parse().map_err(|_| {
                Failure::invalid(format!(
                    "'{val}' is not a valid quota: give a number of bytes, or 0 for no limit"
                ))
            })?;
        }
        "quota_max_objects" => {
            new.quota_objects_max = val.parse().map_err(|_| {
                Failure::invalid(format!(
                    "'{val}' is not a valid quota: give a number of objects, or 0 for no limit"
                ))
            })?;
        }
        other => {
            let Some((_, kind)) = FREE_OPTIONS.iter().find(|(known, _)| *known == other) else {
                let known: Vec<&str> = FREE_OPTIONS.iter().map(|(known, _)| *known).collect();
                let shown: String = other.chars().take(60).collect();
                let known =
                    [&known[..], &compression::SETTINGS, &erasure::SETTINGS].concat().join(", ");
                let text = format!(
                    "pools have no setting '{shown}'; there are size, min_size, pg_num, rule, quota_max_bytes, \
                             quota_max_objects, {known}"
                );
                return Err(Failure::invalid(text));
            };
            let value = match (*kind, val) {
                ("bool", "true" | "1" | "yes" | "on") => "true".to_string(),
                ("bool", "false" | "0" | "no" | "off") => "false".to_string(),
                ("seconds", text) if text.parse::<u64>().is_ok() => text.to_string(),
                ("-10..10", text) if text.parse::<i32>().is_ok_and(|n| (-10..=10).contains(&n)) => {
                    text.to_string()
                }
                _ => {
                    return Err(Failure::invalid(format!(
                        "'{val}' is not a valid value for {other}: give {kind}"
                    )));
                }
            };
            if other == Pool::CONFIRM_READS && value == "true" {
                require_finished(draft, Feature::ConfirmedReads, "confirming reads")?;
            }
            if other == "bulk" && value == "true" {
                require_finished(draft, Feature::PgSplit, "the autoscaler")?;
            }
            new.options.insert(other.into(), value);
        }
    }
    let has_no_margin =
        matches!(var, "size" | "min_size") && new.size > 1 && new.min_size == new.size;
    let note =
        if has_no_margin { "; min_size equals size, so one failed OSD stops I/O" } else { "" };
    if new != pool {
        let sites = sites_of(draft, Some(new.rule)).filter(|_| var.ends_with("size") && !order.yes);
        sites.map_or(Ok(()), |sites| sites.check_sizes(new.size, new.min_size))?;
        draft.step.pools.insert(id, Some(new));
    }
    let hosts = if var == Pool::ERASURE { erasure::warning(draft, id) } else { String::new() };
    Ok(Done::new(format!("set {var} of pool '{name}' to {whole}{note}{hosts}")))
}

/// A `min_size` that falls below a majority needs confirmation.
fn check_lowering(old: &Pool, new: &Pool, is_confirmed: bool) -> Result<(), Failure> {
    if new.min_size < new.size / 2 + 1 && new.min_size < old.min_size && !is_confirmed {
        return Err(Failure::new(
            ErrorCode::NotPermitted,
            format!(
                "with min_size {} of {} a write may exist {}; repeat with --yes-i-really-mean-it to confirm",
                new.min_size,
                new.size,
                match new.min_size {
                    1 => "only once, and be lost with that disk",
                    _ => "on only that many disks, and be lost with them",
                }
            ),
        ));
    }
    Ok(())
}

pub(super) fn set_quota(draft: &mut Draft<'_>, order: &SetQuota) -> Result<Done, Failure> {
    let SetQuota { pool: name, field, val: value } = order;
    let id = find(draft, name)?;
    let pool = draft.pool_mut(id).ok_or_else(|| no_pool(name))?;
    match field.as_str() {
        "max_bytes" => pool.quota_bytes_max = *value,
        "max_objects" => pool.quota_objects_max = *value,
        _ => return Err(Failure::invalid("a quota is on max_bytes or max_objects")),
    }
    Ok(Done::new(format!("quota {field} of pool '{name}' is {value}")))
}

pub(super) fn rename(draft: &mut Draft<'_>, order: &Rename) -> Result<Done, Failure> {
    let Rename { pool: name, to } = order;
    check_name(to)?;
    let id = find(draft, name)?;
    // Its metadata server checks clients' capabilities against the name.
    has_no_file_system(draft, id)?;
    if name != to && draft.pool_by_name(to).is_some() {
        return Err(Failure::new(ErrorCode::AlreadyExists, format!("pool '{to}' already exists")));
    }
    if let Some(pool) = draft.pool_mut(id) {
        pool.name = to.clone();
    }
    if let Some(shards) = erasure::shard_pool_mut(draft, id) {
        shards.name = erasure::shard_pool_name(to);
    }
    Ok(Done::new(format!("pool '{name}' is '{to}' now; caps that name '{name}' no longer fit it")))
}

pub(super) fn rm(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Rm,
) -> Result<Done, Failure> {
    let name = &order.pool;
    let id = find(draft, name)?;
    has_no_file_system(draft, id)?;
    if order.pool2.as_ref() != Some(name) || !order.yes {
        let is_for_s3 =
            draft.pool(id).is_some_and(|pool| pool.applications.iter().any(|app| app == "rgw"));
        let buckets = if is_for_s3 { ", including all S3 buckets and accounts in it" } else { "" };
        return Err(Failure::new(
            ErrorCode::NotPermitted,
            format!(
                "this destroys all data of pool '{name}'{buckets}. To confirm, run \
                 `nacre pool rm {name} {name} --yes-i-really-really-mean-it`"
            ),
        ));
    }
    if mon_number(&draft.state.config, &mon_entity(context), "mon_allow_pool_delete") != 1 {
        return Err(Failure::new(
            ErrorCode::NotPermitted,
            "pool deletion is disabled: first run `nacre config set global mon_allow_pool_delete true`",
        ));
    }
    if draft.pool(id).is_some_and(|pool| pool.options.get("nodelete").is_some_and(|v| v == "true"))
    {
        let text =
            format!("pool '{name}' has nodelete set; first `nacre pool set {name} nodelete false`");
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    if let Some(shards) = draft.pool(id).and_then(Pool::shard_pool) {
        draft.step.pools.insert(shards, None);
    }
    draft.step.pools.insert(id, None);
    Ok(Done::new(format!("pool '{name}' removed")))
}

pub(super) fn enable_application(
    draft: &mut Draft<'_>,
    order: &EnableApplication,
) -> Result<Done, Failure> {
    let EnableApplication { pool: name, app } = order;
    if app.is_empty() || app.len() > 64 {
        return Err(Failure::invalid(
            "an application's name has 1 to 64 bytes, such as rbd, cephfs, rgw",
        ));
    }
    let id = find(draft, name)?;
    if draft.pool(id).is_some_and(|pool| !pool.applications.iter().any(|known| known == app))
        && let Some(pool) = draft.pool_mut(id)
    {
        if pool.applications.len() >= 4 {
            return Err(Failure::invalid(format!("pool '{name}' has 4 applications already")));
        }
        pool.applications.push(app.clone());
    }
    Ok(Done::new(format!("enabled application '{app}' on pool '{name}'")))
}

pub(super) fn snap_create(
    draft: &mut Draft<'_>,
    order: &SnapCreate,
) -> Result<Done<Snap>, Failure> {
    let SnapCreate { pool: name, namespace } = order;
    let id = find(draft, name)?;
    if namespace.len() > NAMESPACE_BYTES_MAX {
        return Err(Failure::invalid(format!(
            "a namespace has at most {NAMESPACE_BYTES_MAX} bytes"
        )));
    }
    if draft.pool(id).is_some_and(|pool| !pool.has_snap_room(namespace)) {
        return Err(Failure::invalid(format!(
            "no more snapshots for '{name}/{namespace}': {SNAP_OWNERS_MAX} namespaces of a pool \
             can have {OWNED_SNAPS_MAX} each, and {LISTED_SNAPS_MAX} together; remove some"
        )));
    }
    let snap = draft.pool_mut(id).ok_or_else(|| no_pool(name))?.create_snap_in(namespace);
    Ok(Done::new("").with(Snap { snapid: snap.0 }))
}

pub(super) fn snap_rm(draft: &mut Draft<'_>, order: &SnapRm) -> Result<Done, Failure> {
    let SnapRm { pool: name, namespace, snapid } = order;
    let (id, snap) = (find(draft, name)?, SnapId(*snapid));
    let pool = draft.pool(id).ok_or_else(|| no_pool(name))?;
    if !pool.snap_is_removed(snap) {
        // Also for an administrator, who may have the number from a header that a tenant wrote.
        if pool.snap_owner(snap) != Some(namespace.as_str()) {
            return Err(Failure::not_found(format!(
                "pool '{name}' has no snapshot {snap} in namespace '{namespace}'"
            )));
        }
        if super::snapshots::is_listed(draft, id, snap.0) {
            let text = format!(
                "snapshot {snap} of pool '{name}' belongs to a file system: remove it there"
            );
            return Err(Failure::new(ErrorCode::Busy, text));
        }
        draft.pool_mut(id).ok_or_else(|| no_pool(name))?.remove_snap(snap);
    }
    Ok(Done::new(format!("snapshot {snap} of pool '{name}' removed")))
}
