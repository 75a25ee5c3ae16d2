//! Hosts that run, but cannot reach each other. The leader keeps the best fully connected set that
//! it finds, and the other hosts' OSDs down until their links hold.
//!
//! Marking an OSD down is always safe, so a wrong choice here costs only availability.
//!
//! ```text
//! up --(complaints last for GATHER; `choice` leaves its host out)--> down, doubted
//!  ^                                                                     | asks to boot, with
//!  |                                                                     v its BadLinks
//!  +--(no needed link is bad, and CHOICE_LASTS is over)------------- waiting
//! ```

mod choice;

use super::{Frame, Memory, osd_work};
use crate::draft::Draft;
use crate::erasure::with_shards;
use crate::log_lines::NO_REPORT;
use crate::placement::osds_of_rule;
use crate::sites::{Sites, ip_of};
use nacre_extension::{BadLinks, Embedded as _, LinkState, Reach};
use nacre_maps::{Flag, OsdMap};
use nacre_types::wording::Phrase;
use nacre_types::{Epoch, Feature, Instant, OsdId, mutant, reached};
use nacre_wire::messages::OsdBoot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An OSD that runs sends statistics, a complaint or a request to boot within this time.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// The same, if it has to change monitors meanwhile.
const HEARD_AT_LAST: Duration = Duration::from_secs(8);
/// A cut is judged after this time, in which the other complaints about it arrive.
const GATHER: Duration = Duration::from_secs(2);
/// The same, if they are still arriving.
const GATHER_MAX: Duration = Duration::from_secs(6);
/// The chosen hosts get this long to boot and peer, before the others may return.
const CHOICE_LASTS: Duration = Duration::from_secs(8);

/// The host that complains, and the host that it cannot reach.
pub(crate) type Cut = (String, String);

/// An OSD that is refused only because of its links.
#[derive(Clone)]
struct Waiting {
    at: Instant,
    instance: u64,
    links: BTreeMap<u32, LinkState>,
}

#[derive(Clone, Default)]
pub(crate) struct Links {
    heard: BTreeMap<OsdId, Instant>,
    pub reach: BTreeMap<OsdId, Reach>,
    waiting: BTreeMap<OsdId, Waiting>,
    /// The OSDs that must test their links before they boot: this instance, or any.
    doubted: BTreeMap<OsdId, Option<u64>>,
    /// The present cuts, each with when it was first seen.
    cuts: BTreeMap<Cut, Instant>,
    /// The hosts that the last choice has left out, each with the reason.
    left_out: BTreeMap<String, String>,
    chosen_at: Instant,
    /// The hosts to whose OSDs no monitor of another host can connect, and so probably no client.
    walled: BTreeSet<String>,
    in_maintenance: BTreeSet<String>,
}

impl Links {
    /// A message has come from the instance that is up.
    pub fn hear(&mut self, now: Instant, osd: OsdId) {
        self.heard.insert(osd, now);
    }

    fn is_heard(&self, now: Instant, osd: OsdId) -> bool {
        self.heard.get(&osd).is_some_and(|&at| now.since(at) < HEARD_WITHIN)
    }

    /// Peers have had this instance marked down.
    pub fn doubt(&mut self, osd: OsdId, instance: u64) {
        self.doubted.entry(osd).or_insert(Some(instance));
    }

    /// The cuts that have lasted.
    pub fn cuts(&self, now: Instant) -> impl Iterator<Item = &Cut> {
        self.cuts.iter().filter(move |(_, since)| now.since(**since) >= GATHER).map(|(cut, _)| cut)
    }
}

impl Memory {
    fn unheard_for(&self, now: Instant, osd: OsdId) -> Duration {
        let up = self.up_since.get(&osd).copied().unwrap_or(now);
        now.since(self.links.heard.get(&osd).map_or(up, |&at| at.max(up)))
    }

