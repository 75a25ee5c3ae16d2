//! Documents that a bucket keeps, and what they have to be.

use crate::access::{Action, Asker};
use crate::describe::check_tags;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::policy::Policy;
use crate::settings::{self, CORS, OWNERSHIP, POLICY, PUBLIC_ACCESS, TAGS};
use nacre_bucket::{Acl, Bucket, BucketRecord};
use s3s::dto::*;
use s3s::xml::Deserialize;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

/// Tags of a bucket, as in S3.
const BUCKET_TAGS_MAX: usize = 50;
const CORS_RULES_MAX: usize = 100;

type Of<'a> = (&'a str, &'a Option<String>, Action);

/// Keeps a document under a name, or takes it away.
async fn set(
    gateway: &Inner,
    asker: &Asker,
    (bucket, expected, action): Of<'_>,
    name: &str,
    document: Option<String>,
) -> S3Result<()> {
    let bucket = gateway.bucket(asker, bucket, expected, action).await?;
    keep(&bucket, name, document).await
}

async fn keep(bucket: &Bucket, name: &str, document: Option<String>) -> S3Result<()> {
    let edit = |record: &mut BucketRecord| {
        record.set(name, document.clone());
        true
    };
    match bucket.change(edit).await {
        Err(error) if error.reason() == Some(nacre_index::Reason::TooLarge) => {
            Err(s3_error!(InvalidArgument, "the bucket's configuration exceeds 16 KiB in total"))
        }
        result => result.map(drop).map_err(to_s3),
    }
}

/// A document, or the error that says that there is none.
async fn get<T: for<'a> Deserialize<'a>>(
    gateway: &Inner,
    asker: &Asker,
    (bucket, expected, action): Of<'_>,
    name: &str,
    missing: S3ErrorCode,
) -> S3Result<T> {
    let bucket = gateway.bucket(asker, bucket, expected, action).await?;
    settings::read(&bucket.record, name).ok_or_else(|| missing.into())
}

macro_rules! of {
    ($input:expr, $action:ident) => {
        (&*$input.bucket, &$input.expected_bucket_owner, Action::$action)
    };
}

/// Answers `PutBucketPolicy`. Refuses a policy that is not understood in full, and a public one
/// where the bucket blocks those.
pub async fn put_bucket_policy(
    gateway: &Inner,
    request: S3Request<PutBucketPolicyInput>,
) -> S3Result<S3Response<PutBucketPolicyOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (name, expected, action) = of!(input, PutBucketPolicy);
    let bucket = gateway.bucket(&asker, name, expected, action).await?;
    let policy = Policy::parse(&input.policy);
    let policy = policy.map_err(|why| s3_error!(MalformedPolicy, "{why}"))?;
    let blocked = settings::public_access(&bucket.record).block_public_policy == Some(true);
    if blocked && policy.is_public() {
        return Err(s3_error!(
            AccessDenied,
            "the bucket's public access block forbids public policies"
        ));
    }
    keep(&bucket, POLICY, Some(input.policy)).await?;
    Ok(S3Response::new(PutBucketPolicyOutput::default()))
}

/// Answers `GetBucketPolicy` with the text as it was sent, or `NoSuchBucketPolicy`.
pub async fn get_bucket_policy(
    gateway: &Inner,
    request: S3Request<GetBucketPolicyInput>,
) -> S3Result<S3Response<GetBucketPolicyOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (name, expected, action) = of!(input, GetBucketPolicy);
    let bucket = gateway.bucket(&asker, name, expected, action).await?;
    let policy = bucket.record.setting(POLICY).ok_or(S3ErrorCode::NoSuchBucketPolicy)?;
    Ok(S3Response::new(GetBucketPolicyOutput { policy: Some(policy.into()) }))
}

/// Answers `DeleteBucketPolicy`. The owner may do so whatever the policy says.
pub async fn delete_bucket_policy(
    gateway: &Inner,
    request: S3Request<DeleteBucketPolicyInput>,
) -> S3Result<S3Response<DeleteBucketPolicyOutput>> {
    let (input, asker) = gateway.open(request).await?;
    set(gateway, &asker, of!(input, DeleteBucketPolicy), POLICY, None).await?;
    Ok(S3Response::new(DeleteBucketPolicyOutput::default()))
}

