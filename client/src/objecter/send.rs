//! Turns a call that may go now into its packet.

use super::call::{Ask, State};
use super::route::Route;
use super::{Objecter, unanswered};
use crate::ClientEffect;
use nacre_types::{Instant, Outbox, RequestId, mutant};
use nacre_wire::op::OsdOp;
use nacre_wire::{Address, Data, Message, Packet};

impl Objecter {
    pub(super) fn send_to_osd(
        &mut self,
        now: Instant,
        seq: u64,
        to: Address,
        route: Route,
        out: &mut Outbox<ClientEffect>,
    ) {
        let (call, auth_epoch) = (&self.calls[&seq], self.following.auth_epoch);
        let (op, data): (OsdOp, Data) = match &call.ask {
            Ask::Object { op, data, .. } => {
                let mut op: OsdOp = (**op).clone();
                let open = route.pg.and_then(|pg| self.by_pg.of(pg));
                let first: Option<u64> = open.and_then(|open| open.keys().next().copied());
                op.answered_below =
                    if mutant!(AnsweredTooFar) { seq } else { first.unwrap_or(seq).min(seq) };
                op.unanswered = open.map(|open| unanswered::named(open, seq)).unwrap_or_default();
                (op.measured, op.times) = (call.measured, self.measure.take(route.osd));
                op.auth_epoch = auth_epoch;
                (op, data.clone())
            }
            Ask::Pg { op, .. } => (OsdOp { auth_epoch, ..(**op).clone() }, Data::default()),
            Ask::PgAdmin { admin, .. } | Ask::Osd { admin, .. } => {
                let body = (admin.clone(), Data::default());
                return self.send(now, seq, to, body, Some(route), out);
            }
            Ask::Monitors(_) | Ask::Map(_) | Ask::FsMap(_) | Ask::Sleep | Ask::OsdAt { .. } => {
                unreachable!("never routed to an OSD")
            }
        };
        self.send(now, seq, to, (op, data), Some(route), out);
    }

    #[inline]
    pub(super) fn send(
        &mut self,
        now: Instant,
        seq: u64,
        to: Address,
        (message, data): (impl Into<Message>, Data),
        route: Option<Route>,
        out: &mut Outbox<ClientEffect>,
    ) {
        let call = self.calls.get_mut(&seq).expect("only known calls are sent");
        call.state = State::Sent(route);
        call.sent_at = now;
        call.attempts += 1;
        if call.attempts == 1 {
            call.first_sent_at = now;
        }
        let seq: u64 = seq | u64::from(mutant!(ResentAsNew) && call.attempts > 1) << 40;
        let request = RequestId { client: self.config.client_id, seq };
        let (epoch, pg) = (self.following.epoch(), route.and_then(|route| route.pg));
        let packet: Packet = Packet::from_parts(epoch, pg, request, message, data);
        out.push(ClientEffect::Send { to, packet });
    }
}
