//! Packets: who may send what, maps gossip, and the guard that drops what belongs to another
//! interval.

use super::Osd;
use super::boot::Phase;
use super::client::Asked;
use super::dispatch::interval_of;
use crate::OsdEffect;
use crate::log::{Info, decode_version};
use crate::pg::shared::ShardPacket;
use crate::pg::{Pg, PgContext, State};
use nacre_extension::{Error as ExtensionError, Extension, Extensions, Served};
use nacre_history::{Heads, Report};
use nacre_store::ObjectStore;
use nacre_types::{EntityKind, EntityName, Epoch, Instant, OsdId, Outbox, PgId, mutant};
use nacre_wire::messages::{LogLevel, PgNotify, Ping, Pong, Refused};
use nacre_wire::{Address, ErrorCode, Message, Packet, Peer};
use std::time::Duration;

impl<S: ObjectStore> Osd<S> {
    pub(crate) fn receive(
        &mut self,
        now: Instant,
        from: Peer,
        packet: &mut Packet,
        out: &mut Outbox<OsdEffect>,
    ) {
        if let Err(why) = self.let_in(&from.entity, &packet.message) {
            if self.may_not_know_yet(&packet.message) {
                let (asked, text) = (Asked::of(&from, packet), why.into());
                return self.refuse_op(asked, ErrorCode::TryAgain, text, out);
            }
            return self.refuse(&from, packet, why, out);
        }
        if let Some(why) = self.core.maps.current().refuses_level(&from.entity, packet.level) {
            return self.refuse(&from, packet, &why, out);
        }
        let (sender, me) = (from.entity.kind(), EntityKind::Osd);
        let mut extensions =
            match nacre_extension::receive(&packet.message, &packet.data, sender, me) {
                Ok(extensions) => extensions,
                Err(error) => return self.refuse_extension(&from, packet, &error, out),
            };
        let is_mon = matches!(from.entity, EntityName::Mon(_));
        // A monitor collects metrics over another connection than that of the subscription.
        if is_mon && !matches!(packet.message, Message::PgAdmin(_)) {
            self.core.mon_session = Some(from.session);
            self.core.mon_heard = now;
        }
        if let EntityName::Osd(osd) = from.entity
            && let Some(report) = extensions.get::<Report>()
        {
            self.on_peer_report(now, osd, report, out);
        }
        let ours = self.core.maps.epoch();
        if packet.epoch > ours {
            match from.entity.kind() {
                EntityKind::Mon => {
                    self.core.maps.heard_of = self.core.maps.heard_of.max(packet.epoch)
                }
                EntityKind::Osd => self.core.maps.rumoured = packet.epoch,
                // Whatever a client says, a monitor knows better.
                EntityKind::Mds | EntityKind::Client if mutant!(EpochsBelieved) => {
                    self.core.maps.heard_of = packet.epoch;
                }
                EntityKind::Mds | EntityKind::Client => {}
            }
            // A map on its way here is asked for by nobody.
            if !matches!(packet.message, Message::Maps(_)) {
                self.ask_for_maps(now, &from, out);
            }
        } else if packet.epoch < ours && packet.epoch > Epoch::ZERO && !is_mon {
            self.push_maps(&from, packet.epoch, out);
        }
        if let Some(message) = extensions.take_message() {
            let packet = std::mem::replace(packet, Packet::placeholder());
            return self.on_extension(now, from, (packet, message), out);
        }
        match packet.message {
            Message::OsdOp(_) => self.on_osd_op(now, from, packet, out),
            Message::RepOpReply(_) | Message::Lease(_) | Message::LeaseAck(_) => {
                self.on_pgs_message(now, from, (packet, &extensions), out);
            }
            Message::RepOp(_) if let EntityName::Osd(osd) = from.entity => {
                let packet = std::mem::replace(packet, Packet::placeholder());
                self.on_pg_message(now, osd, from, packet, out);
            }
            _ => {
                let packet = std::mem::replace(packet, Packet::placeholder());
                self.on_other(now, from, (packet, &extensions), out);
            }
        }
    }

