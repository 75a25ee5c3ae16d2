//! The hashes of a coded PG that may need a job, in the order in which they are due.
//!
//! Repairs go before all coding, and among them those of the stripes that can lose the fewest more
//! shards. So that one order serves both, a repair has a *rank*, which is that number of shards,
//! and is due so many nanoseconds after the start of time. When space is tight, the hashes that
//! free some follow in the same way, those with the largest gain first.

use nacre_maps::{ErasureProfile, Pool};
use nacre_types::{BLOCK_U64, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most repairs, and the most other entries. A later survey finds what did not fit.
const ENTRIES_MAX: usize = 4096;
/// A hash is pressing once clients have written this multiple of the smallest stripe to it.
const PRESSING_STRIPES: u64 = 3;
/// The rank of a repair that restores no redundancy, such as a move.
pub(crate) const RANK_LAST: u64 = ErasureProfile::WIDTH_MAX as u64;
/// Larger gains, in blocks, count as equal.
const GAIN_BLOCKS_MAX: u64 = 1 << 16;
/// How long hashes rest whose rescues have read nothing. Each further rest is twice as long.
const FIRST_REST: Duration = Duration::from_secs(5);
const REST_DOUBLINGS: u32 = 10;

/// Whether the job that is `due` at this time restores redundancy.
pub(crate) fn is_rebuild(due: Instant) -> bool {
    due.0 < RANK_LAST
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    due: Instant,
    /// The bytes that clients have written since a job was last planned.
    pub written: u64,
    is_pressing: bool,
    /// Its stripes are degraded or misplaced.
    pub is_repair: bool,
    /// Its stripes are degraded. Unlike its rank, this outlasts a retry.
    is_degraded: bool,
    /// The IDs of shards that are absent or damaged, although their holders are up.
    pub lost: Vec<u64>,
    /// The first shard of each stripe of which a rescue has read nothing.
    pub tried: Vec<u64>,
    /// For so many further jobs, it keeps its place in the queue.
    pub follow_ups: usize,
    /// Writes wait for space, so its next plan takes the stripes that a full OSD would.
    pub is_forced: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    entries: BTreeMap<u32, Entry>,
    order: BTreeSet<(Instant, u32)>,
    /// Those that were written so much that they do not wait for the throttle.
    pressing: BTreeSet<(Instant, u32)>,
    repairs: usize,
    has_overflowed: bool,
    /// The hashes whose rescues have read nothing. They take no entry, or a large loss would keep all
    /// other repairs out.
    resting: BTreeSet<u32>,
    rest_end: Instant,
    /// The rests since a holder has last changed.
    rests: u32,
}

impl Backlog {
    /// The hash that is due first, and when.
    pub fn first(&self) -> Option<(Instant, u32)> {
        self.order.first().copied()
    }

    /// The first hash that is due and has degraded stripes.
    pub fn first_degraded(&self, now: Instant) -> Option<(Instant, u32)> {
        let mut due = self.order.iter().copied().take_while(|(due, _)| *due <= now);
        due.find(|(_, hash)| self.entries[hash].is_degraded)
    }

    /// The first hash that is due and needs no repair.
    pub fn first_plain(&self, now: Instant) -> Option<(Instant, u32)> {
        let mut due = self.order.iter().copied().take_while(|(due, _)| *due <= now);
        due.find(|(_, hash)| !self.entries[hash].is_repair)
    }

    pub fn first_pressing(&self, now: Instant) -> Option<u32> {
        self.pressing.first().filter(|(due, _)| *due <= now).map(|(_, hash)| *hash)
    }

    pub fn has_repairs(&self) -> bool {
        self.repairs > 0
    }

    /// Whether hashes were left out, for which there is room now.
    pub fn take_overflow(&mut self) -> bool {
        self.entries.len() < ENTRIES_MAX / 2 && std::mem::take(&mut self.has_overflowed)
    }

    pub fn get_mut(&mut self, hash: u32) -> Option<&mut Entry> {
        self.entries.get_mut(&hash)
    }

    pub fn take(&mut self, hash: u32) -> Option<Entry> {
        let entry = self.entries.remove(&hash)?;
        self.order.remove(&(entry.due, hash));
        self.pressing.remove(&(entry.due, hash));
        self.repairs -= usize::from(entry.is_repair);
        Some(entry)
    }

    fn put(&mut self, hash: u32, due: Instant, entry: Entry) {
        // Each kind has its own limit, so that a busy PG does not crowd out its repairs.
        let alike = if entry.is_repair { self.repairs } else { self.entries.len() - self.repairs };
        if alike >= ENTRIES_MAX {
            self.has_overflowed = true;
            return;
        }

        self.repairs += usize::from(entry.is_repair);
        self.order.insert((due, hash));
        self.pressing.extend(entry.is_pressing.then_some((due, hash)));
        self.entries.insert(hash, Entry { due, ..entry });
    }

    /// Queues a hash again after a job, behind those that are due. Defragmenting is the exception: it
    /// only takes space, and a recode for each old stripe frees that again. Those must not wait
    /// until all other hashes have taken theirs.
    pub fn requeue(&mut self, hash: u32, old: &Entry, follow_ups: usize, now: Instant) {
        let has_rank = old.is_repair || old.due.0 <= RANK_LAST + 1 + GAIN_BLOCKS_MAX;
        let due = if follow_ups == 0 || has_rank { now } else { old.due.min(now) };
        let entry = self.take(hash).unwrap_or_default();
        self.put(hash, due, Entry { follow_ups, ..entry });
    }

    pub fn set_due(&mut self, hash: u32, due: Instant) {
        let entry = self.take(hash).unwrap_or_default();
        self.put(hash, due, entry);
    }

    /// Queues a hash for coding. That waits, because further writes would waste the work.
    pub fn note_write(&mut self, hash: u32, bytes: u64, now: Instant, pool: &Pool) {
        let idle = pool.erasure_idle();
        let mut entry = self.take(hash).unwrap_or(Entry { due: Instant::MAX, ..Entry::default() });
        entry.written = entry.written.saturating_add(bytes);
        entry.is_pressing |= entry.written >= PRESSING_STRIPES * pool.erasure_min_bytes();

        // The short delay lets a burst end first.
        let delay = if entry.is_pressing { idle / 30 } else { idle };
        // Later writes do not postpone it, or one busy block would keep its whole object
        // replicated.
        let due = entry.due.min(now + delay);
        self.put(hash, due, entry);
    }

    /// Queues a hash whose job frees space that is needed now.
    pub fn hurry(&mut self, hash: u32, gain_bytes: u64) {
        let entry = self.take(hash).unwrap_or(Entry { due: Instant::MAX, ..Entry::default() });
        let rank = RANK_LAST + 1 + GAIN_BLOCKS_MAX.saturating_sub(gain_bytes / BLOCK_U64);
        self.put(hash, entry.due.min(Instant(rank)), Entry { is_pressing: true, ..entry });
    }

    /// Queues a hash whose stripes are to be rewritten before they are worn.
    pub fn force(&mut self, hash: u32) {
        self.hurry(hash, 0);
        if let Some(entry) = self.entries.get_mut(&hash) {
            entry.is_forced = true;
        }
    }

    /// Takes out a hash whose rescues have read nothing. A disk error may pass, so that is not for ever.
    pub fn rest(&mut self, hash: u32, now: Instant) {
        self.take(hash);
        if self.resting.is_empty() {
            self.rest_end = now + FIRST_REST * (1 << self.rests.min(REST_DOUBLINGS));
            self.rests = self.rests.saturating_add(1);
        }
        self.resting.insert(hash);
    }

    pub fn is_resting(&self, hash: u32) -> bool {
        self.resting.contains(&hash)
    }

    /// Returns whether a rest has just ended, so that a survey has to queue its hashes again.
    pub fn end_rest(&mut self, now: Instant) -> bool {
        now >= self.rest_end && !std::mem::take(&mut self.resting).is_empty()
    }

    /// Lets the next survey queue the resting hashes, because a holder may have more now.
    pub fn retry_rescues(&mut self) {
        (self.resting, self.rests) = (BTreeSet::new(), 0);
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn note_repair(&mut self, hash: u32, rank: u64, lost: &[u64]) {
        let mut entry = self.take(hash).unwrap_or_default();
        entry.lost.retain(|id| !lost.contains(id));
        entry.lost.extend(lost);
        entry.is_degraded = rank < RANK_LAST || !entry.lost.is_empty();
        self.put(hash, Instant(rank), Entry { is_repair: true, ..entry });
    }

    /// Asserts that the indexes agree with the entries.
    pub fn check(&self) {
        let count =
            |is_so: fn(&Entry) -> bool| self.entries.values().filter(|it| is_so(it)).count();
        assert_eq!(self.order.len(), self.entries.len(), "each queued hash is due once");
        assert_eq!(self.pressing.len(), count(|it| it.is_pressing), "pressing hashes are indexed");
        assert_eq!(self.repairs, count(|it| it.is_repair), "repairs are counted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Epoch;

    #[test]
    fn a_rebuild_is_found_behind_a_move_after_its_retry() {
        let mut backlog = Backlog::default();
        backlog.note_repair(1, RANK_LAST, &[]);
        backlog.note_repair(2, 0, &[]);
        backlog.set_due(2, Instant(500));
        assert_eq!(backlog.first_degraded(Instant(499)), None);
        assert_eq!(backlog.first_degraded(Instant(500)), Some((Instant(500), 2)));
    }

    #[test]
    fn the_largest_gain_goes_first_but_after_a_rebuild() {
        let mut backlog = Backlog::default();
        [(1, 8192), (2, 1 << 20), (3, 4096)].into_iter().for_each(|it| backlog.hurry(it.0, it.1));
        backlog.note_repair(4, 1, &[]);

        let next = || backlog.first().inspect(|it| drop(backlog.take(it.1))).map(|it| it.1);
        assert_eq!(Vec::from_iter(std::iter::from_fn(next)), [4, 2, 1, 3]);
    }

    #[test]
    fn hashes_that_are_lost_leave_room_for_other_repairs() {
        let mut backlog = Backlog::default();
        for hash in 0..2 * ENTRIES_MAX as u32 {
            backlog.note_repair(hash, RANK_LAST, &[]);
            backlog.rest(hash, Instant::ZERO);
        }
        backlog.note_repair(u32::MAX, 0, &[]);
        assert_eq!(backlog.first(), Some((Instant(0), u32::MAX)));
        assert!(!backlog.end_rest(Instant(1)) && backlog.is_resting(7));
        assert!(backlog.end_rest(Instant::ZERO + FIRST_REST) && !backlog.is_resting(7));
    }

    #[test]
    fn a_trickle_of_writes_does_not_postpone_coding() {
        let (mut backlog, pool) = (Backlog::default(), Pool::new("p", 3, 2, 1, 0, Epoch(1)));
        for turn in 0..3 {
            backlog.note_write(7, 512, Instant::ZERO + pool.erasure_idle() * turn / 2, &pool);
        }
        assert_eq!(backlog.first(), Some((Instant::ZERO + pool.erasure_idle(), 7)));
        assert_eq!(backlog.first_pressing(Instant::MAX), None);
    }
}
