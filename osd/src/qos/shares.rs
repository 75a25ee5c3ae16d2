//! Shares an OSD between tenants by bounding the requests that it works on at once.
//!
//! The queue then forms here, where tenants take turns, and not in the journal or the network. A
//! tenant that has the OSD to itself is never held back.
//!
//! A running request takes one to three *places*, by its size, and the *depth* is the number of
//! places. A *quiet* tenant has few requests. They pass the queue and take no place. One that stays
//! quiet is also *shielded*: the depth falls for the others, so that its requests meet a short
//! queue at the disk. The first row that applies sets the depth:
//!
//! | While | The depth is |
//! |---|---|
//! | one tenant is present, or sharing is off | unbounded |
//! | a tenant is shielded, and `pacing` is on | 1, and 0 during a gap |
//! | a tenant is shielded | `osd_quiet_depth`, plus what `depth` finds to do no harm |
//! | several tenants are present | `osd_shared_depth` |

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

/// A request that has paid its limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub bytes: u64,
    pub was_limited: bool,
}

/// The values of [`Tunables::SHARING`].
#[derive(Clone, Copy, Debug)]
struct Settings {
    shared_depth: u64,
    quiet_depth: u64,
    /// How many times a busy tenant's request the gap after it may last.
    quiet_gap: u64,
}

impl Settings {
    fn with(value: impl Fn(&str) -> Option<u64>) -> Settings {
        let [shared_depth, quiet_depth, quiet_gap] =
            Tunables::SHARING.map(|(name, default)| value(name).unwrap_or(default));
        Settings { shared_depth, quiet_depth, quiet_gap }
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::with(|_| None)
    }
}

#[derive(Clone, Copy, Debug)]
struct Running {
    since: Instant,
    /// 0 for a request that has passed the queue as a quiet tenant's.
    places: u64,
}

#[derive(Debug, Default)]
struct Tenant {
    /// Those that are queued or have started.
    requests: u32,
    seen: Instant,
    /// Until when it is not shielded, because it was busy.
    busy_until: Instant,
    /// See [`Pacing::earn`].
    credit_end: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Shares {
    settings: Settings,
    tenants: BTreeMap<u64, Tenant>,
    /// When the absent tenants were last forgotten.
    swept: Instant,
    last_tenant: u64,
    last_arrival: Instant,
    /// Until when several tenants count as present.
    shared_until: Instant,
    /// The last tenant that was shielded, and until when any is.
    shielded: u64,
    shielded_until: Instant,
    depth: Depth,
    pacing: Pacing,
    queue: FairQueue,
    /// The requests that have started, oldest first, but for stuck ones.
    running: SequenceMap<Running>,
    /// The sum over `running`.
    places: u64,
    last_slot: Slot,
}

impl Shares {
    pub fn configure(&mut self, config: &ConfigMap, osd: &EntityName) {
        self.settings = Settings::with(|name| config.get(osd, name)?.parse().ok());
    }

    /// Whether requests are treated in the order of their arrival.
    pub fn is_off(&self) -> bool {
        self.settings.shared_depth == 0 || mutant!(SharesIgnored)
    }

    pub fn note_cpu_shortage(&mut self, now: Instant) {
        self.pacing.note_shortage(now);
    }

    fn is_shielding(&self, now: Instant) -> bool {
        now < self.shielded_until
    }

    fn is_paced(&self, now: Instant) -> bool {
        self.settings.quiet_gap > 0 && self.is_shielding(now) && self.pacing.is_on(now)
    }

    fn shield(&mut self, now: Instant, id: u64) {
        self.shielded = id;
        self.shielded_until = (self.shielded_until.max(now) + SHIELDED_FOR).min(now + PRESENT_FOR);
    }

    /// Whether a place is free, by the table at the top.
    fn has_room(&self, now: Instant) -> bool {
        if now >= self.shared_until || self.is_off() {
            return true;
        }

        let Settings { shared_depth, quiet_depth, .. } = self.settings;
        let depth = if self.is_paced(now) {
            self.pacing.depth(now)
        } else if self.is_shielding(now) {
            quiet_depth.max(1) + self.depth.extra()
        } else {
            shared_depth
        };
        self.places < depth.min(shared_depth)
    }

    /// Starts a request of the tenant `id`, or queues it.
    pub(super) fn enter(
        &mut self,
        now: Instant,
        id: u64,
        Arrival { bytes, was_limited }: Arrival,
        key: Key,
    ) -> Result<Slot, Position> {
        self.note_presence(now, id);
        let tenant = self.tenants.entry(id).or_default();
        tenant.requests += 1;
        tenant.seen = now;

        // A tenant whose requests are large, or were held back by a limit, gains nothing from a
        // shield. One that turns busy must not keep the shield that it has earned before.
        let is_quiet = tenant.requests <= QUIET_REQUESTS_MAX;
        if !is_quiet || was_limited || bytes >= PLACE_BYTES {
            tenant.busy_until = now + PRESENT_FOR;
        }
        if now >= tenant.busy_until {
            self.shield(now, id);
        } else if self.shielded == id {
            self.shielded_until = now;
        }

        // A client can pose as any number of quiet tenants, so passing the queue has a bound too.
        if is_quiet && (self.running.len() as u64) < 2 * self.settings.shared_depth {
            return Ok(self.start(now, 0));
        }
        match self.queue.is_empty() && self.has_room(now) {
            true => Ok(self.occupy(now, bytes)),
            false => Err(self.queue.push(id, 1 + bytes / COST_BYTES, key)),
        }
    }

