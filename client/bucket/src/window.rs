//! Several futures at once, whose results are taken in the order in which they were begun.

use crate::Result;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

type Work<T> = Pin<Box<dyn Future<Output = Result<T>>>>;

enum Slot<T> {
    Running(Work<T>),
    Done(Result<T>),
}

pub(crate) struct Window<T> {
    slots: VecDeque<Slot<T>>,
}

impl<T> Window<T> {
    /// An empty window. It has no bound of its own: the caller keeps one by `len`.
    pub fn new() -> Window<T> {
        Window { slots: VecDeque::new() }
    }

    /// How many results are still to be taken, whether their futures run or are done.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Begins something beside what runs already.
    pub async fn begin(&mut self, work: impl Future<Output = Result<T>> + 'static) {
        self.slots.push_back(Slot::Running(Box::pin(work)));
        poll_fn(|cx| {
            self.turn(cx);
            Poll::Ready(())
        })
        .await;
    }

    fn turn(&mut self, cx: &mut Context<'_>) {
        for slot in &mut self.slots {
            if let Slot::Running(work) = slot
                && let Poll::Ready(result) = work.as_mut().poll(cx)
            {
                *slot = Slot::Done(result);
            }
        }
    }

    /// What came of the oldest, while all go on; `None` if there is none.
    pub async fn next(&mut self) -> Option<Result<T>> {
        poll_fn(|cx| {
            self.turn(cx);
            match self.slots.front() {
                None => Poll::Ready(None),
                Some(Slot::Running(_)) => Poll::Pending,
                Some(Slot::Done(_)) => match self.slots.pop_front() {
                    Some(Slot::Done(result)) => Poll::Ready(Some(result)),
                    _ => unreachable!("the first one is done"),
                },
            }
        })
        .await
    }
}
