//! The one head of a hard disk, which data and the index share.
//!
//! It serves requests in the order of their arrival, and has no cache. A request a little ahead of the
//! last one waits only while the gap passes by. Any other pays for a seek.

use nacre_store::DiskRequest;
use nacre_types::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// With half a rotation.
pub const SEEK: Duration = Duration::from_millis(8);
const BYTES_PER_SECOND: u64 = 150_000_000;

#[derive(Default)]
pub(super) struct Head {
    /// When it has done all that was asked for so far.
    free_at: Instant,
    position: u64,
    /// The token of each data request, and when it ends.
    requests: VecDeque<(Instant, u64)>,
}

fn transfer(bytes: u64) -> Duration {
    Duration::from_nanos(bytes * 1_000_000_000 / BYTES_PER_SECOND)
}

impl Head {
    pub fn request(&mut self, now: Instant, request: &DiskRequest) {
        let (token, cost) = match *request {
            DiskRequest::Read { token, offset, length } => (token, self.reach(offset, length)),
            DiskRequest::Write { token, offset, ref segments } => {
                (token, self.reach(offset, segments.iter().map(|it| it.len()).sum()))
            }
            DiskRequest::Flush { token } => (token, SEEK / 2),
            DiskRequest::Discard { token, .. } => (token, Duration::ZERO),
        };
        let end = self.occupy(now, cost);
        self.requests.push_back((end, token));
    }

    /// Returns when the index has what takes so many seeks and bytes.
    pub fn serve_index(&mut self, now: Instant, seeks: usize, bytes: u64) -> Instant {
        self.position = u64::MAX;
        self.occupy(now, SEEK * seeks as u32 + transfer(bytes))
    }

    pub fn next_end(&self) -> Option<Instant> {
        self.requests.front().map(|(end, _)| *end)
    }

    /// The token of a request that has ended.
    pub fn take_ended(&mut self, now: Instant) -> Option<u64> {
        self.requests.pop_front_if(|(end, _)| *end <= now).map(|(_, token)| token)
    }

    fn reach(&mut self, offset: u64, length: usize) -> Duration {
        let gap = offset.checked_sub(self.position);
        self.position = offset + length as u64;
        gap.map_or(SEEK, |gap| transfer(gap).min(SEEK)) + transfer(length as u64)
    }

    fn occupy(&mut self, now: Instant, cost: Duration) -> Instant {
        self.free_at = self.free_at.max(now) + cost;
        self.free_at
    }
}
