//! Bounds the memory and the rate of all transfers of one job.

use futures_util::lock::Mutex;
use nacre_client::Cluster;
use nacre_types::Instant;
use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

/// This fills 2.5 Gbit/s at a round-trip time of 100 ms.
const INFLIGHT_BYTES_MAX: u64 = 32 << 20;
/// The most that one request reads.
pub(crate) const REQUEST_BYTES_MAX: u64 = 1 << 20;

pub struct Link {
    bytes_per_second: Option<u64>,
    /// The time at which the rate allows the next request. Requests queue for the lock.
    next: Mutex<Instant>,
    inflight_bytes: Cell<u64>,
    waiter: Cell<Option<Waker>>,
    total_bytes: Cell<u64>,
}

/// Its bytes count as in flight until it is dropped.
pub(crate) struct Permit<'a> {
    link: &'a Link,
    bytes: u64,
}

impl Link {
    pub fn new(bytes_per_second: Option<u64>) -> Link {
        Link {
            bytes_per_second,
            next: Mutex::new(Instant::ZERO),
            inflight_bytes: Cell::new(0),
            waiter: Cell::new(None),
            total_bytes: Cell::new(0),
        }
    }

    /// The bytes that were requested from the peer.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes.get()
    }

    pub(crate) async fn admit(&self, cluster: &Cluster, bytes: u64) -> Permit<'_> {
        // Only the holder of the lock waits for memory, so one waker is enough.
        let mut next = self.next.lock().await;
        poll_fn(|cx| {
            if self.inflight_bytes.get() < INFLIGHT_BYTES_MAX {
                return Poll::Ready(());
            }
            self.waiter.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await;

        if let Some(rate) = self.bytes_per_second {
            let now = cluster.now();
            if *next > now {
                cluster.sleep(next.since(now)).await;
            }
            *next = now.max(*next) + Duration::from_micros(bytes * 1_000_000 / rate.max(1));
        }

        self.inflight_bytes.update(|sum| sum + bytes);
        self.total_bytes.update(|sum| sum + bytes);
        Permit { link: self, bytes }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.link.inflight_bytes.update(|sum| sum - self.bytes);
        if let Some(waiter) = self.link.waiter.take() {
            waiter.wake();
        }
    }
}
