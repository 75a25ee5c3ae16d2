//! Buckets and their settings.

use super::settings::{acl_contradicts_ownership, check_ownership};
use crate::access::Action;
use crate::acl::{or_private, owner};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings::{self, LOCATION, OBJECT_LOCK, OWNERSHIP};
use crate::version::time;
use nacre_bucket::{BucketRecord, Error};
use nacre_index::Versioning;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

const BUCKETS_MAX: i32 = 10_000;

/// Answers `CreateBucket`, for signed requests only. Its owner may ask again, with the same ACL and
/// object lock, and is answered as before.
pub async fn create_bucket(
    gateway: &Inner,
    request: S3Request<CreateBucketInput>,
) -> S3Result<S3Response<CreateBucketOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let user = asker.account()?;
    let canned = input.acl.as_ref().map(|acl| acl.as_str());
    let acl = gateway.asked_acl(&asker.headers, canned, user, user).await?;
    let mut first = BucketRecord { owner: user.into(), acl, ..BucketRecord::default() };
    if let Some(object_ownership) = input.object_ownership {
        check_ownership(&object_ownership)?;
        let controls =
            OwnershipControls { rules: vec![OwnershipControlsRule { object_ownership }] };
        first.set(OWNERSHIP, Some(settings::write(&controls)?));
    }
    if acl_contradicts_ownership(&first) {
        let text = "with BucketOwnerEnforced, the bucket's ACL cannot grant access to others";
        return Err(s3_error!(InvalidBucketAclWithObjectOwnership, "{text}"));
    }
    if input.object_lock_enabled_for_bucket == Some(true) {
        let enabled = Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED));
        let lock = ObjectLockConfiguration { object_lock_enabled: enabled, rule: None };
        first.set(OBJECT_LOCK, Some(settings::write(&lock)?));
        first.versioning = Versioning::Enabled as i32;
    }
    let location = input.create_bucket_configuration.and_then(|with| with.location_constraint);
    first.set(LOCATION, location.map(|location| location.as_str().into()));
    match gateway.store.create_bucket_with(&input.bucket, first.clone()).await {
        // Whoever repeats himself is answered as before.
        Err(Error::BucketExists { owner, .. }) if owner == user => {
            let there = gateway.store.bucket(&input.bucket).await.map_err(to_s3)?.record;
            let acls = [&first, &there].map(|record| or_private(record.acl.clone(), user));
            if acls[0] != acls[1] || first.setting(OBJECT_LOCK) != there.setting(OBJECT_LOCK) {
                return Err(s3_error!(
                    BucketAlreadyExists,
                    "you already own this bucket, with a different ACL or object lock setting"
                ));
            }
        }
        result => drop(result.map_err(to_s3)?),
    }
    let location = Some(format!("/{}", input.bucket));
    Ok(S3Response::new(CreateBucketOutput { location }))
}

/// Answers `DeleteBucket`. Unfinished uploads go with the bucket; objects make it `BucketNotEmpty`.
pub async fn delete_bucket(
    gateway: &Inner,
    request: S3Request<DeleteBucketInput>,
) -> S3Result<S3Response<DeleteBucketOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) = (&input.expected_bucket_owner, Action::DeleteBucket);
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    bucket.remove_with_uploads().await.map_err(to_s3)?;
    Ok(S3Response::new(DeleteBucketOutput::default()))
}

/// Answers `HeadBucket`: succeeds if the bucket exists and the sender may list it.
pub async fn head_bucket(
    gateway: &Inner,
    request: S3Request<HeadBucketInput>,
) -> S3Result<S3Response<HeadBucketOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) = (&input.expected_bucket_owner, Action::ListBucket);
    gateway.bucket(&asker, &input.bucket, expected, action).await?;
    Ok(S3Response::new(HeadBucketOutput::default()))
}

/// Answers `ListBuckets` with up to 10,000 of the sender's own. An unsigned request gets an empty
/// list.
pub async fn list_buckets(
    gateway: &Inner,
    request: S3Request<ListBucketsInput>,
) -> S3Result<S3Response<ListBucketsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let Some(user) = &asker.user else {
        // Nobody owns nothing.
        return Ok(S3Response::new(ListBucketsOutput::default()));
    };
    let max = input.max_buckets.unwrap_or(BUCKETS_MAX).clamp(1, BUCKETS_MAX) as usize;
    let prefix = input.prefix.clone().unwrap_or_default();
    let after = input.continuation_token.unwrap_or_default();
    let found = gateway.store.buckets(Some(user), &prefix, &after, max).await;
    let (buckets, more) = found.map_err(to_s3)?;
    let last = buckets.last().filter(|_| more).map(|bucket| bucket.name.clone());
    let buckets = buckets.into_iter().map(|bucket| Bucket {
        name: Some(bucket.name),
        creation_date: Some(time(bucket.created_ms)),
        ..Bucket::default()
    });
    Ok(S3Response::new(ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: last,
        owner: Some(owner(user)),
        prefix: input.prefix,
    }))
}

/// Answers `GetBucketLocation` with the region that was named when the bucket was made, if any.
pub async fn get_bucket_location(
    gateway: &Inner,
    request: S3Request<GetBucketLocationInput>,
) -> S3Result<S3Response<GetBucketLocationOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) = (&input.expected_bucket_owner, Action::GetBucketLocation);
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let location = bucket.record.setting(LOCATION);
    let location_constraint = location.map(|name| BucketLocationConstraint::from(name.to_string()));
    Ok(S3Response::new(GetBucketLocationOutput { location_constraint }))
}

/// Answers `GetBucketVersioning`. There is no status if versioning was never set.
pub async fn get_bucket_versioning(
    gateway: &Inner,
    request: S3Request<GetBucketVersioningInput>,
) -> S3Result<S3Response<GetBucketVersioningOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let action = Action::GetBucketVersioning;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let status = match Versioning::try_from(bucket.record.versioning) {
        Ok(Versioning::Enabled) => Some(BucketVersioningStatus::ENABLED),
        Ok(Versioning::Suspended) => Some(BucketVersioningStatus::SUSPENDED),
        _ => None,
    };
    let status = status.map(BucketVersioningStatus::from_static);
    Ok(S3Response::new(GetBucketVersioningOutput { status, ..Default::default() }))
}

/// Answers `PutBucketVersioning`. Versioning can be enabled or suspended, but never turned off;
/// with object lock it cannot be suspended.
pub async fn put_bucket_versioning(
    gateway: &Inner,
    request: S3Request<PutBucketVersioningInput>,
) -> S3Result<S3Response<PutBucketVersioningOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let action = Action::PutBucketVersioning;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let status = input.versioning_configuration.status.as_ref().map(|status| status.as_str());
    let versioning = match status {
        Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "the versioning Status must be Enabled or Suspended"
            ));
        }
    };
    let edit = |record: &mut BucketRecord| {
        record.versioning = versioning as i32;
        versioning == Versioning::Enabled || record.setting(OBJECT_LOCK).is_none()
    };
    if !bucket.change(edit).await.map_err(to_s3)? {
        let text = "versioning cannot be suspended on a bucket with object lock enabled";
        return Err(s3_error!(InvalidBucketState, "{text}"));
    }
    Ok(S3Response::new(PutBucketVersioningOutput::default()))
}
