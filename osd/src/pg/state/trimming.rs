//! How far snapshot trimming is on the primary, and what holds it up.
//!
//! A pass looks at each removed snapshot once, so a removal costs the same however many came before
//! it. A new interval and every scrub begin a new pass, which finds what the last one had to leave.

use nacre_maps::SnapRange;
use nacre_types::{EVersion, Epoch, Instant, Needs, RangeSet, SnapId};
use std::time::Duration;

/// Pause after meeting an object that cannot be changed now.
const RETRY: Duration = Duration::from_millis(500);

/// How far trimming is.
#[derive(Clone, Debug, Default)]
pub struct Trimming {
    /// The pool's removed snapshots as of an epoch. It is `None` before a pass begins.
    known: Option<(Epoch, Vec<SnapRange>)>,
    /// Those of them that may still have clones here.
    pending: RangeSet,
    /// In this snapshot, the clones with lower keys are done.
    cursor: Option<(SnapId, Vec<u8>)>,
    /// Another pass is to follow this one.
    pub repeats: bool,
    /// The most objects that the primary has lacked during this pass.
    pub lacked: usize,
    /// The last write of the unit that is under way.
    pub unit_end: Option<EVersion>,
    /// When it next asks the budget. It is `None` while the budget is to call.
    retry_at: Option<Instant>,
    /// What it met that it has to wait for.
    wait: Option<(Instant, Needs)>,
}

impl Trimming {
    /// Once this pass is over, begins another if one is wanted or the primary lacks fewer objects.
    pub fn repeat(&mut self, lacks: usize) {
        if (self.repeats || lacks < self.lacked)
            && self.pending.is_empty()
            && self.unit_end.is_none()
        {
            *self = Trimming::default();
        }
    }

    /// Adds the snapshots that the pool has removed since the last call.
    pub fn follow(&mut self, epoch: Epoch, removed: &[SnapRange]) {
        let (seen, known) = self.known.get_or_insert_default();
        if std::mem::replace(seen, epoch) == epoch || known == removed {
            return;
        }

        let end = |range: &SnapRange| range.start.saturating_add(range.length);
        let mut old = known.iter().peekable();
        for range in removed {
            let mut start = range.start;
            while let Some(done) = old.next_if(|done| done.start < end(range)) {
                if start < done.start {
                    self.pending.insert(start, done.start);
                }
                start = start.max(end(done));
            }
            if start < end(range) {
                self.pending.insert(start, end(range));
            }
        }

        *known = removed.to_vec();
    }

    /// When it wants a turn that the budget would not give it.
    pub fn next(&self) -> Option<Instant> {
        if self.known.is_none() { Some(Instant::ZERO) } else { self.retry_at }
    }

    /// Whether it may ask for a unit now. If so, it then relies on the budget's call.
    pub fn take_turn(&mut self, now: Instant) -> bool {
        self.retry_at.take_if(|at| *at <= now);
        self.retry_at.is_none() && self.unit_end.is_none() && !self.pending.is_empty()
    }

    /// The number of removed snapshots that it has yet to look at.
    pub fn pending_snaps(&self) -> u64 {
        self.pending.total()
    }

    /// Where the search goes on: a snapshot with the lowest key to look at, and the last snapshot.
    pub fn position(&self) -> Option<(SnapId, &[u8], SnapId)> {
        let (snap, last) = (SnapId(self.pending.next_from(0)?.0), self.pending.end()? - 1);
        let cursor = self.cursor.as_ref().filter(|cursor| cursor.0 == snap);
        Some((snap, cursor.map_or(&[], |cursor| &cursor.1), SnapId(last)))
    }

    /// Whether a snapshot is among those that it has yet to look at.
    pub fn is_pending(&self, snap: SnapId) -> bool {
        self.pending.contains(snap.0, snap.0.saturating_add(1))
    }

    /// Notes that all is done below this key of this snapshot.
    pub fn advance(&mut self, snap: SnapId, key: Vec<u8>) {
        self.pending.remove(0, snap.0);
        self.cursor = Some((snap, key));
    }

    /// Nothing is in its way.
    pub fn goes_on(&mut self) {
        self.wait = None;
    }

    /// It meets something that cannot be changed now.
    pub fn waits(&mut self, now: Instant, needs: Needs) {
        self.retry_at = Some(now + RETRY);
        let since = self.wait.take().map_or(now, |(since, _)| since);
        self.wait = Some((since, needs));
    }

    /// What trimming waits for and since when, while there is something to trim.
    pub fn wait(&self) -> Option<(Instant, Needs)> {
        self.wait.clone().filter(|_| !self.pending.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newly_removed_snapshots_become_pending() {
        let mut trimming = Trimming::default();
        let mut pending_after = |epoch, removed: &[(u64, u64)]| -> Vec<(u64, u64)> {
            let range = |&(start, end): &(u64, u64)| SnapRange { start, length: end - start };
            let removed: Vec<SnapRange> = removed.iter().map(range).collect();
            trimming.follow(Epoch(epoch), &removed);
            let pending = trimming.pending.iter().collect();
            trimming.advance(SnapId(100), Vec::new());
            pending
        };
        assert_eq!(pending_after(1, &[(2, 3), (4, 6), (9, 10)]), [(2, 3), (4, 6), (9, 10)]);
        assert_eq!(pending_after(2, &[(2, 3), (4, 6), (9, 10)]), []);
        assert_eq!(
            pending_after(3, &[(1, 7), (9, 10), (12, 13)]),
            [(1, 2), (3, 4), (6, 7), (12, 13)]
        );
    }
}