    /// The OSD is shared if this request follows another tenant's, which is recent or may still
    /// wait.
    fn note_presence(&mut self, now: Instant, id: u64) {
        if now >= self.swept + PRESENT_FOR {
            self.swept = now;
            self.tenants.retain(|_, one| one.requests > 0 || now < one.seen + PRESENT_FOR);
        }

        let is_last_present = now < self.last_arrival + PRESENT_FOR || !self.queue.is_empty();
        if self.last_tenant != id && is_last_present {
            self.shared_until = now + PRESENT_FOR;
        }
        self.last_tenant = id;
        self.last_arrival = now;
    }

    pub(super) fn occupy(&mut self, now: Instant, bytes: u64) -> Slot {
        self.start(now, (1 + bytes / PLACE_BYTES).min(PLACES_MAX))
    }

    fn start(&mut self, now: Instant, places: u64) -> Slot {
        self.places += places;
        self.last_slot += 1;
        self.running.insert(self.last_slot, Running { since: now, places });
        self.last_slot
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

        while let Some((&slot, &Running { since, places })) = self.running.first_key_value()
            && now >= since + STUCK_AFTER
        {
            self.running.remove(&slot);
            self.places -= places;
        }
        if self.has_room(now) { self.queue.pop() } else { None }
    }

    /// `now` is [`Instant::MAX`] for a request that was cut short.
    pub(super) fn release(&mut self, now: Instant, id: u64, slot: Slot, received: Instant) {
        // A stuck request has lost its entry, and its places with it.
        let ran = self.running.remove(&slot);
        let places = ran.map_or(0, |ran| ran.places);
        self.places -= places;

        let Some(tenant) = self.tenants.get_mut(&id) else { return };
        tenant.requests -= 1;
        if now == Instant::MAX {
            return;
        }

        // The request of a tenant that is still quiet extends the shield, and earns it gaps.
        let took = ran.map_or(STUCK_AFTER, |ran| now.since(ran.since));
        if places == 0 && now >= tenant.busy_until && tenant.requests < QUIET_REQUESTS_MAX {
            self.pacing.earn(now, took, &mut tenant.credit_end);
            return self.shield(now, id);
        }

        // One that took places is followed by a gap, or else measures the depth. It says nothing
        // about the lower depth while the requests of the higher one are still running.
        let Some(ran) = ran.filter(|ran| ran.places > 0) else { return };
        let Settings { shared_depth, quiet_depth, quiet_gap } = self.settings;
        let is_at_quiet_depth = self.places < quiet_depth + self.depth.extra() + PLACES_MAX;
        if self.is_paced(now) {
            self.pacing.leave_gap(now, took * quiet_gap as u32, received);
        } else if self.is_shielding(now) && is_at_quiet_depth {
            self.depth.record(now, ran.since, shared_depth);
        }
    }

    pub(super) fn cancel(&mut self, tenant: u64, position: Position) {
        self.queue.remove(position);
        self.tenants.entry(tenant).and_modify(|tenant| tenant.requests -= 1);
    }

    /// When a queued request may get room although no other has ended.
    pub(super) fn next_deadline(&self) -> Instant {
        if self.queue.is_empty() {
            return Instant::MAX;
        }

        // With all places free, only a gap holds it back. Otherwise the oldest may get stuck.
        if self.places == 0 {
            return self.pacing.resumes;
        }
        let oldest = self.running.first_key_value();
        oldest.map_or(self.last_arrival, |(_, oldest)| oldest.since + STUCK_AFTER)
    }

    pub(super) fn waiting_at(&self, position: Position) -> Option<Key> {
        self.queue.key_at(position)
    }

    /// Panics unless the counts here are those of so many queued and started requests.
    pub(super) fn check(&self, queued: usize, started: usize) {
        assert_eq!(self.queue.check(), queued, "each queued request has a ticket");
        assert!(self.running.len() <= started, "each running request has a ticket");

        let places: u64 = self.running.values().map(|running| running.places).sum();
        assert_eq!(self.places, places, "the places in use are those of the running requests");

        let requests: usize = self.tenants.values().map(|tenant| tenant.requests as usize).sum();
        assert_eq!(requests, queued + started, "each request counts for its tenant, once");
    }
}

#[cfg(test)]
mod tests;
