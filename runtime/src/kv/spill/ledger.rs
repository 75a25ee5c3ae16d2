//! The blocks that the store has lent to the index, and how RocksDB's threads get more.
//!
//! ```text
//! writer:  Idle -> Asked, wakes the reactor ............... takes the answer -> Idle
//! reactor:                 `wanted`, `supply` -> Answered
//! ```
//!
//! A writer waits only while a store serves the index, which is from a call of `wanted` until
//! [`Ledger::stop_serving`]. No lock that the reactor takes is held during I/O.

use nacre_store::Spill;
use nacre_types::RangeSet;
use nacre_types::checksum::{BLOCK, BLOCK_U64};
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// The first block and the number of blocks.
pub(super) type Run = (u64, u64);

#[derive(Default)]
pub(super) struct Ledger {
    state: Mutex<State>,
    changed: Condvar,
    /// Writers ask one at a time.
    turn: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The blocks of all leases.
    held: RangeSet,
    returned: Vec<Run>,
    /// What the store could lend at its last call, or `None` while no store serves the index.
    spare: Option<u64>,
    request: Request,
    is_behind: bool,
    wake_reactor: Option<Box<dyn Fn() + Send>>,
}

impl State {
    fn wake(&self) {
        if let Some(wake_reactor) = &self.wake_reactor {
            wake_reactor();
        }
    }
}

#[derive(Default)]
enum Request {
    #[default]
    Idle,
    Asked(u64),
    /// It is empty if the store has refused.
    Answered(Vec<Run>),
}

impl Ledger {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn wake_with(&self, wake_reactor: Box<dyn Fn() + Send>) {
        let earlier = self.state().wake_reactor.replace(wake_reactor);
        assert!(earlier.is_none(), "an index has one reactor");
    }

    /// The blocks that the store could still lend, or `None` while no store serves the index.
    pub(super) fn spare(&self) -> Option<u64> {
        self.state().spare
    }

    pub(super) fn set_behind(&self, is_behind: bool) {
        self.state().is_behind = is_behind;
    }

    /// Refuses all requests until the store calls again. Its thread is about to wait for a writer.
    pub(super) fn stop_serving(&self) {
        let mut state = self.state();
        state.spare = None;
        if matches!(state.request, Request::Asked(_)) {
            state.request = Request::Answered(Vec::new());
            self.changed.notify_all();
        }
    }

    /// Takes over the blocks that a stub lists. Returns `None` if one is held already.
    pub(super) fn adopt(self: &Arc<Self>, runs: Vec<Run>) -> Option<Lease> {
        let mut lease = Lease { ledger: self.clone(), extents: Vec::with_capacity(runs.len()) };
        for (first, count) in runs {
            let mut state = self.state();
            if state.held.intersects(first, first + count) {
                return None;
            }
            state.held.insert(first, first + count);
            lease.push((first, count));
        }
        Some(lease)
    }

    /// Waits for `count` blocks. Returns `None` if the store has too few, or does not serve.
    pub(super) fn lease(self: &Arc<Self>, count: u64) -> Option<Lease> {
        let mut lease = Lease { ledger: self.clone(), extents: Vec::new() };
        lease.grow(count).then_some(lease)
    }

    fn request(&self, count: u64) -> Vec<Run> {
        assert!(count > 0, "the store does not answer a request for nothing");
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.state();
        if state.spare.is_none() {
            return Vec::new();
        }

        state.request = Request::Asked(count);
        state.wake();

        let is_open = |state: &mut State| matches!(state.request, Request::Asked(_));
        state = self.changed.wait_while(state, is_open).unwrap_or_else(PoisonError::into_inner);
        match std::mem::take(&mut state.request) {
            Request::Answered(runs) => runs,
            Request::Idle | Request::Asked(_) => unreachable!("only an answer ends the wait"),
        }
    }

