//! Finds an OSD whose disk is slow, and has it [isolated](super::isolation). It then sends the
//! results of its probes with its boot requests.

mod detector;

use super::isolation::{self, Candidates, Cause, ROUND};
use super::{Frame, Memory};
use crate::draft::Draft;
use crate::options::mon_number;
use crate::service::Service;
use detector::{Detector, FRESH_FOR, Latencies, Suspect};
use nacre_maps::shared_disk;
use nacre_types::wording::Phrase;
use nacre_types::{Feature, Instant, OsdId};
use nacre_wire::messages::OsdBoot;
use std::collections::{BTreeMap, BTreeSet};

/// One disk in this many may be isolated, and at least one.
const DISKS_PER_ISOLATED: usize = 10;

/// What the leader knows of slow disks beyond the replicated records.
#[derive(Clone, Default)]
pub(crate) struct SlowDisks {
    next_round: Instant,
    detector: Detector,
    /// The recent probe of each isolated OSD, with its time.
    probes: BTreeMap<OsdId, (Instant, Latencies)>,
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
    let suspects = disks.detector.suspects();

    disks.probes.retain(|_, (at, _)| frame.now.since(*at) < FRESH_FOR);
    let fast = disks.probes.iter().filter(|&(&osd, &(_, us))| baseline.allows(osd, us));
    let fast: BTreeSet<OsdId> = fast.map(|(&osd, _)| osd).collect();
    isolation::review(draft, memory, frame, Cause::Disk, &fast);

    memory.slow_disks.in_service.clear();
    for suspect in suspects {
        let Suspect { osd, finding, .. } = &suspect;
        match objection(draft, memory, frame, &suspect) {
            Some(why) => {
                let text = format!("{finding}. It stays in service because {why}");
                memory.slow_disks.in_service.push((*osd, text));
            }
            None => {
                let why = format!("{}: {finding}", Phrase::SlowDisk);
                isolation::isolate(draft, Cause::Disk, *osd, finding, &why);
            }
        }
    }
}

/// Why this OSD is not isolated now.
fn objection(
    draft: &Draft<'_>,
    memory: &Memory,
    frame: &Frame<'_>,
    suspect: &Suspect,
) -> Option<String> {
    let (map, osd) = (&draft.state.osdmap, suspect.osd);
    let is_sibling = |other: OsdId| map.is_same_disk(other, osd);
    let disk = |id| map.osd(id).map(|info| shared_disk(&info.uuid).unwrap_or(&info.uuid));
    let all: BTreeSet<_> = map.osds().map(|(id, _)| disk(id)).collect();
    let others =
        isolation::isolated_for(draft.state, Cause::Disk).filter(|(other, _)| !is_sibling(*other));
    let taken: BTreeSet<_> = others.map(|(id, _)| disk(id)).collect();

    let candidates = Candidates {
        cause: Cause::Disk,
        osds: &[osd],
        is_sibling: &is_sibling,
        is_limit_reached: !taken.is_empty() && taken.len() >= all.len() / DISKS_PER_ISOLATED,
    };
    isolation::objection(draft, memory, frame, candidates)
        .or_else(|| (!suspect.is_slow_now).then(|| "it is not slow at the moment".into()))
}

/// Notes the probe in a boot request. Returns why the OSD stays down, if it is isolated.
pub(super) fn refusal(
    draft: &Draft<'_>,
    memory: &mut Memory,
    now: Instant,
    boot: &OsdBoot,
) -> Option<String> {
    isolation::record_of(draft, boot, Cause::Disk)?;

    let results = OsdBoot::DEVICE_LATENCY.map(|key| boot.metadata.get(key)?.parse::<u64>().ok());
    if let [Some(read), Some(write), Some(flush)] = results {
        memory.slow_disks.probes.insert(OsdId(boot.osd), (now, [read, write, flush]));
        memory.probations.hear(now, OsdId(boot.osd));
    }
    Some(format!("it is isolated because {}", Phrase::SlowDisk))
}

/// A line for each slow OSD, for the health check.
pub(crate) fn findings(state: &Service, memory: &Memory) -> Vec<String> {
    let map = &state.osdmap;
    let isolated = isolation::isolated_for(state, Cause::Disk).map(|(osd, record)| {
        let cost = if map.is_in(osd) { ", and its PGs have one replica fewer" } else { " and out" };
        let advice = match record.is_final() {
            false => "",
            true => ". It was slow again after each release: replace the disk, or restart the OSD",
        };
        (osd, format!("{}. It is isolated{cost}{advice}", record.finding))
    });
    let all = isolated.chain(memory.slow_disks.in_service.iter().cloned());
    all.filter_map(|(osd, text)| Some(format!("{osd} on {}: {text}", map.osd(osd)?.host))).collect()
}