    /// Whether an OSD that peers have reported may only be cut from them. If they are reported
    /// too, it gets the time to find another monitor.
    pub fn may_run(&self, now: Instant, map: &OsdMap, osd: OsdId) -> bool {
        let is_reported = |by| self.reports.about(by).any(|(.., at)| now.since(at) < HEARD_WITHIN);

        // If its siblings stay reachable, the fault is its own, such as a closed port.
        let own = host(map, osd);
        let is_fine =
            |id: OsdId| self.links.is_heard(now, id) && self.reports.about(id).count() == 0;
        if self.links.cuts.iter().any(|((_, of), at)| of == own && now.since(*at) > 2 * GATHER)
            && map.osds().any(|(id, it)| it.up && it.host == own && is_fine(id))
        {
            return false;
        }

        let is_contested = self
            .reports
            .about(osd)
            .any(|(by, ..)| is_reported(by) || self.links.in_maintenance.contains(host(map, by)));
        // The first site wins a tie, even if the leader is in the second.
        let is_preferred = Sites::of(map.crush()).is_some_and(|sites| {
            let is_afar = |(by, refused, _): (_, bool, _)| {
                !refused && sites.site_of(host(map, by)) == Some(1)
            };
            sites.site_of(own) == Some(0) && self.reports.about(osd).all(is_afar)
        });

        let limit = if is_contested || is_preferred { HEARD_AT_LAST } else { HEARD_WITHIN };
        self.links.heard.get(&osd).is_some_and(|&at| now.since(at) < limit)
    }
}

fn host(map: &OsdMap, osd: OsdId) -> &str {
    map.osd(osd).map_or("", |info| &info.host)
}

fn describe(own: &str, other: &str, state: LinkState) -> String {
    let state = match state {
        LinkState::Cut => "is down",
        LinkState::Untested => "is being tested",
        LinkState::Holding => "has failed lately, and must hold first",
    };
    format!("{} {own} and {other} {state}", Phrase::Link)
}

/// Whether two OSDs of different hosts can have replicas of one PG.
fn need_link(map: &OsdMap) -> impl Fn(OsdId, OsdId) -> bool {
    let sets = std::cell::LazyCell::new(move || {
        // A primary also needs the holders of its shards.
        let rules = |(id, _)| Vec::from_iter(with_shards(map, id).map(|(_, pool)| pool.rule));
        let rules = BTreeSet::from_iter(map.pools().filter(|(_, pool)| pool.size > 1).map(rules));
        let osds = |rule| osds_of_rule(map.crush(), rule);
        Vec::from_iter(
            rules.into_iter().map(|it| BTreeSet::from_iter(it.into_iter().flat_map(osds))),
        )
    });
    move |a, b| {
        let has_both = |set: &BTreeSet<OsdId>| {
            set.contains(&a) && set.iter().any(|&osd| host(map, osd) == host(map, b))
        };
        host(map, a) != host(map, b) && sets.iter().any(has_both)
    }
}

/// Why an OSD that asks to be marked up stays down.
pub(super) fn refusal(
    draft: &Draft<'_>,
    memory: &mut Memory,
    now: Instant,
    boot: &OsdBoot,
) -> Option<String> {
    let id = OsdId(boot.osd);
    let map = &draft.state.osdmap;
    let own = draft.osd(id).filter(|info| !info.up && info.uuid == boot.uuid)?;
    let is_off = [Flag::NoUp, Flag::NoDown].iter().any(|&flag| draft.flags().contains(flag));
    if is_off || !map.has(Feature::PartialPartitions) || mutant!(CutHostReadmitted) {
        return None;
    }

    // An OSD that peers have had marked down must show that its links work. Any other may boot
    // untested, so that an ordinary restart is not delayed.
    let doubt = memory.links.doubted.get(&id);
    let is_doubted = doubt.is_some_and(|it| it.is_none_or(|instance| instance == boot.instance));
    let Some(BadLinks(mut links)) = BadLinks::read(boot) else {
        return is_doubted.then(|| describe(&own.host, "its peers", LinkState::Untested));
    };

    // Only a link to a peer that runs, and can share a PG with it, keeps the OSD down.
    let need_link = need_link(map);
    links.retain(|&peer, _| map.osd(OsdId(peer)).is_some() && need_link(id, OsdId(peer)));
    let runs = |peer: OsdId| {
        draft.osd(peer).is_some_and(|info| info.up) && memory.unheard_for(now, peer) < HEARD_AT_LAST
    };
    let is_needed = std::cell::LazyCell::new(|| choice::is_needed(map, memory, id));
    let blocks = |state: LinkState| match state {
        LinkState::Cut => true,
        LinkState::Untested => is_doubted,
        // Damping a flapping link is not worth data that is unavailable meanwhile.
        LinkState::Holding => !*is_needed,
    };
    let bad = links.iter().map(|(&peer, &state)| (state, OsdId(peer)));
    let worst = bad.filter(|&(state, peer)| runs(peer) && blocks(state)).max();

    let all = &mut memory.links;
    let why = worst.map(|(state, peer)| describe(&own.host, host(map, peer), state));
    let Some(why) = why.or_else(|| all.left_out.get(&own.host).cloned()) else {
        all.waiting.remove(&id);
        all.doubted.remove(&id);
        return None;
    };

    // The doubt now covers every instance, so that a restart does not get around it.
    all.doubted.insert(id, None);
    all.waiting.insert(id, Waiting { at: now, instance: boot.instance, links });
    Some(why)
}

