//! The machine that serves one file system: requests, tasks and time go in; answers and tasks come
//! out.
//!
//! ```text
//!  request --execute--> changes --> the open batch --journal--> durable --> answers go out
//!     ^         |lacks something
//!     +--waits--+
//! ```
//!
//! An answer waits for the changes of others that it has read, for earlier answers to the same
//! client, and for its own changes unless it is an early one ([`early`]).

mod activity;
mod admin;
mod attach;
mod closing;
mod counting;
mod early;
mod evict;
mod grace;
mod holding;
mod inspect;
mod lineage;
mod loading;
mod losses;
mod margin;
mod naming;
mod problems;
mod purge;
mod quota_commands;
mod quotas;
mod requests;
mod reservations;
mod scrub;
mod settle;
mod size_recovery;
mod snapshots;
mod start;
mod takeover;
mod unknown_sizes;
mod write_behind;

pub use problems::Problems;

use crate::event::{Answer, Effect, Event, Task};
use crate::holds::Holds;
use crate::journal::{Batch, Journal, Segment};
use crate::place::{Place, key};
use crate::record::JournalRecord;
use crate::sessions::Session;
use crate::table::{Changed, Table};
use crate::view::Outcome;
use attach::Attaching;
use bytes::Bytes;
use nacre_admin::fs_tree::Layout;
use nacre_client::fs::locks::Locks;
use nacre_types::Level;
use nacre_types::mutant;
use nacre_types::{Epoch, Instant, Machine, Outbox};
use nacre_wire::messages::{FsReply, LogLevel};
use nacre_wire::{Message, SessionId};
use purge::Purging;
use settle::Settling;
use start::Starting;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Batches on their way to the journal at once: the second gathers while the first is written.
const BATCHES_MAX: usize = 2;
/// A batch of so many bytes does not wait for the one before.
const BATCH_BYTES: usize = 256 << 10;
/// With so many bytes in the open batch, changes wait: a batch has to fit a segment.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// How long a batch gathers changes while no answer waits for it.
const BATCH_AGE: Duration = Duration::from_millis(10);
/// How often leases, silence and settling are looked at.
const TICK: Duration = Duration::from_millis(100);

/// What one run of a server is told of the file system that it has to serve.
#[derive(Clone, Debug)]
pub struct Config {
    pub fs: u32,
    /// Which server of this file system this is, counted by the monitors.
    pub run: u64,
    /// Osdmap epoch that shuts out the servers before, and the clients that they evicted.
    pub fenced_in: Epoch,
    /// Random: names are spread in directories by it, if the file system is new.
    pub hash_key: [u8; 16],
    /// Metadata kept in memory.
    pub cache_bytes_max: usize,
}

/// Who waits: a session, and the number of its request.
type Request = (u64, u64);

/// What a request waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Wait {
    Load(Place),
    /// Others give an inode back.
    Inode(u64),
    /// Data past a file's end goes.
    Cut(u64),
    /// The size of an abandoned file is recovered.
    Size(u64),
    /// Changes that are not in the journal, or not in place yet, become fewer.
    Room,
    /// All clients of the server before this one are back, or have lost what they kept.
    Reclaim,
    /// All clients of the server before this one have reclaimed their locks, or are evicted.
    Locks,
    /// The snapshot that is being taken or removed is done.
    SnapshotJob,
    SnapshotRead(snapshots::Read),
    /// Fewer snapshots are being read.
    SnapshotReader,
    /// A queued change of this session is done.
    Queue(u64),
    /// The next tick, by which all delegations may have been released.
    Delegations,
}

/// What a task was for.
#[derive(Debug)]
enum Purpose {
    Start,
    Load(Place),
    Journal(u64),
    Save(Place),
    Head { obsolete: Vec<Segment>, level: Level },
    Forgotten,
    Purge(Purging),
    Cut(u64),
    Evict(u64),
    Scrub,
    FencePredecessor(u64, u64),
    RequireLevel,
    ReadStamps(u64),
    Snapshot,
    SnapshotRead(snapshots::Read),
}

/// A goodbye: the batch it waits for, the connection, the request.
type Farewell = (u64, SessionId, u64);

