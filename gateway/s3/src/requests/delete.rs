//! DeleteObject and DeleteObjects.

use super::locks::bypass;
use crate::access::{Action, Deed};
use crate::describe::{key, wanted};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::incoming::{etag, invocation};
use crate::version::{id, to_ms};
use bytes::Bytes;
use nacre_bucket::Deleted;
use nacre_index::{Condition, Delete, Deletion, Target};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

const KEYS_MAX: usize = 1000;

/// What a response says of the version that was deleted, or of the marker that hides the key now.
fn told(deleted: Deleted, version: Option<u64>, versioning: i32) -> (Option<bool>, Option<String>) {
    let is_null = versioning != nacre_index::Versioning::Enabled as i32;
    match deleted.outcome {
        Deletion::Marked => (Some(true), Some(id(deleted.order, is_null))),
        Deletion::RemovedMarker => (Some(true), version.map(|order| id(order, order == 0))),
        _ => (None, version.map(|order| id(order, order == 0))),
    }
}

fn deed(key: &str, version: Option<u64>) -> Deed<'_> {
    let action = Action::DeleteObject;
    let action = if version.is_some() { action.of_version() } else { action };
    Deed { version, ..Deed::from((action, key)) }
}

fn failed(object: &ObjectIdentifier, code: &str, message: &str) -> Error {
    Error {
        code: Some(code.into()),
        message: Some(message.into()),
        key: Some(object.key.clone()),
        version_id: object.version_id.clone(),
    }
}

/// Answers `DeleteObject`: removes a version, or hides the key behind a delete marker. A locked
/// version is `AccessDenied`.
pub async fn delete_object(
    gateway: &Inner,
    request: S3Request<DeleteObjectInput>,
) -> S3Result<S3Response<DeleteObjectOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let version = wanted(&input.version_id)?;
    let (expected, deed) = (&input.expected_bucket_owner, deed(&input.key, version));
    let bucket = gateway.bucket(&asker, &input.bucket, expected, deed).await?;
    let condition = Condition {
        if_match: input.if_match.iter().map(etag).collect(),
        if_modified_at_ms: input.if_match_last_modified_time.as_ref().map(to_ms),
        if_size: input.if_match_size.and_then(|size| u64::try_from(size).ok()),
        ..Condition::default()
    };
    let condition = (condition != Condition::default()).then_some(condition);
    let target = Target { key: key(&input.key)?, version, condition };
    let delete = Delete {
        invocation: invocation(&asker.headers, asker.name(), "delete"),
        bypass: bypass(&asker, &bucket, &input.key, input.bypass_governance_retention),
        owner: asker.name().into(),
        ..Delete::default()
    };
    let deleted = bucket.delete_one(target, delete).await.map_err(to_s3)?;
    match deleted.outcome {
        Deletion::ConditionFailed => {
            return Err(s3_error!(PreconditionFailed, "a precondition of the request failed"));
        }
        Deletion::Locked => {
            return Err(s3_error!(AccessDenied, "the object version is protected by object lock"));
        }
        _ => {}
    }
    let (delete_marker, version_id) = told(deleted, version, bucket.record.versioning);
    let output = DeleteObjectOutput { delete_marker, version_id, ..Default::default() };
    Ok(S3Response::new(output))
}

/// Answers `DeleteObjects` for 1 to 1,000 keys, each allowed or refused by itself. Governance is
/// bypassed only if the sender may do so for all of them.
pub async fn delete_objects(
    gateway: &Inner,
    request: S3Request<DeleteObjectsInput>,
) -> S3Result<S3Response<DeleteObjectsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let objects = &input.delete.objects;
    if objects.is_empty() || objects.len() > KEYS_MAX {
        return Err(s3_error!(
            MalformedXML,
            "the request lists {} keys, but must list 1 to {KEYS_MAX}",
            objects.len()
        ));
    }
    let target = |object: &ObjectIdentifier| {
        let condition = Condition {
            if_match: object.e_tag.iter().map(|tag| Bytes::from(tag.value().to_string())).collect(),
            if_modified_at_ms: object.last_modified_time.as_ref().map(to_ms),
            if_size: object.size.and_then(|size| u64::try_from(size).ok()),
            ..Condition::default()
        };
        let condition = (condition != Condition::default()).then_some(condition);
        S3Result::Ok(Target {
            key: key(&object.key)?,
            version: wanted(&object.version_id)?,
            condition,
        })
    };
    let targets = objects.iter().map(target).collect::<S3Result<Vec<_>>>()?;
    // Each key is a matter of its own.
    let may = |(object, target): (&ObjectIdentifier, &Target)| {
        asker.may(&bucket, deed(&object.key, target.version))
    };
    let allowed: Vec<bool> = objects.iter().zip(&targets).map(may).collect();
    let mut kept = allowed.iter();
    let targets = targets.into_iter().filter(|_| kept.next() == Some(&true)).collect::<Vec<_>>();
    let bypasses = |object: &ObjectIdentifier| {
        bypass(&asker, &bucket, &object.key, input.bypass_governance_retention)
    };
    let delete = Delete {
        targets,
        invocation: invocation(&asker.headers, asker.name(), "delete"),
        bypass: objects.iter().all(bypasses),
        owner: asker.name().into(),
        ..Delete::default()
    };
    let results = bucket.delete(delete).await.map_err(to_s3)?;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    let mut results = results.into_iter();
    for (object, allowed) in objects.iter().zip(allowed) {
        let result = if allowed { results.next() } else { None };
        let Some(result) = result else {
            errors.push(failed(
                object,
                "AccessDenied",
                "permission to delete this object is denied",
            ));
            continue;
        };
        let version = wanted(&object.version_id)?;
        let refused = match result.outcome {
            Deletion::ConditionFailed => Some(("PreconditionFailed", "a precondition failed")),
            Deletion::Locked => {
                Some(("AccessDenied", "the object version is protected by object lock"))
            }
            _ => None,
        };
        if let Some((code, message)) = refused {
            errors.push(failed(object, code, message));
        } else if input.delete.quiet != Some(true) {
            let (marker, id) = told(result, version, bucket.record.versioning);
            deleted.push(DeletedObject {
                key: Some(object.key.clone()),
                delete_marker: marker,
                delete_marker_version_id: id.filter(|_| marker.is_some()),
                version_id: object.version_id.clone(),
            });
        }
    }
    let (deleted, errors) = (Some(deleted), Some(errors).filter(|errors| !errors.is_empty()));
    Ok(S3Response::new(DeleteObjectsOutput { deleted, errors, ..Default::default() }))
}
