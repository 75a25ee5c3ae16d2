//! What only the leading monitor does: gather changes into batches, propose one at a time, answer
//! when it is applied; judge failure reports; keep what OSDs report; look after the cluster.
//!
//! ```text
//!  messages, commands -> queue --(25 ms)--> Draft -> Batch --Raft--> applied -> answers
//!                          ^                  (one in flight)          |
//!                          +------------- what was left, or was lost --+
//! ```
//!
//! Everything here is memory of one leadership: a new leader starts empty and hears all of it
//! again.

mod background;
mod failure;
mod fullness;
mod isolation;
mod links;
mod mds_reports;
pub(crate) mod mds_work;
mod memory;
pub(crate) mod osd_work;
pub(crate) mod rejoin;
mod s3_reports;
pub(crate) mod slow_disks;
pub(crate) mod slow_links;
mod system_disks;
mod upkeep;
pub(crate) mod witnesses;

pub(crate) use background::Background;
pub use background::PlanningJob;
pub(crate) use memory::{BootAsked, Memory, PgReport, PoolUse, STALE_AFTER, has_peered};

use crate::balancer::Balancer;
use crate::commands::{self, Context, Failure, Order};
use crate::draft::Draft;
use crate::log_lines::Audited;
use crate::service::{AUDIT, Batch, Service};
use crate::survivor::Decision;
use background::{Finished, Remainder, Running};
use bytes::Bytes;
use nacre_admin::Change;
use nacre_admin::fs::Beacon;
use nacre_history::Mark;
use nacre_maps::OsdMap;
use nacre_types::{EntityName, Instant, OsdId, RequestId};
use nacre_wire::messages::{CommandReply, LogLine, OsdAlive, OsdBoot, OsdPgTemp, OsdStopping};
use raft::eraftpb::ConfChangeType;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Changes in one batch.
const BATCH_WORK_MAX: usize = 2_000;
/// Bulk input in one batch.
const BATCH_INPUT_BYTES_MAX: usize = 4 << 20;
/// How often a leader that may change nothing checks whether that is still so.
const HOLD_PERIOD: Duration = Duration::from_millis(100);
/// While there is a mute, all health checks run this often.
const MUTE_REVIEW_PERIOD: Duration = Duration::from_secs(1);

/// Where an answer goes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// A command that came to this monitor, by its number in `Forward`.
    Local(u64),
    /// One handed over by another monitor, by its number there.
    Mon { name: String, id: u64 },
}

/// A command that changes the state.
#[derive(Clone)]
pub(crate) struct CommandWork {
    pub origin: Origin,
    pub entity: EntityName,
    pub request: RequestId,
    pub order: Order,
    /// Bulk that came along.
    pub input: Bytes,
    /// A certificate made for it.
    pub cert_pem: Option<String>,
    /// The number in that certificate.
    pub issue_number: Option<u64>,
}

impl CommandWork {
    /// What the cluster log says of it.
    fn audit(&self) -> String {
        let mut said: String = self.order.describe().chars().take(1_000).collect();
        if !self.input.is_empty() {
            said.push_str(&format!(" with {} bytes of input", self.input.len()));
        }
        Audited::line(&self.entity, self.order.rules().words, &said)
    }
}

/// One thing that wants to change the state.
#[derive(Clone)]
pub(crate) enum Work {
    Boot(OsdBoot),
    Alive(OsdAlive),
    Stopping(OsdStopping),
    PgTemp(OsdPgTemp),
    /// Reported by peers.
    Failed {
        osd: OsdId,
        instance: u64,
        why: String,
    },
    Log(Vec<LogLine>),
    /// A metadata server has come, goes, or could take what nobody serves.
    Servers,
    /// Let a monitor vote that has caught up.
    Promote(u64),
    /// The monitor of that Raft ID has this address now.
    Move(u64, String),
    /// An operator goes on with the current history, without what these OSDs have lost.
    Accept(Decision, Vec<(OsdId, Mark)>),
    /// An OSD wants to leave the discarded history that has this osdmap.
    Rejoin(OsdId, Arc<OsdMap>),
    Command(Box<CommandWork>),
}

