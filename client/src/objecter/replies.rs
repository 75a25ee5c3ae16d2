//! What comes in: answers to calls, maps, events of watches.

use super::Objecter;
use super::call::{Ask, Owner, State};
use super::pool_names::name_pool;
use crate::ClientEffect;
use crate::slot::Reply;
use nacre_extension::{Error as ExtensionError, Extensions};
use nacre_types::{EntityKind, EntityName, Instant, Outbox, mutant};
use nacre_wire::messages::{LogLevel, Refused, Subscribe};
use nacre_wire::op::{ObjectOpKind, OsdOpReply};
use nacre_wire::stages::ClientTimes;
use nacre_wire::{Address, Data, ErrorCode, Message, OpError, Packet, Peer};

/// A read whose data does not match its checksums is asked for again, so often.
const CHECKSUM_ATTEMPTS: u32 = 3;

impl Objecter {
    pub(super) fn on_packet(
        &mut self,
        now: Instant,
        from: Peer,
        packet: Packet,
        out: &mut Outbox<ClientEffect>,
    ) {
        let extensions = match self.extensions_of(&from, &packet) {
            Ok(extensions) => extensions,
            Err(error) => return self.refuse_extension(&from, &packet, &error, out),
        };
        if let EntityName::Client(_) = from.entity {
            return self.client_said(from, packet, out);
        }
        let from_server = matches!(from.entity, EntityName::Mds(_));
        let server_refuses = from_server && matches!(packet.message, Message::Refused(_));
        if from_server != is_from_servers(&packet.message) && !server_refuses
            || !from_server && !is_for_clients(&packet.message)
        {
            return;
        }
        let osd = match from.entity {
            EntityName::Mon(_) => {
                self.following.mon_heard = Some(now);
                self.following.unreachable = None;
                self.mon_session = Some(from.session);
                None
            }
            EntityName::Osd(osd) => {
                if self.sessions.get(&from.session) != Some(&osd) {
                    self.sessions.retain(|_, of| *of != osd);
                    self.sessions.insert(from.session, osd);
                    let is_command = matches!(packet.message, Message::PgAdminReply(_));
                    if is_command && self.sessions.len() > self.command_sessions_max {
                        out.push(ClientEffect::CloseSession(from.session));
                    }
                }
                Some(osd)
            }
            EntityName::Mds(name) => {
                self.heard_of(now, packet.epoch, None, out);
                return self.server_said(&name, from.session, packet);
            }
            EntityName::Client(_) => unreachable!("clients speak to the service"),
        };
        self.heard_of(now, packet.epoch, osd.map(|_| from.session), out);
        let ours = packet.request.client.number == self.config.client_id.number;
        let seq = packet.request.seq & if mutant!(ResentAsNew) { (1 << 40) - 1 } else { u64::MAX };
        match packet.message {
            Message::Maps(_) if osd.is_none() && !self.on_notice(now, extensions.get()) => {}
            Message::Maps(maps) => self.on_maps(now, maps, out),
            Message::WatchEvent(event) => self.on_watch_event(now, event),
            Message::Refused(refused) => self.on_refused(now, ours.then_some(seq), refused, out),
            Message::OsdOpReply(reply) if ours => {
                let stale = self.calls.get(&seq).is_none_or(|call| match call.state {
                    State::Sent(Some(route)) => Some(route.osd) != osd,
                    _ => true,
                });
                self.on_op_reply(now, seq, reply, packet.data, packet.epoch.0, stale, out);
            }
            Message::CommandReply(reply) if ours => {
                let code = ErrorCode::from_raw(reply.code);
                if matches!(code, ErrorCode::NoQuorum | ErrorCode::TryAgain) {
                    self.refused_for_now(now, seq, reply.message);
                } else {
                    self.finish(
                        now,
                        seq,
                        checked(code, reply.message.clone(), Reply::Command(reply)),
                        out,
                    );
                }
            }
            Message::PgAdminReply(reply) if ours => {
                let code = ErrorCode::from_raw(reply.code);
                if code == ErrorCode::TryAgain {
                    self.refused_for_now(now, seq, reply.message);
                } else {
                    self.finish(
                        now,
                        seq,
                        checked(code, reply.message.clone(), Reply::Admin(reply)),
                        out,
                    );
                }
            }
            _ => {}
        }
    }

