//! Isolates an OSD whose disk is slow, by keeping it down.
//!
//! A write waits for all members of its PG, backfill targets included, so only an OSD that is down
//! is out of the clients' way. From there on, peering, marking out and recovery treat it like a
//! failed one. It keeps running, and sends the results of its probes with its boot requests.
//!
//! ```text
//!  in service --slow, and its PGs can spare it--> isolated
//!      ^                                              |
//!      +-- fast again, needed, restarted, or its replicas are not being rebuilt
//! ```

mod detector;
mod redundancy;

use super::{Frame, Memory, osd_work};
use crate::balancer::Drain;
use crate::draft::Draft;
use crate::options::mon_number;
use crate::service::Service;
use crate::service::movement::{Record, Table};
use detector::{Baseline, Detector, FRESH_FOR, Latencies, Suspect};
use nacre_maps::{Flag, shared_disk};
use nacre_types::wording::Phrase;
use nacre_types::{Feature, Instant, OsdId, mutant};
use nacre_wire::messages::{LogLevel, OsdBoot};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Just under two periods of the leader's upkeep.
const ROUND: Duration = Duration::from_millis(950);
/// How long probes must be fast. Each relapse doubles that.
const PROBATION: Duration = Duration::from_secs(60);
/// After this many relapses, fast probes release it no more: it is slow only under load.
const RECOVERIES_MAX: u32 = 3;
/// An isolated OSD that sends no probes for this long is just down.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// After this long, an OSD stays isolated only if its replicas are being rebuilt elsewhere.
const UNREPAIRED_MS_MAX: u64 = 15 * 60_000;
/// The load of an isolated disk moves to others. They get this long before the next is isolated.
const SPACING_MS: u64 = 60_000;
/// One disk in this many may be isolated, and at least one.
const DISKS_PER_ISOLATED: usize = 10;
/// A record is kept for this long after the release.
const REMEMBERED_MS: u64 = 24 * 3_600_000;

/// The last isolation of an OSD, by OSD ID. If it is lost, the OSD is marked up.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Isolation {
    #[prost(fixed64, tag = "1")]
    instance: u64,
    #[prost(bool, tag = "2")]
    is_isolated: bool,
    /// When it was isolated or released.
    #[prost(uint64, tag = "3")]
    since_ms: u64,
    /// How often it has been released because it seemed fast again.
    #[prost(uint32, tag = "4")]
    recoveries: u32,
    /// Its replicas were not rebuilt elsewhere, so it stays in service.
    #[prost(bool, tag = "5")]
    is_exempt: bool,
    #[prost(string, tag = "6")]
    finding: String,
}

impl Record for Isolation {
    const TABLE: Table = Table::Isolation;
}

/// The last probe of an isolated OSD.
#[derive(Clone)]
struct Probe {
    at: Instant,
    latencies: Option<Latencies>,
    fast_since: Instant,
}

/// What the leader knows of slow disks beyond the replicated records.
#[derive(Clone, Default)]
pub(crate) struct SlowDisks {
    next_round: Instant,
    detector: Detector,
    probes: BTreeMap<OsdId, Probe>,
    /// Slow OSDs that are up, each with its finding and the reason.
    in_service: Vec<(OsdId, String)>,
}

/// Runs a round, if one is due.
pub(super) fn review(draft: &mut Draft<'_>, memory: &mut Memory, frame: &Frame<'_>) {
    let (state, disks) = (draft.state, &mut memory.slow_disks);
    if !state.osdmap.has(Feature::SlowDisks) || frame.now < disks.next_round {
        return;
    }
    disks.next_round = frame.now + ROUND;
    let floor_us = 1000 * mon_number(&state.config, frame.me, "mon_osd_slow_latency_ms");
    let baseline = disks.detector.compare(frame.now, &state.osdmap, &memory.osds, floor_us);
    disks.follow_probes(frame.now, state, &baseline);
    let suspects = disks.detector.suspects();
    for (osd, record) in records(state) {
        let veto = record.is_isolated.then(|| veto(draft, memory, frame, osd)).flatten();
        review_record(draft, memory, frame.now, osd, record, veto.as_deref());
    }
    memory.slow_disks.in_service.clear();
    for suspect in suspects {
        let Suspect { osd, finding, .. } = &suspect;
        match veto(draft, memory, frame, *osd)
            .or_else(|| objection(draft, memory, frame.now, &suspect))
        {
            Some(why) => {
                let text = format!("{finding}. It stays in service because {why}");
                memory.slow_disks.in_service.push((*osd, text));
            }
            None => isolate(draft, suspect),
        }
    }
}

