//! Enforces limits for the whole cluster.
//!
//! Each rate is an *account*, and a request costs the time that the rate needs for it. One OSD, the
//! account's *coordinator*, books that time on a single timeline (GCRA, ITU-T I.371). The others
//! book a little at once, and spend it as credit when its turn has come.

use super::Key;
use super::classify::{Request, counted, scope_id};
use super::fair_queue::{FairQueue, Position};
use nacre_admin::qos::Limit;
use nacre_admin::text::human_bytes;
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

/// A booking, or the reply to one. All times are nanoseconds.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Exchange {
    #[prost(fixed64, tag = "1")]
    account: u64,
    #[prost(uint64, tag = "2")]
    number: u64,
    /// The time to book; 0 in a reply.
    #[prost(int64, tag = "3")]
    amount: i64,
    /// How far beyond now the timeline is booked, as far as the sender knows.
    #[prost(sint64, tag = "4")]
    booked: i64,
}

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
    rate: u64,
    name: String,
    credit: i64,
    queue: FairQueue,
    booking: Option<Booking>,
    /// The end of the timeline. Other OSDs than the coordinator remember it, in case they take over.
    booked_until: i64,
    coordinated: Option<Instant>,
    /// When a request has last had to wait for the rate.
    throttled: Option<Instant>,
}

impl Account {
    fn cost(&self, units: u64) -> u64 {
        (u128::from(units) * SECOND as u128).div_ceil(self.rate.into()).min(TIME_MAX as u128) as u64
    }

    /// The coordinator's part. Returns how far beyond now the timeline is booked afterwards.
    fn book(&mut self, now: Instant, asked: &Exchange, failover: Option<Instant>) -> i64 {
        let time = now.0.cast_signed();
        if self.coordinated.replace(now).is_none_or(|at| now >= at + PASSED_OVER_FOR) {
            self.booked_until = self.booked_until.max(time + asked.booked.clamp(-TIME_MAX, SECOND));
        }
        let mut saved = SAVED_MIN.max(self.limit.burst_seconds.min(3600).cast_signed() * SECOND);
        if failover.is_some_and(|at| {
            now < at + CATCH_UP_FOR && self.booked_until + STALL_MAX > at.0.cast_signed()
        }) {
            saved = saved.max(STALL_MAX);
        }
        let start = self.booked_until.clamp(time - saved, time + TIME_MAX);
        self.booked_until = start + asked.amount.clamp(0, TIME_MAX);
        self.booked_until - time
    }
}

