//! Listings of objects and versions.

use crate::access::Asker;
use crate::acl::owner;
use crate::describe::{class, escape, key, text};
use crate::error::{internal, to_s3};
use crate::gateway::Inner;
use crate::version::{id, parse, time};
use base64_simd::URL_SAFE_NO_PAD;
use bytes::Bytes;
use nacre_bucket::{Bucket, Page};
use nacre_index::{Get, Item, List, Listing, NULL, Reason, Version};
use s3s::dto::*;
use s3s::xml::{SerializeContent as _, Serializer};
use s3s::{S3Result, s3_error};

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

/// Where a listing goes on. A common prefix that holds the marker sorts before it, and is skipped.
fn start(marker: &Option<String>, prefix: &Option<String>, delimiter: &Option<String>) -> Bytes {
    let [marker, prefix, delimiter] =
        [marker, prefix, delimiter].map(|text| text.as_deref().unwrap_or_default());
    let at = marker
        .strip_prefix(prefix)
        .filter(|_| !delimiter.is_empty())
        .and_then(|rest| rest.find(delimiter));
    Bytes::from(
        marker[..at.map_or(marker.len(), |at| prefix.len() + at + delimiter.len())].to_string(),
    )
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
    Object {
        key: Some(names.item(item)),
        e_tag: Some(ETag::Strong(text(&item.etag))),
        last_modified: Some(time(item.modified_ms)),
        size: i64::try_from(item.size).ok(),
        storage_class: Some(ObjectStorageClass::from(class(&item.class))),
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
    asker: &Asker,
    input: ListObjectsInput,
) -> S3Result<ListObjectsOutput> {
    let bucket = gateway.bucket(asker).await?;
    let max = most(input.max_keys)?;
    let list = List {
        prefix: bytes(&input.prefix),
        delimiter: bytes(&input.delimiter),
        after: start(&input.marker, &input.prefix, &input.delimiter),
        max,
        ..List::default()
    };
    let mut page = bucket.list(list).await.map_err(to_s3)?;
    super::list_metadata::complete(asker, &bucket, &mut page).await?;
    let names = Names::of(&input.encoding_type);
    let next = page.items.last().filter(|_| page.more).map(|item| names.item(item));
    Ok(ListObjectsOutput {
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
    })
}

/// The last name that was listed: it says the same whatever happens to ranges and gateways.
fn token(name: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode_to_string(name)
}

/// Answers `ListObjectsV2`: a page of keys after the continuation token, or else after
/// `start-after`.
pub async fn list_objects_v2(
    gateway: &Inner,
    asker: &Asker,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    let bucket = gateway.bucket(asker).await?;
    let max = most(input.max_keys)?;
    let after = match input.continuation_token.as_deref() {
        None | Some("") => start(&input.start_after, &input.prefix, &input.delimiter),
        Some(token) => {
            let name = URL_SAFE_NO_PAD.decode_to_vec(token).ok().filter(|name| !name.is_empty());
            let wrong =
                || s3_error!(InvalidArgument, "The continuation token provided is incorrect");
            name.ok_or_else(wrong)?.into()
        }
    };
    let (prefix, delimiter) = (bytes(&input.prefix), bytes(&input.delimiter));
    let list = List { prefix, delimiter, after, max, ..List::default() };
    let mut page = bucket.list(list).await.map_err(to_s3)?;
    super::list_metadata::complete(asker, &bucket, &mut page).await?;
    let names = Names::of(&input.encoding_type);
    Ok(ListObjectsV2Output {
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
    })
}

/// A version or delete marker; the newest one for `None`.
pub async fn find_version(
    bucket: &Bucket,
    key: &Bytes,
    version: Option<u64>,
) -> nacre_bucket::Result<Option<Version>> {
    match bucket.get(Get { key: key.clone(), version, head: true, condition: None }).await {
        Err(error) if error.reason() == Some(Reason::NotFound) => Ok(None),
        got => Ok(Some(got?.version)),
    }
}

/// The order of the version that a listing continues after, or 0 to continue with the next key.
async fn marker_order(bucket: &Bucket, input: &ListObjectVersionsInput) -> S3Result<u64> {
    let [name, id] = [&input.key_marker, &input.version_id_marker]
        .map(|text| text.as_deref().unwrap_or_default());
    if id.is_empty() {
        return Ok(0);
    }
    if name.is_empty() {
        return Err(s3_error!(InvalidArgument, "version-id-marker requires a key-marker"));
    }
    match parse(id)? {
        NULL => {
            let null = find_version(bucket, &key(name)?, Some(NULL)).await.map_err(to_s3)?;
            // The place of one that was deleted is not known. It is usually the oldest.
            Ok(null.map_or(0, |version| version.order))
        }
        order => Ok(order),
    }
}

/// The index resumes a key behind its current version. If the client has deleted all that it was
/// shown of that key, the current version is one that it has not seen, and is added or marked
/// as the latest here.
async fn page_of_versions(bucket: &Bucket, list: List) -> nacre_bucket::Result<Page> {
    let mut page = bucket.list(list.clone()).await?;
    let has_delimiter = |rest: &[u8]| {
        !list.delimiter.is_empty() && memchr::memmem::find(rest, &list.delimiter).is_some()
    };
    let is_listed =
        list.after.strip_prefix(&list.prefix[..]).is_some_and(|rest| !has_delimiter(rest));
    if list.after_order == 0 || list.after.is_empty() || list.max == 0 || !is_listed {
        return Ok(page);
    }
    let Some(current) = find_version(bucket, &list.after, None).await? else { return Ok(page) };
    let Version { order, modified_ms, null, marker, object, .. } = current;
    let shown = page.items.iter_mut().find(|item| item.name == list.after && item.order == order);
    if let Some(item) = shown {
        item.latest = true;
    } else if order < list.after_order && !marker {
        let nacre_index::Object { size, etag, checksum, class, owner, .. } = object;
        let item =
            Item { name: list.after, order, modified_ms, null, latest: true, ..Item::default() };
        page.items.insert(0, Item { size, etag, checksum, class, owner, ..item });
        page.more |= page.items.len() > list.max as usize;
        page.items.truncate(list.max as usize);
    }
    Ok(page)
}

/// Answers `ListObjectVersions`: a page of versions and delete markers, by key and newest
/// first. s3s would write them as two lists.
pub async fn list_object_versions(
    gateway: &Inner,
    asker: &Asker,
    input: ListObjectVersionsInput,
) -> S3Result<ListObjectVersionsOutput> {
    let bucket = gateway.bucket(asker).await?;
    let max = most(input.max_keys)?;
    let list = List {
        listing: Listing::Versions as i32,
        prefix: bytes(&input.prefix),
        delimiter: bytes(&input.delimiter),
        after: bytes(&input.key_marker),
        after_order: marker_order(&bucket, &input).await?,
        max,
        ..List::default()
    };
    let mut page = page_of_versions(&bucket, list).await.map_err(to_s3)?;
    super::list_metadata::complete(asker, &bucket, &mut page).await?;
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
    let output = ListObjectVersionsOutput {
        common_prefixes: names.prefixes(&page.items),
        delimiter: names.delimiter(input.delimiter),
        is_truncated: Some(page.more),
        key_marker: Some(names.show(&input.key_marker.unwrap_or_default())),
        version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
        max_keys: i32::try_from(max).ok(),
        name: Some(input.bucket),
        next_key_marker: last.map(|item| names.item(item)),
        // By its order, also where it is the null version: the listing goes on behind it.
        next_version_id_marker: last.filter(|item| !item.prefix).map(|item| id(item.order, false)),
        prefix: Some(names.show(&input.prefix.unwrap_or_default())),
        encoding_type: input.encoding_type,
        ..ListObjectVersionsOutput::default()
    };
    let mut document = Vec::new();
    let mut xml = Serializer::new(&mut document);
    let written = xml.decl().and_then(|()| {
        xml.element_with_ns(
            "ListVersionsResult",
            "http://s3.amazonaws.com/doc/2006-03-01/",
            |xml| {
                output.serialize_content(xml)?;
                page.items.iter().filter(|item| !item.prefix).try_for_each(|item| {
                    match item.marker {
                        true => xml.content("DeleteMarker", &marker(item)),
                        false => xml.content("Version", &version(item)),
                    }
                })
            },
        )
    });
    written.map_err(|error| internal(&format!("cannot write a listing: {error}")))?;
    asker.reply_xml.replace(Some(document.into()));
    Ok(ListObjectVersionsOutput::default())
}
