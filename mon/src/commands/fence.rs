//! Clients that are shut out, and which fences a client may set that has no right on the monitors.
//!
//! Whoever takes over a block image from a dead client must shut that client out first. So a client
//! that may write and lock objects somewhere may fence **one run** of itself, or of another client
//! with exactly the same osd caps: there is nothing that such a run could do and the sender could
//! not undo. It may not fence a whole entity, nor anybody with other caps, nor lift a fence.
//!
//! An owner that has fallen silent needs no entry here. Whoever may write and lock in a pool may raise
//! its lease barrier, which takes nothing from a client that still holds its lease.
//!
//! A metadata server that serves a file system may fence one instance of any client. The client's
//! present caps do not matter: they may have been lowered since it mounted.

use super::upgrade::require_finished;
use super::{Context, Done, Failure};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::fence::{Add, Barrier, Blocked, Blocklist, Fenced, RaiseBarrier, Rm};
use nacre_maps::{Access, Fence, OsdMap, Pool};
use nacre_types::{ClientId, EntityName, Feature, PoolId};
use nacre_wire::ErrorCode;

pub(crate) const BLOCKLIST_MAX: usize = 10_000;
const SECONDS_DEFAULT: u64 = 3_600;
/// Longest fence of a client without a right on the monitors: a day outlives every packet.
pub(crate) const SECONDS_MAX: u64 = 24 * 3600;
/// Most fences of whole instances of one entity that are set this way, and most fences of single
/// images: one client cannot use up the blocklist of all.
pub(crate) const RUNS_MAX: usize = 1000;
/// Each rise of a barrier delays all writers of the pool for a moment, and makes those that
/// wait at an OSD queue again. So after a burst of rises, it rises only once in this period.
const BARRIER_PERIOD_MS: u64 = 10_000;
const BARRIER_BURST: u64 = 20;
const TO_OWN: Access = Access { read: false, write: true, execute: true };

/// Shuts somebody out; until when, as wall milliseconds. A fence is never shortened, least of all
/// by those that may set but not lift one.
pub(crate) fn shut_out(draft: &mut Draft<'_>, who: &Fence, seconds: u64) -> u64 {
    let known = draft.step.blocklist.get(who).copied().flatten();
    let known = known.or_else(|| draft.state.osdmap.blocklist().get(who).copied());
    let until_ms = draft.at_ms.saturating_add(seconds.saturating_mul(1000)).max(known.unwrap_or(0));
    draft.blocklist(who.clone(), Some(until_ms));
    until_ms
}

/// How many runs of an entity are shut out.
pub(crate) fn runs(map: &OsdMap, entity: &EntityName) -> usize {
    map.blocklist().keys().filter(|fence| fence.entity == *entity).count()
}

/// Refuses a change from a metadata server instance that was replaced. Its fence request may have
/// waited through an outage, and its successor may have accepted that client since.
///
/// A fenced client, such as a stalled mirror job, may not manage subvolumes either.
pub(crate) fn refuse_deposed(
    service: &Service,
    entity: &EntityName,
    instance: ClientId,
    words: &str,
) -> Result<(), Failure> {
    let manages = words.starts_with("fs subvolume ")
        || words.starts_with("fs tree ") && words != "fs tree open";
    if (manages || matches!(entity, EntityName::Mds(_)))
        && service.osdmap.is_blocklisted(entity, instance)
    {
        let text = format!("{entity}:{instance} was replaced and may change nothing");
        return Err(Failure::new(ErrorCode::Fenced, text));
    }
    Ok(())
}

pub(super) fn add(draft: &mut Draft<'_>, order: &Add) -> Result<Done<Fenced>, Failure> {
    let who = &order.client.0;
    let seconds = order.expire.unwrap_or(SECONDS_DEFAULT);
    let map = &draft.state.osdmap;
    // A fence of a whole instance makes its fences of single images redundant.
    let until_ms = draft.at_ms.saturating_add(seconds.saturating_mul(1000));
    let is_redundant = |&(set, &ends): &(&Fence, &u64)| {
        let is_extended = draft.step.blocklist.contains_key(set);
        who.run.is_some() && set != who && who.covers(set) && ends <= until_ms && !is_extended
    };
    let redundant: Vec<Fence> =
        map.blocklist().iter().filter(is_redundant).map(|(set, _)| set.clone()).collect();
    let grows = redundant.is_empty() && !map.blocklist().contains_key(who);
    let added = draft.step.blocklist.values().flatten().count();
    if grows && map.blocklist().len() + added >= BLOCKLIST_MAX {
        return Err(Failure::invalid(format!(
            "{BLOCKLIST_MAX} clients are blocked already: remove some"
        )));
    }
    redundant.into_iter().for_each(|fence| draft.blocklist(fence, None));
    let until_ms = shut_out(draft, who, seconds);
    Ok(Done::new(format!("{who} is blocked for {seconds} s")).with(Fenced { until_ms }))
}

