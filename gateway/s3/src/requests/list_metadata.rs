//! MinIO's `metadata=true`, by which `mc find` gets the metadata and tags in a listing.

use super::list::find_version;
use crate::access::{Action, Asker, Deed};
use crate::describe::text;
use crate::error::to_s3;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_bucket::Bucket;
use nacre_iam::escape;
use nacre_index::Item;
use s3s::S3Result;

/// Pages with metadata are shorter, which bounds their memory.
const ITEMS_MAX: usize = 100;

/// What the sender could also learn with `HeadObject` and `GetObjectTagging`.
async fn elements(asker: &Asker, bucket: &Bucket, item: &Item) -> S3Result<String> {
    let found = find_version(bucket, &item.name, Some(item.order)).await.map_err(to_s3)?;
    let Some(object) = found.map(|version| version.object) else { return Ok(String::new()) };
    let (key, mut xml) = (text(&item.name), String::new());
    let version = (asker.operation.action == Action::ListBucketVersions).then_some(if item.null {
        nacre_index::NULL
    } else {
        item.order
    });
    let may = |action: Action| {
        let action = if version.is_some() { action.of_version() } else { action };
        asker.may(bucket, Deed { object: Some(&object), version, ..(action, &*key).into() })
    };
    if may(Action::GetObject) {
        xml += "<UserMetadata>";
        // An element cannot have every name that a header can.
        for field in object
            .headers
            .iter()
            .filter(|it| it.name.iter().all(|c| c.is_ascii_alphanumeric() || b"-_.".contains(c)))
        {
            let mut name = text(&field.name);
            if name.starts_with("x-amz-meta-") {
                name = name
                    .split_inclusive('-')
                    .map(|word| word[..1].to_uppercase() + &word[1..])
                    .collect();
            }
            xml += &format!("<{name}>{}</{name}>", escape(&text(&field.value)));
        }
        xml += "</UserMetadata>";
    }
    if may(Action::GetObjectTagging) {
        let tags = object.tags.iter().map(|tag| (text(&tag.name), text(&tag.value)));
        let tags = form_urlencoded::Serializer::new(String::new()).extend_pairs(tags).finish();
        xml += &format!("<UserTags>{}</UserTags>", escape(&tags));
    }
    Ok(xml)
}

/// Prepares a page for its reply: present owners, and metadata if the request asks for it.
pub async fn complete(
    asker: &Asker,
    bucket: &Bucket,
    page: &mut nacre_bucket::Page,
) -> S3Result<()> {
    let items = &mut page.items;
    for item in items.iter_mut().filter(|item| item.owner != bucket.record.owner) {
        item.owner = bucket.record.heir(&item.owner).into();
    }
    if asker.target.value("metadata") == Some("true") {
        page.more |= items.len() > ITEMS_MAX;
        items.truncate(ITEMS_MAX);
        let objects = stream::iter(items.iter().filter(|item| !item.prefix && !item.marker));
        let reads =
            objects.map(|item| elements(asker, bucket, item)).buffered(super::uploads::READS_MAX);
        asker.listed_metadata.replace(Box::pin(reads.try_collect()).await?);
    }
    Ok(())
}
