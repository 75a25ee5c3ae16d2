//! Making buckets, and their settings. A name's record is what makes a bucket be there: its tree is
//! made before, and the record says that, too. Each creation has a new tree, so a name that is used
//! anew never meets what an old one left.

use crate::id::fresh;
use crate::records::BucketRecord;
use crate::writer::KEEP;
use crate::{Bucket, Error, Result, SMALL_BYTES, Store};
use nacre_client::{ErrorCode, OpError};
use nacre_index::{Reason, Refused, Versioning};
use prost::Message as _;

/// How often a record may change under our hands.
pub(crate) const ATTEMPTS_MAX: usize = 100;
/// Buckets of one name that are gone but not yet cleared away.
const REMAINS_MAX: usize = 64;

impl Store {
    /// Makes a bucket. `BucketExists` says whose it is if there is one.
    pub async fn create_bucket(&self, name: &str, owner: &str) -> Result<Bucket> {
        let first = BucketRecord { owner: owner.into(), ..BucketRecord::default() };
        self.create_bucket_with(name, first).await
    }

    /// The same, with an owner and settings from the start.
    pub async fn create_bucket_with(&self, name: &str, first: BucketRecord) -> Result<Bucket> {
        for _ in 0..ATTEMPTS_MAX {
            let before = self.shared.names.get(name).await?;
            let (record, seen) = match before {
                Some((record, seen)) if record.removing => {
                    self.decide_removal(name, record, seen).await?;
                    continue;
                }
                Some((record, _)) if !record.id.is_empty() => {
                    return Err(Error::BucketExists { name: name.into(), owner: record.owner });
                }
                Some((record, seen)) => (record, Some(seen)),
                None => (BucketRecord::default(), None),
            };
            if record.remains.len() >= REMAINS_MAX {
                let why = format!(
                    "deleted buckets called '{name}' still have data or events: try again later"
                );
                return Err(OpError::new(ErrorCode::Busy, why).into());
            }
            // Whoever comes next goes on with the same tree, and the walk finds it if nobody does.
            let created_ms = self.pool().cluster().wall_ms();
            let (id, seen) = match seen.filter(|_| !record.making.is_empty()) {
                Some(seen) => (record.making.clone(), seen),
                None => {
                    let making = fresh(self.pool().cluster());
                    let record =
                        BucketRecord { making: making.clone(), created_ms, ..record.clone() };
                    match self.shared.names.put(name, &record, seen).await? {
                        Some(seen) => (making, seen),
                        None => continue,
                    }
                }
            };
            self.bucket_tree(&id).create(false).await?;
            let record = BucketRecord { created_ms, id, remains: record.remains, ..first.clone() };
            if self.shared.names.put(name, &record, Some(seen)).await?.is_some() {
                return Ok(Bucket::new(self.clone(), name, record));
            }
        }
        Err(Error::busy(&format!("bucket '{name}'")))
    }

    /// The record of a name, where the tree of a bucket that nobody finished making counts as what
    /// is left of one.
    pub(crate) async fn given_up(
        &self,
        name: &str,
        record: BucketRecord,
        seen: u64,
    ) -> Result<(BucketRecord, u64)> {
        let age = self.pool().cluster().wall_ms().saturating_sub(record.created_ms);
        if record.making.is_empty() || age < KEEP.as_millis() as u64 {
            return Ok((record, seen));
        }
        let mut given_up = record.clone();
        given_up.remains.push(std::mem::take(&mut given_up.making));
        Ok(match self.shared.names.put(name, &given_up, Some(seen)).await? {
            Some(seen) => (given_up, seen),
            None => (record, seen),
        })
    }
}

impl Bucket {
    /// Changes the bucket's settings. `edit` sees what they are now, perhaps several times, and
    /// answers `false` to leave them: then that is the answer.
    pub async fn change(&self, edit: impl Fn(&mut BucketRecord) -> bool) -> Result<bool> {
        let names = &self.store.shared.names;
        for _ in 0..ATTEMPTS_MAX {
            let Some((mut record, seen)) = names.get(&self.name).await? else { break };
            if record.id != self.record.id {
                break;
            }
            // A request that the former owner was allowed must not outlast the change of owner.
            if record.heir(&self.record.owner) != self.record.owner {
                return Err(Error::busy(&format!("bucket '{}'", self.name)));
            }
            if !edit(&mut record) {
                return Ok(false);
            }
            if record.encoded_len() as u64 > SMALL_BYTES {
                return Err(Refused::from(Reason::TooLarge).into());
            }
            if names.put(&self.name, &record, Some(seen)).await?.is_some() {
                return Ok(true);
            }
        }
        Err(Error::NoBucket(self.name.clone()))
    }

    /// Whether versions are kept from now on. A bucket that kept some once can only be suspended.
    pub async fn set_versioning(&self, versioning: Versioning) -> Result<()> {
        let edit = |record: &mut BucketRecord| {
            record.versioning = versioning as i32;
            true
        };
        self.change(edit).await.map(drop)
    }
}
