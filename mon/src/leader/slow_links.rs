//! Finds the host that slow or lossy links have in common, and has its OSDs
//! [isolated](super::isolation). Their peers go on probing the links meanwhile.
//!
//! One host is isolated at a time. A fault that no single host explains, such as that of a switch
//! or of the link between two sites, is only reported.

mod detector;
mod link;

use super::isolation::{self, Candidates, Cause, ROUND};
use super::{Frame, Memory};
use crate::draft::Draft;
use crate::service::Service;
use detector::{BadLink, Detector, Judgement};
use nacre_extension::LinkReport;
use nacre_maps::OsdMap;
use nacre_types::{Feature, Instant, OsdId, mutant, reached};
use nacre_wire::messages::OsdBoot;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// A host must be the culprit for this long. The links of a bad port are found one by one.
const SETTLE: Duration = Duration::from_secs(4);

/// What the leader knows of slow links beyond the replicated records.
#[derive(Clone, Default)]
pub(crate) struct SlowLinks {
    next_round: Instant,
    detector: Detector,
    bad: Vec<BadLink>,
    /// The host to isolate, and when that last changed.
    culprit: Option<String>,
    culprit_since: Instant,
    /// Why the culprit is not isolated.
    objection: Option<String>,
}

impl SlowLinks {
    /// Takes in the probes of an OSD that is up.
    pub fn hear(&mut self, now: Instant, map: &OsdMap, osd: OsdId, report: &LinkReport) {
        self.detector.hear(now, map, osd, report);
    }
}

fn host(map: &OsdMap, osd: OsdId) -> &str {
    map.osd(osd).map_or("", |info| &info.host)
}

/// The hosts with OSDs that are isolated for their links.
pub(super) fn isolated_hosts(state: &Service) -> BTreeSet<&str> {
    isolation::isolated_for(state, Cause::Link).map(|(osd, _)| host(&state.osdmap, osd)).collect()
}

/// Runs a round, if one is due.
pub(super) fn review(draft: &mut Draft<'_>, memory: &mut Memory, frame: &Frame<'_>) {
    let (state, map, now) = (draft.state, &draft.state.osdmap, frame.now);
    if !map.has(Feature::SlowLinks) || now < memory.slow_links.next_round {
        return;
    }
    memory.slow_links.next_round = now + ROUND;

    // Step 1: judge the links between hosts that run.
    let isolated: BTreeSet<&str> = isolated_hosts(state);
    let up = map.osds().filter(|(_, info)| info.up).map(|(_, info)| info.host.as_str());
    let hosts: BTreeSet<&str> = up.chain(isolated.iter().copied()).collect();
    let judgement: Judgement = memory.slow_links.detector.judge(now, map, &hosts);

    // Step 2: find the host without which the others would be fast.
    let links = &mut memory.slow_links;
    let culprit: Option<&str> = culprit(map, &judgement, &hosts, &isolated);
    if links.culprit.as_deref() != culprit {
        (links.culprit, links.culprit_since) = (culprit.map(String::from), now);
    }
    let is_settled: bool = !judgement.bad.is_empty() && now.since(links.culprit_since) >= SETTLE;
    let culprit: Option<&str> = culprit.filter(|_| is_settled);

    // Step 3: release the OSDs that are well or needed, or that the fault turns out not to be with.
    if is_settled && isolated.iter().any(|name| Some(*name) != culprit) {
        for (osd, record) in isolation::isolated_for(state, Cause::Link) {
            isolation::release(draft, osd, record, "its host does not explain the bad links");
        }
    } else {
        let osds = isolation::isolated_for(state, Cause::Link).map(|(osd, _)| osd);
        let fast = osds.filter(|&osd| judgement.is_well(host(map, osd))).collect();
        isolation::review(draft, memory, frame, Cause::Link, &fast);
    }

    // Step 4: isolate the culprit, if its PGs can spare it.
    memory.slow_links.objection =
        culprit.and_then(|name| try_isolate(draft, memory, frame, name, &judgement).err());
    memory.slow_links.bad = judgement.bad;
}

