//! GetObject, HeadObject, GetObjectAttributes.

use crate::access::{Action, Asker, Deed};
use crate::describe::{STORED_HEADERS, class, metadata, stored, text};
use crate::digest::{kind, show_checksum};
use crate::encryption::CUSTOMER;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::operations::OVERRIDES;
use crate::outgoing::{Outgoing, read};
use crate::preconditions::{condition, range};
use crate::version::{http_date, id, time, told};
use http::{HeaderMap, HeaderName, HeaderValue};
use nacre_bucket::Bucket;
use nacre_index::{Checksum as Kept, Field, Get, Got, Reason, SealedPart};
use s3s::dto::*;
use s3s::{Body, S3Error, S3ErrorCode, S3Result, s3_error};

/// Parts that one answer tells of.
const PARTS_MAX: i32 = 1000;

/// The version that a request names, without its content. `tags` are those that it is to get.
pub async fn head(asker: &Asker, bucket: &Bucket, tags: Option<&[Field]>) -> S3Result<Got> {
    let get = Get { key: asker.key()?, version: asker.version()?, head: true, condition: None };
    find(asker, bucket, (asker.operation.action, tags), get).await
}

fn with_headers(
    mut error: S3Error,
    headers: impl IntoIterator<Item = (&'static str, Vec<u8>)>,
) -> S3Error {
    let header = |(name, value): (_, Vec<u8>)| {
        Some((HeaderName::from_static(name), HeaderValue::from_bytes(&value).ok()?))
    };
    error.set_headers(headers.into_iter().filter_map(header).collect());
    error
}

/// A version that is an object, with which the sender may do that, and that he does not have
/// already.
pub async fn find(
    asker: &Asker,
    bucket: &Bucket,
    (action, tags): (Action, Option<&[Field]>),
    get: Get,
) -> S3Result<Got> {
    let (named, name) = (get.version, text(&get.key));
    let is_named = named.is_some();
    let plain = Get { condition: None, head: true, ..get.clone() };
    let (got, failed) = match asker.prefetch.object(bucket, get).await {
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
            // A reply to HEAD has no body that could tell a missing key from a delete marker.
            let marker =
                (asker.operation.method == "HEAD").then(|| ("x-amz-delete-marker", "false".into()));
            return Err(with_headers(to_s3(error), marker));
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
    asker.check(
        bucket,
        Deed { action, key: &name, version: named, object, tags, condition: None },
    )?;
    if let Some(error) = failed {
        return Err(to_s3(error));
    }
    if got.unmodified {
        let etag = format!("\"{}\"", text(&version.object.etag));
        let validators =
            [("etag", etag.into()), ("last-modified", http_date(version.modified_ms).into())];
        let caching = ["cache-control", "expires"]
            .map(|name| Some((name, stored(&version.object.headers, name)?.to_vec())));
        return Err(with_headers(
            S3Error::new(S3ErrorCode::NotModified),
            validators.into_iter().chain(caching.into_iter().flatten()),
        ));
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
                let error = S3Error::with_message(S3ErrorCode::InvalidRange, text);
                with_headers(error, [("content-range", format!("bytes */{size}").into())])
            })?;
            Ok(Section { range: Some(range), ..Section::default() })
        }
        (None, Some(number)) => {
            let parts = bucket.parts(got).await.map_err(to_s3)?;
            if parts.is_empty() && number == 1 {
                return Ok(Section { range: Some(0..size), checksum: whole, parts: None });
            }
            // By position, so that parts 1 to the count are the whole object, also if the upload's
            // numbers had gaps.
            let at = usize::try_from(number).ok().and_then(|number| number.checked_sub(1));
            let at = at
                .filter(|at| *at < parts.len())
                .ok_or_else(|| s3_error!(InvalidPart, "the object has no part with this number"))?;
            let start = parts[..at].iter().map(|part| part.size).sum();
            let range = Some(start..start + parts[at].size);
            let composite = whole.is_some_and(|whole| whole.composite);
            let checksum = parts[at].checksum.clone().map(|sum| Kept { composite, ..sum });
            Ok(Section { range, parts: i32::try_from(parts.len()).ok(), checksum })
        }
    }
}

