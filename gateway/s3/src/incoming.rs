//! A body that becomes an object or a part. It is written as it comes, checked as it goes by, and
//! nobody sees it before all of it has been found right.

use crate::access::Asker;
use crate::describe::value;
use crate::digest::{Algorithm, Expected, Sums};
use crate::encryption::{Encryptor, Secret, stored_length};
use crate::error::{internal, to_s3};
use crate::hashing::Hashing;
use crate::memory::{Charge, FREE_BYTES, WIDE_HEADROOM};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http::HeaderMap;
use nacre_bucket::{Bucket, Place, SMALL_BYTES, Writer};
use nacre_index::{Condition, Put, Stored};
use s3s::{S3Error, S3Result, s3_error};
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

/// Largest body of one request, as in S3.
pub const BODY_BYTES_MAX: u64 = 5 << 30;
/// An upload whose client pauses this long writes what it has, and so releases its memory.
const FLUSH_AFTER: Duration = Duration::from_secs(2);
/// Reads of the body while its intent is being written. Each can hold a connection's buffer.
const EARLY_READS_MAX: usize = 64;
/// An upload that takes longer reads its bucket's settings again before it is committed.
const SETTINGS_AGE_MS_MAX: u64 = 100;

/// What is known of a body before it comes.
#[derive(Default)]
pub struct Incoming {
    pub length: u64,
    /// `length` is only an upper bound.
    pub may_be_shorter: bool,
    pub expected: Expected,
    /// The checksum to keep, if the upload says so.
    pub kept: Option<Algorithm>,
    pub condition: Option<Condition>,
    /// The sender tries it again: an earlier attempt may have made the object, against which its
    /// own condition would not hold. The range knows the request, once all of it is here.
    pub is_repeated: bool,
    pub data_key: Option<Secret>,
}

pub fn too_large() -> S3Error {
    s3_error!(EntityTooLarge, "the request body exceeds 5 GiB: use a multipart upload")
}

impl Incoming {
    /// Reads what a request's headers say of its body. Refused if the length is missing or more
    /// than 5 GiB.
    pub fn of(asker: &Asker) -> S3Result<Incoming> {
        let headers = &asker.headers;
        let is_stated = ["content-length", "x-amz-decoded-content-length"]
            .iter()
            .any(|name| headers.contains_key(*name));
        let length = asker.payload().length().filter(|_| is_stated);
        let length = length.ok_or_else(|| {
            s3_error!(MissingContentLength, "the Content-Length header is required")
        })?;
        if length > BODY_BYTES_MAX {
            return Err(too_large());
        }
        Ok(Incoming { length, expected: Expected::of(headers)?, ..Incoming::of_copy(asker) })
    }

    /// The same for content that does not come from the request's body.
    pub fn of_copy(asker: &Asker) -> Incoming {
        let attempt = value(&asker.headers, "amz-sdk-request");
        let is_repeated =
            attempt.is_some_and(|text| !text.split(';').any(|part| part.trim() == "attempt=1"));
        Incoming { is_repeated, ..Incoming::default() }
    }
}

/// A body, digested and encrypted as it is read.
struct Source<S> {
    body: S,
    hashing: Hashing,
    encryptor: Option<Encryptor>,
    length: u64,
    taken: u64,
    has_ended: bool,
    /// In the form in which it is stored.
    ready: VecDeque<Bytes>,
}

fn wrong_length(taken: u64, length: u64) -> S3Error {
    s3_error!(
        IncompleteBody,
        "the request body has {taken} bytes, but its declared length is {length}"
    )
}

impl<S: Stream<Item = S3Result<Bytes>> + Unpin> Source<S> {
    /// Reads once. Nothing is lost if the future is dropped.
    async fn read(&mut self) -> S3Result<()> {
        self.hashing.ready().await?;
        let Some(bytes) = self.body.next().await.transpose()? else {
            self.has_ended = true;
            self.encryptor.iter_mut().for_each(|encryptor| encryptor.finish(&mut self.ready));
            return Ok(());
        };
        self.taken += bytes.len() as u64;
        if self.taken > self.length {
            return Err(wrong_length(self.taken, self.length));
        }
        self.hashing.push(bytes.clone());
        match &mut self.encryptor {
            Some(encryptor) => encryptor.push(&bytes, &mut self.ready),
            None => self.ready.push_back(bytes),
        }
        Ok(())
    }

    /// Reads until the body has ended or is too large for the index. Returns all of it if it ended.
    async fn read_small(&mut self) -> S3Result<Option<Bytes>> {
        let mut all = Vec::new();
        while !self.has_ended && self.taken <= SMALL_BYTES {
            self.read().await?;
            self.ready.drain(..).for_each(|bytes| all.extend_from_slice(&bytes));
        }
        if self.has_ended {
            return Ok(Some(all.into()));
        }
        self.ready.push_back(all.into());
        Ok(None)
    }

    /// Reads the start of the body while `begin` writes the intent.
    async fn read_during(
        &mut self,
        begin: impl Future<Output = nacre_bucket::Result<Writer>>,
        charge: &mut Charge,
    ) -> S3Result<Writer> {
        let (mut begin, mut read) = (pin!(begin), Ok(()));
        while read.is_ok()
            && !self.has_ended
            && self.ready.len() < EARLY_READS_MAX
            && charge.try_hold(self.taken as usize)
        {
            tokio::select! {
                biased;
                writer = &mut begin => return writer.map_err(to_s3),
                result = self.read() => read = result,
            }
        }
        // Also after an error: a writer that is dropped has its intent removed.
        let writer = begin.await.map_err(to_s3)?;
        read.map(|()| writer)
    }

