//! ACLs of buckets and objects.

use super::get::find;
use crate::access::Action;
use crate::acl::{check_public, no_acls, owner, shown};
use crate::describe::{key, wanted};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings;
use nacre_bucket::{Acl, BucketRecord, Extra};
use nacre_index::{Amend, Get};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

/// Answers `GetBucketAcl`. A bucket without an ACL shows full control for its owner.
pub async fn get_bucket_acl(
    gateway: &Inner,
    request: S3Request<GetBucketAclInput>,
) -> S3Result<S3Response<GetBucketAclOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, Action::GetBucketAcl).await?;
    let (of, acl) = (&bucket.record.owner, bucket.record.acl.clone());
    Ok(S3Response::new(GetBucketAclOutput { grants: shown(acl, of), owner: Some(owner(of)) }))
}

/// Answers `PutBucketAcl`: replaces the ACL with that of the headers, or else of the XML. Refused
/// under `BucketOwnerEnforced`.
pub async fn put_bucket_acl(
    gateway: &Inner,
    request: S3Request<PutBucketAclInput>,
) -> S3Result<S3Response<PutBucketAclOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, Action::PutBucketAcl).await?;
    let of = &bucket.record.owner;
    let canned = input.acl.as_ref().map(|acl| acl.as_str());
    let acl = match gateway.asked_acl(&asker.headers, canned, of, of).await? {
        Some(acl) => acl,
        None => gateway.given_acl(input.access_control_policy.ok_or_else(nothing)?, of).await?,
    };
    let acl = Some(acl);
    check_public(&bucket, &acl)?;
    let edit = |record: &mut BucketRecord| {
        record.acl = acl.clone();
        !settings::is_owner_enforced(record)
    };
    match bucket.change(edit).await.map_err(to_s3)? {
        true => Ok(S3Response::new(PutBucketAclOutput::default())),
        false => Err(no_acls()),
    }
}

fn nothing() -> s3s::S3Error {
    s3_error!(
        MissingSecurityHeader,
        "the request needs an ACL: a canned ACL, grant headers or a body"
    )
}

/// Answers `GetObjectAcl`. Under `BucketOwnerEnforced` it shows the bucket's owner alone, whatever
/// is stored.
pub async fn get_object_acl(
    gateway: &Inner,
    request: S3Request<GetObjectAclInput>,
) -> S3Result<S3Response<GetObjectAclOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let (key, version) = (key(&input.key)?, wanted(&input.version_id)?);
    let get = Get { key, version, head: true, ..Get::default() };
    let got = find(&asker, &bucket, Action::GetObjectAcl, get).await?;
    let object = &got.version.object;
    let (of, acl): (&str, Option<Acl>) = match settings::is_owner_enforced(&bucket.record) {
        true => (&bucket.record.owner, None),
        false => (&object.owner, Extra::of(object).acl),
    };
    let (grants, owner) = (shown(acl, of), Some(owner(of)));
    Ok(S3Response::new(GetObjectAclOutput { grants, owner, ..Default::default() }))
}

/// Answers `PutObjectAcl`: replaces the ACL of one version, and makes no new one. Refused under
/// `BucketOwnerEnforced`.
pub async fn put_object_acl(
    gateway: &Inner,
    request: S3Request<PutObjectAclInput>,
) -> S3Result<S3Response<PutObjectAclOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let (key, version) = (key(&input.key)?, wanted(&input.version_id)?);
    let get = Get { key: key.clone(), version, head: true, ..Get::default() };
    let got = find(&asker, &bucket, Action::PutObjectAcl, get).await?;
    if settings::is_owner_enforced(&bucket.record) {
        return Err(no_acls());
    }
    let (of, of_bucket) = (&got.version.object.owner, &bucket.record.owner);
    let canned = input.acl.as_ref().map(|acl| acl.as_str());
    let acl = match gateway.asked_acl(&asker.headers, canned, of, of_bucket).await? {
        Some(acl) => acl,
        None => gateway.given_acl(input.access_control_policy.ok_or_else(nothing)?, of).await?,
    };
    let acl = Some(acl);
    check_public(&bucket, &acl)?;
    let extra = Some(Extra { acl }.to_bytes());
    let amend = Amend { key, version: Some(got.version.order), extra, ..Amend::default() };
    bucket.amend(amend).await.map_err(to_s3)?;
    Ok(S3Response::new(PutObjectAclOutput::default()))
}
