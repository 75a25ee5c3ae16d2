//! Commands that came to this monitor and are not answered yet. Whoever leads handles them; when
//! the leader changes they are handed to the next one, and none waits for ever.

use nacre_types::{Instant, RequestId, Shares};
use nacre_wire::SessionId;
use nacre_wire::messages::Command;
use std::collections::BTreeMap;
use std::time::Duration;

/// After which a command handed to the leader is handed over again: the message may have been lost.
const RESEND: Duration = Duration::from_millis(1_000);
/// Memory of all commands together.
const BYTES_MAX: u64 = 64 << 20;
/// What the smallest command counts for: an entity's share is one of places, too.
const BYTES_MIN: u64 = 32 << 10;

/// The share of it that a command takes.
fn weight(command: &Command) -> u64 {
    ((command.json.len() + command.input.len()) as u64).max(BYTES_MIN)
}

#[derive(Clone, Debug)]
pub(crate) struct Outstanding {
    pub session: SessionId,
    pub entity: String,
    /// As the client gave it: zero if it gave none.
    pub request: RequestId,
    pub command: Command,
    pub deadline: Instant,
    /// The entity's first issue number when the command arrived, which its certificate had to meet.
    pub first_issue: u64,
    /// The term whose leader has it, and since when.
    handed: Option<(u64, Instant)>,
}

pub(crate) struct Forward {
    next: u64,
    shares: Shares<String>,
    commands: BTreeMap<u64, Outstanding>,
    ids: BTreeMap<(String, RequestId), u64>,
}

impl Default for Forward {
    fn default() -> Forward {
        let shares = Shares::new(BYTES_MAX);
        Forward { next: 0, shares, commands: BTreeMap::new(), ids: BTreeMap::new() }
    }
}

impl Forward {
    /// How many commands wait for their answer.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// The command of that number; `None` once it is answered, expired or its session closed.
    pub fn get(&self, id: u64) -> Option<&Outstanding> {
        self.commands.get(&id)
    }

    /// Takes a command in; `false` if the entity has its share of what can be out. A resend of one
    /// that is still out takes over its place.
    pub fn add(
        &mut self,
        session: SessionId,
        (entity, first_issue): (String, u64),
        request: RequestId,
        command: Command,
        deadline: Instant,
    ) -> bool {
        let named = request != RequestId::default();
        let key = (entity.clone(), request);
        if let Some(&id) = self.ids.get(&key).filter(|_| named)
            && let Some(known) = self.commands.get_mut(&id)
        {
            (known.session, known.deadline, known.first_issue) = (session, deadline, first_issue);
            return true;
        }
        if !self.shares.take(&entity, weight(&command)) {
            return false;
        }
        self.next += 1;
        if named {
            self.ids.insert(key, self.next);
        }
        let outstanding =
            Outstanding { session, entity, request, command, deadline, first_issue, handed: None };
        self.commands.insert(self.next, outstanding);
        true
    }

    /// Takes a command out and gives its entity's share back; `None` if it is gone already.
    pub fn remove(&mut self, id: u64) -> Option<Outstanding> {
        let outstanding = self.commands.remove(&id)?;
        self.shares.give_back(&outstanding.entity, weight(&outstanding.command));
        self.ids.remove(&(outstanding.entity.clone(), outstanding.request));
        Some(outstanding)
    }

    /// Forgets the commands of a session. What the leader has of them may still take effect.
    pub fn session_closed(&mut self, session: SessionId) {
        let ids: Vec<u64> =
            self.commands.iter().filter(|(_, c)| c.session == session).map(|(&id, _)| id).collect();
        for id in ids {
            self.remove(id);
        }
    }

    /// Commands to hand to the leader of `term`, who is this monitor if `local`: then nothing gets
    /// lost on the way.
    pub fn due(&mut self, now: Instant, term: u64, local: bool) -> Vec<u64> {
        let mut due = Vec::new();
        for (&id, command) in &mut self.commands {
            let has_it = command
                .handed
                .is_some_and(|(to, at)| to == term && (local || now.since(at) < RESEND));
            if !has_it {
                command.handed = Some((term, now));
                due.push(id);
            }
        }
        due
    }

    /// The leader lost it: hand it over again at the next occasion.
    pub fn not_handed(&mut self, id: u64) {
        if let Some(command) = self.commands.get_mut(&id) {
            command.handed = None;
        }
    }

    /// Takes out the commands whose deadline has come; the caller tells their senders.
    pub fn expired(&mut self, now: Instant) -> Vec<Outstanding> {
        let ids: Vec<u64> =
            self.commands.iter().filter(|(_, c)| c.deadline <= now).map(|(&id, _)| id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    /// Panics if the shares or the index by request do not fit the commands.
    pub fn check(&self) {
        assert_eq!(
            self.shares.used(),
            self.commands.values().map(|c| weight(&c.command)).sum::<u64>()
        );
        for ((entity, request), id) in &self.ids {
            let command = self.commands.get(id).expect("an index names a command");
            assert!(&command.entity == entity && &command.request == request);
        }
    }
}
