//! Looking at all calls now and then: which have waited too long, for what, and which are sent
//! again.

use super::call::{Ask, Call, State, what};
use super::nearest::REPLICA_SILENCE_MAX;
use super::pool_names::name_pool;
use super::route::{Routed, route};
use super::{Objecter, earliest};
use crate::ClientEffect;
use crate::slot::Reply;
use nacre_types::buggify;
use nacre_types::{Instant, Needs, Outbox};
use nacre_wire::{ErrorCode, OpError};
use std::time::Duration;

/// Silence after which a call is sent again, doubled with each attempt up to eightfold.
const RESEND_AFTER: Duration = Duration::from_secs(5);

impl Objecter {
    pub(super) fn sweep(&mut self, now: Instant, out: &mut Outbox<ClientEffect>) {
        self.next_retry = None;
        self.extend_queued(now);
        self.nearest.expire(now);
        let mut again = Vec::new();
        let mut late = Vec::new();
        self.has_blocked = false;
        for (&seq, call) in self.calls.iter() {
            self.has_blocked |= matches!(call.state, State::Blocked);
            if call.deadline.is_some_and(|deadline| deadline <= now) {
                late.push(seq);
                continue;
            }
            match &call.state {
                State::Backoff { until } if *until <= now => again.push(seq),
                State::Backoff { until } => {
                    self.next_retry = earliest(self.next_retry, Some(*until))
                }
                State::Sent(Some(route)) if call.replica.is_some() && call.attempts == 1 => {
                    let is_silent: bool = call.sent_at + REPLICA_SILENCE_MAX <= now;
                    if is_silent {
                        self.nearest.silent.insert(route.osd, now);
                        again.push(seq);
                    }
                }
                State::Sent(_) => {
                    let silence = RESEND_AFTER * (1 << call.attempts.saturating_sub(1).min(3));
                    let hurry = buggify("client: early resend");
                    let silence = if hurry { silence / 20 } else { silence };
                    if call.sent_at + silence <= now {
                        again.push(seq);
                    }
                }
                _ if matches!(call.ask, Ask::Sleep) => {
                    self.next_retry = earliest(self.next_retry, call.deadline);
                }
                _ => {}
            }
        }
        for seq in late {
            let Some(call) = self.calls.get(&seq) else { continue };
            let result = match call.ask {
                Ask::Sleep => Ok(Reply::Done),
                _ => Err(self.timed_out(now, call)),
            };
            self.finish(now, seq, result, out);
        }
        for seq in again {
            self.dispatch(now, seq, out);
        }
    }

    pub(super) fn timed_out(&self, now: Instant, call: &Call) -> OpError {
        let seconds = now.since(call.started).as_secs_f64();
        let routed = || self.following.osdmap.as_deref().map(|map| route(map, &call.ask));
        let needs = match self.needs(call) {
            // Between two attempts to connect, it is the same OSD that does not answer.
            Needs::Connection
                if matches!(
                    call.ask,
                    Ask::Object { .. } | Ask::Pg { .. } | Ask::PgAdmin { .. } | Ask::Osd { .. }
                ) && let Some(Routed::To(route)) = routed() =>
            {
                Needs::Answer { osd: route.osd, pg: route.pg }
            }
            needs => needs,
        };
        let mut text = format!("{} gave up after {seconds:.0} s: {needs}", what(&call.ask));
        name_pool(self.following.osdmap.as_deref(), &call.ask, &mut text);
        // The primary may be well, and its PG unable to serve.
        if let Needs::Answer { pg: Some(pg), .. } = needs {
            text += &format!("; `nacre explain pg {pg}` says why");
        }
        OpError::new(ErrorCode::TimedOut, text)
    }

    /// What a call waits for.
    pub(super) fn needs(&self, call: &Call) -> Needs {
        let monitors = || match self.following.mon_heard {
            None if self.following.unreachable.is_some() => {
                let reason = self.following.unreachable.as_deref().unwrap_or_default();
                Needs::AnyMonitor(format!("no monitor can be used: {reason}"))
            }
            None => {
                let named = self
                    .config
                    .mons
                    .iter()
                    .map(|(name, address)| format!("mon.{name} at {address}"));
                let named: Vec<String> = named.collect();
                Needs::AnyMonitor(format!("no monitor answers ({})", named.join(", ")))
            }
            Some(_) if !call.refusal.is_empty() => Needs::Quorum(call.refusal.clone()),
            Some(heard) => {
                let silence = self.now.since(heard).as_secs();
                Needs::Quorum(format!(
                    "the monitors do not respond (last contact {silence} s ago): they may have no quorum"
                ))
            }
        };
        match &call.state {
            _ if matches!(call.ask, Ask::Sleep) => Needs::Time,
            State::Queued => Needs::Room,
            State::Blocked => Needs::EarlierCall,
            _ if matches!(call.ask, Ask::Monitors(_) | Ask::Map(_) | Ask::FsMap(_)) => monitors(),
            State::Unroutable(_) if self.following.osdmap.is_none() => monitors(),
            State::Unroutable(reason) => reason.clone(),
            State::Backoff { .. } | State::Sent(_) if !call.refusal.is_empty() => {
                Needs::Refusal(call.refusal.clone())
            }
            State::Backoff { .. } => Needs::Connection,
            State::Sent(Some(route)) => Needs::Answer { osd: route.osd, pg: route.pg },
            State::Sent(None) => match call.ask {
                Ask::OsdAt { osd, .. } => Needs::Answer { osd, pg: None },
                _ => monitors(),
            },
        }
    }
}
