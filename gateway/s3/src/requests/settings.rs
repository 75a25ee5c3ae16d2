//! Documents that a bucket keeps, and what they have to be.

use crate::access::{Asker, Deed};
use crate::describe::check_tags;
use crate::error::{custom, to_s3};
use crate::gateway::Inner;
use crate::policy::{Kind, Policy};
use crate::settings::{self, CORS, OWNERSHIP, POLICY, PUBLIC_ACCESS, TAGS};
use nacre_bucket::{Acl, Bucket, BucketRecord};
use s3s::dto::*;
use s3s::xml::Deserialize;
use s3s::{S3ErrorCode, S3Result, s3_error};

/// Tags of a bucket, as in S3.
const BUCKET_TAGS_MAX: usize = 50;
const CORS_RULES_MAX: usize = 100;

const CORS_BYTES_MAX: usize = 64 << 10;
const POLICY_BYTES_MAX: usize = 64 << 10;
/// A larger document is stored outside the bucket's record, which every request reads.
pub const INLINE_BYTES_MAX: usize = 2 << 10;

/// Keeps a document under a name, or takes it away.
pub async fn set(
    gateway: &Inner,
    asker: &Asker,
    name: &str,
    document: Option<String>,
) -> S3Result<()> {
    keep(gateway, &gateway.bucket(asker).await?, name, document).await
}

/// The same, once the sender's right has been checked.
pub async fn keep(
    gateway: &Inner,
    bucket: &Bucket,
    name: &str,
    document: Option<String>,
) -> S3Result<()> {
    let document = place(gateway, bucket, document).await?;
    let edit = |record: &mut BucketRecord| {
        record.set(name, document.clone());
        true
    };
    bucket.change(edit).await.map(drop).map_err(too_large)
}

/// Stores a large document outside the bucket's record, and returns what that is to contain.
pub async fn place(
    gateway: &Inner,
    bucket: &Bucket,
    mut document: Option<String>,
) -> S3Result<Option<String>> {
    if let Some(large) = document.as_mut().filter(|document| document.len() > INLINE_BYTES_MAX)
        && gateway.may_store_new_fields()
        && crate::require_level(gateway.store.pool()).await.is_ok()
    {
        *large = bucket.store_document(large).await.map_err(too_large)?;
    }
    Ok(document)
}

pub fn too_large(error: nacre_bucket::Error) -> s3s::S3Error {
    match error.reason() {
        Some(nacre_index::Reason::TooLarge) => s3_error!(
            InvalidArgument,
            "the configuration is too large: a bucket's settings have 16 KiB in total until all gateways are upgraded, and then 1 MiB each"
        ),
        _ => to_s3(error),
    }
}

/// A document, or status 404 with the code `missing`.
pub async fn get<T: for<'a> Deserialize<'a>>(
    gateway: &Inner,
    asker: &Asker,
    name: &str,
    missing: &'static str,
) -> S3Result<T> {
    let document = gateway.setting(&gateway.bucket(asker).await?, name).await?;
    document.ok_or_else(|| custom(missing, 404, format!("the bucket has no {name} configuration")))
}

/// Answers `PutBucketPolicy`. Refuses a policy that is not understood in full, and a public one
/// where the bucket blocks those.
pub async fn put_bucket_policy(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketPolicyInput,
) -> S3Result<PutBucketPolicyOutput> {
    let bucket = gateway.bucket(asker).await?;
    if input.confirm_remove_self_bucket_access == Some(true) {
        return Err(s3_error!(
            NotImplemented,
            "a bucket's owner cannot give up access to its policy"
        ));
    }
    let stored = check_policy(&bucket, &input.policy).await?;
    keep(gateway, &bucket, POLICY, Some(stored)).await?;
    Ok(PutBucketPolicyOutput::default())
}

/// A policy as it is stored, if this bucket can have it.
pub async fn check_policy(bucket: &Bucket, text: &str) -> S3Result<String> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(s3_error!(MalformedPolicy, "the policy exceeds 64 KiB"));
    }
    let policy = Policy::parse_new(text, &bucket.name);
    let policy = policy.map_err(|why| s3_error!(MalformedPolicy, "{why}"))?;
    let pins = policy.pins(bucket.store()).await.map_err(to_s3)?;
    let pins = pins.map_err(|why| s3_error!(MalformedPolicy, "{why}"))?;
    if policy.is_later(text) {
        crate::teams::require_level(bucket.store()).await.map_err(to_s3)?;
    }
    let blocked = settings::public_access(&bucket.record).block_public_policy == Some(true);
    if blocked && policy.is_public() {
        return Err(s3_error!(
            AccessDenied,
            "the bucket's public access block forbids public policies"
        ));
    }
    Ok(format!("{text}{pins}"))
}

/// Answers `GetBucketPolicy` with the text as it was sent, or `NoSuchBucketPolicy`.
pub async fn get_bucket_policy(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketPolicyInput,
) -> S3Result<GetBucketPolicyOutput> {
    let bucket = gateway.bucket(asker).await?;
    let policy = bucket.record.setting(POLICY).ok_or(S3ErrorCode::NoSuchBucketPolicy)?;
    Ok(GetBucketPolicyOutput { policy: Some(gateway.shown_policy(policy).await?) })
}

