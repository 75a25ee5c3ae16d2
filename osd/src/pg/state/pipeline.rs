//! Clients' operations on the primary, in a queue for each object.
//!
//! **Invariant:** an operation is found by its request as long as it is here, and leaves its queue
//! with itself.

use crate::objects::ops::{ReadCache, ReadWanted, WatchAction};
use crate::stages::{Part, Stopwatch, Subject};
use nacre_store::StoreError;
use nacre_types::{
    ClientId, EVersion, Epoch, Instant, Needs, ObjectId, RequestId, SequenceMap, mutant,
};
use nacre_wire::op::{OsdOp, OsdOpReply};
use nacre_wire::{Data, Peer};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Most clients whose answered requests a PG keeps track of.
const CLIENTS_MAX: usize = 16_384;

/// Where an operation is.
#[derive(Clone, PartialEq, Debug)]
pub enum Stage {
    Queued,
    /// Waits for that many pieces of data from the store.
    Reading {
        outstanding: usize,
        failed: Option<StoreError>,
        /// The object's version, if the one piece is the whole answer.
        plain: Option<EVersion>,
    },
    /// A write that is submitted, or a watch that is being stored; its answer is ready.
    InFlight {
        reply: Box<OsdOpReply>,
        data: Data,
    },
    /// Seen before as this version, which is not committed by all yet.
    Duplicate(EVersion),
    /// A notification that waits for its watchers.
    Notifying {
        reply: Box<OsdOpReply>,
        op: usize,
    },
}

/// One client request.
#[derive(Clone, Debug)]
pub struct ClientOp {
    pub from: Peer,
    pub request: RequestId,
    /// The sender's epoch.
    pub sent_in: Epoch,
    /// The authmap and osdmap by which its sender was allowed to.
    pub judged: (Epoch, Epoch),
    /// Memory it is counted with.
    pub weight: u64,
    pub message: OsdOp,
    pub data: Data,
    /// As named: the head or a snapshot of it.
    pub object: Arc<ObjectId>,
    pub write: bool,
    pub received: Instant,
    pub stage: Stage,
    pub reads: ReadCache,
    pub wanted: Vec<ReadWanted>,
    pub arrived: Vec<Option<Data>>,
    pub fetching: crate::pg::fetching::Fetching,
    /// What it waits for while it is queued.
    pub wait: Needs,
    pub watch: Vec<WatchAction>,
    /// If its time is measured.
    pub stopwatch: Option<Box<Stopwatch>>,
}

/// The operations on one head and its clones: those that wait, by number, and those under way.
#[derive(Clone, Debug, Default)]
pub struct ObjectQueue {
    pub waiting: VecDeque<u64>,
    /// Reads that wait for their data.
    pub readers: usize,
    /// Writes that not all members have committed.
    pub writers: usize,
    /// A write that waits for data it needs.
    pub executing: bool,
}

impl ObjectQueue {
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.readers == 0 && self.writers == 0 && !self.executing
    }
}

impl ClientOp {
    /// The name of its queue.
    pub fn head(&self) -> Arc<ObjectId> {
        if self.object.snap.is_head() { self.object.clone() } else { self.object.head().into() }
    }

    /// What is kept of it if it is measured; what it read had so many bytes.
    pub fn subject(&self, bytes_read: u64) -> Subject {
        Subject {
            request: self.request,
            entity: self.from.entity.clone(),
            object: ObjectId::clone(&self.object),
            write: self.write,
            bytes: if self.write { self.data.bytes.len() as u64 } else { bytes_read },
        }
    }
}

/// The clients' requests that a primary holds, numbered in the order they came.
#[derive(Debug, Default)]
pub struct Pipeline {
    next: u64,
    ops: SequenceMap<Box<ClientOp>>,
    /// By head.
    objects: BTreeMap<Arc<ObjectId>, ObjectQueue>,
    /// The empty list of the queue that was dropped last. The next queue takes it, and need not allocate.
    spare_list: VecDeque<u64>,
    requests: BTreeMap<RequestId, u64>,
    /// Heads whose writes operations on other objects wait for.
    awaited: BTreeSet<ObjectId>,
    /// Below it each client has all its answers: what still arrives of that was sent long ago and
    /// must not run again, although the log may have forgotten it.
    answered: BTreeMap<ClientId, u64>,
    pub counters: Counters,
}

/// Since the primary took over.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub read_ops: u64,
    pub read_bytes: u64,
    pub write_ops: u64,
    pub write_bytes: u64,
}

impl Pipeline {
    /// Whether a write to the object or its clones is being carried out or has not been committed
    /// by all.
    pub fn is_written(&self, object: &ObjectId) -> bool {
        let queue = self.queue(&object.head());
        queue.is_some_and(|queue| {
            queue.writers > 0 || queue.executing && !mutant!(ExecutingNotWritten)
        })
    }

    /// Whether no operation waits or is under way.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// How many operations wait or are under way.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// In the order they came.
    pub fn iter(&self) -> impl Iterator<Item = (&u64, &ClientOp)> {
        self.ops.iter().map(|(id, op)| (id, &**op))
    }

    /// All operations in the order they came, without their numbers.
    pub fn ops(&self) -> impl Iterator<Item = &ClientOp> {
        self.ops.values().map(Box::as_ref)
    }