#[derive(Debug, Default)]
pub(crate) struct Limits {
    accounts: BTreeMap<u64, Account>,
    /// The accounts that may have requests to release, and those that may have to book.
    stirred: BTreeSet<u64>,
    unbooked: BTreeSet<u64>,
    timers: BTreeSet<(Instant, u64)>,
    passed_over: BTreeMap<OsdId, Instant>,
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
        if up < std::mem::replace(&mut self.up, up) {
            self.failover = Some(now);
        }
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
                let is_same = old.get(&id).is_some_and(|account| account.rate == rate);
                let kept = is_same.then(|| old.remove(&id)).flatten();
                let new =
                    || Account { rate, booked_until: now.0.cast_signed(), ..Account::default() };
                let name = match is_of_bytes {
                    true => format!("{}/s on {}", human_bytes(rate), limit.name),
                    false => format!("{rate} IOPS on {}", limit.name),
                };
                self.accounts
                    .insert(id, Account { limit: limit.clone(), name, ..kept.unwrap_or_else(new) });
            }
        }
        self.timers.retain(|(_, id)| !old.contains_key(id));
        old.into_values()
            .flat_map(|mut gone| std::iter::from_fn(move || gone.queue.pop()))
            .collect()
    }

    /// The accounts of the request's pool, namespace and group, with whether each counts bytes.
    fn covering(&self, request: &Request<'_>) -> Vec<(u64, bool, &Account)> {
        if self.is_empty() {
            return Vec::new();
        }
        let (pool, scopes) = (request.object.pool.0, request.scopes());
        let find = |(namespace, group): (&str, &str), is_of_bytes| {
            let id = account_id(scope_id(pool, namespace, group), is_of_bytes);
            let account = self.accounts.get(&id)?;
            let own = (account.limit.pool_id, &*account.limit.namespace, &*account.limit.group);
            (own == (pool, namespace, group)).then_some((id, is_of_bytes, account))
        };
        scopes
            .into_iter()
            .flat_map(|scope| [find(scope, false), find(scope, true)])
            .flatten()
            .collect()
    }

    pub(super) fn charges(&self, request: &Request<'_>) -> Vec<Charge> {
        let charge = |(account, is_of_bytes, own): (u64, bool, &Account)| Charge {
            account,
            cost: own.cost(if is_of_bytes { request.bytes() } else { 1 }),
        };
        self.covering(request).into_iter().map(charge).collect()
    }

    /// Charges for the omap values and small S3 objects in a reply, whose size was unknown before.
    pub fn charge_reply(&mut self, request: &Request<'_>, bytes: u64) {
        let of_bytes =
            self.covering(request).into_iter().filter(|(_, is_of_bytes, _)| *is_of_bytes);
        for id in Vec::from_iter(of_bytes.map(|(id, ..)| id)) {
            self.accounts
                .entry(id)
                .and_modify(|it| it.credit -= it.cost(counted(bytes)).cast_signed());
        }
    }

    pub(super) fn name(&self, charge: &Charge) -> &str {
        self.accounts.get(&charge.account).map_or("", |account| &account.name)
    }

    /// The narrowest limit that has held back requests like this one since it arrived.
    pub fn cause(&self, request: &Request<'_>, arrived: Instant) -> Option<&str> {
        let mut all = self.covering(request).into_iter();
        all.rfind(|(.., it)| it.throttled > Some(arrived)).map(|(.., it)| it.name.as_str())
    }

    /// A limit for which the request will wait long.
    pub fn backlogged(&self, now: Instant, request: &Request<'_>) -> Option<&str> {
        let backlog = |it: &Account| {
            it.queue.total_cost().cast_signed() + (it.booked_until - now.0.cast_signed()).max(0)
        };
        self.covering(request)
            .into_iter()
            .rfind(|(.., it)| backlog(it) > BACKLOG_LONG)
            .map(|(.., it)| it.name.as_str())
    }

    /// Spends credit, or queues the request.
    pub(super) fn pay(&mut self, charge: &Charge, tenant: u64, key: Key) -> Result<(), Position> {
        let Some(account) = self.accounts.get_mut(&charge.account) else { return Ok(()) };
        if account.booking.is_none() {
            self.unbooked.insert(charge.account);
        }
        if charge.cost > 0 && !account.queue.is_empty()
            || account.credit < charge.cost.cast_signed()
        {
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
        while let Some(&(due, id)) = self.timers.first().filter(|(due, _)| *due <= now) {
            self.timers.remove(&(due, id));
            let Some(account) = self.accounts.get_mut(&id) else { continue };
            match account.booking.take() {
                Some(Booking { awaited: Some((osd, _)), .. }) => {
                    self.passed_over.insert(osd, now + PASSED_OVER_FOR);
                }
                booking => account.credit += booking.map_or(0, |booking| booking.amount),
            }
            self.stirred.insert(id);
        }
        while let Some(&id) = self.stirred.first() {
            if let Some(account) = self.accounts.get_mut(&id)
                && let Some(cost) = account.queue.first_cost().map(u64::cast_signed)
                && cost <= account.credit
            {
                account.credit -= cost;
                return account.queue.pop();
            }
            self.stirred.remove(&id);
            self.unbooked.insert(id);
        }
        None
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
            if account.booking.is_some()
                || account.queue.is_empty() && account.credit > self.ahead / 2
            {
                continue;
            }
            let up = map.osds().filter(|(_, info)| info.up).map(|(osd, _)| osd);
            let first = account.queue.first_cost().unwrap_or(0).cast_signed();
            let waiting = account.queue.total_cost().cast_signed().min(BOOKING_MAX).max(first);
            let amount = (waiting + self.ahead - account.credit).clamp(1, TIME_MAX);
            self.passed_over.retain(|_, until| now < *until);
            let rank = |osd: &OsdId| fnv1a64(&(id ^ fnv1a64(&osd.0.to_le_bytes())).to_le_bytes());
            let candidates =
                up.filter(|osd| !self.passed_over.contains_key(osd) && !mutant!(LimitPerOsd));
            let (coordinator, due) =
                (candidates.max_by_key(rank).unwrap_or(me), now + REPLY_TIMEOUT);
            self.bookings += 1;
            account.booking =
                Some(Booking { amount, awaited: Some((coordinator, self.bookings)), due });
            if !mutant!(LimitAwaitsDead) {
                self.timers.insert((due, id));
            }
            let booked = account.booked_until - now.0.cast_signed();
            return Some((
                coordinator,
                Exchange { account: id, number: self.bookings, amount, booked },
            ));
        }
        None
    }

    /// Handles a booking and returns the reply, or handles a reply.
    pub fn receive(&mut self, now: Instant, from: OsdId, message: &Exchange) -> Option<Exchange> {
        if message.amount == 0 {
            self.passed_over.remove(&from);
        }
        let Some(account) = self.accounts.get_mut(&message.account) else {
            // The limit has not arrived here yet. Silence would make the sender a second coordinator.
            let booked = message.amount.saturating_mul(2);
            return (booked > 0).then(|| Exchange { amount: 0, booked, ..message.clone() });
        };
        if message.amount != 0 {
            return Some(Exchange {
                amount: 0,
                booked: account.book(now, message, self.failover),
                ..message.clone()
            });
        }
        let booking =
            account.booking.as_mut().filter(|it| it.awaited == Some((from, message.number)))?;
        let booked = message.booked.clamp(-TIME_MAX, TIME_MAX);
        self.timers.remove(&(booking.due, message.account));
        booking.awaited = None;
        booking.due = now + Duration::from_nanos((booked - booking.amount).max(0).unsigned_abs());
        self.timers.insert((booking.due, message.account));
        account.booked_until = account.booked_until.max(now.0.cast_signed() + booked);
        if booking.due > now {
            account.throttled = Some(booking.due);
        }
        None
    }

    /// Whether [`Limits::next_paid`] or [`Limits::next_booking`] may find something.
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        !(self.timers.is_empty() && self.stirred.is_empty() && self.unbooked.is_empty())
    }

    pub(super) fn next_deadline(&self) -> Instant {
        self.timers.first().map_or(Instant::MAX, |(due, _)| *due)
    }
}