/// Answers `GetBucketPolicyStatus`: public if the policy or the bucket's ACL is, whether or not
/// public access is blocked.
pub async fn get_bucket_policy_status(
    gateway: &Inner,
    request: S3Request<GetBucketPolicyStatusInput>,
) -> S3Result<S3Response<GetBucketPolicyStatusOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (name, expected, action) = of!(input, GetBucketPolicyStatus);
    let bucket = gateway.bucket(&asker, name, expected, action).await?;
    let record = &bucket.record;
    let policy = record.setting(POLICY).map(Policy::parse);
    let by_policy = policy.is_some_and(|policy| policy.is_ok_and(|policy| policy.is_public()));
    let by_acl = record.acl.as_ref().is_some_and(Acl::is_public);
    let policy_status = Some(PolicyStatus { is_public: Some(by_policy || by_acl) });
    Ok(S3Response::new(GetBucketPolicyStatusOutput { policy_status }))
}

/// Answers `PutBucketCors`: replaces all rules with 1 to 100 new ones.
pub async fn put_bucket_cors(
    gateway: &Inner,
    request: S3Request<PutBucketCorsInput>,
) -> S3Result<S3Response<PutBucketCorsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let rules = &input.cors_configuration.cors_rules;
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
    let document = settings::write(&input.cors_configuration)?;
    set(gateway, &asker, of!(input, PutBucketCORS), CORS, Some(document)).await?;
    Ok(S3Response::new(PutBucketCorsOutput::default()))
}

/// Answers `GetBucketCors`; `NoSuchCORSConfiguration` if the bucket has no rules.
pub async fn get_bucket_cors(
    gateway: &Inner,
    request: S3Request<GetBucketCorsInput>,
) -> S3Result<S3Response<GetBucketCorsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (of, missing) = (of!(input, GetBucketCORS), S3ErrorCode::NoSuchCORSConfiguration);
    let cors: CORSConfiguration = get(gateway, &asker, of, CORS, missing).await?;
    Ok(S3Response::new(GetBucketCorsOutput { cors_rules: Some(cors.cors_rules) }))
}

/// Answers `DeleteBucketCors`, which needs the right `s3:PutBucketCORS`.
pub async fn delete_bucket_cors(
    gateway: &Inner,
    request: S3Request<DeleteBucketCorsInput>,
) -> S3Result<S3Response<DeleteBucketCorsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    set(gateway, &asker, of!(input, PutBucketCORS), CORS, None).await?;
    Ok(S3Response::new(DeleteBucketCorsOutput::default()))
}

/// Answers `PutBucketTagging`: replaces all tags of the bucket with at most 50 new ones.
pub async fn put_bucket_tagging(
    gateway: &Inner,
    request: S3Request<PutBucketTaggingInput>,
) -> S3Result<S3Response<PutBucketTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let pair =
        |tag: &Tag| (tag.key.clone().unwrap_or_default(), tag.value.clone().unwrap_or_default());
    check_tags(input.tagging.tag_set.iter().map(pair).collect(), BUCKET_TAGS_MAX)?;
    let document = settings::write(&input.tagging)?;
    set(gateway, &asker, of!(input, PutBucketTagging), TAGS, Some(document)).await?;
    Ok(S3Response::new(PutBucketTaggingOutput::default()))
}

/// Answers `GetBucketTagging`; `NoSuchTagSet` if none were set.
pub async fn get_bucket_tagging(
    gateway: &Inner,
    request: S3Request<GetBucketTaggingInput>,
) -> S3Result<S3Response<GetBucketTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let of = of!(input, GetBucketTagging);
    let tagging: Tagging = get(gateway, &asker, of, TAGS, S3ErrorCode::NoSuchTagSet).await?;
    Ok(S3Response::new(GetBucketTaggingOutput { tag_set: tagging.tag_set }))
}

