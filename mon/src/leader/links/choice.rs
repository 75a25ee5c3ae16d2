//! Chooses the hosts that stay up when hosts run, but cannot all reach each other.
//!
//! A write needs every member of its PG, so of two hosts with a cut link, at most one may stay.
//! The parent module gathers the cuts, decides when to choose, and marks down the OSDs of the hosts
//! that are left out. Only hosts that the leading monitor hears can be left out here. A side that is
//! also cut from the monitors' quorum cannot win, whatever its size: it goes down like any failed
//! host, once it is reported and unless `nodown` is set.
//!
//! ```text
//!  cuts --> 1. conflicts --> 2. candidates --> 3. those that help --> 4. the best --> left out
//!           who is cut       sets of hosts     enough PGs would       by `Score`
//!           from whom        to leave out      serve without them
//! ```
//!
//! A host without a cut always stays. If no candidate helps, nothing changes.
//!
//! # Example
//!
//! A pool has `size` 3 and `min_size` 2, and 16 PGs on three hosts. h2 and h3 complain about each
//! other. The OSD of h2 has two clients, and that of h3 has one.
//!
//! ```text
//!        h1           leave out:                  {h2}    {h3}
//!       /  \          PGs that serve               16      16     now 0, so both help
//!     h2 -x- h3       criteria 2 to 7                 equal
//!                     clients lost                  2       1     so h3 is left out
//! ```
//!
//! If h2 were in maintenance, or alone had complained, it would go despite its clients, because
//! those criteria come first. If h3 also had a cut to h1, the candidates would be {h3} and
//! {h1, h2}. One host alone is below `min_size`, so only {h3} would help.

use super::{Cut, host};
use crate::leader::Memory;
use crate::placement::is_short_of;
use crate::sites::{FIRST_SITE, Sites};
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId, mutant};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Finding the best set is NP-hard. Sets are grown from each host with each of this many others,
/// which misses none among five hosts.
const SEEDS: usize = 8;
/// The sets that are compared PG by PG.
const CANDIDATES_MAX: usize = 32;

type Hosts<'a> = BTreeSet<&'a str>;
/// Each host with a cut, and those from which it is cut.
type Conflicts<'a> = BTreeMap<&'a str, Hosts<'a>>;

/// How good it is to leave out a set of hosts. The highest score wins.
///
/// **The order of the fields is the order of the criteria:** each counts only if all above it are
/// equal. More is better, and under `Reverse` less is better. If all nine are equal, the set whose
/// host names sort last is left out.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// 1. The PGs that could serve. Availability is the purpose of the choice.
    serving_pgs: usize,
    /// 2. The recovering PGs that would lose their source. They would serve, but the objects that
    ///    only the source has would be unfound until the link heals.
    recovery_sources_lost: Reverse<usize>,
    /// 3. The hosts in maintenance that are left out. Such a host is about to be switched off, so
    ///    keeping it in place of another would lose both.
    hosts_in_maintenance_lost: usize,
    /// 4. The hosts with replicas or shards that are left out. Each costs redundancy. Empty hosts
    ///    do not count, so that they cannot displace a useful one.
    storing_hosts_lost: Reverse<usize>,
    /// 5. The hosts with clients that are left out. Clients must reach all hosts that stay, and a
    ///    host without any may be one that they cannot reach.
    hosts_with_clients_lost: Reverse<usize>,
    /// 6. The hosts that are left out although they have not complained. If only one end of a link
    ///    complains, the fault is probably at that end, so it goes.
    uncomplaining_hosts_lost: Reverse<usize>,
    /// 7. The up-to-date replicas that remain, over all PGs. More of them need less recovery.
    current_replicas: usize,
    /// 8. The client sessions of the hosts that are left out.
    clients_lost: Reverse<u64>,
    /// 9. The hosts of the first of two sites that are left out. Equal sites so have a winner that
    ///    the operator knows in advance, wherever the leader is.
    first_site_hosts_lost: Reverse<usize>,
}

