//! Messages as they come in: who may send what, what this monitor serves itself, what goes to the
//! leader.

use super::{Mon, Out};
use crate::commands::{COMMAND_BYTES_MAX, Failure, reply_of};
use crate::event::MonEffect;
use crate::leader::{Origin, Work};
use crate::options::mon_number;
use crate::quorum;
use crate::service::Service;
use crate::session::osdmaps_after;
use bytes::Bytes;
use nacre_extension::{Error as ExtensionError, Extension, Extensions};
use nacre_history::{Standing, Verdict};
use nacre_types::buggify;
use nacre_types::wording::Phrase;
use nacre_types::{EntityKind, EntityName, Epoch, Feature, Instant, Level, OsdId};
use nacre_wire::messages::{
    ClusterLog, LogLevel, LogLine, MapRequest, MonCheckpoint, MonForward, MonForwardReply, MonRaft,
    Refused,
};
use nacre_wire::{Address, ErrorCode, Message, Packet, Peer};
use prost_011::Message as _;
use raft::eraftpb::Message as RaftMessage;
use std::time::Duration;

/// Lines of one daemon's log message that are taken.
const LOG_LINES_MAX: usize = 100;
/// Many times the size of a report, which is checked before its sender is.
const REPORT_BYTES_MAX: usize = 4096;
/// An OSD's statistics come with the layouts of all coded PGs that it leads, at about 30 bytes each.
const STATS_PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Acting sets one message may ask for.
const PG_TEMP_WANTS_MAX: usize = 70_000;

impl Mon {
    pub(super) fn receive(&mut self, now: Instant, from: Peer, packet: Packet, out: Out<'_>) {
        if !nacre_extension::may_come(&packet.message, from.entity.kind(), EntityKind::Mon) {
            let text =
                format!("{} may not send {} to a monitor", from.entity, packet.message.name());
            return self.refuse(&from, &packet, ErrorCode::NotPermitted, &text, out);
        }
        if !self.admit_level(now, &from, &packet, out) {
            return;
        }
        let sender = from.entity.kind();
        let payload_max = match packet.message {
            Message::OsdStats(_) if self.service.auth.contains(&from.entity) => {
                STATS_PAYLOAD_BYTES_MAX
            }
            _ => REPORT_BYTES_MAX,
        };
        if sender != EntityKind::Mon && packet.data.bytes.len() > payload_max {
            let text = format!("a message to a monitor has at most {payload_max} bytes of payload");
            return self.refuse(&from, &packet, ErrorCode::TooLarge, &text, out);
        }
        let received = match &packet.message {
            // `receive_command` refuses it, so its input is not worth decoding.
            Message::Command(it) if it.json.len() + it.input.len() > COMMAND_BYTES_MAX => {
                Ok(Extensions::default())
            }
            message => nacre_extension::receive(message, &packet.data, sender, EntityKind::Mon),
        };
        let extensions = match received {
            Ok(extensions) => extensions,
            Err(error) => return self.refuse_extension(&from, &packet, &error, out),
        };
        if let EntityName::Mon(name) = &from.entity {
            let name = name.clone();
            return self.receive_from_mon(now, &name, from, (packet, extensions), out);
        }
        if self.is_set_aside() {
            return out.push(MonEffect::CloseSession(from.session));
        }
        let is_subscription = matches!(packet.message, Message::Subscribe(_));
        let wants_maps = is_subscription || matches!(packet.message, Message::MapRequest(_));
        let report = wants_maps.then(|| self.report_in(&from.entity, &extensions)).flatten();
        let unshared =
            report.filter(|it| self.service.judge(from.entity.kind(), it) != Verdict::Shared);
        if let Some(report) = unshared.clone() {
            // This precedes the authmap, because the sender may be among the lost changes.
            self.pass_report(now, &from.entity, report, out);
            if !is_subscription {
                return;
            }
        }
        if !self.service.auth.contains(&from.entity) {
            if self.service.timeline.is_halted() && from.entity.kind() == EntityKind::Osd {
                let text = "the monitors have lost changes, perhaps this OSD: see MON_ROLLED_BACK";
                return self.refuse(&from, &packet, ErrorCode::TryAgain, text, out);
            }
            // Whoever was made a moment ago may be known to the leader alone, which judges
            // commands.
            if matches!(packet.message, Message::Command(_)) && self.leader_name().is_some() {
                return self.receive_command(now, &from, (packet, &extensions), out);
            }
            return self.refuse_unknown(now, &from, &packet, out);
        }
        self.signs.note(now, &from.entity, &packet.message);
        match packet.message {
            Message::Subscribe(ref request) => {
                if let EntityName::Mds(_) = from.entity {
                    // `upgrade check` waits for what it runs.
                    self.next_hello = now;
                }
                if !self.sessions.subscribe(&from, packet.level, request, unshared) {
                    return self.refuse(
                        &from,
                        &packet,
                        ErrorCode::Busy,
                        "too many sessions follow maps here",
                        out,
                    );
                }
                self.sessions.push(from.session, &self.service, &mut |session, packet| {
                    out.push(MonEffect::Send { to: Address::Session(session), packet });
                });
            }
            Message::MapRequest(ref request) => self.send_maps(&from, request, out),
            Message::Command(_) => self.receive_command(now, &from, (packet, &extensions), out),
            Message::OsdBoot(_)
            | Message::OsdAlive(_)
            | Message::OsdFailure(_)
            | Message::OsdStopping(_)
            | Message::OsdPgTemp(_)
            | Message::OsdStats(_)
            | Message::ClusterLog(_) => self.hand_to_leader(now, &from, (packet, &extensions), out),
            // A peer that refuses us has nothing to be answered; a late answer of a former session
            // neither.
            Message::Refused(_) => {}
            _ => {
                let text = format!("monitors do not take {}", packet.message.name());
                self.refuse(&from, &packet, ErrorCode::NotSupported, &text, out);
            }
        }
    }

