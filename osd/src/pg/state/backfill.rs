//! One backfill target as its primary sees it: how far it is filled, and the window of keys at
//! hand.
//!
//! ```text
//!   Idle --> Scanning --> Filling --> Moving --> Idle, or Done behind the last window
//!     ^         |            | the target is too full, and nothing is on its way to it
//!     |         v            v
//!     +------- Purging: it gives up what its primary does not have
//! ```
//!
//! **Invariant:** the mark passes a window only once all of it is at the target.

use crate::log::{BackfillMark, MissingSet};
use crate::objects::stored::{are_siblings, family, older};
use bytes::Bytes;
use nacre_types::{EVersion, Instant, ObjectId, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How far the primary has filled one target, and what it is doing for it now.
#[derive(Debug)]
pub struct Backfill {
    /// Keys up to it are whole at the target (or a message saying so is on its way).
    mark: Bytes,
    stage: Stage,
    /// Objects behind the mark so far in this interval, for progress.
    passed: u64,
    /// Changes that removed something here of which the target was not told: it comes to that
    /// later.
    removals: u64,
    /// With so many of them the target, too full, had nothing that it could give up.
    purged: Option<u64>,
}

#[derive(Debug)]
enum Stage {
    Idle,
    Scanning {
        asked: Instant,
    },
    Filling(Window),
    /// The mark is on its way; what it removes must not be made again before.
    Moving {
        asked: Instant,
        last: bool,
        remove: BTreeMap<ObjectId, EVersion>,
    },
    /// The target is too full: first it makes room.
    Purging(Purge),
    Done,
}

/// A look at all the target has behind its mark, a window at a time.
#[derive(Debug)]
struct Purge {
    /// Keys up to it were looked at.
    cursor: Bytes,
    /// The backfill's when it began.
    removals: u64,
    asked: Instant,
    removed: u64,
    /// What was found of the next window, and is being given up.
    removing: Option<Window>,
}

/// Keys behind the mark that were compared.
#[derive(Debug)]
pub struct Window {
    /// Its last key, or the PG's if empty.
    end: Bytes,
    /// To be pushed.
    pending: BTreeSet<ObjectId>,
    /// On their way, by transfer.
    in_flight: BTreeMap<ObjectId, u64>,
    /// The head of one to be pushed that is always being written: further writes of it wait, so
    /// that its turn comes.
    draining: Option<ObjectId>,
    /// By hash: the head of the family that is pushed before its siblings.
    next_siblings: BTreeMap<u32, ObjectId>,
    /// The target has them and should not.
    remove: BTreeMap<ObjectId, EVersion>,
    objects: u64,
}

/// What a target is asked, again and again until it answers.
pub enum Question<'a> {
    /// What it has after that key.
    Scan { after: &'a Bytes },
    /// To remove these and to note the mark, or that it is complete.
    Mark { done: bool, remove: &'a BTreeMap<ObjectId, EVersion> },
}

impl Window {
    /// Up to `end`, with so many objects here.
    pub fn new(end: Bytes, objects: u64) -> Window {
        let (pending, in_flight, next_siblings, remove) = Default::default();
        Window { end, pending, in_flight, draining: None, next_siblings, remove, objects }
    }

    /// Nothing lies behind it.
    fn is_last(&self) -> bool {
        self.end.is_empty()
    }

    /// Whether the object does not lie behind it.
    pub fn reaches(&self, object: &ObjectId) -> bool {
        self.is_last() || object.key().as_slice() <= self.end.as_ref()
    }

    /// Whether the object lies in it, behind `mark`.
    pub fn covers(&self, mark: &[u8], object: &ObjectId) -> bool {
        object.key().as_slice() > mark && self.reaches(object)
    }

    /// The target is to get an object as it is here.
    pub fn push(&mut self, object: ObjectId) {
        self.pending.insert(object);
    }

    /// The target is to remove these.
    pub fn remove(&mut self, objects: BTreeMap<ObjectId, EVersion>) {
        self.remove = objects;
    }

    /// The objects on their way to the target, each with the number of its transfer.
    pub fn in_flight(&self) -> &BTreeMap<ObjectId, u64> {
        &self.in_flight
    }

    /// The head whose further writes wait so that it can be pushed, if there is one.
    pub fn draining(&self) -> Option<&ObjectId> {
        self.draining.as_ref()
    }

    /// Lets writes of that head go on, and says which it was.
    pub fn stop_draining(&mut self) -> Option<ObjectId> {
        self.draining.take()
    }

    /// What to push next of what is `idle`. A write that is not on all members may yet be undone:
    /// what is pushed must not be ahead of that, or the target is left with an object that is newer
    /// than its log. Where all are being written, writes of one of them wait from now on.
    pub fn next_to_push(
        &mut self,
        idle: impl Fn(&ObjectId) -> bool,
        is_written: impl Fn(&ObjectId) -> bool,
    ) -> Option<ObjectId> {
        // Nor does an object start before those of its family that it may be made of.
        let waits = |object: &ObjectId| {
            self.in_flight.range(older(object)).next().is_some()
                || self.in_flight.keys().any(|other| are_siblings(object, other))
                || self.next_sibling(object).is_some_and(|next| {
                    *next != object.head() && self.pending.range(family(next)).any(&idle)
                })
        };
        let settled = |object: &&ObjectId| idle(object) && !is_written(object) && !waits(object);
        let next = self.pending.iter().find(settled).cloned();
        if next.is_none() {
            self.draining = self
                .pending
                .iter()
                .find(|object| idle(object) && !waits(object))
                .map(ObjectId::head);
        }
        next
    }

    fn next_sibling(&self, object: &ObjectId) -> Option<&ObjectId> {
        let next = self.next_siblings.get(&object.hash)?;
        self.pending.range(family(next)).next().map(|_| next)
    }

    /// Lets `choose` name a pending sibling to push before `object`. False if it is `object`'s turn.
    pub(crate) fn defer_to_sibling(
        &mut self,
        object: &ObjectId,
        choose: impl FnOnce(&BTreeSet<ObjectId>) -> Option<ObjectId>,
    ) -> bool {
        if self.next_sibling(object).is_some() {
            return false;
        }
        let Some(first) = choose(&self.pending) else { return false };
        self.next_siblings.insert(object.hash, first);
        true
    }

    /// The push of an object has begun, as the transfer of that number.
    pub fn started(&mut self, object: ObjectId, transfer: u64) {
        self.pending.remove(&object);
        self.in_flight.insert(object, transfer);
    }

    /// A push has ended; it may have to go `again`. False if there was none.
    pub fn ended(&mut self, object: &ObjectId, again: bool) -> bool {
        let was_in_flight = self.in_flight.remove(object).is_some();
        if was_in_flight && again {
            self.pending.insert(object.clone());
        }
        was_in_flight
    }

    fn pushes_of(&self, object: &ObjectId) -> bool {
        self.in_flight.range(family(object)).next().is_some()
    }
}

impl Backfill {
    /// A backfill that goes on from the target's mark; done at once if that is complete.
    pub fn new(mark: &BackfillMark) -> Backfill {
        let (mark, stage) = match mark {
            BackfillMark::Complete => (Bytes::new(), Stage::Done),
            BackfillMark::At(mark) => (mark.clone(), Stage::Idle),
        };
        Backfill { mark, stage, passed: 0, removals: 0, purged: None }
    }

    /// The key up to which the target is filled; empty at the start. It means nothing once done.
    pub fn mark(&self) -> &Bytes {
        &self.mark
    }

    /// Whether the target has noted that it is complete.
    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// Whether the target, too full, is giving up what its primary does not have.
    pub fn is_purging(&self) -> bool {
        matches!(self.stage, Stage::Purging(_))
    }

    /// The one that is being filled.
    pub fn window(&self) -> Option<&Window> {
        match &self.stage {
            Stage::Filling(window) => Some(window),
            _ => None,
        }
    }

    /// The window that is being filled; `None` in every other stage.
    pub fn window_mut(&mut self) -> Option<&mut Window> {
        match &mut self.stage {
            Stage::Filling(window) => Some(window),
            _ => None,
        }
    }

    /// What the target has been asked and has not answered; `None` if nothing.
    pub fn question(&self) -> Option<Question<'_>> {
        match &self.stage {
            Stage::Scanning { .. } => Some(Question::Scan { after: &self.mark }),
            Stage::Moving { last, remove, .. } => Some(Question::Mark { done: *last, remove }),
            Stage::Purging(purge) => Some(match &purge.removing {
                None => Question::Scan { after: &purge.cursor },
                Some(window) => Question::Mark { done: false, remove: &window.remove },
            }),
            Stage::Idle | Stage::Filling(_) | Stage::Done => None,
        }
    }

    /// Whether the question is due again, after such a silence; it counts as asked now.
    pub fn asks_again(&mut self, now: Instant, silence: Duration) -> bool {
        let (Stage::Scanning { asked }
        | Stage::Moving { asked, .. }
        | Stage::Purging(Purge { asked, .. })) = &mut self.stage
        else {
            return false;
        };
        let due = now.since(*asked) >= silence;
        if due {
            *asked = now;
        }
        due
    }

    /// Turns to the next window, if it is at nothing else.
    pub fn scan(&mut self, now: Instant) -> bool {
        let idle = matches!(self.stage, Stage::Idle);
        if idle {
            self.stage = Stage::Scanning { asked: now };
        }
        idle
    }

    /// Whether the target was asked what it has after that key.
    pub fn awaits_scan(&self, after: &Bytes) -> bool {
        matches!(self.question(), Some(Question::Scan { after: asked }) if asked == after)
    }

    /// Begins to fill the window that a scan has found. Panics unless a scan was under way.
    pub fn fill(&mut self, window: Window) {
        assert!(matches!(self.stage, Stage::Scanning { .. }), "a window follows a scan");
        self.stage = Stage::Filling(window);
    }

    /// Moves the mark to the end of the window, if all of that is at the target. What is missing
    /// here itself cannot have been looked at: the mark must not pass it.
    pub fn move_mark(&mut self, now: Instant, missing: &MissingSet) -> bool {
        let Stage::Filling(window) = &mut self.stage else { return false };
        if !window.pending.is_empty()
            || !window.in_flight.is_empty()
            || missing.iter().any(|(object, _)| window.covers(&self.mark, object))
        {
            return false;
        }
        let (last, remove) = (window.is_last(), std::mem::take(&mut window.remove));
        self.passed += window.objects;
        if !last {
            self.mark = window.end.clone();
        }
        self.stage = Stage::Moving { asked: now, last, remove };
        true
    }

    /// Whether the target was asked to note that mark, or to be complete.
    pub fn awaits_mark(&self, mark: &Bytes, done: bool) -> bool {
        let asked =
            |question| matches!(question, Question::Mark { done: asked, .. } if asked == done);
        *mark == self.mark && self.question().is_some_and(asked)
    }

    /// The target has noted its mark.
    pub fn mark_moved(&mut self) -> BackfillMark {
        let Stage::Moving { last, .. } = self.stage else { unreachable!("a mark was asked for") };
        self.stage = if last { Stage::Done } else { Stage::Idle };
        if last { BackfillMark::Complete } else { BackfillMark::At(self.mark.clone()) }
    }

    /// Whether the target has still to note its new mark.
    pub fn is_moving(&self) -> bool {
        matches!(self.stage, Stage::Moving { .. })
    }

    /// An object was made here and not at the target.
    pub fn note_lacking(&mut self, object: &ObjectId) {
        let mark = self.mark.clone();
        if let Some(window) = self.window_mut().filter(|window| window.covers(&mark, object)) {
            window.push(object.clone());
        }
    }

    /// Something was removed here, and the target was not told.
    pub fn note_removal(&mut self) {
        self.removals += 1;
    }

    /// Has the target make room first, if it is at rest and may have something to give up.
    pub fn purge(&mut self, now: Instant) -> bool {
        let at_rest = match &self.stage {
            Stage::Idle | Stage::Scanning { .. } => true,
            Stage::Filling(window) => window.in_flight.is_empty(),
            Stage::Moving { .. } | Stage::Purging(_) | Stage::Done => false,
        };
        let begins = at_rest && self.purged != Some(self.removals);
        if begins {
            let (cursor, removals) = (self.mark.clone(), self.removals);
            self.stage =
                Stage::Purging(Purge { cursor, removals, asked: now, removed: 0, removing: None });
        }
        begins
    }

    /// What the target has of a window and should not goes now. False if there is nothing.
    pub fn purge_found(&mut self, now: Instant, window: Window) -> bool {
        let Stage::Purging(purge) = &mut self.stage else { return false };
        let any = !window.remove.is_empty();
        (purge.asked, purge.removing) = (now, Some(window));
        any
    }

    /// That has gone. Says, once all was looked at, whether it made any room.
    pub fn purge_removed(&mut self, now: Instant) -> Option<bool> {
        let Stage::Purging(purge) = &mut self.stage else { return None };
        let window = purge.removing.take()?;
        purge.removed += window.remove.len() as u64;
        if !window.is_last() {
            (purge.cursor, purge.asked) = (window.end, now);
            return None;
        }
        let made_room = purge.removed > 0;
        self.purged = (!made_room).then_some(purge.removals);
        self.stage = Stage::Idle;
        Some(made_room)
    }

    /// Whether it has objects to push, which may wait for writes of theirs.
    pub fn is_pushing(&self) -> bool {
        self.window().is_some_and(|window| !window.pending.is_empty())
    }

    /// Whether an object of the window at hand is at the target, because it was already or because
    /// it was pushed.
    pub fn has_pushed(&self, object: &ObjectId) -> bool {
        self.window().is_some_and(|window| {
            window.covers(&self.mark, object)
                && !window.pending.contains(object)
                && !window.in_flight.contains_key(object)
        })
    }

    /// Objects it has in the OSD's throttle.
    pub fn counted(&self) -> usize {
        self.window().map_or(0, |window| window.in_flight.len())
    }

    /// Whether anything of the object's family is on its way to the target.
    pub fn pushes(&self, object: &ObjectId) -> bool {
        self.window().is_some_and(|window| window.pushes_of(object))
    }

    /// Whether writes to an object have to wait until it is past it.
    pub fn holds(&self, object: &ObjectId) -> bool {
        match &self.stage {
            Stage::Filling(window) => {
                window.draining.as_ref() == Some(&object.head()) || window.pushes_of(object)
            }
            Stage::Moving { remove, .. } => remove.range(family(object)).next().is_some(),
            _ => false,
        }
    }

    /// Whether the object's changes go to the target, or (it lies beyond its mark) only their log
    /// entries.
    pub fn ships(&self, object: &ObjectId) -> bool {
        let head = object.head();
        let key = head.key();
        let below = !self.mark.is_empty() && key.as_slice() <= self.mark.as_ref();
        let below = below && !(mutant!(BackfillMarkOff) && key.as_slice() == self.mark.as_ref());
        match &self.stage {
            Stage::Done | Stage::Moving { last: true, .. } => true,
            Stage::Filling(window) if !below => {
                // A head that was not looked at yet has nothing at the target to apply a change to.
                window.reaches(&head)
                    && window.pending.range(family(object)).next().is_none()
                    && window.remove.range(family(object)).next().is_none()
            }
            _ => below && !mutant!(BelowMarkNotShipped),
        }
    }

    /// A write changed `touched`, all of `object`'s family: what it makes or removes beside the
    /// head counts as well.
    pub fn note_write(&mut self, object: &ObjectId, touched: &[ObjectId]) {
        let Some(window) = self.window_mut() else { return };
        // The target holds something old under that name: it is to be replaced by what is there
        // now.
        let stale: Vec<ObjectId> =
            window.remove.range(family(object)).map(|(o, _)| o.clone()).collect();
        for object in stale {
            window.remove.remove(&object);
            window.pending.insert(object);
        }
        // A family of which anything is still to go got no change: all of it goes (again).
        if window.pending.range(family(object)).next().is_some() {
            window.pending.insert(object.head());
            window.pending.extend(touched.iter().cloned());
        }
    }

    /// Of so many objects, those still to be looked at, as far as can be told.
    pub fn left(&self, objects: u64) -> u64 {
        if self.is_done() { 0 } else { objects.saturating_sub(self.passed).max(1) }
    }
}