fn records(state: &Service) -> impl Iterator<Item = (OsdId, Isolation)> {
    state.movement.all::<Isolation>().map(|(key, record)| (OsdId(key as u32), record))
}

fn isolated(state: &Service) -> impl Iterator<Item = (OsdId, Isolation)> {
    records(state).filter(|(_, record)| record.is_isolated)
}

impl SlowDisks {
    fn follow_probes(&mut self, now: Instant, state: &Service, baseline: &Baseline<'_>) {
        let mut known = std::mem::take(&mut self.probes);
        for (osd, _) in isolated(state) {
            let first = Probe { at: now, latencies: None, fast_since: now };
            let mut probe = known.remove(&osd).unwrap_or(first);
            let fresh = probe.latencies.filter(|_| now.since(probe.at) < FRESH_FOR);
            if !fresh.is_some_and(|us| baseline.allows(osd, us)) && !mutant!(SlowProbesIgnored) {
                probe.fast_since = now;
            }
            self.probes.insert(osd, probe);
        }
    }
}

/// Why the OSD may neither be nor stay isolated.
fn veto(draft: &Draft<'_>, memory: &Memory, frame: &Frame<'_>, osd: OsdId) -> Option<String> {
    if mon_number(&draft.state.config, frame.me, "mon_osd_slow_isolate") == 0 {
        return Some("mon_osd_slow_isolate is false".into());
    }
    if draft.flags().contains(Flag::NoDown) {
        return Some("the flag nodown is set".into());
    }
    let pg = redundancy::endangered_pg(&draft.state.osdmap, memory, osd)?;
    (!mutant!(SlowOsdKeptDown)).then(|| format!("pg {pg} has too few good replicas"))
}

/// Why this OSD is not isolated now.
fn objection(
    draft: &Draft<'_>,
    memory: &Memory,
    now: Instant,
    suspect: &Suspect,
) -> Option<String> {
    let (map, osd) = (&draft.state.osdmap, suspect.osd);
    if draft.record::<Isolation>(osd.0.into()).is_some_and(|record| record.is_exempt) {
        return Some("its replicas were not rebuilt elsewhere when it was isolated".into());
    }
    if draft.record::<Drain>(osd.0.into()).is_some() {
        return Some("it is being drained".into());
    }
    let others = || isolated(draft.state).filter(|(other, _)| !map.is_same_disk(*other, osd));
    if let Some((other, last)) = others().max_by_key(|(_, record)| record.since_ms) {
        let disk = |id| map.osd(id).map(|info| shared_disk(&info.uuid).unwrap_or(&info.uuid));
        let all: BTreeSet<_> = map.osds().map(|(id, _)| disk(id)).collect();
        let taken: BTreeSet<_> = others().map(|(id, _)| disk(id)).collect();
        if taken.len() >= all.len() / DISKS_PER_ISOLATED
            || draft.at_ms < last.since_ms + SPACING_MS
            || memory.pgs.values().any(|report| report.has_state("degraded"))
        {
            return Some(format!("{other} is isolated already"));
        }
    }
    if draft.step.osds.values().any(|info| info.as_ref().is_none_or(|info| !info.up)) {
        return Some("another OSD is going down".into());
    }
    redundancy::objection(now, map, memory, osd)
        .or_else(|| (!suspect.is_slow_now).then(|| "it is not slow at the moment".into()))
}

