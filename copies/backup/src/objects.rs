//! The plain objects of a pool, with their xattrs and omaps. Each is saved at one of its versions.

use crate::backup::Saved;
use crate::pages::{Entry, OBJECTS_AT_ONCE, PageReader, PageWriter};
use crate::restore::Exists;
use crate::session::Session;
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_client::{
    ErrorCode, ListCursor, ListedObject, Object, ObjectRequest, OpError, Pool, Response, if_found,
};
use nacre_restic::text::base64;
use nacre_restic::{Id, Node};
use nacre_types::TAG_END;
use serde::{Deserialize, Serialize};

const READ_BYTES: u64 = 4 << 20;
/// An object of up to this size appears at once, as with `nacre object put`.
const WRITE_BYTES: u64 = 4 * READ_BYTES;
const OMAP_KEYS: u32 = 1_000;
const ATTEMPTS_MAX: usize = 10;
/// `nacre object get` refuses an object with this xattr.
const INCOMPLETE: (&str, &str) = ("nacre.incomplete", "a restore");
/// These describe mirrors, images and hosts by IDs that a restore does not keep. They have no
/// data, so an object with such a name and with data is a user's.
const DIRECTORIES: [&str; 5] =
    ["mirrors", "image_directory", "image_bases", "image_groups", "node_directory"];

#[derive(Serialize, Deserialize)]
struct Record {
    namespace: String,
    name: String,
    version: String,
}