    /// A metadata server gets its packets through its client, so this checks them for both.
    #[inline]
    fn extensions_of(&self, from: &Peer, packet: &Packet) -> Result<Extensions, ExtensionError> {
        // A monitor or an OSD that runs a client is an ordinary client in these sessions.
        let role = match self.config.entity {
            EntityName::Mds(_) => EntityKind::Mds,
            _ => EntityKind::Client,
        };
        let mut extensions =
            nacre_extension::receive(&packet.message, &packet.data, from.entity.kind(), role)?;
        match extensions.take_message() {
            None => Ok(extensions),
            Some(message) => Err(ExtensionError::Unhandled { kind: message.kind() }),
        }
    }

    #[cold]
    fn refuse_extension(
        &self,
        from: &Peer,
        packet: &Packet,
        error: &ExtensionError,
        out: &mut Outbox<ClientEffect>,
    ) {
        // Any client can reach a metadata server, and must not be able to fill its log.
        if from.entity.kind() != EntityKind::Client {
            let text = format!("refused a message of {}: {error}", from.entity);
            out.push(ClientEffect::Log { level: LogLevel::Warning, text });
        }
        let refusal = Packet::new(self.following.epoch(), error.refusal(&packet.message));
        let to = Address::Session(from.session);
        out.push(ClientEffect::Send { to, packet: refusal.request(packet.request) });
    }

    #[allow(clippy::too_many_arguments)]
    fn on_op_reply(
        &mut self,
        now: Instant,
        seq: u64,
        mut reply: OsdOpReply,
        data: Data,
        epoch: u64,
        stale: bool,
        out: &mut Outbox<ClientEffect>,
    ) {
        let Some(call) = self
            .calls
            .get_mut(&seq)
            .filter(|c| matches!(c.ask, Ask::Object { .. } | Ask::Pg { .. }))
        else {
            return;
        };
        let code = ErrorCode::from_raw(reply.code);
        if call.replica.is_some()
            && (stale || call.attempts == 1)
            && !matches!(code, ErrorCode::Ok | ErrorCode::NotFound)
            && !nacre_types::wording::Phrase::Limit.is_in(&reply.message)
        {
            // Only the primary can say that a read has failed.
            if !stale {
                self.dispatch(now, seq, out);
            }
            return;
        }
        if code == ErrorCode::TryAgain {
            // One that a former primary sent says nothing about the present one.
            if !stale && nacre_types::wording::Phrase::Limit.is_in(&reply.message) {
                self.on_limited(now, seq, out);
            } else if !stale {
                self.refused_for_now(now, seq, reply.message);
            }
            return;
        }
        self.following.witness.has_used_objects = true;
        if code == ErrorCode::Ok && is_incomplete(&call.ask, &reply, &data) {
            let text = "the change took effect, but the results of its reads were lost when the request was resent: read again";
            return self.finish(now, seq, Err(OpError::new(ErrorCode::Io, text)), out);
        }
        if let Err(error) = verify(&reply, &data) {
            let text = format!("the answer of request {seq} is damaged: {error}");
            out.push(ClientEffect::Log { level: LogLevel::Error, text: text.clone() });
            call.damaged += 1;
            if call.damaged < CHECKSUM_ATTEMPTS {
                self.back_off(now, seq);
            } else {
                self.finish(now, seq, Err(OpError::new(ErrorCode::Io, text)), out);
            }
            return;
        }
        if let (State::Sent(Some(route)), Some(_)) = (&call.state, reply.osd_ns) {
            let ns = |from: Instant, to: Instant| to.since(from).as_nanos() as u64;
            let times = ClientTimes {
                request: seq,
                total_ns: ns(call.started, now),
                queue_ns: ns(call.started, call.first_sent_at),
                retries_ns: ns(call.first_sent_at, call.sent_at),
            };
            self.measure.note(route.osd, times);
        }
        if code != ErrorCode::Ok {
            name_pool(self.following.osdmap.as_deref(), &call.ask, &mut reply.message);
        }
        // A failed request's answers so far are of use to nobody but multi-operation callers, who
        // get them too.
        let result = match (&call.owner, code) {
            (Owner::Linger(_), code) if code != ErrorCode::Ok => {
                Err(OpError::new(code, reply.message))
            }
            _ => Ok(Reply::Operation { reply, data, epoch }),
        };
        self.finish(now, seq, result, out);
    }

