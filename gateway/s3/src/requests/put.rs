//! PutObject, also for forms.

use crate::access::{Action, Asker};
use crate::describe::{description, key};
use crate::digest::{kind, show_checksum};
use crate::gateway::Inner;
use crate::incoming::{Incoming, condition, invocation, receive};
use crate::lock::asked_lock;
use crate::version::made;
use nacre_bucket::Place;
use nacre_index::{Object, Put};
use s3s::dto::*;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

/// Answers `PutObject`, for a body of at most 5 GiB.
pub async fn put_object(
    gateway: &Inner,
    request: S3Request<PutObjectInput>,
) -> S3Result<S3Response<PutObjectOutput>> {
    let (input, asker) = gateway.open(request).await?;
    put(gateway, input, asker).await
}

/// Forms come another way, where their fields are looked at first.
pub async fn post_object(
    _: &Inner,
    _: S3Request<PostObjectInput>,
) -> S3Result<S3Response<PostObjectOutput>> {
    Err(s3_error!(MalformedPOSTRequest, "the request body is not valid multipart/form-data"))
}

/// Judges and stores an object for a sender who is known already: what `PutObject` and forms share.
pub async fn put(
    gateway: &Inner,
    mut input: PutObjectInput,
    asker: Asker,
) -> S3Result<S3Response<PutObjectOutput>> {
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    if input.write_offset_bytes.is_some() {
        return Err(s3_error!(NotImplemented, "appending to an object is not supported"));
    }
    let (key, canned) = (key(&input.key)?, input.acl.take());
    let lock = asked_lock!(input).allowed(&asker, &bucket, &input.key)?;
    let described = description!(input).object()?;
    let canned = canned.as_ref().map(|acl| acl.as_str());
    let described = gateway.entitle(&asker, &bucket, canned, described).await?;
    let incoming = Incoming {
        condition: condition(input.if_match, input.if_none_match),
        ..Incoming::of(&asker.headers, input.content_length, asker.trailers.clone())?
    };
    let body = input.body.unwrap_or_else(|| StreamingBlob::from(Body::empty()));
    let (size, headers) = (incoming.length, &asker.headers);
    let make = |sums: &crate::digest::Sums| Put {
        object: Object {
            size,
            etag: sums.etag.clone().into(),
            checksum: Some(sums.checksum.clone()),
            ..described
        },
        lock,
        invocation: invocation(headers, asker.name(), &sums.etag),
        ..Put::default()
    };
    let place = Place::Key(bucket.clone(), key);
    let (stored, sums) = receive(gateway, place, incoming, body, make).await?;
    let mut output = PutObjectOutput {
        e_tag: Some(ETag::Strong(sums.etag)),
        checksum_type: Some(kind(&sums.checksum)),
        version_id: made(stored.order, stored.null),
        ..PutObjectOutput::default()
    };
    show_checksum!(output, Some(sums.checksum));
    Ok(S3Response::new(output))
}
