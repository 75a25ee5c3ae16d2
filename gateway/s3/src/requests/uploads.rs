//! Multipart uploads.

use super::list::{Names, most};
use super::put::Draft;
use crate::access::{Asker, Deed};
use crate::acl::{is_private, owner};
use crate::attributes::{Attributes, Creation};
use crate::describe::{class, stored, text};
use crate::digest::{Algorithm, Sums, kind, show_checksum};
use crate::encryption::{CUSTOMER, check_repeated};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::{Incoming, receive};
use crate::version::time;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use nacre_bucket::{Bucket, Place, hex, unhex};
use nacre_index::{Checksum as Kept, Field, Item, List, Listing, Object, Put, Reason, Stored};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

const PARTS_MAX: i32 = 10_000;
/// Records of parts that one request reads at a time.
pub const READS_MAX: usize = 16;
const ALGORITHM: &str = "x-amz-checksum-algorithm";

/// An upload, with what it was begun with.
pub struct Open {
    pub bucket: Bucket,
    pub upload: nacre_bucket::Upload,
    pub attributes: Attributes,
}

impl Open {
    /// The request's upload, if the sender may go on with it. `None` if it is over.
    pub async fn find(asker: &Asker, bucket: &Bucket) -> S3Result<Option<Open>> {
        let (key, id) = (asker.key()?, unhex(asker.target.value("uploadId").unwrap_or_default()));
        let found = match &id {
            Some(id) => bucket.upload(&key, id).await,
            None => Err(nacre_index::Refused::from(Reason::NoUpload).into()),
        };
        let open = match found {
            Err(error) if error.reason() == Some(Reason::NoUpload) => None,
            found => {
                let upload = found.map_err(to_s3)?;
                Some(Open {
                    bucket: bucket.clone(),
                    attributes: Attributes::of(&upload.info.object)?,
                    upload,
                })
            }
        };
        for header in open.iter().flat_map(Open::headers) {
            asker.imply(header.name.clone(), header.value.clone());
        }
        let object = open.as_ref().map(|open| &open.upload.info.object);
        let deed = Deed { tags: object.map(|object| &object.tags[..]), ..asker.deed() };
        // Who began an upload may list its parts, but needs the bucket's permission to add to it.
        asker.check(
            bucket,
            Deed { object: object.filter(|_| !asker.operation.continues_upload()), ..deed },
        )?;
        // The sender's content gets the ACL, tags and lock that the upload began with.
        if let Some(open) = open.as_ref().filter(|_| asker.operation.continues_upload()) {
            let owners = [open.upload.info.object.owner.as_str(), &bucket.record.owner];
            asker.check_headers(bucket, is_private(open.attributes.acl.as_ref(), owners))?;
        }
        Ok(open)
    }

    /// The upload that a part with this number is for.
    pub async fn for_part(gateway: &Inner, asker: &Asker, number: i32) -> S3Result<Open> {
        let open = Open::find(asker, &gateway.unchecked_bucket(asker).await?).await?;
        if !(1..=PARTS_MAX).contains(&number) {
            return Err(s3_error!(
                InvalidArgument,
                "the part number must be from 1 to {PARTS_MAX}"
            ));
        }
        open.ok_or_else(no_upload)
    }

    /// Those of the request that began it.
    pub fn headers(&self) -> &[Field] {
        self.attributes.creation.as_ref().map_or(&[], |creation| &creation.headers)
    }

    /// The checksum that is kept of each part, as chosen when the upload began.
    fn algorithm(&self) -> Option<Algorithm> {
        Algorithm::parse(&self.upload.info.object.checksum.as_ref()?.algorithm)
    }

    /// Whether the client chose that checksum.
    pub fn names_algorithm(&self) -> bool {
        self.algorithm() != Some(Algorithm::Crc64Nvme)
            || stored(self.headers(), ALGORITHM).is_some()
    }

    /// Stores a part.
    pub async fn receive(
        &self,
        gateway: &Inner,
        asker: &Asker,
        number: i32,
        incoming: Incoming,
        body: impl Stream<Item = S3Result<Bytes>> + Unpin,
    ) -> S3Result<(Stored, Sums)> {
        check_repeated(&asker.headers, self.attributes.envelope.as_ref())?;
        let unlocked = gateway
            .unlock(asker, &self.bucket, &asker.target.key, &self.upload.info.object, CUSTOMER)
            .await?;
        unlocked.iter().for_each(|(envelope, _)| envelope.announce(asker));
        let incoming =
            Incoming { kept: self.algorithm(), data_key: unlocked.map(|(_, key)| key), ..incoming };
        let make = |sums: &Sums| {
            let extra =
                Attributes { sent_checksum: sums.sent.clone(), ..Attributes::default() }.to_bytes();
            Put { object: sums.object(Object { extra, ..Object::default() }), ..Put::default() }
        };
        receive(
            asker,
            Place::Part(self.upload.clone(), number.unsigned_abs()),
            incoming,
            body,
            make,
        )
        .await
    }
}

