//! Tags of objects.

use super::get::{find, find_for};
use crate::access::{Action, Asker};
use crate::describe::{TAGS_MAX, check_tags, key, text, wanted};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::version::told;
use nacre_index::{Amend, Field, Get, Tags};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

/// Answers `GetObjectTagging` with a version's tags, sorted by name.
pub async fn get_object_tagging(
    gateway: &Inner,
    request: S3Request<GetObjectTaggingInput>,
) -> S3Result<S3Response<GetObjectTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let bucket = gateway.unasked(&input.bucket, &input.expected_bucket_owner).await?;
    let (key, version) = (key(&input.key)?, wanted(&input.version_id)?);
    let get = Get { key, version, head: true, ..Get::default() };
    let got = find(&asker, &bucket, Action::GetObjectTagging, get).await?;
    let tag = |tag: &Field| Tag { key: Some(text(&tag.name)), value: Some(text(&tag.value)) };
    Ok(S3Response::new(GetObjectTaggingOutput {
        tag_set: got.version.object.tags.iter().map(tag).collect(),
        version_id: told(bucket.record.versioning, got.version.order, got.version.null),
    }))
}

/// Gives a version these tags and no others. Answers its id.
async fn set(
    gateway: &Inner,
    asker: &Asker,
    (name, object, id, expected): (&str, &str, &Option<String>, &Option<String>),
    (action, tags): (Action, Vec<Field>),
) -> S3Result<Option<String>> {
    let bucket = gateway.unasked(name, expected).await?;
    let (key, version) = (key(object)?, wanted(id)?);
    let get = Get { key: key.clone(), version, head: true, ..Get::default() };
    let got = find_for(asker, &bucket, (action, Some(&tags)), get).await?;
    let (version, tags) = (Some(got.version.order), Some(Tags { tags }));
    let amended = bucket.amend(Amend { key, version, tags, ..Amend::default() }).await;
    let stored = amended.map_err(to_s3)?;
    Ok(told(bucket.record.versioning, stored.order, stored.null))
}

/// Answers `PutObjectTagging`: replaces all tags of a version with at most ten, and makes no new
/// version.
pub async fn put_object_tagging(
    gateway: &Inner,
    request: S3Request<PutObjectTaggingInput>,
) -> S3Result<S3Response<PutObjectTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let pair = |tag: Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    let tags = check_tags(input.tagging.tag_set.into_iter().map(pair).collect(), TAGS_MAX)?;
    let of = (&*input.bucket, &*input.key, &input.version_id, &input.expected_bucket_owner);
    let version_id = set(gateway, &asker, of, (Action::PutObjectTagging, tags)).await?;
    Ok(S3Response::new(PutObjectTaggingOutput { version_id }))
}

/// Answers `DeleteObjectTagging`: leaves a version without tags.
pub async fn delete_object_tagging(
    gateway: &Inner,
    request: S3Request<DeleteObjectTaggingInput>,
) -> S3Result<S3Response<DeleteObjectTaggingOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let of = (&*input.bucket, &*input.key, &input.version_id, &input.expected_bucket_owner);
    let version_id = set(gateway, &asker, of, (Action::DeleteObjectTagging, Vec::new())).await?;
    Ok(S3Response::new(DeleteObjectTaggingOutput { version_id }))
}
