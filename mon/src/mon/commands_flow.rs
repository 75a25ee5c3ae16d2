//! A command's way: taken in at any monitor, handed to the leader, done there once, answered where
//! it came in.

use super::{Mon, Out, SILENT_AFTER};
use crate::commands::{
    self, COMMAND_BYTES_MAX, Context, Failure, Order, Parsed, Reply, disk_keys, reply_of, rotation,
};
use crate::event::MonEffect;
use crate::forward::Outstanding;
use crate::leader::{CommandWork, Memory, Origin, Work};
use nacre_admin::auth::GetOrCreate;
use nacre_admin::host::Join;
use nacre_admin::table::LaterChange;
use nacre_admin::{Change, Question};
use nacre_extension::Extensions;
use nacre_history::Verdict;
use nacre_types::{EntityName, Instant, RequestId};
use nacre_wire::messages::{Command, CommandReply, MonForward};
use nacre_wire::{Address, ErrorCode, Message, Packet, Peer};
use std::time::Duration;

/// Commands waiting for a certificate.
const SIGNING_MAX: usize = 100;

impl Mon {
    pub(super) fn receive_command(
        &mut self,
        now: Instant,
        from: &Peer,
        (packet, extensions): (Packet, &Extensions),
        out: Out<'_>,
    ) {
        let Message::Command(command) = packet.message else { return };
        let refuse = |mon: &Mon, code, text: String, out: Out<'_>| {
            let reply = mon.packet(reply_of(Err(Failure::new(code, text)))).request(packet.request);
            out.push(MonEffect::Send { to: Address::Session(from.session), packet: reply });
        };
        let length = command.json.len() + command.input.len();
        if length > COMMAND_BYTES_MAX {
            let text = format!(
                "a command has at most {COMMAND_BYTES_MAX} bytes with its input, this one {length}"
            );
            return refuse(self, ErrorCode::TooLarge, text, out);
        }
        if self.forward.len() >= self.config.commands.outstanding_max {
            let text = "this monitor has too many pending commands: try again later";
            return refuse(self, ErrorCode::TryAgain, text.into(), out);
        }
        // An OSD must not replace its copy of the state with that of another history.
        let report = self.report_in(&from.entity, extensions);
        if report.is_some_and(|it| self.service.judge(from.entity.kind(), &it) != Verdict::Shared) {
            let text = "this monitor lacks changes that the sender has seen";
            return refuse(self, ErrorCode::TryAgain, text.into(), out);
        }
        let local = self.explain_here(now, from, &command);
        if let Some(reply) = local.or_else(|| self.stale_read(now, from, &command)) {
            let packet = self.packet(reply).request(packet.request);
            return out.push(MonEffect::Send { to: Address::Session(from.session), packet });
        }
        let deadline = now + Duration::from_millis(self.config.commands.timeout_ms);
        let entity = (from.entity.to_string(), self.first_issue(&from.entity));
        if !self.forward.add(from.session, entity, packet.request, command, deadline) {
            let text = format!(
                "{} has too many pending commands at this monitor: try again later",
                from.entity
            );
            refuse(self, ErrorCode::TryAgain, text, out);
        }
    }

    /// What this monitor alone knows of why something is stuck needs no quorum, and no time.
    fn explain_here(&self, now: Instant, from: &Peer, command: &Command) -> Option<CommandReply> {
        if !command.json.contains("\"explain\"") {
            return None;
        }
        let Ok(Parsed::Question(question)) = commands::parse(command) else { return None };
        let Question::Explain(asked) = &question else { return None };
        if !asked.local || !self.service.auth.contains(&from.entity) {
            return None;
        }
        if let Err(failure) = commands::permit_question(&self.service, &from.entity, &question) {
            return Some(reply_of(Err(failure)));
        }
        let empty = Memory::new(now);
        let context = Context {
            now,
            wall_ms: self.wall_ms(now),
            memory: self.leader.as_ref().map_or(&empty, |leader| &leader.memory),
            quorum: self.quorum_view(now),
            version: &self.config.version,
            entity: &from.entity,
            cert_pem: None,
        };
        let led_ms = now.since(self.led_at).as_millis() as u64;
        let told = crate::explain::here(&self.service, &context, &self.signs, led_ms, asked);
        Some(reply_of(Reply::of(&told)))
    }

    /// With a leader, a `stale-read` takes its turn like any other question.
    fn stale_read(&self, now: Instant, from: &Peer, command: &Command) -> Option<CommandReply> {
        let is_local = self.leader_name().is_none()
            && command.json.contains("\"stale-read\"")
            && matches!(commands::parse(command), Ok(Parsed::Question(Question::StaleRead(_))));
        is_local.then(|| self.old_answer(now, from.entity.clone(), command))?.map(reply_of)
    }

    /// Gives what is outstanding to whoever leads.
    pub(super) fn hand_over_commands(&mut self, now: Instant, out: Out<'_>) {
        if self.forward.len() == 0 {
            return;
        }
        let local = self.leader.is_some();
        let leader = self.leader_name().filter(|name| *name != self.config.name).map(String::from);
        let to = leader.and_then(|name| self.mon_address(&name));
        if !local && to.is_none() {
            return;
        }
        for id in self.forward.due(now, self.quorum.term(), local) {
            let Some(command) = self.forward.get(id).cloned() else { continue };
            let Ok(entity) = command.entity.parse::<EntityName>() else { continue };
            if self.service.auth.contains(&entity)
                && command.first_issue != self.first_issue(&entity)
            {
                // The entity was created meanwhile. A new connection has its certificate checked.
                self.forward.session_closed(command.session);
                self.sessions.closed(command.session);
                out.push(MonEffect::CloseSession(command.session));
            } else if local {
                self.lead_command(
                    now,
                    Origin::Local(id),
                    entity,
                    command.request,
                    &command.command,
                    out,
                );
            } else if let Some(to) = &to {
                let message = Message::Command(command.command);
                let kind = u32::from(message.kind());
                let first_issue = command.first_issue;
                let forward = MonForward {
                    id,
                    first_issue,
                    entity: command.entity,
                    kind,
                    body: message.encode().into(),
                };
                let packet = self.packet(forward).request(command.request);
                out.push(MonEffect::Send { to: to.clone(), packet });
            }
        }
    }

    /// At the leader: checks a command and queues it, unless its answer is known or it is on its
    /// way already.
    pub(super) fn lead_command(
        &mut self,
        now: Instant,
        origin: Origin,
        entity: EntityName,
        request: RequestId,
        command: &Command,
        out: Out<'_>,
    ) {
        let text = entity.to_string();
        if let Some(reply) = self.service.answer(&text, request).cloned() {
            return self.answer(origin, reply, out);
        }
        if self.reseed.next.is_some() {
            return;
        }
        if let Some(reply) = self.history_command(now, (&entity, request), command, out) {
            return self.answer(origin, reply, out);
        }
        let Some(leader) = &mut self.leader else { return };
        if leader.adopt(&entity, request, &origin) {
            return;
        }
        let given = commands::parse(command).and_then(|given| {
            // Whether a question may be asked is looked at when it is answered, with proof that
            // this monitor leads.
            if let Parsed::Order(order) = &given {
                commands::permit_change(&self.service, &entity, order)?;
            }
            Ok(given)
        });
        let given = match given {
            Ok(given) => given,
            Err(failure) => return self.answer(origin, reply_of(Err(failure)), out),
        };
        if leader.queued() >= self.config.batch.queued_max {
            let failure =
                Failure::new(ErrorCode::TryAgain, "the monitors are overloaded: try again later");
            return self.answer(origin, reply_of(Err(failure)), out);
        }
        let order = match given {
            Parsed::Question(question) => {
                return self.queue_read(
                    origin,
                    entity,
                    request,
                    commands::Query::Released(question),
                );
            }
            Parsed::LaterQuestion(question) => {
                return self.queue_read(origin, entity, request, commands::Query::Later(question));
            }
            Parsed::Order(order) => order,
        };
        if let Some(failure) = self.refusal_of_changes() {
            return self.answer(origin, reply_of(Err(failure)), out);
        }
        // Not as the batch's answer, which a repeated command would get again.
        if matches!(order.released(), Some(Change::UpgradeFinish(_)))
            && let Err(failure) = self.prepare_finish(now, out)
        {
            return self.answer(origin, reply_of(Err(failure)), out);
        }
        let Some(leader) = &mut self.leader else { return };
        let to_sign = order.released().and_then(|order| match order {
            Change::AuthGetOrCreate(GetOrCreate { entity, csr: Some(csr), .. })
            | Change::HostJoin(Join { entity, csr: Some(csr), .. }) => {
                Some((entity.0.clone(), csr.clone()))
            }
            Change::AuthRenew(order) => Some((entity.clone(), order.csr.clone())),
            Change::S3Certify(order) => Some((entity.clone(), order.csr.clone())),
            _ => None,
        });
        let to_sign = to_sign.or_else(|| match &order {
            Order::Later(LaterChange::RotateCa(order)) => Some((entity.clone(), order.csr.clone())),
            Order::Later(LaterChange::BindDisk(order)) => {
                Some((disk_keys::unlocker_of(&self.service, &entity)?, order.csr.clone()))
            }
            _ => None,
        });
        let input = command.input.clone();
        let work = CommandWork {
            origin,
            entity,
            request,
            order,
            input,
            cert_pem: None,
            issue_number: None,
        };
        match to_sign {
            Some((entity, csr)) => self.sign(work, entity, csr, out),
            None if work.order.takes_monitor_away() => leader.removals.push((now, work)),
            None => {
                // A mount or a snapshot waits for several of these in a row.
                let is_urgent = ["fs subvolume ", "fs tree ", "audit report"]
                    .iter()
                    .any(|words| work.order.rules().words.starts_with(words));
                let wait_ms = if is_urgent { 0 } else { self.config.batch.wait_ms };
                let wait = Duration::from_millis(wait_ms);
                leader.push(now, Work::Command(Box::new(work)), wait);
            }
        }
    }

    fn sign(&mut self, work: CommandWork, entity: EntityName, csr_pem: String, out: Out<'_>) {
        let Some(leader) = &mut self.leader else { return };
        if leader.signing.len() >= SIGNING_MAX {
            let failure = Failure::new(
                ErrorCode::TryAgain,
                "too many certificates are being signed: try again later",
            );
            return self.answer(work.origin, reply_of(Err(failure)), out);
        }
        self.next_sign += 1;
        let (ca_cert_pem, ca_key_pem) = match (&work.order, self.service.authority()) {
            (Order::Later(LaterChange::RotateCa(order)), _) => {
                rotation::with_new_ca(&self.service, order)
            }
            (_, (certificates, keys)) => (certificates.into(), keys.into()),
        };
        if let Some(Change::S3Certify(order)) = work.order.released() {
            out.push(MonEffect::SignServer {
                token: self.next_sign,
                names: order.names.clone(),
                csr_pem,
                ca_key_pem,
                ca_cert_pem,
            });
            return leader.signing.push((self.next_sign, work));
        }
        let issue_number = match work.order.released() {
            // The lowest number that is valid: if the entity is being created anew, it is revoked.
            Some(Change::AuthRenew(_)) => {
                self.service.auth.first_issues.get(&entity).copied().unwrap_or(0)
            }
            _ => self.service.issue_number(),
        };
        leader
            .signing
            .push((self.next_sign, CommandWork { issue_number: Some(issue_number), ..work }));
        out.push(MonEffect::Sign {
            token: self.next_sign,
            entity,
            csr_pem,
            ca_key_pem,
            ca_cert_pem,
            issue_number,
        });
    }

    pub(super) fn signed(
        &mut self,
        now: Instant,
        token: u64,
        result: Result<String, String>,
        out: Out<'_>,
    ) {
        let wait = Duration::from_millis(self.config.batch.wait_ms);
        let Some(leader) = &mut self.leader else { return };
        let Some(at) = leader.signing.iter().position(|(known, _)| *known == token) else { return };
        let (_, mut work) = leader.signing.remove(at);
        match result {
            Ok(cert_pem) => {
                work.cert_pem = Some(cert_pem);
                leader.push(now, Work::Command(Box::new(work)), wait);
            }
            Err(reason) => {
                let failure =
                    Failure::invalid(format!("the signing request cannot be signed: {reason}"));
                self.answer(work.origin, reply_of(Err(failure)), out);
            }
        }
    }

    /// Answers what has waited too long, saying what is wrong.
    pub(super) fn expire_commands(&mut self, now: Instant, out: Out<'_>) {
        for command in self.forward.expired(now) {
            let reply = self.too_late(now, &command);
            let packet = self.packet(reply).request(command.request);
            out.push(MonEffect::Send { to: Address::Session(command.session), packet });
        }
    }

    /// A reading command without quorum still gets what this monitor knows, marked as old.
    fn old_answer(
        &self,
        now: Instant,
        entity: EntityName,
        command: &Command,
    ) -> Option<Result<Reply, Failure>> {
        let Ok(Parsed::Question(question)) = commands::parse(command) else {
            return None;
        };
        commands::permit_question(&self.service, &entity, &question).ok()?;
        let memory = Memory::new(now);
        let context = Context {
            now,
            wall_ms: self.wall_ms(now),
            memory: &memory,
            quorum: self.quorum_view(now),
            version: &self.config.version,
            entity: &entity,
            cert_pem: None,
        };
        Some(commands::look(&self.service, &context, &question))
    }

    fn too_late(&self, now: Instant, command: &Outstanding) -> CommandReply {
        let led_lately = now.since(self.led_at) < Duration::from_secs(1);
        let view = self.quorum_view(now);
        let seconds = self.config.commands.timeout_ms as f64 / 1000.0;
        let failure = if led_lately {
            let leader = view.leader.unwrap_or_default();
            let text = format!(
                "mon.{leader} leads but did not finish within {seconds} s; the command may still take effect: check before you repeat it"
            );
            Failure::new(ErrorCode::TimedOut, text)
        } else {
            let mons = self.service.monmap.mons.len();
            let names: Vec<String> = view.silent.iter().map(|name| format!("mon.{name}")).collect();
            let who = match names.len() {
                0 => {
                    format!("all of them were heard within {} s: try again", SILENT_AFTER.as_secs())
                }
                1 => format!("{} does not answer: start it or check its network", names[0]),
                _ => {
                    format!("{} do not answer: start them or check their network", names.join(", "))
                }
            };
            let mut text =
                format!("the {mons} monitors have no quorum (more than half is needed); {who}");
            if let Ok(entity) = command.entity.parse()
                && let Some(Ok(old)) = self.old_answer(now, entity, &command.command)
            {
                let old = reply_of(Ok(old));
                let age = now.since(self.led_at).as_secs();
                text.push_str(&format!("; mon.{} has had no leader for {age} s", self.config.name));
                return CommandReply { code: ErrorCode::NoQuorum as i32, message: text, ..old };
            }
            Failure::new(ErrorCode::NoQuorum, text)
        };
        reply_of(Err(failure))
    }
}
