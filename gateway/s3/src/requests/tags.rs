//! Tags of objects.

use super::get::head;
use super::replication::amend;
use crate::access::Asker;
use crate::describe::{TAGS_MAX, check_tags, text};
use crate::gateway::Inner;
use crate::version::told;
use nacre_index::{Amend, Field, Tags};
use s3s::S3Result;
use s3s::dto::*;

/// Answers `GetObjectTagging` with a version's tags, sorted by name.
pub async fn get_object_tagging(
    gateway: &Inner,
    asker: &Asker,
    _: GetObjectTaggingInput,
) -> S3Result<GetObjectTaggingOutput> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let got = head(asker, &bucket, None).await?;
    let tag = |tag: &Field| Tag { key: Some(text(&tag.name)), value: Some(text(&tag.value)) };
    Ok(GetObjectTaggingOutput {
        tag_set: got.version.object.tags.iter().map(tag).collect(),
        version_id: told(bucket.record.versioning, got.version.order, got.version.null),
    })
}

/// Gives a version these tags and no others. Answers its id.
async fn set(gateway: &Inner, asker: &Asker, tags: Vec<Field>) -> S3Result<Option<String>> {
    let (bucket, key) = (gateway.unchecked_bucket(asker).await?, asker.key()?);
    let got = head(asker, &bucket, Some(&tags)).await?;
    let (version, tags) = (Some(got.version.order), Some(Tags { tags }));
    let stored = amend(asker, &bucket, Amend { key, version, tags, ..Amend::default() }).await?;
    Ok(told(bucket.record.versioning, stored.order, stored.null))
}

/// Answers `PutObjectTagging`: replaces all tags of a version with at most ten, and makes no new
/// version.
pub async fn put_object_tagging(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectTaggingInput,
) -> S3Result<PutObjectTaggingOutput> {
    let pair = |tag: Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    let tags = check_tags(input.tagging.tag_set.into_iter().map(pair).collect(), TAGS_MAX)?;
    let version_id = set(gateway, asker, tags).await?;
    Ok(PutObjectTaggingOutput { version_id })
}

/// Answers `DeleteObjectTagging`: leaves a version without tags.
pub async fn delete_object_tagging(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteObjectTaggingInput,
) -> S3Result<DeleteObjectTaggingOutput> {
    let version_id = set(gateway, asker, Vec::new()).await?;
    Ok(DeleteObjectTaggingOutput { version_id })
}
