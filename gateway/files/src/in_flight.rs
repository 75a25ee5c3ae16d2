//! The requests being served for which the kernel may have an inode locked.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use tokio::sync::Notify;

#[derive(Default)]
pub struct InFlight {
    /// The inode and the number of each request.
    requests: RefCell<BTreeSet<(u64, u64)>>,
    count: Cell<u64>,
    ended: Notify,
}

/// A request is in flight until this is dropped.
pub struct Serving<'a>(&'a InFlight, (u64, u64));

impl InFlight {
    pub fn begin(&self, ino: u64) -> Serving<'_> {
        let request = self.count.replace(self.count.get() + 1);
        self.requests.borrow_mut().insert((ino, request));
        Serving(self, (ino, request))
    }

    /// Waits for the present requests about an inode, and not for later ones.
    pub async fn drain(&self, ino: u64) {
        let newest = |last| self.requests.borrow().range((ino, 0)..=last).next_back().copied();
        let mut last = (ino, u64::MAX);
        while let Some(request) = newest(last) {
            last = request;
            self.ended.notified().await;
        }
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.requests.borrow_mut().remove(&self.1);
        self.0.ended.notify_waiters();
    }
}
