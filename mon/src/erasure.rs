//! The life of a shard pool: the hidden pool that places the shards of a coded pool.
//!
//! ```text
//!                 a profile                  `none`
//!  replicated ──────────────► coded ───────────────────────► converting back
//!  (no shard pool)             ▲ │  ◄───────────────────────       │
//!      ▲                       └─┘          a profile              │
//!      │                 another profile                           │
//!      └───────────────────────────────────────────────────────────┘
//!            no PG has a stripe, and no OSD has a shard
//! ```
//!
//! The stage is not stored: it follows from the pool's profile and shard pool. Only `set_profile`
//! and `remove_unused` change those. See `docs/internals/erasure.md`.

mod hosts;

pub(crate) use hosts::{follow_rule, warning};

use crate::commands::upgrade::require_finished;
use crate::commands::{Context, Done, Failure, pool};
use crate::draft::Draft;
use crate::leader::{Memory, STALE_AFTER};
use crate::sites::Sites;
use crate::{balancer, plans};
use nacre_admin::erasure::{Create, ungrouped_rule};
use nacre_admin::pool::Created;
use nacre_maps::{ErasureProfile, OsdMap, Pool};
use nacre_types::{Feature, Instant, PgId, PoolId};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LogLevel;

/// The pool option with the rule that the user chose for shards. Without it, they follow `rule`.
pub(crate) const RULE: &str = "erasure_rule";
pub(crate) const SETTINGS: [&str; 4] =
    [Pool::ERASURE, RULE, Pool::ERASURE_IDLE, Pool::ERASURE_MIN_BYTES];
/// The shard pool's option with the epoch of the last change of profile.
const CHANGED: &str = "erasure_epoch";

/// All pools but shard pools.
pub(crate) fn user_pools(map: &OsdMap) -> impl Iterator<Item = (PoolId, &Pool)> {
    map.pools().filter(|(_, pool)| pool.shards_of().is_none())
}

/// A pool, and then its shard pool if it has one.
pub(crate) fn with_shards(map: &OsdMap, id: PoolId) -> impl Iterator<Item = (PoolId, &Pool)> {
    let ids = [id].into_iter().chain(map.pool(id).and_then(Pool::shard_pool));
    ids.filter_map(|id| Some((id, map.pool(id)?)))
}

/// Reports of earlier epochs are about another profile.
pub(crate) fn changed_in(shards: &Pool) -> u64 {
    shards.options.get(CHANGED).and_then(|epoch| epoch.parse().ok()).unwrap_or(0)
}

/// Users cannot give a name with a colon.
pub(crate) fn shard_pool_name(pool: &str) -> String {
    format!("{pool}:shards")
}

pub(crate) fn shard_pool_mut<'a>(draft: &'a mut Draft<'_>, id: PoolId) -> Option<&'a mut Pool> {
    draft.pool_mut(draft.pool(id)?.shard_pool()?)
}

/// Sets or removes an option. A pool that already has the value stays out of the draft.
pub(crate) fn set_option(draft: &mut Draft<'_>, id: PoolId, name: &str, value: Option<String>) {
    if draft.pool(id).is_some_and(|pool| pool.options.get(name) != value.as_ref())
        && let Some(pool) = draft.pool_mut(id)
    {
        pool.options.remove(name);
        pool.options.extend(value.map(|value| (name.into(), value)));
    }
}

/// The result must pass [`check`].
pub(crate) fn set_profile(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    id: PoolId,
    profile: Option<ErasureProfile>,
) -> Result<(), Failure> {
    let Some(pool) = draft.pool(id).filter(|pool| pool.erasure() != profile) else { return Ok(()) };
    let epoch = draft.epoch();

    // The shard pool has the same PG count, so that its PG N places the shards of PG N.
    if pool.shard_pool().is_none() {
        pool::check_new_id(draft, context)?;
        let rule = pool.options.get(RULE).map_or(Ok(pool.rule), |it| pool::rule_id(draft, it))?;
        let mut shards = Pool::new(&shard_pool_name(&pool.name), 1, 1, pool.pg_num, rule, epoch);
        shards.created_ms = draft.at_ms;
        shards.options.insert(Pool::SHARDS_OF.into(), id.0.to_string());

        let shard_pool = draft.next_pool();
        draft.step.pools.insert(shard_pool, Some(shards));
        set_option(draft, id, Pool::SHARD_POOL, Some(shard_pool.0.to_string()));
    }

    // After `none`, the shard pool keeps its size, because the stripes still need their OSDs.
    set_option(draft, id, Pool::ERASURE, profile.map(|it| it.to_string()));
    if let Some(shards) = shard_pool_mut(draft, id) {
        shards.options.insert(CHANGED.into(), epoch.0.to_string());
        if let Some(profile) = profile {
            shards.size = profile.width();
            shards.min_size = profile.k;
        }
    }
    Ok(())
}

