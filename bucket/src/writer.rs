//! Writing an object that is too large for its range: first an intent, then the pieces, then the
//! one call that makes it the newest version. Until that call nobody sees any of it, and if it
//! never comes, the intent says what to remove.

use crate::chores::{Chore, Chores};
use crate::id::fresh;
use crate::window::Window;
use crate::{Bucket, Error, PIECE_BYTES, Result, Upload, hex};
use bytes::{Bytes, BytesMut};
use nacre_client::Pool;
use nacre_index::{Abandon, Blob, BlobName, Condition, Intend, Put, Renew, Stored, part_key};
use nacre_types::mutant;
use std::time::Duration;

/// A writer that has said nothing for so long counts as dead.
pub(crate) const KEEP: Duration = Duration::from_secs(3600);
/// So it says something more often than that, as long as bytes come.
const RENEW: Duration = Duration::from_secs(900);
/// Pieces on their way at once, beside the one that is being filled.
const PIECES_AT_ONCE: usize = 3;

/// Where an object is put: under a key of a bucket, or as a part of an upload.
#[allow(clippy::large_enum_variant, reason = "there is one for each object being written")]
#[derive(Clone)]
pub enum Place {
    Key(Bucket, Bytes),
    Part(Upload, u32),
}

impl Place {
    fn key(&self) -> Bytes {
        match self {
            Place::Key(_, key) => key.clone(),
            Place::Part(_, number) => part_key(*number),
        }
    }

    fn pool(&self) -> &Pool {
        match self {
            Place::Key(bucket, _) => bucket.store.pool(),
            Place::Part(upload, _) => upload.bucket.store.pool(),
        }
    }

    fn chores(&self) -> &Chores {
        match self {
            Place::Key(bucket, _) => &bucket.store.shared.chores,
            Place::Part(upload, _) => &upload.bucket.store.shared.chores,
        }
    }

    async fn ask<R: nacre_index::Request + Clone>(&self, request: R) -> Result<R::Answer> {
        match self {
            Place::Key(bucket, key) => bucket.ask(key, request).await,
            Place::Part(upload, _) => upload.ask(&self.key(), request).await,
        }
    }

    /// Makes it so. The key is this place's.
    pub async fn put(&self, put: Put) -> Result<Stored> {
        let put = Put { key: self.key(), ..put };
        match self {
            Place::Key(bucket, _) => bucket.put(put).await,
            Place::Part(upload, _) => upload.ask(&put.key.clone(), put).await,
        }
    }

    /// Announces a blob of a reference of its own.
    pub(crate) async fn intend(&self, blob: Blob, condition: Option<Condition>) -> Result<()> {
        let keep_ms = KEEP.as_millis() as u64;
        self.ask(Intend { key: self.key(), blob, keep_ms, condition }).await.map(drop)
    }

    pub(crate) async fn abandon(&self, blob: BlobName) -> Result<()> {
        match self.ask(Abandon { key: self.key(), blob }).await {
            // It was put after all, or given up by somebody else.
            Err(error) if error.reason().is_some() => Ok(()),
            Err(Error::NoBucket(_)) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Begins to write `length` bytes. A condition that does not hold now costs no upload.
    pub async fn write(&self, length: u64, condition: Option<Condition>) -> Result<Writer> {
        let pool = self.pool();
        let id = fresh(pool.cluster());
        let pieces = length.div_ceil(PIECE_BYTES).max(1);
        let in_pool = i64::from(pool.id().0);
        let blob = Blob { id: id.clone(), pieces, pool: in_pool, ..Blob::default() };
        self.intend(blob, condition).await?;
        Ok(Writer {
            place: self.clone(),
            blob: BlobName { id, reference: 0 },
            length,
            taken: 0,
            filling: BytesMut::new(),
            piece: 0,
            writing: Window::new(),
            renewed: pool.cluster().now(),
            is_put: false,
        })
    }
}

/// A blob that is being written. Dropped before it was put, it becomes garbage.
pub struct Writer {
    place: Place,
    blob: BlobName,
    length: u64,
    taken: u64,
    filling: BytesMut,
    piece: u64,
    writing: Window<()>,
    renewed: nacre_types::Instant,
    is_put: bool,
}

impl Writer {
    /// Takes more content. Waits while enough is on its way.
    pub async fn push(&mut self, mut bytes: Bytes) -> Result<()> {
        self.taken += bytes.len() as u64;
        if self.taken > self.length {
            return Err(Error::Length { announced: self.length, found: self.taken });
        }
        if self.length == bytes.len() as u64 && (1..=PIECE_BYTES).contains(&self.length) {
            return self.send(bytes).await;
        }
        while !bytes.is_empty() {
            if self.filling.capacity() == 0 {
                let left = self.length - self.piece * PIECE_BYTES;
                self.filling.reserve(left.min(PIECE_BYTES) as usize);
            }
            let room = PIECE_BYTES as usize - self.filling.len();
            let part = bytes.split_to(room.min(bytes.len()));
            self.filling.extend_from_slice(&part);
            if self.filling.len() as u64 == PIECE_BYTES {
                self.send_filled().await?;
            }
        }
        Ok(())
    }

    async fn send_filled(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.filling).freeze();
        self.send(bytes).await
    }

    async fn send(&mut self, bytes: Bytes) -> Result<()> {
        self.renew().await?;
        while self.writing.len() >= PIECES_AT_ONCE {
            self.writing.next().await.transpose()?;
        }
        let piece = piece(self.place.pool(), &self.blob.id, self.piece);
        self.piece += 1;
        self.writing.begin(async move { Ok(piece.write_full(bytes).await?) }).await;
        Ok(())
    }

    async fn renew(&mut self) -> Result<()> {
        let now = self.place.pool().cluster().now();
        if now.since(self.renewed) >= RENEW {
            let (key, blob, keep_ms) =
                (self.place.key(), self.blob.clone(), KEEP.as_millis() as u64);
            self.place.ask(Renew { key, blob, keep_ms }).await?;
            self.renewed = now;
        }
        Ok(())
    }

    /// Makes what was written the object. All of it is durable by then.
    pub async fn put(mut self, mut put: Put) -> Result<Stored> {
        if self.taken != self.length {
            return Err(Error::Length { announced: self.length, found: self.taken });
        }
        if !self.filling.is_empty() {
            self.send_filled().await?;
        }
        while let Some(written) = self.writing.next().await {
            written?;
        }
        put.condition.take_if(|_| mutant!(ConditionJudgedEarly));
        let stored = self.place.put(Put { blob: Some(self.blob.clone()), ..put }).await?;
        self.is_put = true;
        Ok(stored)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if !self.is_put {
            self.place.chores().add(Chore::Abandon(self.place.clone(), self.blob.clone()));
        }
    }
}

/// The object that holds a piece of a blob.
pub(crate) fn piece(pool: &Pool, blob: &[u8], piece: u64) -> nacre_client::Object {
    pool.object(format!("{}.{piece:x}", hex(blob)))
}
