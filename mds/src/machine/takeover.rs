//! Passing a session from a dead client instance to its successor.
//!
//! The session keeps its number, and with it its recorded replies and the files that it writes.
//! The successor is attached only after the predecessor's writes can no longer land, and after the
//! journal names the new owner, whom a later eviction has to fence.

use super::{Effect, Mds, Purpose};
use crate::event::{Answer, Rights, Task};
use crate::sessions::{Fencing, Session};
use nacre_types::{Outbox, mutant};
use nacre_wire::Peer;
use nacre_wire::errno::{EAGAIN, EINVAL};
use nacre_wire::messages::{FS_PREDECESSORS_MAX, FsAttach, FsAttached, FsTakeOver};
use std::time::Duration;

/// Pause before a fence that the monitors refused is requested again.
const FENCE_RETRY: Duration = Duration::from_secs(1);

impl Mds {
    pub(super) fn take_over(
        &mut self,
        from: &Peer,
        seq: u64,
        client: u64,
        rights: Rights,
        takeover: FsTakeOver,
        out: &mut Outbox<Effect>,
    ) {
        let moved = self
            .check_attachment(from, rights, &takeover.attach)
            .and_then(|()| self.move_session(from, client, &takeover, out));
        let attach = FsAttach { again: true, ..takeover.attach };
        match moved.and_then(|()| self.connect(from, client, rights, &attach)) {
            Ok(id) => self.begin_attaching(id, seq, attach, true, out),
            Err((errno, message)) => {
                let message = FsAttached { errno, message, ..FsAttached::default() }.into();
                out.push(Effect::Send { to: from.session, seq, message });
            }
        }
    }

    /// Makes `client` the owner of its predecessor's session, if there is one.
    fn move_session(
        &mut self,
        from: &Peer,
        client: u64,
        takeover: &FsTakeOver,
        out: &mut Outbox<Effect>,
    ) -> Result<(), (u32, String)> {
        if takeover.predecessors.len() > FS_PREDECESSORS_MAX {
            return Err((EINVAL, format!("it names more than {FS_PREDECESSORS_MAX} predecessors")));
        }
        let is_own = |one: &Session| one.entity == from.entity && one.client == client;
        if self.sessions.values().any(is_own) {
            return Ok(());
        }
        let is_former = |one: &Session| {
            one.entity == from.entity && takeover.predecessors.contains(&one.client) && !one.evicted
        };
        let Some((&id, session)) = self.sessions.iter_mut().find(|(_, one)| is_former(one)) else {
            return Ok(());
        };
        let waits = || Err((EAGAIN, "the previous instance of this client is being fenced".into()));
        match &session.fencing {
            _ if !takeover.fence || mutant!(TakeoverUnfenced) => {}
            Some(Fencing::Done) => {}
            Some(Fencing::Requested) => return waits(),
            Some(Fencing::Refused { retry_at, why }) if self.now < *retry_at => {
                return Err((EAGAIN, format!("cannot fence the previous instance: {why}")));
            }
            None | Some(Fencing::Refused { .. }) => {
                if session.fencing.replace(Fencing::Requested).is_none() {
                    session.heard = self.now;
                }
                let (entity, client) = (session.entity.clone(), session.client);
                let task = Task::FencePredecessor { entity, client };
                self.start_task(Purpose::FencePredecessor(id, client), task, out);
                return waits();
            }
        }
        (session.client, session.fencing) = (client, None);
        self.record_session(id);
        Ok(())
    }

    pub(super) fn predecessor_fenced(
        &mut self,
        id: u64,
        client: u64,
        result: Result<Answer, String>,
    ) {
        let fencing = match result {
            Ok(Answer::Epoch(epoch)) => {
                self.epoch = self.epoch.max(epoch);
                Fencing::Done
            }
            Ok(answer) => unreachable!("a fence is answered by {answer:?}"),
            Err(why) => Fencing::Refused { retry_at: self.now + FENCE_RETRY, why },
        };
        if let Some(session) = self.sessions.get_mut(&id).filter(|one| one.client == client) {
            session.fencing = Some(fencing);
        }
    }

    /// A client announces its successor.
    pub(super) fn suspend(&mut self, from: &Peer) {
        let id = self.connections.get(&from.session).filter(|id| !self.holds.is_absent(**id));
        let (Some(&id), batch) = (id, self.open_batch()) else { return };
        let Some(session) = self.sessions.get_mut(&id) else { return };
        session.heard = self.now;
        if !std::mem::replace(&mut session.is_suspended, true) {
            // The journal has its early replies before this record, and its next sync waits for it.
            (session.early, session.changed) = (None, batch);
            self.record_session(id);
        }
    }
}
