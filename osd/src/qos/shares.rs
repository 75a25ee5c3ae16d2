//! Shares an OSD between tenants by bounding the requests that it works on at once.
//!
//! The queue then forms here, where tenants take turns, and not in the journal or the network. A
//! tenant that has the OSD to itself is never held back.

use super::Key;
use super::depth::Depth;
use super::fair_queue::{FairQueue, Position};
use super::pacing::Pacing;
use crate::Tunables;
use nacre_maps::ConfigMap;
use nacre_types::{EntityName, Instant, SequenceMap, mutant};
use std::collections::BTreeMap;
use std::time::Duration;

/// A tenant with no more requests than this is quiet, and they start at once.
const QUIET_REQUESTS_MAX: u32 = 2;
/// A tenant is present for this long after its last request.
const PRESENT_FOR: Duration = Duration::from_millis(500);
/// The start and the end of a quiet tenant's request each hold the others back for this long. That
/// adds up to `PRESENT_FOR`, which bridges the time in which its requests go to other OSDs.
const SHIELDED_FOR: Duration = Duration::from_millis(100);
/// A request that takes longer gives up its place, so that a stuck PG does not stop the others.
const STUCK_AFTER: Duration = Duration::from_millis(100);
/// So many bytes cost a tenant as much as one more request.
const COST_BYTES: u64 = 16 << 10;
/// So many bytes take one more place, up to a maximum.
const PLACE_BYTES: u64 = 128 << 10;
const PLACES_MAX: u64 = 3;

/// The number of a running request.
pub(super) type Slot = u64;

#[derive(Debug, Default)]
struct Tenant {
    requests: u32,
    seen: Instant,
    /// Until when it is not shielded, because it was busy.
    busy_until: Instant,
    /// See [`Pacing::earn`].
    credit_end: Instant,
}

#[derive(Debug)]
pub(crate) struct Shares {
    /// The values of [`Tunables::SHARING`].
    settings: [u64; 3],
    tenants: BTreeMap<u64, Tenant>,
    swept: Instant,
    /// The tenant of the last request, and when that came.
    last: (u64, Instant),
    shared_until: Instant,
    /// A tenant that is steadily quiet, and until when it is shielded.
    quiet: (u64, Instant),
    depth: Depth,
    pacing: Pacing,
    queue: FairQueue,
    /// When each has started, and its places. Those of quiet tenants take none.
    running: SequenceMap<(Instant, u64)>,
    places: u64,
    started: u64,
}

impl Default for Shares {
    fn default() -> Shares {
        let (tenants, swept, last, shared_until, quiet, queue, running) = Default::default();
        let settings = Tunables::SHARING.map(|(_, default)| default);
        Shares {
            settings,
            tenants,
            swept,
            last,
            shared_until,
            quiet,
            queue,
            running,
            places: 0,
            pacing: Pacing::default(),
            depth: Depth::default(),
            started: 0,
        }
    }
}

impl Shares {
    pub fn configure(&mut self, config: &ConfigMap, osd: &EntityName) {
        let value = |name| config.get(osd, name)?.parse().ok();
        self.settings = Tunables::SHARING.map(|(name, default)| value(name).unwrap_or(default));
    }

    /// Whether requests are treated in the order of their arrival.
    pub fn is_off(&self) -> bool {
        self.settings[0] == 0 || mutant!(SharesIgnored)
    }

    pub fn note_cpu_shortage(&mut self, now: Instant) {
        self.pacing.note_shortage(now);
    }

    fn is_paced(&self, now: Instant) -> bool {
        self.settings[2] > 0 && now < self.quiet.1 && self.pacing.is_on(now)
    }

    fn shield(&mut self, now: Instant, id: u64) {
        self.quiet = (id, (self.quiet.1.max(now) + SHIELDED_FOR).min(now + PRESENT_FOR));
    }

    fn has_room(&self, now: Instant) -> bool {
        let [shared, quiet, _] = self.settings;
        let depth = if self.is_paced(now) {
            self.pacing.depth(now).min(shared)
        } else if now < self.quiet.1 {
            (quiet.max(1) + self.depth.extra()).min(shared)
        } else {
            shared
        };
        self.places < depth || now >= self.shared_until || self.is_off()
    }