/// The hosts to keep down, each with one that stays and from which it is cut. It is empty if no
/// choice would help. `blocking` has the complaints between OSDs that are up.
pub(super) fn hosts_to_leave_out(
    map: &OsdMap,
    memory: &Memory,
    blocking: &[(OsdId, OsdId)],
) -> Vec<Cut> {
    // Stage 1: conflicts. A cut in one direction stops writes too, so it counts for both ends.
    let mut conflicts = Conflicts::new();
    for (by, of) in memory.links.cuts.keys() {
        conflicts.entry(by).or_default().insert(of);
        conflicts.entry(of).or_default().insert(by);
    }

    // A choice cannot help if all PGs serve already. This spares the work on most calls.
    let pgs_required = pgs_required(map, memory, blocking);
    if pgs_required > map.pgs().count() {
        return Vec::new();
    }

    // Stages 2 and 3: the candidates, and those of them that help.
    let scorer = Scorer::new(map, memory);
    let helpful = candidates(&conflicts)
        .into_iter()
        .map(|out| (scorer.score(&out), out))
        .filter(|(score, _)| score.serving_pgs >= pgs_required);

    // Stage 4: the best one.
    let best = if mutant!(SmallerSideKept) { helpful.min() } else { helpful.max() };
    let Some((_, out)) = best else { return Vec::new() };
    assert!(resolves(&conflicts, &out), "no two hosts that stay have a cut link");

    let with_cause = |name: &&str| {
        let stays = conflicts[*name].difference(&out).next()?;
        Some((name.to_string(), stays.to_string()))
    };
    out.iter().filter_map(with_cause).collect()
}

/// How many PGs must serve after a choice for it to help. A choice that leaves none never does.
fn pgs_required(map: &OsdMap, memory: &Memory, blocking: &[(OsdId, OsdId)]) -> usize {
    let serving = serving_now(map, memory, blocking);
    if blocking.is_empty() {
        // The hosts that are up are connected, and the cuts lead to hosts that are kept down. An
        // exchange interrupts I/O, so it must gain something, or equal sides would take turns.
        serving + 1
    } else {
        // Hosts that are up are cut from each other. Ending that is worthwhile if as many PGs serve
        // afterwards, even if they are other ones.
        serving.max(1)
    }
}

/// Whether every cut has an end among the hosts that are left out.
fn resolves(conflicts: &Conflicts<'_>, out: &Hosts<'_>) -> bool {
    conflicts.iter().all(|(name, others)| out.contains(name) || others.is_subset(out))
}

/// The ways to resolve all conflicts, as the hosts to leave out. The smallest come first. None
/// leaves out a host that could stay too.
fn candidates<'a>(conflicts: &Conflicts<'a>) -> Vec<Hosts<'a>> {
    // Keeping a host with few cuts costs few others, so those are tried first.
    let mut order = Vec::from_iter(conflicts.keys().copied());
    order.sort_by_key(|name| conflicts[name].len());

    let mut found = BTreeSet::new();
    for first in &order {
        for second in order.iter().take(SEEDS) {
            // Each host in turn stays if it still can, which leaves out all that it is cut from.
            let mut out = Hosts::new();
            for name in [first, second].into_iter().chain(&order) {
                if !out.contains(name) {
                    out.extend(&conflicts[name]);
                }
            }
            found.insert((out.len(), out));
        }
    }
    found.into_iter().take(CANDIDATES_MAX).map(|(_, out)| out).collect()
}

/// What is known about the hosts, for all candidates alike.
struct Scorer<'a> {
    map: &'a OsdMap,
    memory: &'a Memory,
    /// The client sessions of each host that has any.
    clients: BTreeMap<&'a str, u64>,
    complainers: Hosts<'a>,
    storing: Hosts<'a>,
    sites: Option<Sites>,
}

impl<'a> Scorer<'a> {
    fn new(map: &'a OsdMap, memory: &'a Memory) -> Scorer<'a> {
        // One client has sessions with many OSDs of a host, so their largest count is the host's.
        let mut clients = BTreeMap::<&str, u64>::new();
        for (&osd, reach) in memory.links.reach.iter().filter(|(_, reach)| reach.clients > 0) {
            let most = clients.entry(host(map, osd)).or_default();
            *most = u64::from(reach.clients).max(*most);
        }

