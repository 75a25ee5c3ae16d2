//! Computes the MD5 and the checksums of a large body on another thread, while the worker receives,
//! encrypts and sends it. One batch is hashed while the next is collected. Without spare memory or
//! a spare CPU, the worker hashes the bytes itself.

mod queue;
#[cfg(test)]
mod tests;

use crate::digest::Digests;
use crate::error::internal;
use crate::memory::Charge;
use bytes::Bytes;
use queue::{Job, Queue};
use s3s::S3Result;

/// About 2 ms of MD5.
const BATCH_BYTES: usize = 1 << 20;
/// Batches need this headroom in the memory budget, so that they never displace pieces.
const HEADROOM: usize = 3;
/// A smaller body is not worth a change of threads.
const QUEUED_BYTES_MIN: u64 = 128 << 10;

struct Batch {
    bytes: Vec<u8>,
    _charge: Charge,
}

/// The digests of one body. Bytes pass from `input` through `batch` to `job`, in order.
pub struct Hashing {
    input: Bytes,
    batch: Option<Batch>,
    job: Option<Job>,
    /// `None` while the job has them.
    digests: Option<Digests>,
    /// The account that batches are charged to.
    account: Charge,
    /// `None` for a small body.
    queue: Option<Queue>,
    length: u64,
}

fn failed() -> s3s::S3Error {
    internal("a thread that computes checksums failed")
}

impl Hashing {
    /// For a body of at most `length` bytes.
    pub fn new(digests: Digests, length: u64, account: &Charge) -> Hashing {
        let (account, queue) = (account.empty(), (length >= QUEUED_BYTES_MIN).then(Queue::join));
        Hashing {
            input: Bytes::new(),
            batch: None,
            job: None,
            digests: Some(digests),
            account,
            queue,
            length,
        }
    }

    /// Takes the next bytes, after [`Self::ready`].
    pub fn push(&mut self, bytes: Bytes) {
        assert!(self.input.is_empty(), "earlier bytes are hashed first");
        self.input = bytes;
    }

    /// Waits until it can take more. Nothing is lost if the future is dropped.
    pub async fn ready(&mut self) -> S3Result<()> {
        loop {
            if self.batch.as_ref().is_some_and(|batch| batch.bytes.len() == BATCH_BYTES) {
                self.submit().await?;
            }
            if self.input.is_empty() {
                return Ok(());
            }
            self.batch = self.batch.take().or_else(|| self.new_batch());
            if let Some(Batch { bytes, .. }) = &mut self.batch {
                let length = self.input.len().min(BATCH_BYTES - bytes.len());
                bytes.extend_from_slice(&self.input.split_to(length));
            } else {
                let digests = self.take_digests().await?;
                self.digests.insert(digests).update(&std::mem::take(&mut self.input));
            }
        }
    }

    fn new_batch(&self) -> Option<Batch> {
        // A single batch overlaps with nothing, and gains only by sharing a pass.
        self.queue.as_ref().filter(|queue| self.length > BATCH_BYTES as u64 || queue.is_busy())?;
        let (mut charge, bytes) =
            (self.account.empty(), self.length.min(BATCH_BYTES as u64) as usize);
        let has_memory = charge.try_grow(bytes, HEADROOM);
        has_memory.then(|| Batch { bytes: Vec::with_capacity(bytes), _charge: charge })
    }

    /// Whether it holds memory that [`Self::flush`] releases.
    pub fn has_batch(&self) -> bool {
        let queued = self.queue.as_ref().zip(self.job.as_ref());
        self.batch.is_some() || queued.is_some_and(|(queue, job)| queue.is_waiting(job))
    }

    /// Starts to hash the batch, even an incomplete one.
    pub async fn flush(&mut self) -> S3Result<()> {
        self.submit().await?;
        self.start_job();
        Ok(())
    }

    async fn submit(&mut self) -> S3Result<()> {
        if self.batch.is_some() {
            let digests = self.take_digests().await?;
            let queued = self.queue.as_ref().zip(self.batch.take());
            self.job = queued.map(|(queue, batch)| queue.submit(digests, batch));
        }
        Ok(())
    }

    fn start_job(&self) {
        if let (Some(queue), Some(job)) = (&self.queue, &self.job) {
            queue.start(job);
        }
    }

    async fn take_digests(&mut self) -> S3Result<Digests> {
        self.start_job();
        if let Some(job) = &mut self.job {
            self.digests = (&mut job.result).await.ok();
            self.job = None;
        }
        self.digests.take().ok_or_else(failed)
    }

    /// Queues the last bytes. Other uploads can join their pass until [`Self::finish`].
    pub async fn end(&mut self) -> S3Result<()> {
        self.ready().await?;
        self.submit().await
    }

    /// The digests of all bytes.
    pub async fn finish(mut self) -> S3Result<Digests> {
        self.end().await?;
        self.take_digests().await
    }
}

impl Drop for Hashing {
    fn drop(&mut self) {
        if let (Some(queue), Some(job)) = (&self.queue, self.job.take()) {
            queue.cancel(job);
        }
    }
}
