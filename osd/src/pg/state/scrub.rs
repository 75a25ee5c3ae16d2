//! Scrub on one copy: the primary's run and when the next is due, and the description that this OSD
//! is making for one.

use bytes::Bytes;
use nacre_types::{EVersion, Instant, Needs, ObjectId, OsdId, RangeSet};
use nacre_wire::messages::{ScrubObject, ScrubRequest};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What one copy of a PG remembers of scrubs: the one that runs, is wanted or due, and errors.
#[derive(Debug, Default)]
pub struct Scrub {
    run: Option<Run>,
    /// The run that was interrupted or deferred, to go on from its mark.
    suspended: Option<Run>,
    /// An administrator has asked for the scrub that runs or is wanted.
    is_ordered: bool,
    /// What keeps a scrub back that would run otherwise.
    pub deferral: Option<Needs>,
    /// Found by the last scrub and not repaired since.
    errors: u64,
    /// What the last deep scrub found. A shallow one reads no data, and so cannot take it back.
    deep_errors: u64,
    /// Objects that others than scrub found to contradict themselves, since the last scrub.
    inconsistent: BTreeSet<ObjectId>,
    /// The hashes of the objects that the error counts are about, and those that the run has found.
    /// The first are unknown if the counts are from another process.
    damaged: Option<BTreeSet<u32>>,
    found: BTreeSet<u32>,
    /// On demand: deep, repair.
    wanted: Option<(bool, bool)>,
    wanted_since: Instant,
    /// A repair is to be looked at once more.
    verify: bool,
    pub builder: Option<Builder>,
    /// The request that this copy has last replied to, and what it said. A second pass builds on that.
    pub described: Option<(ScrubRequest, Vec<ScrubObject>)>,
    last_id: u64,
    next_try: Instant,
    /// Wall time of the next scheduled run.
    due_ms: Option<u64>,
    /// The shortest and the longest interval that `due_ms` was drawn for.
    due_for: (u64, u64),
    /// Wall time of the scrub that the error counts are from.
    errors_at_ms: u64,
}

/// One scrub of a PG on its primary: the key it has come to (`mark`), and what it has counted.
#[derive(Debug)]
pub struct Run {
    pub id: u64,
    pub deep: bool,
    pub repair: bool,
    /// It checks a repair, and so repairs nothing unasked: a disk may spoil every copy it gets.
    pub is_recheck: bool,
    /// The OSDs whose copies it compares.
    pub members: BTreeSet<OsdId>,
    pub mark: Bytes,
    pub chunk: Option<Chunk>,
    pub errors: u64,
    pub repaired: u64,
    pub objects: u64,
    /// The time of the PG's last scrub when this one began. Any scrub that ends changes it.
    pub follows_ms: u64,
    /// When the mark is next stored.
    pub store_at: Instant,
}

/// What a chunk does about writes to its objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pass {
    /// They go on, and none has come yet.
    First,
    /// One has come, so the members' descriptions cannot be compared.
    Outdated,
    /// They wait. The members read only what has changed since the request of that number.
    Second { first: u64 },
    /// They wait, and the members read everything.
    Only,
}

impl Pass {
    pub fn holds_writes(self) -> bool {
        matches!(self, Pass::Second { .. } | Pass::Only)
    }
}

/// The keys after the run's mark up to `end` (the PG's end if empty).
#[derive(Debug)]
pub struct Chunk {
    pub end: Bytes,
    pub pass: Pass,
    pub began: Instant,
    pub asked: Instant,
    pub at_version: EVersion,
    pub waiting: BTreeSet<OsdId>,
    /// Objects that some copy lacked when it was asked: it may have told of them as they were.
    pub lacked: BTreeSet<ObjectId>,
    pub maps: BTreeMap<OsdId, BTreeMap<ObjectId, ScrubObject>>,
}

impl Run {
    /// Whether an object is in the chunk at hand.
    pub fn covers(&self, object: &ObjectId) -> bool {
        let key = object.key();
        self.chunk.as_ref().is_some_and(|chunk| {
            key.as_slice() > self.mark.as_ref()
                && (chunk.end.is_empty() || key.as_slice() <= chunk.end.as_ref())
        })
    }
}

impl Scrub {
    /// The scrub that this primary is running, if any.
    pub fn run(&self) -> Option<&Run> {
        self.run.as_ref()
    }

    /// The running scrub, to move it on.
    pub fn run_mut(&mut self) -> Option<&mut Run> {
        self.run.as_mut()
    }

    /// The run that has come some way, whether it is running or suspended.
    pub fn progress(&self) -> Option<&Run> {
        self.run.as_ref().or(self.suspended.as_ref())
    }

    /// Whether an administrator waits for the scrub, or for the check of a repair.
    pub fn is_ordered(&self) -> bool {
        self.is_ordered || self.verify || self.progress().is_some_and(|run| run.is_recheck)
    }