/// The complaints of OSDs that run about others that run.
fn complaints(map: &OsdMap, memory: &Memory, now: Instant) -> Vec<(OsdId, OsdId)> {
    let links = &memory.links;
    let runs = |osd: OsdId| match map.osd(osd) {
        Some(info) if info.up => links.is_heard(now, osd),
        // Probes go to the instance in the osdmap.
        Some(info) => links.waiting.get(&osd).is_some_and(|it| it.instance == info.instance),
        None => false,
    };

    // OSDs that are up complain through failure reports, and those that wait through their boots.
    let mut all = Vec::new();
    for (osd, _) in map.osds() {
        let fresh = memory.reports.about(osd).filter(|(.., at)| now.since(*at) < HEARD_AT_LAST);
        all.extend(fresh.map(|(by, ..)| (by, osd)));
    }
    for (&osd, waiting) in &links.waiting {
        let cut = waiting.links.iter().filter(|(_, state)| **state == LinkState::Cut);
        all.extend(cut.map(|(&peer, _)| (osd, OsdId(peer))));
    }

    let need_link = need_link(map);
    all.retain(|&(by, of)| (!map.is_up(by) || runs(by)) && runs(of) && need_link(by, of));
    all
}

/// An OSD without a monitor can go on serving. It goes down once a peer cannot reach it either, or
/// a PG waits for it to record a new interval.
fn drop_unheard(draft: &mut Draft<'_>, memory: &Memory, now: Instant) {
    let map = &draft.state.osdmap;
    // If no OSD is heard, the fault is probably the leader's own.
    if !map.osds().any(|(id, _)| memory.links.is_heard(now, id)) {
        return;
    }

    for (id, info) in map.osds().filter(|(_, info)| info.up) {
        let silence = memory.unheard_for(now, id);
        if silence < HEARD_AT_LAST + HEARD_WITHIN / 2 {
            continue;
        }
        let has_changed = |osd: &OsdId| {
            map.osd(*osd).is_some_and(|it| it.down_at().max(it.up_from()) > info.up_thru())
        };
        let waits = |pg| {
            map.pg(pg).is_some_and(|place| place.primary() == Some(id))
                && map.coded_pg(pg).is_none()
                && map.pg_members(pg).iter().any(has_changed)
        };
        let is_reported = memory.reports.about(id).any(|(.., at)| now.since(at) < HEARD_WITHIN);
        if is_reported || (info.up_thru() > Epoch::ZERO && map.pgs().any(waits)) {
            let why =
                format!("{NO_REPORT} from it for {} s, and peers wait for it", silence.as_secs());
            osd_work::failed(draft, id, info.instance, &why);
        }
    }
}

/// Monitors probe only OSDs that are up, so the others keep their verdict.
fn find_walled(draft: &Draft<'_>, frame: &Frame<'_>, links: &mut Links) {
    let map = &draft.state.osdmap;
    let quorum = &frame.quorum;
    let is_walled = |(id, osd): (OsdId, &nacre_maps::OsdInfo)| {
        let mons = draft.state.monmap.mons.iter().filter(|(name, _)| !quorum.silent.contains(name));
        let afar = mons.filter(|(_, mon)| ip_of(&mon.address) != ip_of(&osd.address));
        let views = afar.filter_map(|(_, mon)| quorum.census.mons.get(&mon.raft_id)?.host.as_ref());
        let fails = Vec::from_iter(views.map(|it| it.unreachable.contains_key(&id.to_string())));
        // One monitor alone could be the one that is cut off.
        fails.len() >= 2 && !fails.contains(&false)
    };

    let hosts = links.cuts.keys().flat_map(|(by, of)| [by, of]).filter(|&name| {
        let mut up = map.osds().filter(|(_, it)| it.up && it.host == *name).peekable();
        if up.peek().is_some() { up.all(is_walled) } else { links.walled.contains(name) }
    });
    links.walled = hosts.cloned().collect();

    // If both ends of every cut are walled, that prefers no host to another.
    if links.cuts.keys().all(|(by, of)| links.walled.contains(by) && links.walled.contains(of)) {
        links.walled.clear();
    }
}

