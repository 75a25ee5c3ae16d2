//! DeleteObject and DeleteObjects.

use super::list::find_version;
use super::locks::bypass;
use super::replication;
use crate::access::{Action, Asker, Deed};
use crate::describe::{key, wanted};
use crate::error::{LOCKED, locked, to_s3};
use crate::gateway::Inner;
use crate::incoming::invocation;
use crate::preconditions::condition;
use crate::settings::OBJECT_LOCK;
use crate::version::{id, to_ms};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use nacre_bucket::{Bucket, Deleted};
use nacre_index::{Condition, Delete, Deletion, Target};
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Result, s3_error};

const KEYS_MAX: usize = 1000;
const DENIED: &str = "s3:DeleteObject, or s3:DeleteObjectVersion for a version, is not allowed";
const UNREADABLE: &str = "comparing the ETag needs permission to read the object";
const EMPTY_VERSION: &str = "Version id cannot be the empty string";
const MISSING: &str = "there is no object for the ETag condition to match";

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

fn size(size: i64) -> S3Result<u64> {
    u64::try_from(size)
        .map_err(|_| s3_error!(InvalidArgument, "the size in a condition cannot be negative"))
}

/// Whether a version is locked by this gateway's clock. The range checks it by its OSD's, so one
/// clock that is ahead ends no retention.
async fn is_locked(
    asker: &Asker,
    bucket: &Bucket,
    target: &Target,
    bypass: bool,
) -> S3Result<bool> {
    if target.version.is_none() || bucket.record.setting(OBJECT_LOCK).is_none() {
        return Ok(false);
    }
    let found = find_version(bucket, &target.key, target.version).await.map_err(to_s3)?;
    Ok(found.is_some_and(|version| version.is_locked(asker.now_ms, bypass)))
}

/// The index reports a condition on a delete marker as a missing object. In S3 the condition fails.
async fn outcome(bucket: &Bucket, target: &Target, deleted: Deleted) -> S3Result<Deleted> {
    if deleted.outcome != Deletion::NotFound || target.condition.is_none() {
        return Ok(deleted);
    }
    match find_version(bucket, &target.key, target.version).await.map_err(to_s3)? {
        Some(version) if version.marker => {
            Ok(Deleted { outcome: Deletion::ConditionFailed, ..deleted })
        }
        _ => Ok(deleted),
    }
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
    asker: &Asker,
    input: DeleteObjectInput,
) -> S3Result<DeleteObjectOutput> {
    let (bucket, version) = (gateway.unchecked_bucket(asker).await?, asker.version()?);
    asker.check(&bucket, deed(&input.key, version))?;
    let condition = Condition {
        if_modified_at_ms: input.if_match_last_modified_time.as_ref().map(to_ms),
        if_size: input.if_match_size.map(size).transpose()?,
        ..condition(&asker.headers, "", true)?.unwrap_or_default()
    };
    let condition = (condition != Condition::default()).then_some(condition);
    if let Some(stamp) = replication::stamp(asker, &bucket, Action::ReplicateDelete)? {
        if version.is_some() || condition.is_some() {
            return Err(s3_error!(InvalidRequest, "only a plain delete marker can be replicated"));
        }
        return Box::pin(replication::mark(asker, &bucket, stamp)).await;
    }
    let target = Target { key: key(&input.key)?, version, condition };
    asker.check_comparison(&bucket, &target).await?;
    let delete = Delete {
        invocation: invocation(&asker.headers, asker.name(), "delete"),
        bypass: bypass(asker, &bucket, &input.key, input.bypass_governance_retention),
        owner: asker.name().into(),
        ..Delete::default()
    };
    if is_locked(asker, &bucket, &target, delete.bypass).await? {
        return Err(locked());
    }
    let deleted = bucket.delete_one(target.clone(), delete).await.map_err(to_s3)?;
    match outcome(&bucket, &target, deleted).await?.outcome {
        Deletion::ConditionFailed => {
            return Err(s3_error!(PreconditionFailed, "a precondition of the request failed"));
        }
        Deletion::Locked => return Err(locked()),
        // Of two clients that delete the same object on this condition, only one may succeed.
        Deletion::NotFound if asker.headers.contains_key("if-match") => {
            return Err(s3_error!(NoSuchKey, "{MISSING}"));
        }
        _ => {}
    }
    let (delete_marker, version_id) = told(deleted, version, bucket.record.versioning);
    let output = DeleteObjectOutput { delete_marker, version_id, ..Default::default() };
    Ok(output)
}