/// An object that is being read.
#[derive(Clone, Debug)]
struct Loading {
    /// The only rows that are wanted, if not all are.
    keys: Option<Vec<Bytes>>,
    /// Changes were put in place meanwhile, which may be in what is read or not.
    changed: bool,
    /// When whoever wants it began to look, on the table's clock.
    since: u64,
}

/// An answer or a recall that waits for a batch.
#[derive(Debug)]
struct Outgoing {
    session: u64,
    seq: u64,
    message: Message,
}

/// The machine of one file system, for one run of a server: it takes each `Event` and leaves
/// `Effect`s.
#[derive(Debug)]
pub struct Mds {
    config: Config,
    /// The name of the file system.
    name: String,
    /// The name of the pool whose caps decide who may mount.
    data_pool: String,
    now: Instant,
    /// Wall time when the machine's clock began, in nanoseconds.
    wall_base: i64,
    wall_ns: i64,
    speaks_until: Instant,
    /// When the server's last outage ended: it had no reply from the monitors, or did not run.
    available_since: Instant,
    is_full: bool,
    /// The format of the head.
    level: Level,
    /// The format of the head that is durable.
    head_level: Level,
    /// Present for a subvolume.
    layout: Option<Layout>,
    snapshots: snapshots::Snapshots,
    quotas: quotas::Quotas,
    starting: Option<Starting>,
    /// Until when what clients kept from the server before may count.
    reclaim_until: Instant,
    hash_key: [u8; 16],
    table: Table,
    journal: Journal,
    journals: Vec<JournalRecord>,
    open: Batch,
    open_bytes: usize,
    /// When the open batch got its first change.
    open_since: Instant,
    /// Batches that are being written, and whether they have arrived.
    writing: VecDeque<(u64, bool)>,
    durable: u64,
    outgoing: BTreeMap<u64, Vec<Outgoing>>,
    farewells: Vec<Farewell>,
    sessions: BTreeMap<u64, Session>,
    attaching: BTreeMap<u64, Attaching>,
    evictions: BTreeMap<u64, evict::Eviction>,
    graces: BTreeMap<u64, grace::Grace>,
    /// Sessions whose queued change has failed in this step, with the errno.
    failed_queues: BTreeMap<u64, u32>,
    /// The writer of each open file in the replayed journal, until all clients have reconnected.
    former_writers: BTreeMap<u64, u64>,
    losses: losses::Losses,
    sizes: size_recovery::SizeRecovery,
    unknown_sizes: unknown_sizes::UnknownSizes,
    /// Replies and log lines that wait for the paths of their files.
    naming: Vec<naming::Job>,
    inspections: Vec<inspect::Job>,
    activity: activity::RequestCounts,
    scrub: scrub::Scrubber,
    /// Rows of answers that have arrived: they go with the next batch.
    obsolete: Vec<Bytes>,
    margin: margin::Margin,
    connections: BTreeMap<SessionId, u64>,
    /// Connections of level 1 clients.
    old_connections: BTreeSet<SessionId>,
    holds: Holds,
    locks: Locks,
    waits: BTreeMap<Wait, Vec<Request>>,
    ready: VecDeque<Request>,
    loading: BTreeMap<Place, Loading>,
    /// The table's clock when this step began.
    step_began: u64,
    settling: Option<Settling>,
    /// When the growing table got its first change.
    growing_since: Option<Instant>,
    purges: purge::Purges,
    /// Files that a lost writer's data is being cut off.
    cutting: BTreeSet<u64>,
    /// Journal objects there are.
    segments: BTreeSet<Segment>,
    tasks: BTreeMap<u64, Purpose>,
    last_task: u64,
    /// Osdmap epoch that shuts out everybody who was evicted.
    epoch: Epoch,
}