    fn refuse_unknown(&mut self, now: Instant, from: &Peer, packet: &Packet, out: Out<'_>) {
        let text = format!(
            "{} {}: it was removed, or was never created",
            from.entity,
            Phrase::UnknownEntity
        );
        if self.service.version == 0 && self.quorum.applied() == 0 {
            // We know nobody yet ourselves.
            let text = "this monitor has not joined its cluster yet: ask another one";
            self.turned_away.insert(from.session);
            return self.refuse(from, packet, ErrorCode::TryAgain, text, out);
        }
        if self.leader_name().is_none() {
            // It may have been made meanwhile by those that this monitor does not hear.
            let text = format!(
                "{} is not known to mon.{}, which knows of no quorum now and may be behind: ask another monitor",
                from.entity, self.config.name
            );
            if let Message::Command(_) = packet.message {
                let failure = Failure::new(ErrorCode::NoQuorum, text);
                let packet = self.packet(reply_of(Err(failure))).request(packet.request);
                return out.push(MonEffect::Send { to: Address::Session(from.session), packet });
            }
            return self.refuse(from, packet, ErrorCode::TryAgain, &text, out);
        }
        self.log_sometimes(now, out, &format!("unknown {}", from.entity), text.clone());
        self.refuse(from, packet, ErrorCode::NotPermitted, &text, out);
    }

    pub(super) fn refuse(
        &self,
        to: &Peer,
        packet: &Packet,
        code: ErrorCode,
        text: &str,
        out: Out<'_>,
    ) {
        let refused = Refused {
            code: code as i32,
            message: text.into(),
            kind: u32::from(packet.message.kind()),
        };
        let packet = self.packet(refused).request(packet.request);
        out.push(MonEffect::Send { to: Address::Session(to.session), packet });
    }

