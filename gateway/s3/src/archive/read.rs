//! Reads a version's record and content.

use super::{Archive, Error, Result};
use crate::attributes::Attributes;
use crate::encryption::{Decryptor, Envelope, bound_ids, stored_length};
use bytes::Bytes;
use nacre_bucket::{Bucket, Content};
use nacre_index::{Get, Got, Reason, SealedPart, Version};
use prost::Message;
use std::collections::VecDeque;
use std::ops::Range;

/// All of a version but its content.
#[derive(Message)]
pub(super) struct Record {
    #[prost(message, required, tag = "1")]
    pub version: Version,
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<SealedPart>,
    /// Under SSE-C, the data key is bound to the object's key and one of these buckets.
    #[prost(bytes = "bytes", tag = "3")]
    pub bound_key: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub bound_ids: Vec<Bytes>,
}

/// A version as it was read.
#[non_exhaustive]
pub struct Saved {
    key: Bytes,
    got: Got,
    envelope: Option<Envelope>,
    record: Record,
}

impl Saved {
    /// What [`Archive::restore`] takes.
    pub fn record(&self) -> Vec<u8> {
        self.record.encode_to_vec()
    }

    /// The number of bytes that [`Archive::read`] yields.
    pub fn length(&self) -> u64 {
        match self.parts() {
            _ if !self.needs_customer_key() => self.version().object.size,
            [] => stored_length(self.version().object.size),
            parts => parts.iter().map(|part| stored_length(part.size)).sum(),
        }
    }

    pub fn version(&self) -> &Version {
        &self.got.version
    }

    /// It is empty unless the object was a multipart upload.
    pub fn parts(&self) -> &[SealedPart] {
        &self.record.parts
    }

    /// Whether it is under SSE-C, so that its content stays encrypted.
    pub fn needs_customer_key(&self) -> bool {
        self.envelope.as_ref().is_some_and(Envelope::is_of_customer)
    }

    /// `AES256` or `aws:kms`, if it is encrypted.
    pub fn encryption(&self) -> Option<&'static str> {
        self.envelope.as_ref().map(|it| if it.is_of_kms() { "aws:kms" } else { "AES256" })
    }
}

/// A version's content.
#[non_exhaustive]
pub struct Reader {
    content: Content,
    decryptor: Option<Decryptor>,
    ready: VecDeque<Bytes>,
}

impl Reader {
    /// The next bytes, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(decryptor) = &mut self.decryptor else { return Ok(self.content.next().await?) };
        while self.ready.is_empty()
            && let Some(bytes) = self.content.next().await?
        {
            let damaged = || Error::Refused("the object's encrypted content is damaged".into());
            decryptor.push(bytes, &mut self.ready).ok_or_else(damaged)?;
        }
        Ok(self.ready.pop_front())
    }
}

impl Archive {
    /// A version or a delete marker, unless it has been deleted.
    pub async fn version(&self, bucket: &Bucket, key: &Bytes, order: u64) -> Result<Option<Saved>> {
        let get = Get { key: key.clone(), version: Some(order), ..Get::default() };
        let got = match bucket.get(get).await {
            Err(error) if error.reason() == Some(Reason::NotFound) => return Ok(None),
            got => got?,
        };
        let portable = |part: &SealedPart| SealedPart { order: 0, blob: None, ..part.clone() };
        let mut record = Record {
            version: Version { blob: None, small_bytes: 0, ..got.version.clone() },
            parts: bucket.parts(&got).await?.iter().map(portable).collect(),
            ..Record::default()
        };
        let envelope = Attributes::of(&got.version.object)?.envelope;
        if envelope.as_ref().is_some_and(Envelope::is_of_customer) {
            (record.bound_key, record.bound_ids) =
                (key.clone(), bound_ids(&bucket.record).collect());
        }
        Ok(Some(Saved { key: key.clone(), got, envelope, record }))
    }

    /// The content, decrypted unless that needs the customer's key.
    pub async fn read(&self, bucket: &Bucket, saved: &Saved) -> Result<Reader> {
        self.read_range(bucket, saved, 0..saved.version().object.size).await
    }

    /// The same for a range that consists of whole parts.
    pub async fn read_range(
        &self,
        bucket: &Bucket,
        saved: &Saved,
        range: Range<u64>,
    ) -> Result<Reader> {
        let mut decryptor = None;
        if let Some(envelope) = saved.envelope.as_ref().filter(|it| !it.is_of_customer()) {
            decryptor = Some(Decryptor::new(&envelope.open(&self.keys, bucket, &saved.key).await?));
        }
        let mut locate = |part, size, range| match &mut decryptor {
            Some(decryptor) => decryptor.expect(part, size, range),
            None if saved.needs_customer_key() => 0..stored_length(size),
            None => range,
        };
        let content = bucket.stored_content(&saved.got, range, &mut locate).await?;
        Ok(Reader { content, decryptor, ready: VecDeque::new() })
    }
}