    fn refused_for_now(&mut self, now: Instant, seq: u64, message: String) {
        if let Some(call) = self.calls.get_mut(&seq) {
            call.refusal = message;
            self.back_off(now, seq);
        }
    }

    fn on_refused(
        &mut self,
        now: Instant,
        seq: Option<u64>,
        refused: Refused,
        out: &mut Outbox<ClientEffect>,
    ) {
        let code = match ErrorCode::from_raw(refused.code) {
            ErrorCode::Ok => ErrorCode::NotSupported,
            code => code,
        };
        match seq.filter(|seq| self.calls.contains_key(seq)) {
            Some(seq) if code == ErrorCode::TryAgain => {
                // A monitor that has not joined yet, or hears no other: the next one may know more.
                if let Some(session) = self.mon_session.take() {
                    out.push(ClientEffect::CloseSession(session));
                }
                self.refused_for_now(now, seq, refused.message);
            }
            Some(seq) => self.finish(now, seq, Err(OpError::new(code, refused.message)), out),
            None => {
                let text =
                    format!("a message of kind {} was refused: {}", refused.kind, refused.message);
                out.push(ClientEffect::Log { level: LogLevel::Warning, text });
                let subscription =
                    refused.kind == u32::from(Message::Subscribe(Subscribe::default()).kind());
                if subscription && code == ErrorCode::NotPermitted {
                    self.subscription_refused(now, &OpError::new(code, refused.message), out);
                }
            }
        }
    }
}

fn checked(code: ErrorCode, message: String, reply: Reply) -> Result<Reply, OpError> {
    if code == ErrorCode::Ok { Ok(reply) } else { Err(OpError::new(code, message)) }
}

/// OSDs answer a change that they have done before from their log, where large answers and data are
/// not kept.
fn is_incomplete(ask: &Ask, reply: &OsdOpReply, data: &Data) -> bool {
    let Ask::Object { op, .. } = ask else { return false };
    let kinds = || op.ops.iter().filter_map(|op| op.kind.as_ref());
    if !kinds().any(ObjectOpKind::is_mutation) {
        return false;
    }
    let asks =
        kinds().any(|kind| !kind.is_mutation() && kind.payload().is_none() && !is_assertion(kind));
    let data_lost = data.is_empty() && reply.results.iter().any(|result| result.length > 0);
    data_lost || (asks && reply.results.len() < op.ops.len())
}

fn is_assertion(kind: &ObjectOpKind) -> bool {
    use ObjectOpKind::*;
    matches!(kind, AssertLocked(_) | AssertVersion(_) | CompareXattr(_))
}

/// Checks every piece of read data against the checksums that came with it.
fn verify(reply: &OsdOpReply, data: &Data) -> Result<(), String> {
    if let [only] = &reply.results[..]
        && only.length == data.bytes.len() as u64
        && data.verify(only.offset).is_ok()
    {
        return Ok(());
    }
    let mut cut = data.cutter();
    for result in &reply.results {
        let length =
            usize::try_from(result.length).map_err(|_| "it says it is too long".to_string())?;
        let piece = cut.next(result.offset, length).ok_or("it is too short")?;
        piece.verify(result.offset).map_err(|mismatch| mismatch.to_string())?;
    }
    if cut.is_done() { Ok(()) } else { Err("it is too long".into()) }
}

/// What metadata servers say, and nobody else.
fn is_from_servers(message: &Message) -> bool {
    use Message::*;
    matches!(
        message,
        FsAttached(_) | FsSnapshots(_) | FsReply(_) | FsRecall(_) | FsAlive(_) | FsAdminReply(_)
    )
}

/// The message kinds a client gets; anything else is ignored.
fn is_for_clients(message: &Message) -> bool {
    use Message::*;
    matches!(
        message,
        Maps(_) | OsdOpReply(_) | CommandReply(_) | PgAdminReply(_) | WatchEvent(_) | Refused(_)
    )
}
