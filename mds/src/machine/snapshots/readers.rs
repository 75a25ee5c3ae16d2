//! Reading a snapshot: a table of its own, with its replayed journal over the objects as they were.
//!
//! Requests run on that table as on the live one. Readers are a cache, and are dropped when unused.

use super::{Effect, Mds, Purpose, Request, Wait};
use crate::event::{Answer, SnapshotTask, Task};
use crate::execute::{Done, execute};
use crate::holds::Holds;
use crate::place::Place;
use crate::table::{Changed, Table};
use crate::view::{Stop, View};
use nacre_admin::subvolume::Snapshot;
use nacre_types::{Instant, Outbox};
use nacre_wire::ErrorCode;
use nacre_wire::errno::{EIO, ESTALE};
use nacre_wire::messages::{FsOp, LogLevel};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Readers that may wait for the OSDs at once. Requests for other snapshots wait for them.
const BUSY_MAX: usize = 4;
/// Readers that are kept whatever their size, so that comparing two snapshots replays each once.
const READERS_MIN: usize = 2;
const READERS_MAX: usize = 64;
/// Readers may use a quarter of the live cache's size in addition to it, and at least this.
const BUDGET_BYTES_MIN: usize = 8 << 20;
/// What a reader may use beyond that while it loads: the inode objects for one page of a listing.
const LOADING_BYTES_MAX: usize = 128 << 20;
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A read at a snapshot of the metadata pool: of one object, or else of the journal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Read {
    snap: u64,
    place: Option<Place>,
}

#[derive(Debug, Default)]
pub(super) struct Readers {
    /// By snapshot ID, with the time of the last use.
    tables: BTreeMap<u64, (Table, Instant)>,
    reads: BTreeSet<Read>,
    /// Counts the capabilities that were granted in snapshots.
    pub(super) grants: u64,
}

impl Readers {
    fn busy(&self) -> BTreeSet<u64> {
        self.reads.iter().map(|read| read.snap).collect()
    }
}

impl Mds {
    /// Runs a request that changes nothing at a snapshot. `None`: it waits, and will run again.
    pub(super) fn read_snapshot(
        &mut self,
        request: Request,
        snapshot: &Snapshot,
        op: &FsOp,
        out: &mut Outbox<Effect>,
    ) -> Result<Option<Done>, u32> {
        let (snap, is_damaged) = (snapshot.metadata_snap, self.has_damaged_metadata());
        let places = match self.snapshots.readers.tables.get_mut(&snap) {
            Some((table, used)) => {
                *used = self.now;
                let holds = Holds::default();
                let mut view = View::new(table, &holds, 0, self.wall_ns, self.hash_key);
                view.accounting.subvolume_bytes = self.layout.as_ref().map(|_| snapshot.size);
                view.is_damaged = is_damaged;
                // Requests take the main object for granted.
                let result = view.need([Place::Main]).and_then(|()| execute(&mut view, op));
                if let Some(defect) = view.defect {
                    self.note_defect(defect, Some(&snapshot.name));
                }
                match result {
                    Ok(done) => return Ok(Some(done)),
                    Err(Stop::Load(places)) => places.into_iter().map(Some).collect(),
                    Err(Stop::LoadInodes(inodes)) => {
                        inodes.into_iter().map(|ino| Some(Place::of_inode(ino))).collect()
                    }
                    Err(Stop::Errno(errno)) => return Err(errno),
                    Err(_) => return Err(EIO),
                }
            }
            None => vec![None],
        };
        let busy = self.snapshots.readers.busy();
        if busy.len() >= BUSY_MAX && !busy.contains(&snap) {
            self.wait(Wait::SnapshotReader, request);
            return Ok(None);
        }
        self.wait(Wait::SnapshotRead(Read { snap, place: places[0] }), request);
        for read in places.into_iter().map(|place| Read { snap, place }) {
            if self.snapshots.readers.reads.insert(read) {
                let load = read.place.map(|place| SnapshotTask::Load { snap, place });
                let task = Task::Snapshot(load.unwrap_or(SnapshotTask::Replay { snap }));
                self.start_task(Purpose::SnapshotRead(read), task, out);
            }
        }
        Ok(None)
    }

    pub(crate) fn snapshot_was_read(
        &mut self,
        read: Read,
        answer: Answer,
        out: &mut Outbox<Effect>,
    ) {
        let readers = &mut self.snapshots.readers;
        readers.reads.remove(&read);
        match (answer, read.place) {
            (Answer::Changes(changes), None) => {
                let mut table = Table::default();
                for (place, changed) in changes {
                    match changed {
                        Changed::Gone => table.end(place),
                        Changed::Rows(rows) => {
                            rows.into_iter().for_each(|row| table.change(place, row.0, row.1));
                        }
                    }
                }
                readers.tables.insert(read.snap, (table, self.now));
            }
            (Answer::Rows(rows), Some(place)) => {
                readers.tables.entry(read.snap).and_modify(|(table, _)| table.loaded(place, rows));
            }
            (Answer::Refused(error), _) => {
                let is_removed = error.code == ErrorCode::Canceled;
                if !is_removed {
                    let text = format!("cannot read a snapshot of '{}': {error}", self.name);
                    out.push(Effect::Log { level: LogLevel::Error, text });
                }
                for request in self.waits.remove(&Wait::SnapshotRead(read)).unwrap_or_default() {
                    self.refuse(request, if is_removed { ESTALE } else { EIO }, 0);
                }
            }
            (answer, _) => unreachable!("{read:?} is answered by {answer:?}"),
        }
        self.wake(Wait::SnapshotRead(read));
        self.wake(Wait::SnapshotReader);
    }

    pub(super) fn shrink_readers(&mut self) {
        let budget = (self.config.cache_bytes_max / 4).max(BUDGET_BYTES_MIN);
        let (busy, tables) = (self.snapshots.readers.busy(), &mut self.snapshots.readers.tables);
        let mut by_use = Vec::new();
        for (&snap, (table, used)) in tables.iter_mut() {
            let allowance = if busy.contains(&snap) { LOADING_BYTES_MAX } else { 0 };
            table.shrink(budget / READERS_MIN + allowance, u64::MAX);
            by_use.push((*used, snap, table.cache_bytes() + table.unsettled_bytes()));
        }
        by_use.sort_unstable();
        let mut total = 0;
        for (newer, (used, snap, bytes)) in by_use.into_iter().rev().enumerate() {
            total += bytes;
            let fits = newer < READERS_MIN || newer < READERS_MAX && total <= budget;
            if !busy.contains(&snap) && (!fits || self.now >= used + IDLE_MAX) {
                tables.remove(&snap);
            }
        }
    }
}