        let members = map.pgs().flat_map(|pg| map.pg_members(pg));
        Scorer {
            map,
            memory,
            clients,
            complainers: memory.links.cuts.keys().map(|(by, _)| by.as_str()).collect(),
            storing: members.map(|&osd| host(map, osd)).collect(),
            sites: Sites::of(map.crush()),
        }
    }

    fn score(&self, out: &Hosts<'_>) -> Score {
        let forecast = forecast_without(self.map, self.memory, out);
        let lost = |counts: &dyn Fn(&str) -> bool| out.iter().filter(|name| counts(name)).count();
        let is_in_maintenance = |name: &str| self.memory.links.in_maintenance.contains(name);
        let is_in_first_site = |name: &str| {
            self.sites.as_ref().is_some_and(|sites| sites.site_of(name) == Some(FIRST_SITE))
        };

        Score {
            serving_pgs: forecast.serving_pgs,
            recovery_sources_lost: Reverse(recovery_sources_lost(self.map, self.memory, out)),
            hosts_in_maintenance_lost: lost(&is_in_maintenance),
            storing_hosts_lost: Reverse(lost(&|name| self.storing.contains(name))),
            hosts_with_clients_lost: Reverse(lost(&|name| self.clients.contains_key(name))),
            uncomplaining_hosts_lost: Reverse(lost(&|name| !self.complainers.contains(name))),
            current_replicas: forecast.current_replicas,
            clients_lost: Reverse(out.iter().filter_map(|name| self.clients.get(name)).sum()),
            first_site_hosts_lost: Reverse(lost(&is_in_first_site)),
        }
    }
}

/// What would remain without some hosts.
#[derive(Default)]
struct Forecast {
    serving_pgs: usize,
    current_replicas: usize,
}

fn forecast_without(map: &OsdMap, memory: &Memory, out: &Hosts<'_>) -> Forecast {
    let stays = |osd: OsdId| {
        // An OSD that is down only because of its links would boot, if its host is chosen.
        let runs = map.is_up(osd) || memory.links.waiting.contains_key(&osd);
        // A walled host accepts no connections, so clients could not use it even if it stayed up.
        let host = host(map, osd);
        runs && !out.contains(host) && !memory.links.walled.contains(host)
    };

    let mut forecast = Forecast::default();
    for pg in replica_pgs(map) {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { continue };
        let min_size = pool.min_size as usize;
        let members = BTreeSet::from_iter(map.pg_members(pg).iter().chain(&place.acting).copied());
        let acting = if lacks_data(memory, pg) { &[][..] } else { &place.acting };
        let current = current_members(map, &members, acting, min_size);

        // A PG serves with `min_size` members, if one of them can bring the others up to date.
        let members_left = members.iter().filter(|&&osd| stays(osd)).count();
        let current_left = current.iter().filter(|&&osd| stays(osd)).count();
        if members_left >= min_size && current_left > 0 {
            forecast.serving_pgs += worth(map, memory, pg, |osd| !stays(osd));
        }
        forecast.current_replicas += current_left;
    }
    forecast
}

/// The members that have a PG's last write. `acting` has those that are up and known to have it.
fn current_members(
    map: &OsdMap,
    members: &BTreeSet<OsdId>,
    acting: &[OsdId],
    min_size: usize,
) -> Vec<OsdId> {
    let down_at = |osd: &OsdId| map.osd(*osd).filter(|info| !info.up).map(|info| info.down_at());
    let mut current = acting.to_vec();

    // Writes ended when fewer than `min_size` members were left. So if the PG is short of two, the
    // last two that went down have missed nothing, nor have others that went down with them.
    let short_of = min_size.saturating_sub(acting.len());
    let mut epochs = Vec::from_iter(members.iter().filter_map(down_at));
    epochs.sort_unstable();
    if let Some(writes_ended) = epochs.into_iter().rev().take(short_of).min() {
        let missed_nothing = |osd: &&OsdId| down_at(osd).is_some_and(|at| at >= writes_ended);
        current.extend(members.iter().filter(missed_nothing));
    }
    current
}

/// The recovering PGs that would lose the member which has been up longest, their likely source.
fn recovery_sources_lost(map: &OsdMap, memory: &Memory, out: &Hosts<'_>) -> usize {
    let loses_source = |pg: &PgId| {
        let Some(report) = memory.pgs.get(pg).filter(|it| it.stat.state.contains("recover")) else {
            return false;
        };
        let acting = || report.stat.acting.iter().filter_map(|&osd| map.osd(OsdId(osd)));
        let Some(earliest) = acting().map(|info| info.up_from()).min() else { return false };

        // Members that came up together are equally good sources, so one of them is enough.
        acting().filter(|info| info.up_from() == earliest).all(|info| out.contains(&*info.host))
    };
    replica_pgs(map).filter(loses_source).count()
}

