//! Keeps an OSD down while its disk or its host's network is slow.
//!
//! A write waits for all members of its PG, backfill targets included, so only an OSD that is down
//! is out of the clients' way. From there on, peering, marking out and recovery treat it like a
//! failed one. It keeps running and asking to boot, and its disk or its links are still probed.
//!
//! ```text
//!  in service --slow, and its PGs can spare it--> isolated
//!      ^                                              |
//!      +-- fast again, needed, restarted, or its replicas are not being rebuilt
//! ```

mod redundancy;

use super::{Frame, Memory, osd_work};
use crate::balancer::Drain;
use crate::draft::Draft;
use crate::options::mon_number;
use crate::service::Service;
use crate::service::movement::{Record, Table};
use nacre_maps::Flag;
use nacre_types::{Instant, OsdId, mutant};
use nacre_wire::messages::{LogLevel, OsdBoot};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Just under two periods of the leader's upkeep.
pub(super) const ROUND: Duration = Duration::from_millis(950);
/// How long probes must be fast. Each relapse doubles that.
const PROBATION: Duration = Duration::from_secs(60);
/// After this many relapses, fast probes release it no more: it is slow only under load.
const RECOVERIES_MAX: u32 = 3;
/// An isolated OSD that is not heard for this long is just down.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// After this long, an OSD stays isolated only if its replicas are being rebuilt elsewhere.
const UNREPAIRED_MS_MAX: u64 = 15 * 60_000;
/// The load of an isolated OSD moves to others. They get this long before the next is isolated.
const SPACING_MS: u64 = 60_000;
/// A record is kept for this long after the release.
const REMEMBERED_MS: u64 = 24 * 3_600_000;

/// What is slow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Disk,
    Link,
}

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
    pub finding: String,
    /// Only a cluster with the feature `SlowLinks` stores this.
    #[prost(bool, tag = "7")]
    is_for_link: bool,
}

impl Record for Isolation {
    const TABLE: Table = Table::Isolation;
}

impl Isolation {
    pub(super) fn cause(&self) -> Cause {
        if self.is_for_link { Cause::Link } else { Cause::Disk }
    }

    /// Whether it has relapsed so often that fast probes release it no more.
    pub(super) fn is_final(&self) -> bool {
        self.recoveries >= RECOVERIES_MAX
    }
}

#[derive(Clone, Copy)]
struct Probation {
    heard: Instant,
    fast_since: Instant,
}

/// What the leader knows of each isolated OSD beyond its record.
#[derive(Clone, Default)]
pub(crate) struct Probations(BTreeMap<OsdId, Probation>);

impl Probations {
    pub(super) fn hear(&mut self, now: Instant, osd: OsdId) {
        self.0.entry(osd).and_modify(|probation| probation.heard = now);
    }
}

fn records(state: &Service) -> impl Iterator<Item = (OsdId, Isolation)> {
    state.movement.all::<Isolation>().map(|(key, record)| (OsdId(key as u32), record))
}

/// The OSDs that are isolated, for any cause.
fn isolated(state: &Service) -> impl Iterator<Item = (OsdId, Isolation)> {
    records(state).filter(|(_, record)| record.is_isolated)
}

/// The OSDs that are isolated for this cause.
pub(super) fn isolated_for(
    state: &Service,
    cause: Cause,
) -> impl Iterator<Item = (OsdId, Isolation)> {
    isolated(state).filter(move |(_, record)| record.cause() == cause)
}

/// The record that keeps this instance down for this cause.
pub(super) fn record_of(draft: &Draft<'_>, boot: &OsdBoot, cause: Cause) -> Option<Isolation> {
    let record = draft.record::<Isolation>(boot.osd.into())?;
    (record.is_isolated && record.instance == boot.instance && record.cause() == cause)
        .then_some(record)
}

/// Why the OSD may neither be nor stay isolated.
fn veto(
    draft: &Draft<'_>,
    memory: &Memory,
    frame: &Frame<'_>,
    (cause, osd): (Cause, OsdId),
) -> Option<String> {
    let switch: &str = match cause {
        Cause::Disk => "mon_osd_slow_isolate",
        Cause::Link => "mon_link_slow_isolate",
    };
    if mon_number(&draft.state.config, frame.me, switch) == 0 {
        return Some(format!("{switch} is false"));
    }
    if draft.flags().contains(Flag::NoDown) {
        return Some("the flag nodown is set".into());
    }

    let pg = redundancy::endangered_pg(&draft.state.osdmap, memory, osd)?;
    (!mutant!(SlowOsdKeptDown)).then(|| format!("pg {pg} has too few good replicas"))
}

/// OSDs that would be isolated together.
pub(super) struct Candidates<'a> {
    pub cause: Cause,
    pub osds: &'a [OsdId],
    /// Whether an OSD that is isolated already has the same disk or host.
    pub is_sibling: &'a dyn Fn(OsdId) -> bool,
    /// Whether the cause's limit on isolations at a time is reached.
    pub is_limit_reached: bool,
}

