//! PutObject, also for forms, and what all requests share that create objects.

use crate::access::Asker;
use crate::attributes::Attributes;
use crate::digest::{Sums, kind, show_checksum};
use crate::encryption::{Protection, Secret};
use crate::gateway::Inner;
use crate::incoming::{Incoming, invocation, receive};
use crate::version::made;
use crate::{describe, lock};
use bytes::Bytes;
use futures_util::Stream;
use nacre_bucket::{Bucket, Place};
use nacre_index::{Lock, Object, Put};
use s3s::S3Result;
use s3s::dto::*;

/// A new object as its request describes it.
pub struct Draft {
    pub object: Object,
    pub attributes: Attributes,
    pub lock: Option<Lock>,
    pub protection: Option<Protection>,
}

impl Draft {
    /// Reads the request's headers, and checks the rights that they need.
    pub async fn of(
        gateway: &Inner,
        asker: &Asker,
        bucket: &Bucket,
        metadata: Option<Metadata>,
    ) -> S3Result<Draft> {
        let (owner, acl) = gateway.entitle(asker, bucket).await?;
        let event = match asker.operation.name {
            "PostObject" if crate::teams::has_level(&gateway.store) => nacre_index::Event::POSTED,
            "CopyObject" if crate::teams::has_level(&gateway.store) => nacre_index::Event::COPIED,
            _ => 0,
        };
        Ok(Draft {
            lock: lock::of_request(asker, bucket)?,
            object: Object { owner, ..describe::object(&asker.headers, metadata)? },
            attributes: Attributes { acl, event, ..Attributes::default() },
            protection: gateway.protection(asker, bucket).await?,
        })
    }

    /// Completes the record. If the object is to be encrypted, returns its data key: `key` or a new one.
    pub fn seal(
        &mut self,
        asker: &Asker,
        bucket: &Bucket,
        key: Option<Secret>,
    ) -> S3Result<Option<Secret>> {
        let mut data_key = None;
        if let Some(protection) = &self.protection {
            let key = data_key.insert(key.map_or_else(|| protection.data_key(), Ok)?);
            self.attributes
                .envelope
                .insert(protection.envelope(key, bucket, &asker.target.key)?)
                .announce(asker);
        }
        self.object.extra = self.attributes.to_bytes();
        Ok(data_key)
    }
}

/// Answers `PutObject`, for a body of at most 5 GiB.
pub async fn put_object(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectInput,
) -> S3Result<PutObjectOutput> {
    let bucket = gateway.bucket(asker).await?;
    let incoming =
        Incoming { condition: asker.write_condition(&bucket).await?, ..Incoming::of(asker)? };
    store(gateway, asker, &bucket, input.metadata, incoming, asker.payload()).await
}

/// Stores an object for a sender who may put it: what `PutObject` and forms share.
pub async fn store(
    gateway: &Inner,
    asker: &Asker,
    bucket: &Bucket,
    metadata: Option<Metadata>,
    incoming: Incoming,
    body: impl Stream<Item = S3Result<Bytes>> + Unpin,
) -> S3Result<PutObjectOutput> {
    let mut draft = Draft::of(gateway, asker, bucket, metadata).await?;
    let stamp = super::replication::stamp_version(asker, bucket, Some(&draft.object))?;
    draft.attributes.replica = stamp.is_some();
    let incoming = Incoming { data_key: draft.seal(asker, bucket, None)?, ..incoming };
    let make = |sums: &Sums| Put {
        object: sums.object(draft.object.clone()),
        lock: draft.lock,
        invocation: match stamp {
            Some(stamp) => stamp.to_invocation(),
            None => invocation(&asker.headers, asker.name(), &sums.etag),
        },
        ..Put::default()
    };
    let (stored, sums) =
        receive(asker, Place::Key(bucket.clone(), asker.key()?), incoming, body, make).await?;
    gateway.announce_expiry(asker, bucket, &sums.object(draft.object), stored.modified_ms).await;
    let mut output = PutObjectOutput {
        e_tag: Some(ETag::Strong(sums.etag)),
        checksum_type: Some(kind(&sums.checksum)),
        version_id: made(stored.order, stored.null),
        ..PutObjectOutput::default()
    };
    show_checksum!(output, Some(sums.checksum));
    Ok(output)
}