impl Mds {
    /// A server that begins by reading what the one before has left.
    pub fn new(config: Config, now: Instant) -> Mds {
        Mds {
            name: config.fs.to_string(),
            data_pool: "DATA_POOL".into(),
            now,
            wall_base: 0,
            wall_ns: 0,
            speaks_until: now,
            available_since: now,
            is_full: false,
            level: Level::FIRST,
            head_level: Level::FIRST,
            layout: None,
            snapshots: snapshots::Snapshots::default(),
            quotas: quotas::Quotas::default(),
            starting: Some(Starting::default()),
            reclaim_until: now,
            hash_key: [0; 16],
            table: Table::default(),
            journal: Journal::begin(config.run),
            journals: Vec::new(),
            open: Batch::new(),
            open_bytes: 0,
            open_since: now,
            writing: VecDeque::new(),
            durable: 0,
            outgoing: BTreeMap::new(),
            farewells: Vec::new(),
            sessions: BTreeMap::new(),
            attaching: BTreeMap::new(),
            evictions: BTreeMap::new(),
            graces: BTreeMap::new(),
            failed_queues: BTreeMap::new(),
            former_writers: BTreeMap::new(),
            losses: losses::Losses::default(),
            sizes: size_recovery::SizeRecovery::default(),
            unknown_sizes: unknown_sizes::UnknownSizes::default(),
            naming: Vec::new(),
            inspections: Vec::new(),
            activity: activity::RequestCounts::default(),
            scrub: scrub::Scrubber::default(),
            obsolete: Vec::new(),
            margin: margin::Margin::default(),
            connections: BTreeMap::new(),
            old_connections: BTreeSet::new(),
            holds: Holds::of_run(config.run),
            locks: Locks::default(),
            waits: BTreeMap::new(),
            ready: VecDeque::new(),
            loading: BTreeMap::new(),
            step_began: 0,
            settling: None,
            growing_since: None,
            purges: purge::Purges::default(),
            cutting: BTreeSet::new(),
            segments: BTreeSet::new(),
            tasks: BTreeMap::new(),
            last_task: 0,
            epoch: config.fenced_in,
            config,
        }
    }

    /// Names the file system and its data pool, for messages.
    pub fn with_names(self, name: &str, data_pool: &str) -> Mds {
        Mds { name: name.into(), data_pool: data_pool.into(), ..self }
    }

    /// Whether it answers requests.
    pub fn is_active(&self) -> bool {
        self.starting.is_none()
    }

    /// Everybody who has it mounted: entity, place, inodes held.
    pub fn clients(&self) -> Vec<(String, String, usize)> {
        let client = |(id, session): (&u64, &Session)| {
            (session.entity.to_string(), session.place.clone(), self.holds.count(*id))
        };
        self.sessions.iter().map(client).collect()
    }

    pub(crate) fn cache(&self) -> &Table {
        &self.table
    }

    fn start_task(&mut self, purpose: Purpose, what: Task, out: &mut Outbox<Effect>) {
        self.last_task += 1;
        self.tasks.insert(self.last_task, purpose);
        out.push(Effect::Start { task: self.last_task, what });
    }

    fn done(&mut self, task: u64, result: Result<Answer, String>, out: &mut Outbox<Effect>) {
        let Some(purpose) = self.tasks.remove(&task) else { return };
        let answer = match (result, &purpose) {
            (result, &Purpose::FencePredecessor(id, client)) => {
                return self.predecessor_fenced(id, client, result);
            }
            (result, Purpose::RequireLevel) => return self.level_required(result.map(drop), out),
            (result, Purpose::Scrub) => return self.scrub_task_done(task, result, out),
            (result, &Purpose::ReadStamps(job)) => return self.stamps_read(job, result, out),
            (Ok(answer), _) => answer,
            // What cannot be read is lost for whoever wants it; all else goes on.
            (Err(why), Purpose::Load(place)) => {
                let text = format!("{} cannot be read: {why}", place.object_name());
                out.push(Effect::Log { level: LogLevel::Error, text });
                return self.damaged(*place, out);
            }
            // What is only to be tidied up stays, for the next server to try.
            (Err(why), Purpose::Forgotten | Purpose::Purge(_) | Purpose::Cut(_)) => {
                let text = format!("{purpose:?} failed, and is left for now: {why}");
                out.push(Effect::Log { level: LogLevel::Error, text });
                return match purpose {
                    Purpose::Purge(_) => self.purges.left(),
                    Purpose::Cut(ino) => self.not_cut(ino),
                    _ => {}
                };
            }
            (Err(why), &Purpose::Evict(session)) => return self.fence_refused(session, why, out),
            (Err(why), _) => return out.push(Effect::Stop(why)),
        };
        match (purpose, answer) {
            (Purpose::Start, answer) => self.go_on_starting(answer, out),
            (Purpose::Load(place), Answer::Rows(rows)) => self.loaded(place, rows, out),
            (Purpose::Journal(batch), _) => self.written(batch),
            (Purpose::Save(place), _) => self.saved(place, out),
            (Purpose::Head { obsolete, level }, _) => self.head_written(obsolete, level, out),
            (Purpose::Snapshot, answer) => self.snapshot_task_done(answer, out),
            (Purpose::SnapshotRead(read), answer) => self.snapshot_was_read(read, answer, out),
            (Purpose::Forgotten, _) => {}
            (Purpose::Purge(purging), _) => self.purged(purging),
            (Purpose::Cut(ino), _) => self.was_cut(ino, out),
            (Purpose::Evict(session), Answer::Epoch(epoch)) => self.fenced(session, epoch, out),
            (purpose, answer) => unreachable!("{purpose:?} is answered by {answer:?}"),
        }
    }

