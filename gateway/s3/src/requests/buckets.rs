//! Buckets and their settings.

use super::settings::{
    INLINE_BYTES_MAX, acl_contradicts_ownership, check_ownership, keep, tags_document,
};
use crate::access::{Action, Asker, Deed};
use crate::acl::{or_private, owner};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings::{self, LOCATION, OBJECT_LOCK, OWNERSHIP, TAGS};
use crate::version::time;
use nacre_bucket::{BucketRecord, Error, REPLICATION};
use nacre_index::Versioning;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

const BUCKETS_MAX: i32 = 10_000;

/// The region that was named when the bucket was made, or else S3's default.
fn region(record: &BucketRecord) -> &str {
    record.setting(LOCATION).filter(|name| !name.is_empty()).unwrap_or("us-east-1")
}

/// Whether an existing bucket has the settings that a repeated `CreateBucket` asks for.
async fn has_settings(
    gateway: &Inner,
    name: &str,
    wanted: &BucketRecord,
    tags: &[Tag],
) -> S3Result<bool> {
    let bucket = gateway.store.bucket(name).await.map_err(to_s3)?;
    let there = &bucket.record;
    let acls = [wanted, there].map(|record| or_private(record.acl.clone(), &wanted.owner));
    let has_tags = |stored: Tagging| tags.iter().all(|tag| stored.tag_set.contains(tag));
    Ok(acls[0] == acls[1]
        && wanted.setting(OBJECT_LOCK) == there.setting(OBJECT_LOCK)
        && wanted.setting(OWNERSHIP).is_none_or(|rule| there.setting(OWNERSHIP) == Some(rule))
        && (tags.is_empty()
            || gateway.setting::<Tagging>(&bucket, TAGS).await?.is_some_and(has_tags)))
}

/// Refuses more buckets than the account may have. A `new` name that it does not have yet counts.
async fn check_count(gateway: &Inner, account: &str, new: &str) -> S3Result<()> {
    let Some(most) = gateway.directory(account).await?.directory.buckets_max else { return Ok(()) };
    let (own, _) = gateway.store.buckets(Some(account), "", "", usize::MAX).await.map_err(to_s3)?;
    match own.len() + usize::from(!new.is_empty()) <= most || own.iter().any(|it| it.name == new) {
        true => Ok(()),
        false => Err(s3_error!(
            TooManyBuckets,
            "the account may have {most} buckets: delete one, or ask for more"
        )),
    }
}

/// Answers `CreateBucket`, for signed requests only. Its owner may ask again, with the same
/// settings, and is answered as before.
pub async fn create_bucket(
    gateway: &Inner,
    asker: &Asker,
    input: CreateBucketInput,
) -> S3Result<CreateBucketOutput> {
    let user = asker.account()?;
    let given = input.create_bucket_configuration.as_ref().and_then(|it| it.tags.clone());
    let tagging = Tagging { tag_set: given.unwrap_or_default() };
    let tags = super::settings::tag_fields(&tagging);
    asker.check_key(&input.bucket, Deed { tags: Some(&tags), ..asker.deed() })?;
    check_count(gateway, user, &input.bucket).await?;
    let acl = gateway.asked_acl(&asker.headers, user, user).await?;
    let mut first = BucketRecord { owner: user.into(), acl, ..BucketRecord::default() };
    if let Some(object_ownership) = input.object_ownership {
        check_ownership(&object_ownership)?;
        let controls =
            OwnershipControls { rules: vec![OwnershipControlsRule { object_ownership }] };
        first.set(OWNERSHIP, Some(settings::write(&controls)?));
    }
    // A limited key gets no setting at creation that it could not make afterwards.
    let is_shared = first.acl.iter().flat_map(|acl| &acl.grants).any(|grant| grant.user != user);
    let has_lock = input.object_lock_enabled_for_bucket == Some(true);
    for (is_set, action) in [
        (is_shared, Action::PutBucketAcl),
        (has_lock, Action::PutBucketObjectLockConfiguration),
        (has_lock, Action::PutBucketVersioning),
        (first.setting(OWNERSHIP).is_some(), Action::PutBucketOwnershipControls),
    ] {
        if is_set {
            asker.check_key(&input.bucket, action.into())?;
        }
    }
    if acl_contradicts_ownership(&first) {
        let text = "with BucketOwnerEnforced, the bucket's ACL cannot grant access to others";
        return Err(s3_error!(InvalidBucketAclWithObjectOwnership, "{text}"));
    }
    if has_lock {
        let enabled = Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED));
        let lock = ObjectLockConfiguration { object_lock_enabled: enabled, rule: None };
        first.set(OBJECT_LOCK, Some(settings::write(&lock)?));
        first.versioning = Versioning::Enabled as i32;
    }
    let configuration = input.create_bucket_configuration.unwrap_or_default();
    if configuration.bucket.is_some() || configuration.location.is_some() {
        return Err(s3_error!(NotImplemented, "directory buckets are not supported"));
    }
    let location = configuration.location_constraint;
    first.set(LOCATION, location.map(|location| location.as_str().into()));
    let mut large_tags = None;
    if !tagging.tag_set.is_empty() {
        asker.check_key(&input.bucket, Deed { tags: Some(&tags), ..Action::TagResource.into() })?;
        match tags_document(&tagging)? {
            tags if tags.len() > INLINE_BYTES_MAX => large_tags = Some(tags),
            tags => first.set(TAGS, Some(tags)),
        }
    }
    match gateway.store.create_bucket_with(&input.bucket, first.clone()).await {
        // As in S3, a repetition succeeds only in us-east-1.
        Err(Error::BucketExists { owner, .. }) if owner == user => {
            if region(&first) != "us-east-1"
                || !has_settings(gateway, &input.bucket, &first, &tagging.tag_set).await?
            {
                return Err(s3_error!(
                    BucketAlreadyOwnedByYou,
                    "you already own this bucket; its settings were not changed"
                ));
            }
        }
        result => {
            let bucket = result.map_err(to_s3)?;
            // Parallel requests have passed the first check together.
            if let Err(error) = check_count(gateway, user, "").await
                && *error.code() == s3s::S3ErrorCode::TooManyBuckets
            {
                return bucket.remove_with_uploads().await.map_err(to_s3).and(Err(error));
            }
            if large_tags.is_some() {
                keep(gateway, &bucket, TAGS, large_tags).await?;
            }
        }
    }
    let location = Some(format!("/{}", input.bucket));
    Ok(CreateBucketOutput { location, bucket_arn: None })
}

