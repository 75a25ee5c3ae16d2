//! Listings of objects and versions.

use crate::access::Action;
use crate::acl::owner;
use crate::describe::{escape, text};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::version::{id, parse, time};
use base64_simd::URL_SAFE_NO_PAD;
use bytes::Bytes;
use nacre_index::{Item, List, Listing};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

const KEYS_MAX: i32 = 1000;

/// How many items a page may have: as asked, but at most 1,000, which is also the default. A
/// negative number is refused.
pub fn most(asked: Option<i32>) -> S3Result<u32> {
    let asked = asked.unwrap_or(KEYS_MAX).min(KEYS_MAX);
    u32::try_from(asked).map_err(|_| {
        s3_error!(InvalidArgument, "the maximum number of results must not be negative: {asked}")
    })
}

fn bytes(text: &Option<String>) -> Bytes {
    Bytes::from(text.clone().unwrap_or_default())
}

/// How names are written: XML cannot hold all of them, so clients ask for escapes.
#[derive(Clone, Copy)]
pub struct Names {
    escaped: bool,
}

impl Names {
    /// Names are escaped if the request has any `encoding-type`: S3 knows only `url`.
    pub fn of(encoding: &Option<EncodingType>) -> Names {
        Names { escaped: encoding.is_some() }
    }

    /// A key or prefix as the answer has it: percent-encoded if that was asked for.
    pub fn show(self, name: &str) -> String {
        if self.escaped { escape(name) } else { name.into() }
    }

    /// An empty one is none.
    pub fn delimiter(self, delimiter: Option<String>) -> Option<String> {
        delimiter.filter(|delimiter| !delimiter.is_empty()).map(|delimiter| self.show(&delimiter))
    }

    /// The prefix of a listing of version 1: clients do not undo its escapes. They are for what XML
    /// cannot hold.
    fn echo(self, prefix: String) -> String {
        let fits = |letter: char| letter >= ' ' || "\t\n\r".contains(letter);
        if prefix.chars().all(fits) { prefix } else { self.show(&prefix) }
    }

    fn item(self, item: &Item) -> String {
        self.show(&text(&item.name))
    }

    /// The common prefixes among a page's items; `None` if there are none.
    pub fn prefixes(self, items: &[Item]) -> Option<Vec<CommonPrefix>> {
        let prefixes = items.iter().filter(|item| item.prefix);
        let prefixes = prefixes.map(|item| CommonPrefix { prefix: Some(self.item(item)) });
        Some(prefixes.collect::<Vec<_>>()).filter(|prefixes| !prefixes.is_empty())
    }
}

fn algorithms(item: &Item) -> Option<Vec<ChecksumAlgorithm>> {
    let checksum = item.checksum.as_ref()?;
    Some(vec![ChecksumAlgorithm::from(checksum.algorithm.to_ascii_uppercase())])
}

fn object(item: &Item, names: Names, with_owner: bool) -> Object {
    let class = if item.class.is_empty() { "STANDARD" } else { &item.class };
    Object {
        key: Some(names.item(item)),
        e_tag: Some(ETag::Strong(text(&item.etag))),
        last_modified: Some(time(item.modified_ms)),
        size: i64::try_from(item.size).ok(),
        storage_class: Some(ObjectStorageClass::from(class.to_string())),
        owner: with_owner.then(|| owner(&item.owner)),
        checksum_algorithm: algorithms(item),
        checksum_type: item.checksum.as_ref().map(crate::digest::kind),
        ..Object::default()
    }
}

fn objects(items: &[Item], names: Names, with_owner: bool) -> Option<Vec<Object>> {
    let objects = items.iter().filter(|item| !item.prefix);
    Some(objects.map(|item| object(item, names, with_owner)).collect())
}

/// Answers `ListObjects`, version 1: a page of keys after `marker`, always with their owners.
pub async fn list_objects(
    gateway: &Inner,
    request: S3Request<ListObjectsInput>,
) -> S3Result<S3Response<ListObjectsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, Action::ListBucket).await?;
    let max = most(input.max_keys)?;
    let list = List {
        prefix: bytes(&input.prefix),
        delimiter: bytes(&input.delimiter),
        after: bytes(&input.marker),
        max,
        ..List::default()
    };
    let page = bucket.list(list).await.map_err(to_s3)?;
    let names = Names::of(&input.encoding_type);
    let next = page.items.last().filter(|_| page.more).map(|item| names.item(item));
    Ok(S3Response::new(ListObjectsOutput {
        name: Some(input.bucket),
        prefix: Some(names.echo(input.prefix.unwrap_or_default())),
        marker: Some(names.show(&input.marker.unwrap_or_default())),
        max_keys: i32::try_from(max).ok(),
        is_truncated: Some(page.more),
        contents: objects(&page.items, names, true),
        common_prefixes: names.prefixes(&page.items),
        delimiter: names.delimiter(input.delimiter),
        next_marker: next,
        encoding_type: input.encoding_type,
        ..ListObjectsOutput::default()
    }))
}

