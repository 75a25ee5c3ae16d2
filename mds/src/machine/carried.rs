//! Replays the requests that a lost client has stored with its data, as the first stage of its
//! eviction. Other clients wait for that as for a client that replays them itself.
//!
//! The lists stay in their objects. A request is in the journal if its reply is recorded, or if its
//! number is below the session's floor, which is stored in the batch that removes such records.

use super::{Effect, Mds, Purpose, Request};
use crate::event::Answer;
use crate::sessions::Session;
use nacre_client::fs::CarriedRequests;
use nacre_types::{Feature, Instant, Level, Outbox, mutant};
use nacre_wire::SessionId;
use nacre_wire::messages::{FsEarly, FsReply, LogLevel};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// In place of a session: the replay for the session that the request's second half names.
pub(super) const CARRIED: u64 = u64::MAX - 30;
/// A read of the lists that takes longer is logged, because the whole tree waits for it.
const SLOW_READ: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Carried {
    /// Those of clients that can carry requests.
    pub(super) connections: BTreeSet<SessionId>,
    /// The tasks that the driver has not taken yet, with the files to read.
    reads: Vec<(u64, Range<u64>)>,
    /// By session. It is empty while the lists are being read.
    replays: BTreeMap<u64, Vec<CarriedRequests>>,
    /// When each read that has not ended is reported as slow.
    slow_at: BTreeMap<u64, Instant>,
}

impl Carried {
    pub(super) fn note_level(&mut self, connection: SessionId, level: Level) {
        if level.has(Feature::CarriedRequests) {
            self.connections.insert(connection);
        }
    }
}

impl Session {
    fn has_run(&self, seq: u64) -> bool {
        seq == 0 || self.answered.contains(&seq) || seq < self.floor && !mutant!(CarriedRepeated)
    }
}

impl Mds {
    /// Replies to an announced size as soon as any successor would look for the session's carried
    /// requests. False if the reply has to wait for the session's changes instead.
    pub(super) fn accept_carried(&mut self, request: Request) -> bool {
        let (id, open) = (request.0, self.open_batch());
        let Some(session) = self.sessions.get_mut(&id) else { return false };
        let is_able = session.connection.is_some_and(|on| self.carried.connections.contains(&on));
        if !is_able || session.early.is_none() || !self.head_level.has(Feature::CarriedRequests) {
            return false;
        }
        let is_new: bool = session.carries_from.is_none();
        let recorded: u64 = *session.carries_from.get_or_insert(open);
        let early = Some(FsEarly { batch: session.changed, wall_ns: self.wall_ns });
        if is_new {
            self.record_session(id);
        }
        let batch: u64 = if mutant!(CarriedUnrecorded) { 0 } else { recorded };
        self.reply(request, FsReply { early, ..FsReply::default() }, batch);
        true
    }

    /// Whether data objects may have changes of this session that this server lacks.
    pub(super) fn may_have_carried(&self, id: u64) -> bool {
        self.may_redo(id) && self.sessions[&id].carries_from.is_some() && !mutant!(CarriedIgnored)
    }

    /// Starts the replay once the client's lease is over: it relies on no write that ends later.
    pub(super) fn read_carried(&mut self, id: u64, out: &mut Outbox<Effect>) {
        if self.carried.slow_at.get(&id).is_some_and(|&at| at <= self.now) {
            self.carried.slow_at.remove(&id);
            let (name, pool, client) = (&self.name, &self.data_pool, self.describe(id));
            let text: String = format!(
                "'{name}' waits for pool '{pool}', which has the last files that {client} has \
                 closed: make its PGs active, as `nacre health detail` describes"
            );
            out.push(Effect::ClusterLog { level: LogLevel::Warning, text });
        }
        if self.sessions[&id].has_lease(self.now) || self.carried.replays.contains_key(&id) {
            return;
        }
        let Ok(Some(next)) = self.try_out(id, |view| view.own_number()).0 else {
            return self.request_fence(id, out);
        };
        self.carried.replays.insert(id, Vec::new());
        self.carried.slow_at.insert(id, self.now + SLOW_READ);
        self.last_task += 1;
        self.tasks.insert(self.last_task, Purpose::ReadCarried(id));
        self.carried.reads.push((self.last_task, CarriedRequests::carriers(next)));
    }

    /// The tasks that read the lists of these files, and answer with one row for each list. They
    /// are no `Task`, because that type is released and cannot gain a variant.
    pub(crate) fn take_carried_reads(&mut self) -> Vec<(u64, Range<u64>)> {
        std::mem::take(&mut self.carried.reads)
    }

    pub(super) fn carried_read(&mut self, id: u64, answer: Answer) {
        let Answer::Rows(rows) = answer else { unreachable!("lists are answered by {answer:?}") };
        self.carried.slow_at.remove(&id);
        let lists = rows.into_iter().filter_map(|(_, value)| CarriedRequests::decode(value).ok());
        self.carried.replays.insert(id, lists.filter(|list| list.writer == id).collect());
        self.ready.push_back((CARRIED, id));
    }

    pub(super) fn replay_carried(&mut self, id: u64, out: &mut Outbox<Effect>) {
        let Some(mut lists) = self.carried.replays.remove(&id) else { return };
        loop {
            let session: &Session = &self.sessions[&id];
            lists.retain_mut(|list| {
                list.requests.retain(|redo| !session.has_run(redo.seq));
                !list.requests.is_empty()
            });
            let is_next = |list: &&mut CarriedRequests| {
                session.has_run(list.after) || mutant!(CarriedUnordered)
            };
            let Some(next) = lists.iter_mut().find(is_next) else { break };
            match self.run_again(id, &mut next.requests, out) {
                Ok(None) => {}
                Ok(Some(wait)) => {
                    self.carried.replays.insert(id, lists);
                    return self.wait(wait, (CARRIED, id));
                }
                Err(_) => break,
            }
        }
        self.end_carried(id, lists.is_empty(), out);
    }

    /// Continues the eviction. `is_whole` says that all requests that were found have run.
    pub(super) fn end_carried(&mut self, id: u64, is_whole: bool, out: &mut Outbox<Effect>) {
        self.carried.replays.remove(&id);
        if !is_whole {
            let text: String = format!(
                "changes lost in '{}': the last files that {} has closed cannot be restored, \
                 because an object is damaged",
                self.name,
                self.describe(id)
            );
            out.push(Effect::ClusterLog { level: LogLevel::Error, text });
        }
        self.request_fence(id, out);
    }
}