/// Answers `DeleteBucket`. Unfinished uploads go with the bucket; objects make it `BucketNotEmpty`.
pub async fn delete_bucket(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketInput,
) -> S3Result<DeleteBucketOutput> {
    let bucket = gateway.bucket(asker).await?;
    bucket.remove_with_uploads().await.map_err(to_s3)?;
    Ok(DeleteBucketOutput::default())
}

/// Answers `HeadBucket`: succeeds if the bucket exists and the sender may list it.
pub async fn head_bucket(
    gateway: &Inner,
    asker: &Asker,
    _: HeadBucketInput,
) -> S3Result<HeadBucketOutput> {
    let bucket_region = Some(region(&gateway.bucket(asker).await?.record).into());
    Ok(HeadBucketOutput { bucket_region, ..HeadBucketOutput::default() })
}

/// Answers `ListBuckets` with up to 10,000 of the sender's own. An unsigned request gets an empty
/// list.
pub async fn list_buckets(
    gateway: &Inner,
    asker: &Asker,
    input: ListBucketsInput,
) -> S3Result<ListBucketsOutput> {
    let Some(user) = &asker.identity.user else {
        // Nobody owns nothing.
        return Ok(ListBucketsOutput::default());
    };
    asker.check_key("", asker.deed())?;
    let max = input.max_buckets.unwrap_or(BUCKETS_MAX).clamp(1, BUCKETS_MAX) as usize;
    let prefix = input.prefix.clone().unwrap_or_default();
    let after = input.continuation_token.unwrap_or_default();
    let found = gateway.store.buckets(Some(user), &prefix, &after, max).await;
    let (mut buckets, more) = found.map_err(to_s3)?;
    let last = buckets.last().filter(|_| more).map(|bucket| bucket.name.clone());
    if let Some(wanted) = &input.bucket_region {
        for info in std::mem::take(&mut buckets) {
            match gateway.store.bucket(&info.name).await {
                Err(Error::NoBucket(_)) => {}
                found => buckets
                    .extend((region(&found.map_err(to_s3)?.record) == wanted).then_some(info)),
            }
        }
    }
    let buckets = buckets.into_iter().map(|bucket| Bucket {
        name: Some(bucket.name),
        creation_date: Some(time(bucket.created_ms)),
        bucket_region: input.bucket_region.clone(),
        bucket_arn: None,
    });
    Ok(ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: last,
        owner: Some(owner(user)),
        prefix: input.prefix,
    })
}

/// Answers `GetBucketLocation` with the region that was named when the bucket was made, if any.
pub async fn get_bucket_location(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketLocationInput,
) -> S3Result<GetBucketLocationOutput> {
    let bucket = gateway.bucket(asker).await?;
    let location = bucket.record.setting(LOCATION);
    let location_constraint = location.map(|name| BucketLocationConstraint::from(name.to_string()));
    Ok(GetBucketLocationOutput { location_constraint })
}

/// Answers `GetBucketVersioning`. There is no status if versioning was never set.
pub async fn get_bucket_versioning(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketVersioningInput,
) -> S3Result<GetBucketVersioningOutput> {
    let bucket = gateway.bucket(asker).await?;
    let status = match Versioning::try_from(bucket.record.versioning) {
        Ok(Versioning::Enabled) => Some(BucketVersioningStatus::ENABLED),
        Ok(Versioning::Suspended) => Some(BucketVersioningStatus::SUSPENDED),
        _ => None,
    };
    let status = status.map(BucketVersioningStatus::from_static);
    Ok(GetBucketVersioningOutput { status, ..Default::default() })
}

/// Answers `PutBucketVersioning`. Versioning can be enabled or suspended, but never turned off;
/// with object lock or replication it cannot be suspended.
pub async fn put_bucket_versioning(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketVersioningInput,
) -> S3Result<PutBucketVersioningOutput> {
    let bucket = gateway.bucket(asker).await?;
    if input
        .versioning_configuration
        .mfa_delete
        .is_some_and(|mfa| mfa.as_str() != MFADelete::DISABLED)
    {
        return Err(s3_error!(NotImplemented, "MFA delete is not supported"));
    }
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
        versioning == Versioning::Enabled
            || record.setting(OBJECT_LOCK).or(record.setting(REPLICATION)).is_none()
    };
    if !bucket.change(edit).await.map_err(to_s3)? {
        // Terraform matches the first text.
        let text = match bucket.record.setting(OBJECT_LOCK) {
            Some(_) => {
                "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed."
            }
            None => "versioning cannot be suspended on a bucket with replication",
        };
        return Err(s3_error!(InvalidBucketState, "{text}"));
    }
    Ok(PutBucketVersioningOutput::default())
}