    fn refuse_extension(&self, to: &Peer, packet: &Packet, error: &ExtensionError, out: Out<'_>) {
        let packet = self.packet(error.refusal(&packet.message)).request(packet.request);
        out.push(MonEffect::Send { to: Address::Session(to.session), packet });
    }

    fn send_maps(&self, to: &Peer, request: &MapRequest, out: Out<'_>) {
        let (maps, _) = osdmaps_after(&self.service, Epoch(request.after), request.full);
        out.push(MonEffect::Send { to: Address::Session(to.session), packet: self.packet(maps) });
    }

    // From other monitors.

    fn receive_from_mon(
        &mut self,
        now: Instant,
        name: &str,
        from: Peer,
        (packet, mut extensions): (Packet, Extensions),
        out: Out<'_>,
    ) {
        let standing = extensions.get::<Standing>().cloned();
        // Raft's own checkpoints come without one.
        let is_store = standing.is_some();
        if let Message::MonHello(hello) = &packet.message {
            if !hello.forced_monmap.is_empty() {
                return self.receive_removal(name, hello, out);
            }
            self.report_removal(now, &from, (hello, standing.as_ref()), out);
        }
        if let Some(standing) = &standing
            && self.receive_from_newcomer(
                now,
                (name, from.session),
                (standing, &packet.message),
                out,
            )
        {
            return;
        }
        let Some(raft_id) = self.service.monmap.mons.get(name).map(|info| info.raft_id) else {
            let text = format!(
                "mon.{name} is not in the monmap of epoch {}: it was removed, or has not been added",
                self.service.monmap.epoch
            );
            if let Message::Refused(_) = packet.message {
                return;
            }
            return self.refuse(&from, &packet, ErrorCode::NotPermitted, &text, out);
        };
        // Beside its monitor a daemon is a client, too, for machines that join.
        let asks = matches!(
            packet.message,
            Message::Command(_) | Message::Subscribe(_) | Message::MapRequest(_)
        );
        if name == self.config.name && !asks {
            return;
        }
        // A command may come from an administrator who uses the keyring of a monitor that is down.
        let takes_part = match &packet.message {
            Message::MonHello(hello) => !hello.has_lost_log && hello.raft_id == raft_id,
            Message::Refused(_) => false,
            _ => !asks,
        };
        if let Some(standing) = standing.filter(|standing| standing.raft_id == raft_id) {
            self.receive_standing(now, (name, raft_id), standing, out);
        }
        if takes_part && !self.is_forked_from(raft_id) {
            self.heard.insert(name.into(), now);
        }
        match extensions.take_message() {
            None => {}
            Some(Extension::RelayedReport(relayed)) => return self.receive_relayed(now, relayed),
            Some(other) => {
                let error = ExtensionError::Unhandled { kind: other.kind() };
                return self.refuse_extension(&from, &packet, &error, out);
            }
        }
        match packet.message {
            Message::MonRaft(raft) => self.receive_raft(now, name, raft_id, &raft, out),
            Message::MonCheckpoint(piece) if is_store => {
                self.receive_store(now, (name, raft_id), piece, out);
            }
            Message::MonCheckpoint(piece) => self.receive_piece(now, name, raft_id, piece, out),
            Message::MonHello(hello) => self.receive_hello(now, raft_id, hello, out),
            Message::MonForward(ref forward) => {
                let forward = forward.clone();
                self.receive_forward(now, name, forward, packet, out);
            }
            Message::MonForwardReply(reply) => self.receive_forward_reply(reply, out),
            Message::Subscribe(ref request) => {
                let report = self.report_in(&from.entity, &extensions);
                if self.sessions.subscribe(&from, packet.level, request, report) {
                    self.sessions.push(from.session, &self.service, &mut |session, packet| {
                        out.push(MonEffect::Send { to: Address::Session(session), packet });
                    });
                }
            }
            Message::MapRequest(ref request) => self.send_maps(&from, request, out),
            Message::Command(_) => self.receive_command(now, &from, (packet, &extensions), out),
            Message::Refused(refused) => {
                let text: String = refused.message.chars().take(300).collect();
                self.log_sometimes(
                    now,
                    out,
                    "refused",
                    format!("mon.{name} refuses this monitor: {text}"),
                );
                if refused.code == ErrorCode::NotPermitted as i32 {
                    // Removed, and the last to know.
                    self.shed(now, out);
                }
            }
            _ => {
                let text = format!("monitors do not take {}", packet.message.name());
                self.refuse(&from, &packet, ErrorCode::NotSupported, &text, out);
            }
        }
    }