    /// A packet whose message is an extension.
    fn on_extension(
        &mut self,
        now: Instant,
        from: Peer,
        (packet, message): (Packet, Extension),
        out: &mut Outbox<OsdEffect>,
    ) {
        match (message, &from.entity, packet.pg) {
            (Extension::Exchange(exchange), &EntityName::Osd(osd), _) => {
                self.on_exchange(now, (osd, Address::Session(from.session)), &exchange, out);
            }
            (
                Extension::ShardMessage(_) | Extension::BoundedPut(_),
                EntityName::Osd(_),
                Some(_),
            ) if self.is_early(&packet) => {
                self.hold(now, from, packet, out);
            }
            (Extension::ShardMessage(message), &EntityName::Osd(osd), Some(pg)) => {
                let (Packet { epoch, data, .. }, limit_permille) = (packet, None);
                let packet = ShardPacket { pg, epoch, message, data, limit_permille };
                self.on_shard_packet(now, osd, packet, out);
            }
            (Extension::BoundedPut(put), &EntityName::Osd(osd), Some(pg)) => {
                let packet = ShardPacket::bounded(pg, packet.epoch, put, packet.data);
                self.on_shard_packet(now, osd, packet, out);
            }
            // The primary repeats a query that comes too early.
            (Extension::SalvageQuery(query), &EntityName::Osd(osd), Some(id)) => {
                self.with_pg(now, out, id, |pg, ctx| pg.on_salvage_query(ctx, osd, query));
            }
            (Extension::SalvageOffer(offer), &EntityName::Osd(osd), Some(id)) => {
                self.with_pg(now, out, id, |pg, ctx| pg.on_salvage_offer(ctx, osd, &offer));
            }
            (other, ..) => {
                let error = ExtensionError::Unhandled { kind: other.kind() };
                self.refuse_extension(&from, &packet, &error, out);
            }
        }
    }

    /// Whether a packet about a PG has to wait for its map, or for this OSD's boot.
    fn is_early(&self, packet: &Packet) -> bool {
        packet.epoch > self.core.maps.epoch()
            || matches!(self.core.phase, Phase::Starting | Phase::Booting)
    }

    /// A packet that has been let in, and is moved on.
    fn on_other(
        &mut self,
        now: Instant,
        from: Peer,
        (packet, extensions): (Packet, &Extensions),
        out: &mut Outbox<OsdEffect>,
    ) {
        match packet.message {
            Message::Maps(maps) => self.on_maps(now, &from, (maps, extensions.get().cloned()), out),
            Message::MapRequest(request) => {
                let packet =
                    self.core.packet(self.core.maps.share(Epoch(request.after), request.full));
                let packet = self.core.with_report_for(&from.entity, packet);
                out.push(OsdEffect::Send { to: Address::Session(from.session), packet });
            }
            Message::Ping(ping) => self.on_ping(&from, &ping, out),
            Message::Pong(pong) => {
                let EntityName::Osd(osd) = from.entity else { return };
                if osd.0 != pong.from {
                    return;
                }
                self.core.shared.fullness.heard(osd, pong.used_permille);
                if self.core.phase == Phase::Booting {
                    return self.core.links.on_pong(now, &pong);
                }
                if let Some(report) = self.core.heartbeat.on_pong(self.core.config.id, &pong, now) {
                    self.core.send_mon(out, report);
                }
            }
            Message::PgAdmin(_) => self.on_admin(now, from, packet, out),
            Message::Refused(refused) => {
                let text = format!(
                    "{} refuses a message of kind {}: {}",
                    from.entity, refused.kind, refused.message
                );
                self.core.log(out, LogLevel::Warning, text);
            }
            Message::CommandReply(_) => {
                if let Some(rejoin) = extensions.get().cloned() {
                    self.on_rejoin(now, rejoin, out);
                }
            }
            Message::OsdOpReply(_) | Message::WatchEvent(_) => {}
            _ => {
                let EntityName::Osd(osd) = from.entity else { return };
                self.on_pg_message(now, osd, from, packet, out);
            }
        }
    }