    /// A run begins: what was wanted, or is due. A suspended run of that kind goes on instead,
    /// unless there is a copy whose first part it has not seen.
    pub fn begin(&mut self, deep: bool, repair: bool, members: BTreeSet<OsdId>, follows_ms: u64) {
        let is_recheck = self.verify && self.wanted.is_none();
        if self.wanted.take().is_none() {
            self.verify = false;
        }
        let (id, mark, chunk) = (self.next_id(), Bytes::new(), None);
        if let Some(run) = self.suspended.take()
            && (run.deep, run.repair, run.follows_ms) == (deep, repair, follows_ms)
            && members.is_subset(&run.members)
        {
            self.run = Some(Run { id, members, ..run });
            return;
        }
        self.run = Some(Run {
            id,
            deep,
            repair,
            is_recheck,
            members,
            mark,
            chunk,
            errors: 0,
            repaired: 0,
            objects: 0,
            follows_ms,
            store_at: Instant::ZERO,
        });
    }

    /// A number that no earlier request of this process had.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Takes up the run that was under way when the OSD stopped.
    pub fn restore(&mut self, run: Run, is_ordered: bool) {
        (self.wanted, self.is_ordered) = (Some((run.deep, run.repair)), is_ordered);
        self.suspended = Some(run);
    }

    /// The run is at its end: what it found stays known. What it repaired is to be looked at once
    /// more.
    pub fn finish(&mut self) -> Option<Run> {
        let run = self.run.take()?;
        if run.deep {
            self.deep_errors = run.errors;
        }
        self.errors = run.errors.max(self.deep_errors);

        let found = std::mem::take(&mut self.found);
        match &mut self.damaged {
            _ if run.deep || self.deep_errors == 0 => self.damaged = Some(found),
            Some(damaged) => damaged.extend(found),
            None => {}
        }
        (self.verify, self.due_ms) = (run.repaired > 0, None);
        self.is_ordered &= self.wanted.is_some();
        Some(run)
    }

    /// Suspends the run. Unlike after `interrupt`, it goes on only when a scrub is due again.
    pub fn give_up(&mut self) {
        let wanted = self.wanted;
        self.interrupt();
        self.wanted = wanted;
        self.is_ordered &= wanted.is_some();
    }

    /// The earliest time at which to try to begin a run.
    pub fn next_try(&self) -> Instant {
        self.next_try
    }

    /// Sets the earliest time at which to try to begin a run.
    pub fn try_at(&mut self, at: Instant) {
        self.next_try = at;
    }

    /// What is to be run before anything that is merely due: deep, repair.
    pub fn asked(&self) -> Option<(bool, bool)> {
        self.wanted.or(self.verify.then_some((true, false)))
    }

    /// Whether a scrub that was asked for, or interrupted, waits to begin.
    pub fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// When a scrub was last asked for while none ran, to tell how long it has waited.
    pub fn wanted_since(&self) -> Instant {
        self.wanted_since
    }

    /// Whether the time of the next scheduled run has come; false while that is not worked out.
    pub fn is_due(&self, wall_ms: u64) -> bool {
        self.due_ms.is_some_and(|due| wall_ms >= due)
    }

    /// Takes over the counts of a later scrub than its own: before a restart, or on another OSD.
    pub fn adopt_errors(&mut self, at_ms: u64, errors: u64, deep_errors: u64) {
        if at_ms > self.errors_at_ms {
            (self.errors_at_ms, self.errors, self.deep_errors) = (at_ms, errors, deep_errors);
            self.damaged = None;
        }
    }

    /// Dates the counts of the run that has just finished, and returns them: all, and deep ones.
    pub fn stamp_errors(&mut self, at_ms: u64) -> (u64, u64) {
        self.errors_at_ms = at_ms;
        (self.errors, self.deep_errors)
    }

    /// Wall time of the next scheduled run, which `schedule` says if it is not known for these
    /// intervals.
    pub fn due_ms(&mut self, intervals: (u64, u64), schedule: impl FnOnce() -> u64) -> u64 {
        if std::mem::replace(&mut self.due_for, intervals) != intervals {
            self.due_ms = None;
        }
        *self.due_ms.get_or_insert_with(schedule)
    }

    /// Other intervals count from now on.
    pub fn reschedule(&mut self) {
        self.due_ms = None;
    }

    /// An object was found to contradict itself. False if that is known.
    pub fn note_inconsistent(&mut self, object: &ObjectId) -> bool {
        self.inconsistent.insert(object.clone())
    }

    /// What is still wrong is found again.
    pub fn forget_inconsistent(&mut self) {
        self.inconsistent.clear();
    }

    /// Whether a scrub runs or is wanted, or this copy is describing a chunk for one.
    pub fn is_busy(&self) -> bool {
        self.run.is_some() || self.builder.is_some() || self.wanted.is_some()
    }