fn isolate(draft: &mut Draft<'_>, Suspect { osd, finding, .. }: Suspect) {
    let Some(instance) = draft.osd(osd).map(|info| info.instance) else { return };
    osd_work::failed(draft, osd, instance, &format!("{}: {finding}", Phrase::SlowDisk));
    let last = draft.record::<Isolation>(osd.0.into());
    let record = Isolation {
        instance,
        is_isolated: true,
        since_ms: draft.at_ms,
        recoveries: last.map_or(0, |last| last.recoveries),
        is_exempt: false,
        finding,
    };
    draft.set_record(osd.0.into(), Some(record));
}

/// Releases the OSD or forgets its record, if it is time.
fn review_record(
    draft: &mut Draft<'_>,
    memory: &Memory,
    now: Instant,
    osd: OsdId,
    mut record: Isolation,
    veto: Option<&str>,
) {
    let age_ms = draft.at_ms.saturating_sub(record.since_ms);
    let is_restarted = draft.osd(osd).is_none_or(|info| info.instance != record.instance);
    if is_restarted || (!record.is_isolated && age_ms >= REMEMBERED_MS) {
        return draft.set_record::<Isolation>(osd.0.into(), None);
    }
    let Some(probe) = memory.slow_disks.probes.get(&osd) else { return };
    let probation = PROBATION * (1 << record.recoveries.min(RECOVERIES_MAX));
    let why = if let Some(veto) = veto {
        veto.into()
    } else if record.recoveries < RECOVERIES_MAX && now.since(probe.fast_since) >= probation {
        record.recoveries += 1;
        format!("its disk has been fast for {} s", probation.as_secs())
    } else if now.since(probe.at) >= SILENCE_MAX {
        "it has stopped responding".into()
    } else if age_ms >= UNREPAIRED_MS_MAX
        && let Some(pg) = redundancy::unrepaired_pg(&draft.state.osdmap, memory, osd)
    {
        record.is_exempt = true;
        format!("the missing replica of pg {pg} is not being rebuilt")
    } else {
        return;
    };
    (record.is_isolated, record.since_ms) = (false, draft.at_ms);
    draft.set_record(osd.0.into(), Some(record));
    draft.log(LogLevel::Info, "mon", format!("{osd} is no longer isolated: {why}"));
}

/// Notes the probe in a boot request. Returns why the OSD stays down, if it is isolated.
pub(super) fn refusal(
    draft: &Draft<'_>,
    memory: &mut Memory,
    now: Instant,
    boot: &OsdBoot,
) -> Option<String> {
    let record = draft.record::<Isolation>(boot.osd.into())?;
    if !record.is_isolated || record.instance != boot.instance {
        return None;
    }
    let results = OsdBoot::DEVICE_LATENCY.map(|key| boot.metadata.get(key)?.parse::<u64>().ok());
    if let [Some(read), Some(write), Some(flush)] = results
        && let Some(probe) = memory.slow_disks.probes.get_mut(&OsdId(boot.osd))
    {
        (probe.at, probe.latencies) = (now, Some([read, write, flush]));
    }
    Some(format!("it is isolated because {}", Phrase::SlowDisk))
}

/// A line for each slow OSD, for the health check.
pub(crate) fn findings(state: &Service, memory: &Memory) -> Vec<String> {
    let map = &state.osdmap;
    let isolated = isolated(state).map(|(osd, record)| {
        let cost = if map.is_in(osd) { ", and its PGs have one replica fewer" } else { " and out" };
        let advice = match record.recoveries {
            ..RECOVERIES_MAX => "",
            _ => ". It was slow again after each release: replace the disk, or restart the OSD",
        };
        (osd, format!("{}. It is isolated{cost}{advice}", record.finding))
    });
    let all = isolated.chain(memory.slow_disks.in_service.iter().cloned());
    all.filter_map(|(osd, text)| Some(format!("{osd} on {}: {text}", map.osd(osd)?.host))).collect()
}
