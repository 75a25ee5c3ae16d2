//! CompleteMultipartUpload.

use super::uploads::{Open, READS_MAX, id_of, no_upload};
use crate::access::Asker;
use crate::acl::check_public;
use crate::attributes::Attributes;
use crate::describe::{stored, text};
use crate::digest::{Algorithm, Expected, join, kind, show_checksum};
use crate::encryption::check_repeated;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::invocation;
use crate::lock::{MODE, standard};
use crate::version::made;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use nacre_bucket::Bucket;
use nacre_index::{Checksum as Kept, Choice, Get, Lock, Object, Put, Reason, SealedPart};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

const PART_BYTES_MIN: u64 = 5 << 20;

fn given_checksums(part: &CompletedPart) -> impl Iterator<Item = (Algorithm, &String)> {
    let all = [
        (Algorithm::Crc32, &part.checksum_crc32),
        (Algorithm::Crc32c, &part.checksum_crc32c),
        (Algorithm::Crc64Nvme, &part.checksum_crc64nvme),
        (Algorithm::Sha1, &part.checksum_sha1),
        (Algorithm::Sha256, &part.checksum_sha256),
    ];
    all.into_iter().filter_map(|(algorithm, value)| {
        Some((algorithm, value.as_ref().filter(|value| !value.is_empty())?))
    })
}

fn has_unknown_checksum(part: &CompletedPart) -> bool {
    let xxhashes = [&part.checksum_xxhash3, &part.checksum_xxhash64, &part.checksum_xxhash128];
    xxhashes.into_iter().chain([&part.checksum_md5, &part.checksum_sha512]).any(Option::is_some)
}

/// A composite checksum may be given with or without its `-PARTS`.
fn is_same(checksum: &Kept, given: &str) -> bool {
    let value = text(&checksum.value);
    value == given || value.split('-').next() == Some(given)
}

fn bad_digest() -> S3Error {
    s3_error!(BadDigest, "the object does not match the checksum in the request")
}

fn check_type(given: Option<ChecksumType>, checksum: &Kept) -> S3Result<()> {
    match given.is_none_or(|given| given == kind(checksum)) {
        true => Ok(()),
        false => Err(s3_error!(BadDigest, "the upload was created with another checksum type")),
    }
}

fn check_size(given: Option<i64>, size: u64) -> S3Result<()> {
    match given.is_none_or(|given| u64::try_from(given) == Ok(size)) {
        true => Ok(()),
        false => Err(s3_error!(
            InvalidRequest,
            "x-amz-mp-object-size does not match the object's {size} bytes"
        )),
    }
}

/// A part's checksum of that kind: the upload's, or the one that the part was sent with.
async fn checksum_of(
    bucket: &Bucket,
    id: &Bytes,
    part: &SealedPart,
    algorithm: Algorithm,
) -> S3Result<Option<Kept>> {
    let fits = |checksum: &Kept| checksum.algorithm == algorithm.name();
    if part.checksum.as_ref().is_some_and(fits) {
        return Ok(part.checksum.clone());
    }
    let record = bucket.sealed_part(id, part).await.map_err(to_s3)?;
    Ok(Attributes::of(&record)?.sent_checksum.filter(fits))
}

