//! Removing a bucket. It may go only if it is empty, and nobody may put anything into it after that
//! was found out:
//!
//! ```text
//!   live --> removing --> each range closes, if it is empty --> gone
//!     ^                       | one is not
//!     +-----------------------+ and all open again
//! ```
//!
//! Each arrow changes the name's record. Its order is the number of the decision: a range obeys
//! only the latest that it heard of. Whoever meets a closed range, or finds a record like that,
//! carries out what was decided; so it does not matter who dies.

use crate::buckets::ATTEMPTS_MAX;
use crate::records::BucketRecord;
use crate::{Bucket, Error, Result, Store};
use nacre_index::{CloseRange, List, Listing, Reason};

impl Bucket {
    /// Removes this bucket as S3 does: where it has no objects, its uploads are aborted first.
    pub async fn remove_with_uploads(&self) -> Result<()> {
        let list = |listing: Listing, max| List { listing: listing as i32, max, ..List::default() };
        for _ in 0..ATTEMPTS_MAX {
            let uploads = self.list(list(Listing::Uploads, 1000)).await?.items;
            if uploads.is_empty() || !self.list(list(Listing::Versions, 1)).await?.items.is_empty()
            {
                break;
            }
            for upload in uploads {
                match self.abort_upload(&upload.name, &upload.upload).await {
                    Err(error) if error.is(Reason::NoUpload) => {}
                    result => result?,
                }
            }
        }
        self.remove().await
    }

    /// Removes this bucket if it is empty: never another that has its name by now.
    pub async fn remove(&self) -> Result<()> {
        let (name, names) = (&self.name, &self.store.shared.names);
        for _ in 0..ATTEMPTS_MAX {
            let Some((record, seen)) = names.get(name).await? else { break };
            if record.id != self.record.id {
                break;
            }
            let removing = BucketRecord { removing: true, ..record.clone() };
            let seen = match record.removing {
                true => Some(seen),
                false => names.put(name, &removing, Some(seen)).await?,
            };
            let Some(seen) = seen else { continue };
            match self.store.decide_removal(name, removing, seen).await? {
                Some(true) => return Ok(()),
                Some(false) => return Err(Error::BucketNotEmpty(name.clone())),
                None => {}
            }
        }
        Err(Error::NoBucket(name.clone()))
    }
}

impl Store {
    /// Removes the bucket that has this name now, if it is empty.
    pub async fn remove_bucket(&self, name: &str) -> Result<()> {
        self.bucket(name).await?.remove().await
    }

    /// Finds out whether a bucket that somebody wants to remove is empty: then it is gone, and else
    /// live again. `None`: somebody else was faster.
    pub(crate) async fn decide_removal(
        &self,
        name: &str,
        record: BucketRecord,
        seen: u64,
    ) -> Result<Option<bool>> {
        let is_empty = match self.close(&record, seen).await {
            Err(error) if error.is(Reason::Overtaken) => return Ok(None),
            result => result?,
        };
        let decided = if is_empty {
            let mut remains = record.remains.clone();
            remains.push(record.id.clone());
            BucketRecord { remains, created_ms: record.created_ms, ..BucketRecord::default() }
        } else {
            BucketRecord { removing: false, ..record.clone() }
        };
        let Some(order) = self.shared.names.put(name, &decided, Some(seen)).await? else {
            return Ok(None);
        };
        if !is_empty {
            self.reopen(&record, order).await?;
        }
        Ok(Some(is_empty))
    }

    /// Closes all ranges of a bucket. `false` as soon as one is not empty.
    async fn close(&self, record: &BucketRecord, decision: u64) -> Result<bool> {
        let (tree, mut range, mut attempts) = (self.bucket_tree(&record.id), 0, 0);
        loop {
            match tree.call(range, CloseRange { reopen: false, decision }).await {
                // A closed range has its neighbour for good.
                Ok(_) => match tree.header(range).await?.next {
                    0 => return Ok(true),
                    next => range = next,
                },
                Err(error) if error.is(Reason::NotEmpty) => return Ok(false),
                Err(error) if error.is(Reason::NotNow) && attempts < ATTEMPTS_MAX => {
                    attempts += 1;
                    let header = tree.header(range).await?;
                    tree.settle(range, &header).await?;
                }
                // The walk has removed it: somebody else came to the end.
                Err(error) if error.is(Reason::NoRange) => {
                    return Err(nacre_index::Refused::from(Reason::Overtaken).into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn reopen(&self, record: &BucketRecord, decision: u64) -> Result<()> {
        let (tree, mut range) = (self.bucket_tree(&record.id), 0);
        loop {
            match tree.call(range, CloseRange { reopen: true, decision }).await {
                Err(error) if error.is(Reason::Overtaken) || error.is(Reason::NoRange) => {
                    return Ok(());
                }
                result => result?,
            };
            match tree.header(range).await?.next {
                0 => return Ok(()),
                next => range = next,
            }
        }
    }

    /// For whoever met a closed range: returns once the bucket is open again, or says that it is
    /// gone.
    pub(crate) async fn reopened(&self, name: &str, id: &[u8]) -> Result<()> {
        let gone = || Error::NoBucket(name.into());
        let (record, seen) = self.shared.names.get(name).await?.ok_or_else(gone)?;
        if *id != record.id[..] {
            return Err(gone());
        }
        if !record.removing {
            return self.reopen(&record, seen).await;
        }
        match self.decide_removal(name, record, seen).await? {
            Some(true) => Err(gone()),
            _ => Ok(()),
        }
    }
}
