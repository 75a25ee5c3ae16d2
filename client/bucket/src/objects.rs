//! Objects of a bucket: put, read, listed, deleted. Each change is one call on the range that has
//! the key.

use crate::buckets::ATTEMPTS_MAX;
use crate::records::BucketRecord;
use crate::tree::Tree;
use crate::{Error, Page, Result, Store};
use bytes::Bytes;
use nacre_index::{
    Amend, Delete, Deletion, Get, Got, List, Put, Reason, Request, Stored, TARGETS_MAX, Target,
};

/// A bucket as it was when it was looked up. Cheap to clone.
#[derive(Clone)]
pub struct Bucket {
    pub(crate) store: Store,
    pub name: String,
    pub record: BucketRecord,
    pub(crate) tree: Tree,
}

/// What became of one key that was to be deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deleted {
    pub outcome: Deletion,
    /// Of the marker that was made or removed, else 0.
    pub order: u64,
}

impl Bucket {
    pub(crate) fn new(store: Store, name: &str, record: BucketRecord) -> Bucket {
        let tree = store.bucket_tree(&record.id);
        Bucket { store, name: name.into(), record, tree }
    }

    /// Where the bucket is.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The same bucket with its settings as they are now.
    pub async fn reread(&self) -> Result<Bucket> {
        let current = self.store.bucket(&self.name).await?;
        match current.record.id == self.record.id {
            true => Ok(current),
            false => Err(Error::NoBucket(self.name.clone())),
        }
    }

    /// Asks the range of a key. A range that was closed to remove the bucket opens again if the
    /// bucket stays.
    pub(crate) async fn ask<R: Request + Clone>(
        &self,
        key: &[u8],
        request: R,
    ) -> Result<R::Answer> {
        self.persist(async || self.tree.ask(key, request.clone()).await).await
    }

    pub(crate) async fn persist<T>(&self, ask: impl AsyncFn() -> Result<T>) -> Result<T> {
        for _ in 0..ATTEMPTS_MAX {
            match ask().await {
                Err(error) if error.is(Reason::Closed) => {
                    Box::pin(self.store.reopened(&self.name, &self.record.id)).await?;
                }
                Err(error) if error.is(Reason::NoRange) => {
                    return Err(Error::NoBucket(self.name.clone()));
                }
                result => return result,
            }
        }
        Err(Error::busy(&format!("bucket '{}'", self.name)))
    }

    /// What is known of an object, and its bytes if they are few. Else [`Bucket::content`] has
    /// them.
    pub async fn get(&self, get: Get) -> Result<Got> {
        self.ask(&get.key.clone(), get).await
    }

    /// Puts an object whose content is in the call, or in a blob that was written before. The
    /// bucket says whether versions are kept.
    pub async fn put(&self, put: Put) -> Result<Stored> {
        let put = Put { versioning: self.record.versioning, ..put };
        self.persist(async || self.put_within_quota(&self.tree, put.clone()).await).await
    }

    /// Deletes keys or versions, and answers for each what became of it.
    pub async fn delete(&self, delete: Delete) -> Result<Vec<Deleted>> {
        let targets = &delete.targets;
        let mut left: Vec<usize> = (0..targets.len()).collect();
        // Those of one range go with one call.
        left.sort_by(|a, b| targets[*a].key.cmp(&targets[*b].key));
        let mut results = vec![Deleted { outcome: Deletion::NotFound, order: 0 }; targets.len()];
        while let Some(first) = left.first() {
            let key = targets[*first].key.clone();
            let batch: Vec<usize> = left.iter().take(TARGETS_MAX).copied().collect();
            let call = Delete {
                targets: batch.iter().map(|at| targets[*at].clone()).collect(),
                versioning: self.record.versioning,
                ..delete.clone()
            };
            let answer = self.ask(&key, call).await?;
            let mut later = Vec::new();
            for (number, at) in batch.iter().enumerate() {
                let outcome = answer.outcomes.get(number).copied().unwrap_or_default();
                let order = answer.orders.get(number).copied().unwrap_or_default();
                match Deletion::try_from(outcome) {
                    Ok(Deletion::Elsewhere | Deletion::Later) => later.push(*at),
                    Ok(outcome) => results[*at] = Deleted { outcome, order },
                    Err(_) => return Err(Error::busy("an unknown outcome")),
                }
            }
            // The first one was the range's own: each call gets further.
            if later.first() == left.first() {
                return Err(Error::busy(&format!("bucket '{}'", self.name)));
            }
            left.splice(..batch.len(), later);
        }
        Ok(results)
    }

    /// Deletes one key, or one version of it.
    pub async fn delete_one(&self, target: Target, delete: Delete) -> Result<Deleted> {
        let deleted = self.delete(Delete { targets: vec![target], ..delete }).await?;
        deleted.first().copied().ok_or_else(|| Error::busy("a deletion"))
    }

    /// One page of a listing of the bucket, in the order of its keys, across its ranges.
    pub async fn list(&self, list: List) -> Result<Page> {
        self.persist(async || self.tree.list(list.clone()).await).await
    }

    /// Splits the range that has a key. Ranges that grow do so by themselves.
    pub async fn split_at(&self, key: &Bytes) -> Result<()> {
        self.persist(async || self.tree.split_at(key).await).await
    }

    /// Changes tags or lock of a version.
    pub async fn amend(&self, amend: Amend) -> Result<Stored> {
        self.ask(&amend.key.clone(), amend).await
    }

    /// Like [`Bucket::amend`], if the version still has this `extra`. It needs level 3.
    pub async fn amend_if(&self, amend: Amend, extra: Bytes) -> Result<Stored> {
        self.ask(&amend.key.clone(), nacre_index::AmendIfExtra::new(amend, extra)).await
    }

    /// The object group by which the OSDs know this bucket, for QoS.
    pub fn group(&self) -> &str {
        self.tree.name()
    }

    /// The newest version of a key, if it is an object.
    pub async fn head(&self, key: &Bytes) -> Result<Option<Got>> {
        let get = Get { key: key.clone(), head: true, ..Get::default() };
        match self.get(get).await {
            Err(error) if error.is(Reason::NotFound) => Ok(None),
            result => result.map(|got| Some(got).filter(|got| !got.version.marker)),
        }
    }
}
