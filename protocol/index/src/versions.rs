//! Where the versions of one key lie, and how they change places.
//!
//! ```text
//!   o KEY           the newest version, if it is an object
//!   v KEY ~ORDER    all others, newest first; delete markers always
//!   n KEY           the order of the null version, if that one is in v
//!   d KEY ORDER     the bytes of a small object: they stay where they are
//! ```
//!
//! All of it changes in one transaction, so nothing ever points to what is not there (s3 B2).

use crate::call::NULL;
use crate::header::Counters;
use crate::keys::{self, Kind};
use crate::lock;
use crate::record::{Blob, Garbage, Version};
use crate::table::{Result, Stop, Table, decode};
use bytes::Bytes;

impl Table<'_> {
    /// The newest version, if it is an object.
    pub fn object(&self, key: &[u8]) -> Result<Option<Version>> {
        self.read(&keys::row(Kind::Object, key))
    }

    /// The newest version of `v`.
    fn first_of_others(&self, key: &[u8]) -> Result<Option<Version>> {
        if self.header.counters.versions == 0 {
            return Ok(None);
        }
        let first = self.first(&keys::row(Kind::Version, key))?;
        first.map(|row| decode(&row.key, &row.value)).transpose()
    }

    /// The newest version: an object or a marker.
    pub fn newest(&self, key: &[u8]) -> Result<Option<Version>> {
        match self.object(key)? {
            Some(version) => Ok(Some(version)),
            None => self.first_of_others(key),
        }
    }

    /// A version by its order or as [`NULL`]; the newest one for `None`.
    pub fn version(&self, key: &[u8], which: Option<u64>) -> Result<Option<Version>> {
        let Some(which) = which else { return self.newest(key) };
        let newest = self.object(key)?;
        let is_it = |version: &Version| version.order == which || which == NULL && version.null;
        if newest.as_ref().is_some_and(is_it) {
            return Ok(newest);
        }
        if self.header.counters.versions == 0 {
            return Ok(None);
        }
        let order = if which == NULL { self.null_order(key)? } else { Some(which) };
        order.map_or(Ok(None), |order| self.read(&keys::version(key, order)))
    }

    /// Of the null version, where it is in `v`.
    fn null_order(&self, key: &[u8]) -> Result<Option<u64>> {
        let row = self.get(&keys::row(Kind::Null, key))?;
        Ok(row.and_then(|order| Some(u64::from_be_bytes(order[..].try_into().ok()?))))
    }

    /// Where a version lies.
    pub fn place(&self, key: &[u8], version: &Version) -> Result<Vec<u8>> {
        let newest = !version.marker
            && self.object(key)?.is_some_and(|newest| newest.order == version.order);
        Ok(if newest { keys::row(Kind::Object, key) } else { keys::version(key, version.order) })
    }

    /// Puts a version over all others. Refuses if it is a null version and the one there is may not
    /// be removed.
    pub fn push(&mut self, key: &[u8], version: &Version) -> Result<()> {
        if version.null
            && let Some(old) = self.version(key, Some(NULL))?
        {
            lock::may_remove(&old, self.now_ms, false)?;
            self.erase(key, &old)?;
        }
        if let Some(newest) = self.object(key)? {
            self.remove(keys::row(Kind::Object, key))?;
            self.shelve(key, Version { recent: Vec::new(), ..newest })?;
        }
        if version.marker {
            self.shelve(key, version.clone())
        } else {
            self.set(keys::row(Kind::Object, key), version)
        }
    }

    /// Like `push`, for a version that may be older than others.
    pub fn insert(&mut self, key: &[u8], version: &Version) -> Result<()> {
        if version.null
            && let Some(old) = self.version(key, Some(NULL))?
        {
            lock::may_remove(&old, self.now_ms, false)?;
            self.take_out(key, &[old])?;
        }
        self.header.last_order = self.header.last_order.max(version.order);
        match self.newest(key)?.is_some_and(|newest| newest.order > version.order) {
            true => self.shelve(key, version.clone()),
            false => self.push(key, version),
        }
    }

    /// Puts a version into `v`.
    fn shelve(&mut self, key: &[u8], version: Version) -> Result<()> {
        if version.null {
            let order = version.order.to_be_bytes().to_vec();
            self.set_bytes(keys::row(Kind::Null, key), order.into())?;
        }
        self.set(keys::version(key, version.order), &version)
    }

    /// Removes a version and what it consists of. Another one may have to take its place.
    fn erase(&mut self, key: &[u8], version: &Version) -> Result<()> {
        let place = self.place(key, version)?;
        if version.null && place[0] == Kind::Version as u8 {
            self.remove(keys::row(Kind::Null, key))?;
        }
        self.remove(place)?;
        self.unlog(key, version.order)?;
        if let Some(blob) = &version.blob {
            return self.discard(blob.clone(), false);
        }
        if version.small_bytes > 0 {
            let row = keys::data(key, version.order);
            let bytes = (row.len() + version.small_bytes as usize) as u64;
            self.remove_known(row, Counters { rows: 1, bytes, ..Counters::default() });
        }
        Ok(())
    }

    /// Removes versions of a key. The newest of those that stay takes the first place.
    pub fn take_out(&mut self, key: &[u8], versions: &[Version]) -> Result<()> {
        for version in versions {
            self.erase(key, version)?;
        }
        if self.object(key)?.is_some() {
            return Ok(());
        }
        let next = self.first_of_others(key)?;
        if let Some(next) = next.filter(|next| !next.marker) {
            self.remove(keys::version(key, next.order))?;
            if next.null {
                self.remove(keys::row(Kind::Null, key))?;
            }
            self.set(keys::row(Kind::Object, key), &next)?;
        }
        Ok(())
    }

    /// Nothing names a blob any more: it is to be deleted. `rest`: of an upload, only what its
    /// completed object does not consist of.
    pub fn discard(&mut self, blob: Blob, rest: bool) -> Result<()> {
        let row = keys::garbage(&blob.id, blob.reference, rest);
        self.set(row, &Garbage { blob, since_ms: self.now_ms, rest })
    }

    /// The bytes of a small object.
    pub fn small_bytes(&self, key: &[u8], version: &Version) -> Result<Bytes> {
        if version.small_bytes == 0 || version.blob.is_some() {
            return Ok(Bytes::new());
        }
        let row = keys::data(key, version.order);
        let bytes = self.get(&row)?.filter(|bytes| bytes.len() == version.small_bytes as usize);
        bytes.ok_or_else(|| {
            let what = format!("the bytes of row '{}' are not there", row.escape_ascii());
            Stop::Damaged(what)
        })
    }
}
