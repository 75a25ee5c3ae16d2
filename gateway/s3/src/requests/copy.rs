//! CopyObject and UploadPartCopy.

use super::get::{Outgoing, find};
use super::uploads::upload_of;
use crate::access::{Action, Asker};
use crate::describe::{description, key, text, wanted};
use crate::digest::{Expected, kind, show_checksum};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::{BODY_BYTES_MAX, Incoming, condition, etag, invocation, receive};
use crate::lock::asked_lock;
use crate::version::{id, made, time, to_ms, told};
use bytes::Bytes;
use http::HeaderMap;
use nacre_bucket::{Bucket, Place};
use nacre_index::{Condition, Get, Got, Object, Put, Reason};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

/// A source that others replace all the time is given up after so many attempts.
const ATTEMPTS_MAX: usize = 10;

struct Source<'a> {
    asker: &'a Asker,
    bucket: Bucket,
    key: Bytes,
    get: Get,
    /// The request names a version.
    is_named: bool,
}

impl Source<'_> {
    async fn of<'a>(
        gateway: &Inner,
        asker: &'a Asker,
        source: &CopySource,
        expected: &Option<String>,
        condition: Condition,
    ) -> S3Result<Source<'a>> {
        let CopySource::Bucket { bucket, key: name, version_id } = source else {
            return Err(s3_error!(NotImplemented, "access points are not supported"));
        };
        let bucket = gateway.unasked(bucket, expected).await?;
        let key = key(name)?;
        let version = wanted(&version_id.as_ref().map(ToString::to_string))?;
        let condition = Some(condition);
        let get = Get { key: key.clone(), version, condition, head: false };
        Ok(Source { asker, bucket, key, get, is_named: version.is_some() })
    }

    /// A condition that fails is an error here, also where reading would be answered with "not
    /// modified".
    async fn find(&self) -> S3Result<Got> {
        match find(self.asker, &self.bucket, Action::GetObject, self.get.clone()).await {
            Err(error) if *error.code() == s3s::S3ErrorCode::NotModified => {
                Err(s3_error!(PreconditionFailed, "a precondition on the copy source failed"))
            }
            result => result,
        }
    }

    fn version_id(&self, got: &Got) -> Option<String> {
        let (version, versioning) = (&got.version, self.bucket.record.versioning);
        let told = told(versioning, version.order, version.null);
        told.or_else(|| self.is_named.then(|| id(version.order, version.null)))
    }
}

macro_rules! source_condition {
    ($input:expr) => {
        Condition {
            if_match: $input.copy_source_if_match.iter().map(etag).collect(),
            if_none_match: $input.copy_source_if_none_match.iter().map(etag).collect(),
            if_modified_since_ms: $input.copy_source_if_modified_since.as_ref().map(to_ms),
            if_unmodified_since_ms: $input.copy_source_if_unmodified_since.as_ref().map(to_ms),
            ..Condition::default()
        }
    };
}

/// A condition on what the copy replaces: s3s leaves it in the headers.
fn asked_of_target(headers: &HeaderMap, name: &str) -> S3Result<Option<ETagCondition>> {
    let wrong = |_| s3_error!(InvalidArgument, "{name} must be a single ETag or *");
    let value = headers.get(name).map(|value| ETagCondition::parse_http_header(value.as_bytes()));
    value.transpose().map_err(wrong)
}

