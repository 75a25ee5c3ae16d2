//! Quality of service: decides when a request that could run may start.
//!
//! ```text
//! ready --> credit of each limit that covers it --> a place among those running --> start
//! ```
//!
//! A request that waits stays first in its object's queue, so QoS never reorders an object's
//! requests. `docs/internals/qos.md` describes the protocol between the OSDs.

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
use shares::{Shares, Slot};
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
    Queued(Position),
    Started(Option<Slot>),
}

#[derive(Debug)]
struct Ticket {
    /// `None` for a request that does not take turns.
    tenant: Option<u64>,
    bytes: u64,
    received: Instant,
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
        let ticket = self.tickets.entry(key).or_insert_with(|| {
            let mut ticket = Ticket {
                tenant: request.tenant(),
                bytes: request.nominal_bytes(),
                received: request.received,
                unpaid: if self.limits.is_empty() {
                    Vec::new()
                } else {
                    self.limits.charges(request)
                },
                step: Step::Started(None),
            };
            ticket.advance(now, key, &mut self.limits, &mut self.shares);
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
            ticket.unpaid.pop();
            ticket.advance(now, key, &mut self.limits, &mut self.shares);
            return Some(key);
        }
        let key = self.shares.next(now)?;
        let ticket = self.tickets.get_mut(&key).expect("a ticket leaves its queue as it ends");
        ticket.step = Step::Started(Some(self.shares.occupy(now, ticket.bytes)));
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
}

impl Ticket {
    fn advance(&mut self, now: Instant, key: Key, limits: &mut Limits, shares: &mut Shares) {
        while let Some(charge) = self.unpaid.last() {
            if let Err(position) = limits.pay(charge, self.tenant.unwrap_or(0), key) {
                self.step = Step::Limited(position);
                return;
            }
            self.unpaid.pop();
        }
        let was_limited =
            matches!(self.step, Step::Limited(_)) && now >= self.received + BOOKING_TIME;
        let enter = |tenant| shares.enter(now, tenant, (self.bytes, was_limited), key);
        self.step = match self.tenant.map(enter) {
            Some(Err(position)) => Step::Queued(position),
            Some(Ok(slot)) => Step::Started(Some(slot)),
            None => Step::Started(None),
        };
    }
}