/// Checks the checksums that the request gives for each part, and for the whole object. With
/// `may_lack`, a part passes if no checksum of the given kind is stored.
async fn check_checksums(
    bucket: &Bucket,
    id: &Bytes,
    parts: &[SealedPart],
    listed: &[CompletedPart],
    whole: Option<(Algorithm, &str)>,
    may_lack: bool,
) -> S3Result<()> {
    let check = async |(part, listed): (&SealedPart, &CompletedPart)| {
        for (algorithm, given) in given_checksums(listed) {
            if !checksum_of(bucket, id, part, algorithm)
                .await?
                .map_or(may_lack, |sum| sum.value == given)
            {
                return Err(s3_error!(
                    InvalidPart,
                    "part {} was not uploaded with this {} checksum",
                    part.number,
                    algorithm.name()
                ));
            }
        }
        let Some((algorithm, _)) = whole else { return Ok(None) };
        Ok(Some(SealedPart {
            checksum: checksum_of(bucket, id, part, algorithm).await?,
            ..part.clone()
        }))
    };
    let checked = futures_util::stream::iter(parts.iter().zip(listed).map(&check));
    let parts: Vec<Option<SealedPart>> = checked.buffered(READS_MAX).try_collect().await?;
    let Some((algorithm, given)) = whole else { return Ok(()) };
    let parts: Vec<SealedPart> = parts.into_iter().flatten().collect();
    match [true, false].map(|composite| {
        join(&parts, &Kept { algorithm: algorithm.name().into(), composite, ..Kept::default() }).1
    }) {
        [None, None] => Err(s3_error!(
            InvalidRequest,
            "the {} checksum cannot be verified: name its algorithm when the upload is created",
            algorithm.name()
        )),
        joined if joined.iter().flatten().any(|checksum| is_same(checksum, given)) => Ok(()),
        _ => Err(bad_digest()),
    }
}

/// The lock that the upload asked for. The bucket's default retention counts from completion.
fn lock(open: &Open, now_ms: u64) -> Option<Lock> {
    let begun = open.upload.info.lock;
    let is_own = match open.attributes.creation {
        Some(_) => stored(open.headers(), MODE).is_some(),
        None => begun.is_some_and(|lock| lock.until_ms > 0),
    };
    let hold = begun.is_some_and(|lock| lock.hold);
    standard(&open.bucket.record, now_ms)
        .filter(|_| !is_own)
        .map(|lock| Lock { hold, ..lock })
        .or(begun)
}

/// Whether a request that was denied is an account's retry of one that has succeeded.
async fn is_repetition(
    asker: &Asker,
    bucket: &Bucket,
    invocation: &Bytes,
    error: &S3Error,
) -> S3Result<bool> {
    if *error.code() != S3ErrorCode::AccessDenied
        || asker.account().is_err()
        || invocation.is_empty()
    {
        return Ok(false);
    }
    bucket.has_served(&asker.key()?, invocation).await.map_err(to_s3)
}