    fn receive_raft(
        &mut self,
        now: Instant,
        name: &str,
        raft_id: u64,
        raft: &MonRaft,
        out: Out<'_>,
    ) {
        let mut message = match RaftMessage::decode(&raft.message[..]) {
            Ok(message) => message,
            Err(error) => {
                let text = format!("a Raft message of mon.{name} does not decode: {error}");
                return self.log_sometimes(now, out, "raft", text);
            }
        };
        if !self.admits_raft(raft_id, &mut message) {
            return;
        }
        self.note_monitor_ahead(name, &message);
        let result = if quorum::is_checkpoint(&message) {
            let index =
                message.snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map_or(0, |m| m.index);
            if self.quorum.wants_checkpoint(index) {
                match self.checkpoints.message(raft_id, message) {
                    Some((message, state)) => {
                        return self.take_checkpoint(now, name, raft_id, message, state, out);
                    }
                    None => Ok(()),
                }
            } else {
                // Old news: raft-rs answers with how far we are and does not look at the state.
                self.quorum.receive(raft_id, message)
            }
        } else {
            if quorum::is_heartbeat_response(&message) && message.from == raft_id {
                self.responded.insert(name.into(), now);
            }
            if quorum::is_append_response(&message) {
                self.checkpoints.answered(raft_id);
            }
            self.quorum.receive(raft_id, message)
        };
        if let Err(reason) = result {
            self.log_sometimes(
                now,
                out,
                "raft",
                format!("dropped a Raft message of mon.{name}: {reason}"),
            );
        }
    }

    fn receive_piece(
        &mut self,
        now: Instant,
        name: &str,
        raft_id: u64,
        piece: MonCheckpoint,
        out: Out<'_>,
    ) {
        if let Some((message, state)) = self.checkpoints.piece(raft_id, piece) {
            self.take_checkpoint(now, name, raft_id, message, state, out);
        }
    }

    fn take_checkpoint(
        &mut self,
        now: Instant,
        name: &str,
        raft_id: u64,
        message: RaftMessage,
        state: Bytes,
        out: Out<'_>,
    ) {
        // Raft takes a checkpoint for good: it must be sound before.
        let result = match Service::decode(state.clone()) {
            Ok(service) if service.fsid() != self.config.fsid => Err(format!(
                "it is of cluster {}",
                service.fsid().chars().take(64).collect::<String>()
            )),
            Ok(service)
                if service.monmap.mons.get(&self.config.name).map(|m| m.raft_id)
                    != Some(self.quorum.id()) =>
            {
                Err("its monmap does not have this monitor".into())
            }
            Ok(service) if service.osdmap.level() > Level::NEWEST => {
                Err(service.osdmap.level().refusal(&self.me, Level::NEWEST, "it"))
            }
            Ok(_) => self.quorum.receive_checkpoint(raft_id, message, state),
            Err(reason) => Err(reason),
        };
        if let Err(reason) = result {
            self.log_sometimes(
                now,
                out,
                "checkpoint",
                format!("refused a checkpoint of mon.{name}: {reason}"),
            );
        }
    }

    // To the leader.

