//! Work that somebody noticed and nobody waits for: whoever runs [`crate::Store::work`] does it.
//! Where nobody does, or the process ends, the walk finds it.

use crate::tree::Tree;
use crate::writer::Place;
use nacre_index::{BlobName, Mover};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// More than these are left to the walk.
const CHORES_MAX: usize = 1000;

#[allow(clippy::large_enum_variant, reason = "there are few, and most are the larger one")]
pub(crate) enum Chore {
    /// A range has more than it should.
    Split(Tree, u64),
    /// A call has completed a handover, and left the cleanup.
    FinishMove(Tree, Mover),
    /// A blob was begun that will not be put.
    Abandon(Place, BlobName),
}

#[derive(Clone, Default)]
pub(crate) struct Chores {
    shared: Rc<Shared>,
}

#[derive(Default)]
struct Shared {
    waiting: RefCell<VecDeque<Chore>>,
    worker: RefCell<Option<Waker>>,
}

impl Chores {
    /// Queues a chore and wakes a worker. It is dropped if `CHORES_MAX` wait, or if it is a split
    /// that waits already.
    pub fn add(&self, chore: Chore) {
        let mut waiting = self.shared.waiting.borrow_mut();
        let is_known = |known: &Chore| match (known, &chore) {
            (Chore::Split(tree, range), Chore::Split(other, new)) => {
                tree.name() == other.name() && range == new
            }
            _ => false,
        };
        if waiting.len() < CHORES_MAX && !waiting.iter().any(is_known) {
            waiting.push_back(chore);
        }
        drop(waiting);
        if let Some(worker) = self.shared.worker.take() {
            worker.wake();
        }
    }

    /// The next one, once there is one.
    pub async fn next(&self) -> Chore {
        poll_fn(|cx| match self.shared.waiting.borrow_mut().pop_front() {
            Some(chore) => Poll::Ready(chore),
            None => {
                *self.shared.worker.borrow_mut() = Some(cx.waker().clone());
                Poll::Pending
            }
        })
        .await
    }
}