impl Work {
    fn input_bytes(&self) -> usize {
        match self {
            Work::Command(command)
                if matches!(command.order.released(), Some(Change::CrashPost(_))) =>
            {
                nacre_admin::crash::REPORT_BYTES_MAX
            }
            Work::Command(command) => command.input.len(),
            Work::Log(lines) => lines.iter().map(|line| line.text.len()).sum(),
            _ => 0,
        }
    }
}

struct InFlight {
    /// The version of the state that it was written for.
    base: u64,
    nonce: u64,
    /// Log index by which it is in, or lost.
    index: u64,
    work: Vec<Work>,
    answers: Vec<(Origin, CommandReply)>,
    /// To be taken up again after it, such as the boot of an OSD that first had to go down.
    again: Vec<Work>,
    settling: Settling,
}

/// A change of the members is done when most of them will know of it after a restart: when they
/// have made an entry after it durable, and with that how far entries were committed. Until then
/// nobody may take a removed one away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Settling {
    /// It changes no members.
    No,
    /// It has not been applied.
    Before,
    /// It has; the entry after it is not in the log.
    Applied,
    /// That has this index.
    At(u64),
}

/// A read waiting for the proof that this monitor still leads.
pub(crate) struct ReadWork {
    /// Round of proof it needs.
    pub round: u64,
    pub origin: Origin,
    pub entity: EntityName,
    pub request: RequestId,
    pub question: commands::Query,
}

pub(crate) struct Leader {
    pub memory: Memory,
    balancer: Balancer,
    pub background: Option<Background>,
    /// The job that finishes the batch in flight, and then its result.
    job: Option<Running<Finished>>,
    finished: Option<Finished>,
    long_read: Option<(ReadWork, Running<CommandReply>)>,
    queue: VecDeque<Work>,
    batch_at: Option<Instant>,
    in_flight: Option<InFlight>,
    nonce: u64,
    next_upkeep: Instant,
    /// It gave way to a command that runs alone, and comes before the next such command.
    upkeep_is_deferred: bool,
    next_mute_review: Instant,
    pub reads: VecDeque<ReadWork>,
    /// The round asked for, if its proof is out: round, when asked, index to reach once proven.
    pub proof: Option<(u64, Instant, Option<u64>)>,
    pub read_rounds: u64,
    /// Commands waiting for a certificate.
    pub signing: Vec<(u64, CommandWork)>,
    /// `mon rm` commands that wait for news of the other monitors, with their arrival times.
    pub removals: Vec<(Instant, CommandWork)>,
}

/// A batch to propose.
pub(crate) struct Proposal {
    pub batch: Batch,
    pub change: Option<(ConfChangeType, u64)>,
}

impl Leader {
    /// A leadership that begins now. Term and Raft number set its batches' nonces apart.
    pub fn new(now: Instant, term: u64, raft_id: u64) -> Leader {
        Leader {
            memory: Memory::new(now),
            balancer: Balancer::new(now),
            background: None,
            job: None,
            finished: None,
            long_read: None,
            queue: VecDeque::new(),
            batch_at: None,
            in_flight: None,
            // Unlike any other leadership's.
            nonce: (term << 32) ^ (raft_id << 24),
            next_upkeep: now + Duration::from_millis(500),
            upkeep_is_deferred: false,
            next_mute_review: now,
            reads: VecDeque::new(),
            proof: None,
            read_rounds: 0,
            signing: Vec::new(),
            removals: Vec::new(),
        }
    }

    /// How many changes wait, those of the batch in flight included.
    pub fn queued(&self) -> usize {
        self.queue.len()
            + self.removals.len()
            + self.in_flight.as_ref().map_or(0, |flight| flight.work.len())
    }

    /// Queues a change. The next batch is due after `wait`, unless its time is set already.
    pub fn push(&mut self, now: Instant, work: Work, wait: Duration) {
        self.queue.push_back(work);
        self.batch_at.get_or_insert(now + wait);
    }