pub(super) fn review(draft: &mut Draft<'_>, memory: &mut Memory, frame: &Frame<'_>) {
    let map = &draft.state.osdmap;
    let now = frame.now;
    if !map.has(Feature::PartialPartitions) {
        return;
    }

    // Step 1: forget what is outdated, and mark down the OSDs that have only lost their monitor.
    let links = &mut memory.links;
    links.waiting.retain(|&osd, it| !map.is_up(osd) && now.since(it.at) < HEARD_AT_LAST / 2);
    links.reach.retain(|&osd, _| map.is_up(osd));
    links.doubted.retain(|&osd, _| map.osd(osd).is_some_and(|info| info.booted));
    links.left_out.retain(|_, _| now.since(links.chosen_at) < CHOICE_LASTS);
    links.in_maintenance = crate::commands::maintenance::hosts(draft);
    drop_unheard(draft, memory, now);

    // Step 2: turn complaints between OSDs into cuts between hosts. A cut keeps its first time.
    let complaints = complaints(map, memory, now);
    let with_time = |cut: Cut| {
        let since = memory.links.cuts.get(&cut).copied().unwrap_or(now);
        (cut, since)
    };
    memory.links.cuts = complaints.iter().map(|pair| with_time(cut_of(map, pair))).collect();
    find_walled(draft, frame, &mut memory.links);

    // Step 3: choose the hosts that stay. Only a cut between OSDs that are both up blocks writes.
    let mut blocking = complaints.clone();
    blocking.retain(|&(by, of)| map.is_up(by) && map.is_up(of));
    if is_choice_due(map, memory, now, &complaints, &blocking)
        && !draft.flags().contains(Flag::NoDown)
        && !mutant!(CutIgnored)
    {
        let left_out = choice::hosts_to_leave_out(map, memory, &blocking);
        leave_out(draft, &mut memory.links, now, left_out);
    }

    // Step 4: keep metadata servers off the hosts that cannot reach the OSDs which stay, or
    // that reach them only slowly.
    let (links, isolated) = (&memory.links, super::slow_links::isolated_hosts(draft.state));
    let is_cut_off = |(id, info): &(OsdId, &nacre_maps::OsdInfo)| {
        let is_cut = |by: &OsdId, of: &OsdId| by == id && map.is_up(*of);
        links.left_out.contains_key(&info.host)
            || isolated.contains(info.host.as_str())
            || (!info.up && complaints.iter().any(|(by, of)| is_cut(by, of)))
    };
    memory.servers.avoid(map.osds().filter(is_cut_off).map(|(_, info)| info));
}

fn cut_of(map: &OsdMap, &(by, of): &(OsdId, OsdId)) -> Cut {
    (host(map, by).to_string(), host(map, of).to_string())
}

/// Whether enough is known of the cuts to choose. Each of the `complaints` must be among the cuts.
fn is_choice_due(
    map: &OsdMap,
    memory: &Memory,
    now: Instant,
    complaints: &[(OsdId, OsdId)],
    blocking: &[(OsdId, OsdId)],
) -> bool {
    let links = &memory.links;
    let age = |pair: &(OsdId, OsdId)| now.since(links.cuts[&cut_of(map, pair)]);

    // Writes are blocked, so the choice waits only for the rest of the complaints. A side would look
    // smaller than it is while one of its OSDs still seeks a monitor.
    let is_awaited = |(id, _)| {
        memory.reports.about(id).count() > 0
            && !links.is_heard(now, id)
            && memory.may_run(now, map, id)
    };
    let is_partial = map.osds().any(is_awaited) || blocking.iter().any(|it| age(it) < GATHER / 2);
    let wait = if is_partial { GATHER_MAX } else { GATHER };
    let is_blocked = blocking.iter().any(|pair| age(pair) >= wait);

    // Without a conflict, the hosts that are up are exchanged only on complete evidence.
    let is_tested = |it: &Waiting| it.links.values().all(|state| *state != LinkState::Untested);
    let is_calm = links.left_out.is_empty()
        && links.waiting.values().all(is_tested)
        && !complaints.is_empty()
        && complaints.iter().all(|pair| age(pair) >= GATHER);

    is_blocked || is_calm
}

/// Each of the `hosts` comes with one that stays and that it cannot reach.
fn leave_out(draft: &mut Draft<'_>, links: &mut Links, now: Instant, hosts: Vec<Cut>) {
    if hosts.is_empty() {
        return;
    }
    reached("mon: hosts left out for a cut link");
    let reason = |(own, other): Cut| (own.clone(), describe(&own, &other, LinkState::Cut));
    links.left_out = hosts.into_iter().map(reason).collect();
    links.chosen_at = now;

    for (id, info) in draft.state.osdmap.osds() {
        if let Some(why) = links.left_out.get(&info.host) {
            links.doubted.insert(id, None);
            osd_work::failed(draft, id, info.instance, why);
        }
    }
}
