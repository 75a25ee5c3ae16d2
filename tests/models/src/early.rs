//! A metadata server answers changes before they are durable, and may die together with any client.
//!
//! Two clients change two inodes. An inode's value is the list of the changes it has seen, and an
//! answer tells that list. What a living client was told must stay true for ever.

use stateright::{Model, Property};

const CLIENTS: usize = 2;
const INODES: usize = 2;
const CHANGES_MAX: u8 = 4;
const CRASHES_MAX: u8 = 2;

/// The protocol's rules; a model without one of them must take an answer back.
#[derive(Clone, Copy, Debug)]
pub struct Early {
    /// An answer waits until others' changes of its inode are durable.
    pub waits_for_others: bool,
    /// Answers reach a client in the order in which they were carried out.
    pub answers_in_order: bool,
    /// A successor carries them out again in that order.
    pub redoes_in_order: bool,
    /// A successor serves nobody until each client is back or shut out.
    pub waits_for_all: bool,
}

impl Early {
    pub const ALL: Early = Early {
        waits_for_others: true,
        answers_in_order: true,
        redoes_in_order: true,
        waits_for_all: true,
    };
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Change {
    id: u8,
    client: usize,
    inode: usize,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Client {
    /// Answers at the server: how much of the history must be durable, and where their change is.
    queued: Vec<(usize, usize)>,
    /// Its changes that were answered, each with the value that it was told.
    told: Vec<(Change, Vec<u8>)>,
    absent: bool,
    lost: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    history: Vec<Change>,
    /// How much of the history is in the journal.
    durable: usize,
    clients: [Client; CLIENTS],
    changes: u8,
    crashes: u8,
    redone: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Change { client: usize, inode: usize },
    Answer(usize),
    Journal,
    Crash,
    ComeBack(usize),
    Evict(usize),
}

fn value(history: &[Change], inode: usize) -> Vec<u8> {
    history.iter().filter(|change| change.inode == inode).map(|change| change.id).collect()
}

impl Model for Early {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, s: &State, actions: &mut Vec<Action>) {
        let serves = !self.waits_for_all || s.clients.iter().all(|one| one.lost || !one.absent);
        for (client, one) in s.clients.iter().enumerate().filter(|(_, one)| !one.lost) {
            if one.absent {
                actions.extend([Action::ComeBack(client), Action::Evict(client)]);
            } else if serves && s.changes < CHANGES_MAX {
                actions.extend((0..INODES).map(|inode| Action::Change { client, inode }));
            }
            actions.push(Action::Answer(client));
        }
        actions.extend((s.durable < s.history.len()).then_some(Action::Journal));
        actions.extend((s.crashes < CRASHES_MAX).then_some(Action::Crash));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut s = last.clone();
        match action {
            Action::Change { client, inode } => {
                let before = s.history.iter().rposition(|change| change.inode == inode);
                let other = before.filter(|&at| s.history[at].client != client);
                let needs = other.filter(|_| self.waits_for_others).map_or(0, |at| at + 1);
                s.clients[client].queued.push((needs, s.history.len()));
                s.history.push(Change { id: s.changes, client, inode });
                s.changes += 1;
            }
            Action::Answer(client) => {
                let one = &mut s.clients[client];
                let ready = one.queued.iter().position(|&(needs, _)| needs <= s.durable);
                let (_, at) =
                    one.queued.remove(ready.filter(|&at| at == 0 || !self.answers_in_order)?);
                one.told.push((s.history[at], value(&s.history[..=at], s.history[at].inode)));
            }
            Action::Journal => s.durable += 1,
            Action::Crash => {
                s.history.truncate(s.durable);
                s.crashes += 1;
                s.clients.iter_mut().for_each(|one| (one.queued, one.absent) = (Vec::new(), true));
            }
            Action::ComeBack(client) => {
                let told = s.clients[client].told.iter().map(|(change, _)| *change);
                let mut kept: Vec<Change> = told.filter(|one| !s.history.contains(one)).collect();
                if !self.redoes_in_order {
                    kept.reverse();
                }
                s.redone |= !kept.is_empty();
                s.history.extend(kept);
                s.clients[client].absent = false;
            }
            Action::Evict(client) => s.clients[client].lost = true,
        }
        Some(s)
    }

    fn properties(&self) -> Vec<Property<Early>> {
        vec![
            Property::always("what was told stays true", |_, s: &State| {
                let mut told = s.clients.iter().filter(|one| !one.absent).flat_map(|one| &one.told);
                told.all(|(change, told)| value(&s.history, change.inode).starts_with(told))
            }),
            Property::sometimes("one client is lost, and the other redoes", |_, s: &State| {
                s.redone && s.clients.iter().any(|one| one.lost && !one.told.is_empty())
            }),
        ]
    }
}