pub fn no_upload() -> s3s::S3Error {
    to_s3(nacre_index::Refused::from(Reason::NoUpload).into())
}

pub fn id_of(text: &str) -> S3Result<Bytes> {
    unhex(text).ok_or_else(|| s3_error!(NoSuchUpload, "the multipart upload ID does not exist"))
}

/// The headers that later requests of an upload are judged by. None of them holds a secret.
fn creation(asker: &Asker) -> Creation {
    let names = [
        "x-amz-acl",
        ALGORITHM,
        "x-amz-storage-class",
        "x-amz-tagging",
        "x-amz-website-redirect-location",
        "x-amz-server-side-encryption",
        "x-amz-server-side-encryption-aws-kms-key-id",
        "x-amz-server-side-encryption-customer-algorithm",
    ];
    let is_kept = |name: &str| {
        names.contains(&name)
            || name.starts_with("x-amz-grant-")
            || name.starts_with("x-amz-object-lock-")
    };
    let kept = asker.headers.iter().filter(|(name, _)| is_kept(name.as_str()));
    Creation {
        headers: kept
            .map(|(name, value)| Field {
                name: name.to_string().into(),
                value: value.as_bytes().to_vec().into(),
            })
            .collect(),
    }
}

/// Answers `CreateMultipartUpload`. The object's headers, tags, owner, ACL, lock and kind of
/// checksum (CRC-64/NVME unless named) are settled here.
pub async fn create_multipart_upload(
    gateway: &Inner,
    asker: &Asker,
    input: CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    let bucket = gateway.bucket(asker).await?;
    bucket.check_upload_count().await.map_err(to_s3)?;
    let algorithm = Algorithm::named(&asker.headers, ALGORITHM)?.unwrap_or(Algorithm::Crc64Nvme);
    let composite = match input.checksum_type.as_ref().map(|kind| kind.as_str()) {
        Some(ChecksumType::COMPOSITE) => true,
        Some(ChecksumType::FULL_OBJECT) => false,
        Some(_) => {
            return Err(s3_error!(
                InvalidRequest,
                "the checksum type must be COMPOSITE or FULL_OBJECT"
            ));
        }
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
    let mut draft = Draft::of(gateway, asker, &bucket, input.metadata).await?;
    draft.attributes.creation = Some(creation(asker));
    draft.seal(asker, &bucket, None)?;
    let object = Object { checksum: Some(checksum.clone()), ..draft.object };
    let id = bucket.start_upload(&asker.key()?, object, draft.lock).await.map_err(to_s3)?;
    gateway.announce_abort(asker, &bucket, asker.now_ms).await;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(hex(&id)),
        checksum_type: input.checksum_algorithm.as_ref().map(|_| kind(&checksum)),
        checksum_algorithm: input.checksum_algorithm,
        ..CreateMultipartUploadOutput::default()
    })
}

/// Answers `UploadPart`: stores at most 5 GiB under a number from 1 to 10,000.
pub async fn upload_part(
    gateway: &Inner,
    asker: &Asker,
    input: UploadPartInput,
) -> S3Result<UploadPartOutput> {
    let open = Open::for_part(gateway, asker, input.part_number).await?;
    let (_, sums) = open
        .receive(gateway, asker, input.part_number, Incoming::of(asker)?, asker.payload())
        .await?;
    let mut output =
        UploadPartOutput { e_tag: Some(ETag::Strong(sums.etag)), ..UploadPartOutput::default() };
    let is_given = input.checksum_crc64nvme.is_some()
        || asker.payload().trailers().contains_key("x-amz-checksum-crc64nvme");
    show_checksum!(output, (open.names_algorithm() || is_given).then_some(&sums.checksum));
    show_checksum!(output, sums.sent);
    Ok(output)
}

fn initiator(user: &str) -> Initiator {
    let Owner { display_name, id } = owner(user);
    Initiator { display_name, id }
}

