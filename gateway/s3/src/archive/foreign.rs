//! Settings and versions that another store describes. They pass the checks of a client's request.

use super::read::Record;
use super::{Archive, Result, refuse};
use crate::attributes::Attributes;
use crate::describe::{self, value};
use crate::digest::Algorithm;
use crate::encryption::{Envelope, KEY_ID, SSE, key_name};
use crate::requests::settings::{check_ownership, check_policy, cors_document, tags_document};
use crate::settings::{CORS, ENCRYPTION, OBJECT_LOCK, OWNERSHIP, POLICY, PUBLIC_ACCESS, TAGS};
use crate::settings::{is_owner_enforced, parse, public_access, write};
use crate::teams;
use crate::website::WEBSITE;
use bytes::Bytes;
use futures_util::Stream;
use http::HeaderMap;
use nacre_bucket::{Acl, Bucket, BucketRecord, LIFECYCLE};
use nacre_index::{Checksum, Object, SealedPart, Version};
use s3s::dto::{
    OwnershipControls, PublicAccessBlockConfiguration, ServerSideEncryptionConfiguration,
};

/// The query parameter and the name of each setting. Those that restrict others come first.
pub const SETTINGS: [(&str, &str); 9] = [
    ("publicAccessBlock", PUBLIC_ACCESS),
    ("ownershipControls", OWNERSHIP),
    ("policy", POLICY),
    ("object-lock", OBJECT_LOCK),
    ("encryption", ENCRYPTION),
    ("cors", CORS),
    ("tagging", TAGS),
    ("lifecycle", LIFECYCLE),
    ("website", WEBSITE),
];

/// A version in another store.
#[derive(Default)]
#[non_exhaustive]
pub struct Foreign {
    /// Its order, time, size, tags and lock. The content is checked against the ETag, if any.
    pub version: Version,
    /// The reply to `HeadObject`.
    pub headers: HeaderMap,
    pub part_sizes: Vec<u64>,
    pub acl: Option<Acl>,
    /// What [`imported_from`] returns.
    pub origin: String,
    /// The order of the null version that it may replace.
    pub replaces: u64,
}

/// The [`Foreign::origin`] of a version that was imported.
pub fn imported_from(version: &Version) -> Option<String> {
    Attributes::of(&version.object).ok().map(|it| it.origin).filter(|origin| !origin.is_empty())
}

/// The version's `extra` with another ACL.
pub fn with_acl(version: &Version, acl: Option<Acl>) -> Result<Bytes> {
    Ok(Attributes { acl, ..Attributes::of(&version.object)? }.to_bytes())
}

fn checked(name: &str, document: &str) -> Result<String> {
    let text = describe::text(&crate::xml::strict(document.as_bytes())?);
    match name {
        CORS => return Ok(cors_document(&parse(&text)?)?),
        TAGS => return Ok(tags_document(&parse(&text)?)?),
        WEBSITE => return Ok(crate::website::document(&parse(&text)?)?),
        PUBLIC_ACCESS => return Ok(write(&parse::<PublicAccessBlockConfiguration>(&text)?)?),
        OBJECT_LOCK => crate::lock::check(&parse(&text)?)?,
        LIFECYCLE => drop(crate::lifecycle::rules(&parse(&text)?)?),
        OWNERSHIP => match &parse::<OwnershipControls>(&text)?.rules[..] {
            [rule] => check_ownership(&rule.object_ownership)?,
            _ => return refuse("OwnershipControls must have exactly one Rule"),
        },
        _ => drop(parse::<ServerSideEncryptionConfiguration>(&text)?),
    }
    Ok(text)
}

/// The source may rely on its account's block, for which the bucket's own stands in here.
fn stricter(
    new: PublicAccessBlockConfiguration,
    record: &BucketRecord,
) -> PublicAccessBlockConfiguration {
    let old = public_access(record);
    PublicAccessBlockConfiguration {
        block_public_acls: new.block_public_acls.max(old.block_public_acls),
        block_public_policy: new.block_public_policy.max(old.block_public_policy),
        ignore_public_acls: new.ignore_public_acls.max(old.ignore_public_acls),
        restrict_public_buckets: new.restrict_public_buckets.max(old.restrict_public_buckets),
    }
}

/// The key of a bucket whose default is SSE-KMS.
fn kms_key(record: &BucketRecord) -> Option<String> {
    let all: ServerSideEncryptionConfiguration = crate::settings::read(record, ENCRYPTION)?;
    let default = all.rules.into_iter().next()?.apply_server_side_encryption_by_default?;
    let name = key_name(default.kms_master_key_id.as_deref().unwrap_or_default());
    default.sse_algorithm.as_str().starts_with("aws:kms").then(|| name.to_string())
}

/// Whether a document would replace a bucket's default KMS key, or loosen its default retention.
fn weakens(record: &BucketRecord, name: &str, document: &str) -> Result<bool> {
    if ![ENCRYPTION, OBJECT_LOCK].contains(&name) {
        return Ok(false);
    }
    let mut changed = record.clone();
    changed.set(name, Some(checked(name, document)?));
    let [old, new] = [record, &changed].map(|it| crate::lock::standard(it, 0).unwrap_or_default());
    Ok(new.until_ms < old.until_ms
        || new.retention < old.retention
        || kms_key(record).is_some_and(|key| kms_key(&changed) != Some(key)))
}