/// Changes one of [`SETTINGS`].
pub(crate) fn set(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    id: PoolId,
    var: &str,
    val: &str,
) -> Result<(), Failure> {
    let level = draft.flags().level().get();
    let needed = Feature::ErasureCoding.level().get();
    let action = format!("the cluster is at level {level}, and erasure coding (level {needed})");
    require_finished(draft, Feature::ErasureCoding, &action)?;

    let number = |least: u64, most: u64| match val.parse::<u64>() {
        Ok(number) if (least..=most).contains(&number) => Ok(number.to_string()),
        _ => Err(Failure::invalid(format!(
            "'{val:.40}' is not a valid value for {var}: give a number from {least} to {most}"
        ))),
    };
    let value = match var {
        Pool::ERASURE_IDLE => number(1, 3650 * 86_400)?,
        Pool::ERASURE_MIN_BYTES => number(4 << 10, 4 << 20)?,
        RULE => {
            let rule = pool::rule_id(draft, val)?;
            let grouping = draft.pool(id).and_then(|pool| hosts::grouping(draft, pool));
            if let Some(shards) = shard_pool_mut(draft, id) {
                shards.rule = rule;
            }
            let name = draft.crush().rule(rule).map_or(val, |rule| &rule.name).into();
            set_option(draft, id, var, Some(name));

            // Another class of disks does not change how many shards a host has.
            let per_host = grouping.map(|it| it.1).filter(|&count| count > 1);
            return per_host.map_or(Ok(()), |count| hosts::group(draft, id, count));
        }
        _ => {
            let layout = (val != "none").then(|| hosts::parse(val)).transpose()?;
            set_profile(draft, context, id, layout.map(|(profile, _)| profile))?;
            return layout.map_or(Ok(()), |(_, per_host)| hosts::group(draft, id, per_host));
        }
    };

    set_option(draft, id, var, Some(value));
    Ok(())
}

pub(crate) fn create(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Create,
) -> Result<Done<Created>, Failure> {
    let (profile, per_host) = hosts::parse(&order.erasure)?;
    let rule = order.erasure_rule.as_ref().map(|rule| pool::rule_id(draft, rule)).transpose()?;

    let before = draft.clone();
    let mut done = pool::create(draft, context, &order.base())?;
    let id = PoolId(done.answer.pool_id);

    // Repeating the command succeeds, but it never converts an existing pool.
    if let Some(old) = before.pool(id) {
        let (base, old_per_host) = hosts::grouping(&before, old).unzip();
        let has_rule = rule.is_none() || rule == base || rule == shard_rule(&before, old);
        if old.erasure() == Some(profile) && has_rule && old_per_host == Some(per_host) {
            return Ok(done);
        }
        let text = format!(
            "pool '{}' already exists with another erasure or erasure_rule: use `nacre pool set`",
            old.name
        );
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }

    order.erasure_rule.iter().try_for_each(|rule| set(draft, context, id, RULE, rule))?;
    set(draft, context, id, Pool::ERASURE, &order.erasure)?;
    check(&before, draft, context, true)?;
    done.message += &warning(draft, id);
    Ok(done)
}

fn shard_rule(draft: &Draft<'_>, pool: &Pool) -> Option<u32> {
    Some(draft.pool(pool.shard_pool()?)?.rule)
}

pub(crate) fn refused(why: impl std::fmt::Display) -> Failure {
    Failure::invalid(format!("{why}. Nothing was changed"))
}