/// Answers `DeleteBucketPolicy`. The owner may do so whatever the policy says.
pub async fn delete_bucket_policy(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketPolicyInput,
) -> S3Result<DeleteBucketPolicyOutput> {
    set(gateway, asker, POLICY, None).await?;
    Ok(DeleteBucketPolicyOutput::default())
}

/// Answers `GetBucketPolicyStatus`: public if the policy or the bucket's ACL is, whether or not
/// public access is blocked.
pub async fn get_bucket_policy_status(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketPolicyStatusInput,
) -> S3Result<GetBucketPolicyStatusOutput> {
    let bucket = gateway.bucket(asker).await?;
    let record = &bucket.record;
    let policy = record.setting(POLICY).and_then(|text| Policy::cached(text, Kind::Bucket));
    let by_policy = policy.is_some_and(|policy| policy.is_public());
    let by_acl = record.acl.as_ref().is_some_and(Acl::is_public);
    let policy_status = Some(PolicyStatus { is_public: Some(by_policy || by_acl) });
    Ok(GetBucketPolicyStatusOutput { policy_status })
}

/// Answers `PutBucketCors`: replaces all rules with 1 to 100 new ones.
pub async fn put_bucket_cors(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketCorsInput,
) -> S3Result<PutBucketCorsOutput> {
    let document = cors_document(&input.cors_configuration)?;
    set(gateway, asker, CORS, Some(document)).await?;
    Ok(PutBucketCorsOutput::default())
}

/// A bucket's CORS rules as they are stored, if S3 allows them.
pub fn cors_document(configuration: &CORSConfiguration) -> S3Result<String> {
    let rules = &configuration.cors_rules;
    if rules.is_empty() || rules.len() > CORS_RULES_MAX {
        return Err(s3_error!(
            MalformedXML,
            "a CORS configuration must have 1 to {CORS_RULES_MAX} rules"
        ));
    }
    for rule in rules {
        let known = ["GET", "PUT", "POST", "DELETE", "HEAD"];
        if let Some(method) = rule.allowed_methods.iter().find(|name| !known.contains(&&***name)) {
            let text = format!("Found unsupported HTTP method in CORS config: {method}");
            return Err(s3_error!(InvalidRequest, "{text}"));
        }
        let patterns = rule.allowed_origins.iter().chain(rule.allowed_headers.iter().flatten());
        if patterns.into_iter().any(|pattern| pattern.matches('*').count() > 1) {
            return Err(s3_error!(
                InvalidRequest,
                "an AllowedOrigin or AllowedHeader can contain at most one *"
            ));
        }
    }
    let document = settings::write(configuration)?;
    if document.len() > CORS_BYTES_MAX {
        return Err(s3_error!(MalformedXML, "the CORS configuration exceeds 64 KiB"));
    }
    Ok(document)
}

/// Answers `GetBucketCors`; `NoSuchCORSConfiguration` if the bucket has no rules.
pub async fn get_bucket_cors(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketCorsInput,
) -> S3Result<GetBucketCorsOutput> {
    let cors: CORSConfiguration = get(gateway, asker, CORS, "NoSuchCORSConfiguration").await?;
    Ok(GetBucketCorsOutput { cors_rules: Some(cors.cors_rules) })
}

/// Answers `DeleteBucketCors`, which needs the right `s3:PutBucketCORS`.
pub async fn delete_bucket_cors(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketCorsInput,
) -> S3Result<DeleteBucketCorsOutput> {
    set(gateway, asker, CORS, None).await?;
    Ok(DeleteBucketCorsOutput::default())
}

/// A bucket's tags as policies see them.
pub fn tag_fields(tagging: &Tagging) -> Vec<nacre_index::Field> {
    let field = |tag: Tag| {
        crate::describe::field(tag.key.unwrap_or_default(), tag.value.unwrap_or_default())
    };
    tagging.tag_set.iter().cloned().map(field).collect()
}

/// A bucket's tags as they are stored, if S3 allows them.
pub fn tags_document(tagging: &Tagging) -> S3Result<String> {
    let pair =
        |tag: &Tag| (tag.key.clone().unwrap_or_default(), tag.value.clone().unwrap_or_default());
    check_tags(tagging.tag_set.iter().map(pair).collect(), BUCKET_TAGS_MAX)?;
    settings::write(tagging)
}

/// Answers `PutBucketTagging`: replaces all tags of the bucket with at most 50 new ones.
pub async fn put_bucket_tagging(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketTaggingInput,
) -> S3Result<PutBucketTaggingOutput> {
    let (document, bucket) =
        (tags_document(&input.tagging)?, gateway.unchecked_bucket(asker).await?);
    asker.check(&bucket, Deed { tags: Some(&tag_fields(&input.tagging)), ..asker.deed() })?;
    keep(gateway, &bucket, TAGS, Some(document)).await?;
    Ok(PutBucketTaggingOutput::default())
}

