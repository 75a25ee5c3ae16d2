//! Multipart uploads.

use super::list::{Names, most};
use crate::access::{Action, Deed};
use crate::acl::owner;
use crate::describe::{description, key, text};
use crate::digest::{Algorithm, Expected, join, kind, show_checksum};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::{Incoming, condition, invocation, receive};
use crate::lock::asked_lock;
use crate::version::{made, time};
use bytes::Bytes;
use nacre_bucket::{Bucket, Place, hex, unhex};
use nacre_index::{Checksum as Kept, Choice, Get, Item, List, Listing, Object, Put, Reason};
use s3s::dto::*;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

const PART_BYTES_MIN: u64 = 5 << 20;
const PARTS_MAX: i32 = 10_000;

/// An upload, with what it was begun with.
pub struct Open {
    pub upload: nacre_bucket::Upload,
}

impl Open {
    /// The checksum that is kept of each part, as chosen when the upload began.
    pub fn algorithm(&self) -> Option<Algorithm> {
        Algorithm::parse(&self.upload.info.object.checksum.as_ref()?.algorithm)
    }
}

fn id_of(text: &str) -> S3Result<Bytes> {
    unhex(text).ok_or_else(|| s3_error!(NoSuchUpload, "the multipart upload ID does not exist"))
}

/// An upload, and the number of a part of it.
pub async fn upload_of(bucket: &Bucket, name: &str, id: &str, part: i32) -> S3Result<(Open, u32)> {
    if !(1..=PARTS_MAX).contains(&part) {
        return Err(s3_error!(InvalidArgument, "the part number must be from 1 to {PARTS_MAX}"));
    }
    let upload = bucket.upload(&key(name)?, &id_of(id)?).await.map_err(to_s3)?;
    Ok((Open { upload }, part.unsigned_abs()))
}

/// Answers `CreateMultipartUpload`. The object's headers, tags, owner, ACL, lock and kind of
/// checksum (CRC-64/NVME unless named) are settled here.
pub async fn create_multipart_upload(
    gateway: &Inner,
    request: S3Request<CreateMultipartUploadInput>,
) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
    let (mut input, asker) = gateway.open(request).await?;
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let algorithm = match &input.checksum_algorithm {
        Some(name) => Algorithm::parse(name.as_str()).ok_or_else(|| {
            s3_error!(InvalidRequest, "unknown checksum algorithm {}", name.as_str())
        })?,
        None => Algorithm::Crc64Nvme,
    };
    let composite = match input.checksum_type.as_ref().map(|kind| kind.as_str()) {
        Some(ChecksumType::COMPOSITE) => true,
        Some(_) => false,
        None => algorithm != Algorithm::Crc64Nvme,
    };
    if !composite && matches!(algorithm, Algorithm::Sha1 | Algorithm::Sha256) {
        let name = algorithm.name();
        return Err(s3_error!(
            InvalidRequest,
            "{name} does not support the checksum type FULL_OBJECT: use COMPOSITE"
        ));
    }
    let checksum = Kept { algorithm: algorithm.name().into(), composite, ..Kept::default() };
    let lock = asked_lock!(input).allowed(&asker, &bucket, &input.key)?;
    let canned = input.acl.take();
    let described = description!(input).object()?;
    let canned = canned.as_ref().map(|acl| acl.as_str());
    let described = gateway.entitle(&asker, &bucket, canned, described).await?;
    let object = Object { checksum: Some(checksum.clone()), ..described };
    let key = key(&input.key)?;
    let id = bucket.start_upload(&key, object, lock).await.map_err(to_s3)?;
    Ok(S3Response::new(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(hex(&id)),
        checksum_type: input.checksum_algorithm.as_ref().map(|_| kind(&checksum)),
        checksum_algorithm: input.checksum_algorithm,
        ..CreateMultipartUploadOutput::default()
    }))
}

