//! Makes a backup yield to clients. OSDs serve requests in order, so a client waits for every read
//! ahead of it: in the background these are small and few, and pause longer on a busier cluster.

use anyhow::Result;
use bytes::Bytes;
use nacre_client::Cluster;
use std::cell::OnceCell;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

const READ_BYTES: u64 = 256 << 10;
const OSDS_PER_READ: usize = 3;
/// A pause is this many times as long as the read before it.
const PAUSE_FACTOR: u32 = 3;
/// A backup from slow disks must still end.
const PAUSE_MAX: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Pacer {
    /// The bytes that may be in flight. Without it, reads go at full speed.
    room: OnceCell<Semaphore>,
}

impl Pacer {
    pub async fn enable(&self, cluster: &Cluster) -> Result<()> {
        let reads = (cluster.osdmap().await?.osds().count() / OSDS_PER_READ).max(1);
        self.room.get_or_init(|| Semaphore::new(reads * READ_BYTES as usize));
        Ok(())
    }

    /// Runs a read that cannot be split.
    pub async fn run<T>(&self, bytes: u64, read: impl Future<Output = T>) -> T {
        let Some(room) = self.room.get() else { return read.await };
        let _room = room.acquire_many(bytes.clamp(READ_BYTES / 4, READ_BYTES) as u32).await;
        let began = Instant::now();
        let result = read.await;
        sleep(PAUSE_MAX.min(began.elapsed() * PAUSE_FACTOR)).await;
        result
    }

    /// `read` takes an offset and a length.
    pub async fn read(
        &self,
        offset: u64,
        length: u64,
        read: impl AsyncFn(u64, u64) -> Result<Bytes>,
    ) -> Result<Bytes> {
        if self.room.get().is_none() {
            return read(offset, length).await;
        }
        let mut all = Vec::with_capacity(length as usize);
        for done in (0..length).step_by(READ_BYTES as usize) {
            let bytes = READ_BYTES.min(length - done);
            let piece: Bytes = self.run(bytes, Box::pin(read(offset + done, bytes))).await?;
            all.extend_from_slice(&piece);
        }
        Ok(all.into())
    }
}
