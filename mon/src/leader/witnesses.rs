//! The leader's part in noticing stores that have gone back in time: it waits for the OSDs after a
//! restart, records their marks, and records the peers that have seen more than its own history.
//!
//! Monitors that were all restored cannot tell by themselves. Only a peer that has seen their later
//! changes can, as a *witness*. So a leader changes nothing until it has given the OSDs the time to
//! show their anchors:
//!
//! ```text
//!           enough OSDs were heard
//!  waiting ------------------------> making changes
//!     |                                    |
//!     +---- a witness is recorded ---------+----> halted, until the lost history is back, or an
//!                                                 operator has chosen one
//!
//!  a report is `Ahead` or `Forked` --> suspect --> still so between two batches --> witness
//! ```

use super::{Frame, Memory};
use crate::draft::Draft;
use crate::service::Service;
use nacre_history::{Mark, Report, Verdict};
use nacre_types::{EntityName, Feature, Instant, OsdId, mutant};
use nacre_wire::messages::LogLevel;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a restarted quorum waits for the remaining daemons once it has heard one OSD.
const STRAGGLER_WAIT: Duration = Duration::from_secs(10);
/// How long a hurried mark waits for those of other OSDs, which then share its Raft entry. Each entry
/// shortens the time for which the history has exact hashes.
const HURRIED_MARK_WAIT: Duration = Duration::from_millis(80);
/// Further clients prove nothing more.
const CLIENT_WITNESSES_MAX: usize = 100;

#[derive(Clone, Default)]
pub(crate) struct Witnesses {
    /// Until this is set, the leader changes nothing.
    pub has_heard_osds: bool,
    first_heard: Option<Instant>,
    /// The OSDs that were heard, each with whether it has kept running.
    heard: BTreeMap<OsdId, bool>,
    /// A follower can publish a state before the leader has applied it, so these are judged again
    /// when no batch is in flight.
    suspects: BTreeMap<EntityName, Report>,
    /// The marks that have been reported, and wait for a batch.
    marks: BTreeMap<OsdId, Mark>,
    /// When a batch is due for them, if one of them should not wait for the next upkeep.
    pub(super) marks_due: Option<Instant>,
    /// When each daemon last showed another history.
    last_shown: BTreeMap<EntityName, Instant>,
    /// The OSD whose history an operator has chosen.
    pub asked_osd: Option<OsdId>,
}

impl Witnesses {
    pub fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Has the OSD's new mark recorded soon, if it has reported one.
    pub fn hurry_mark(&mut self, now: Instant, osd: OsdId) {
        if self.marks.contains_key(&osd) {
            self.marks_due.get_or_insert(now + HURRIED_MARK_WAIT);
        }
    }

    /// Whether a witness is still heard.
    pub fn runs(&self, now: Instant, entity: &EntityName) -> bool {
        self.last_shown.get(entity).is_some_and(|&at| now.since(at) < STRAGGLER_WAIT)
    }

    pub fn note_osd(&mut self, now: Instant, osd: OsdId, has_kept_running: bool) {
        self.first_heard.get_or_insert(now);
        *self.heard.entry(osd).or_default() |= has_kept_running;
    }

    /// Takes a verified report. Returns whether the message that came with it counts.
    pub fn hear(
        &mut self,
        now: Instant,
        state: &Service,
        entity: &EntityName,
        report: Report,
    ) -> bool {
        if !state.osdmap.has(Feature::RestoredStores) {
            return true;
        }

        let verdict = state.judge(entity.kind(), &report);
        let mark = report.mark;
        if is_evidence(verdict) {
            self.suspect(now, state, entity, report);
        }

        // A peer that is ahead may only have met a faster monitor. The others are of another
        // history.
        if matches!(verdict, Verdict::Forked | Verdict::Discarded) {
            return false;
        }
        match (entity, mark) {
            (&EntityName::Osd(osd), Some(mark)) => self.hear_mark(state, osd, mark),
            _ => true,
        }
    }

    fn suspect(&mut self, now: Instant, state: &Service, entity: &EntityName, report: Report) {
        if !matches!(entity, EntityName::Client(_)) {
            self.last_shown.insert(entity.clone(), now);
        }

        // A witness repeats its report, which is worth another Raft entry only if it has advanced.
        let rank = |one: &Report| (one.anchor.as_ref().map(|at| at.rank()), one.osdmap_epoch);
        let known = state.timeline.peers.witnesses.get(&entity.to_string());
        if known.is_none_or(|known| rank(known) < rank(&report)) {
            self.suspects.insert(entity.clone(), report);
        }
    }

    /// Returns whether the message that came with the mark counts.
    fn hear_mark(&mut self, state: &Service, osd: OsdId, mark: Mark) -> bool {
        // The marks of a replaced store say nothing about the present one.
        let Some(known) = state.mark(osd).filter(|known| known.store == mark.store) else {
            return true;
        };

        if is_news(mark, known) {
            let waiting = self.marks.entry(osd).or_insert(mark);
            *waiting = superseding(*waiting, mark);
        }

        // The OSD itself concludes that it has gone back, because this message may only be late.
        mark.number >= known.number || mutant!(RestoredOsdTrusted)
    }