    fn release(&self, runs: impl Iterator<Item = Run>) {
        let mut state = self.state();
        let was_empty = state.returned.is_empty();
        for (first, count) in runs {
            assert!(state.held.contains(first, first + count), "a block is released once");
            state.held.remove(first, first + count);
            state.returned.push((first, count));
        }

        // An idle store would count the blocks as used until its next periodic look.
        if was_empty && !state.returned.is_empty() && state.spare.is_some() {
            state.wake();
        }
    }
}

impl Spill for Ledger {
    fn claim(&self) -> Vec<Run> {
        let mut state = self.state();
        state.returned.clear();
        state.held.iter().map(|(first, end)| (first, end - first)).collect()
    }

    fn wanted(&self, spare: u64) -> u64 {
        let mut state = self.state();
        state.spare = Some(spare);
        match state.request {
            Request::Asked(count) if count <= spare => count,
            Request::Asked(_) => {
                state.request = Request::Answered(Vec::new());
                self.changed.notify_all();
                0
            }
            Request::Idle | Request::Answered(_) => 0,
        }
    }

    fn supply(&self, runs: Vec<Run>) {
        let mut state = self.state();
        let total: u64 = runs.iter().map(|run| run.1).sum();
        assert!(
            matches!(state.request, Request::Asked(count) if count == total),
            "the store supplies what is wanted"
        );
        for &(first, count) in &runs {
            assert!(!state.held.intersects(first, first + count), "block {first} is lent twice");
            state.held.insert(first, first + count);
        }

        state.request = Request::Answered(runs);
        self.changed.notify_all();
    }

    fn take_returned(&self) -> Vec<Run> {
        std::mem::take(&mut self.state().returned)
    }

    fn is_behind(&self) -> bool {
        self.state().is_behind
    }
}

/// The blocks of one file, in its order. Dropping it returns them to the store.
pub(super) struct Lease {
    ledger: Arc<Ledger>,
    extents: Vec<Extent>,
}

struct Extent {
    /// The number of the file's blocks before this extent.
    position: u64,
    first: u64,
    count: u64,
}

impl Lease {
    pub(super) fn blocks(&self) -> u64 {
        self.extents.last().map_or(0, |last| last.position + last.count)
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = Run> {
        self.extents.iter().map(|extent| (extent.first, extent.count))
    }

    fn push(&mut self, (first, count): Run) {
        self.extents.push(Extent { position: self.blocks(), first, count });
    }

    /// Waits for `count` more blocks, and returns whether it got them.
    pub(super) fn grow(&mut self, count: u64) -> bool {
        let runs = self.ledger.request(count);
        runs.iter().for_each(|&run| self.push(run));
        !runs.is_empty()
    }

    /// Returns all but the first `blocks` to the store.
    pub(super) fn truncate(&mut self, blocks: u64) {
        let kept = self.extents.partition_point(|extent| extent.position < blocks);
        let mut unused: Vec<Run> = self.runs().skip(kept).collect();
        self.extents.truncate(kept);
        self.extents.shrink_to_fit();

        let excess = self.blocks().saturating_sub(blocks);
        if let Some(last) = self.extents.last_mut().filter(|_| excess > 0) {
            last.count -= excess;
            unused.push((last.first + last.count, excess));
        }
        self.ledger.release(unused.into_iter());
    }

    /// Where these blocks of the file are: each piece's offset on the disk, and its bytes in a
    /// buffer that has exactly these blocks.
    pub(super) fn pieces(&self, blocks: Range<u64>) -> impl Iterator<Item = (u64, Range<usize>)> {
        let Range { start, end } = blocks;
        assert!(end <= self.blocks(), "a file stays within its blocks");

        let before = self.extents.partition_point(|extent| extent.position + extent.count <= start);
        let extents = self.extents[before..].iter().take_while(move |extent| extent.position < end);
        extents.map(move |extent| {
            let (from, to) =
                (extent.position.max(start), (extent.position + extent.count).min(end));
            let offset = (extent.first + from - extent.position) * BLOCK_U64;
            (offset, (from - start) as usize * BLOCK..(to - start) as usize * BLOCK)
        })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.ledger.release(self.runs());
    }
}
