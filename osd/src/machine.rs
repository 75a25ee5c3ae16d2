//! The machine: takes events apart, hands them to PGs and helpers, and lets nothing wait without a
//! timer.

mod admin;
mod boot;
mod client;
mod device_latency;
mod disk_errors;
mod dispatch;
mod explain;
mod first_clients;
mod generation;
mod heartbeat;
mod held;
mod history;
mod links;
mod maps;
mod maps_keeper;
mod open;
mod parking;
mod pg_stats;
mod qos;
mod receive;
mod rejoin;
mod report;
mod rewriter;
mod seal;
mod shard_rows;
mod shards;
mod splits;
mod status;
mod sweep;

pub use open::OpenError;

use crate::pg::shared::Task;
use crate::pg::{OsdShared, Pg, PgContext, Requests, State};
use crate::stages::StageLog;
use crate::token::{PgPurpose, Purpose, Tokens};
use crate::{OsdConfig, OsdEffect, OsdEvent, Tunables};
use boot::{Birth, Phase};
use heartbeat::Heartbeat;
use maps_keeper::MapsKeeper;
use nacre_maps::{AuthMap, OsdMap};
use nacre_store::{ObjectStore, StoreError, StoreEvent};
use nacre_types::wording::Phrase;
use nacre_types::{Epoch, Instant, Machine, Outbox, PgId, Rng};
use nacre_wire::messages::{HostState, LogLevel};
use nacre_wire::{Address, Message, Packet, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Rounds of work that one step may cause in its own PGs before it lets others have a turn.
const ROUNDS_MAX: usize = 64;

/// One OSD.
pub struct Osd<S: ObjectStore> {
    pub(crate) core: Core<S>,
    pub(crate) pgs: BTreeMap<PgId, Pg>,
}

/// Everything of an OSD but its PGs.
pub(crate) struct Core<S> {
    pub config: OsdConfig,
    pub store: S,
    pub tokens: Tokens,
    pub rng: Rng,
    pub maps: MapsKeeper,
    pub auth: Option<AuthMap>,
    pub monmap_epoch: u64,
    pub device: device_latency::DeviceMeter,
    pub disk_errors: disk_errors::DiskErrors,
    pub host: Option<HostState>,
    pub boot_metadata: BTreeMap<String, String>,
    pub links: links::Links,
    pub reach: nacre_extension::Reach,
    /// What the probes have shown since the last statistics.
    pub probed: nacre_extension::LinkReport,
    /// As the daemon was started; the central configuration is laid over them.
    pub started_with: Tunables,
    pub config_epoch: Epoch,
    pub shared: OsdShared,
    pub requests: Requests,
    pub stages: StageLog,
    pub phase: Phase,
    pub birth: Birth,
    pub history: history::History,
    pub seal: seal::Seal,
    pub rewriter: rewriter::Rewriter,
    /// Shards of a removed pool are being deleted.
    pub is_sweeping: bool,
    /// The requests about shards that wait for index rows.
    pub cold_calls: shard_rows::ColdCalls,
    /// The bytes of shards that have not committed.
    pub shard_bytes: usize,
    pub shard_reads: usize,
    /// Came up in this step: PGs have to act on the map they have.
    pub just_up: bool,
    pub heartbeat: Heartbeat,
    /// Wall time minus monotonic time, in milliseconds.
    pub wall_offset: i64,
    pub last_step: Instant,
    /// Packets of epochs this OSD has not reached.
    pub held: held::Held,
    pub mon_session: Option<SessionId>,
    /// When a monitor last said anything.
    pub mon_heard: Instant,
    /// Since when the map gives this OSD's number to another disk.
    pub disowned: Option<Instant>,
    /// The phase of the last step, and since when it is that.
    pub phase_since: (Phase, Instant),
    /// The newest epoch each session was handed.
    pub pushed: BTreeMap<SessionId, Epoch>,
    pub timers: report::Timers,
    /// PGs whose deadlines may have changed in this step; some perhaps twice.
    pub touched: Vec<PgId>,
    /// Those of the step before.
    pub touched_last: Vec<PgId>,
    pub pg_timers: BTreeSet<(Instant, PgId)>,
    pub pg_timer_of: BTreeMap<u64, Instant>,
    /// What `open` had to say.
    pub pending: Vec<OsdEffect>,
}

impl<S: ObjectStore> Core<S> {
    /// Something happened to the PG: its deadlines are looked at when the step ends.
    pub(crate) fn touch(&mut self, pg: PgId) {
        if self.touched.last() != Some(&pg) {
            self.touched.push(pg);
        }
    }

    /// What a PG sees of this OSD in a step, with the current map.
    pub fn ctx<'a>(&'a mut self, now: Instant, out: &'a mut Outbox<OsdEffect>) -> PgContext<'a> {
        let map = self.maps.current().clone();
        self.ctx_at(now, out, map)
    }

    /// What a PG sees of this OSD with a given map: PGs are advanced one epoch at a time.
    pub fn ctx_at<'a>(
        &'a mut self,
        now: Instant,
        out: &'a mut Outbox<OsdEffect>,
        map: Arc<OsdMap>,
    ) -> PgContext<'a> {
        PgContext {
            now,
            wall_ms: (now.as_millis() as i64 + self.wall_offset).max(0) as u64,
            store_since: self.birth.epoch.unwrap_or(Epoch(u64::MAX)),
            map,
            auth: self.auth.as_ref(),
            pools_gone: &self.maps.gone,
            config: &self.config,
            store: &mut self.store,
            tokens: &mut self.tokens,
            rng: &mut self.rng,
            out,
            shared: &mut self.shared,
            requests: &mut self.requests,
            stages: &mut self.stages,
        }
    }

    /// A packet that carries this OSD's current epoch.
    pub fn packet(&self, message: impl Into<Message>) -> Packet {
        Packet::new(self.maps.epoch(), message)
    }

    /// Sends a message to whichever monitor the driver reaches. It may be lost.
    pub fn send_mon(&self, out: &mut Outbox<OsdEffect>, message: impl Into<Message>) {
        let packet = self.with_report(self.packet(message));
        out.push(OsdEffect::Send { to: Address::AnyMon, packet });
    }

    /// Has the driver write a line to the daemon's own log, not to the cluster log.
    pub fn log(&self, out: &mut Outbox<OsdEffect>, level: LogLevel, text: impl Into<String>) {
        out.push(OsdEffect::Log { level, text: text.into() });
    }
}

