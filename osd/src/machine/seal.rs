//! Seals the journal with an empty record when the OSD is idle, and when it stops.
//!
//! Replay takes damage to the last record for a torn write, and drops it. A later record proves that
//! it was committed, so the damage gives an error instead of older data.

use super::Osd;
use crate::token::Purpose;
use crate::{OsdEffect, OsdEvent};
use nacre_store::{OSD_META, ObjectStore, StoreEvent};
use nacre_types::{Instant, Outbox, mutant};
use nacre_wire::Transaction;
use nacre_wire::messages::LogLevel;
use std::time::Duration;

const IDLE_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Seal {
    /// The store's count of transactions, and the tick that first saw it.
    seen: (u64, Instant),
    /// That count after the last seal.
    sealed: u64,
    stop: Option<Stop>,
}

/// A clean stop that waits for its seal. Nothing is acknowledged meanwhile.
struct Stop {
    reason: String,
    deadline: Instant,
    token: Option<u64>,
}

impl Seal {
    pub(super) fn begin_stop(&mut self, reason: String, deadline: Instant) {
        self.stop = Some(Stop { reason, deadline, token: None });
    }

    /// Returns whether a clean stop was waiting.
    pub(super) fn cancel_stop(&mut self) -> bool {
        self.stop.take().is_some()
    }

    pub(super) fn stop_deadline(&self) -> Option<Instant> {
        self.stop.as_ref().map(|stop| stop.deadline)
    }
}

impl<S: ObjectStore> Osd<S> {
    fn submit_seal(&mut self) -> u64 {
        let token = self.core.tokens.issue(Purpose::Nothing);
        self.core.store.submit(token, Transaction::new(OSD_META));
        self.core.seal.sealed = self.core.store.stats().transactions;
        token
    }

    pub(super) fn seal_if_idle(&mut self, now: Instant) {
        let (seal, count) = (&mut self.core.seal, self.core.store.stats().transactions);
        if count != seal.seen.0 {
            seal.seen = (count, now);
        } else if count != seal.sealed
            && now.since(seal.seen.1) >= IDLE_AFTER
            // Otherwise the seal would share a record with the last writes.
            && self.core.store.backlog_bytes() == 0
            && !mutant!(IdleJournalUnsealed)
        {
            self.submit_seal();
        }
    }

    /// A step of a stopped OSD: only the store runs, until the seal is durable.
    pub(super) fn step_stopped(
        &mut self,
        now: Instant,
        event: OsdEvent,
        out: &mut Outbox<OsdEffect>,
    ) {
        if self.core.seal.stop.is_some() {
            self.drive_store(now, event, out);
            self.advance_stop(now, out);
            if self.core.seal.stop.is_some() && self.core.store.wants_disk() {
                out.push(OsdEffect::Gather);
            }
        }
    }

    pub(super) fn advance_stop(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let Some(mut stop) = self.core.seal.stop.take() else { return };
        if mutant!(StoppedJournalUnsealed) {
            return out.push(OsdEffect::Stopped { reason: stop.reason, failed: false });
        }
        let seal = *stop.token.get_or_insert_with(|| self.submit_seal());
        loop {
            match self.core.store.poll_event() {
                Some(StoreEvent::Committed { token }) if token == seal => break,
                Some(StoreEvent::Failed(error)) => {
                    self.core.seal.stop = Some(stop);
                    return self.store_failed(&error, out);
                }
                Some(_) => {}
                None if now >= stop.deadline => {
                    let text = "the last journal write has not finished: the next start recovers as after a crash";
                    self.core.log(out, LogLevel::Warning, text);
                    break;
                }
                None => {
                    self.core.seal.stop = Some(stop);
                    return;
                }
            }
        }
        out.push(OsdEffect::Stopped { reason: stop.reason, failed: false });
    }
}
