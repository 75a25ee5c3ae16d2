//! Quality of service: decides when a request that could run may start.
//!
//! A request that has nothing else to wait for gets a [`Ticket`]. It first pays each limit that
//! covers it (`limits`), and then takes turns with other tenants' requests (`shares`). It skips a
//! step in which it need not wait, and never goes back.
//!
//! ```text
//!            lacks credit              all is paid,             there is room, and
//!  admit ----------------> Limited ------------------> Queued -------------------> Started
//!                           |   ^      but no room              it is its turn        |
//!                           +---+                                                     v
//!                  paid, but lacks credit of the next limit         finish, also from any step
//! ```
//!
//! A request that waits stays first in its object's queue, so QoS never reorders an object's
//! requests. [`Qos::check`] has the invariants, and `docs/internals/qos.md` the reasons for the
//! design.

mod classify;
mod depth;
mod fair_queue;
mod limits;
mod pacing;
mod shares;

pub(crate) use classify::Request;
pub(crate) use limits::Exchange;

use fair_queue::Position;
use limits::{Charge, Limits};
use nacre_types::wording::Phrase;
use nacre_types::{Instant, Needs, PgId};
use shares::{Arrival, Shares, Slot};
use std::collections::BTreeMap;
use std::time::Duration;

/// A request can wait this long for credit although its tenant is below its limit.
const BOOKING_TIME: Duration = Duration::from_millis(10);

/// A request's PG, and its number there.
pub(crate) type Key = (PgId, u64);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// It waits for the last of its charges.
    Limited(Position),
    /// It has paid, and waits for its tenant's turn.
    Queued(Position),
    /// It has a slot unless it has no tenant.
    Started(Option<Slot>),
}

impl Step {
    /// Whether the diagram has this arrow. Going back would charge or count a request twice.
    fn may_become(self, next: Step) -> bool {
        matches!((self, next), (Step::Limited(_), _) | (Step::Queued(_), Step::Started(Some(_))))
    }
}

#[derive(Debug)]
struct Ticket {
    /// `None` for a request that does not take turns.
    tenant: Option<u64>,
    bytes: u64,
    received: Instant,
    /// They are paid from the end, so the narrowest limit comes first. A request that waits for its
    /// image's limit then takes no credit from the rest of the pool.
    unpaid: Vec<Charge>,
    step: Step,
}

#[derive(Debug, Default)]
pub(crate) struct Qos {
    pub limits: Limits,
    pub shares: Shares,
    tickets: BTreeMap<Key, Ticket>,
}

impl Qos {
    /// What the request waits for, if it cannot start now. [`Qos::next_ready`] returns it later.
    pub fn admit(&mut self, now: Instant, key: Key, request: &Request<'_>) -> Option<Needs> {
        // A PG asks again whenever it looks at the object's queue. Only the first call charges.
        let ticket = self.tickets.entry(key).or_insert_with(|| {
            let mut ticket = Ticket {
                tenant: request.tenant(),
                bytes: request.nominal_bytes(),
                received: request.received,
                unpaid: self.limits.charges(request),
                step: Step::Started(None),
            };
            ticket.step = match ticket.pay(key, &mut self.limits) {
                Err(position) => Step::Limited(position),
                Ok(()) => ticket.take_turn(now, key, false, &mut self.shares),
            };
            ticket
        });

        match ticket.step {
            Step::Limited(_) => {
                let name = ticket.unpaid.last().map_or("", |charge| self.limits.name(charge));
                Some(Needs::Refusal(format!("{}{name}", Phrase::Limit)))
            }
            Step::Queued(_) => Some(Needs::Room),
            Step::Started(_) => None,
        }
    }

    /// Whether a request or a booking waits for anything.
    #[inline]
    pub fn has_work(&self) -> bool {
        self.limits.has_work() || self.shares.has_queue()
    }

