//! Keeps conflicting calls in the order of their submission.
//!
//! Two kinds of call outlive their caller's wait: a write that `AsyncWrite` has accepted, and a
//! call whose future was dropped. A later call must see the first, and must not be overwritten by
//! either.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Weak;
use std::task::{Poll, Waker};

/// What a call touches.
pub enum Access {
    Read(Range<u64>),
    /// A read of a file, where a write beyond the range can move the end past it.
    ReadGrowing(Range<u64>),
    Write(Range<u64>),
    /// Waits for earlier writes, and delays no later I/O.
    AfterWrites,
    /// Waits for all earlier calls, and delays no later I/O.
    AfterAll,
    /// Waits for earlier calls on the same name whose `caller` is gone.
    Name {
        name: String,
        caller: Weak<()>,
    },
}

impl Access {
    /// Conflicts with all reads and writes.
    pub const WRITE_ALL: Access = Access::Write(0..u64::MAX);

    pub fn read(offset: u64, length: usize) -> Access {
        Access::Read(offset..offset.saturating_add(length as u64))
    }

    pub fn write(offset: u64, length: u64) -> Access {
        Access::Write(offset..offset.saturating_add(length))
    }

    fn must_follow(&self, earlier: &Access) -> bool {
        use Access::{AfterAll, AfterWrites, Name, Read, ReadGrowing, Write};
        match (self, earlier) {
            (AfterAll, _) | (AfterWrites, Write(_)) => true,
            (ReadGrowing(a), Write(b)) => a.start < b.end,
            (Read(a) | Write(a), Write(b)) | (Write(a), Read(b) | ReadGrowing(b)) => {
                a.start < b.end && b.start < a.end
            }
            (Name { name, .. }, Name { name: other, caller }) => {
                name == other && caller.strong_count() == 0
            }
            _ => false,
        }
    }
}

#[derive(Default)]
pub struct Order {
    next: Cell<u64>,
    /// Running and waiting calls, each with the calls that wait for it.
    calls: RefCell<BTreeMap<u64, (Access, Vec<Waker>)>>,
}

/// A call's place in the order, until it is dropped.
pub struct Turn<'a> {
    order: &'a Order,
    number: u64,
}

impl Order {
    /// Takes a place when first polled, and waits for the earlier calls that conflict.
    pub async fn enter(&self, access: Access) -> Turn<'_> {
        let number = self.next.replace(self.next.get() + 1);
        self.calls.borrow_mut().insert(number, (access, Vec::new()));
        let turn = Turn { order: self, number };
        poll_fn(|cx| {
            let mut calls = self.calls.borrow_mut();
            let mut calls = calls.range_mut(..=number).rev().map(|(_, call)| call);
            let (own, _) = calls.next().expect("a turn stays registered until it is dropped");
            let Some((_, waiters)) = calls.find(|(earlier, _)| own.must_follow(earlier)) else {
                return Poll::Ready(());
            };
            waiters.push(cx.waker().clone());
            Poll::Pending
        })
        .await;
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let call = self.order.calls.borrow_mut().remove(&self.number);
        call.into_iter().flat_map(|(_, waiters)| waiters).for_each(Waker::wake);
    }
}