/// Answers `CompleteMultipartUpload`: makes the chosen parts one object. A request that is repeated
/// after it succeeded gets the former answer, if the range still knows it.
pub async fn complete_multipart_upload(
    gateway: &Inner,
    asker: &Asker,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let invocation = invocation(&asker.headers, asker.name(), &input.upload_id);
    let open = match Open::find(asker, &bucket).await {
        // The headers that a policy allowed it by are gone with the upload.
        Err(error) if is_repetition(asker, &bucket, &invocation, &error).await? => None,
        open => open?,
    };
    let (key, id, expected) =
        (asker.key()?, id_of(&input.upload_id)?, Expected::of(&asker.headers)?);
    let begun = open.as_ref().map(|open| &open.upload.info.object);
    let stamp = super::replication::stamp_version(asker, &bucket, begun)?;
    let invocation = stamp.map_or(invocation, |stamp| stamp.to_invocation());
    let put = Put {
        key: key.clone(),
        condition: asker.write_condition(&bucket).await?,
        invocation,
        ..Put::default()
    };
    let listed = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
    if listed.is_empty() {
        return Err(s3_error!(MalformedXML, "the request must list at least one part"));
    }
    if listed.iter().any(has_unknown_checksum) {
        return Err(s3_error!(
            MalformedXML,
            "a part's checksum must be CRC32, CRC32C, CRC64NVME, SHA1 or SHA256"
        ));
    }
    let choice = |part: &CompletedPart| {
        let number = u32::try_from(part.part_number?).ok().filter(|number| *number > 0)?;
        Some(Choice { number, etag: part.e_tag.as_ref()?.value().to_string().into() })
    };
    let choices = listed.iter().map(choice).collect::<Option<Vec<_>>>();
    let choices = choices
        .ok_or_else(|| s3_error!(MalformedXML, "each Part requires a PartNumber and an ETag"))?;
    let named = choices
        .iter()
        .map(|choice| SealedPart { etag: choice.etag.clone(), ..SealedPart::default() });
    let (etag, _) = join(&named.collect::<Vec<_>>(), &Kept::default());
    // Release 0.1.0 verified a part's checksum when it arrived, but did not store it.
    let may_lack = !gateway.may_store_new_fields()
        || open.as_ref().is_some_and(|open| open.attributes.creation.is_none());
    let (stored, object) = if let Some(open) = open {
        let begun = &open.upload.info.object;
        check_public(&bucket, &open.attributes.acl)?;
        check_repeated(&asker.headers, open.attributes.envelope.as_ref())?;
        gateway.check_encryption(asker, &bucket, begun, false).await?;
        let wanted = begun.checksum.clone().unwrap_or_default();
        check_type(input.checksum_type.filter(|_| open.names_algorithm()), &wanted)?;
        let sealed = open.upload.seal(choices, PART_BYTES_MIN).await.map_err(to_s3)?;
        check_checksums(&bucket, &id, &sealed.parts, &listed, expected.given(), may_lack).await?;
        let size = sealed.head.bytes;
        check_size(input.mpu_object_size, size)?;
        let (checksum, extra) = (
            join(&sealed.parts, &wanted).1,
            Attributes { creation: None, replica: stamp.is_some(), ..open.attributes.clone() }
                .to_bytes(),
        );
        let object = Object { size, etag: etag.clone().into(), checksum, extra, ..begun.clone() };
        let put = Put { object: object.clone(), lock: lock(&open, asker.now_ms), ..put };
        (bucket.complete_upload(&id, sealed.list, put).await.map_err(to_s3)?, object)
    } else {
        // It is over. If it was completed, the range knows what was answered then.
        let stored = bucket.complete_upload(&id, 1, put).await.map_err(to_s3)?;
        let get = Get { key, version: Some(stored.order), head: true, ..Get::default() };
        // It may have been deleted since.
        let object = match bucket.get(get).await {
            Err(error) if error.reason() == Some(Reason::NotFound) => Object::default(),
            got => {
                let got = got.map_err(to_s3)?;
                let parts = bucket.parts(&got).await.map_err(to_s3)?;
                let object = got.version.object;
                let numbers = parts.iter().map(|part| part.number);
                if object.etag != etag || !numbers.eq(choices.iter().map(|part| part.number)) {
                    return Err(no_upload());
                }
                let envelope = gateway.check_encryption(asker, &bucket, &object, false).await?;
                check_repeated(&asker.headers, envelope.as_ref())?;
                // An upload that named no algorithm has this one, and is completed with any type.
                let is_named = |sum: &&Kept| sum.algorithm != Algorithm::Crc64Nvme.name();
                if let Some(checksum) = object.checksum.as_ref().filter(is_named) {
                    check_type(input.checksum_type, checksum)?;
                }
                check_checksums(&bucket, &id, &parts, &listed, expected.given(), may_lack).await?;
                check_size(input.mpu_object_size, object.size)?;
                object
            }
        };
        (stored, object)
    };
    // Another request has completed it with other parts.
    if !stored.etag.is_empty() && stored.etag != etag {
        return Err(no_upload());
    }
    Attributes::of(&object)?.envelope.iter().for_each(|envelope| envelope.announce(asker));
    gateway.announce_expiry(asker, &bucket, &object, stored.modified_ms).await;
    let mut output = CompleteMultipartUploadOutput {
        location: Some(asker.location()),
        bucket: Some(input.bucket),
        key: Some(input.key),
        e_tag: Some(ETag::Strong(etag)),
        checksum_type: object.checksum.as_ref().map(kind),
        version_id: made(stored.order, stored.null),
        ..CompleteMultipartUploadOutput::default()
    };
    show_checksum!(output, object.checksum);
    Ok(output)
}