/// Answers `AbortMultipartUpload`: ends an upload without making an object of its parts.
pub async fn abort_multipart_upload(
    gateway: &Inner,
    asker: &Asker,
    input: AbortMultipartUploadInput,
) -> S3Result<AbortMultipartUploadOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    // Without the right in the bucket, an account may still abort an upload that it owns.
    if let Err(denied) = asker.check(&bucket, asker.deed()) {
        let is_own = |open: &Open| {
            asker.identity.user.as_deref()
                == Some(bucket.record.heir(&open.upload.info.object.owner))
        };
        Open::find(asker, &bucket).await?.filter(is_own).ok_or(denied)?;
    }
    let (key, id) = (asker.key()?, id_of(&input.upload_id)?);
    bucket.abort_upload(&key, &id).await.map_err(to_s3)?;
    Ok(AbortMultipartUploadOutput::default())
}

/// Answers `ListParts` with up to 1,000 parts of an unfinished upload, by number.
pub async fn list_parts(
    gateway: &Inner,
    asker: &Asker,
    input: ListPartsInput,
) -> S3Result<ListPartsOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let open = Open::find(asker, &bucket).await?.ok_or_else(no_upload)?;
    let upload = &open.upload;
    gateway.check_encryption(asker, &bucket, &upload.info.object, false).await?;
    gateway.announce_abort(asker, &bucket, upload.info.started_ms).await;
    let checksum = upload.info.object.checksum.as_ref().filter(|_| open.names_algorithm());
    let max = most(input.max_parts)?;
    let after = input.part_number_marker.unwrap_or(0).max(0).unsigned_abs();
    let page = upload.list(after, max).await.map_err(to_s3)?;
    let number = |item: &Item| {
        let number = item.name[..].try_into().map_or(0, u32::from_be_bytes);
        i32::try_from(number).ok()
    };
    let part = async |item: &Item| {
        let mut part = Part {
            part_number: number(item),
            e_tag: Some(ETag::Strong(text(&item.etag))),
            last_modified: Some(time(item.modified_ms)),
            size: i64::try_from(item.size).ok(),
            ..Part::default()
        };
        if checksum.is_some() {
            let record =
                upload.part(part.part_number.unwrap_or(0).unsigned_abs(), item.order).await;
            show_checksum!(part, record.map_err(to_s3)?.checksum);
        }
        Ok::<_, s3s::S3Error>(part)
    };
    let parts = futures_util::stream::iter(page.items.iter().map(|item| part(item)));
    let parts = parts.buffered(READS_MAX).try_collect().await?;
    let user = &upload.info.object.owner;
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        parts: Some(parts),
        checksum_algorithm: checksum.map(|sum| sum.algorithm.to_ascii_uppercase().into()),
        checksum_type: checksum.map(kind),
        is_truncated: Some(page.more),
        max_parts: i32::try_from(max).ok(),
        part_number_marker: i32::try_from(after).ok(),
        next_part_number_marker: page.items.last().and_then(number),
        owner: Some(owner(user)),
        initiator: Some(initiator(user)),
        storage_class: Some(class(&upload.info.object.class).into()),
        ..ListPartsOutput::default()
    })
}

/// Answers `ListMultipartUploads` with up to 1,000 of a bucket's unfinished uploads, by key.
pub async fn list_multipart_uploads(
    gateway: &Inner,
    asker: &Asker,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let bucket = gateway.bucket(asker).await?;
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
        owner: Some(owner(bucket.record.heir(&item.owner))),
        initiator: Some(initiator(&item.owner)),
        storage_class: Some(class(&item.class).into()),
        ..MultipartUpload::default()
    };
    let last = page.items.last().filter(|_| page.more);
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        common_prefixes: names.prefixes(&page.items),
        uploads: Some(page.items.iter().filter(|item| !item.prefix).map(upload).collect()),
        delimiter: names.delimiter(input.delimiter),
        prefix: Some(names.show(&input.prefix.unwrap_or_default())),
        is_truncated: Some(page.more),
        max_uploads: i32::try_from(max).ok(),
        key_marker: Some(names.show(&input.key_marker.unwrap_or_default())),
        upload_id_marker: Some(input.upload_id_marker.unwrap_or_default()),
        next_key_marker: last.map(|item| names.show(&text(&item.name))),
        next_upload_id_marker: last.filter(|item| !item.prefix).map(|item| hex(&item.upload)),
        encoding_type: input.encoding_type,
        ..ListMultipartUploadsOutput::default()
    })
}