/// The PGs that can serve if nothing is done.
fn serving_now(map: &OsdMap, memory: &Memory, blocking: &[(OsdId, OsdId)]) -> usize {
    let cuts = BTreeSet::from_iter(blocking.iter().map(|&(a, b)| (host(map, a), host(map, b))));
    let is_cut = |from: OsdId, to: OsdId| {
        let to = host(map, to);
        cuts.contains(&(host(map, from), to)) || memory.links.walled.contains(to)
    };

    let mut serving = 0;
    for pg in replica_pgs(map) {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { continue };
        let acting = &place.acting;
        let is_connected = acting.iter().all(|&from| acting.iter().all(|&to| !is_cut(from, to)));
        if is_connected && acting.len() >= pool.min_size as usize && !lacks_data(memory, pg) {
            // Only the primary reads shards, so only its links to their holders matter.
            let is_cut_from_primary = |osd| acting.first().is_some_and(|&it| is_cut(it, osd));
            serving += worth(map, memory, pg, |osd| !map.is_up(osd) || is_cut_from_primary(osd));
        }
    }
    serving
}

/// The PGs that have replicas. A shard PG is counted with the PG whose shards it places.
fn replica_pgs(map: &OsdMap) -> impl Iterator<Item = PgId> {
    map.pgs().filter(|&pg| map.coded_pg(pg).is_none())
}

/// What a PG that serves counts for: itself, and its shard PG if that is readable.
fn worth(map: &OsdMap, memory: &Memory, pg: PgId, is_gone: impl Fn(OsdId) -> bool) -> usize {
    let shards = map.shard_pg(pg).and_then(|pg| memory.likely_shards(map, pg));
    1 + usize::from(shards.is_some_and(|shards| shards.survive(0, is_gone)))
}

/// Whether the PG waits for data that only OSDs which are down have.
fn lacks_data(memory: &Memory, pg: PgId) -> bool {
    memory.pgs.get(&pg).is_some_and(|it| it.has_state("down") || it.has_state("incomplete"))
}

/// Whether a PG may be waiting for this OSD, which then need not wait until its links have held.
pub(super) fn is_needed(map: &OsdMap, memory: &Memory, osd: OsdId) -> bool {
    map.pgs().any(|pg| {
        // The monitors do not know which OSD has what such a PG lacks, so it may be any.
        let has_unfound = memory.pgs.get(&pg).is_some_and(|report| report.stat.unfound > 0);
        if lacks_data(memory, pg) || has_unfound {
            return true;
        }

        match memory.likely_shards(map, pg) {
            Some(shards) => {
                shards.holders().contains(&osd) && !shards.survive(0, |id| !map.is_up(id))
            }
            None => is_short_of(map, pg, osd),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTS: [&str; 5] = ["a", "b", "c", "d", "e"];

    /// The items whose bits are set.
    fn subset<T: Copy>(all: &[T], bits: u32) -> impl Iterator<Item = T> {
        (0..all.len()).filter(move |at| bits >> at & 1 == 1).map(|at| all[at])
    }

    #[test]
    fn among_five_hosts_the_candidates_are_exactly_the_minimal_resolutions() {
        let links = Vec::from_iter((0..5).flat_map(|a| (0..a).map(move |b| (HOSTS[a], HOSTS[b]))));
        for cuts in 1..1 << links.len() {
            let mut conflicts = Conflicts::new();
            for (a, b) in subset(&links, cuts) {
                conflicts.entry(a).or_default().insert(b);
                conflicts.entry(b).or_default().insert(a);
            }

            let is_minimal = |out: &Hosts<'_>| {
                out.iter().all(|name| conflicts.get(name).is_some_and(|it| !it.is_subset(out)))
            };
            let all = (0..1 << HOSTS.len()).map(|bits| Hosts::from_iter(subset(&HOSTS, bits)));
            let wanted = all.filter(|out| resolves(&conflicts, out) && is_minimal(out));
            let found = BTreeSet::from_iter(candidates(&conflicts));
            assert_eq!(found, wanted.collect(), "{conflicts:?}");
        }
    }
}