/// Answers `DeleteObjects` for 1 to 1,000 keys, each allowed or refused by itself. Governance is
/// bypassed only if the sender may do so for all of them.
pub async fn delete_objects(
    gateway: &Inner,
    asker: &Asker,
    input: DeleteObjectsInput,
) -> S3Result<DeleteObjectsOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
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
            if_size: object.size.map(size).transpose()?,
            ..Condition::default()
        };
        let condition = (condition != Condition::default()).then_some(condition);
        S3Result::Ok(Target {
            key: key(&object.key)?,
            version: wanted(object.version_id.as_deref())?,
            condition,
        })
    };
    let targets = objects.iter().map(target).collect::<S3Result<Vec<_>>>()?;
    let may_bypass = |(object, target): (&ObjectIdentifier, &Target)| {
        let deed = Deed::from((Action::BypassGovernanceRetention, object.key.as_str()));
        asker.may(&bucket, Deed { condition: target.condition.as_ref(), ..deed })
    };
    let bypass = input.bypass_governance_retention == Some(true)
        && objects.iter().zip(&targets).all(may_bypass);
    // Each key is a matter of its own.
    let refusal = async |(object, target): (&ObjectIdentifier, &Target)| {
        if object.version_id.as_deref() == Some("") {
            return Ok(Some(("InvalidArgument", EMPTY_VERSION)));
        }
        let condition = target.condition.as_ref();
        if !asker.may(&bucket, Deed { condition, ..deed(&object.key, target.version) }) {
            return Ok(Some(("AccessDenied", DENIED)));
        }
        let denial = match asker.check_comparison(&bucket, target).await {
            Ok(()) => is_locked(asker, &bucket, target, bypass).await?.then_some(LOCKED),
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => Some(UNREADABLE),
            Err(error) => return Err(error),
        };
        Ok(denial.map(|message| ("AccessDenied", message)))
    };
    let refusals = futures_util::stream::iter(objects.iter().zip(&targets).map(&refusal));
    let refusals: Vec<Option<(&str, &str)>> = refusals.buffered(16).try_collect().await?;
    let targets: Vec<Target> = targets
        .into_iter()
        .zip(&refusals)
        .filter_map(|(target, refusal)| refusal.is_none().then_some(target))
        .collect();
    let delete = Delete {
        targets: targets.clone(),
        invocation: invocation(&asker.headers, asker.name(), "delete"),
        bypass,
        owner: asker.name().into(),
        ..Delete::default()
    };
    let results = bucket.delete(delete).await.map_err(to_s3)?;
    let results = targets.iter().zip(results).map(|(target, one)| outcome(&bucket, target, one));
    let results: Vec<Deleted> =
        futures_util::stream::iter(results).buffered(16).try_collect().await?;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    let mut results = results.into_iter();
    for (object, refusal) in objects.iter().zip(refusals) {
        let result = if refusal.is_none() { results.next() } else { None };
        let Some(result) = result else {
            let (code, message) = refusal.unwrap_or(("AccessDenied", DENIED));
            errors.push(failed(object, code, message));
            continue;
        };
        let version = wanted(object.version_id.as_deref())?;
        let refused = match result.outcome {
            Deletion::ConditionFailed => Some(("PreconditionFailed", "a precondition failed")),
            Deletion::Locked => Some(("AccessDenied", LOCKED)),
            Deletion::NotFound if object.e_tag.is_some() => Some(("NoSuchKey", MISSING)),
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
    Ok(DeleteObjectsOutput { deleted, errors, ..Default::default() })
}
