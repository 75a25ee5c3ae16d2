//! A machine, the objects it keeps its records in, and clients that speak to it by hand.

mod catalogue;

use crate::event::{Answer, Effect, Event, Rights, Task};
use crate::journal::SEGMENT_BYTES_MAX;
use crate::machine::{Config, Mds};
use crate::place::Place;
use bytes::Bytes;
use nacre_admin::fs_tree::Tree;
use nacre_types::{EntityName, Epoch, Instant, Level, Machine as _, Outbox, Rng};
use nacre_wire::messages::{
    FsAdminReply, FsAlive, FsAttach, FsHold, FsLock, FsOp, FsRecall, FsRedo, FsReply, FsRequest,
    FsSeen, FsSnapshots,
};
use nacre_wire::{Message, Peer, SessionId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const FS: u32 = 1;

#[derive(Default)]
pub struct Objects {
    head: Option<Bytes>,
    journal: BTreeMap<crate::Segment, Vec<u8>>,
    pub rows: BTreeMap<Place, BTreeMap<Bytes, Bytes>>,
    /// Files whose data was removed: number, generation, from, to.
    pub removed: Vec<(u64, u64, u64, u64)>,
    pub evicted: Vec<u64>,
    /// Files whose data cannot be removed.
    pub stuck: BTreeSet<u64>,
    /// The monitors refuse every fence.
    pub refuses_fences: bool,
    pub data: super::scrub::DataPool,
    /// What a read of any file's stamps returns.
    pub stamps: Vec<nacre_client::fs::SizeStamp>,
    pub stamps_error: Option<String>,
    /// Such reads never end.
    pub stalls_stamps: bool,
    pub unreadable: BTreeSet<Place>,
    pub catalogue: catalogue::Catalogue,
}

impl Objects {
    fn carry_out(&mut self, task: &Task) -> Answer {
        self.data.apply(task);
        match task {
            Task::QueryData(query) => return Answer::Data(self.data.answer(query)),
            Task::ReadStamps { .. } => {
                return Answer::Stamps(self.stamps.clone(), self.stamps_error.clone());
            }
            Task::ReadHead => return Answer::Bytes(self.head.clone()),
            Task::WriteHead(bytes) => self.head = Some(bytes.clone()),
            Task::Load(place) => {
                let rows = self.rows.get(place).cloned().unwrap_or_default();
                return Answer::Rows(rows.into_iter().collect());
            }
            Task::Save { place, rows } => {
                let object = self.rows.entry(*place).or_default();
                for (key, value) in rows {
                    match value {
                        Some(value) => object.insert(key.clone(), value.clone()),
                        None => object.remove(key),
                    };
                }
            }
            Task::RemoveObject(place) => drop(self.rows.remove(place)),
            Task::ReadJournal(segment) => {
                let read = |all: &Vec<u8>| all[..all.len().min(SEGMENT_BYTES_MAX)].to_vec().into();
                return Answer::Bytes(self.journal.get(segment).map(read));
            }
            Task::WriteJournal { segment, offset, bytes } => {
                let object = self.journal.entry(*segment).or_default();
                let end = *offset as usize + bytes.len();
                object.resize(object.len().max(end), 0);
                object[*offset as usize..end].copy_from_slice(bytes);
            }
            Task::RemoveJournal(segment) => drop(self.journal.remove(segment)),
            Task::RemoveData { ino, generation, from, to } => {
                self.removed.push((*ino, *generation, *from, *to));
            }
            Task::PurgeData { ino, generation, to } => {
                self.removed.push((*ino, *generation, 0, *to))
            }
            Task::RequireLevel { .. } => {}
            Task::Snapshot(task) => return self.snapshot_task(task),
            Task::Evict { client, .. } | Task::FencePredecessor { client, .. } => {
                self.evicted.push(*client);
                return Answer::Epoch(Epoch(self.evicted.len() as u64));
            }
        }
        Answer::Done
    }
}

/// One client: what it has asked and not been answered, what came.
#[derive(Default)]
pub struct Client {
    pub number: u64,
    pub place: String,
    connection: u64,
    seq: u64,
    open: BTreeMap<u64, FsOp>,
    answers: BTreeMap<u64, FsReply>,
    pub recalls: VecDeque<FsRecall>,
    pub snapshots: FsSnapshots,
    /// What it says it holds when it comes back.
    pub held: Vec<FsSeen>,
    pub locks: Vec<FsLock>,
    attached: bool,
    was_attached: bool,
    /// Why it was not attached.
    pub refused: u32,
    pub silent: bool,
    pub read_only: bool,
    pub lacks_caps: bool,
    pub refusal: String,
    /// It takes early answers.
    pub early: bool,
    /// Those that are not durable, with their batches.
    pub kept: Vec<(u64, FsRedo)>,
}

impl Client {
    /// Nobody waits for that answer any more.
    pub fn forget(&mut self, seq: u64) {
        self.open.remove(&seq);
    }
}

pub struct World {
    pub now: Instant,
    pub rng: Rng,
    pub objects: Objects,
    pub clients: Vec<Client>,
    /// Until when the monitors let the server reply.
    pub speaks_until: Instant,
    pub is_full: bool,
    pub cluster_log: Vec<String>,
    pub server_log: Vec<String>,
    /// Applies from the next server on.
    pub is_subvolume: bool,
    admin_reply: Option<FsAdminReply>,
    pub mds: Mds,
    level: Level,
    run: u64,
    last_connection: u64,
    tasks: Vec<(u64, Task)>,
    stopped: Option<String>,
}

impl World {
    pub fn new(seed: u64, clients: usize) -> World {
        let client = |at| Client { number: 100 + at as u64, ..Client::default() };
        let now = Instant::from_millis(1000);
        let mut world = World {
            now,
            rng: Rng::new(seed),
            objects: Objects::default(),
            clients: (0..clients).map(client).collect(),
            speaks_until: Instant::MAX,
            is_full: false,
            cluster_log: Vec::new(),
            server_log: Vec::new(),
            is_subvolume: false,
            admin_reply: None,
            mds: Mds::new(config(1), now).with_names("files", "files.data"),
            level: Level::FIRST,
            run: 1,
            last_connection: 0,
            tasks: Vec::new(),
            stopped: None,
        };
        world.attach_all();
        world
    }

    /// The server dies, and another takes over. What it had under way has arrived or not.
    pub fn crash(&mut self) {
        for (_, task) in std::mem::take(&mut self.tasks) {
            if self.rng.chance(1, 2) {
                self.objects.carry_out(&task);
            }
        }
        self.run += 1;
        let tree = Tree {
            snapshots: self.objects.catalogue.table.clone(),
            subvolume: self.is_subvolume.then(Default::default),
            ..Tree::default()
        };
        self.mds = Mds::new(config(self.run), self.now).with_tree(&tree);
        self.mds.raise_level(self.level);
        for client in &mut self.clients {
            client.attached = false;
        }
        self.attach_all();
    }

    /// Finishes the upgrade, also for later servers.
    pub fn raise_level(&mut self) {
        self.level = Level::NEWEST;
        self.mds.raise_level(self.level);
    }

    fn attach_all(&mut self) {
        self.tick(Duration::from_millis(10));
        for _ in 0..10_000 {
            if self.mds.is_active() {
                break;
            }
            self.finish_some_task();
        }
        assert!(self.mds.is_active(), "{:?}", self.stopped);
        for at in 0..self.clients.len() {
            if !self.clients[at].silent {
                self.attach(at);
            }
        }
    }

    pub fn attach(&mut self, at: usize) {
        self.last_connection += 1;
        let client = &mut self.clients[at];
        client.connection = self.last_connection;
        let held = std::mem::take(&mut client.held);
        let again = client.was_attached;
        client.attached = false;
        let redo = client.kept.iter().map(|(_, redo)| redo.clone()).collect();
        let (locks, place) = (client.locks.clone(), client.place.clone());
        let attach = FsAttach { fs: FS, run: self.run, held, locks, again, redo, place };
        self.send(at, 0, attach.into());
        while !self.clients[at].attached && self.clients[at].refused == 0 {
            if self.objects.evicted.contains(&self.clients[at].number) {
                return;
            }
            self.turn();
        }
        let open: Vec<u64> = self.clients[at].open.keys().copied().collect();
        open.into_iter().for_each(|seq| self.send_request(at, seq));
    }

    pub fn send(&mut self, at: usize, seq: u64, message: Message) {
        let client = &self.clients[at];
        let entity = EntityName::Client(format!("c{at}"));
        let from = Peer { session: SessionId(client.connection), entity };
        let rights = Rights { read: !client.lacks_caps, write: !client.read_only };
        self.step(Event::Received { from, seq, client: client.number, rights, message });
    }

    fn send_request(&mut self, at: usize, seq: u64) {
        let client = &self.clients[at];
        let answered_below = client
            .kept
            .iter()
            .map(|(_, redo)| redo.seq)
            .chain(client.open.keys().copied())
            .fold(seq, u64::min);
        let op = client.open.get(&seq).cloned();
        self.send(at, seq, FsRequest { answered_below, op, early: client.early }.into());
    }

    /// Asks something and does not wait.
    pub fn begin(&mut self, at: usize, op: FsOp) -> u64 {
        let client = &mut self.clients[at];
        client.seq += 1;
        let seq = client.seq;
        client.open.insert(seq, op);
        self.send_request(at, seq);
        seq
    }

    pub fn answer(&mut self, at: usize, seq: u64) -> Option<FsReply> {
        self.clients[at].answers.remove(&seq)
    }

    /// Asks something and waits for the answer.
    pub fn ask(&mut self, at: usize, op: FsOp) -> FsReply {
        let seq = self.begin(at, op);
        self.wait_for(at, seq)
    }

    pub fn wait_for(&mut self, at: usize, seq: u64) -> FsReply {
        for _ in 0..100_000 {
            if let Some(reply) = self.answer(at, seq) {
                return reply;
            }
            self.turn();
        }
        panic!("no answer: {:?}", self.stopped);
    }

    /// Some task ends, or time passes.
    pub fn turn(&mut self) {
        if self.tasks.is_empty() || self.rng.chance(1, 20) {
            self.tick(Duration::from_millis(100));
        } else {
            self.finish_some_task();
        }
    }

    fn finish_some_task(&mut self) {
        let at = self.rng.below(self.tasks.len().max(1) as u64) as usize;
        let Some((task, what)) = self.tasks.get(at).cloned() else { return };
        self.tasks.remove(at);
        self.now = self.now + Duration::from_micros(300);
        let mut result = match &what {
            Task::ReadStamps { .. } if self.objects.stalls_stamps => return,
            Task::RemoveData { ino, .. }
            | Task::PurgeData { ino, .. }
            | Task::ReadStamps { ino, .. }
                if self.objects.stuck.contains(ino) =>
            {
                Err("an object is unfound".to_string())
            }
            Task::Evict { .. } | Task::FencePredecessor { .. } if self.objects.refuses_fences => {
                Err("not permitted".to_string())
            }
            Task::Load(place) if self.objects.unreadable.contains(place) => Err("unfound".into()),
            what => Ok(self.objects.carry_out(what)),
        };
        if let (Ok(Answer::Rows(rows)), Some(keys)) = (&mut result, self.mds.wanted_keys(task)) {
            rows.retain(|(key, _)| keys.contains(key));
        }
        self.step(Event::Done { task, result });
    }

    pub fn tick(&mut self, by: Duration) {
        self.now = self.now + by;
        for at in 0..self.clients.len() {
            if self.clients[at].attached && !self.clients[at].silent {
                self.send(at, 0, FsAlive { seq: 1, run: self.run, durable: 0 }.into());
            }
        }
        self.step(Event::Tick {
            wall_ns: self.now.0 as i64,
            speaks_until: self.speaks_until,
            is_full: self.is_full,
        });
    }

    /// Everything comes to rest, also what is put off.
    pub fn settle(&mut self) {
        for _ in 0..40 {
            self.tick(Duration::from_secs(2));
            while !self.tasks.is_empty() {
                self.finish_some_task();
            }
        }
    }

    fn step(&mut self, event: Event) {
        let mut out = Outbox::new();
        self.mds.step(self.now, event, &mut out);
        self.mds.check();
        for effect in out.take() {
            match effect {
                Effect::Start { task, what } => self.tasks.push((task, what)),
                Effect::Send { message: Message::FsAdminReply(reply), .. } => {
                    self.admin_reply = Some(reply);
                }
                Effect::ClusterLog { text, .. } => self.cluster_log.push(text),
                Effect::Send { to, seq, message } => self.deliver(to, seq, message),
                Effect::Log { text, .. } => self.server_log.push(text),
                Effect::Close(_) => {}
                Effect::Stop(why) => self.stopped = Some(why),
            }
        }
    }

    fn deliver(&mut self, to: SessionId, seq: u64, message: Message) {
        let found = self.clients.iter_mut().find(|client| client.connection == to.0);
        let Some(client) = found else { return };
        match message {
            Message::FsAttached(answer) => {
                client.attached = answer.errno == 0;
                client.was_attached |= client.attached;
                (client.refused, client.refusal) = (answer.errno, answer.message);
                client.kept.clear();
            }
            Message::FsReply(reply) => {
                // One that nobody waits for any more came twice.
                let op @ Some(_) = client.open.remove(&seq) else { return };
                if let Some(early) = reply.early {
                    let request = Some(Box::new(FsRequest { op, ..FsRequest::default() }));
                    let (wall_ns, ino) = (early.wall_ns, reply.seen.last().unwrap().inode.ino);
                    client.kept.push((early.batch, FsRedo { seq, request, wall_ns, ino }));
                }
                client.kept.retain(|(batch, _)| *batch > reply.durable);
                client.answers.insert(seq, reply);
            }
            Message::FsSnapshots(snapshots) => client.snapshots = snapshots,
            Message::FsRecall(recall) => client.recalls.push_back(recall),
            _ => {}
        }
    }

    /// How a client holds an inode, as it was last told.
    pub fn level(reply: &FsReply, at: usize) -> FsHold {
        FsHold::try_from(reply.seen[at].hold).unwrap()
    }

    /// Gives the server a command, and waits for the reply.
    pub fn admin(&mut self, json: &str, rights: Rights, is_admin: bool) -> FsAdminReply {
        let from = Peer { session: SessionId(0), entity: EntityName::Client("root".into()) };
        self.step(Event::Admin { from, seq: 1, rights, is_admin, json: json.into() });
        for _ in 0..1000 {
            if let Some(reply) = self.admin_reply.take() {
                return reply;
            }
            self.turn();
        }
        panic!("no reply to {json}");
    }

    pub fn problems(&self) -> crate::Problems {
        self.mds.problems()
    }

    pub fn is_running(&self) -> bool {
        self.stopped.is_none()
    }

    pub fn places(&self) -> BTreeSet<Place> {
        self.objects.rows.iter().filter(|(_, rows)| !rows.is_empty()).map(|(&p, _)| p).collect()
    }
}

fn config(run: u64) -> Config {
    Config { fs: FS, run, fenced_in: Epoch::ZERO, hash_key: [7; 16], cache_bytes_max: 20_000 }
}
