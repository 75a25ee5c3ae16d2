//! What happens to a metadata server and what it does.

use crate::journal::{Batch, Segment};
use crate::place::Place;
use crate::scrub::objects::{DataQuery, DataReply};
use bytes::Bytes;
use nacre_admin::subvolume::Snapshot;
use nacre_client::fs::SizeStamp;
use nacre_types::{EntityName, Epoch, Instant};
use nacre_wire::messages::LogLevel;
use nacre_wire::{Message, OpError, Peer, SessionId};

/// Whoever may read a file system's data may mount it; whoever may write that may change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    pub read: bool,
    pub write: bool,
}

/// What goes into a metadata server's machine: time, clients' messages, and the ends of its tasks.
#[derive(Clone, PartialEq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all events are requests")]
pub enum Event {
    Tick {
        /// Wall time in nanoseconds, for stamps only.
        wall_ns: i64,
        /// Until when this server may speak: the monitors have lately said that it still serves.
        speaks_until: Instant,
        /// The cluster takes nothing that needs space: what frees it goes on.
        is_full: bool,
    },
    Received {
        from: Peer,
        /// The request's number in its client, and the client's own.
        seq: u64,
        client: u64,
        /// What the sender may do with the file system now.
        rights: Rights,
        message: Message,
    },
    /// An administrator's command.
    Admin {
        from: Peer,
        seq: u64,
        rights: Rights,
        /// The sender has the cap `mon=allow rw`.
        is_admin: bool,
        json: String,
    },
    Closed(SessionId),
    /// A task has ended.
    Done {
        task: u64,
        result: Result<Answer, String>,
    },
}

/// What a metadata server's machine asks of its driver, to be carried out in order.
#[derive(Clone, PartialEq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all effects are answers")]
pub enum Effect {
    Send {
        to: SessionId,
        seq: u64,
        message: Message,
    },
    Close(SessionId),
    /// Tasks run side by side; those on one object in the order in which they were given.
    Start {
        task: u64,
        what: Task,
    },
    Log {
        level: LogLevel,
        text: String,
    },
    /// A line for the server's own log and for the cluster log.
    ClusterLog {
        level: LogLevel,
        text: String,
    },
    /// It cannot start, and why. It has written nothing.
    Stop(String),
}

/// What is asked of the object store and the monitors. Nothing here gives up but for damage: it is
/// tried until it is done, or until this server is shut out.
#[derive(Clone, PartialEq, Debug)]
pub enum Task {
    ReadHead,
    WriteHead(Bytes),
    /// All rows of an object. One that does not exist has none.
    Load(Place),
    /// Rows to set and to remove.
    Save {
        place: Place,
        rows: Vec<(Bytes, Option<Bytes>)>,
    },
    RemoveObject(Place),
    ReadJournal(Segment),
    WriteJournal {
        segment: Segment,
        offset: u64,
        bytes: Bytes,
    },
    RemoveJournal(Segment),
    /// Removes what a generation of a file has between two offsets.
    RemoveData {
        ino: u64,
        generation: u64,
        from: u64,
        to: u64,
    },
    /// Shuts a client out of the cluster.
    Evict {
        entity: EntityName,
        client: u64,
    },
    /// Fences a client instance whose process has ended.
    FencePredecessor {
        entity: EntityName,
        client: u64,
    },
    /// Removes a generation of a file that will never be read again. Its data ends before `to`.
    PurgeData {
        ino: u64,
        generation: u64,
        to: u64,
    },
    /// Has the monitors refuse level 1 clients from now on.
    RequireLevel {
        run: u64,
    },
    Snapshot(SnapshotTask),
    /// Lists or measures data objects for a scrub.
    QueryData(DataQuery),
    /// Reads the size stamps that a lost writer may have left in a file.
    ReadStamps {
        ino: u64,
        generation: u64,
        size: u64,
        limit: u64,
    },
}

/// A task for snapshots. Its failure is [`Answer::Refused`].
#[derive(Clone, PartialEq, Debug)]
pub enum SnapshotTask {
    /// Allocates a pending snapshot at the monitors, and returns it.
    Begin { run: u64, snapshot: Box<Snapshot> },
    /// Adds a snapshot to the context of all later writes.
    Preserve { metadata_snap: u64, data_snap: u64 },
    /// Marks a pending snapshot ready, or stores the new name of a ready one.
    Commit { run: u64, snapshot: Box<Snapshot> },
    /// Removes a snapshot, and returns those that remain.
    Drop { tree: u32, run: u64, id: u64 },
    /// Returns the changes in the journal at a snapshot of the metadata pool.
    Replay { snap: u64 },
    /// Returns the rows of an object at that snapshot.
    Load { snap: u64, place: Place },
}

impl Task {
    /// Whether the file system stands still until this is done.
    pub(crate) fn is_metadata_write(&self) -> bool {
        use Task::{RemoveObject, Save, WriteHead, WriteJournal};
        matches!(self, WriteHead(_) | WriteJournal { .. } | Save { .. } | RemoveObject(_))
    }
}

/// What a `Task` brought; it comes back in `Event::Done`.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    Done,
    Rows(Vec<(Bytes, Bytes)>),
    /// None: there is no such object.
    Bytes(Option<Bytes>),
    /// The osdmap from which on it holds.
    Epoch(Epoch),
    Snapshots(Vec<Snapshot>),
    Changes(Batch),
    Data(DataReply),
    Refused(OpError),
    /// With the error of an object before them, if one cannot be read.
    Stamps(Vec<SizeStamp>, Option<String>),
}
