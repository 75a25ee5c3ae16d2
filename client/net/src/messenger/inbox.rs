//! Events waiting for the reactor, bounded in bytes by making readers wait: first those of the
//! entity that has most.

use super::MessengerEvent;
use nacre_types::Shares;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

/// What an event costs besides its body and payload.
const EVENT_BYTES: usize = 256;

pub(super) struct Inbox {
    bytes_max: usize,
    state: RefCell<State>,
}

struct Entry {
    /// An event is large, and would be copied by each function on its way.
    event: Box<MessengerEvent>,
    /// Tag of the entity it came from; 0 for news.
    who: u64,
    bytes: u64,
}

struct State {
    /// The control lane and news of sessions, taken first.
    urgent: VecDeque<Entry>,
    rest: VecDeque<Entry>,
    shares: Shares<u64>,
    reactor: Option<Waker>,
    readers: Vec<Waker>,
}

impl Inbox {
    /// An empty inbox. Only `poll_room` holds readers to `bytes_max`: `push` takes everything.
    pub fn new(bytes_max: usize) -> Inbox {
        let shares = Shares::new(bytes_max as u64);
        let (urgent, rest) = Default::default();
        Inbox {
            bytes_max,
            state: RefCell::new(State { urgent, rest, shares, reactor: None, readers: vec![] }),
        }
    }

    /// Takes an event in; `who` is the tag of the entity that caused it.
    pub fn push(
        &self,
        event: impl Into<Box<MessengerEvent>>,
        who: u64,
        bytes: usize,
        urgent: bool,
    ) {
        let (event, bytes) = (event.into(), (bytes + EVENT_BYTES) as u64);
        let mut state = self.state.borrow_mut();
        state.shares.charge(&who, bytes);
        let queue = if urgent { &mut state.urgent } else { &mut state.rest };
        queue.push_back(Entry { event, who, bytes });
        let waker = state.reactor.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// The next event, urgent ones first. Wakes the readers that wait once it is half empty.
    pub fn pop(&self) -> Option<Box<MessengerEvent>> {
        let mut state = self.state.borrow_mut();
        let Entry { event, who, bytes } = match state.urgent.pop_front() {
            Some(entry) => entry,
            None => state.rest.pop_front()?,
        };
        state.shares.give_back(&who, bytes);
        if state.shares.used() <= self.bytes_max as u64 / 2 && !state.readers.is_empty() {
            let readers = std::mem::take(&mut state.readers);
            drop(state);
            readers.into_iter().for_each(Waker::wake);
        }
        Some(event)
    }

    /// Has the task woken when the next event comes. Only the last task to ask is woken.
    pub fn wake_on_event(&self, cx: &Context<'_>) {
        let reactor: &mut Option<Waker> = &mut self.state.borrow_mut().reactor;
        if reactor.as_ref().is_none_or(|known| !known.will_wake(cx.waker())) {
            *reactor = Some(cx.waker().clone());
        }
    }

    /// Ready when a reader of `who` may go on. The control lane is small and gets as much as there
    /// is in all.
    pub fn poll_room(&self, cx: &mut Context<'_>, who: u64, urgent: bool) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        let (used, total) = (state.shares.used(), self.bytes_max as u64);
        let has_room =
            if urgent { used <= total * 2 } else { used <= total && !state.shares.is_over(&who) };
        if has_room {
            return Poll::Ready(());
        }
        state.readers.push(cx.waker().clone());
        Poll::Pending
    }

    /// What the waiting events are counted with, `EVENT_BYTES` for each included.
    pub fn bytes(&self) -> usize {
        self.state.borrow().shares.used() as usize
    }
}
