//! Taking, renaming and removing snapshots, one at a time.
//!
//! ```text
//!  Beginning --> Flushing <--> Pausing --> Draining --> Switching --> Committing
//!  (monitors)    (clients)     (clients)   (journal)    (context)     (monitors)
//!                              `------- no file data changes ------'
//! ```
//!
//! A snapshot is the state that a power cut of all machines would leave while `Switching`. One
//! that fails stays pending in the table, and is dropped before the next job starts.

mod quiesce;
mod readers;
mod snap_dir;

pub(super) use readers::Read;

use super::admin::Caller;
use super::{Effect, Mds, Purpose, Request, Wait};
use crate::event::{Answer, SnapshotTask, Task};
use crate::record::ROOT;
use nacre_admin::fs_snapshots::SnapshotCommand;
use nacre_admin::fs_tree::TreeCommand;
use nacre_admin::subvolume::{Snapshot, SnapshotState};
use nacre_admin::text::printable;
use nacre_types::{EntityName, Feature, Outbox};
use nacre_wire::errno::EMLINK;
use nacre_wire::messages::LogLevel;
use nacre_wire::{ErrorCode, OpError};
use prost::Message as _;
use quiesce::Round;
use std::collections::{BTreeSet, VecDeque};

/// Commands that may wait for their turn. More get `TryAgain`.
const COMMANDS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// A copy of the monitors' table, oldest first.
    table: Vec<Snapshot>,
    /// The highest ID that was ever in the table.
    newest_id: u64,
    job: Option<Job>,
    commands: VecDeque<(Caller, Order)>,
    /// Counts the messages to all clients.
    round: u64,
    readers: readers::Readers,
    /// The clients whose mounts may only read snapshots.
    denied: BTreeSet<EntityName>,
}

/// What an administrator's command requests.
#[derive(Debug)]
enum Order {
    Create(Box<Snapshot>),
    Remove { id: u64 },
    Rename { id: u64, name: String },
}

#[derive(Debug)]
struct Job {
    requester: Requester,
    snapshot: Snapshot,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Requester {
    Client(Request),
    Admin(Caller),
    Server,
}

#[derive(Debug)]
enum Phase {
    Beginning,
    /// Flushing or pausing.
    Quiescing(Round),
    Draining,
    Switching,
    Committing,
    Renaming,
    Dropping,
}

impl Snapshots {
    pub(super) fn set_table(&mut self, table: Vec<Snapshot>) {
        self.newest_id = table.iter().map(|one| one.id).fold(self.newest_id, u64::max);
        self.table = table;
    }

    fn ready(&self) -> impl Iterator<Item = &Snapshot> {
        self.table.iter().filter(|one| one.state == SnapshotState::Ready)
    }

    fn of_directory(&self, dir: u64) -> impl Iterator<Item = &Snapshot> {
        self.ready().filter(move |one| one.ino == dir)
    }

    fn by_name(&self, dir: u64, name: &[u8]) -> Option<&Snapshot> {
        self.of_directory(dir).find(|one| one.name.as_bytes() == name)
    }

    fn phase(&self) -> Option<&Phase> {
        self.job.as_ref().map(|job| &job.phase)
    }

    fn set_phase(&mut self, phase: Phase) {
        self.job.as_mut().expect("a job is running").phase = phase;
    }

    /// Whether new batches have to wait for the new snapshot context.
    pub(super) fn blocks_journal(&self) -> bool {
        matches!(self.phase(), Some(Phase::Draining | Phase::Switching))
    }
}

impl Mds {
    /// Whether a snapshot is being taken or removed.
    pub(crate) fn has_snapshot_work(&self) -> bool {
        self.snapshots.job.is_some() || !self.snapshots.commands.is_empty()
    }

    /// Follows a client's `snapshots` cap. Call it before each of the client's requests.
    pub(crate) fn deny_snapshots(&mut self, entity: &EntityName, is_denied: bool) {
        match is_denied {
            true => self.snapshots.denied.insert(entity.clone()),
            false => self.snapshots.denied.remove(entity),
        };
    }

    pub(crate) fn ready_snapshot(&self, id: u64) -> Result<Snapshot, OpError> {
        let missing =
            || OpError::new(ErrorCode::NotFound, format!("'{}' has no snapshot {id}", self.name));
        self.snapshots.ready().find(|one| one.id == id).cloned().ok_or_else(missing)
    }

