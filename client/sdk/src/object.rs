//! Objects: data, extended attributes and the omap.

use crate::client::BODY_BYTES_MAX;
use crate::error::check_size;
use crate::{Error, ErrorKind, Pool, Result};
use bytes::{Bytes, BytesMut};
use nacre_client::{ErrorCode, ObjectRequest};
use nacre_wire::transaction::DATA_BYTES_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// What a reply of unknown size counts as in the connection's budget.
const UNKNOWN_BYTES: usize = 1 << 20;
/// The most that the encoding adds to a key or a pair.
const ENTRY_OVERHEAD_BYTES: usize = 16;
/// How often a read of several requests starts again because the object changed.
const READ_ATTEMPTS: usize = 8;

/// An object: up to 128 MiB of data, extended attributes, and a sorted key-value map (the omap).
///
/// Each change is atomic, and durable when its call returns. One call transfers at most 24 MiB,
/// except [`read`](Object::read). Calls that write create the object.
///
/// ```no_run
/// # async fn example(pool: nacre_sdk::Pool) -> nacre_sdk::Result<()> {
/// let object = pool.object("report");
/// object.write("draft").await?;
/// object.set_xattr("author", "ada").await?;
/// object.omap_set([("page.1", "Summary"), ("page.2", "Results")]).await?;
/// assert_eq!(object.stat().await?.size, 5);
/// object.remove().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Object {
    pool: Pool,
    name: Arc<str>,
}

/// The result of [`Object::stat`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ObjectStat {
    /// The length of the data in bytes.
    pub size: u64,
    /// The time of the last change.
    pub modified: SystemTime,
}

/// The result of [`Object::omap_list`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OmapPage {
    /// Keys and values, sorted by key.
    pub entries: Vec<(Bytes, Bytes)>,
    /// Whether more entries follow the last one.
    pub more: bool,
}

impl Object {
    pub(crate) fn new(pool: Pool, name: &str) -> Object {
        Object { pool, name: name.into() }
    }