/// Answers `UploadPart`: stores at most 5 GiB under a number from 1 to 10,000.
pub async fn upload_part(
    gateway: &Inner,
    request: S3Request<UploadPartInput>,
) -> S3Result<S3Response<UploadPartOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    if input.sse_customer_algorithm.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "encryption with customer-provided keys (SSE-C) is not supported"
        ));
    }
    let (open, number) =
        upload_of(&bucket, &input.key, &input.upload_id, input.part_number).await?;
    let incoming = Incoming {
        kept: open.algorithm(),
        ..Incoming::of(&asker.headers, input.content_length, asker.trailers.clone())?
    };
    let size = incoming.length;
    let make = |sums: &crate::digest::Sums| Put {
        object: Object {
            size,
            etag: sums.etag.clone().into(),
            checksum: Some(sums.checksum.clone()),
            ..Object::default()
        },
        ..Put::default()
    };
    let body = input.body.unwrap_or_else(|| StreamingBlob::from(Body::empty()));
    let place = Place::Part(open.upload, number);
    let (_, sums) = receive(gateway, place, incoming, body, make).await?;
    let e_tag = Some(ETag::Strong(sums.etag));
    let mut output = UploadPartOutput { e_tag, ..UploadPartOutput::default() };
    show_checksum!(output, Some(sums.checksum));
    Ok(S3Response::new(output))
}

/// Answers `CompleteMultipartUpload`: makes the chosen parts one object. A request that is repeated
/// after it succeeded gets the former answer, if the range still knows it.
pub async fn complete_multipart_upload(
    gateway: &Inner,
    request: S3Request<CompleteMultipartUploadInput>,
) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, deed) = (&input.expected_bucket_owner, (Action::PutObject, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let (key, id) = (key(&input.key)?, id_of(&input.upload_id)?);
    let put = Put {
        key: key.clone(),
        condition: condition(input.if_match, input.if_none_match),
        invocation: invocation(&asker.headers, asker.name(), &input.upload_id),
        ..Put::default()
    };
    let parts = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
    if parts.is_empty() {
        return Err(s3_error!(MalformedXML, "the request must list at least one part"));
    }
    let choice = |part: &CompletedPart| {
        let number = u32::try_from(part.part_number?).ok().filter(|number| *number > 0)?;
        Some(Choice { number, etag: part.e_tag.as_ref()?.value().to_string().into() })
    };
    let choices = parts.iter().map(choice).collect::<Option<Vec<_>>>();
    let choices = choices
        .ok_or_else(|| s3_error!(MalformedXML, "each Part requires a PartNumber and an ETag"))?;
    let (stored, etag, checksum) = match bucket.upload(&key, &id).await {
        // It is over. If it was completed, the range knows what was answered then.
        Err(error) if error.reason() == Some(Reason::NoUpload) => {
            let stored = bucket.complete_upload(&id, 1, put).await.map_err(to_s3)?;
            let get = Get { key, version: Some(stored.order), head: true, ..Get::default() };
            // It may have been deleted since.
            let checksum = bucket.get(get).await.ok().and_then(|got| got.version.object.checksum);
            (stored.clone(), text(&stored.etag), checksum)
        }
        result => {
            let upload = result.map_err(to_s3)?;
            let sealed = upload.seal(choices, PART_BYTES_MIN).await.map_err(to_s3)?;
            let wanted = upload.info.object.checksum.clone().unwrap_or_default();
            let (etag, checksum) = join(&sealed.parts, &wanted);
            let said = Expected::of(&asker.headers)?;
            if said.contradicts(&checksum) {
                return Err(s3_error!(
                    BadDigest,
                    "the object does not match the checksum in the request"
                ));
            }
            let size = sealed.head.bytes;
            let object = Object {
                size,
                etag: etag.clone().into(),
                checksum: checksum.clone(),
                ..upload.info.object.clone()
            };
            if input.mpu_object_size.is_some_and(|said| u64::try_from(said) != Ok(size)) {
                return Err(s3_error!(
                    InvalidRequest,
                    "x-amz-mp-object-size does not match the object's {size} bytes"
                ));
            }
            let put = Put { object, lock: upload.info.lock, ..put };
            let stored = bucket.complete_upload(&id, sealed.list, put).await.map_err(to_s3)?;
            let etag = if stored.etag.is_empty() { etag } else { text(&stored.etag) };
            (stored, etag, checksum)
        }
    };
    let mut output = CompleteMultipartUploadOutput {
        location: Some(format!("/{}/{}", input.bucket, input.key)),
        bucket: Some(input.bucket),
        key: Some(input.key),
        e_tag: Some(ETag::Strong(etag)),
        checksum_type: checksum.as_ref().map(kind),
        version_id: made(stored.order, stored.null),
        ..CompleteMultipartUploadOutput::default()
    };
    show_checksum!(output, checksum);
    Ok(S3Response::new(output))
}

fn initiator(user: &str) -> Initiator {
    let Owner { display_name, id } = owner(user);
    Initiator { display_name, id }
}

/// Answers `AbortMultipartUpload`: ends an upload without making an object of its parts.
pub async fn abort_multipart_upload(
    gateway: &Inner,
    request: S3Request<AbortMultipartUploadInput>,
) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, deed) =
        (&input.expected_bucket_owner, (Action::AbortMultipartUpload, &*input.key));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let (key, id) = (key(&input.key)?, id_of(&input.upload_id)?);
    bucket.abort_upload(&key, &id).await.map_err(to_s3)?;
    Ok(S3Response::new(AbortMultipartUploadOutput::default()))
}

