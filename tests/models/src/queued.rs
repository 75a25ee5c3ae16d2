//! Write-behind on top of [early replies](crate::early): a client acknowledges changes of a
//! delegated directory before the server has them.
//!
//! A change is queued, sent, executed, answered early, and at last durable. The client and the
//! server may each fail at any point. Another client reads the directory and sets a quota on it.

use stateright::{Model, Property};

const CHANGES_MAX: u8 = 3;
const CRASHES_MAX: u8 = 2;

/// The protocol's rules. Without any one of them, a property fails.
#[derive(Clone, Copy, Debug)]
pub struct Queued {
    /// The client sends its queue before it releases the directory.
    pub sends_before_release: bool,
    /// No request overtakes a queued change at the server.
    pub executes_in_order: bool,
    /// A read by another client waits until the directory is released.
    pub read_recalls: bool,
    /// So does a new quota.
    pub quota_recalls: bool,
    /// The client relies on a delegation only once the journal has it.
    pub delegation_is_durable: bool,
    /// A successor replays the early replies before the rest of the queue.
    pub replays: bool,
}

impl Queued {
    pub const ALL: Queued = Queued {
        sends_before_release: true,
        executes_in_order: true,
        read_recalls: true,
        quota_recalls: true,
        delegation_is_durable: true,
        replays: true,
    };
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Record {
    Delegate,
    Change(u8),
    Release,
    Quota,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    /// Changes that have returned to programs, numbered from 0.
    acknowledged: u8,
    unsent: Vec<Record>,
    /// Sent, and not answered.
    pending: Vec<Record>,
    answered: Vec<Record>,
    is_releasing: bool,
    is_absent: bool,
    is_evicted: bool,
    history: Vec<Record>,
    /// How much of the history is in the journal.
    durable: usize,
    crashes: u8,
    has_refused: bool,
    has_stale_read: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Queue,
    Send,
    Release,
    Execute(usize),
    Answer,
    Journal,
    Crash,
    ComeBack,
    Evict,
    Read,
    SetQuota,
}

impl State {
    fn has(&self, record: Record) -> bool {
        self.history.contains(&record)
    }

    fn is_delegated(&self) -> bool {
        self.has(Record::Delegate) && !self.has(Record::Release) && !self.is_evicted
    }

    fn changes(&self) -> Vec<u8> {
        let number = |one: &Record| if let Record::Change(id) = one { Some(*id) } else { None };
        self.history.iter().filter_map(number).collect()
    }

    fn execute(&mut self, record: Record) {
        if !self.has(record) {
            let is_allowed = self.is_delegated() && !self.has(Record::Quota);
            self.has_refused |= !is_allowed && record != Record::Release;
            self.history.push(record);
        }
    }
}

impl Model for Queued {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let durable = usize::from(self.delegation_is_durable);
        vec![State { history: vec![Record::Delegate], durable, ..State::default() }]
    }

    fn actions(&self, s: &State, actions: &mut Vec<Action>) {
        let mut allow = |action, is_allowed: bool| actions.extend(is_allowed.then_some(action));
        let (lives, is_attached) = (!s.is_evicted, !s.is_evicted && !s.is_absent);
        allow(Action::Queue, lives && !s.is_releasing && s.acknowledged < CHANGES_MAX);
        allow(Action::Release, lives && !s.is_releasing);
        allow(Action::Send, lives);
        for at in 0..s.pending.len() {
            let is_next = s.pending[..at].iter().all(|&earlier| s.has(earlier));
            allow(Action::Execute(at), is_attached && (is_next || !self.executes_in_order));
        }
        allow(Action::Answer, is_attached && s.pending.first().is_some_and(|&one| s.has(one)));
        allow(Action::Journal, s.durable < s.history.len());
        allow(Action::Crash, s.crashes < CRASHES_MAX);
        allow(Action::ComeBack, lives && s.is_absent);
        allow(Action::Evict, lives);
        allow(Action::Read, !s.is_delegated() || !self.read_recalls);
        let needs_recall = s.is_delegated() && self.quota_recalls;
        allow(Action::SetQuota, !s.has(Record::Quota) && !needs_recall);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut s = last.clone();
        match action {
            Action::Queue => {
                s.unsent.push(Record::Change(s.acknowledged));
                s.acknowledged += 1;
            }
            Action::Send => s.pending.append(&mut s.unsent),
            Action::Release => {
                if self.sends_before_release {
                    s.pending.append(&mut s.unsent);
                }
                s.pending.push(Record::Release);
                s.is_releasing = true;
            }
            Action::Execute(at) => s.execute(s.pending[at]),
            Action::Answer => s.answered.push(s.pending.remove(0)),
            Action::Journal => s.durable += 1,
            Action::Crash => {
                s.history.truncate(s.durable);
                (s.crashes, s.is_absent) = (s.crashes + 1, true);
            }
            Action::ComeBack => {
                last.answered.iter().filter(|_| self.replays).for_each(|&one| s.execute(one));
                s.is_absent = false;
            }
            Action::Evict => s.is_evicted = true,
            Action::Read => {
                s.has_stale_read |= !s.is_evicted && s.changes().len() < s.acknowledged.into();
            }
            Action::SetQuota => s.history.push(Record::Quota),
        }
        Some(s)
    }

    fn properties(&self) -> Vec<Property<Queued>> {
        vec![
            Property::always("only a suffix is missing", |_, s: &State| {
                s.changes().into_iter().zip(0..).all(|(id, at)| id == at)
            }),
            Property::always("a read shows all of a live client", |_, s: &State| !s.has_stale_read),
            Property::always("no acknowledged change is refused", |_, s: &State| !s.has_refused),
            Property::sometimes("a lost client keeps a part of its changes", |_, s: &State| {
                s.is_evicted && (1..s.acknowledged.into()).contains(&s.changes().len())
            }),
        ]
    }
}