    /// Whether `next_batch` would write one.
    pub fn batch_is_due(&self, now: Instant) -> bool {
        let due = self.batch_at.is_some_and(|at| at <= now) && !self.queue.is_empty();
        let witnesses = &self.memory.witnesses;
        let due =
            due || witnesses.has_suspects() || witnesses.marks_due.is_some_and(|at| at <= now);
        self.finished.is_some() || (self.in_flight.is_none() && (due || self.next_upkeep <= now))
    }

    /// When the next batch is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.batch_at.filter(|_| self.in_flight.is_none() && !self.queue.is_empty())
    }

    /// Gives a command that is resent its new origin, if it is here already.
    pub fn adopt(&mut self, entity: &EntityName, request: RequestId, origin: &Origin) -> bool {
        if request == RequestId::default() {
            return false;
        }
        if let Some(flight) = &mut self.in_flight {
            for (at, work) in
                flight.work.iter().filter(|w| matches!(w, Work::Command(_))).enumerate()
            {
                if let Work::Command(command) = work
                    && (&command.entity, command.request) == (entity, request)
                {
                    if let Some(answer) = flight.answers.get_mut(at) {
                        answer.0 = origin.clone();
                    }
                    return true;
                }
            }
        }
        let queued = self.queue.iter_mut().filter_map(|work| match work {
            Work::Command(command) => Some(&mut **command),
            _ => None,
        });
        let changes = queued.chain(self.signing.iter_mut().map(|(_, command)| command));
        let changes = changes.chain(self.removals.iter_mut().map(|(_, command)| command));
        let changes =
            changes.map(|command| (&command.entity, command.request, &mut command.origin));
        let reads = self.reads.iter_mut().chain(self.long_read.as_mut().map(|(read, _)| read));
        let reads = reads.map(|read| (&read.entity, read.request, &mut read.origin));
        for (who, known, place) in changes.chain(reads) {
            if (who, known) == (entity, request) {
                *place = origin.clone();
                return true;
            }
        }
        false
    }

    /// Writes the next batch, if it is time and none is in flight.
    pub fn next_batch(&mut self, state: &Service, context: &Frame<'_>) -> Option<Proposal> {
        if !self.batch_is_due(context.now) {
            return None;
        }
        if self.finished.is_some() {
            return self.finish_job(state, context);
        }
        let mut upkeep = self.next_upkeep <= context.now;
        let has_hurried_marks = self.memory.witnesses.marks_due.take().is_some();
        let mut draft = Draft::new(state, context.wall_ms);
        let mut flight = InFlight {
            base: state.version,
            nonce: self.nonce,
            index: u64::MAX,
            work: Vec::new(),
            answers: Vec::new(),
            again: Vec::new(),
            settling: Settling::No,
        };
        if !self.memory.witnesses.review(&mut draft, context) {
            if state.timeline.is_halted() {
                self.queue.clear();
            }
            let proposal = self.seal(draft, context, flight);
            self.next_upkeep = context.now + HOLD_PERIOD;
            self.batch_at = Some(self.next_upkeep);
            return proposal;
        }
        let mut input_bytes = 0;
        while let Some(work) = self.queue.pop_front() {
            input_bytes += work.input_bytes();
            let full = flight.work.len() >= BATCH_WORK_MAX || input_bytes > BATCH_INPUT_BYTES_MAX;
            let is_long = self.is_long_command(&draft, &work);
            let runs_alone = is_long
                || matches!(&work, Work::Command(command) if crate::plans::runs_alone(state, &command.order));
            let waits = (draft.change.is_some() && changes_members(&work))
                || (runs_alone && (self.upkeep_is_deferred || !flight.work.is_empty()));
            if (full && !flight.work.is_empty()) || waits {
                self.queue.push_front(work);
                break;
            }
            if is_long && let Work::Command(command) = work {
                self.upkeep_is_deferred = upkeep;
                self.start_job(draft, context, flight, Remainder::Command(command));
                return None;
            }
            self.carry_out(&mut draft, context, &work, &mut flight);
            flight.work.push(work);
            if runs_alone {
                self.upkeep_is_deferred = std::mem::take(&mut upkeep);
                break;
            }
        }
        if upkeep {
            self.upkeep_is_deferred = false;
            self.next_upkeep = context.now + Duration::from_millis(500);
            upkeep::look_after(&mut draft, &mut self.memory, context);
        }
        if upkeep || has_hurried_marks || draft.changes_osdmap() {
            witnesses::record_marks(&mut draft, &mut self.memory, context.now);
        }
        if self.next_mute_review <= context.now {
            self.next_mute_review = context.now + MUTE_REVIEW_PERIOD;
            crate::health::mutes::review(
                &mut draft,
                &context.context(&self.memory, context.me, None),
            );
        }
        if let Some(task) = self.balancer.prepare(&mut draft, &self.memory, context.now, upkeep) {
            if self.is_large(&draft, 0) {
                self.start_job(draft, context, flight, Remainder::Plan(task));
                return None;
            }
            task.run(&mut draft, &self.memory, context.now);
        }
        self.seal(draft, context, flight)
    }

    /// Turns a complete draft into the batch in flight.
    fn seal(
        &mut self,
        draft: Draft<'_>,
        context: &Frame<'_>,
        mut flight: InFlight,
    ) -> Option<Proposal> {
        self.batch_at = (!self.queue.is_empty()).then_some(context.now);
        if draft.is_empty() {
            // Nothing to agree on: repeats of what is so already.
            nacre_types::dev_assert!(flight.answers.is_empty());
            for work in flight.again {
                self.push(context.now, work, Duration::ZERO);
            }
            return None;
        }
        self.nonce += 1;
        flight.nonce = self.nonce;
        let (change, changes_osdmap, epoch) = (draft.change, draft.changes_osdmap(), draft.epoch());
        let mut batch = draft.finish(flight.nonce);
        if changes_osdmap {
            for answer in &mut batch.answers {
                if let Some(reply) = answer.reply.as_mut().filter(|reply| reply.code == 0) {
                    reply.epoch = epoch.0;
                }
            }
            for (_, reply) in flight.answers.iter_mut().filter(|(_, reply)| reply.code == 0) {
                reply.epoch = epoch.0;
            }
        }
        flight.settling = if change.is_some() { Settling::Before } else { Settling::No };
        self.in_flight = Some(flight);
        Some(Proposal { batch, change })
    }

    /// The batch of the last `next_batch` is in Raft's log at `index`.
    pub fn proposed(&mut self, index: u64) {
        if let Some(flight) = &mut self.in_flight {
            flight.index = index;
        }
    }

    /// The batch in flight came to nothing: its work is taken up again.
    pub fn not_proposed(&mut self, now: Instant, wait: Duration) {
        if let Some(flight) = self.in_flight.take() {
            for work in flight.work.into_iter().rev() {
                self.queue.push_front(work);
            }
            self.batch_at = Some(now + wait);
        }
    }

    /// An entry was applied: the answers to give if it was the batch in flight.
    pub fn applied(
        &mut self,
        now: Instant,
        index: u64,
        nonce: Option<u64>,
    ) -> Vec<(Origin, CommandReply)> {
        let is_proposed = self.job.is_none() && self.finished.is_none();
        let Some(flight) = self.in_flight.as_mut().filter(|_| is_proposed) else {
            return Vec::new();
        };
        let done = match flight.settling {
            Settling::At(last) => index >= last,
            Settling::Applied => false,
            Settling::No => nonce == Some(flight.nonce),
            Settling::Before if nonce == Some(flight.nonce) => {
                flight.settling = Settling::Applied;
                false
            }
            Settling::Before => false,
        };
        if done {
            let Some(flight) = self.in_flight.take() else { return Vec::new() };
            for work in flight.again {
                self.push(now, work, Duration::ZERO);
            }
            return flight.answers;
        }
        let lost =
            matches!(flight.settling, Settling::No | Settling::Before) && flight.index <= index;
        if lost {
            self.not_proposed(now, Duration::ZERO);
        }
        Vec::new()
    }

    /// Whether a change of the members waits for an entry after it.
    pub fn is_unsettled(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|flight| flight.settling == Settling::Applied)
    }

    /// That entry has this index.
    pub fn settles_at(&mut self, index: u64) {
        if let Some(flight) = &mut self.in_flight {
            flight.settling = Settling::At(index);
        }
    }

    /// Lets a monitor vote that has caught up; once at a time.
    pub fn promote(&mut self, now: Instant, raft_id: u64) {
        if !self.has_work(|work| matches!(work, Work::Promote(_))) {
            self.push(now, Work::Promote(raft_id), Duration::ZERO);
        }
    }

    /// Whether such work is queued or in flight.
    fn has_work(&self, is_such: impl Fn(&Work) -> bool) -> bool {
        self.in_flight.iter().flat_map(|flight| &flight.work).chain(&self.queue).any(is_such)
    }

    pub fn is_accepting(&self) -> bool {
        self.has_work(|work| matches!(work, Work::Accept(..)))
    }

    pub fn prepare_rejoin(&mut self, now: Instant, osd: OsdId, theirs: Arc<OsdMap>) {
        if !self.has_work(|work| matches!(work, Work::Rejoin(id, _) if *id == osd)) {
            self.push(now, Work::Rejoin(osd, theirs), Duration::ZERO);
        }
    }

    /// Queues a monitor's new address, unless it is queued.
    pub fn move_monitor(&mut self, now: Instant, raft_id: u64, address: &str) {
        if !self.queue.iter().any(|work| matches!(work, Work::Move(id, _) if *id == raft_id)) {
            self.push(now, Work::Move(raft_id, address.into()), Duration::ZERO);
        }
    }

    /// Takes in a metadata server's beacon as it is answered; see [`mds_work`].
    pub fn hear(
        &mut self,
        now: Instant,
        state: &Service,
        entity: &EntityName,
        beacon: &Beacon,
        wait: Duration,
    ) -> Result<(), Failure> {
        let is_news = self.memory.servers.hear(now, state, entity, beacon)?;
        if is_news && !self.queue.iter().any(|work| matches!(work, Work::Servers)) {
            self.push(now, Work::Servers, wait);
        }
        Ok(())
    }

    /// Queues a line of level info for the cluster log, in the monitors' name.
    pub fn log(&mut self, now: Instant, wall_ms: u64, text: &str) {
        let level = nacre_wire::messages::LogLevel::Info as i32;
        let line = LogLine { seq: 0, at_ms: wall_ms, who: "mon".into(), level, text: text.into() };
        self.push(now, Work::Log(vec![line]), Duration::ZERO);
    }

    /// Whoever waits for an answer.
    pub fn origins(self) -> Vec<Origin> {
        let work =
            self.queue.into_iter().chain(self.in_flight.into_iter().flat_map(|flight| flight.work));
        let queued = work.filter_map(|work| match work {
            Work::Command(command) => Some(command.origin),
            _ => None,
        });
        let reads = self.reads.into_iter().chain(self.long_read.map(|(read, _)| read));
        let reads = reads.map(|read| read.origin);
        let queued = queued.chain(self.removals.into_iter().map(|(_, work)| work.origin));
        queued.chain(reads).chain(self.signing.into_iter().map(|(_, work)| work.origin)).collect()
    }

    fn carry_out(
        &mut self,
        draft: &mut Draft<'_>,
        frame: &Frame<'_>,
        work: &Work,
        flight: &mut InFlight,
    ) {
        match work {
            Work::Boot(boot) => {
                let refusal = slow_disks::refusal(draft, &mut self.memory, frame.now, boot)
                    .or_else(|| slow_links::refusal(draft, &mut self.memory, frame.now, boot))
                    .or_else(|| system_disks::refusal(draft, &self.memory, boot))
                    .or_else(|| links::refusal(draft, &mut self.memory, frame.now, boot));
                let booted = match refusal {
                    Some(why) => osd_work::Booted::Refused(why),
                    None => osd_work::boot(draft, boot),
                };
                if booted == osd_work::Booted::GoesDownFirst {
                    flight.again.push(work.clone());
                }
                let refused =
                    if let osd_work::Booted::Refused(why) = booted { Some(why) } else { None };
                let address = boot.address.chars().take(256).collect();
                let asked = BootAsked { at: frame.now, address, refused };
                self.memory.boots.insert(OsdId(boot.osd), asked);
            }
            Work::Alive(alive) => osd_work::alive(draft, alive),
            Work::Stopping(stopping) => osd_work::stopping(draft, stopping),
            Work::PgTemp(wants) => osd_work::pg_temp(draft, wants),
            Work::Failed { osd, instance, why } => osd_work::failed(draft, *osd, *instance, why),
            Work::Log(lines) => lines.iter().for_each(|line| draft.log_line(line.clone())),
            Work::Servers => mds_work::look_after(draft, &mut self.memory, frame.now),
            Work::Promote(raft_id) => osd_work::promote(draft, *raft_id),
            Work::Move(raft_id, address) => draft.move_monitor(*raft_id, address),
            Work::Accept(decision, restored) => {
                witnesses::give_up(draft, restored);
                decision.record(draft);
            }
            Work::Rejoin(osd, theirs) => {
                if rejoin::prepare(draft, *osd, theirs) {
                    flight.again.push(work.clone());
                }
            }
            Work::Command(command) => {
                let reply = run_command(draft, frame, &self.memory, command);
                flight.answers.push((command.origin.clone(), reply));
            }
        }
    }

    /// Panics unless each command of the batch in flight has its answer.
    pub fn check(&self) {
        if let Some(flight) = &self.in_flight {
            let commands =
                flight.work.iter().filter(|work| matches!(work, Work::Command(_))).count();
            assert_eq!(commands, flight.answers.len(), "every command has an answer");
        }
    }
}