#[derive(Serialize, Deserialize)]
struct Pair(#[serde(with = "base64")] Vec<u8>, #[serde(with = "base64")] Vec<u8>);

/// One blob of [`Entry::attributes`].
#[derive(Serialize, Deserialize)]
struct Attributes {
    xattrs: Vec<Pair>,
    omap: Vec<Pair>,
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The ID of the file system or subvolume that a namespace is named after.
pub fn tree_of(namespace: &str) -> Option<u32> {
    namespace.strip_prefix("fs")?.parse().ok()
}

/// Whether another kind of source covers an object.
fn is_covered(object: &ListedObject, has_files: bool, has_buckets: bool) -> bool {
    let (name, namespace) = (object.name.as_str(), object.namespace.as_str());
    let (stem, rest) = name.split_once('.').unwrap_or_default();
    let is_tagged = rest.split_once(TAG_END).is_some_and(|(a, b)| is_hex(a, 16) && is_hex(b, 16));
    let is_of_image = is_tagged && (stem == "header" || is_hex(stem, 16));
    let id = stem.strip_prefix("b-").or(stem.strip_prefix("u-")).unwrap_or(stem);
    let is_range = (matches!(stem, "users" | "keys" | "names") || is_hex(id, 32))
        && (rest == "map" || is_hex(rest, rest.len()));
    let is_of_s3 = namespace == "meta" || namespace.is_empty() && (is_range || name == "seal");
    let is_of_files = has_files && tree_of(namespace).is_some();
    is_of_image || namespace == "mirror.inbox" || is_of_files || has_buckets && is_of_s3
}

pub async fn save(session: &Session, name: &str, base: Option<Id>) -> Result<Saved> {
    let (cluster, repository) = (&session.cluster, &session.repository);
    let (pool, map) = (cluster.pool(name).await?, cluster.osdmap().await?);
    let has_files =
        map.pool(pool.id()).is_some_and(|it| it.applications.contains(&"cephfs".into()));
    let has_buckets = crate::bucket::existing_store(cluster, name).await?.is_some();
    let (mut known, mut pages) = (PageReader::open(repository, base).await?, PageWriter::default());
    let mut cursor = Some(ListCursor::default());
    while let Some(at) = cursor {
        let ((listed, next), mut work) = (pool.list_page(at, 5_000, true).await?, Vec::new());
        for one in listed.iter().filter(|one| !is_covered(one, has_files, has_buckets)) {
            let object = pool.with_namespace(&one.namespace).object(&one.name);
            work.push((known.seek(&object.id()?.key(), 0).await?, object));
        }
        let saving = stream::iter(work).map(|(old, object)| save_one(session, object, old));
        let saving = saving.buffered(OBJECTS_AT_ONCE).map(|it| session.skip_on_error(it));
        let entries: Vec<_> = saving.try_collect().await?;
        for entry in entries.into_iter().flatten().flatten() {
            pages.push(repository, entry).await?;
        }
        session.advance();
        cursor = next;
    }
    repository.save_tree(pages.finish(repository).await?).await.map(Ok)
}

fn record(object: &Object, response: &Response) -> Result<Vec<u8>> {
    let (namespace, name) = (object.pool().namespace().into(), object.name().into());
    Ok(serde_json::to_vec(&Record { namespace, name, version: response.version().to_string() })?)
}

async fn save_one(session: &Session, object: Object, old: Option<Entry>) -> Result<Option<Entry>> {
    if DIRECTORIES.contains(&object.name())
        && if_found(object.stat().await)?.is_none_or(|stat| stat.size == 0)
    {
        return Ok(None);
    }
    if let Some(old) = old
        && let Some(now) = if_found(object.run(ObjectRequest::new().stat()).await)?
        && record(&object, &now)? == old.record
    {
        return Ok(Some(old));
    }
    for _ in 0..ATTEMPTS_MAX {
        let result = read(session, &object).await;
        match result.as_ref().err().and_then(|error| error.downcast_ref()) {
            Some(OpError { code: ErrorCode::Canceled, .. }) => {}
            Some(OpError { code: ErrorCode::NotFound, .. }) => return Ok(None),
            _ => return result.map(Some).with_context(|| format!("object {:?}", object.name())),
        }
    }
    bail!("object {:?} changes faster than it can be read", object.name())
}

async fn read(session: &Session, object: &Object) -> Result<Entry> {
    let request = ObjectRequest::new().stat().read(0, READ_BYTES).get_xattrs();
    let first = session.pacer.run(0, object.run(request.omap_list("", "", OMAP_KEYS))).await?;
    let (stat, mut content) = (first.stat(0)?, Vec::new());
    for offset in (0..stat.size).step_by(READ_BYTES as usize) {
        let request = ObjectRequest::new().assert_version(first.version()).read(offset, READ_BYTES);
        let bytes = match offset {
            0 => first.data(1),
            _ => session.pacer.run(READ_BYTES, object.run(request)).await?.data(1),
        };
        ensure!(bytes.len() as u64 == READ_BYTES.min(stat.size - offset), "a read was short");
        content.push(session.repository.save_data(bytes).await?);
    }
    let key = match object.pool().namespace() {
        "" => object.name().into(),
        namespace => format!("@{namespace}/{}", object.name()).into(),
    };
    Ok(Entry {
        key,
        position: object.id()?.key(),
        is_current: true,
        modified_ms: stat.modified_ms,
        size: stat.size,
        content,
        record: record(object, &first)?,
        attributes: read_attributes(session, object, &first).await?,
        ..Entry::default()
    })
}

async fn read_attributes(
    session: &Session,
    object: &Object,
    first: &Response,
) -> Result<Option<Node>> {
    let take = |all: &mut Vec<(Bytes, Bytes)>| {
        Vec::from_iter(all.drain(..).map(|(key, value)| Pair(key.into(), value.into())))
    };
    let (mut xattrs, (mut omap, mut more)) = (first.pairs(2)?.0, first.pairs(3)?);
    let mut file = Node::file(b"", 0, Vec::new());
    while !xattrs.is_empty() || !omap.is_empty() {
        let page = Attributes { xattrs: take(&mut xattrs), omap: take(&mut omap) };
        let json = serde_json::to_vec(&page)?;
        file.size += json.len() as u64;
        file.content.push(session.repository.save_data(json.into()).await?);
        if let Some(Pair(last, _)) = page.omap.last().filter(|_| more) {
            let request = ObjectRequest::new().assert_version(first.version());
            (omap, more) = object.run(request.omap_list(last, "", OMAP_KEYS)).await?.pairs(1)?;
        }
    }
    Ok(Some(file).filter(|file| file.size > 0))
}

/// Restores the objects that the pool lacks.
pub async fn restore(session: &Session, tree: Id, pool: &str) -> Result<()> {
    let (pool, mut kept) = (session.cluster.pool(pool).await?, 0);
    let mut pages = PageReader::open(&session.repository, Some(tree)).await?;
    while let Some(page) = pages.next_page().await? {
        let restoring = stream::iter(&page).map(|entry| restore_one(session, &pool, entry));
        for result in restoring.buffer_unordered(OBJECTS_AT_ONCE).collect::<Vec<_>>().await {
            match result {
                Err(error) if error.is::<Exists>() => kept += 1,
                result => result?,
            }
        }
    }
    match kept {
        0 => Ok(()),
        _ => Err(anyhow::anyhow!(Exists).context(format!("{kept} objects were not restored"))),
    }
}

pub async fn restore_one(session: &Session, pool: &Pool, entry: &Entry) -> Result<()> {
    let record: Record = serde_json::from_slice(&entry.record)?;
    let object = pool.with_namespace(&record.namespace).object(record.name);
    if !remove_unfinished(&object).await? {
        // An empty object is mostly a lock, which a host of the new cluster may have taken.
        let is_empty = entry.size == 0 && entry.attributes.is_none();
        ensure!(is_empty && object.stat().await?.size == 0, Exists);
        return Ok(());
    }
    let result = write(session, &object, entry).await;
    if result.is_err() {
        // If this fails too, the next restore removes it.
        let _ = remove_unfinished(&object).await;
    }
    result.with_context(|| format!("object {:?}", object.name()))
}

/// Returns whether the name is free now.
async fn remove_unfinished(object: &Object) -> Result<bool> {
    let Some(found) = if_found(object.run(ObjectRequest::new().get_xattrs()).await)? else {
        return Ok(true);
    };
    let is_ours = found.pairs(0)?.0.contains(&(INCOMPLETE.0.into(), INCOMPLETE.1.into()));
    if is_ours {
        object.run(ObjectRequest::new().assert_version(found.version()).remove()).await?;
    }
    Ok(is_ours)
}

/// A small object takes one request, and so appears at once.
async fn write(session: &Session, object: &Object, entry: &Entry) -> Result<()> {
    let mut request = ObjectRequest::new().create(true).set_xattr(INCOMPLETE.0, INCOMPLETE.1);
    let send_if = async |is_full: bool, request| match is_full {
        true => {
            object.run(request).await.map(|it| ObjectRequest::new().assert_version(it.version()))
        }
        false => Ok(request),
    };
    let (mut offset, mut was_incomplete) = (0_u64, false);
    let _room = session.repository.room(entry.size).await?;
    let mut chunks = session.repository.stream(&entry.content);
    while let Some(bytes) = chunks.try_next().await? {
        let is_full = offset > 0 && offset.is_multiple_of(WRITE_BYTES);
        request = send_if(is_full, request).await?.write(offset, bytes.clone());
        offset += bytes.len() as u64;
    }
    ensure!(offset == entry.size, "the backup is damaged: its blobs do not match its size");
    for (number, id) in entry.attributes.iter().flat_map(|file| &file.content).enumerate() {
        let page: Attributes = serde_json::from_slice(&session.repository.load_data(*id).await?)?;
        for Pair(name, value) in page.xattrs {
            was_incomplete |= name == INCOMPLETE.0.as_bytes();
            request = send_if(request.len() > 200, request).await?.set_xattr(name, value);
        }
        if !page.omap.is_empty() {
            let pairs = page.omap.into_iter().map(|Pair(key, value)| (key, value));
            request = send_if(number > 0, request).await?.omap_set(pairs);
        }
    }
    object.run(if was_incomplete { request } else { request.remove_xattr(INCOMPLETE.0) }).await?;
    Ok(())
}