    /// The door: nothing of a packet is looked at or kept before this.
    fn let_in(&self, from: &EntityName, message: &Message) -> Result<(), &'static str> {
        if !nacre_extension::may_come(message, from.kind(), EntityKind::Osd)
            && !mutant!(MapsBelieved)
        {
            return Err("this sender may not send that to an OSD");
        }
        match &self.core.auth {
            Some(auth) if !auth.contains(from) => {
                Err("the sender is not, or no longer, known to this cluster")
            }
            _ => Ok(()),
        }
    }

    /// Whether a client speaks of a newer authmap than this OSD has: what it may do may have
    /// changed. If it lies, it alone waits.
    pub(super) fn may_not_know_yet(&self, message: &Message) -> bool {
        let known = self.core.auth.as_ref().map_or(Epoch::ZERO, |auth| auth.epoch);
        matches!(message, Message::OsdOp(op) if Epoch(op.auth_epoch) > known)
    }

    fn refuse(&mut self, from: &Peer, packet: &Packet, why: &str, out: &mut Outbox<OsdEffect>) {
        if matches!(packet.message, Message::Refused(_)) {
            return;
        }
        let message = Refused {
            code: ErrorCode::NotPermitted as i32,
            message: format!("{}: {why}", packet.message.name()),
            kind: packet.message.kind().into(),
        };
        let packet = self.core.packet(message).request(packet.request);
        out.push(OsdEffect::Send { to: Address::Session(from.session), packet });
    }

    fn refuse_extension(
        &self,
        from: &Peer,
        packet: &Packet,
        error: &ExtensionError,
        out: &mut Outbox<OsdEffect>,
    ) {
        let packet = self.core.packet(error.refusal(&packet.message)).request(packet.request);
        out.push(OsdEffect::Send { to: Address::Session(from.session), packet });
    }

    fn on_ping(&mut self, from: &Peer, ping: &Ping, out: &mut Outbox<OsdEffect>) {
        let (id, instance) = (self.core.config.id, self.core.config.instance);
        // Meant for an earlier run, or this one is about to end: silence is the right answer.
        if ping.to != id.0
            || ping.to_instance != instance
            || matches!(self.core.phase, Phase::Stopping(_))
        {
            return;
        }
        let used_permille = self.core.shared.fullness.own(self.core.store.usage());
        let pong =
            Pong { sent_ns: ping.sent_ns, from: id.0, from_instance: instance, used_permille };
        // The reply to an OSD that is down tests whether connections to it can be opened too.
        let (peer, map) = (OsdId(ping.from), self.core.maps.current());
        let down = map.osd(peer).filter(|info| !info.up && info.instance == ping.from_instance);
        let to = match down.filter(|_| from.entity == EntityName::Osd(peer)) {
            Some(info) => Address::Osd { id: peer, address: info.address.clone() },
            None => Address::Session(from.session),
        };
        out.push(OsdEffect::Send { to, packet: self.core.packet(pong) });
    }

    /// Keeps a packet until the map it was sent under is here. One for which there is no room is
    /// sent again.
    pub(crate) fn hold(
        &mut self,
        now: Instant,
        from: Peer,
        packet: Packet,
        out: &mut Outbox<OsdEffect>,
    ) {
        let Some((from, packet)) = self.core.held.keep(now, from, packet) else { return };
        if let Message::OsdOp(_) = packet.message {
            let text = format!(
                "too many of your requests wait for a newer map than epoch {}",
                self.core.maps.epoch()
            );
            self.refuse_op(Asked::of(&from, &packet), ErrorCode::TryAgain, text, out);
        }
    }

    pub(crate) fn release_held(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        for (from, mut packet) in self.core.held.take(self.core.maps.epoch()) {
            self.receive(now, from, &mut packet, out);
        }
    }

    fn on_pg_message(
        &mut self,
        now: Instant,
        osd: OsdId,
        from: Peer,
        packet: Packet,
        out: &mut Outbox<OsdEffect>,
    ) {
        let (Some(id), Some(interval)) = (packet.pg, interval_of(&packet.message)) else { return };
        if self.is_early(&packet) {
            return self.hold(now, from, packet, out);
        }
        if self.core.phase == Phase::Stopped {
            return;
        }
        let lasts =
            self.core.maps.interval_lasts(id, packet.epoch).filter(|_| !is_echo(&packet.message));
        match self.pgs.get_mut(&id) {
            Some(pg) if *pg.state() == State::Removing => {
                if matches!(packet.message, Message::PgQuery(_)) {
                    self.answer_absent(id, osd, interval, out);
                }
            }
            Some(pg) => {
                if is_of_interval(pg, interval, lasts) {
                    self.with_pg(now, out, id, |pg, ctx| pg.on_message(ctx, osd, packet));
                }
            }
            None => match &packet.message {
                Message::PgQuery(_) => self.answer_absent(id, osd, interval, out),
                Message::PgActivate(_) if lasts == Some(true) => {
                    let me = self.core.config.id;
                    let map = self.core.maps.current().clone();
                    let fits = map.pg(id).is_some_and(|place| {
                        place.primary() == Some(osd)
                            && (place.up.contains(&me) || place.acting.contains(&me))
                    });
                    if fits {
                        let pg = Pg::met(&mut self.core.ctx(now, out), id, interval);
                        self.pgs.insert(id, pg);
                        self.with_pg(now, out, id, |pg, ctx| pg.on_message(ctx, osd, packet));
                        self.watch_peers(now);
                    }
                }
                _ => {}
            },
        }
    }

    /// One message about many PGs, each in its interval: what members have made durable, and
    /// leases.
    fn on_pgs_message(
        &mut self,
        now: Instant,
        from: Peer,
        (packet, extensions): (&Packet, &Extensions),
        out: &mut Outbox<OsdEffect>,
    ) {
        let EntityName::Osd(osd) = from.entity else { return };
        if self.is_early(packet) {
            return self.hold(now, from, packet.clone(), out);
        }
        let mut on_pg = |pg: u64, interval: u64, act: &dyn Fn(&mut Pg, &mut PgContext<'_>)| {
            let (id, interval) = (PgId::from_u64(pg), Epoch(interval));
            let lasts = self.core.maps.interval_lasts(id, packet.epoch);
            let Some(pg) = self.pgs.get_mut(&id) else { return };
            if !matches!(pg.state(), State::Removing | State::Reset)
                && is_of_interval(pg, interval, lasts)
            {
                self.with_pg(now, out, id, act);
            }
        };
        match &packet.message {
            Message::RepOpReply(reply) => {
                for ack in &reply.acks {
                    let version = decode_version(ack.version);
                    on_pg(ack.pg, ack.interval, &|pg, ctx| {
                        pg.on_ack(ctx, osd, version, &ack.times)
                    });
                }
                self.core.shared.fullness.heard(osd, reply.used_permille);
            }
            Message::Lease(lease) => {
                let duration = Duration::from_nanos(lease.duration_ns);
                let served: Served = extensions.get().cloned().unwrap_or_default();
                for of in &lease.pgs {
                    on_pg(of.pg, of.interval, &|pg, ctx| {
                        pg.count_served(&served);
                        pg.on_lease(ctx, osd, lease.sent_ns, duration);
                        pg.settle(ctx);
                    });
                }
            }
            Message::LeaseAck(ack) => {
                let heads: Heads = extensions.get().cloned().unwrap_or_default();
                for of in &ack.pgs {
                    on_pg(of.pg, of.interval, &|pg, ctx| {
                        let version = decode_version(heads.pgs.get(&of.pg).copied());
                        if pg.is_behind(ctx, osd, version) {
                            return;
                        }
                        if pg.members.primary() == Some(osd) {
                            let end = decode_version(heads.primary_ends.get(&of.pg).copied());
                            pg.on_primary_state(version, packet.epoch, end);
                        }
                        pg.on_lease_ack(ctx, osd, ack.sent_ns);
                        pg.settle(ctx);
                    });
                }
            }
            _ => {}
        }
    }

    /// Asked about a PG of which nothing is here.
    fn answer_absent(&mut self, id: PgId, to: OsdId, interval: Epoch, out: &mut Outbox<OsdEffect>) {
        let notify = PgNotify {
            interval: interval.0,
            info: Some(Info::absent(id).encode()),
            store_since: self.core.birth.epoch.map_or(u64::MAX, |epoch| epoch.0),
            used_permille: self.core.shared.fullness.own(self.core.store.usage()),
            ..PgNotify::default()
        };
        let packet = self.core.packet(notify).on(id);
        if let Some(address) = self.core.maps.current().address(to) {
            let to = Address::Osd { id: to, address: address.into() };
            out.push(OsdEffect::Send { to, packet });
        }
    }
}

/// An OSD without a copy repeats the query's interval, even one that has ended by its own map.
fn is_echo(message: &Message) -> bool {
    let Message::PgNotify(notify) = message else { return false };
    !notify.info.as_ref().is_some_and(|info| Info::decode(info).is_ok_and(|info| info.exists))
}

/// Whether what was said of that interval is for the PG as it is. If maps were missed here, an
/// earlier start of the interval that `lasts` is adopted. That may be a guess too, so it stays open
/// to correction until activation, from when members and store requests depend on it.
fn is_of_interval(pg: &mut Pg, interval: Epoch, lasts: Option<bool>) -> bool {
    let is_fixed = pg.members.sure
        || pg.peering.activation_submitted
        || matches!(pg.state(), State::Activating { .. } | State::Active);
    if interval < pg.interval() && !is_fixed && lasts == Some(true) {
        pg.members.since = interval;
    }
    pg.interval() == interval || mutant!(IntervalUnchecked)
}