fn run_command(
    draft: &mut Draft<'_>,
    frame: &Frame<'_>,
    memory: &Memory,
    command: &CommandWork,
) -> CommandReply {
    let cert_pem = command.cert_pem.as_deref();
    let context = frame.context(memory, &command.entity, cert_pem);
    let mark = draft.mark();
    draft.issue_number = command.issue_number.unwrap_or(draft.state.issue_number());
    let (sender, words) = (command.request.client, command.order.rules().words);
    let result = commands::fence::refuse_deposed(draft.state, &command.entity, sender, words)
        .and_then(|()| commands::change(draft, &context, &command.order, &command.input));
    if result.is_err() {
        draft.back_to(mark);
    } else if command.order.rules().audited {
        let text = command.audit();
        // What a client may do by itself, as often as it likes, pushes nothing out of
        // the audit.
        let caps = draft.state.auth.caps(&command.entity, "mon");
        let by_right = caps.is_some_and(|caps| caps.allow_anywhere(command.order.rules().access));
        let who = if by_right { AUDIT.into() } else { command.entity.to_string() };
        draft.log(nacre_wire::messages::LogLevel::Info, &who, text);
    }
    let reply = commands::reply_of(result);
    // The client repeats such a command under its ID, and would get a stored refusal for ever.
    let is_final = reply.code != nacre_wire::ErrorCode::TryAgain as i32;
    let request = if is_final { command.request } else { RequestId::default() };
    draft.answer(&command.entity.to_string(), request, reply.clone());
    reply
}

fn changes_members(work: &Work) -> bool {
    match work {
        Work::Promote(_) => true,
        Work::Command(command) => {
            matches!(command.order.released(), Some(Change::MonAdd(_) | Change::MonRm(_)))
        }
        _ => false,
    }
}

/// What the leader needs to know while it writes a batch.
pub(crate) struct Frame<'a> {
    pub now: Instant,
    pub wall_ms: u64,
    pub quorum: commands::QuorumView,
    pub version: &'a str,
    pub me: &'a EntityName,
}

impl<'a> Frame<'a> {
    /// What a command of `entity` sees beside the state; `cert_pem` is a certificate made for it.
    pub fn context(
        &'a self,
        memory: &'a Memory,
        entity: &'a EntityName,
        cert_pem: Option<&'a str>,
    ) -> Context<'a> {
        Context {
            now: self.now,
            wall_ms: self.wall_ms,
            memory,
            quorum: self.quorum.clone(),
            version: self.version,
            entity,
            cert_pem,
        }
    }
}