    /// A request that has waited, and may start now or waits for something else.
    pub fn next_ready(&mut self, now: Instant) -> Option<Key> {
        if let Some(key) = self.limits.next_paid(now) {
            let ticket = self.tickets.get_mut(&key).expect("a ticket leaves its queue as it ends");
            ticket.unpaid.pop().expect("a limited request waits for its last charge");

            let next = match ticket.pay(key, &mut self.limits) {
                Err(position) => Step::Limited(position),
                Ok(()) => {
                    let was_limited = now >= ticket.received + BOOKING_TIME;
                    ticket.take_turn(now, key, was_limited, &mut self.shares)
                }
            };
            ticket.enter(next);
            return Some(key);
        }

        let key = self.shares.next(now)?;
        let ticket = self.tickets.get_mut(&key).expect("a ticket leaves its queue as it ends");
        ticket.enter(Step::Started(Some(self.shares.occupy(now, ticket.bytes))));
        Some(key)
    }

    /// The request has ended, whether or not it has started.
    pub fn finish(&mut self, now: Instant, key: Key) {
        let Some(Ticket { tenant, unpaid, step, received, .. }) = self.tickets.remove(&key) else {
            return;
        };

        match (step, tenant, unpaid.last()) {
            (Step::Limited(position), _, Some(charge)) => self.limits.cancel(charge, position),
            (Step::Queued(position), Some(tenant), _) => self.shares.cancel(tenant, position),
            (Step::Started(Some(slot)), Some(tenant), _) => {
                self.shares.release(now, tenant, slot, received)
            }
            _ => {}
        }
    }

    /// These requests are cut short, so their duration is not measured.
    pub fn finish_pg(&mut self, pg: PgId) {
        while let Some((&key, _)) = self.tickets.range((pg, 0)..=(pg, u64::MAX)).next() {
            self.finish(Instant::MAX, key);
        }
    }

    #[inline]
    pub fn next_deadline(&self) -> Instant {
        if !self.has_work() {
            return Instant::MAX;
        }
        self.limits.next_deadline().min(self.shares.next_deadline())
    }

    /// Panics unless the tickets and the queues describe the same requests. A ticket outside its
    /// queue would wait for ever, and a place without a ticket would never be released.
    pub fn check(&self) {
        let (mut limited, mut queued, mut started) = (0, 0, 0);
        for (&key, ticket) in &self.tickets {
            match ticket.step {
                Step::Limited(position) => {
                    let waits = |charge| self.limits.waiting_at(charge, position) == Some(key);
                    assert!(ticket.unpaid.last().is_some_and(waits), "{key:?} waits for a limit");
                    limited += 1;
                }
                Step::Queued(position) => {
                    assert!(ticket.unpaid.is_empty(), "{key:?} pays before it takes its turn");
                    assert_eq!(self.shares.waiting_at(position), Some(key), "it waits its turn");
                    queued += 1;
                }
                Step::Started(slot) => {
                    assert!(ticket.unpaid.is_empty(), "{key:?} pays before it starts");
                    assert_eq!(slot.is_some(), ticket.tenant.is_some(), "tenants take slots");
                    started += usize::from(slot.is_some());
                }
            }
        }

        self.limits.check(limited);
        self.shares.check(queued, started);
    }
}

impl Ticket {
    fn enter(&mut self, next: Step) {
        assert!(self.step.may_become(next), "a request cannot go from {:?} to {next:?}", self.step);
        self.step = next;
    }

    /// Pays all charges, or queues for the first that lacks credit.
    fn pay(&mut self, key: Key, limits: &mut Limits) -> Result<(), Position> {
        while let Some(charge) = self.unpaid.last() {
            limits.pay(charge, self.tenant.unwrap_or(0), key)?;
            self.unpaid.pop();
        }
        Ok(())
    }

    /// The step that follows the last payment.
    fn take_turn(&self, now: Instant, key: Key, was_limited: bool, shares: &mut Shares) -> Step {
        let Some(tenant) = self.tenant else { return Step::Started(None) };
        match shares.enter(now, tenant, Arrival { bytes: self.bytes, was_limited }, key) {
            Ok(slot) => Step::Started(Some(slot)),
            Err(position) => Step::Queued(position),
        }
    }
}