/// The version that a `GetObject` or `HeadObject` reads, if its conditions hold.
async fn reading(gateway: &Inner, asker: &Asker) -> S3Result<(Bucket, Got)> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let (head, condition) =
        (asker.operation.method == "HEAD", condition(&asker.headers, "", false)?);
    let get = Get { key: asker.key()?, version: asker.version()?, condition, head };
    let got = find(asker, &bucket, (asker.operation.action, None), get).await?;
    super::replication::announce_status(asker, &bucket, &got.version).await?;
    Ok((bucket, got))
}

/// Adds the object's stored headers to the reply, or those that the query gives in their place.
fn reply_with_headers(asker: &Asker, fields: &[Field]) -> S3Result<()> {
    asker.reply("content-type", Some("binary/octet-stream"));
    for name in STORED_HEADERS {
        asker.reply(name, stored(fields, name));
    }
    for (name, value) in OVERRIDES.iter().filter_map(|name| Some((name, asker.target.value(name)?)))
    {
        if asker.identity.user.is_none() {
            return Err(s3_error!(InvalidRequest, "{name} cannot be used in anonymous requests"));
        }
        if HeaderValue::from_bytes(value.as_bytes()).is_err() {
            return Err(s3_error!(InvalidArgument, "{name} contains control characters"));
        }
        asker.reply(name.trim_start_matches("response-"), Some(value));
    }
    Ok(())
}

/// Adds a version's tag count and lock to the reply, as far as the sender may read them.
fn reply_with_guarded(asker: &Asker, bucket: &Bucket, got: &Got) -> S3Result<()> {
    let (version, object) = (asker.version()?, &got.version.object);
    let may = |action: Action| {
        let action = if version.is_some() { action.of_version() } else { action };
        asker.may(bucket, Deed { action, version, object: Some(object), ..asker.deed() })
    };
    if !object.tags.is_empty() && may(Action::GetObjectTagging) {
        asker.reply("x-amz-tagging-count", Some(object.tags.len().to_string()));
    }
    let retention = crate::lock::shown(&got.version.lock);
    // A lock without a retention is left over from a hold.
    if let Some(lock) = got
        .version
        .lock
        .filter(|lock| (lock.hold || retention.is_none()) && may(Action::GetObjectLegalHold))
    {
        asker.reply(crate::lock::HOLD, Some(if lock.hold { "ON" } else { "OFF" }));
    }
    if let Some((mode, until)) = retention.filter(|_| may(Action::GetObjectRetention)) {
        let mut date = Vec::new();
        asker.reply(crate::lock::MODE, Some(mode));
        asker.reply(
            crate::lock::UNTIL,
            until.format(TimestampFormat::DateTime, &mut date).ok().map(|()| &date),
        );
    }
    Ok(())
}

/// The reply that `GetObject` and `HeadObject` share, and the bytes that it is about.
macro_rules! described {
    ($kind:ident, $gateway:ident, $asker:ident, $input:ident, $bucket:ident, $got:ident) => {{
        let (version, object) = (&$got.version, &$got.version.object);
        let asked = range(&$asker.headers, version);
        let Section { range, parts, checksum } =
            section(&$bucket, &$got, asked, $input.part_number).await?;
        reply_with_headers($asker, &object.headers)?;
        reply_with_guarded($asker, &$bucket, &$got)?;
        if $input.version_id.is_none() {
            $gateway.announce_expiry($asker, &$bucket, object, version.modified_ms).await;
        }
        let told_range = range.as_ref().filter(|range| !range.is_empty());
        let content_range = told_range
            .map(|range| format!("bytes {}-{}/{}", range.start, range.end - 1, object.size));
        let wanted = range.unwrap_or(0..object.size);
        let mut output = $kind {
            content_length: i64::try_from(wanted.end - wanted.start).ok(),
            content_range,
            parts_count: parts,
            accept_ranges: Some("bytes".into()),
            metadata: metadata(object),
            e_tag: Some(ETag::Strong(text(&object.etag))),
            last_modified: Some(time(version.modified_ms)),
            storage_class: (!object.class.is_empty()).then(|| object.class.clone().into()),
            version_id: told($bucket.record.versioning, version.order, version.null),
            ..$kind::default()
        };
        if $input.checksum_mode.is_some_and(|mode| mode.as_str() == ChecksumMode::ENABLED) {
            show_checksum!(output, checksum);
            output.checksum_type = checksum.as_ref().map(kind);
        }
        (output, wanted)
    }};
}