/// Answers `CopyObject`. The copy keeps the source's ETag and checksum, and its metadata and tags
/// unless the request replaces them.
pub async fn copy_object(
    gateway: &Inner,
    request: S3Request<CopyObjectInput>,
) -> S3Result<S3Response<CopyObjectOutput>> {
    let (mut input, asker) = gateway.open(request).await?;
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let (wanted, expected) = (source_condition!(input), &input.expected_source_bucket_owner);
    let source = Source::of(gateway, &asker, &input.copy_source, expected, wanted).await?;
    let (key, canned) = (key(&input.key)?, input.acl.take());
    let lock = asked_lock!(input).allowed(&asker, &bucket, &input.key)?;
    let replaces = |directive: Option<&str>| directive == Some("REPLACE");
    let metadata = replaces(input.metadata_directive.as_ref().map(|directive| directive.as_str()));
    let tags = replaces(input.tagging_directive.as_ref().map(|directive| directive.as_str()));
    let said = description!(input).object()?;
    let canned = canned.as_ref().map(|acl| acl.as_str());
    let said = gateway.entitle(&asker, &bucket, canned, said).await?;
    let is_itself = source.bucket.record.id == bucket.record.id && source.key == key;
    if is_itself && !metadata && !tags && !source.is_named && said.class.is_empty() {
        let text = "This copy request is illegal because it is trying to copy an object to itself \
                    without changing the object's metadata, storage class, website redirect \
                    location or encryption attributes.";
        return Err(s3_error!(InvalidRequest, "{text}"));
    }
    let of_target = |name| asked_of_target(&asker.headers, name);
    let of_target = condition(of_target("if-match")?, of_target("if-none-match")?);
    // Then it may be the target that is not there.
    let needs_target = of_target.as_ref().is_some_and(|of| !of.if_match.is_empty());
    for _ in 0..ATTEMPTS_MAX {
        let got = source.find().await?;
        let from = &got.version.object;
        let object = Object {
            headers: if metadata { said.headers.clone() } else { from.headers.clone() },
            tags: if tags { said.tags.clone() } else { from.tags.clone() },
            class: said.class.clone(),
            owner: said.owner.clone(),
            extra: said.extra.clone(),
            ..from.clone()
        };
        let invocation = invocation(&asker.headers, asker.name(), &text(&object.etag));
        let condition = of_target.clone();
        let put = Put { object, lock, invocation, condition, ..Put::default() };
        let copied = bucket.copy((&source.bucket, &source.key), &got, key.clone(), put).await;
        let stored = match copied {
            // Somebody has replaced the source since it was looked at.
            Err(error) if error.reason() == Some(Reason::NotFound) && !needs_target => continue,
            result => result.map_err(to_s3)?,
        };
        let mut result = CopyObjectResult {
            e_tag: Some(ETag::Strong(text(&from.etag))),
            last_modified: Some(time(stored.modified_ms)),
            checksum_type: from.checksum.as_ref().map(kind),
            ..CopyObjectResult::default()
        };
        show_checksum!(result, from.checksum);
        return Ok(S3Response::new(CopyObjectOutput {
            copy_object_result: Some(result),
            copy_source_version_id: source.version_id(&got),
            version_id: made(stored.order, stored.null),
            ..CopyObjectOutput::default()
        }));
    }
    Err(s3_error!(SlowDown, "the source object kept changing during the copy; retry later"))
}

/// Answers `UploadPartCopy`: reads the source, or a range of it, through this gateway and writes it
/// as a part.
pub async fn upload_part_copy(
    gateway: &Inner,
    request: S3Request<UploadPartCopyInput>,
) -> S3Result<S3Response<UploadPartCopyOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let (upload, number) =
        upload_of(&bucket, &input.key, &input.upload_id, input.part_number).await?;
    let (wanted, expected) = (source_condition!(input), &input.expected_source_bucket_owner);
    let source = Source::of(gateway, &asker, &input.copy_source, expected, wanted).await?;
    let got = source.find().await?;
    let size = got.version.object.size;
    let range = match &input.copy_source_range {
        None => 0..size,
        // Such a range must lie in the source as a whole.
        Some(text) => match Range::parse(text) {
            Ok(Range::Int { first, last: Some(last) }) if last < size => first..last + 1,
            Ok(Range::Int { last: Some(_), .. }) => {
                return Err(s3_error!(
                    InvalidRange,
                    "the range {text} exceeds the source object's {size} bytes"
                ));
            }
            _ => {
                return Err(s3_error!(
                    InvalidArgument,
                    "x-amz-copy-source-range must be bytes=FIRST-LAST"
                ));
            }
        },
    };
    let length = range.end - range.start;
    if length > BODY_BYTES_MAX {
        return Err(s3_error!(InvalidRequest, "the part would exceed 5 GiB: copy a smaller range"));
    }
    let incoming = Incoming {
        length,
        expected: Expected::default(),
        kept: upload.algorithm(),
        ..Incoming::default()
    };
    let content = source.bucket.content(&got, range).await.map_err(to_s3)?;
    let make = |sums: &crate::digest::Sums| Put {
        object: Object {
            size: length,
            etag: sums.etag.clone().into(),
            checksum: Some(sums.checksum.clone()),
            ..Object::default()
        },
        ..Put::default()
    };
    let place = Place::Part(upload.upload, number);
    // `receive` takes the share of memory. Copies that held one while they wait for another would
    // block each other.
    let content = Outgoing::new(content, length, None);
    let (stored, sums) = receive(gateway, place, incoming, content, make).await?;
    let mut result = CopyPartResult {
        e_tag: Some(ETag::Strong(sums.etag)),
        last_modified: Some(time(stored.modified_ms)),
        ..CopyPartResult::default()
    };
    show_checksum!(result, Some(sums.checksum));
    Ok(S3Response::new(UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id: source.version_id(&got),
        ..UploadPartCopyOutput::default()
    }))
}
