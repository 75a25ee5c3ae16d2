//! Enforces limits for the whole cluster.
//!
//! Each rate is an *account*, and a request costs the time that the rate needs for it. One OSD, the
//! account's *coordinator*, books that time on a single timeline (GCRA, ITU-T I.371). The others
//! book a little at once, and spend it as credit when its turn has come.
//!
//! The timeline is booked up to some instant, and a new booking is appended there. Its credit may
//! be spent from where it begins. Only durations are sent, so no two clocks are compared.
//!
//! ```text
//!              now
//!  ---- used ---+--- osd.1 ---+-- osd.2 --+--- new booking ---+------>  the coordinator's timeline
//!               |<--------- wait -------->|<----- amount ---->|
//!               |<------------------ booked ----------------->|
//! ```
//!
//! On each OSD, an account has at most one booking at a time:
//!
//! ```text
//!            credit is low                reply
//!  none ---------------------> awaited -----------> granted
//!   ^                             | no reply: the      | due: its amount
//!   |                             | coordinator is     | becomes credit
//!   |                             v passed over        v
//!   +-----------------------------+--------------------+
//! ```

use super::Key;
use super::classify::{Request, counted, scope_id};
use super::fair_queue::{FairQueue, Position};
use nacre_admin::qos::Limit;
use nacre_admin::text::human_bytes;
pub(crate) use nacre_extension::Exchange;
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, fnv1a64, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SECOND: i64 = 1_000_000_000;
/// Unused time is saved for this long without a burst, so that jitter costs no throughput.
const SAVED_MIN: i64 = SECOND / 5;
/// A failover stalls clients for up to the heartbeat grace period and a lease. An account that was
/// in use within this time before it saves as much, so that it still gets its rate.
const STALL_MAX: i64 = 8 * SECOND;
/// It can spend that until this long after the OSD went down.
const CATCH_UP_FOR: Duration = Duration::from_secs(6);
/// The most credit that one OSD takes ahead of need, and that all OSDs take together.
const AHEAD_MAX: i64 = SECOND / 50;
const AHEAD_OF_ALL_MAX: i64 = SECOND / 5;
/// The most that one booking takes for waiting requests, unless the first of them costs more.
const BOOKING_MAX: i64 = SECOND / 20;
const BACKLOG_LONG: i64 = SECOND / 10;
/// No valid booking or delay is longer.
const TIME_MAX: i64 = 3600 * SECOND;
/// A coordinator that takes longer to reply is passed over for a while.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
const PASSED_OVER_FOR: Duration = Duration::from_secs(3);

/// What a request owes to one account.
#[derive(Debug)]
pub(super) struct Charge {
    account: u64,
    cost: u64,
}

#[derive(Clone, Copy, Debug)]
struct Booking {
    amount: i64,
    /// The coordinator and the booking's number, until the reply has come.
    awaited: Option<(OsdId, u64)>,
    /// When the reply is overdue, and after it when the credit may be spent.
    due: Instant,
}

#[derive(Debug, Default)]
struct Account {
    limit: Limit,
    /// Requests or bytes per second. Never 0.
    rate: u64,
    name: String,
    /// The time that this OSD may spend. A reply that is charged afterwards can make it negative.
    credit: i64,
    queue: FairQueue,
    booking: Option<Booking>,
    /// The end of the timeline. Other OSDs than the coordinator remember it, in case they take over.
    booked_until: i64,
    /// When this OSD has last acted as the coordinator.
    coordinated: Option<Instant>,
    /// When a request has last had to wait for the rate.
    throttled: Option<Instant>,
}

impl Account {
    /// The nanoseconds that the rate needs for so many requests or bytes.
    fn cost(&self, units: u64) -> u64 {
        (u128::from(units) * SECOND as u128).div_ceil(self.rate.into()).min(TIME_MAX as u128) as u64
    }

    /// The coordinator's part. Returns how far beyond now the timeline is booked afterwards.
    fn book(&mut self, now: Instant, asked: &Exchange, failover: Option<Instant>) -> i64 {
        let time = now.0.cast_signed();

        // An OSD that takes over continues the timeline that the sender knows, or each change of
        // the coordinator would grant another burst.
        let takes_over = self.coordinated.is_none_or(|at| now >= at + PASSED_OVER_FOR);
        self.coordinated = Some(now);
        if takes_over {
            self.booked_until = self.booked_until.max(time + asked.booked.clamp(-TIME_MAX, SECOND));
        }

        // A timeline that ends in the past has unused time, of which only so much is saved.
        let burst = self.limit.burst_seconds.min(3600).cast_signed() * SECOND;
        let mut saved = SAVED_MIN.max(burst);
        let has_stalled = failover.is_some_and(|at| {
            let was_in_use = self.booked_until + STALL_MAX > at.0.cast_signed();
            was_in_use && now < at + CATCH_UP_FOR
        });
        if has_stalled {
            saved = saved.max(STALL_MAX);
        }

        let start = self.booked_until.clamp(time - saved, time + TIME_MAX);
        self.booked_until = start + asked.amount.clamp(0, TIME_MAX);
        self.booked_until - time
    }

