//! What a primary has of the slots that recovery and backfill need, its own OSD's and those of the
//! OSDs it fills.

use nacre_types::{Instant, Needs, OsdId, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a target that is too full is left alone.
const FULL_RETRY: Duration = Duration::from_secs(15);
/// How often held slots are renewed.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// What a PG wants slots for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    Recovery,
    Backfill,
}

/// The slots that one primary has or asks for, and which OSDs are too full to give one.
#[derive(Debug, Default)]
pub struct Gate {
    work: Option<Work>,
    local: bool,
    granted: BTreeSet<OsdId>,
    /// Whose slot is asked for, and when it last was.
    asking: Option<(OsdId, Instant)>,
    /// When those granted were last renewed.
    renewed: Instant,
    /// Until when they are left alone.
    too_full: BTreeMap<OsdId, Instant>,
    held_by: Option<Needs>,
    /// Since when there is this work.
    since: Instant,
}

impl Gate {
    /// Whether this OSD's own slot is there and no flag forbids the work. Others' slots may lack.
    pub fn is_open(&self) -> bool {
        self.local && self.held_by.is_none()
    }

    /// What the slots are wanted for; `None` while there is nothing to do.
    pub fn work(&self) -> Option<Work> {
        self.work
    }

    /// Since when there is this work, to tell how long it has waited.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Sets what slots are wanted for, and since when. Slots that are held stay.
    pub fn turn_to(&mut self, work: Option<Work>, since: Instant) {
        (self.work, self.since) = (work, since);
    }

    /// All slots are to be given back: which there were, and for what. Who is too full stays so.
    pub fn close(&mut self) -> (Option<Work>, BTreeSet<OsdId>) {
        let Gate { work, granted, too_full, .. } = std::mem::take(self);
        self.too_full = too_full;
        (work, granted)
    }

    /// The flag or the pause that forbids the work, if one does.
    pub fn held_by(&self) -> Option<&Needs> {
        self.held_by.as_ref()
    }

    /// Notes the flag or the pause that forbids the work.
    pub fn hold(&mut self, held: Option<Needs>) {
        self.held_by = held;
    }

    /// Whether this OSD's own slot is there.
    pub fn has_own(&self) -> bool {
        self.local
    }

    /// Notes whether this OSD's own slot was granted.
    pub fn set_own(&mut self, granted: bool) {
        self.local = granted;
    }

    /// The first of those to be filled whose slot is not there.
    pub fn lacks(&self, filled: &[OsdId]) -> Option<OsdId> {
        filled.iter().filter(|osd| !self.granted.contains(osd)).min().copied()
    }

    /// Whom to ask now: the next of those to be filled, and from time to time all that have said
    /// yes.
    pub fn ask(&mut self, now: Instant, filled: &[OsdId], resend_interval: Duration) -> Vec<OsdId> {
        let mut whom = Vec::new();
        let is_due = now.since(self.renewed) >= RENEW_INTERVAL || mutant!(SlotsRenewedAtOnce);
        if is_due && !self.granted.is_empty() {
            self.renewed = now;
            whom.extend(&self.granted);
        }
        let next = self.lacks(filled);
        let is_asked =
            |(osd, at): (OsdId, Instant)| next == Some(osd) && now.since(at) < resend_interval;
        if let Some(osd) = next
            && !self.asking.is_some_and(is_asked)
        {
            self.asking = Some((osd, now));
            whom.push(osd);
        }
        whom
    }

    /// An OSD has said yes, or that it is too full.
    pub fn answered(&mut self, from: OsdId) {
        self.asking = self.asking.filter(|(osd, _)| *osd != from);
    }

    /// Notes that an OSD has granted its slot, which is renewed from now on.
    pub fn grant(&mut self, now: Instant, from: OsdId) {
        if self.granted.is_empty() {
            self.renewed = now;
        }
        self.granted.insert(from);
    }

    /// Whether an OSD may be brought something now.
    pub fn admits(&self, osd: OsdId) -> bool {
        self.granted.contains(&osd) && !self.is_too_full(osd)
    }

    /// Whether any OSD is left alone because it is too full.
    pub fn too_full(&self) -> bool {
        !self.too_full.is_empty()
    }

    /// Whether this OSD was found too full and is not yet to be tried again.
    pub fn is_too_full(&self, osd: OsdId) -> bool {
        self.too_full.contains_key(&osd)
    }

    /// The OSDs that are left alone because they are too full, ascending.
    pub fn all_too_full(&self) -> Vec<OsdId> {
        self.too_full.keys().copied().collect()
    }

    /// An OSD is too full: its slot counts no more, and it is left alone for `FULL_RETRY`.
    pub fn found_too_full(&mut self, now: Instant, osd: OsdId) {
        self.granted.remove(&osd);
        self.too_full.insert(osd, now + FULL_RETRY);
    }

    /// Who was too full long ago is tried again.
    pub fn retry_full(&mut self, now: Instant) {
        self.too_full.retain(|_, until| *until > now);
    }

    /// An OSD that was too full may be tried again at once.
    pub fn has_made_room(&mut self, osd: OsdId) {
        self.too_full.remove(&osd);
    }
}
