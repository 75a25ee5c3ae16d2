//! Recreates a version. It becomes visible in one step, after all of its content was checked.

use super::read::Record;
use super::{Archive, Error, Result, refuse};
use crate::KeyError;
use crate::attributes::Attributes;
use crate::digest::{Algorithm, Expected, join};
use crate::encryption::{Encryptor, FORMER_IDS, Secret, bound_ids, stored_length};
use crate::requests::list::find_version;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use nacre_bucket::{Bucket, BucketRecord, Place, SMALL_BYTES, Upload, Writer, hex};
use nacre_index::{Choice, Object, Put, Reason, SealedPart, Stamp};
use prost::Message as _;
use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};

/// 10,000 parts of 5 GiB.
const SIZE_MAX: u64 = 50_000 << 30;

type Chunks<'a> = Pin<&'a mut (dyn Stream<Item = io::Result<Bytes>> + 'a)>;

/// The content of one version, and how it is to be stored.
struct Input<'a> {
    chunks: Chunks<'a>,
    rest: Bytes,
    data_key: Option<Secret>,
    /// It arrives encrypted with a customer's key.
    is_sealed: bool,
    /// The checksum to compute, with the ETag, for content from another store.
    algorithm: Option<Algorithm>,
}

/// An object or a part whose content is written, and that no row names yet.
struct Staged {
    place: Place,
    writer: Option<Writer>,
    put: Put,
}

impl Staged {
    async fn commit(self) -> Result<()> {
        match self.writer {
            Some(writer) => writer.put(self.put).await?,
            None => self.place.put(self.put).await?,
        };
        Ok(())
    }
}

fn check_etag(expected: &[u8], found: &str) -> Result<()> {
    match expected.is_empty() || expected == found.as_bytes() {
        true => Ok(()),
        false => refuse("the content does not match its ETag"),
    }
}

impl Input<'_> {
    async fn has_more(&mut self) -> Result<bool> {
        while self.rest.is_empty() {
            let Some(bytes) = self.chunks.next().await else { return Ok(false) };
            self.rest = bytes?;
        }
        Ok(true)
    }

    async fn take(&mut self, most: u64) -> Result<Bytes> {
        match self.has_more().await? {
            true => Ok(self.rest.split_to(most.min(self.rest.len() as u64) as usize)),
            false => refuse("the content is shorter than its record says"),
        }
    }

    async fn check_end(&mut self) -> Result<()> {
        if self.has_more().await? {
            refuse("the content is longer than its record says")
        } else {
            Ok(())
        }
    }

    async fn stage(&mut self, place: Place, part: u32, mut put: Put) -> Result<Staged> {
        let encryptor = self.data_key.as_ref().map(|key| Encryptor::new(key, part));
        let mut encryptor = encryptor.map(|it| it.ok_or(KeyError::Random)).transpose()?;
        let mut digests = self.algorithm.map(|kept| Expected::default().start(Some(kept)));
        let size = put.object.size;
        if size > SIZE_MAX {
            return refuse("the object is larger than S3 allows");
        }
        let mut left = if self.is_sealed { stored_length(size) } else { size };
        let stored = if encryptor.is_some() { stored_length(size) } else { left };
        let mut writer =
            if size > SMALL_BYTES { Some(place.write(stored, None).await?) } else { None };
        let mut ready = VecDeque::new();
        while left > 0 {
            let bytes = self.take(left).await?;
            left -= bytes.len() as u64;
            digests.iter_mut().for_each(|digests| digests.update(&bytes));
            match &mut encryptor {
                Some(encryptor) => encryptor.push(&bytes, &mut ready),
                None => ready.push_back(bytes),
            }
            if let Some(encryptor) = encryptor.as_mut().filter(|_| left == 0) {
                encryptor.finish(&mut ready);
            }
            while let Some(writer) = &mut writer
                && let Some(bytes) = ready.pop_front()
            {
                writer.push(bytes).await?;
            }
        }
        put.bytes = Vec::from(ready).concat().into();
        if let Some(digests) = digests {
            let sums = digests.finish(&http::HeaderMap::new())?;
            check_etag(&put.object.etag, &sums.etag)?;
            put.object = sums.object(put.object);
        }
        Ok(Staged { place, writer, put })
    }

    /// Writes the parts, completes `object`, and returns the number of their list.
    async fn fill(
        &mut self,
        upload: Upload,
        parts: Vec<SealedPart>,
        object: &mut Object,
    ) -> Result<u32> {
        let mut choices = Vec::new();
        for SealedPart { number, size, etag, checksum, .. } in parts {
            let object = Object { size, etag, checksum, ..Object::default() };
            let place = Place::Part(upload.clone(), number);
            let staged = self.stage(place, number, Put { object, ..Put::default() }).await?;
            choices.push(Choice { number, etag: staged.put.object.etag.clone() });
            staged.commit().await?;
        }
        self.check_end().await?;
        let sealed = upload.seal(choices, 0).await?;
        if sealed.head.bytes != object.size {
            return refuse("the parts do not add up to the object's size");
        }
        if self.algorithm.is_some() {
            let (etag, checksum) = join(&sealed.parts, &object.checksum.take().unwrap_or_default());
            check_etag(&object.etag, &etag)?;
            (object.etag, object.checksum) = (etag.into(), checksum);
        }
        Ok(sealed.list)
    }

    async fn store(&mut self, bucket: &Bucket, mut put: Put, parts: Vec<SealedPart>) -> Result<()> {
        let key = put.key.clone();
        if parts.is_empty() {
            let staged = self.stage(Place::Key(bucket.clone(), key), 0, put).await?;
            self.check_end().await?;
            return staged.commit().await;
        }
        let id = bucket.start_upload(&key, put.object.clone(), None).await?;
        let result: Result<()> = async {
            let list = self.fill(bucket.upload(&key, &id).await?, parts, &mut put.object).await?;
            Ok(bucket.complete_upload(&id, list, put).await.map(drop)?)
        }
        .await;
        if result.is_err() {
            // The first error says more than one of this cleanup would.
            let _ = bucket.abort_upload(&key, &id).await;
        }
        result
    }
}