    /// Queues a command whose sender's rights the driver has checked. False if it is not about
    /// snapshots.
    pub(super) fn snapshot_command(
        &mut self,
        caller: Caller,
        json: &str,
        out: &mut Outbox<Effect>,
    ) -> bool {
        let managed = Snapshot { managed: true, ..Snapshot::default() };
        let order = match TreeCommand::parse(json).filter(|_| self.layout.is_some()) {
            Some(TreeCommand::CreateSnapshot { name, metadata }) => {
                Order::Create(Box::new(Snapshot { ino: ROOT, name, metadata, ..managed }))
            }
            Some(TreeCommand::RemoveSnapshot { id }) => Order::Remove { id },
            _ => match SnapshotCommand::parse(json) {
                Some(SnapshotCommand::Create { dir, name }) => {
                    Order::Create(Box::new(Snapshot { ino: dir, name, ..managed }))
                }
                Some(SnapshotCommand::Remove { id }) => Order::Remove { id },
                Some(SnapshotCommand::Rename { id, name }) => Order::Rename { id, name },
                _ => return false,
            },
        };
        if self.snapshots.commands.len() >= COMMANDS_MAX {
            caller.refuse(ErrorCode::TryAgain, "too many snapshot commands are waiting", out);
        } else {
            self.snapshots.commands.push_back((caller, order));
        }
        true
    }

    /// Starts what has priority over clients' requests. True if no job is running then.
    fn start_queued_job(&mut self, out: &mut Outbox<Effect>) -> bool {
        while self.snapshots.job.is_none() {
            let mut table = self.snapshots.table.iter();
            if let Some(abandoned) = table.find(|one| one.state == SnapshotState::Pending) {
                self.drop_snapshot(Requester::Server, abandoned.clone(), out);
            } else if let Some((caller, order)) = self.snapshots.commands.pop_front() {
                self.start_order(caller, order, out);
            } else {
                return true;
            }
        }
        false
    }

    fn start_order(&mut self, caller: Caller, order: Order, out: &mut Outbox<Effect>) {
        match order {
            Order::Create(new) => match self.snapshots.by_name(new.ino, new.name.as_bytes()) {
                None => self.begin_snapshot(Requester::Admin(caller), *new, out),
                Some(old) if old.managed => caller.reply(ErrorCode::Ok, "", String::new(), out),
                Some(_) => {
                    let text = "a snapshot of that name was taken with mkdir: choose another name";
                    caller.refuse(ErrorCode::AlreadyExists, text, out);
                }
            },
            Order::Rename { id, name } => match self.ready_snapshot(id) {
                Ok(old) => self.store_name(Requester::Admin(caller), Snapshot { name, ..old }, out),
                Err(error) => caller.refuse(error.code, &error.message, out),
            },
            Order::Remove { id } => {
                let found = self.snapshots.ready().find(|one| one.id == id).cloned();
                match found {
                    Some(old) => self.drop_snapshot(Requester::Admin(caller), old, out),
                    None => caller.reply(ErrorCode::Ok, "", String::new(), out),
                }
            }
        }
    }

    fn start_snapshot_task(&mut self, task: SnapshotTask, out: &mut Outbox<Effect>) {
        self.start_task(Purpose::Snapshot, Task::Snapshot(task), out);
    }

    fn begin_snapshot(&mut self, requester: Requester, new: Snapshot, out: &mut Outbox<Effect>) {
        let snapshot = Snapshot { tree: self.config.fs, ..new };
        let task = SnapshotTask::Begin { run: self.config.run, snapshot: snapshot.clone().into() };
        self.snapshots.job = Some(Job { requester, snapshot, phase: Phase::Beginning });
        match self.snapshot_obstacle() {
            Some(error) => self.end_snapshot_job(Err(error), out),
            None => self.start_snapshot_task(task, out),
        }
    }

    fn snapshot_obstacle(&self) -> Option<OpError> {
        if self.is_full {
            return Some(OpError::new(ErrorCode::NoSpace, "the cluster is full"));
        }
        if let Some(text) = self.describe_unknown_sizes() {
            return Some(OpError::new(ErrorCode::Io, text));
        }
        let text = format!("{} is of an older release: upgrade or unmount it", self.old_client()?);
        Some(OpError::new(ErrorCode::Busy, text))
    }

    fn store_name(&mut self, requester: Requester, snapshot: Snapshot, out: &mut Outbox<Effect>) {
        let task = SnapshotTask::Commit { run: self.config.run, snapshot: snapshot.clone().into() };
        self.snapshots.job = Some(Job { requester, snapshot, phase: Phase::Renaming });
        self.start_snapshot_task(task, out);
    }

    fn drop_snapshot(&mut self, requester: Requester, old: Snapshot, out: &mut Outbox<Effect>) {
        let task = SnapshotTask::Drop { tree: self.config.fs, run: self.config.run, id: old.id };
        self.snapshots.table.retain(|one| one.id != old.id || one.state != SnapshotState::Pending);
        self.snapshots.job = Some(Job { requester, snapshot: old, phase: Phase::Dropping });
        self.start_snapshot_task(task, out);
    }