/// Why these OSDs are not isolated now.
pub(super) fn objection(
    draft: &Draft<'_>,
    memory: &Memory,
    frame: &Frame<'_>,
    Candidates { cause, osds, is_sibling, is_limit_reached }: Candidates<'_>,
) -> Option<String> {
    if let Some(why) = osds.iter().find_map(|&osd| veto(draft, memory, frame, (cause, osd))) {
        return Some(why);
    }
    let is_exempt = |osd: &OsdId| {
        draft
            .record::<Isolation>(osd.0.into())
            .is_some_and(|it| it.is_exempt && it.cause() == cause)
    };
    if osds.iter().any(is_exempt) {
        return Some("its replicas were not rebuilt elsewhere when it was isolated".into());
    }
    if osds.iter().any(|osd| draft.record::<Drain>(osd.0.into()).is_some()) {
        return Some("it is being drained".into());
    }

    let others = isolated(draft.state).filter(|(other, _)| !is_sibling(*other));
    if let Some((other, last)) = others.max_by_key(|(_, record)| record.since_ms)
        && (is_limit_reached
            || draft.at_ms < last.since_ms + SPACING_MS
            || memory.pgs.values().any(|report| report.has_state("degraded")))
    {
        return Some(format!("{other} is isolated already"));
    }
    if draft.step.osds.values().any(|info| info.as_ref().is_none_or(|info| !info.up)) {
        return Some("another OSD is going down".into());
    }

    redundancy::objection(frame.now, &draft.state.osdmap, memory, osds)
}

/// Marks the OSD down and keeps it so. `why` is for the cluster log.
pub(super) fn isolate(draft: &mut Draft<'_>, cause: Cause, osd: OsdId, finding: &str, why: &str) {
    let Some(instance) = draft.osd(osd).map(|info| info.instance) else { return };
    osd_work::failed(draft, osd, instance, why);

    let last = draft.record::<Isolation>(osd.0.into()).filter(|last| last.cause() == cause);
    let record = Isolation {
        instance,
        is_isolated: true,
        since_ms: draft.at_ms,
        recoveries: last.map_or(0, |last| last.recoveries),
        is_exempt: false,
        finding: finding.into(),
        is_for_link: cause == Cause::Link,
    };
    draft.set_record(osd.0.into(), Some(record));
}

pub(super) fn release(draft: &mut Draft<'_>, osd: OsdId, mut record: Isolation, why: &str) {
    (record.is_isolated, record.since_ms) = (false, draft.at_ms);
    draft.set_record(osd.0.into(), Some(record));
    draft.log(LogLevel::Info, "mon", format!("{osd} is no longer isolated: {why}"));
}

/// Releases the OSDs of this cause or forgets their records, if it is time. `fast` are those whose
/// probes are fast now.
pub(super) fn review(
    draft: &mut Draft<'_>,
    memory: &mut Memory,
    frame: &Frame<'_>,
    cause: Cause,
    fast: &BTreeSet<OsdId>,
) {
    let (state, now) = (draft.state, frame.now);
    let all = BTreeSet::from_iter(isolated(state).map(|(osd, _)| osd));
    memory.probations.0.retain(|osd, _| all.contains(osd));

    for (osd, mut record) in records(state).filter(|(_, record)| record.cause() == cause) {
        let age_ms = draft.at_ms.saturating_sub(record.since_ms);
        let is_restarted = draft.osd(osd).is_none_or(|info| info.instance != record.instance);
        if is_restarted || (!record.is_isolated && age_ms >= REMEMBERED_MS) {
            draft.set_record::<Isolation>(osd.0.into(), None);
            continue;
        }
        if !record.is_isolated {
            continue;
        }

        let first = Probation { heard: now, fast_since: now };
        let probation = memory.probations.0.entry(osd).or_insert(first);
        if !fast.contains(&osd) && !mutant!(SlowProbesIgnored) {
            probation.fast_since = now;
        }
        let Probation { heard, fast_since } = *probation;

        let needed: Duration = PROBATION * (1 << record.recoveries.min(RECOVERIES_MAX));
        let why: String = if let Some(veto) = veto(draft, memory, frame, (cause, osd)) {
            veto
        } else if !record.is_final() && now.since(fast_since) >= needed {
            record.recoveries += 1;
            let part: &str = if record.is_for_link { "network" } else { "disk" };
            format!("its {part} has been fast for {} s", needed.as_secs())
        } else if now.since(heard) >= SILENCE_MAX {
            "it has stopped responding".into()
        } else if age_ms >= UNREPAIRED_MS_MAX
            && let Some(pg) = redundancy::unrepaired_pg(&state.osdmap, memory, osd)
        {
            record.is_exempt = true;
            format!("the missing replica of pg {pg} is not being rebuilt")
        } else {
            continue;
        };
        release(draft, osd, record, &why);
    }
}
