//! GetObject, HeadObject, GetObjectAttributes.

use crate::access::{Action, Asker, Deed};
use crate::describe::{described, key, text, wanted};
use crate::digest::{kind, show_checksum};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::etag;
use crate::version::{id, time, to_ms, told};
use bytes::Bytes;
use futures_util::Stream;
use http::{HeaderMap, HeaderValue, StatusCode};
use nacre_bucket::{Bucket, Content, Error};
use nacre_index::{Checksum as Kept, Condition, Field, Get, Got, Reason, SealedPart};
use s3s::dto::*;
use s3s::stream::{ByteStream, RemainingLength};
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, StdError, s3_error};
use send_wrapper::SendWrapper;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::OwnedSemaphorePermit;

/// Parts that one answer tells of.
const PARTS_MAX: i32 = 1000;

/// The fields that reading requests have in common.
macro_rules! reading {
    ($input:expr, $head:expr) => {
        Get {
            key: key(&$input.key)?,
            version: wanted(&$input.version_id)?,
            condition: Some(Condition {
                if_match: $input.if_match.iter().map(etag).collect(),
                if_none_match: $input.if_none_match.iter().map(etag).collect(),
                if_modified_since_ms: $input.if_modified_since.as_ref().map(to_ms),
                if_unmodified_since_ms: $input.if_unmodified_since.as_ref().map(to_ms),
                ..Condition::default()
            }),
            head: $head,
        }
    };
}

/// A version that is an object, with which the sender may do that, and that he does not have
/// already.
pub async fn find(asker: &Asker, bucket: &Bucket, action: Action, get: Get) -> S3Result<Got> {
    find_for(asker, bucket, (action, None), get).await
}

/// The same, for requests that bring tags.
pub async fn find_for(
    asker: &Asker,
    bucket: &Bucket,
    (action, tags): (Action, Option<&[Field]>),
    get: Get,
) -> S3Result<Got> {
    let (named, name) = (get.version, text(&get.key));
    let is_named = named.is_some();
    let plain = Get { condition: None, head: true, ..get.clone() };
    let (got, failed) = match bucket.get(get).await {
        // Who may not read it is not told either what it is not.
        Err(error) if error.reason() == Some(Reason::ConditionFailed) => {
            (bucket.get(plain).await, Some(error))
        }
        result => (result, None),
    };
    // Only who may list the bucket learns that there is nothing.
    let lists = || asker.check(bucket, (Action::ListBucket, &*name).into());
    let got = match got {
        Err(error) if error.reason() == Some(Reason::NotFound) => {
            lists()?;
            if is_named {
                return Err(s3_error!(NoSuchVersion, "the object version does not exist"));
            }
            let (mut error, mut headers) = (to_s3(error), HeaderMap::new());
            headers.insert("x-amz-delete-marker", HeaderValue::from_static("false"));
            error.set_headers(headers);
            return Err(error);
        }
        result => result.map_err(to_s3)?,
    };
    let version = &got.version;
    if version.marker {
        lists()?;
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
        if let Ok(id) = HeaderValue::from_str(&id(version.order, version.null)) {
            headers.insert("x-amz-version-id", id);
        }
        let mut error = match is_named {
            true => s3_error!(MethodNotAllowed, "this version is a delete marker"),
            false => s3_error!(NoSuchKey, "the key's current version is a delete marker"),
        };
        error.set_headers(headers);
        return Err(error);
    }
    let action = if is_named { action.of_version() } else { action };
    let object = Some(&version.object);
    asker.check(bucket, Deed { action, key: &name, version: named, object, tags })?;
    if let Some(error) = failed {
        return Err(to_s3(error));
    }
    if got.unmodified {
        let mut error = S3Error::new(S3ErrorCode::NotModified);
        let etag = format!("\"{}\"", text(&version.object.etag));
        if let Ok(etag) = HeaderValue::from_str(&etag) {
            error.set_headers(HeaderMap::from_iter([(http::header::ETAG, etag)]));
        }
        return Err(error);
    }
    Ok(got)
}

/// What of the content is wanted.
#[derive(Default)]
struct Section {
    /// All of it if absent.
    range: Option<std::ops::Range<u64>>,
    /// How many parts there are, if one of them is wanted.
    parts: Option<i32>,
    /// Of what is wanted, as far as it is known.
    checksum: Option<Kept>,
}

