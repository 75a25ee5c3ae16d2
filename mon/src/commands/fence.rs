//! Clients that are shut out, and which fences a client may set that has no right on the monitors.
//!
//! Whoever takes over a block image from a dead client must shut that client out first. So a client
//! that may write and lock objects somewhere may fence **one run** of itself, or of another client
//! with exactly the same osd caps: there is nothing that such a run could do and the sender could
//! not undo. It may not fence a whole entity, nor anybody with other caps, nor lift a fence.
//!
//! A metadata server that serves a file system may fence one instance of any client. The client's
//! present caps do not matter: they may have been lowered since it mounted.

use super::{Done, Failure};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::fence::{Add, Blocked, Blocklist, Fenced, Rm};
use nacre_maps::{Access, Fence, OsdMap};
use nacre_types::{ClientId, EntityName};
use nacre_wire::ErrorCode;

pub(crate) const BLOCKLIST_MAX: usize = 10_000;
const SECONDS_DEFAULT: u64 = 3_600;
/// Longest fence of a client without a right on the monitors: a day outlives every packet.
pub(crate) const SECONDS_MAX: u64 = 24 * 3600;
/// Most fences of whole instances of one entity that are set this way, and most fences of single
/// images: one client cannot use up the blocklist of all.
pub(crate) const RUNS_MAX: usize = 1000;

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
    let to_own = Access { read: false, write: true, execute: true };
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
    if who.run.is_none() || !may || !caps(entity).is_some_and(|caps| caps.allow_somewhere(to_own)) {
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