    /// Daemons' messages: handled if this monitor leads, else handed on. They are resent by whoever
    /// sent them.
    fn hand_to_leader(
        &mut self,
        now: Instant,
        from: &Peer,
        (packet, extensions): (Packet, &Extensions),
        out: Out<'_>,
    ) {
        if self.leader.is_some() {
            if self.hear_report(now, &from.entity, (&packet.message, extensions))
                && let Err(text) =
                    self.daemon_message(now, &from.entity, &packet.message, extensions)
            {
                self.refuse(from, &packet, ErrorCode::NotPermitted, &text, out);
            }
            return;
        }
        let leader = self.leader_name().filter(|name| *name != self.config.name);
        let Some(to) = leader.and_then(|name| self.mon_address(name)) else { return };
        let forward = MonForward {
            id: 0,
            first_issue: self.first_issue(&from.entity),
            entity: from.entity.to_string(),
            kind: u32::from(packet.message.kind()),
            body: packet.message.encode().into(),
        };
        let packet = self.packet(forward).request(packet.request).with(packet.data);
        out.push(MonEffect::Send { to, packet });
    }

    pub(super) fn first_issue(&self, entity: &EntityName) -> u64 {
        self.service.auth.first_issues.get(entity).copied().unwrap_or(0)
    }

    /// Whether another monitor has checked an entity's certificate against an earlier entity of this
    /// name, or none.
    pub(super) fn is_other_issue(&self, entity: &EntityName, first_issue: u64) -> bool {
        self.service.auth.contains(entity) && first_issue != self.first_issue(entity)
    }

    fn receive_forward(
        &mut self,
        now: Instant,
        name: &str,
        forward: MonForward,
        packet: Packet,
        out: Out<'_>,
    ) {
        let Ok(entity) = forward.entity.parse::<EntityName>() else { return };
        let kind = u16::try_from(forward.kind).unwrap_or(0);
        let Ok(message) = Message::decode(kind, &forward.body) else { return };
        if !nacre_extension::may_come(&message, entity.kind(), EntityKind::Mon) {
            return;
        }
        // The original sender counts, and a monitor of release 0.3.0 forwards without this check.
        let extensions = match nacre_extension::receive(
            &message,
            &packet.data,
            entity.kind(),
            EntityKind::Mon,
        ) {
            Ok(extensions) => extensions,
            Err(error) => {
                let text = format!("refused a message of {entity} through mon.{name}: {error}");
                self.log_sometimes(now, out, "forwarded extension", text);
                if let Message::Command(_) = message {
                    let refusal = error.refusal(&message);
                    let failure = Failure::new(refusal.code(), refusal.message);
                    self.answer_mon(name, forward.id, reply_of(Err(failure)), out);
                }
                return;
            }
        };
        // Whoever handed it over tries again: with us if we get to lead, else elsewhere.
        if self.leader.is_none() {
            return;
        }
        if self.is_other_issue(&entity, forward.first_issue) {
            return;
        }
        if let Message::Command(command) = message {
            let origin = Origin::Mon { name: name.into(), id: forward.id };
            self.lead_command(now, origin, entity, packet.request, &command, out);
        } else if self.hear_report(now, &entity, (&message, &extensions))
            && let Err(text) = self.daemon_message(now, &entity, &message, &extensions)
        {
            self.log_sometimes(now, out, &format!("daemon {entity}"), text);
        }
    }

    fn receive_forward_reply(&mut self, reply: MonForwardReply, out: Out<'_>) {
        let kind = u16::try_from(reply.kind).unwrap_or(0);
        if let Ok(Message::CommandReply(answer)) = Message::decode(kind, &reply.body) {
            self.answer(Origin::Local(reply.id), answer, out);
        }
    }

    pub(super) fn answer_mon(
        &mut self,
        name: &str,
        id: u64,
        reply: nacre_wire::messages::CommandReply,
        out: Out<'_>,
    ) {
        if let Some(to) = self.mon_address(name) {
            let message = Message::CommandReply(reply);
            let kind = u32::from(message.kind());
            let reply = MonForwardReply { id, kind, body: message.encode().into() };
            out.push(MonEffect::Send { to, packet: self.packet(reply) });
        }
    }

