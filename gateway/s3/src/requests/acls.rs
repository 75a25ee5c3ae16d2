//! ACLs of buckets and objects.

use super::get::head;
use crate::access::Asker;
use crate::acl::{check_public, no_acls, owner, shown};
use crate::attributes::Attributes;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings;
use nacre_bucket::{Acl, BucketRecord};
use nacre_index::Amend;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

/// An ACL without the grants that the bucket's public access block makes void.
fn effective(record: &BucketRecord, acl: Option<Acl>) -> Option<Acl> {
    let mut acl = acl?;
    if settings::public_access(record).ignore_public_acls == Some(true) {
        acl.grants.retain(|grant| !grant.is_public());
    }
    Some(acl)
}

/// Answers `GetBucketAcl`. A bucket without an ACL shows full control for its owner.
pub async fn get_bucket_acl(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketAclInput,
) -> S3Result<GetBucketAclOutput> {
    let bucket = gateway.bucket(asker).await?;
    let (of, acl) = (&bucket.record.owner, effective(&bucket.record, bucket.record.acl.clone()));
    Ok(GetBucketAclOutput { grants: shown(acl, of), owner: Some(owner(of)) })
}

/// Answers `PutBucketAcl`: replaces the ACL with that of the headers, or else of the XML. Refused
/// under `BucketOwnerEnforced`.
pub async fn put_bucket_acl(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketAclInput,
) -> S3Result<PutBucketAclOutput> {
    let bucket = gateway.bucket(asker).await?;
    let of = &bucket.record.owner;
    let acl = match gateway.asked_acl(&asker.headers, of, of).await? {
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
        true => Ok(PutBucketAclOutput::default()),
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
    asker: &Asker,
    _: GetObjectAclInput,
) -> S3Result<GetObjectAclOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let got = head(asker, &bucket, None).await?;
    let object = &got.version.object;
    let (of, acl): (&str, Option<Acl>) = match settings::is_owner_enforced(&bucket.record) {
        true => (&*bucket.record.owner, None),
        false => (
            bucket.record.heir(&object.owner),
            effective(&bucket.record, bucket.record.acl_of(object)),
        ),
    };
    let (grants, owner) = (shown(acl, of), Some(owner(of)));
    Ok(GetObjectAclOutput { grants, owner, ..Default::default() })
}

/// Answers `PutObjectAcl`: replaces the ACL of one version, and makes no new one. Refused under
/// `BucketOwnerEnforced`.
pub async fn put_object_acl(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectAclInput,
) -> S3Result<PutObjectAclOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let got = head(asker, &bucket, None).await?;
    if settings::is_owner_enforced(&bucket.record) {
        return Err(no_acls());
    }
    let (of, of_bucket) = (bucket.record.heir(&got.version.object.owner), &bucket.record.owner);
    let acl = match gateway.asked_acl(&asker.headers, of, of_bucket).await? {
        Some(acl) => acl,
        None => gateway.given_acl(input.access_control_policy.ok_or_else(nothing)?, of).await?,
    };
    let acl = Some(acl);
    check_public(&bucket, &acl)?;
    let extra = Some(Attributes { acl, ..Attributes::of(&got.version.object)? }.to_bytes());
    let amend =
        Amend { key: asker.key()?, version: Some(got.version.order), extra, ..Amend::default() };
    bucket.amend(amend).await.map_err(to_s3)?;
    Ok(PutObjectAclOutput::default())
}