/// Answers `DeleteBucketTagging`, which needs the right `s3:PutBucketTagging`.
pub async fn delete_bucket_tagging(
    gateway: &Inner,
    request: S3Request<DeleteBucketTaggingInput>,
) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    set(gateway, &asker, of!(input, PutBucketTagging), TAGS, None).await?;
    Ok(S3Response::new(DeleteBucketTaggingOutput::default()))
}

/// Answers `PutPublicAccessBlock`: replaces all four switches. Stored ACLs and policies stay as
/// they are.
pub async fn put_public_access_block(
    gateway: &Inner,
    request: S3Request<PutPublicAccessBlockInput>,
) -> S3Result<S3Response<PutPublicAccessBlockOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let of = of!(input, PutBucketPublicAccessBlock);
    let document = settings::write(&input.public_access_block_configuration)?;
    set(gateway, &asker, of, PUBLIC_ACCESS, Some(document)).await?;
    Ok(S3Response::new(PutPublicAccessBlockOutput::default()))
}

/// Answers `GetPublicAccessBlock`; status 404 if none was set.
pub async fn get_public_access_block(
    gateway: &Inner,
    request: S3Request<GetPublicAccessBlockInput>,
) -> S3Result<S3Response<GetPublicAccessBlockOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let of = of!(input, GetBucketPublicAccessBlock);
    let missing = S3ErrorCode::Custom("NoSuchPublicAccessBlockConfiguration".into());
    let found = get(gateway, &asker, of, PUBLIC_ACCESS, missing).await;
    let block = found.map_err(|mut error| {
        if matches!(error.code(), S3ErrorCode::Custom(_)) {
            error.set_status_code(http::StatusCode::NOT_FOUND);
        }
        error
    })?;
    let public_access_block_configuration = Some(block);
    Ok(S3Response::new(GetPublicAccessBlockOutput { public_access_block_configuration }))
}

/// Answers `DeletePublicAccessBlock`, which needs the right `s3:PutBucketPublicAccessBlock`.
pub async fn delete_public_access_block(
    gateway: &Inner,
    request: S3Request<DeletePublicAccessBlockInput>,
) -> S3Result<S3Response<DeletePublicAccessBlockOutput>> {
    let (input, asker) = gateway.open(request).await?;
    set(gateway, &asker, of!(input, PutBucketPublicAccessBlock), PUBLIC_ACCESS, None).await?;
    Ok(S3Response::new(DeletePublicAccessBlockOutput::default()))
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
    request: S3Request<PutBucketOwnershipControlsInput>,
) -> S3Result<S3Response<PutBucketOwnershipControlsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (name, expected, action) = of!(input, PutBucketOwnershipControls);
    let bucket = gateway.bucket(&asker, name, expected, action).await?;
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
        true => Ok(S3Response::new(PutBucketOwnershipControlsOutput::default())),
        false => {
            let text = "the bucket's ACL grants access to others: make it private first";
            Err(s3_error!(InvalidBucketAclWithObjectOwnership, "{text}"))
        }
    }
}

/// Answers `GetBucketOwnershipControls`; `OwnershipControlsNotFoundError` if none were set.
pub async fn get_bucket_ownership_controls(
    gateway: &Inner,
    request: S3Request<GetBucketOwnershipControlsInput>,
) -> S3Result<S3Response<GetBucketOwnershipControlsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let of = of!(input, GetBucketOwnershipControls);
    let missing = S3ErrorCode::OwnershipControlsNotFoundError;
    let ownership_controls = Some(get(gateway, &asker, of, OWNERSHIP, missing).await?);
    Ok(S3Response::new(GetBucketOwnershipControlsOutput { ownership_controls }))
}

/// Answers `DeleteBucketOwnershipControls`: objects are their writers' again, and ACLs count.
pub async fn delete_bucket_ownership_controls(
    gateway: &Inner,
    request: S3Request<DeleteBucketOwnershipControlsInput>,
) -> S3Result<S3Response<DeleteBucketOwnershipControlsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    set(gateway, &asker, of!(input, PutBucketOwnershipControls), OWNERSHIP, None).await?;
    Ok(S3Response::new(DeleteBucketOwnershipControlsOutput::default()))
}