/// Answers `GetBucketTagging`; `NoSuchTagSet` if none were set.
pub async fn get_bucket_tagging(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketTaggingInput,
) -> S3Result<GetBucketTaggingOutput> {
    let tagging: Tagging = get(gateway, asker, TAGS, "NoSuchTagSet").await?;
    Ok(GetBucketTaggingOutput { tag_set: tagging.tag_set })
}

/// Answers `DeleteBucketTagging`, which needs the right `s3:PutBucketTagging`.
pub async fn delete_bucket_tagging(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketTaggingInput,
) -> S3Result<DeleteBucketTaggingOutput> {
    set(gateway, asker, TAGS, None).await?;
    Ok(DeleteBucketTaggingOutput::default())
}

/// Answers `PutPublicAccessBlock`: replaces all four switches. Stored ACLs and policies stay as
/// they are.
pub async fn put_public_access_block(
    gateway: &Inner,
    asker: &Asker,
    input: PutPublicAccessBlockInput,
) -> S3Result<PutPublicAccessBlockOutput> {
    let document = settings::write(&input.public_access_block_configuration)?;
    set(gateway, asker, PUBLIC_ACCESS, Some(document)).await?;
    Ok(PutPublicAccessBlockOutput::default())
}

/// Answers `GetPublicAccessBlock`; status 404 if none was set.
pub async fn get_public_access_block(
    gateway: &Inner,
    asker: &Asker,
    _: GetPublicAccessBlockInput,
) -> S3Result<GetPublicAccessBlockOutput> {
    let block = get(gateway, asker, PUBLIC_ACCESS, "NoSuchPublicAccessBlockConfiguration").await?;
    let public_access_block_configuration = Some(block);
    Ok(GetPublicAccessBlockOutput { public_access_block_configuration })
}

/// Answers `DeletePublicAccessBlock`, which needs the right `s3:PutBucketPublicAccessBlock`.
pub async fn delete_public_access_block(
    gateway: &Inner,
    asker: &Asker,
    _: DeletePublicAccessBlockInput,
) -> S3Result<DeletePublicAccessBlockOutput> {
    set(gateway, asker, PUBLIC_ACCESS, None).await?;
    Ok(DeletePublicAccessBlockOutput::default())
}

/// Refuses a word that S3 does not have.
pub fn check_ownership(ownership: &ObjectOwnership) -> S3Result<()> {
    match ownership.as_str() {
        ObjectOwnership::BUCKET_OWNER_ENFORCED
        | ObjectOwnership::BUCKET_OWNER_PREFERRED
        | ObjectOwnership::OBJECT_WRITER => Ok(()),
        other => Err(s3_error!(MalformedXML, "unknown ObjectOwnership '{other}'")),
    }
}

/// Whether a bucket has ACLs switched off, and one that lets others in.
pub fn acl_contradicts_ownership(record: &BucketRecord) -> bool {
    let others = |acl: &Acl| acl.grants.iter().any(|grant| grant.user != record.owner);
    settings::is_owner_enforced(record) && record.acl.as_ref().is_some_and(others)
}

/// Answers `PutBucketOwnershipControls`, with exactly one rule. `BucketOwnerEnforced` is refused
/// while the bucket's ACL lets others in.
pub async fn put_bucket_ownership_controls(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketOwnershipControlsInput,
) -> S3Result<PutBucketOwnershipControlsOutput> {
    let bucket = gateway.bucket(asker).await?;
    let [rule] = &input.ownership_controls.rules[..] else {
        return Err(s3_error!(MalformedXML, "OwnershipControls must have exactly one Rule"));
    };
    check_ownership(&rule.object_ownership)?;
    let document = settings::write(&input.ownership_controls)?;
    let edit = |record: &mut BucketRecord| {
        record.set(OWNERSHIP, Some(document.clone()));
        !acl_contradicts_ownership(record)
    };
    match bucket.change(edit).await.map_err(to_s3)? {
        true => Ok(PutBucketOwnershipControlsOutput::default()),
        false => {
            let text = "the bucket's ACL grants access to others: make it private first";
            Err(s3_error!(InvalidBucketAclWithObjectOwnership, "{text}"))
        }
    }
}

/// Answers `GetBucketOwnershipControls`; `OwnershipControlsNotFoundError` if none were set.
pub async fn get_bucket_ownership_controls(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketOwnershipControlsInput,
) -> S3Result<GetBucketOwnershipControlsOutput> {
    let ownership_controls =
        Some(get(gateway, asker, OWNERSHIP, "OwnershipControlsNotFoundError").await?);
    Ok(GetBucketOwnershipControlsOutput { ownership_controls })
}

/// Answers `DeleteBucketOwnershipControls`: objects are their writers' again, and ACLs count.
pub async fn delete_bucket_ownership_controls(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketOwnershipControlsInput,
) -> S3Result<DeleteBucketOwnershipControlsOutput> {
    set(gateway, asker, OWNERSHIP, None).await?;
    Ok(DeleteBucketOwnershipControlsOutput::default())
}