/// Refuses what a command, which may be a revert, has made of the coded pools of `before`.
pub(crate) fn check(
    before: &Draft<'_>,
    after: &Draft<'_>,
    context: &Context<'_>,
    is_confirmed: bool,
) -> Result<(), Failure> {
    for (id, pool) in after.pools() {
        let Some(rule) = shard_rule(after, pool) else { continue };
        let name = &pool.name;
        let profile = pool.erasure();
        crate::commands::compression::check(pool)?;

        // Stripes are useless without their maps, so the replicas must survive m failures too.
        if let Some(profile) = profile.filter(|profile| pool.size <= profile.m) {
            return Err(refused(format!(
                "pool '{name}' would keep {} replicas of its metadata and recent writes, but \
                 {profile} needs size {} or more",
                pool.size,
                profile.m + 1
            )));
        }

        // The other checks depend on the cluster's state, and must not block unrelated commands.
        let old = before.pool(id);
        let is_unchanged = |old: &Pool| {
            old.erasure() == profile
                && old.rule == pool.rule
                && shard_rule(before, old) == Some(rule)
        };
        if old.is_some_and(is_unchanged) {
            continue;
        }
        if let Some(profile) = profile {
            check_rules(after, pool, profile, rule)?;
        }

        // A new pool has no data to convert or to endanger.
        let Some(old) = old else { continue };
        plans::conversion::check_room(after, context, id)?;
        if old.erasure() != profile && profile.is_some_and(|it| it.m == 1) && !is_confirmed {
            let text = format!(
                "with 1 parity shard, pool '{name}' loses data when 2 OSDs fail; repeat with \
                 --yes-i-really-mean-it to confirm"
            );
            return Err(Failure::new(ErrorCode::NotPermitted, text));
        }
    }
    Ok(())
}

/// Refuses rules that span two sites, or that cannot place every shard of a stripe.
fn check_rules(
    draft: &Draft<'_>,
    pool: &Pool,
    profile: ErasureProfile,
    rule: u32,
) -> Result<(), Failure> {
    let crush = draft.crush();
    let name = |rule| crush.rule(rule).map_or("", |rule| &rule.name);
    let spans = |rule: &u32| Sites::of(crush).is_some_and(|sites| sites.spans(crush, *rule));
    if let Some(rule) = [pool.rule, rule].into_iter().find(spans) {
        return Err(refused(format!(
            "rule '{}' spans two sites, and coded data would not survive the loss of one. Use \
             rules within one site, or replicas",
            name(rule)
        )));
    }

    // A rule that was made for one profile can be named for any other.
    let (base, per_host) = ungrouped_rule(name(rule));
    if per_host > profile.m {
        return Err(refused(format!(
            "rule '{}' puts {per_host} shards on each host, so at {profile} the loss of one host \
             would lose data. Use rule '{base}'",
            name(rule)
        )));
    }

    let next = balancer::next_map(draft).map_err(refused)?;
    let shard_pool = pool.shard_pool();
    let pgs = next.pgs().filter(|pg| Some(pg.pool) == shard_pool);
    let width = profile.width();
    match pgs.map(|pg| next.pg_members(pg).len()).min() {
        Some(found) if found < width as usize => {
            Err(refused(hosts::shortage(profile, name(rule), found)))
        }
        _ => Ok(()),
    }
}

/// Deletes the shard pools that no profile and no stripe needs. The OSDs then delete whatever is
/// left in them without a check, so every report must be current, and an unknown counts as in use.
pub(crate) fn remove_unused(draft: &mut Draft<'_>, memory: &Memory, now: Instant) {
    // The batch may set a profile again, or outdate the reports.
    if draft.changes_osdmap() {
        return;
    }

    let map = &draft.state.osdmap;
    for (id, pool) in map.pools().filter(|(_, pool)| pool.erasure().is_none()) {
        let Some(shard_pool) = pool.shard_pool() else { continue };

        // Only in a clean PG do the primary's maps stand for those of every replica.
        let has_no_stripes = |seed| {
            let shard_pg = PgId::new(shard_pool, seed);
            let shards = || memory.shards(now, map, shard_pg);
            memory.is_clean(now, map, PgId::new(id, seed))
                && memory.is_clean(now, map, shard_pg)
                && shards().and_then(|it| it.layouts).is_some_and(|layouts| layouts.is_empty())
        };

        // The primaries' checked deletions must have removed every shard (E4 in the OSD's
        // `coding.rs`). An OSD that is down drops its own when it returns.
        let has_no_shards = |osd| {
            memory.osds.get(&osd).is_some_and(|report| {
                let mut pgs = report.stats.replica_bytes.iter();
                now.since(report.at) <= STALE_AFTER
                    && pgs.all(|(&pg, &bytes)| bytes == 0 || PgId::from_u64(pg).pool != shard_pool)
            })
        };

        let mut up = map.osds().filter(|(_, info)| info.up).map(|(osd, _)| osd);
        if (0..pool.pg_num).all(has_no_stripes) && up.all(has_no_shards) {
            draft.step.pools.insert(shard_pool, None);
            set_option(draft, id, Pool::SHARD_POOL, None);
            draft.log(LogLevel::Info, "mon", format!("pool '{}' is fully replicated", pool.name));
        }
    }
}