    /// The operation of that number; `None` once it has left.
    pub fn get(&self, id: u64) -> Option<&ClientOp> {
        self.ops.get(&id).map(Box::as_ref)
    }

    /// The operation of that number, to move it on; `None` once it has left.
    pub fn get_mut(&mut self, id: u64) -> Option<&mut ClientOp> {
        self.ops.get_mut(&id).map(Box::as_mut)
    }

    /// The number of the operation that a request is, if it is still here.
    pub fn id_of(&self, request: RequestId) -> Option<u64> {
        self.requests.get(&request).copied()
    }

    /// Whether a client has the answer to a request; with it, it says that it has all below that
    /// number.
    pub fn has_answer(&mut self, request: RequestId, answered_below: u64) -> bool {
        let answered = self.answered.entry(request.client).or_default();
        *answered = (*answered).max(answered_below);
        if request.seq < *answered {
            return true;
        }
        if self.answered.len() > CLIENTS_MAX {
            forget_some(&mut self.answered);
        }
        false
    }

    /// Puts an operation at the end of its object's queue.
    pub fn add(&mut self, mut op: Box<ClientOp>) {
        let id = self.next;
        self.next += 1;
        op.stage = Stage::Queued;
        self.requests.insert(op.request, id);
        let new_queue = || ObjectQueue {
            waiting: std::mem::take(&mut self.spare_list),
            ..ObjectQueue::default()
        };
        self.objects.entry(op.head()).or_insert_with(new_queue).waiting.push_back(id);
        self.ops.insert(id, op);
    }

    /// Takes an operation out, and out of its queue. The queue's counts are the caller's to mend.
    pub fn remove(&mut self, id: u64) -> Option<Box<ClientOp>> {
        let op = self.ops.remove(&id)?;
        self.requests.remove(&op.request);
        if op.object.snap == nacre_types::SnapId::HEAD {
            self.leave_queue(&op.object, id);
        } else {
            self.leave_queue(&op.object.head(), id);
        }
        Some(op)
    }

    /// Takes out all operations and drops the queues. What clients have as answered stays known.
    pub fn take_all(&mut self) -> SequenceMap<Box<ClientOp>> {
        self.objects.clear();
        self.requests.clear();
        self.awaited.clear();
        std::mem::take(&mut self.ops)
    }

    /// Whatever was under way starts over, in the order it came.
    pub fn restart(&mut self, now: Instant) {
        self.objects.clear();
        self.awaited.clear();
        self.counters = Counters::default();
        for (&id, op) in self.ops.iter_mut() {
            op.stage = Stage::Queued;
            op.reads = ReadCache::new();
            (op.wanted, op.arrived, op.watch, op.fetching) = Default::default();
            op.wait = Needs::Turn;
            if let Some(stopwatch) = &mut op.stopwatch {
                stopwatch.turn(now, Part::Pg);
            }
            self.objects.entry(op.head()).or_default().waiting.push_back(id);
        }
    }

    /// The queue of a head; `None` if none is kept for it.
    pub fn queue(&self, head: &ObjectId) -> Option<&ObjectQueue> {
        self.objects.get(head)
    }

    /// The queue of a head, made if there is none; `drop_idle` removes it again.
    pub fn queue_of(&mut self, head: &ObjectId) -> &mut ObjectQueue {
        if !self.objects.contains_key(head) {
            self.objects.insert(head.clone().into(), ObjectQueue::default());
        }
        self.objects.get_mut(head).expect("it was found or made")
    }

    /// An operation on another object waits until writes of this one are committed.
    pub fn await_source(&mut self, head: ObjectId) {
        self.awaited.insert(head);
    }

    /// Whether one did, until now.
    pub fn is_awaited(&mut self, head: &ObjectId) -> bool {
        !self.awaited.is_empty() && self.awaited.remove(head)
    }

    /// Takes an operation out of those that wait for a head. It stays in the pipeline.
    pub fn leave_queue(&mut self, head: &ObjectId, id: u64) {
        if let Some(queue) = self.objects.get_mut(head) {
            queue.waiting.retain(|&other| other != id);
        }
    }

    /// Nobody may need an object's queue any more.
    pub fn drop_idle(&mut self, head: &ObjectId) {
        if self.queue(head).is_some_and(ObjectQueue::is_idle)
            && let Some(queue) = self.objects.remove(head)
        {
            self.spare_list = queue.waiting;
        }
    }

    /// Objects with operations that have not started.
    pub fn waited_for(&self) -> Vec<Arc<ObjectId>> {
        let waiting = |(_, queue): &(&Arc<ObjectId>, &ObjectQueue)| !queue.waiting.is_empty();
        self.objects.iter().filter(waiting).map(|(object, _)| object.clone()).collect()
    }
}

/// Makes room at the expense of the entity that takes the most: nobody pushes out what is known of
/// others.
fn forget_some(answered: &mut BTreeMap<ClientId, u64>) {
    let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
    for client in answered.keys() {
        *counts.entry(client.entity).or_default() += 1;
    }
    let Some((&largest, _)) = counts.iter().max_by_key(|(_, count)| **count) else { return };
    let first = ClientId { entity: largest, number: 0 };
    let oldest: Vec<ClientId> =
        answered.range(first..).take(CLIENTS_MAX / 64).map(|(&client, _)| client).collect();
    for client in oldest.iter().filter(|client| client.entity == largest) {
        answered.remove(client);
    }
}
