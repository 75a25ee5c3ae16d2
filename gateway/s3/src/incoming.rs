//! A body that becomes an object or a part. It is written as it comes, checked as it goes by, and
//! nobody sees it before all of it has been found right.

use crate::digest::{Algorithm, Digests, Expected, Sums};
use crate::error::{of_body, to_s3};
use crate::gateway::Inner;
use bytes::{Bytes, BytesMut};
use futures_util::future::join;
use futures_util::{Stream, StreamExt as _};
use http::HeaderMap;
use nacre_bucket::{PIECE_BYTES, Place, SMALL_BYTES};
use nacre_index::{Condition, Put, Stored};
use s3s::dto::ETagCondition;
use s3s::{S3Result, StdError, TrailingHeaders, s3_error};

/// Largest body of one request, as in S3.
pub const BODY_BYTES_MAX: u64 = 5 << 30;

/// What is known of a body before it comes.
#[derive(Default)]
pub struct Incoming {
    pub length: u64,
    pub expected: Expected,
    pub trailers: Option<TrailingHeaders>,
    /// The checksum to keep, if the upload says so.
    pub kept: Option<Algorithm>,
    pub condition: Option<Condition>,
    /// The sender tries it again: an earlier attempt may have made the object, against which its
    /// own condition would not hold. The range knows the request, once all of it is here.
    pub is_repeated: bool,
}

impl Incoming {
    /// Reads what a request's headers say of its body. Refused if the length is missing or more
    /// than 5 GiB.
    pub fn of(
        headers: &HeaderMap,
        length: Option<i64>,
        trailers: Option<TrailingHeaders>,
    ) -> S3Result<Incoming> {
        let length = length.and_then(|length| u64::try_from(length).ok());
        let length = length.ok_or_else(|| {
            s3_error!(MissingContentLength, "the Content-Length header is required")
        })?;
        if length > BODY_BYTES_MAX {
            return Err(s3_error!(
                EntityTooLarge,
                "the request body exceeds 5 GiB: use a multipart upload"
            ));
        }
        let attempt = headers.get("amz-sdk-request").and_then(|value| value.to_str().ok());
        let is_repeated =
            attempt.is_some_and(|text| !text.split(';').any(|part| part.trim() == "attempt=1"));
        let expected = Expected::of(headers)?;
        Ok(Incoming { length, expected, trailers, is_repeated, ..Incoming::default() })
    }
}

/// Writes a body, and has `make` say what else there is to know of the object.
pub async fn receive(
    gateway: &Inner,
    place: Place,
    incoming: Incoming,
    mut body: impl Stream<Item = Result<Bytes, StdError>> + Unpin,
    make: impl FnOnce(&Sums) -> Put,
) -> S3Result<(Stored, Sums)> {
    let Incoming { length, condition, .. } = incoming;
    let mut digests = incoming.expected.start(incoming.kept);
    let finish = |digests: Digests, taken: u64| {
        if taken != length {
            return Err(s3_error!(
                IncompleteBody,
                "the request body has {taken} bytes, but its declared length is {length}"
            ));
        }
        let trailers = incoming.trailers.as_ref().and_then(TrailingHeaders::take);
        digests.finish(&trailers.unwrap_or_default())
    };
    if length <= SMALL_BYTES {
        let bytes = gather(body, length, &mut digests).await?;
        let sums = finish(digests, bytes.len() as u64)?;
        let put = Put { bytes, condition, ..make(&sums) };
        return Ok((place.put(put).await.map_err(to_s3)?, sums));
    }
    let _room = gateway.room(length).await?;
    let now = condition.clone().filter(|_| !incoming.is_repeated);
    if length <= PIECE_BYTES && now.is_none() {
        // No condition can spare the upload, so the body comes while the intent is written.
        let (writer, bytes) =
            join(place.write(length, None), gather(body, length, &mut digests)).await;
        let (mut writer, bytes) = (writer.map_err(to_s3)?, bytes?);
        let sums = finish(digests, bytes.len() as u64)?;
        writer.push(bytes).await.map_err(to_s3)?;
        let put = Put { condition, ..make(&sums) };
        return Ok((writer.put(put).await.map_err(to_s3)?, sums));
    }
    let mut taken = 0;
    let mut writer = place.write(length, now).await.map_err(to_s3)?;
    while let Some(bytes) = body.next().await {
        let bytes = bytes.map_err(|error| of_body(&error))?;
        taken += bytes.len() as u64;
        digests.update(&bytes);
        writer.push(bytes).await.map_err(to_s3)?;
    }
    let sums = finish(digests, taken)?;
    let put = Put { condition, ..make(&sums) };
    Ok((writer.put(put).await.map_err(to_s3)?, sums))
}

/// A body in one piece. Of one that is longer than announced, no more than shows that.
async fn gather(
    mut body: impl Stream<Item = Result<Bytes, StdError>> + Unpin,
    length: u64,
    digests: &mut Digests,
) -> S3Result<Bytes> {
    let mut all = BytesMut::with_capacity(length as usize);
    while let Some(bytes) = body.next().await {
        let mut bytes = bytes.map_err(|error| of_body(&error))?;
        bytes.truncate(length as usize + 1 - all.len());
        digests.update(&bytes);
        all.extend_from_slice(&bytes);
        if all.len() as u64 > length {
            break;
        }
    }
    Ok(all.freeze())
}

/// `If-Match` and `If-None-Match` of a change.
pub fn condition(
    if_match: Option<ETagCondition>,
    if_none_match: Option<ETagCondition>,
) -> Option<Condition> {
    let condition = Condition {
        if_match: if_match.iter().map(etag).collect(),
        if_none_match: if_none_match.iter().map(etag).collect(),
        ..Condition::default()
    };
    (condition != Condition::default()).then_some(condition)
}

/// An ETag of a condition as the range compares it: without quotes, or `*` for any.
pub fn etag(condition: &ETagCondition) -> Bytes {
    match condition {
        ETagCondition::Any => Bytes::from_static(b"*"),
        ETagCondition::ETag(etag) => Bytes::copy_from_slice(etag.value().as_bytes()),
    }
}

/// Tells the attempts of one request from all others: SDKs send the same id with each. Who asks and
/// what it is about belong to it, as ids are claims.
pub fn invocation(headers: &HeaderMap, user: &str, about: &str) -> Bytes {
    let Some(id) = headers.get("amz-sdk-invocation-id") else { return Bytes::new() };
    let parts = [id.as_bytes(), b"\0", user.as_bytes(), b"\0", about.as_bytes()].concat();
    let digest = ring::digest::digest(&ring::digest::SHA256, &parts);
    Bytes::copy_from_slice(&digest.as_ref()[..16])
}