/// Answers `ListParts` with up to 1,000 parts of an unfinished upload, by number.
pub async fn list_parts(
    gateway: &Inner,
    request: S3Request<ListPartsInput>,
) -> S3Result<S3Response<ListPartsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let deed = Deed::from((Action::ListMultipartUploadParts, &*input.key));
    let upload = match bucket.upload(&key(&input.key)?, &id_of(&input.upload_id)?).await {
        Err(error) => {
            asker.check(&bucket, deed)?;
            return Err(to_s3(error));
        }
        Ok(upload) => upload,
    };
    asker.check(&bucket, Deed { object: Some(&upload.info.object), ..deed })?;
    let max = most(input.max_parts)?;
    let after = input.part_number_marker.unwrap_or(0).max(0).unsigned_abs();
    let page = upload.list(after, max).await.map_err(to_s3)?;
    let number = |item: &Item| {
        let number = item.name[..].try_into().map_or(0, u32::from_be_bytes);
        i32::try_from(number).ok()
    };
    let part = |item: &Item| Part {
        part_number: number(item),
        e_tag: Some(ETag::Strong(text(&item.etag))),
        last_modified: Some(time(item.modified_ms)),
        size: i64::try_from(item.size).ok(),
        ..Part::default()
    };
    let user = &upload.info.object.owner;
    Ok(S3Response::new(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        parts: Some(page.items.iter().map(part).collect()),
        is_truncated: Some(page.more),
        max_parts: i32::try_from(max).ok(),
        part_number_marker: i32::try_from(after).ok(),
        next_part_number_marker: page.items.last().and_then(number),
        owner: Some(owner(user)),
        initiator: Some(initiator(user)),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
        ..ListPartsOutput::default()
    }))
}

/// Answers `ListMultipartUploads` with up to 1,000 of a bucket's unfinished uploads, by key.
pub async fn list_multipart_uploads(
    gateway: &Inner,
    request: S3Request<ListMultipartUploadsInput>,
) -> S3Result<S3Response<ListMultipartUploadsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) = (&input.expected_bucket_owner, Action::ListBucketMultipartUploads);
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let max = most(input.max_uploads)?;
    let bytes = |text: &Option<String>| Bytes::from(text.clone().unwrap_or_default());
    let marker = input.upload_id_marker.as_deref().filter(|marker| !marker.is_empty());
    let list = List {
        listing: Listing::Uploads as i32,
        prefix: bytes(&input.prefix),
        delimiter: bytes(&input.delimiter),
        after: bytes(&input.key_marker),
        after_upload: marker.map(id_of).transpose()?.unwrap_or_default(),
        max,
        ..List::default()
    };
    let page = bucket.list(list).await.map_err(to_s3)?;
    let names = Names::of(&input.encoding_type);
    let upload = |item: &Item| MultipartUpload {
        key: Some(names.show(&text(&item.name))),
        upload_id: Some(hex(&item.upload)),
        initiated: Some(time(item.modified_ms)),
        owner: Some(owner(&item.owner)),
        initiator: Some(initiator(&item.owner)),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
        ..MultipartUpload::default()
    };
    let last = page.items.last().filter(|_| page.more);
    Ok(S3Response::new(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        common_prefixes: names.prefixes(&page.items),
        uploads: Some(page.items.iter().filter(|item| !item.prefix).map(upload).collect()),
        delimiter: names.delimiter(input.delimiter),
        prefix: Some(names.show(&input.prefix.unwrap_or_default())),
        is_truncated: Some(page.more),
        max_uploads: i32::try_from(max).ok(),
        key_marker: Some(names.show(&input.key_marker.unwrap_or_default())),
        upload_id_marker: input.upload_id_marker,
        next_key_marker: last.map(|item| names.show(&text(&item.name))),
        next_upload_id_marker: last.filter(|item| !item.prefix).map(|item| hex(&item.upload)),
        encoding_type: input.encoding_type,
        ..ListMultipartUploadsOutput::default()
    }))
}