    /// The batch that is gathering changes.
    fn open_batch(&self) -> u64 {
        self.journal.last + 1
    }

    /// Takes a request's changes: everybody sees them from now on, and they become durable
    /// together. Answers the batch, if there are any.
    fn commit(&mut self, mut outcome: Outcome) -> Option<u64> {
        if outcome.rows.is_empty() && outcome.ended.is_empty() {
            return None;
        }
        self.notify_scrub(&outcome);
        let batch = self.open_batch();
        if self.open.is_empty() {
            self.open_since = self.now;
        }
        if let Some(session) = self.sessions.get_mut(&outcome.session) {
            session.changed = batch;
        }
        if !self.obsolete.is_empty() {
            let main = outcome.rows.entry(Place::Main).or_default();
            main.extend(self.obsolete.drain(..).map(|key| (key, None)));
        }
        for place in outcome.begun {
            self.table.begin(place);
        }
        for (place, rows) in outcome.rows {
            for (key, value) in rows {
                self.open_bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + 24;
                self.table.change(place, key.clone(), value.clone());
                if let (Place::Inodes(_), Some(ino)) = (place, key::number(&key))
                    && !key::is_derived(&key)
                {
                    self.table.changed_by(ino, batch, outcome.session);
                }
                if matches!(place, Place::Purge(_)) {
                    self.purges.noted(&key, value.as_ref(), batch);
                }
                let changed = self.open.entry(place);
                let changed = changed.or_insert_with(|| Changed::Rows(BTreeMap::new()));
                if let Changed::Rows(rows) = changed {
                    rows.insert(key, value);
                }
            }
        }
        for place in outcome.ended {
            self.table.end(place);
            self.open.insert(place, Changed::Gone);
            self.open_bytes += 24;
        }
        self.growing_since.get_or_insert(self.now);
        Some(batch)
    }

    fn is_batch_full(&self) -> bool {
        self.open_bytes >= BATCH_BYTES_MAX
    }

    /// Writes the open batch, unless it can gather some more: while others are written, or while
    /// nobody waits for it.
    fn write_journal(&mut self, out: &mut Outbox<Effect>) {
        let is_due = self.outgoing.contains_key(&self.open_batch())
            || self.now >= self.open_since + BATCH_AGE;
        let waits = match self.writing.len() {
            0 if is_due => false,
            BATCHES_MAX.. => true,
            _ => self.open_bytes < BATCH_BYTES,
        };
        if !self.open.is_empty() && !waits && !self.snapshots.blocks_journal() {
            self.write_batch(out);
        }
    }

    fn write_batch(&mut self, out: &mut Outbox<Effect>) {
        if self.is_batch_full() {
            self.wake(Wait::Room);
        }
        let batch = std::mem::take(&mut self.open);
        self.open_bytes = 0;
        let written = self.journal.write(&batch);
        self.segments.insert(written.segment);
        self.writing.push_back((self.journal.last, false));
        let what = Task::WriteJournal {
            segment: written.segment,
            offset: written.offset,
            bytes: written.bytes,
        };
        self.start_task(Purpose::Journal(self.journal.last), what, out);
    }

    fn written(&mut self, batch: u64) {
        for (number, arrived) in &mut self.writing {
            *arrived |= *number == batch;
        }
        while let Some(&(number, true)) = self.writing.front() {
            self.writing.pop_front();
            self.durable = number;
        }
        self.table.durable(self.durable);
    }

    /// Sends a message once a batch is durable, and after all earlier ones to that session.
    fn answer(&mut self, batch: u64, session: u64, seq: u64, message: Message) {
        let Some(to) = self.sessions.get_mut(&session) else { return };
        to.queued = to.queued.max(batch);
        let batch = to.queued;
        self.outgoing.entry(batch).or_default().push(Outgoing { session, seq, message });
    }