async fn section(
    bucket: &Bucket,
    got: &Got,
    range: Option<Range>,
    part: Option<i32>,
) -> S3Result<Section> {
    let object = &got.version.object;
    let (size, whole) = (object.size, object.checksum.clone());
    match (range, part) {
        (Some(_), Some(_)) => {
            Err(s3_error!(InvalidRequest, "Range and partNumber cannot be combined"))
        }
        (None, None) => Ok(Section { checksum: whole, ..Section::default() }),
        (Some(range), None) => {
            let range = range.check(size).map_err(|_| {
                let text = format!("the range is not satisfiable: the object has {size} bytes");
                S3Error::with_message(S3ErrorCode::InvalidRange, text)
            })?;
            Ok(Section { range: Some(range), ..Section::default() })
        }
        (None, Some(number)) => {
            let parts = bucket.parts(got).await.map_err(to_s3)?;
            if parts.is_empty() && number == 1 {
                return Ok(Section { range: Some(0..size), checksum: whole, parts: None });
            }
            let number = u32::try_from(number).unwrap_or(0);
            let at = parts.iter().position(|part| part.number == number);
            let at = at
                .ok_or_else(|| s3_error!(InvalidPart, "the object has no part with this number"))?;
            let start = parts[..at].iter().map(|part| part.size).sum();
            let range = Some(start..start + parts[at].size);
            let composite = whole.is_some_and(|whole| whole.composite);
            let checksum = parts[at].checksum.clone().map(|sum| Kept { composite, ..sum });
            Ok(Section { range, parts: i32::try_from(parts.len()).ok(), checksum })
        }
    }
}

/// `content-range`, and the status that belongs to it.
fn told_range(range: &Option<std::ops::Range<u64>>, size: u64) -> (Option<String>, StatusCode) {
    match range {
        Some(range) if !range.is_empty() => {
            let text = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            (Some(text), StatusCode::PARTIAL_CONTENT)
        }
        _ => (None, StatusCode::OK),
    }
}

fn wants_checksum(mode: &Option<ChecksumMode>) -> bool {
    mode.as_ref().is_some_and(|mode| mode.as_str() == ChecksumMode::ENABLED)
}

/// No object is encrypted: who brings a key takes it for another one.
fn refuse_keys(headers: &HeaderMap) -> S3Result<()> {
    let of_keys =
        |name: &http::HeaderName| name.as_str().starts_with("x-amz-server-side-encryption");
    match headers.keys().any(of_keys) {
        true => Err(s3_error!(InvalidRequest, "the object is not encrypted")),
        false => Ok(()),
    }
}

/// Answers `GetObject` with a version's content, a range of it, or one part. A blob is read as the
/// client takes it.
pub async fn get_object(
    gateway: &Inner,
    request: S3Request<GetObjectInput>,
) -> S3Result<S3Response<GetObjectOutput>> {
    let (input, asker) = gateway.open(request).await?;
    refuse_keys(&asker.headers)?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let got = find(&asker, &bucket, Action::GetObject, reading!(input, false)).await?;
    let Section { range, parts: parts_count, checksum } =
        section(&bucket, &got, input.range, input.part_number).await?;
    let size = got.version.object.size;
    let (content_range, status) = told_range(&range, size);
    let wanted = range.clone().unwrap_or(0..size);
    let length = wanted.end - wanted.start;
    let body = match got.version.blob {
        None => {
            let bytes = got.bytes.slice(wanted.start as usize..wanted.end as usize);
            StreamingBlob::from(Body::from(bytes))
        }
        Some(_) => {
            let room = gateway.room(length.min(4 << 20)).await?;
            let content = bucket.content(&got, wanted).await.map_err(to_s3)?;
            StreamingBlob::new(Outgoing::new(content, length, Some(room)))
        }
    };
    let mut output = GetObjectOutput {
        body: Some(body),
        content_length: i64::try_from(length).ok(),
        content_range,
        parts_count,
        tag_count: i32::try_from(got.version.object.tags.len()).ok().filter(|tags| *tags > 0),
        ..described!(GetObjectOutput, bucket, got.version)
    };
    if wants_checksum(&input.checksum_mode) {
        show_checksum!(output, checksum);
        output.checksum_type = checksum.as_ref().map(kind);
    }
    Ok(S3Response::with_status(output, status))
}

/// Answers `HeadObject`: rights, conditions and ranges as for `GetObject`, without the content.
pub async fn head_object(
    gateway: &Inner,
    request: S3Request<HeadObjectInput>,
) -> S3Result<S3Response<HeadObjectOutput>> {
    let (input, asker) = gateway.open(request).await?;
    refuse_keys(&asker.headers)?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let got = find(&asker, &bucket, Action::GetObject, reading!(input, true)).await?;
    let Section { range, parts: parts_count, checksum } =
        section(&bucket, &got, input.range, input.part_number).await?;
    let size = got.version.object.size;
    let (content_range, status) = told_range(&range, size);
    let length = range.as_ref().map_or(size, |range| range.end - range.start);
    let mut output = HeadObjectOutput {
        content_length: i64::try_from(length).ok(),
        content_range,
        parts_count,
        ..described!(HeadObjectOutput, bucket, got.version)
    };
    if wants_checksum(&input.checksum_mode) {
        show_checksum!(output, checksum);
        output.checksum_type = checksum.as_ref().map(kind);
    }
    let mut response = S3Response::with_status(output, status);
    // s3s has no field for it here.
    if let tags @ 1.. = got.version.object.tags.len() {
        response.headers.insert("x-amz-tagging-count", tags.into());
    }
    Ok(response)
}