    /// At the leader. An error if the sender is not who the message speaks of.
    fn daemon_message(
        &mut self,
        now: Instant,
        entity: &EntityName,
        message: &Message,
        extensions: &Extensions,
    ) -> Result<(), String> {
        let slow = if buggify("mon: slow batch") { 20 } else { 1 };
        let wait = Duration::from_millis(self.config.batch.wait_ms) * slow;
        let full = self.leader.as_ref().is_some_and(|l| l.queued() >= self.config.batch.queued_max);
        let wall_ms = self.wall_ms(now);
        if !self.service.auth.contains(entity) {
            return Err(format!("{entity} {}", Phrase::UnknownEntity));
        }
        let is = |id: u32| {
            if *entity == EntityName::Osd(OsdId(id)) {
                return Ok(());
            }
            Err(format!("{entity} may not speak for osd.{id}"))
        };
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let work = match message {
            Message::OsdBoot(boot) => {
                is(boot.osd)?;
                Work::Boot(boot.clone())
            }
            Message::OsdAlive(alive) => {
                is(alive.osd)?;
                Work::Alive(alive.clone())
            }
            Message::OsdStopping(stopping) => {
                is(stopping.osd)?;
                Work::Stopping(stopping.clone())
            }
            Message::OsdPgTemp(wants) => {
                is(wants.osd)?;
                if wants.wants.len() > PG_TEMP_WANTS_MAX {
                    return Err(format!("{entity} asks for too many acting sets at once"));
                }
                Work::PgTemp(wants.clone())
            }
            Message::OsdStats(stats) => {
                is(stats.osd)?;
                let layouts = extensions.get().cloned().unwrap_or_default();
                leader.memory.stats(now, &self.service.osdmap, stats.clone(), layouts);
                self.note_osd_ahead(stats);
                return Ok(());
            }
            Message::OsdFailure(failure) => {
                is(failure.reporter)?;
                let map = &self.service.osdmap;
                let reporters =
                    mon_number(&self.service.config, &self.me, "mon_osd_min_down_reporters");
                let grace_ms = mon_number(&self.service.config, &self.me, "osd_heartbeat_grace_ms");
                let quiet = leader.memory.quiet_osds(now, Duration::from_millis(grace_ms));
                let verdict =
                    leader.memory.reports.report(now, map, reporters, grace_ms, &quiet, failure);
                let Some(verdict) = verdict else { return Ok(()) };
                if verdict.may_be_cut
                    && map.has(Feature::PartialPartitions)
                    && leader.memory.may_run(now, map, verdict.osd)
                {
                    return Ok(());
                }
                let up = map.osds().filter(|(_, info)| info.up).count() as u64;
                let known = map.osds().filter(|(_, info)| info.booted).count() as u64;
                let min_up = mon_number(&self.service.config, &self.me, "mon_osd_min_up_ratio");
                if (up - 1) * 1000 < min_up * known && up > 2 {
                    return Ok(());
                }
                leader.memory.reports.forget(verdict.osd);
                leader.memory.links.doubt(verdict.osd, verdict.instance);
                Work::Failed { osd: verdict.osd, instance: verdict.instance, why: verdict.why }
            }
            Message::ClusterLog(log) => Work::Log(log_lines(entity, log, wall_ms)),
            _ => return Err(format!("{entity} may not send that")),
        };
        if !full {
            leader.push(now, work, wait);
        }
        Ok(())
    }
}

/// A daemon's lines under its own name, with a stamp that is not in the future.
fn log_lines(entity: &EntityName, log: &ClusterLog, wall_ms: u64) -> Vec<LogLine> {
    let line = |line: &LogLine| LogLine {
        seq: 0,
        at_ms: line.at_ms.min(wall_ms),
        who: entity.to_string(),
        level: LogLevel::try_from(line.level).unwrap_or(LogLevel::Info) as i32,
        text: line.text.clone(),
    };
    log.lines.iter().take(LOG_LINES_MAX).map(line).collect()
}