    pub(super) fn snapshot_task_done(&mut self, answer: Answer, out: &mut Outbox<Effect>) {
        let job = self.snapshots.job.as_mut().expect("a job waits for its task");
        match (&job.phase, answer) {
            (_, Answer::Refused(error)) => self.end_snapshot_job(Err(error), out),
            (Phase::Beginning, Answer::Snapshots(mut begun)) => {
                let is_own = begun[0].token == job.snapshot.token;
                job.snapshot = Snapshot { metadata: Default::default(), ..begun.remove(0) };
                self.snapshots.table.push(job.snapshot.clone());
                // A delayed duplicate of an earlier command has left it. Objects may be past it.
                if !is_own || job.snapshot.id <= self.snapshots.newest_id {
                    let text = "an abandoned snapshot had that name: try again";
                    return self.end_snapshot_job(Err(OpError::new(ErrorCode::Busy, text)), out);
                }
                self.snapshots.newest_id = job.snapshot.id;
                // The osdmap may not have arrived yet.
                self.raise_level(Feature::FsSnapshots.level());
                self.start_quiescing(out);
            }
            (Phase::Switching, _) => {
                job.phase = Phase::Committing;
                let snapshot = job.snapshot.clone().into();
                let task = SnapshotTask::Commit { run: self.config.run, snapshot };
                self.start_snapshot_task(task, out);
                self.announce_snapshots(out);
            }
            (Phase::Committing, _) => {
                let ready = Snapshot { state: SnapshotState::Ready, ..job.snapshot.clone() };
                *self.snapshots.table.last_mut().expect("it was begun") = ready;
                self.end_snapshot_job(Ok(()), out);
            }
            (Phase::Renaming, _) => {
                let known = self.snapshots.table.iter_mut().find(|one| one.id == job.snapshot.id);
                *known.expect("only a job changes the table") = job.snapshot.clone();
                self.end_snapshot_job(Ok(()), out);
            }
            (Phase::Dropping, Answer::Snapshots(table)) => {
                self.snapshots.set_table(table);
                self.announce_snapshots(out);
                self.end_snapshot_job(Ok(()), out);
            }
            (phase, answer) => unreachable!("{phase:?} is answered by {answer:?}"),
        }
    }

    /// Runs in every step, after the requests.
    pub(super) fn continue_snapshots(&mut self, out: &mut Outbox<Effect>) {
        self.start_queued_job(out);
        self.continue_quiescing(out);
        if let Some(job @ Job { phase: Phase::Draining, .. }) = &mut self.snapshots.job
            && self.writing.is_empty()
        {
            job.phase = Phase::Switching;
            let (metadata_snap, data_snap) = (job.snapshot.metadata_snap, job.snapshot.id);
            self.start_snapshot_task(SnapshotTask::Preserve { metadata_snap, data_snap }, out);
        }
        self.shrink_readers();
    }

    /// All writers are paused: the open batch is the snapshot's last.
    fn cut_snapshot(&mut self, out: &mut Outbox<Effect>) {
        let mut job = self.snapshots.job.take().expect("a job is running");
        let snapshot = &mut job.snapshot;
        // Only a shortcut: without it, the first `stat` of the snapshot replays its journal.
        let (root, ..) = self.try_out(0, |view| view.inode(snapshot.ino));
        snapshot.root = root.map(|inode| inode.encode_to_vec()).unwrap_or_default();
        let usage = self.usage().filter(|_| snapshot.ino == ROOT);
        (snapshot.bytes_used, snapshot.files_used) = usage.unwrap_or_default();
        if !self.open.is_empty() {
            self.write_batch(out);
        }
        self.snapshots.job = Some(Job { phase: Phase::Draining, ..job });
    }

    fn end_snapshot_job(&mut self, result: Result<(), OpError>, out: &mut Outbox<Effect>) {
        let job = self.snapshots.job.take().expect("a job is running");
        if let Err(error) = &result {
            let verb = match job.phase {
                Phase::Dropping => "remove",
                Phase::Renaming => "rename to",
                _ => "take",
            };
            let (name, why) = (printable(&job.snapshot.name, 256), &error.message);
            let text = format!("cannot {verb} snapshot '{name}' in '{}': {why}", self.name);
            let level = LogLevel::Warning;
            out.push(match error.code {
                ErrorCode::Busy if self.hides_names() => {
                    let text = format!("cannot {verb} a snapshot in '{}': {why}", self.name);
                    Effect::ClusterLog { level, text }
                }
                ErrorCode::Busy => Effect::ClusterLog { level, text },
                _ => Effect::Log { level, text },
            });
            self.announce_snapshots(out);
        }
        match (job.requester, result) {
            (Requester::Client(request), Err(error)) => {
                let is_limit = error.code == ErrorCode::TooLarge;
                self.refuse(request, if is_limit { EMLINK } else { error.code.errno() as u32 }, 0);
            }
            // It runs again, as after a failover, and finds its work done.
            (Requester::Client(request), Ok(())) => self.ready.push_back(request),
            (Requester::Admin(to), Ok(())) => to.reply(ErrorCode::Ok, "", String::new(), out),
            (Requester::Admin(to), Err(error)) => to.refuse(error.code, &error.message, out),
            (Requester::Server, _) => {}
        }
        self.wake(Wait::SnapshotJob);
    }
}