/// Some parts of an object, after the one that a request names.
fn page_of(parts: &[SealedPart], max: Option<i32>, after: Option<i32>) -> GetObjectAttributesParts {
    let (max, after) = (max.unwrap_or(PARTS_MAX).clamp(0, PARTS_MAX), after.unwrap_or(0).max(0));
    let number = |part: &SealedPart| i32::try_from(part.number).unwrap_or(i32::MAX);
    let show = |part: &SealedPart| {
        let size = i64::try_from(part.size).ok();
        let mut shown =
            ObjectPart { part_number: Some(number(part)), size, ..ObjectPart::default() };
        show_checksum!(shown, part.checksum);
        shown
    };
    let mut left = parts.iter().filter(|part| number(part) > after);
    let page: Vec<ObjectPart> = left.by_ref().take(max.unsigned_abs() as usize).map(show).collect();
    GetObjectAttributesParts {
        is_truncated: Some(left.next().is_some()),
        max_parts: Some(max),
        next_part_number_marker: page.last().and_then(|part| part.part_number),
        part_number_marker: Some(after),
        total_parts_count: i32::try_from(parts.len()).ok(),
        parts: Some(page),
    }
}

/// Answers `GetObjectAttributes` with those that the request names; of parts, at most 1,000 at a
/// time.
pub async fn get_object_attributes(
    gateway: &Inner,
    request: S3Request<GetObjectAttributesInput>,
) -> S3Result<S3Response<GetObjectAttributesOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let (key, version) = (key(&input.key)?, wanted(&input.version_id)?);
    let get = Get { key, version, head: true, ..Get::default() };
    let got = find(&asker, &bucket, Action::GetObjectAttributes, get).await?;
    let (version, object) = (&got.version, &got.version.object);
    // Clients send one list, or several.
    let all = input.object_attributes.iter().flat_map(|list| list.as_str().split(','));
    let all: Vec<&str> = all.map(str::trim).collect();
    let asked = |name: &str| all.contains(&name);
    let mut checksum = Checksum::default();
    show_checksum!(checksum, object.checksum);
    checksum.checksum_type = object.checksum.as_ref().map(kind);
    let parts = bucket.parts(&got).await.map_err(to_s3)?;
    let object_parts = (asked("ObjectParts") && !parts.is_empty())
        .then(|| page_of(&parts, input.max_parts, input.part_number_marker));
    let class = if object.class.is_empty() { "STANDARD" } else { &object.class };
    Ok(S3Response::new(GetObjectAttributesOutput {
        checksum: asked("Checksum").then_some(checksum),
        e_tag: asked("ETag").then(|| ETag::Strong(text(&object.etag))),
        last_modified: Some(time(version.modified_ms)),
        object_parts,
        object_size: asked("ObjectSize").then(|| i64::try_from(object.size).unwrap_or(i64::MAX)),
        storage_class: asked("StorageClass").then(|| StorageClass::from(class.to_string())),
        version_id: told(bucket.record.versioning, version.order, version.null),
        ..GetObjectAttributesOutput::default()
    }))
}

type Reading = Pin<Box<dyn Future<Output = (Content, Result<Option<Bytes>, Error>)>>>;

/// Content as a body. If it breaks off, so does the connection: never a short success.
pub struct Outgoing {
    reading: SendWrapper<Option<Reading>>,
    left: u64,
    _room: Option<OwnedSemaphorePermit>,
}

fn next(mut content: Content) -> Reading {
    Box::pin(async move {
        let next = content.next().await;
        (content, next)
    })
}

impl Outgoing {
    /// A body of the `left` bytes that `content` will give. `room` is its share of the memory for
    /// bodies, held until it is dropped.
    pub fn new(content: Content, left: u64, room: Option<OwnedSemaphorePermit>) -> Outgoing {
        Outgoing { reading: SendWrapper::new(Some(next(content))), left, _room: room }
    }
}

impl Stream for Outgoing {
    type Item = Result<Bytes, StdError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(reading) = self.reading.as_mut() else { return Poll::Ready(None) };
        let (content, result) = match reading.as_mut().poll(cx) {
            Poll::Ready(done) => done,
            Poll::Pending => return Poll::Pending,
        };
        *self.reading = None;
        match result {
            Ok(None) => Poll::Ready(None),
            Ok(Some(bytes)) => {
                self.left = self.left.saturating_sub(bytes.len() as u64);
                *self.reading = Some(next(content));
                Poll::Ready(Some(Ok(bytes)))
            }
            Err(error) => {
                tracing::error!("a download was aborted: {error}");
                Poll::Ready(Some(Err(Box::new(error))))
            }
        }
    }
}

impl ByteStream for Outgoing {
    fn remaining_length(&self) -> RemainingLength {
        RemainingLength::new_exact(usize::try_from(self.left).unwrap_or(usize::MAX))
    }
}