/// Lets gateways open a data key that only the customer could bind to this bucket.
async fn adopt_ids(bucket: &Bucket, ids: &[Bytes]) -> Result<()> {
    let edit = |record: &mut BucketRecord| {
        let known: Vec<Bytes> = bound_ids(record).collect();
        let new = ids.iter().filter(|id| !known.contains(id));
        let former: Vec<String> = known.iter().skip(1).chain(new).map(|id| hex(id)).collect();
        record.set(FORMER_IDS, Some(former.join(" ")));
        former.len() >= known.len()
    };
    Ok(bucket.change(edit).await.map(drop)?)
}

impl Archive {
    /// Recreates a version from [`super::Saved::record`] and its content. Versions can be restored
    /// in any order, and repeatedly. It never replaces another version.
    pub async fn restore(
        &self,
        bucket: &Bucket,
        key: &Bytes,
        record: &[u8],
        content: impl Stream<Item = io::Result<Bytes>>,
    ) -> Result<()> {
        let record = Record::decode(record)?;
        let found = find_version(bucket, key, Some(record.version.order)).await?;
        if found.is_some_and(|found| found.object.etag == record.version.object.etag) {
            return Ok(());
        }
        let content = pin!(content);
        self.write(bucket, key, record, None, 0, content).await
    }

    pub(super) async fn write(
        &self,
        bucket: &Bucket,
        key: &Bytes,
        record: Record,
        algorithm: Option<Algorithm>,
        replaces: u64,
        chunks: Chunks<'_>,
    ) -> Result<()> {
        self.check_level()?;
        let mut input =
            Input { chunks, rest: Bytes::new(), data_key: None, is_sealed: false, algorithm };
        let mut attributes = Attributes::of(&record.version.object)?;
        match &mut attributes.envelope {
            None => {}
            Some(envelope) if !envelope.is_of_customer() => {
                if let Err(KeyError::Unknown(name)) = self.keys.version(envelope.master(), 0).await
                {
                    self.ensure_key(&name).await?;
                }
                input.data_key = Some(envelope.renew(&self.keys, bucket, key).await?);
            }
            Some(_) if record.bound_key != key => {
                return refuse("an object with a customer-provided key (SSE-C) cannot be renamed");
            }
            Some(_) => {
                self.require_controls().await?;
                adopt_ids(bucket, &record.bound_ids).await?;
                input.is_sealed = true;
            }
        }
        let mut stamp = Stamp::of(&record.version);
        stamp.replaces = replaces;
        let put = Put {
            key: key.clone(),
            object: Object { extra: attributes.to_bytes(), ..record.version.object },
            lock: record.version.lock,
            invocation: stamp.to_invocation(),
            ..Put::default()
        };
        match input.store(bucket, put, record.parts).await {
            Err(Error::Store(error)) if error.reason() == Some(Reason::ConditionFailed) => {
                refuse("it would replace another object with this key: delete that one first")
            }
            result => result,
        }
    }
}
