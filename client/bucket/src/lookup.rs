//! Reads a bucket's record and one of its objects in one round trip.
//!
//! A cache tells which tree the bucket had last time. The object that is read there counts only if
//! the record turns out to be unchanged. Otherwise a new policy could be applied to an object that
//! was deleted before the policy was set.

use crate::records::Records;
use crate::shared_reads::SharedReads;
use crate::{Bucket, BucketRecord, Error, Result, Store};
use bytes::Bytes;
use futures_util::future::{Either, select};
use nacre_index::{Get, Got, Reason};
use nacre_types::mutant;
use std::cell::RefCell;
use std::collections::HashMap;
use std::pin::pin;

/// The cache is emptied when it has more.
const BUCKETS_MAX: usize = 4096;

/// A bucket's ID, and the version of its record.
type Revision = (Bytes, u64);

pub(crate) struct Lookups {
    reads: SharedReads<BucketRecord>,
    cache: RefCell<HashMap<String, Revision>>,
}

impl Lookups {
    pub fn new(names: Records<BucketRecord>) -> Lookups {
        Lookups { reads: SharedReads::new(names), cache: RefCell::default() }
    }

    async fn read(&self, name: &str, is_batched: bool) -> Result<(BucketRecord, u64)> {
        let read = if is_batched { self.reads.get_batched(name) } else { self.reads.get(name) };
        let found = read.await?.filter(|(record, _)| !record.id.is_empty());
        let mut cache = self.cache.borrow_mut();
        let Some((record, version)) = found else {
            cache.remove(name);
            return Err(Error::NoBucket(name.into()));
        };
        if cache.get(name).is_none_or(|(_, cached)| *cached != version) {
            if cache.len() >= BUCKETS_MAX {
                cache.clear();
            }
            // A copy, which does not keep the reply's buffer allocated.
            cache.insert(name.into(), (Bytes::copy_from_slice(&record.id), version));
        }
        Ok((record, version))
    }
}

impl Store {
    /// A bucket as it is now, and the result of [`Bucket::get`] if that could be read in parallel.
    pub async fn look_up(
        &self,
        name: &str,
        get: Option<Get>,
    ) -> Result<(Bucket, Option<Result<Got>>)> {
        let lookups = &self.shared.lookups;
        let cached = lookups.cache.borrow().get(name).cloned();
        let Some((get, (id, cached_version))) = get.zip(cached) else {
            return Ok((Bucket::new(self.clone(), name, lookups.read(name, false).await?.0), None));
        };
        let (tree, key) = (self.bucket_tree(&id), get.key.clone());
        let (record, object) = (pin!(lookups.read(name, true)), pin!(tree.ask(&key, get)));
        let ((record, version), object) = match select(record, object).await {
            Either::Left((record, object)) => (record?, Either::Left(object)),
            Either::Right((got, record)) => (record.await?, Either::Right(std::future::ready(got))),
        };
        let is_unchanged =
            record.id == id && (version == cached_version || mutant!(PrefetchUnvalidated));
        let got = match is_unchanged {
            true => match object.await {
                // `Bucket::get` finds out whether the bucket is being removed.
                Err(error) if error.is(Reason::Closed) || error.is(Reason::NoRange) => None,
                got => Some(got),
            },
            false => None,
        };
        Ok((Bucket::new(self.clone(), name, record), got))
    }
}
