//! How far snapshot trimming is on the primary, and what holds it up.

use nacre_maps::SnapRange;
use nacre_types::{Instant, Needs, ObjectId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Pause between turns, so that clients' writes come first.
const PAUSE: Duration = Duration::from_millis(50);
/// Pause after meeting an object that cannot be changed now.
const RETRY: Duration = Duration::from_millis(500);

/// How far trimming is.
#[derive(Clone, Debug, Default)]
pub struct Trimming {
    /// The pool's removed snapshots that the whole index was looked through for.
    done: Option<Vec<SnapRange>>,
    next: Instant,
    /// Clones that contradict their heads: left alone, the others go on.
    skipped: BTreeSet<ObjectId>,
    /// What it met that it has to wait for.
    wait: Option<(Instant, Needs)>,
}

impl Trimming {
    /// The pool has removed more snapshots, or another interval began: look again.
    pub fn restart(&mut self) {
        *self = Trimming::default();
    }

    /// When it goes on; `None` while there is nothing to trim.
    pub fn next(&self) -> Option<Instant> {
        self.done.is_none().then_some(self.next)
    }

    /// Whether the pause after the last turn, or after an obstacle, is over.
    pub fn may_go_on(&self, now: Instant) -> bool {
        now >= self.next
    }

    /// Whether trimming has finished for exactly these removed snapshots.
    pub fn has_done(&self, removed: &[SnapRange]) -> bool {
        self.done.as_deref() == Some(removed)
    }

    /// No clone serves a removed snapshot any more, but those that were skipped.
    pub fn finish(&mut self, removed: Vec<SnapRange>) {
        self.done = Some(removed);
    }

    /// It has its turn now.
    pub fn turn(&mut self, now: Instant) {
        (self.done, self.next) = (None, now + PAUSE);
    }

    /// Nothing is in its way.
    pub fn goes_on(&mut self) {
        self.wait = None;
    }

    /// Leaves a clone that contradicts its head alone, until trimming restarts.
    pub fn skip(&mut self, clone: ObjectId) {
        self.skipped.insert(clone);
    }

    /// Whether a clone is left alone because it contradicts its head.
    pub fn skips(&self, clone: &ObjectId) -> bool {
        self.skipped.contains(clone)
    }

    /// It meets something that cannot be changed now.
    pub fn waits(&mut self, now: Instant, needs: Needs) {
        self.next = now + RETRY;
        let since = self.wait.take().map_or(now, |(since, _)| since);
        self.wait = Some((since, needs));
    }

    /// What trimming waits for and since when, while there is something to trim.
    pub fn wait(&self) -> Option<(Instant, Needs)> {
        self.wait.clone().filter(|_| self.done.is_none())
    }
}