    async fn call<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl AsyncFnOnce(nacre_client::Object) -> nacre_client::Result<T> + Send + 'static,
    ) -> Result<T> {
        let name = self.name.clone();
        self.pool.call(bytes, async move |_, pool| Ok(work(pool.object(&*name)).await?)).await
    }

    /// The object's name within its namespace.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates an empty object. Fails with [`ErrorKind::AlreadyExists`] if there is one.
    pub async fn create_new(&self) -> Result<()> {
        self.call(0, async |object| object.create(true).await).await
    }

    /// Reads all data, as of one moment.
    pub async fn read(&self) -> Result<Bytes> {
        for _ in 0..READ_ATTEMPTS {
            if let Some(data) = self.call(UNKNOWN_BYTES, read_one_version).await? {
                return Ok(data);
            }
        }
        let text = format!("object '{}' keeps changing while it is read", self.name);
        Err(Error::new(ErrorKind::Conflict, text))
    }

    /// Reads `length` bytes at `offset`, or fewer if the object ends before.
    pub async fn read_at(&self, offset: u64, length: usize) -> Result<Bytes> {
        check_size("a read", length, DATA_BYTES_MAX)?;
        self.call(length, async move |object| object.read(offset, length as u64).await).await
    }

    /// Replaces all data.
    pub async fn write(&self, data: impl Into<Bytes>) -> Result<()> {
        let data = payload(data)?;
        self.call(data.len(), async move |object| object.write_full(data).await).await
    }

    /// Writes at `offset`. A gap before it reads as zeroes.
    pub async fn write_at(&self, offset: u64, data: impl Into<Bytes>) -> Result<()> {
        let data = payload(data)?;
        check_offset(offset)?;
        self.call(data.len(), async move |object| object.write(offset, data).await).await
    }

    /// Writes at the end.
    pub async fn append(&self, data: impl Into<Bytes>) -> Result<()> {
        let data = payload(data)?;
        self.call(data.len(), async move |object| object.append(data).await).await
    }

    /// Writes `new` at `offset` if `expected` is there. Otherwise fails with
    /// [`ErrorKind::Conflict`]. Bytes past the end, or of an absent object, count as zeroes.
    pub async fn compare_and_write(
        &self,
        offset: u64,
        expected: impl Into<Bytes>,
        new: impl Into<Bytes>,
    ) -> Result<()> {
        let (expected, new): (Bytes, Bytes) = (expected.into(), new.into());
        let bytes = expected.len() + new.len();
        check_size("a comparison and write", bytes, DATA_BYTES_MAX)?;
        check_offset(offset)?;
        self.call(bytes, async move |object| object.compare_and_write(offset, expected, new).await)
            .await
    }

    /// Truncates the data, or extends it with zeroes. This does not create the object.
    pub async fn truncate(&self, size: u64) -> Result<()> {
        self.call(0, async move |object| object.truncate(size).await).await
    }

    /// Returns the size and the time of the last change.
    pub async fn stat(&self) -> Result<ObjectStat> {
        let stat = self.call(0, async |object| object.stat().await).await?;
        let modified = SystemTime::UNIX_EPOCH + Duration::from_millis(stat.modified_ms);
        Ok(ObjectStat { size: stat.size, modified })
    }

    /// Removes the object with its attributes and omap.
    pub async fn remove(&self) -> Result<()> {
        self.call(0, async |object| object.remove().await).await
    }

    /// Reads an extended attribute. Fails with [`ErrorKind::NotFound`] if it is not set.
    pub async fn xattr(&self, name: impl AsRef<[u8]>) -> Result<Bytes> {
        let name = key(name)?;
        self.call(0, async move |object| object.get_xattr(name).await).await
    }

    /// Reads all extended attributes.
    pub async fn xattrs(&self) -> Result<BTreeMap<Bytes, Bytes>> {
        let pairs = self.call(0, async |object| object.xattrs().await).await?;
        Ok(pairs.into_iter().collect())
    }

    /// Sets an extended attribute of up to 64 KiB.
    pub async fn set_xattr(&self, name: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Result<()> {
        let (name, value): (Bytes, Bytes) = (key(name)?, value.into());
        check_size("an attribute", value.len(), nacre_wire::op::XATTR_BYTES_MAX)?;
        self.call(0, async move |object| object.set_xattr(name, value).await).await
    }

    /// Removes an extended attribute, if it is set.
    pub async fn remove_xattr(&self, name: impl AsRef<[u8]>) -> Result<()> {
        let name = key(name)?;
        self.call(0, async move |object| object.remove_xattr(name).await).await
    }

    /// Reads the value of an omap key, or `None` if the object has no such key.
    pub async fn omap_get(&self, name: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let name = key(name)?;
        let mut pairs = self.call(0, async move |object| object.omap_get([name]).await).await?;
        Ok(pairs.pop().map(|(_, value)| value))
    }

    /// Reads one page of the omap entries whose keys start with `prefix` and sort after `after`.
    /// Pass an empty `after` for the first page, and then the last key that was returned.
    pub async fn omap_list(
        &self,
        prefix: impl AsRef<[u8]>,
        after: impl AsRef<[u8]>,
    ) -> Result<OmapPage> {
        let (prefix, after) = (key(prefix)?, key(after)?);
        let page =
            async move |object: nacre_client::Object| object.omap_page(after, prefix, 0).await;
        let (entries, more) = self.call(UNKNOWN_BYTES, page).await?;
        Ok(OmapPage { entries, more })
    }

    /// Sets omap entries: up to 8 MiB in all, with keys of up to 4 KiB and values of up to 1 MiB.
    pub async fn omap_set<K: AsRef<[u8]>, V: Into<Bytes>>(
        &self,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Result<()> {
        let entries = entries.into_iter().map(|(name, value)| Ok((key(name)?, value.into())));
        let entries: Vec<(Bytes, Bytes)> = entries.collect::<Result<_>>()?;
        let bytes = omap_bytes(entries.iter().map(|(name, value)| name.len() + value.len()))?;
        self.call(bytes, async move |object| object.omap_set(entries).await).await
    }

    /// Removes omap keys. Keys that do not exist are ignored.
    pub async fn omap_remove<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<()> {
        let keys: Vec<Bytes> = keys.into_iter().map(key).collect::<Result<_>>()?;
        let bytes = omap_bytes(keys.iter().map(Bytes::len))?;
        self.call(bytes, async move |object| object.omap_remove(keys).await).await
    }
}

fn payload(data: impl Into<Bytes>) -> Result<Bytes> {
    let data = data.into();
    check_size("a write", data.len(), DATA_BYTES_MAX).map(|()| data)
}

fn key(name: impl AsRef<[u8]>) -> Result<Bytes> {
    check_size("a key", name.as_ref().len(), nacre_wire::op::KEY_BYTES_MAX)?;
    Ok(Bytes::copy_from_slice(name.as_ref()))
}

fn check_offset(offset: u64) -> Result<()> {
    let size_max = nacre_wire::transaction::OBJECT_BYTES_MAX;
    if offset <= size_max {
        return Ok(());
    }
    let text = format!("cannot write at offset {offset}: an object has at most {size_max} bytes");
    Err(Error::new(ErrorKind::TooLarge, text))
}

fn omap_bytes(entries: impl Iterator<Item = usize>) -> Result<usize> {
    let bytes = entries.map(|bytes| bytes + ENTRY_OVERHEAD_BYTES).sum();
    check_size("an omap change", bytes, BODY_BYTES_MAX).map(|()| bytes)
}

/// Reads a whole object. `None` if it changed between two requests.
async fn read_one_version(object: nacre_client::Object) -> nacre_client::Result<Option<Bytes>> {
    let chunk = DATA_BYTES_MAX as u64;
    let first = object.run(ObjectRequest::new().stat().read(0, chunk)).await?;
    let size = first.stat(0)?.size;
    if size <= chunk {
        return Ok(Some(first.data(1)));
    }
    let mut data = BytesMut::from(first.data(1));
    for offset in (chunk..size).step_by(DATA_BYTES_MAX) {
        let request = ObjectRequest::new().assert_version(first.version()).read(offset, chunk);
        match object.run(request).await {
            Err(error) if error.code == ErrorCode::Canceled => return Ok(None),
            response => data.extend_from_slice(&response?.data(1)),
        }
    }
    Ok(Some(data.freeze()))
}
