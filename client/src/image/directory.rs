//! The pool's directory of images: which name is which id, and what lies in the trash.
//!
//! An entry may name an id without a header: a creation or removal that did not get to its end.
//! Such an entry does not block its name, and whoever meets it removes it.

use super::header::Header;
use super::migrate;
use crate::{ErrorCode, ObjectRequest, OpError, Pool, Result};
use bytes::Bytes;

pub(super) const DIRECTORY: &str = "image_directory";
/// In the directory of a pool that has no image of release 869d5aa.
pub(super) const FORMAT_KEY: &str = "format";
const NAME_PREFIX: &str = "name.";
const UPDATE_ATTEMPTS: usize = 100;

pub(super) fn key(name: &str) -> String {
    format!("{NAME_PREFIX}{name}")
}

/// The id behind a name, as the directory has it.
pub(super) async fn lookup(pool: &Pool, name: &str) -> Result<Option<String>> {
    match pool.object(DIRECTORY).omap_get([key(name)]).await {
        Ok(pairs) => Ok(pairs.into_iter().next().map(|(_, id)| text(&id))),
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// All names and ids, by name.
pub(super) async fn list(pool: &Pool) -> Result<Vec<(String, String)>> {
    let entries = entries(pool, NAME_PREFIX).await?;
    Ok(entries.into_iter().map(|(name, id)| (name, text(&id))).collect())
}

/// What there is under keys that begin so, by the rest of them.
pub(super) async fn entries(pool: &Pool, prefix: &str) -> Result<Vec<(String, Bytes)>> {
    let pairs = match pool.object(DIRECTORY).omap(prefix).await {
        Ok(pairs) => pairs,
        Err(error) if error.code == ErrorCode::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let rest = |key: &Bytes| text(&key[prefix.len().min(key.len())..]);
    Ok(pairs.into_iter().map(|(key, entry)| (rest(&key), entry)).collect())
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn id_in(entry: &Option<Bytes>) -> Option<String> {
    entry.as_deref().map(text)
}

/// An image's id and header by its name. Removes an entry that leads nowhere.
pub(super) async fn find(pool: &Pool, name: &str) -> Result<(String, Header)> {
    let missing = || {
        let text = format!("there is no image '{name}' in pool '{}'", pool.path());
        OpError::new(ErrorCode::NotFound, text)
    };
    let id = match lookup(pool, name).await? {
        None if Box::pin(migrate::restore_names(pool)).await? => lookup(pool, name).await?,
        id => id,
    };
    let id = id.ok_or_else(missing)?;
    match migrate::read_header(pool, &id).await {
        Err(error) if error.code == ErrorCode::NotFound => {
            remove(pool, name, &id).await?;
            Err(missing())
        }
        result => result.map(|header| (id, header)),
    }
}

/// Enters a name: `AlreadyExists` if another image has it.
pub(super) async fn insert(pool: &Pool, name: &str, id: &str) -> Result<()> {
    change(pool, &[key(name)], async |found| match id_in(&found[0]) {
        Some(other) if other == id => Ok(None),
        found => {
            must_be_free(pool, name, found.as_deref()).await?;
            Ok(Some(set(name, id)))
        }
    })
    .await
}

/// `AlreadyExists` if there is an image of that name; an id without a header is none.
pub(super) async fn must_be_free(pool: &Pool, name: &str, found: Option<&str>) -> Result<()> {
    let Some(other) = found else { return Ok(()) };
    match migrate::exists(pool, other).await? {
        false => Ok(()),
        true => {
            let text = format!("image '{name}' already exists in pool '{}'", pool.path());
            Err(OpError::new(ErrorCode::AlreadyExists, text))
        }
    }
}

/// Takes a name out, if it still stands for that id.
pub(super) async fn remove(pool: &Pool, name: &str, id: &str) -> Result<()> {
    change(pool, &[key(name)], async |found| match id_in(&found[0]) {
        Some(found) if found == id => Ok(Some(ObjectRequest::new().omap_remove([key(name)]))),
        _ => Ok(None),
    })
    .await
}

/// Gives an image another name, in one step: it never has two, nor none.
pub(super) async fn rename(pool: &Pool, from: &str, to: &str, id: &str) -> Result<()> {
    change(pool, &[key(from), key(to)], async |found| {
        let (now, target) = (id_in(&found[0]), id_in(&found[1]));
        match now {
            Some(now) if now == id => {}
            // Done by an attempt whose answer was lost.
            _ if target.as_deref() == Some(id) => return Ok(None),
            _ => {
                let text = format!("there is no image '{from}' in pool '{}' any more", pool.path());
                return Err(OpError::new(ErrorCode::NotFound, text));
            }
        }
        must_be_free(pool, to, target.as_deref()).await?;
        Ok(Some(set(to, id).omap_remove([key(from)])))
    })
    .await
}

pub(super) fn set(name: &str, id: &str) -> ObjectRequest {
    ObjectRequest::new().omap_set([(key(name), Bytes::copy_from_slice(id.as_bytes()))])
}

/// Changes entries under the directory's version, as `decide` says of what it finds under `keys`.
pub(super) async fn change(
    pool: &Pool,
    keys: &[String],
    decide: impl AsyncFn(Vec<Option<Bytes>>) -> Result<Option<ObjectRequest>>,
) -> Result<()> {
    change_in(pool, DIRECTORY, keys, decide).await
}

/// Like [`change`], in the omap of any object.
pub(super) async fn change_in(
    pool: &Pool,
    name: &str,
    keys: &[String],
    decide: impl AsyncFn(Vec<Option<Bytes>>) -> Result<Option<ObjectRequest>>,
) -> Result<()> {
    let object = pool.object(name);
    for attempt in 0..UPDATE_ATTEMPTS {
        super::backoff::before_attempt(pool.cluster(), attempt).await;
        let (found, guard) = match object.run(ObjectRequest::new().omap_get(keys)).await {
            Ok(response) => {
                let pairs = response.pairs(0)?.0;
                let entry = |key: &String| pairs.iter().find(|(of, _)| of == key.as_bytes());
                let entries = keys.iter().map(|key| entry(key).map(|(_, entry)| entry.clone()));
                (entries.collect(), ObjectRequest::new().assert_version(response.version()))
            }
            Err(error) if error.code == ErrorCode::NotFound => {
                let mut create = ObjectRequest::new().create(true);
                // A namespace is removed only while its directory is empty.
                if name == DIRECTORY && pool.namespace().is_empty() {
                    create = create.omap_set([(FORMAT_KEY, "1")]);
                }
                (vec![None; keys.len()], create)
            }
            Err(error) => return Err(error),
        };
        let Some(request) = decide(found).await? else { return Ok(()) };
        let mut guarded = guard;
        guarded.ops.extend(request.ops);
        match object.run(guarded).await {
            Err(error) if matches!(error.code, ErrorCode::Canceled | ErrorCode::AlreadyExists) => {
                continue;
            }
            result => return result.map(drop),
        }
    }
    let text = format!(
        "the image directory of pool '{}' is being changed concurrently: try again",
        pool.path()
    );
    Err(OpError::new(ErrorCode::Busy, text))
}
