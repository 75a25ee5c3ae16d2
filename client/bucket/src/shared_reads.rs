//! Concurrent requests for one record share a read.
//!
//! **Invariant (s3 B9):** a request joins only a read that has not been sent yet. It therefore sees
//! every change that was acknowledged before it arrived, without a lease or a clock.

use crate::Result;
use crate::records::{Record, Records};
use futures_util::future::{FutureExt as _, LocalBoxFuture, Shared, WeakShared, select};
use nacre_types::mutant;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// With more names, all are forgotten. Reads in progress go on, but are no longer joined.
const NAMES_MAX: usize = 4096;
/// A batched read collects requests until the previous one returns, but no longer than this.
const COLLECT_MAX: Duration = Duration::from_millis(10);

type Read<R> = LocalBoxFuture<'static, Result<Option<(R, u64)>>>;

struct Latest<R> {
    /// Weak, so that a read is cancelled with its last request.
    read: WeakShared<Read<R>>,
    /// The client's send round in which the read started. It is unsent until that round ends.
    started: Rc<Cell<Option<u64>>>,
}

pub(crate) struct SharedReads<R> {
    records: Records<R>,
    latest: RefCell<HashMap<String, Latest<R>>>,
}

impl<R: Record + Clone + 'static> SharedReads<R> {
    pub fn new(records: Records<R>) -> SharedReads<R> {
        SharedReads { records, latest: RefCell::default() }
    }

    /// As [`Records::get`].
    pub fn get(&self, name: &str) -> Shared<Read<R>> {
        self.join_or_start(name, false)
    }

    /// The same, but a new read first waits for the previous one, and so serves more requests.
    /// Puts do not use it: they would reach the OSDs in smaller groups, which need more commits.
    pub fn get_batched(&self, name: &str) -> Shared<Read<R>> {
        self.join_or_start(name, true)
    }

    fn join_or_start(&self, name: &str, collects: bool) -> Shared<Read<R>> {
        let round = self.records.tree.pool().cluster().send_round();
        let is_sent = |it: &Latest<R>| it.started.get().is_some_and(|started| started != round);
        let mut latest = self.latest.borrow_mut();
        let found = latest.get(name).and_then(|it| Some((it.read.upgrade()?, is_sent(it))));
        let previous = match found {
            Some((read, is_sent)) if !is_sent || mutant!(SentReadJoined) => return read,
            found => found.filter(|_| collects).map(|(read, _)| read),
        };
        let started = Rc::new(Cell::new(None));
        let read = {
            let (records, name, started) = (self.records.clone(), name.to_owned(), started.clone());
            async move {
                if let Some(previous) = previous {
                    select(previous, pin!(records.tree.pool().cluster().sleep(COLLECT_MAX))).await;
                }
                started.set(Some(records.tree.pool().cluster().send_round()));
                records.get(&name).await
            }
        };
        let read = read.boxed_local().shared();
        if latest.len() >= NAMES_MAX {
            latest.clear();
        }
        latest.extend(read.downgrade().map(|read| (name.into(), Latest { read, started })));
        read
    }
}
