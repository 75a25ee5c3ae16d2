//! Computes the MD5 and the checksums of a large body on another thread, while the worker receives,
//! encrypts and sends it. One batch is hashed while the next is collected. Without spare memory or
//! a spare CPU, the worker hashes the bytes itself.

use crate::digest::Digests;
use crate::error::internal;
use crate::memory::Charge;
use bytes::Bytes;
use s3s::S3Result;
use std::sync::LazyLock;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// About 2 ms of MD5. A body of only one batch has nothing to overlap with.
const BATCH_BYTES: usize = 1 << 20;
/// Batches need this headroom in the memory budget, so that they never displace pieces.
const HEADROOM: usize = 3;

/// One for each batch that this process may hash at once.
static THREADS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));

struct Batch {
    bytes: Vec<u8>,
    _charge: Charge,
}

/// The digests of one body. Bytes pass from `input` through `batch` to `job`, in order.
pub struct Hashing {
    input: Bytes,
    batch: Option<Batch>,
    job: Option<JoinHandle<Digests>>,
    /// `None` while the job has them.
    digests: Option<Digests>,
    /// The account that batches are charged to, if the body is large.
    account: Option<Charge>,
}

fn failed() -> s3s::S3Error {
    internal("a thread that computes checksums failed")
}

impl Hashing {
    /// For a body of at most `length` bytes.
    pub fn new(digests: Digests, length: u64, account: &Charge) -> Hashing {
        let account = (length > BATCH_BYTES as u64).then(|| account.empty());
        Hashing { input: Bytes::new(), batch: None, job: None, digests: Some(digests), account }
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
                self.flush().await?;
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
        let mut charge = self.account.as_ref()?.empty();
        let has_memory = charge.try_grow(BATCH_BYTES, HEADROOM);
        has_memory.then(|| Batch { bytes: Vec::with_capacity(BATCH_BYTES), _charge: charge })
    }

    /// Whether it holds memory that [`Self::flush`] releases.
    pub fn has_batch(&self) -> bool {
        self.batch.is_some()
    }

    /// Starts to hash the batch, even an incomplete one.
    pub async fn flush(&mut self) -> S3Result<()> {
        let mut digests = self.take_digests().await?;
        match (self.batch.take(), THREADS.try_acquire()) {
            (Some(batch), Ok(thread)) => {
                self.job = Some(tokio::task::spawn_blocking(move || {
                    digests.update(&batch.bytes);
                    drop((batch, thread));
                    digests
                }));
            }
            (Some(batch), Err(_)) => self.digests.insert(digests).update(&batch.bytes),
            (None, _) => self.digests = Some(digests),
        }
        Ok(())
    }

    async fn take_digests(&mut self) -> S3Result<Digests> {
        if let Some(job) = &mut self.job {
            self.digests = job.await.ok();
            self.job = None;
        }
        self.digests.take().ok_or_else(failed)
    }

    /// The digests of all bytes.
    pub async fn finish(mut self) -> S3Result<Digests> {
        self.ready().await?;
        if self.has_batch() {
            self.flush().await?;
        }
        self.take_digests().await
    }
}