    /// A tenant whose requests are large, or were held back by a limit, gains nothing from a shield.
    pub(super) fn enter(
        &mut self,
        now: Instant,
        id: u64,
        (bytes, was_limited): (u64, bool),
        key: Key,
    ) -> Result<Slot, Position> {
        if now >= self.swept + PRESENT_FOR {
            self.swept = now;
            self.tenants.retain(|_, one| one.requests > 0 || now < one.seen + PRESENT_FOR);
        }
        let (previous, at) = std::mem::replace(&mut self.last, (id, now));
        if previous != id && (now < at + PRESENT_FOR || !self.queue.is_empty()) {
            self.shared_until = now + PRESENT_FOR;
        }
        let tenant = self.tenants.entry(id).or_default();
        tenant.requests += 1;
        let is_quiet = tenant.requests <= QUIET_REQUESTS_MAX;
        if !is_quiet || was_limited || bytes >= PLACE_BYTES {
            tenant.busy_until = now + PRESENT_FOR;
        }
        tenant.seen = now;
        if now >= tenant.busy_until {
            self.shield(now, id);
        } else if self.quiet.0 == id {
            self.quiet.1 = now;
        }
        // A client can pose as any number of quiet tenants.
        if is_quiet && (self.running.len() as u64) < 2 * self.settings[0] {
            return Ok(self.start(now, 0));
        }
        match self.queue.is_empty() && self.has_room(now) {
            true => Ok(self.occupy(now, bytes)),
            false => Err(self.queue.push(id, 1 + bytes / COST_BYTES, key)),
        }
    }

    pub(super) fn occupy(&mut self, now: Instant, bytes: u64) -> Slot {
        self.start(now, (1 + bytes / PLACE_BYTES).min(PLACES_MAX))
    }

    fn start(&mut self, now: Instant, places: u64) -> Slot {
        self.places += places;
        self.started += 1;
        self.running.insert(self.started, (now, places));
        self.started
    }

    #[inline]
    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Takes the next request out of the queue, if there is room for it.
    pub(super) fn next(&mut self, now: Instant) -> Option<Key> {
        if self.queue.is_empty() {
            return None;
        }
        while let Some((&slot, &(since, places))) = self.running.first_key_value()
            && now >= since + STUCK_AFTER
        {
            self.running.remove(&slot);
            self.places -= places;
        }
        self.has_room(now).then(|| self.queue.pop())?
    }

    /// `now` is [`Instant::MAX`] for a request that was cut short.
    pub(super) fn release(&mut self, now: Instant, id: u64, slot: Slot, received: Instant) {
        let ran = self.running.remove(&slot);
        self.places -= ran.map_or(0, |(_, places)| places);
        let Some(tenant) = self.tenants.get_mut(&id) else { return };
        tenant.requests -= 1;
        if now == Instant::MAX {
            return;
        }
        let took = ran.map_or(STUCK_AFTER, |(started, _)| now.since(started));
        if now >= tenant.busy_until
            && ran.is_none_or(|(_, places)| places == 0)
            && tenant.requests < QUIET_REQUESTS_MAX
        {
            self.pacing.earn(now, took, &mut tenant.credit_end);
            return self.shield(now, id);
        }
        let (Some((started, 1..)), [shared, quiet, gap]) = (ran, self.settings) else { return };
        if self.is_paced(now) {
            self.pacing.leave_gap(now, took * gap as u32, received);
        } else if now < self.quiet.1 && self.places < quiet + self.depth.extra() + PLACES_MAX {
            self.depth.record(now, started, shared);
        }
    }

    pub(super) fn cancel(&mut self, tenant: u64, position: Position) {
        self.queue.remove(position);
        self.tenants.entry(tenant).and_modify(|tenant| tenant.requests -= 1);
    }

    pub(super) fn next_deadline(&self) -> Instant {
        if self.queue.is_empty() {
            return Instant::MAX;
        }
        if self.places == 0 {
            return self.pacing.resumes;
        }
        self.running.first_key_value().map_or(self.last.1, |(_, (since, _))| *since + STUCK_AFTER)
    }
}

#[cfg(test)]
mod tests;