/// The last name that was listed: it says the same whatever happens to ranges and gateways.
fn token(name: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode_to_string(name)
}

/// Answers `ListObjectsV2`: a page of keys after the continuation token, or else after
/// `start-after`.
pub async fn list_objects_v2(
    gateway: &Inner,
    request: S3Request<ListObjectsV2Input>,
) -> S3Result<S3Response<ListObjectsV2Output>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, Action::ListBucket).await?;
    let max = most(input.max_keys)?;
    let after = match input.continuation_token.as_deref() {
        None | Some("") => bytes(&input.start_after),
        Some(token) => {
            let name = URL_SAFE_NO_PAD.decode_to_vec(token).ok().filter(|name| !name.is_empty());
            let wrong =
                || s3_error!(InvalidArgument, "The continuation token provided is incorrect");
            name.ok_or_else(wrong)?.into()
        }
    };
    let (prefix, delimiter) = (bytes(&input.prefix), bytes(&input.delimiter));
    let list = List { prefix, delimiter, after, max, ..List::default() };
    let page = bucket.list(list).await.map_err(to_s3)?;
    let names = Names::of(&input.encoding_type);
    Ok(S3Response::new(ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: Some(names.show(&input.prefix.unwrap_or_default())),
        max_keys: i32::try_from(max).ok(),
        key_count: i32::try_from(page.items.len()).ok(),
        continuation_token: input.continuation_token,
        is_truncated: Some(page.more),
        next_continuation_token: page.items.last().filter(|_| page.more).map(|i| token(&i.name)),
        contents: objects(&page.items, names, input.fetch_owner == Some(true)),
        common_prefixes: names.prefixes(&page.items),
        delimiter: names.delimiter(input.delimiter),
        start_after: input.start_after.map(|start| names.show(&start)),
        encoding_type: input.encoding_type,
        ..ListObjectsV2Output::default()
    }))
}

/// Answers `ListObjectVersions`: a page of versions and delete markers, which the answer has in two
/// lists.
pub async fn list_object_versions(
    gateway: &Inner,
    request: S3Request<ListObjectVersionsInput>,
) -> S3Result<S3Response<ListObjectVersionsOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let expected = &input.expected_bucket_owner;
    let action = Action::ListBucketVersions;
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let max = most(input.max_keys)?;
    let marker = input.version_id_marker.as_deref().filter(|marker| !marker.is_empty());
    let list = List {
        listing: Listing::Versions as i32,
        prefix: bytes(&input.prefix),
        delimiter: bytes(&input.delimiter),
        after: bytes(&input.key_marker),
        after_order: marker.map(parse).transpose()?.unwrap_or_default(),
        max,
        ..List::default()
    };
    let page = bucket.list(list).await.map_err(to_s3)?;
    let names = Names::of(&input.encoding_type);
    let version = |item: &Item| {
        let object = object(item, names, true);
        ObjectVersion {
            key: object.key,
            e_tag: object.e_tag,
            last_modified: object.last_modified,
            size: object.size,
            owner: object.owner,
            is_latest: Some(item.latest),
            version_id: Some(id(item.order, item.null)),
            storage_class: object
                .storage_class
                .map(|c| ObjectVersionStorageClass::from(c.as_str().to_string())),
            ..ObjectVersion::default()
        }
    };
    let marker = |item: &Item| DeleteMarkerEntry {
        key: Some(names.item(item)),
        last_modified: Some(time(item.modified_ms)),
        owner: Some(owner(&item.owner)),
        is_latest: Some(item.latest),
        version_id: Some(id(item.order, item.null)),
    };
    let last = page.items.last().filter(|_| page.more);
    let shown = page.items.iter().filter(|item| !item.prefix);
    let (markers, versions): (Vec<&Item>, Vec<&Item>) = shown.partition(|item| item.marker);
    Ok(S3Response::new(ListObjectVersionsOutput {
        common_prefixes: names.prefixes(&page.items),
        delete_markers: Some(markers.into_iter().map(marker).collect()),
        versions: Some(versions.into_iter().map(version).collect()),
        delimiter: names.delimiter(input.delimiter),
        is_truncated: Some(page.more),
        key_marker: Some(names.show(&input.key_marker.unwrap_or_default())),
        version_id_marker: input.version_id_marker,
        max_keys: i32::try_from(max).ok(),
        name: Some(input.bucket),
        next_key_marker: last.map(|item| names.item(item)),
        // By its order, also where it is the null version: the listing goes on behind it.
        next_version_id_marker: last.filter(|item| !item.prefix).map(|item| id(item.order, false)),
        prefix: Some(names.show(&input.prefix.unwrap_or_default())),
        encoding_type: input.encoding_type,
        ..ListObjectVersionsOutput::default()
    }))
}