    /// What to book: the cost of the waiting requests and `ahead`, less the credit that is left.
    fn amount_to_book(&self, ahead: i64) -> i64 {
        // A long queue is booked in parts, so that other OSDs' bookings get in between.
        let first = self.queue.first_cost().unwrap_or(0).cast_signed();
        let waiting = self.queue.total_cost().cast_signed().min(BOOKING_MAX).max(first);

        // The amount 0 would mean a reply.
        (waiting + ahead - self.credit).clamp(1, TIME_MAX)
    }
}

/// An account that a request must pay.
struct Covering<'a> {
    id: u64,
    is_of_bytes: bool,
    account: &'a Account,
}

#[derive(Debug, Default)]
pub(crate) struct Limits {
    accounts: BTreeMap<u64, Account>,
    /// The accounts that may have requests to release.
    stirred: BTreeSet<u64>,
    /// The accounts that may have to book.
    unbooked: BTreeSet<u64>,
    /// When each booking is due, with its account.
    timers: BTreeSet<(Instant, u64)>,
    /// The coordinators that have not replied, and until when they are not asked.
    passed_over: BTreeMap<OsdId, Instant>,
    /// The number of the last booking.
    bookings: u64,
    /// The credit to take ahead of need.
    ahead: i64,
    /// How many OSDs are up, and when one has last gone down.
    up: usize,
    failover: Option<Instant>,
}

fn account_id(scope: u64, is_of_bytes: bool) -> u64 {
    scope << 1 | u64::from(is_of_bytes)
}

impl Limits {
    pub fn is_empty(&self) -> bool {
        self.accounts.is_empty()
    }

    pub fn follow_map(&mut self, now: Instant, map: &OsdMap) {
        let up = map.osds().filter(|(_, info)| info.up).count();
        if up < self.up {
            self.failover = Some(now);
        }
        self.up = up;
        self.ahead = AHEAD_MAX.min(AHEAD_OF_ALL_MAX / up.max(1) as i64);
    }

    /// Returns the requests that waited for a rate which has changed. They must be admitted again.
    pub fn configure(&mut self, now: Instant, all: Vec<Limit>) -> Vec<Key> {
        let mut old = std::mem::take(&mut self.accounts);
        for limit in all {
            let scope = scope_id(limit.pool_id, &limit.namespace, &limit.group);
            for (is_of_bytes, rate) in [(false, limit.iops), (true, limit.bytes_per_second)] {
                let id = account_id(scope, is_of_bytes);
                if rate == 0 {
                    continue;
                }

                // Credit and bookings are times at one rate, so another rate starts afresh.
                let is_same = old.get(&id).is_some_and(|account| account.rate == rate);
                let kept = if is_same { old.remove(&id) } else { None };
                let mut account = kept.unwrap_or_else(|| Account {
                    rate,
                    booked_until: now.0.cast_signed(),
                    ..Account::default()
                });
                account.limit = limit.clone();
                account.name = match is_of_bytes {
                    true => format!("{}/s on {}", human_bytes(rate), limit.name),
                    false => format!("{rate} IOPS on {}", limit.name),
                };
                self.accounts.insert(id, account);
            }
        }

        // What is left in `old` has been removed or replaced.
        self.timers.retain(|(_, id)| !old.contains_key(id));
        old.into_values()
            .flat_map(|mut gone| std::iter::from_fn(move || gone.queue.pop()))
            .collect()
    }