impl<S: ObjectStore> Machine for Osd<S> {
    type Event = OsdEvent;
    type Effect = OsdEffect;

    fn step(&mut self, now: Instant, mut event: OsdEvent, out: &mut Outbox<OsdEffect>) {
        if self.core.phase == Phase::Stopped {
            return self.step_stopped(now, event, out);
        }
        if !self.core.pending.is_empty() {
            self.core.pending.drain(..).for_each(|effect| out.push(effect));
        }
        let pause_ns: u128 = now.0.saturating_sub(self.core.last_step.0).into();
        if pause_ns > self.core.config.tunables.heartbeat_grace.as_nanos() / 2 {
            // Stalled ourselves: what others did meanwhile has not been read yet.
            self.core.heartbeat.forgive(now);
        }
        self.core.last_step = now;
        self.core.tokens.mark(now);
        match event {
            OsdEvent::Tick { wall_ms } => {
                self.core.wall_offset = wall_ms as i64 - now.as_millis() as i64;
                self.tick(now, out);
            }
            OsdEvent::Received { from, ref mut packet } => self.receive(now, from, packet, out),
            OsdEvent::SessionClosed(session) => self.session_closed(now, session, out),
            OsdEvent::PeerRefused { osd, address } => self.peer_refused(now, osd, &address, out),
            OsdEvent::Disk(done) => self.disk_done(now, done),
            OsdEvent::KvFlushed { token, result } => self.core.store.kv_flushed(token, result),
            OsdEvent::Gathered => {
                self.submit_to_disk(now, out);
                // The previous step has done all other work, unless the store has news now.
                let Some(event) = self.core.store.poll_event() else { return self.gather(out) };
                self.store_event(now, event, out);
            }
            OsdEvent::Stop => self.begin_stop(now, out),
        }
        self.work(now, out);
        self.keep_history(now, out);
        self.send_acks(now, out);
        self.send_leases(now, out);
        self.serve_requests(now, out);
        if self.core.phase_since.0 != self.core.phase {
            self.core.phase_since = (self.core.phase.clone(), now);
        }
        self.retime();
        self.advance_stop(now, out);
        self.gather(out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        if self.core.phase == Phase::Stopped {
            return self.core.seal.stop_deadline();
        }
        let pgs = self.core.pg_timers.first().map(|(at, _)| *at);
        Some(self.own_deadline().min(pgs.unwrap_or(Instant::MAX)))
    }

    /// What the last step left behind: PGs it did not touch are as they were.
    fn check(&self) {
        for pg in self.core.touched_last.iter().filter_map(|id| self.pgs.get(id)) {
            pg.check();
        }
        self.core.stages.check();
        self.core.shared.qos.check();
    }
}

impl<S: ObjectStore> Osd<S> {
    /// Passes the store its events, and ignores all others.
    fn drive_store(&mut self, now: Instant, event: OsdEvent, out: &mut Outbox<OsdEffect>) {
        match event {
            OsdEvent::Disk(done) => self.disk_done(now, done),
            OsdEvent::KvFlushed { token, result } => self.core.store.kv_flushed(token, result),
            OsdEvent::Gathered => self.submit_to_disk(now, out),
            _ => {}
        }
    }