    /// The interval ended. What was found and wanted stays; what ran is wanted again.
    pub fn interrupt(&mut self) {
        // If another scrub is wanted, that is for all objects, also those that this run has passed.
        if let Some(run) = self.run.take()
            && self.wanted.is_none()
        {
            self.wanted = Some((run.deep, run.repair));
            // Errors are looked for again, because a new interval forgets their repairs.
            self.suspended = (run.errors == 0).then_some(Run { chunk: None, ..run });
        }
        (self.builder, self.described, self.due_ms) = (None, None, None);
    }

    /// Takes a waiting scrub, and returns whether it is deep. A repair stays: its result can depend
    /// on which OSD is the primary.
    pub(crate) fn take_wanted(&mut self) -> Option<bool> {
        let (deep, _) = self.wanted.take_if(|(_, repair)| !*repair)?;
        // A scheduled scrub is due on the next primary too, where it must not count as an order.
        let is_ordered = self.is_ordered();
        (self.suspended, self.is_ordered) = (None, false);
        is_ordered.then_some(deep)
    }

    /// What a child inherits: a scrub that was requested covers its objects too.
    pub fn for_child(&self) -> Scrub {
        let inconsistent = self.inconsistent.clone();
        let (run, suspended, deferral, builder, described) = Default::default();
        let (damaged, found) = (self.damaged.clone(), BTreeSet::new());
        Scrub {
            run,
            suspended,
            deferral,
            builder,
            described,
            inconsistent,
            damaged,
            found,
            ..*self
        }
    }

    /// After a split. Error counts name no objects, so a deep scrub finds out whose they are.
    pub fn narrow(&mut self, owns: impl Fn(&ObjectId) -> bool, has_errors: bool) {
        self.inconsistent.retain(owns);
        self.suspended = None;
        self.verify |= has_errors;
    }

    /// On demand. What runs or waits already and does as much is not begun again.
    pub fn want(&mut self, now: Instant, deep: bool, repair: bool) {
        if self.run.is_none() {
            self.wanted_since = now;
        }
        (self.suspended, self.is_ordered, self.next_try) = (None, true, Instant::ZERO);
        let does = |(is_deep, repairs): (bool, bool)| is_deep >= deep && repairs >= repair;
        if self.run.as_ref().is_some_and(|run| does((run.deep, run.repair)))
            || self.wanted.is_some_and(does)
        {
            return;
        }
        let (also_deep, also_repair) = self.wanted.unwrap_or_default();
        self.wanted = Some((deep || also_deep, repair || also_repair));
    }

    /// Errors of the last scrub that are not repaired, and inconsistent objects found since.
    pub fn errors(&self) -> u64 {
        self.errors + self.inconsistent.len() as u64
    }

    /// The running scrub has found that the copies of an object differ.
    pub(crate) fn note_damage(&mut self, object: &ObjectId) {
        self.found.insert(object.hash);
    }

    /// Whether a scrub has found damage and has not ended yet, even if it has to start over.
    pub(crate) fn has_uncounted_errors(&self) -> bool {
        !self.found.is_empty()
    }

    /// Whether there are errors, and only another deep scrub can tell of which objects.
    pub(crate) fn has_nameless_errors(&self) -> bool {
        self.errors > 0 && self.damaged.is_none()
    }

    /// Whether an object of this hash may be one whose copies differ.
    pub(crate) fn doubts(&self, hash: u32) -> bool {
        self.found.contains(&hash)
            || self.errors > 0 && self.damaged.as_ref().is_none_or(|it| it.contains(&hash))
            || self.inconsistent.iter().any(|object| object.hash == hash)
    }

    /// State words for people.
    pub fn words(&self) -> Vec<&'static str> {
        let mut words = Vec::new();
        if let Some(run) = &self.run {
            words.push("scrubbing");
            words.extend(run.deep.then_some("deep"));
            words.extend(run.repair.then_some("repair"));
        }
        if self.errors() > 0 {
            words.push("inconsistent");
        }
        words
    }
}

/// A chunk's description in the making.
#[derive(Debug)]
pub struct Builder {
    pub to: OsdId,
    pub request: ScrubRequest,
    pub at_version: EVersion,
    /// `None` until this copy has applied all that the primary had.
    pub left: Option<VecDeque<ObjectId>>,
    pub current: Option<Current>,
    /// The object that was read before it, with which it may share blocks.
    pub previous: Option<Current>,
    pub done: Vec<ScrubObject>,
    /// In a second pass, what the first has found.
    pub earlier: Vec<ScrubObject>,
    pub fetching: crate::pg::fetching::Fetching,
    /// The digest of the next object's omap so far, and the last key in it.
    pub omap: (u64, Option<bytes::Bytes>),
}

/// The object whose data is being read.
#[derive(Debug)]
pub struct Current {
    pub object: ObjectId,
    pub record: ScrubObject,
    /// The read that is under way.
    pub token: u64,
    pub reading: Vec<std::ops::Range<u64>>,
    /// The checksum of each block, which is known in the ranges that are `verified`.
    pub crcs: Vec<u32>,
    pub verified: RangeSet,
}