/// The host that is an end of all bad links, or else one of the few whose links are mostly bad.
fn culprit<'a>(
    map: &OsdMap,
    judgement: &Judgement,
    hosts: &BTreeSet<&'a str>,
    isolated: &BTreeSet<&str>,
) -> Option<&'a str> {
    if judgement.bad.is_empty() {
        return None;
    }
    let with = |test: &dyn Fn(&str) -> bool| Vec::from_iter(hosts.iter().filter(|it| test(it)));
    let mut candidates = with(&|name| judgement.explains(name));
    if candidates.is_empty() {
        candidates = with(&|name| judgement.is_mostly_bad(name));

        // Hosts that reach each other well share a switch or a site, whose uplink is the fault.
        let are_apart = |(a, b): (&&&str, &&&str)| a == b || judgement.is_bad(a, b);
        let mut pairs = candidates.iter().flat_map(|a| candidates.iter().map(move |b| (a, b)));
        if 2 * candidates.len() >= hosts.len() || !pairs.all(are_apart) {
            return None;
        }
    }

    // Both ends explain a single link. The one whose other links begin to look bad has a bad port,
    // and otherwise the smaller one costs less.
    let rank = |name: &&str| {
        let doubts = if mutant!(WrongEndIsolated) { 0 } else { judgement.doubts(name) };
        let size = map.osds().filter(|(_, info)| info.host == *name).count();
        (isolated.contains(name), doubts, Reverse(size))
    };
    candidates.into_iter().copied().max_by_key(rank)
}

/// Isolates the OSDs of a host that are up, or says why not.
fn try_isolate(
    draft: &mut Draft<'_>,
    memory: &Memory,
    frame: &Frame<'_>,
    name: &str,
    judgement: &Judgement,
) -> Result<(), String> {
    let (state, map) = (draft.state, &draft.state.osdmap);
    let up = map.osds().filter(|(_, info)| info.up && info.host == name);
    let osds: Vec<OsdId> = up.map(|(id, _)| id).collect();
    if osds.is_empty() {
        return Ok(());
    }

    let candidates = Candidates {
        cause: Cause::Link,
        osds: &osds,
        is_sibling: &|other| host(map, other) == name,
        is_limit_reached: isolated_hosts(state).iter().any(|other| *other != name),
    };
    isolation::objection(draft, memory, frame, candidates).map_or(Ok(()), Err)?;

    reached("mon: a host isolated for its links");
    let link = judgement.bad.iter().find(|link| link.touches(name));
    let finding: &str = &link.expect("a culprit has a bad link").finding;
    for osd in osds {
        isolation::isolate(draft, Cause::Link, osd, finding, finding);
    }
    Ok(())
}

/// Returns why an OSD that asks to boot stays down, if it is isolated.
pub(super) fn refusal(
    draft: &Draft<'_>,
    memory: &mut Memory,
    now: Instant,
    boot: &OsdBoot,
) -> Option<String> {
    let record = isolation::record_of(draft, boot, Cause::Link)?;
    memory.probations.hear(now, OsdId(boot.osd));
    Some(format!("it is isolated because {}", record.finding))
}

/// The lines of the health check: first what is done about each host, and then each bad link.
pub(crate) fn findings(state: &Service, memory: &Memory) -> (Vec<String>, Vec<String>) {
    let (map, links) = (&state.osdmap, &memory.slow_links);
    let mut named: BTreeSet<&str> = BTreeSet::new();
    let mut hosts: Vec<String> = Vec::new();

    for (osd, record) in isolation::isolated_for(state, Cause::Link) {
        let cost =
            if map.is_in(osd) { ", and their PGs have one replica fewer" } else { " and out" };
        let advice: &str = match record.is_final() {
            false => "",
            true => ". It was slow again after each release: repair the link, and restart the OSDs",
        };
        let name: &str = host(map, osd);
        if named.insert(name) {
            hosts.push(format!(
                "host {name}: {}. Its OSDs are isolated{cost}{advice}",
                record.finding
            ));
        }
    }
    if let (Some(name), Some(why)) = (&links.culprit, &links.objection) {
        hosts.push(format!("host {name} is the likely cause. It stays in service because {why}"));
    }

    (hosts, links.bad.iter().map(|link| link.finding.clone()).collect())
}