/// Answers `GetObject` with a version's content, a range of it, or one part. A blob is read as the
/// client takes it.
pub async fn get_object(
    gateway: &Inner,
    asker: &Asker,
    input: GetObjectInput,
) -> S3Result<GetObjectOutput> {
    let (bucket, got) = reading(gateway, asker).await?;
    let (output, wanted) = described!(GetObjectOutput, gateway, asker, input, bucket, got);
    let unlocked =
        gateway.unlock(asker, &bucket, &input.key, &got.version.object, CUSTOMER).await?;
    unlocked.iter().for_each(|(envelope, _)| envelope.announce(asker));
    let body = if got.version.blob.is_none() && unlocked.is_none() {
        StreamingBlob::from(Body::from(got.bytes.slice(wanted.start as usize..wanted.end as usize)))
    } else {
        let (length, key) = (wanted.end - wanted.start, unlocked.as_ref().map(|(_, key)| key));
        let content = Box::pin(read(&bucket, &got, wanted, key, asker.charge.empty())).await?;
        StreamingBlob::new(Outgoing::new(content, length).await?)
    };
    Ok(GetObjectOutput { body: Some(body), ..output })
}

/// Answers `HeadObject`: rights, conditions and ranges as for `GetObject`, without the content.
pub async fn head_object(
    gateway: &Inner,
    asker: &Asker,
    input: HeadObjectInput,
) -> S3Result<HeadObjectOutput> {
    let (bucket, got) = reading(gateway, asker).await?;
    gateway
        .check_encryption(asker, &bucket, &got.version.object, true)
        .await?
        .iter()
        .for_each(|envelope| envelope.announce(asker));
    Ok(described!(HeadObjectOutput, gateway, asker, input, bucket, got).0)
}

/// Some parts of an object, after the one that a request names.
fn page_of(parts: &[SealedPart], max: Option<i32>, after: Option<i32>) -> GetObjectAttributesParts {
    let (max, after) = (max.unwrap_or(PARTS_MAX).clamp(0, PARTS_MAX), after.unwrap_or(0).max(0));
    let show = |(number, part): (i32, &SealedPart)| {
        let size = i64::try_from(part.size).ok();
        let mut shown = ObjectPart { part_number: Some(number), size, ..ObjectPart::default() };
        show_checksum!(shown, part.checksum);
        shown
    };
    let mut left = (1..).zip(parts).filter(|(number, _)| *number > after);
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
    asker: &Asker,
    input: GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let got = head(asker, &bucket, None).await?;
    // As in S3, it also needs the right to read the object.
    let named = asker.version()?;
    let action = if named.is_some() { Action::GetObjectVersion } else { Action::GetObject };
    asker.check(
        &bucket,
        Deed { action, version: named, object: Some(&got.version.object), ..asker.deed() },
    )?;
    gateway.check_encryption(asker, &bucket, &got.version.object, true).await?;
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
    Ok(GetObjectAttributesOutput {
        checksum: asked("Checksum").then_some(checksum),
        e_tag: asked("ETag").then(|| ETag::Strong(text(&object.etag))),
        last_modified: Some(time(version.modified_ms)),
        object_parts,
        object_size: asked("ObjectSize").then(|| i64::try_from(object.size).unwrap_or(i64::MAX)),
        storage_class: asked("StorageClass").then(|| StorageClass::from(class(&object.class))),
        version_id: told(bucket.record.versioning, version.order, version.null),
        ..GetObjectAttributesOutput::default()
    })
}