fn describe(mut headers: HeaderMap, notes: &mut Vec<String>) -> Result<Object> {
    const CLASS: &str = "x-amz-storage-class";
    if let Some(class) = value(&headers, CLASS).filter(|it| describe::check_class(it).is_err()) {
        notes.push(format!("the storage class {class}"));
        headers.remove(CLASS);
    }
    let mut object = describe::object(&headers, None)?;
    // Other stores allow more than S3's 2 KiB, so only the limit of the index applies.
    for name in headers.keys().filter(|name| name.as_str().starts_with("x-amz-meta-")) {
        let values: Vec<&[u8]> = headers.get_all(name).iter().map(|it| it.as_bytes()).collect();
        object.headers.push(describe::field(name.as_str(), values.join(&b',')));
    }
    object.headers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(object)
}

/// The kind of checksum that the object has, and whether that is composed of its parts'.
fn checksum_kind(headers: &HeaderMap) -> (Algorithm, bool) {
    let found = headers.iter().find_map(|(name, sum)| {
        let algorithm = Algorithm::parse(name.as_str().strip_prefix("x-amz-checksum-")?)?;
        Some((algorithm, sum.as_bytes().contains(&b'-')))
    });
    found.unwrap_or((Algorithm::Crc64Nvme, false))
}

impl Archive {
    /// Stores or removes one of [`SETTINGS`] of the bucket `source`. `Refused` says why it cannot.
    pub async fn import_setting(
        &self,
        bucket: &Bucket,
        source: &str,
        name: &str,
        document: Option<&str>,
    ) -> Result<()> {
        let stored = match document {
            None if Archive::is_protective(name) || name == WEBSITE => return Ok(()),
            None => None,
            Some(_) if name == OWNERSHIP && is_owner_enforced(&bucket.record) => return Ok(()),
            Some(document) if name == PUBLIC_ACCESS => {
                Some(write(&stricter(parse(&checked(name, document)?)?, &bucket.record))?)
            }
            Some(document) if weakens(&bucket.record, name, document)? => {
                return refuse("the bucket keeps its own, which may be stricter");
            }
            Some(_) if name == WEBSITE && teams::require_level(&self.store).await.is_err() => {
                return refuse("websites need level 3, and `nacre s3 reseal`");
            }
            Some(policy) if name == POLICY => {
                let policy = super::buckets::rename(policy, source, &bucket.name);
                let policy = check_policy(&bucket.reread().await?, &policy).await?;
                Some(self.prepare(bucket, name, &policy).await?)
            }
            Some(document) => Some(self.prepare(bucket, name, &checked(name, document)?).await?),
        };
        let edit = |record: &mut BucketRecord| {
            record.set(name, stored.clone());
            true
        };
        Ok(bucket.change(edit).await.map(drop)?)
    }

    /// Whether an import keeps this setting if the source lacks it.
    pub fn is_protective(name: &str) -> bool {
        [OBJECT_LOCK, PUBLIC_ACCESS, OWNERSHIP, ENCRYPTION].contains(&name)
    }

    /// Stores a version for the bucket's owner, and returns what it has left out. It is encrypted
    /// as at the source, or else as the bucket's default says.
    pub async fn import(
        &self,
        bucket: &Bucket,
        key: &Bytes,
        foreign: Foreign,
        content: impl Stream<Item = std::io::Result<Bytes>>,
    ) -> Result<Vec<String>> {
        let Foreign { mut version, headers, part_sizes, acl, origin, replaces } = foreign;
        let envelope = if version.marker { None } else { envelope(bucket, &headers)? };
        let ((algorithm, composite), mut notes) = (checksum_kind(&headers), Vec::new());
        let checksum =
            Checksum { algorithm: algorithm.name().into(), composite, value: Bytes::new() };
        let Object { size, etag, tags, .. } = version.object;
        version.object = Object {
            size,
            etag,
            tags,
            checksum: (!version.marker).then_some(checksum),
            owner: bucket.record.owner.clone(),
            extra: Attributes { acl, envelope, origin, ..Attributes::default() }.to_bytes(),
            ..describe(headers, &mut notes)?
        };
        let part = |(number, size)| SealedPart { number, size, ..SealedPart::default() };
        let parts = (1..).zip(part_sizes).map(part).collect();
        let algorithm = (!version.marker).then_some(algorithm);
        let record = Record { version, parts, ..Record::default() };
        let content = std::pin::pin!(content);
        self.write(bucket, key, record, algorithm, replaces, content).await?;
        Ok(notes)
    }
}

fn envelope(bucket: &Bucket, headers: &HeaderMap) -> Result<Option<Envelope>> {
    let (algorithm, key_id) = match (value(headers, SSE), bucket.record.setting(ENCRYPTION)) {
        (Some(algorithm), _) => (algorithm, value(headers, KEY_ID)),
        (None, None) => return Ok(None),
        (None, Some(text)) => {
            let default = crate::requests::encryption::default_of(&parse(text)?)?.clone();
            (default.sse_algorithm.as_str().into(), default.kms_master_key_id)
        }
    };
    Ok(Some(Envelope::requested(&algorithm, &key_id.unwrap_or_default())?))
}