    fn disk_done(&mut self, now: Instant, done: nacre_store::DiskDone) {
        if done.token == device_latency::PROBE_TOKEN {
            self.core.device.probe_completed(now, done.result.is_err());
        } else {
            self.core.device.completed(now, done.token);
            self.core.store.disk_done(done);
        }
        self.core.stages.journal.look(now, &self.core.store.stats());
    }

    fn submit_to_disk(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        while let Some(request) = self.core.store.poll_disk() {
            self.core.device.submitted(now, &request);
            out.push(OsdEffect::Disk(request));
        }
        self.core.stages.journal.look(now, &self.core.store.stats());
    }

    fn gather(&self, out: &mut Outbox<OsdEffect>) {
        if self.core.store.wants_disk() {
            out.push(OsdEffect::Gather);
        }
    }

    /// Runs a PG's part of an event.
    pub(crate) fn with_pg(
        &mut self,
        now: Instant,
        out: &mut Outbox<OsdEffect>,
        id: PgId,
        act: impl FnOnce(&mut Pg, &mut PgContext<'_>),
    ) {
        if let Some(pg) = self.pgs.get_mut(&id) {
            self.core.touch(id);
            act(pg, &mut self.core.ctx(now, out));
        }
    }

    /// Everything that follows from the event within this machine: ends of store requests, turns of
    /// PGs.
    fn work(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        for _ in 0..ROUNDS_MAX {
            let mut idle = true;
            while let Some(event) = self.core.store.poll_event() {
                idle = false;
                self.store_event(now, event, out);
            }
            if !self.core.shared.own_packets.is_empty() {
                idle = false;
                for packet in std::mem::take(&mut self.core.shared.own_packets) {
                    self.on_shard_packet(now, self.core.config.id, packet, out);
                }
            }
            if self.core.shared.throttle.has_waiters() {
                self.core.requests.kick.extend(self.core.shared.throttle.turns(now));
            }
            if self.core.shared.budget.deadline().is_some_and(|at| at <= now) {
                idle = false;
                for claim in self.core.shared.budget_turns(now) {
                    self.unit_turn(now, claim, out);
                }
            }
            while let Some(token) = self.core.store.poll_fetched() {
                idle = false;
                self.rows_fetched(now, token, out);
            }
            if !self.core.requests.kick.is_empty() {
                idle = false;
                for id in std::mem::take(&mut self.core.requests.kick) {
                    self.with_pg(now, out, id, |pg, ctx| pg.turn(ctx));
                }
            }
            while let Some(id) = self.core.requests.removed.pop_first() {
                self.pgs.remove(&id);
                self.core.shared.forget(id);
                self.core.touch(id);
                self.meet_again(now, id, out);
            }
            if self.core.shared.qos.has_work() {
                idle &= self.core.phase == Phase::Stopped || !self.run_qos(now, out);
            }
            if idle || self.core.phase == Phase::Stopped {
                break;
            }
        }
    }

    /// Lets a task ask the budget for its next unit.
    fn unit_turn(&mut self, now: Instant, (id, task): (PgId, Task), out: &mut Outbox<OsdEffect>) {
        match task {
            Task::Trim => self.with_pg(now, out, id, Pg::snap_trim_tick),
            Task::Removal => self.with_pg(now, out, id, Pg::continue_removal),
            Task::Scrub | Task::ShardScrub => self.with_pg(now, out, id, Pg::turn),
            Task::Sweep => self.sweep_shards(now, out),
            Task::Rewrite => self.rewrite_turn(now, out),
        }
    }

    fn rows_fetched(&mut self, now: Instant, token: u64, out: &mut Outbox<OsdEffect>) {
        match self.core.tokens.redeem(token) {
            Some(Purpose::UnitRows(claim)) => {
                self.core.shared.budget.resume(claim);
                self.unit_turn(now, claim, out);
                self.core.shared.budget.end_unclaimed(now, claim);
            }
            Some(Purpose::Rows(pg, what)) => {
                self.with_pg(now, out, pg, |pg, ctx| pg.on_rows(ctx, what))
            }
            Some(Purpose::Rewrite) => self.finish_window(now, out),
            Some(Purpose::ShardRows(number)) => self.on_shard_rows(now, number, out),
            _ => {}
        }
    }

    fn store_event(&mut self, now: Instant, event: StoreEvent, out: &mut Outbox<OsdEffect>) {
        match event {
            StoreEvent::Committed { token } => {
                let Some((purpose, latency)) = self.core.tokens.redeem_timed(token) else { return };
                if let Purpose::Pg { pg, interval, what } = purpose {
                    if matches!(what, PgPurpose::Write(_) | PgPurpose::Replica(_)) {
                        self.core.shared.perf.committed(latency);
                    }
                    self.core.history.has_written |= !matches!(what, PgPurpose::Scrub(_));
                    self.with_pg(now, out, pg, |pg, ctx| {
                        if pg.interval() == interval && !matches!(pg.state(), State::Reset) {
                            pg.on_committed(ctx, what);
                        }
                    });
                } else if let Purpose::Mark(mark) = purpose {
                    self.core.mark_is_durable(now, mark);
                } else if let Purpose::Shard(call) = &purpose {
                    self.core.history.has_written = true;
                    self.core.shard_bytes -= call.bytes;
                    self.reply_to_primary(now, call, Default::default(), out);
                } else if purpose == Purpose::Sweep {
                    self.on_swept(now, out);
                } else if purpose == Purpose::Rewrite {
                    self.end_rewrite_unit(now, out);
                } else if purpose == Purpose::Birth {
                    self.core.birth.is_durable = true;
                } else if purpose == Purpose::Probe {
                    self.core.device.probe_committed();
                }
            }
            StoreEvent::ReadDone { token, result } => {
                let purpose = self.core.tokens.redeem(token);
                if let Some(Purpose::Shard(call)) = &purpose {
                    self.on_shard_read(now, call, result, out);
                } else if purpose == Some(Purpose::Rewrite) {
                    self.on_rewrite_read(now, result, out);
                } else if let Some(Purpose::Pg { pg, interval, what }) = purpose {
                    self.with_pg(now, out, pg, |pg, ctx| {
                        if pg.interval() == interval && !matches!(pg.state(), State::Reset) {
                            pg.on_read(ctx, what, result);
                        }
                    });
                }
            }
            StoreEvent::Failed(error) => self.store_failed(&error, out),
        }
    }

    fn store_failed(&mut self, error: &StoreError, out: &mut Outbox<OsdEffect>) {
        self.stop_now(format!("{}: {error}", Phrase::StoreFailed), true, out);
    }

    /// The deadlines of PGs that were touched, anew.
    fn retime(&mut self) {
        let resend = self.core.config.tunables.resend_interval;
        let now = self.core.last_step;
        for &id in &self.core.touched {
            let deadline = self.pgs.get(&id).and_then(|pg| pg.next_deadline(resend, now));
            if deadline == self.core.pg_timer_of.get(&id.as_u64()).copied() {
                continue;
            }
            if let Some(old) = self.core.pg_timer_of.remove(&id.as_u64()) {
                self.core.pg_timers.remove(&(old, id));
            }
            if let Some(at) = deadline {
                self.core.pg_timer_of.insert(id.as_u64(), at);
                self.core.pg_timers.insert((at, id));
            }
        }
        std::mem::swap(&mut self.core.touched, &mut self.core.touched_last);
        self.core.touched.clear();
    }

    /// The current map.
    pub fn map(&self) -> &Arc<OsdMap> {
        self.core.maps.current()
    }

    /// This OSD's copy of a PG, in whatever state; `None` if it has none.
    pub fn pg(&self, id: PgId) -> Option<&Pg> {
        self.pgs.get(&id)
    }

    /// All PGs that this OSD has a copy of, strays too, in the order of their ids.
    pub fn pgs(&self) -> impl Iterator<Item = &Pg> {
        self.pgs.values()
    }

    /// The store, for those who look at it from outside the machine.
    pub fn store(&self) -> &S {
        &self.core.store
    }

    /// The settings in force, with the central configuration laid over those of the start.
    pub fn config(&self) -> &OsdConfig {
        &self.core.config
    }

    /// Memory that waiting requests and packets take, counted anew.
    pub fn waiting_bytes(&self) -> u64 {
        self.pgs.values().map(Pg::queued_bytes).sum::<u64>() + self.core.held.bytes()
    }

    /// Whether the map shows this run of it as up.
    pub fn is_up(&self) -> bool {
        self.core.phase == Phase::Up
    }

    /// Whether the entity is a monitor that has not been removed.
    pub fn is_monitor(&self, entity: &nacre_types::EntityName) -> bool {
        matches!(entity, nacre_types::EntityName::Mon(_))
            && self.core.auth.as_ref().is_some_and(|auth| auth.contains(entity))
    }
}