    /// Sends what waits for nothing any more.
    fn send(&mut self, out: &mut Outbox<Effect>) {
        if self.now >= self.speaks_until {
            return;
        }
        let durable = if mutant!(AnsweredEarly) { self.open_batch() } else { self.durable };
        while let Some(first) = self.outgoing.first_entry().filter(|f| *f.key() <= durable) {
            for Outgoing { session, seq, mut message } in first.remove() {
                if let Message::FsReply(reply) = &mut message {
                    reply.durable = durable;
                }
                let to = self.sessions.get(&session).and_then(|session| session.connection);
                if let Some(to) = to {
                    if matches!(message, Message::FsAttached(_)) {
                        self.send_snapshots(to, out);
                    }
                    out.push(Effect::Send { to, seq, message });
                }
            }
        }
    }

    /// Answers those who go, and hangs up.
    fn say_goodbye(&mut self, out: &mut Outbox<Effect>) {
        let durable = self.durable;
        for (_, to, seq) in self.farewells.extract_if(.., |(batch, ..)| *batch <= durable) {
            let message = FsReply::default().into();
            out.push(Effect::Send { to, seq, message });
        }
    }

    fn wait(&mut self, wait: Wait, request: Request) {
        self.waits.entry(wait).or_default().push(request);
    }

    fn wake(&mut self, wait: Wait) {
        self.ready.extend(self.waits.remove(&wait).into_iter().flatten());
    }
}

impl Machine for Mds {
    type Event = Event;
    type Effect = Effect;

    fn step(&mut self, now: Instant, event: Event, out: &mut Outbox<Effect>) {
        // Before the event renews it: a process that was stopped sees its outage only here.
        if now >= self.speaks_until && !mutant!(OutageCounted) {
            self.restart_timeouts(now);
        }
        self.now = now;
        self.wall_ns = self.wall_base + now.0 as i64;
        self.step_began = self.table.clock();
        match event {
            Event::Tick { wall_ns, speaks_until, is_full } => {
                self.set_full(is_full, out);
                (self.wall_base, self.speaks_until) = (wall_ns - now.0 as i64, speaks_until);
                self.wall_ns = wall_ns;
                if self.starting.as_mut().is_some_and(Starting::begins) {
                    self.start_task(Purpose::Start, Task::ReadHead, out);
                }
                self.look_at_sessions(out);
                self.log_losses(out);
                self.continue_naming(out);
            }
            Event::Received { from, message: Message::FsQuiesced(done), .. } => {
                self.quiesced(from.session, done, out);
            }
            Event::Received { from, seq, client, rights, message } => {
                self.received(&from, seq, client, rights, message, out);
            }
            Event::Admin { from, seq, rights, is_admin, json } => {
                if !self.snapshot_command(admin::Caller { to: from.session, seq }, &json, out) {
                    self.admin(&from, seq, rights, is_admin, &json, out);
                }
            }
            Event::Closed(connection) => {
                self.old_connections.remove(&connection);
                self.closed(connection);
            }
            Event::Done { task, result } => self.done(task, result, out),
        }
        if self.is_active() {
            self.look_at_quotas(out);
            self.offer_stamps(out);
            while let Some(request) = self.ready.pop_front() {
                self.run(request, out);
            }
            self.evict_failed_queues(out);
            self.continue_snapshots(out);
            self.continue_inspections(out);
            self.continue_scrub(out);
            self.settle(out);
            self.purge(out);
            self.look_at_margin(out);
        }
        self.write_journal(out);
        self.send(out);
        self.say_goodbye(out);
        let since = self.loading.values().map(|loading| loading.since).min().unwrap_or(u64::MAX);
        self.table.shrink(self.config.cache_bytes_max, since);
    }

    fn next_deadline(&self) -> Option<Instant> {
        let gathers =
            !self.open.is_empty() && self.writing.is_empty() && !self.snapshots.blocks_journal();
        let tick = if gathers { self.open_since + BATCH_AGE } else { self.now + TICK };
        Some(tick.min(self.scrub_deadline()))
    }

    fn check(&self) {
        self.holds.check();
        assert!(self.durable <= self.journal.last, "what is durable was written");
    }
}