pub(super) fn raise_barrier(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &RaiseBarrier,
) -> Result<Done<Barrier>, Failure> {
    require_finished(draft, Feature::LeaseBarrier, "a lease barrier")?;
    let (id, epoch) = (PoolId(order.pool_id), draft.epoch().0);
    let no_pool = || Failure::not_found(format!("there is no pool {id}"));
    let pool: &Pool = draft.pool(id).ok_or_else(no_pool)?;
    let done = |epoch: u64| Done::new(format!("the barrier is {epoch}")).with(Barrier { epoch });

    if pool.lease_barrier().0 > order.above {
        return Ok(done(pool.lease_barrier().0));
    }
    if order.above >= epoch {
        return Err(Failure::invalid(format!("there is no epoch {} yet", order.above)));
    }

    // Each rise books one period. A booking too far ahead is from a clock that has been set back.
    let (now_ms, burst_ms) = (context.wall_ms, BARRIER_BURST * BARRIER_PERIOD_MS);
    let booked = pool.options.get(Pool::LEASE_BARRIER).and_then(|it| it.split_once(' '));
    let booked_ms: u64 = booked.and_then(|(_, ms)| ms.parse().ok()).unwrap_or(0);
    let ahead_ms: u64 =
        Some(booked_ms.saturating_sub(now_ms)).filter(|&ms| ms <= 2 * burst_ms).unwrap_or(0);
    if ahead_ms >= burst_ms {
        return Err(Failure::new(ErrorCode::Busy, "the barrier has risen too often: try again"));
    }

    let value: String = format!("{epoch} {}", now_ms + ahead_ms + BARRIER_PERIOD_MS);
    draft.pool_mut(id).ok_or_else(no_pool)?.options.insert(Pool::LEASE_BARRIER.into(), value);
    Ok(done(epoch))
}

/// Whether an entity could own an image in that pool.
pub(super) fn may_raise(service: &Service, entity: &EntityName, order: &RaiseBarrier) -> bool {
    let pool: Option<&Pool> = service.osdmap.pool(PoolId(order.pool_id));
    pool.is_some_and(|pool| service.auth.allow_object(entity, TO_OWN, &pool.name, &order.namespace))
}

pub(super) fn rm(draft: &mut Draft<'_>, order: &Rm) -> Result<Done, Failure> {
    let who = &order.client.0;
    if !draft.state.osdmap.blocklist().contains_key(who) && !draft.step.blocklist.contains_key(who)
    {
        return Err(Failure::not_found(format!("{who} is not blocked")));
    }
    draft.blocklist(who.clone(), None);
    Ok(Done::new(format!("{who} is no longer blocked")))
}

pub(super) fn ls(map: &OsdMap) -> Blocklist {
    let blocked = |(who, until_ms): (&Fence, &u64)| Blocked {
        client: who.clone().into(),
        until_ms: *until_ms,
    };
    // Clients could not parse a fence of release 869d5aa, which has no entity. It expires in a day.
    let named = map.blocklist().iter().filter(|(who, _)| who.to_string().parse::<Fence>().is_ok());
    Blocklist(named.map(blocked).collect())
}

/// Whether that fence needs no right on the monitors; an error if it is only too much.
pub(super) fn permits(
    service: &Service,
    entity: &EntityName,
    order: &Add,
) -> Result<bool, Failure> {
    let who = &order.client.0;
    let caps = |entity: &EntityName| service.auth.caps(entity, "osd");
    let uses_files = |client: &EntityName| {
        !service.auth.contains(client) || service.auth.caps(client, "mds").is_some()
    };
    let serves = |name: &str| {
        let mut servers = service.fsmap.file_systems.values().filter_map(|fs| fs.server.as_ref());
        servers.any(|server| server.name == name)
    };
    let beneath = match entity {
        EntityName::Mds(name) => serves(name) || uses_files(&who.entity),
        _ => caps(entity) == caps(&who.entity),
    };
    let may = matches!(who.entity, EntityName::Client(_)) && beneath;
    if who.run.is_none() || !may || !caps(entity).is_some_and(|caps| caps.allow_somewhere(TO_OWN)) {
        return Ok(false);
    }
    let refuse = |text| Err(Failure::new(ErrorCode::NotPermitted, text));
    if order.expire.is_some_and(|seconds| seconds > SECONDS_MAX) {
        return refuse(format!("{entity} may block {who} for {SECONDS_MAX} s at most"));
    }
    // The two kinds are counted apart, so that either is left when the other is used up.
    let fences = service.osdmap.blocklist();
    let is_alike =
        |set: &&Fence| set.entity == who.entity && set.series.is_some() == who.series.is_some();
    let runs = fences.keys().filter(is_alike).count();
    if runs >= RUNS_MAX && !fences.contains_key(who) {
        return refuse(format!(
            "{runs} instances of {} are already blocklisted: an administrator removes some with `nacre osd blocklist rm`",
            who.entity
        ));
    }
    Ok(true)
}