    /// Records the suspects that are witnesses. Returns whether the leader may change the state.
    pub fn review(&mut self, draft: &mut Draft<'_>, frame: &Frame<'_>) -> bool {
        let state = draft.state;
        let known = &state.timeline.peers.witnesses;
        for (entity, report) in std::mem::take(&mut self.suspects) {
            let has_room =
                known.len() < CLIENT_WITNESSES_MAX || !matches!(entity, EntityName::Client(_));
            if has_room && is_evidence(state.judge(entity.kind(), &report)) {
                if !known.contains_key(&entity.to_string()) {
                    let text = format!("{entity} has seen changes that the monitors lack");
                    draft.log(LogLevel::Error, "mon", text);
                }
                draft.peers.witnesses.insert(entity.to_string(), report);
            }
        }

        let asked = self.asked_osd.take().map(|osd| osd.0);
        draft.peers.asked_osd = asked.filter(|_| asked != state.timeline.peers.asked_osd);

        self.has_heard_osds = !self.is_waiting(state) || self.has_heard_enough(state, frame);
        self.has_heard_osds && known.is_empty() && draft.peers.witnesses.is_empty()
    }

    /// Whether the leader still waits for the OSDs.
    pub fn is_waiting(&self, state: &Service) -> bool {
        // Waiting makes sense only if some OSD has seen a map, and can still connect.
        let may_speak = |osd| state.auth.contains(&EntityName::Osd(osd));
        !self.has_heard_osds
            && state.osdmap.has(Feature::RestoredStores)
            && state.osdmap.osds().any(|(id, info)| info.booted && may_speak(id))
            && !mutant!(OsdsUnheard)
    }

    fn has_heard_enough(&self, state: &Service, frame: &Frame<'_>) -> bool {
        // Without any OSD there is no evidence, however long the wait.
        let Some(first_heard) = self.first_heard else { return false };
        let osds = || state.osdmap.osds();

        // If all OSDs that are up still run as the osdmap says, only the leader has changed.
        let have_kept_running = self.heard.values().any(|&has| has)
            && osds().all(|(id, info)| !info.up || self.heard.get(&id) == Some(&true));
        // After a restart, any daemon may be the one that was not restored.
        let are_all_heard = frame.quorum.silent.is_empty()
            && osds().all(|(id, info)| !info.is_in() || self.heard.contains_key(&id));

        // A dead daemon must not keep the cluster down. One that returns later can still halt it.
        have_kept_running || are_all_heard || frame.now.since(first_heard) >= STRAGGLER_WAIT
    }
}

/// Whether a peer has seen changes that this history lacks, and no operator has discarded them.
fn is_evidence(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::Ahead | Verdict::Forked)
}

/// A newer mark keeps the flag of a restore. Only the leader clears that, once no PG waits.
fn superseding(old: Mark, new: Mark) -> Mark {
    Mark { is_restored: old.is_restored || new.is_restored, ..new }
}

fn is_news(mark: Mark, known: Mark) -> bool {
    (mark.number, mark.is_restored) > (known.number, known.is_restored)
}

/// The OSDs whose stores have gone back in time since all PGs were last active with them.
pub(crate) fn restored_osds(state: &Service) -> Vec<(OsdId, Mark)> {
    let flagged = state.timeline.peers.marks.iter().filter(|(_, mark)| mark.is_restored);
    let marks = flagged.filter_map(|(&id, _)| Some((OsdId(id), state.mark(OsdId(id))?)));
    marks.filter(|(_, mark)| mark.is_restored).collect()
}

/// Adds the marks that were reported since the last call to the batch.
pub(super) fn record_marks(draft: &mut Draft<'_>, memory: &mut Memory, now: Instant) {
    let state = draft.state;
    let map = &state.osdmap;

    // A restore is over once all PGs have been active since the OSD booted again.
    for (osd, mark) in restored_osds(state) {
        let booted = map.osd(osd).filter(|info| info.up).map_or(u64::MAX, |info| info.up_from().0);
        let is_active =
            |pg| memory.is_active(now, map, pg) && memory.pgs[&pg].stat.reported_epoch >= booted;
        let has_reported = memory.osds.contains_key(&osd) && !draft.changes_osdmap();
        if has_reported && map.pgs().all(is_active) {
            draft.peers.marks.insert(osd.0, Mark { is_restored: false, ..mark });
        }
    }

    for (osd, mark) in std::mem::take(&mut memory.witnesses.marks) {
        let known = draft.peers.marks.get(&osd.0).copied().or(state.mark(osd));
        let Some(known) = known.filter(|at| at.store == mark.store && is_news(mark, *at)) else {
            continue;
        };
        if mark.is_restored && !known.is_restored {
            let text = format!("{osd} has gone back in time, and is rebuilt from other replicas");
            draft.log(LogLevel::Warning, "mon", text);
        }
        draft.peers.marks.insert(osd.0, superseding(known, mark));
    }
}

/// Lets the PGs go on without what the restored OSDs have lost.
pub(super) fn give_up(draft: &mut Draft<'_>, restored: &[(OsdId, Mark)]) {
    let epoch = draft.epoch();
    for &(osd, _) in restored {
        if let (Some(mark), Some(info)) = (draft.state.mark(osd), draft.osd_mut(osd)) {
            info.mark_lost(epoch);
            // Peering waits for a lost OSD only in later intervals, so new writes need a new one.
            if info.up {
                info.mark_up(epoch);
            }
            draft.peers.marks.insert(osd.0, Mark { is_restored: false, ..mark });
        }
    }
}