    /// Writes the rest of the body. Without memory for a whole piece, it writes smaller ones.
    async fn write_to(&mut self, writer: &mut Writer, charge: &mut Charge) -> S3Result<()> {
        loop {
            while let Some(bytes) = self.ready.pop_front() {
                writer.push(bytes).await.map_err(to_s3)?;
            }
            if self.has_ended {
                self.hashing.end().await?;
                return writer.flush().await.map_err(to_s3);
            }
            self.hashing.ready().await?;
            let has_memory = charge.try_hold(writer.memory());
            writer.set_wide_window(charge.has_headroom(WIDE_HEADROOM));
            if writer.memory() <= FREE_BYTES && !self.hashing.has_batch() {
                self.read().await?;
            } else if has_memory
                && let Ok(read) = tokio::time::timeout(FLUSH_AFTER, self.read()).await
            {
                read?;
            } else {
                self.hashing.flush().await?;
                writer.flush().await.map_err(to_s3)?;
            }
        }
    }
}

/// The object's bucket as it is now, if the upload has taken long. By old settings it could replace a
/// version that the bucket now keeps, or miss the default retention, which this gives to `put`.
async fn current_bucket(asker: &Asker, place: &Place, put: &mut Put) -> S3Result<Option<Bucket>> {
    let Place::Key(bucket, _) = place else { return Ok(None) };
    if bucket.store().pool().cluster().wall_ms().abs_diff(asker.now_ms) <= SETTINGS_AGE_MS_MAX {
        return Ok(None);
    }
    let current = bucket.reread().await.map_err(to_s3)?;
    put.lock = crate::lock::of_request(asker, &current)?;
    Ok(Some(current))
}

/// Writes a body, and has `make` say what else there is to know of the object.
pub async fn receive(
    asker: &Asker,
    place: Place,
    incoming: Incoming,
    body: impl Stream<Item = S3Result<Bytes>> + Unpin,
    make: impl FnOnce(&Sums) -> Put,
) -> S3Result<(Stored, Sums)> {
    let Incoming { length, may_be_shorter, condition, is_repeated, .. } = incoming;
    let part = if let Place::Part(_, number) = &place { *number } else { 0 };
    let encryptor = incoming.data_key.map(|key| {
        Encryptor::new(&key, part)
            .ok_or_else(|| internal("the system's random number generator failed"))
    });
    let stored = if encryptor.is_some() { stored_length(length) } else { length };
    let (digests, encryptor) = (incoming.expected.start(incoming.kept), encryptor.transpose()?);
    let mut source = Source {
        body,
        hashing: Hashing::new(digests, length, &asker.charge),
        encryptor,
        length,
        taken: 0,
        has_ended: false,
        ready: VecDeque::new(),
    };
    let finish = async |source: Source<_>| match source.taken == length || may_be_shorter {
        true => source.hashing.finish().await?.finish(&asker.payload().trailers()),
        false => Err(wrong_length(source.taken, length)),
    };
    if (length <= SMALL_BYTES || may_be_shorter)
        && let Some(bytes) = source.read_small().await?
    {
        let sums = finish(source).await?;
        let mut put = Put { bytes, condition, ..make(&sums) };
        let place = match (current_bucket(asker, &place, &mut put).await?, place) {
            (Some(current), Place::Key(_, key)) => Place::Key(current, key),
            (_, place) => place,
        };
        return Ok((place.put(put).await.map_err(to_s3)?, sums));
    }
    if !is_repeated {
        // What follows a form's file is its last boundary.
        let least = if may_be_shorter { length.saturating_sub(1024) } else { length };
        place.check_room(least).await.map_err(to_s3)?;
    }
    let mut charge = asker.charge.empty();
    let mut writer = match condition.clone().filter(|_| !is_repeated) {
        _ if may_be_shorter => place.write_at_most(stored).await.map_err(to_s3)?,
        // A condition that fails now spares the upload, so the body is not asked for yet.
        Some(now) => place.write(stored, Some(now)).await.map_err(to_s3)?,
        None => source.read_during(place.write(stored, None), &mut charge).await?,
    };
    source.write_to(&mut writer, &mut charge).await?;
    let sums = finish(source).await?;
    let mut put = Put { condition, ..make(&sums) };
    if let Some(current) = current_bucket(asker, &place, &mut put).await? {
        writer.follow(current);
    }
    Ok((writer.put(put).await.map_err(to_s3)?, sums))
}

/// Tells the attempts of one request from all others: SDKs send the same id with each. Who asks and
/// what it is about belong to it, as ids are claims.
pub fn invocation(headers: &HeaderMap, user: &str, about: &str) -> Bytes {
    let Some(id) = headers.get("amz-sdk-invocation-id") else { return Bytes::new() };
    let parts = [id.as_bytes(), b"\0", user.as_bytes(), b"\0", about.as_bytes()].concat();
    let digest = ring::digest::digest(&ring::digest::SHA256, &parts);
    Bytes::copy_from_slice(&digest.as_ref()[..16])
}