    /// The accounts of the request's pool, namespace and group, widest first.
    fn covering(&self, request: &Request<'_>) -> Vec<Covering<'_>> {
        if self.is_empty() {
            return Vec::new();
        }

        let pool = request.object.pool.0;
        let find = |(namespace, group): (&str, &str), is_of_bytes| {
            let id = account_id(scope_id(pool, namespace, group), is_of_bytes);
            let account = self.accounts.get(&id)?;
            // An ID is a hash, with which a tenant's name could collide to use up another's rate.
            let own = (account.limit.pool_id, &*account.limit.namespace, &*account.limit.group);
            (own == (pool, namespace, group)).then_some(Covering { id, is_of_bytes, account })
        };
        let scopes = request.scopes().into_iter();
        scopes.flat_map(|scope| [find(scope, false), find(scope, true)]).flatten().collect()
    }

    #[inline]
    pub(super) fn charges(&self, request: &Request<'_>) -> Vec<Charge> {
        if self.is_empty() {
            return Vec::new();
        }
        let charge = |Covering { id, is_of_bytes, account }| Charge {
            account: id,
            cost: account.cost(if is_of_bytes { request.bytes() } else { 1 }),
        };
        self.covering(request).into_iter().map(charge).collect()
    }

    /// Charges for the omap values and small S3 objects in a reply, whose size was unknown before.
    pub fn charge_reply(&mut self, request: &Request<'_>, bytes: u64) {
        let of_bytes = self.covering(request).into_iter().filter(|it| it.is_of_bytes);
        for id in Vec::from_iter(of_bytes.map(|it| it.id)) {
            if let Some(account) = self.accounts.get_mut(&id) {
                account.credit -= account.cost(counted(bytes)).cast_signed();
            }
        }
    }

    pub(super) fn name(&self, charge: &Charge) -> &str {
        self.accounts.get(&charge.account).map_or("", |account| &account.name)
    }

    /// The narrowest limit that has held back requests like this one since it arrived.
    pub fn cause(&self, request: &Request<'_>, arrived: Instant) -> Option<&str> {
        self.narrowest(request, |account| account.throttled > Some(arrived))
    }

    /// A limit for which the request will wait long.
    pub fn backlogged(&self, now: Instant, request: &Request<'_>) -> Option<&str> {
        self.narrowest(request, |account| {
            let booked = (account.booked_until - now.0.cast_signed()).max(0);
            booked + account.queue.total_cost().cast_signed() > BACKLOG_LONG
        })
    }

    fn narrowest(&self, request: &Request<'_>, is: impl Fn(&Account) -> bool) -> Option<&str> {
        let found = self.covering(request).into_iter().rfind(|it| is(it.account))?;
        Some(&found.account.name)
    }

    /// Spends credit, or queues the request.
    pub(super) fn pay(&mut self, charge: &Charge, tenant: u64, key: Key) -> Result<(), Position> {
        // The limit may have been removed while the request waited for another.
        let Some(account) = self.accounts.get_mut(&charge.account) else { return Ok(()) };
        if account.booking.is_none() {
            self.unbooked.insert(charge.account);
        }

        // Cheap requests must not pass the queue, or they would starve an expensive one. A free
        // request takes nothing from it.
        let would_overtake = charge.cost > 0 && !account.queue.is_empty();
        if would_overtake || account.credit < charge.cost.cast_signed() {
            self.stirred.insert(charge.account);
            return Err(account.queue.push(tenant, charge.cost, key));
        }

        account.credit -= charge.cost.cast_signed();
        Ok(())
    }

    pub(super) fn cancel(&mut self, charge: &Charge, position: Position) {
        if let Some(account) = self.accounts.get_mut(&charge.account) {
            account.queue.remove(position);
            self.stirred.insert(charge.account);
        }
    }

    /// A request that has waited, and is paid for now.
    pub(super) fn next_paid(&mut self, now: Instant) -> Option<Key> {
        self.end_due_bookings(now);

        while let Some(&id) = self.stirred.first() {
            if let Some(account) = self.accounts.get_mut(&id)
                && let Some(cost) = account.queue.first_cost().map(u64::cast_signed)
                && cost <= account.credit
            {
                account.credit -= cost;
                return account.queue.pop();
            }

            // The account has released all that it can pay for, and may need more credit.
            self.stirred.remove(&id);
            self.unbooked.insert(id);
        }
        None
    }

    fn end_due_bookings(&mut self, now: Instant) {
        while let Some(&(due, id)) = self.timers.first().filter(|(due, _)| *due <= now) {
            self.timers.remove(&(due, id));
            let Some(account) = self.accounts.get_mut(&id) else { continue };
            match account.booking.take() {
                // A limit must not stop I/O, so the next booking goes to another coordinator.
                Some(Booking { awaited: Some((coordinator, _)), .. }) => {
                    self.passed_over.insert(coordinator, now + PASSED_OVER_FOR);
                }
                Some(granted) => account.credit += granted.amount,
                None => {}
            }
            self.stirred.insert(id);
        }
    }

    /// The next booking to send, and to whom. That can be this OSD itself.
    pub fn next_booking(
        &mut self,
        now: Instant,
        me: OsdId,
        map: &OsdMap,
    ) -> Option<(OsdId, Exchange)> {
        while let Some(id) = self.unbooked.pop_first() {
            let Some(account) = self.accounts.get_mut(&id) else { continue };

            // Credit is topped up before it runs out, so that a tenant below its limit need not
            // wait for a round trip.
            let has_enough = account.queue.is_empty() && account.credit > self.ahead / 2;
            if has_enough || account.booking.is_some() {
                continue;
            }

            // Rendezvous hashing: all OSDs choose alike, and an OSD that goes down gives up only
            // its own accounts.
            self.passed_over.retain(|_, until| now < *until);
            let rank = |osd: &OsdId| fnv1a64(&(id ^ fnv1a64(&osd.0.to_le_bytes())).to_le_bytes());
            let up = map.osds().filter(|(_, info)| info.up).map(|(osd, _)| osd);
            let candidates =
                up.filter(|osd| !self.passed_over.contains_key(osd) && !mutant!(LimitPerOsd));
            let coordinator = candidates.max_by_key(rank).unwrap_or(me);

            self.bookings += 1;
            let number = self.bookings;
            let amount = account.amount_to_book(self.ahead);
            let due = now + REPLY_TIMEOUT;
            account.booking = Some(Booking { amount, awaited: Some((coordinator, number)), due });
            if !mutant!(LimitAwaitsDead) {
                self.timers.insert((due, id));
            }

            let booked = account.booked_until - now.0.cast_signed();
            return Some((coordinator, Exchange { account: id, number, amount, booked }));
        }
        None
    }

    /// Handles a booking and returns the reply, or handles a reply.
    pub fn receive(&mut self, now: Instant, from: OsdId, message: &Exchange) -> Option<Exchange> {
        if message.amount == 0 {
            self.on_reply(now, from, message);
            return None;
        }

        let booked = match self.accounts.get_mut(&message.account) {
            Some(account) => account.book(now, message, self.failover),
            // The limit has not arrived here yet. Silence would make the sender a second
            // coordinator, so it is told to wait for as long as it has booked.
            None if message.amount > 0 => message.amount.saturating_mul(2),
            None => return None,
        };
        Some(Exchange { amount: 0, booked, ..message.clone() })
    }

    fn on_reply(&mut self, now: Instant, from: OsdId, reply: &Exchange) {
        // Even a late reply shows that the coordinator is back. But its booking has been given up.
        self.passed_over.remove(&from);
        let Some(account) = self.accounts.get_mut(&reply.account) else { return };
        let is_awaited = |booking: &&mut Booking| booking.awaited == Some((from, reply.number));
        let Some(booking) = account.booking.as_mut().filter(is_awaited) else { return };

        // The booking is the last on the timeline, so it begins its amount before the end.
        let booked = reply.booked.clamp(-TIME_MAX, TIME_MAX);
        let wait = Duration::from_nanos((booked - booking.amount).max(0).unsigned_abs());
        self.timers.remove(&(booking.due, reply.account));
        booking.awaited = None;
        booking.due = now + wait;
        self.timers.insert((booking.due, reply.account));

        account.booked_until = account.booked_until.max(now.0.cast_signed() + booked);
        if booking.due > now {
            account.throttled = Some(booking.due);
        }
    }

    /// Whether [`Limits::next_paid`] or [`Limits::next_booking`] may find something.
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        !(self.timers.is_empty() && self.stirred.is_empty() && self.unbooked.is_empty())
    }

    pub(super) fn next_deadline(&self) -> Instant {
        self.timers.first().map_or(Instant::MAX, |(due, _)| *due)
    }

    pub(super) fn waiting_at(&self, charge: &Charge, position: Position) -> Option<Key> {
        self.accounts.get(&charge.account)?.queue.key_at(position)
    }

    /// Panics unless so many requests wait here, and each of them will be looked at again.
    pub(super) fn check(&self, limited: usize) {
        let (mut waiting, mut bookings) = (0, 0);
        for (&id, account) in &self.accounts {
            waiting += account.queue.check();
            bookings += usize::from(account.booking.is_some());

            let is_attended = match account.booking {
                Some(booking) => self.timers.contains(&(booking.due, id)),
                None if account.queue.is_empty() => true,
                None => self.stirred.contains(&id) || self.unbooked.contains(&id),
            };
            // This mutant is left to the simulator's check of the rates, which it is meant to test.
            assert!(is_attended || mutant!(LimitAwaitsDead), "{} waits for ever", account.name);
        }

        assert_eq!(waiting, limited, "each request that waits for a limit has a ticket");
        assert!(self.timers.len() <= bookings, "each timer is that of a booking");
    }
}
