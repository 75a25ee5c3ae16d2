//! Quotas of accounts and buckets. No put takes usage past a limit, whatever crashes or is delayed.
//!
//! A quota's *ledger* holds an upper bound of the usage: the last count, plus all *grants* since that
//! count began. A gateway takes a grant from the ledger and charges puts to it. Deletes and unused
//! grants return nothing. When the ledger has no room left, the gateway *recounts*:
//!
//! 1. It raises the ledger's epoch. Later grants carry the new one.
//! 2. It counts each range, and raises the range's epoch in the same transaction. The range then
//!    refuses puts of earlier grants, so the count includes all that they will ever add.
//! 3. It writes the count to the ledger.
//!
//! A grant is for one tree, and is taken after that tree was created, so step 2 finds the tree.

mod charge;
mod count;

use crate::records::{Record, Records};
use crate::tree::Tree;
use crate::{Bucket, Error, Result, Store, hex};
use charge::{Grant, Refills};
use nacre_index::{Amount, QuotaEpochs};
use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::rc::Rc;

/// What a quota allows; `None` is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Limits {
    #[prost(uint64, optional, tag = "1")]
    pub bytes: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    pub objects: Option<u64>,
}

impl Limits {
    /// What is left after `used`; `u64::MAX` where there is no limit.
    fn room(self, used: Amount) -> Amount {
        let left =
            |limit: Option<u64>, used| limit.map_or(u64::MAX, |limit| limit.saturating_sub(used));
        Amount { bytes: left(self.bytes, used.bytes), objects: left(self.objects, used.objects) }
    }
}

/// What a quota applies to. An account's covers all buckets that it owns.
#[derive(Clone)]
pub enum QuotaSubject {
    Account(String),
    Bucket(Box<Bucket>),
}

impl QuotaSubject {
    /// The name of its ledger. A bucket that is created again has a new ID, and so no quota.
    fn key(&self) -> String {
        match self {
            QuotaSubject::Account(name) => format!("account/{name}"),
            QuotaSubject::Bucket(bucket) => {
                format!("bucket/{}/{}", bucket.name, hex(&bucket.record.id))
            }
        }
    }

    fn epochs(&self, epoch: u64) -> QuotaEpochs {
        match self {
            QuotaSubject::Account(_) => QuotaEpochs { account: epoch, bucket: 0 },
            QuotaSubject::Bucket(_) => QuotaEpochs { account: 0, bucket: epoch },
        }
    }
}

impl fmt::Display for QuotaSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            QuotaSubject::Account(name) => write!(f, "account '{name}'"),
            QuotaSubject::Bucket(bucket) => write!(f, "bucket '{}'", bucket.name),
        }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Ledger {
    #[prost(message, required, tag = "1")]
    limits: Limits,
    #[prost(uint64, tag = "2")]
    epoch: u64,
    /// The epoch in which the limits were set. Earlier counts do not bound the usage.
    #[prost(uint64, tag = "3")]
    limits_epoch: u64,
    /// The sum of all grants ever, modulo 2^64.
    #[prost(message, required, tag = "4")]
    granted: Amount,
    #[prost(message, required, tag = "5")]
    counted: Amount,
    #[prost(uint64, tag = "6")]
    counted_epoch: u64,
    /// `granted` when that epoch began.
    #[prost(message, required, tag = "7")]
    granted_before_count: Amount,
}

impl Record for Ledger {}

impl Ledger {
    fn is_counted(&self) -> bool {
        self.counted_epoch >= self.limits_epoch
    }

    /// What can still be granted.
    fn room(&self) -> Amount {
        let (all, before) = (self.granted, self.granted_before_count);
        let bytes = all.bytes.wrapping_sub(before.bytes);
        let since = Amount { bytes, objects: all.objects.wrapping_sub(before.objects) };
        self.limits.room(self.counted.plus(since))
    }
}

pub(crate) struct Quotas {
    pub ledgers: Records<Ledger>,
    /// By ledger and tree.
    grants: RefCell<HashMap<(String, String), Grant>>,
    refills: RefCell<HashMap<String, Rc<Refills>>>,
}

impl Quotas {
    pub fn new(tree: Tree) -> Quotas {
        Quotas {
            ledgers: Records::lazy(tree),
            grants: RefCell::default(),
            refills: RefCell::default(),
        }
    }
}

impl Store {
    /// Sets limits, which every gateway enforces once this returns. Usage that is already above
    /// them stays. The caller first raises the pool's client level to 2.
    pub async fn set_quota(&self, subject: &QuotaSubject, limits: Limits) -> Result<()> {
        if let QuotaSubject::Account(name) = subject
            && !self.has_user(name).await?
        {
            return Err(Error::NoUser(name.clone()));
        }
        let set = |ledger: &mut Ledger| {
            ledger.epoch += 1;
            (ledger.limits, ledger.limits_epoch) = (limits, ledger.epoch);
        };
        self.shared.quotas.ledgers.update(&subject.key(), set).await?;
        self.recount(subject).await
    }

    /// The limits of an account or a bucket.
    pub async fn quota(&self, subject: &QuotaSubject) -> Result<Limits> {
        let ledger = self.shared.quotas.ledgers.get(&subject.key()).await?;
        Ok(ledger.map(|(ledger, _)| ledger.limits).unwrap_or_default())
    }

    /// All accounts and buckets that have limits.
    pub async fn quotas(&self) -> Result<Vec<(QuotaSubject, Limits)>> {
        let mut found = Vec::new();
        for listed in self.shared.quotas.ledgers.all().await? {
            if let Some(subject) = self.subject_of(&listed.name).await? {
                let limits = self.quota(&subject).await?;
                found.extend((limits != Limits::default()).then_some((subject, limits)));
            }
        }
        Ok(found)
    }

    /// `None` if the ledger's account or bucket no longer exists.
    async fn subject_of(&self, key: &str) -> Result<Option<QuotaSubject>> {
        let subject = match key.split('/').collect::<Vec<_>>()[..] {
            ["account", name] if self.has_user(name).await? => QuotaSubject::Account(name.into()),
            ["bucket", name, _] => match self.bucket(name).await {
                Err(Error::NoBucket(_)) => return Ok(None),
                result => QuotaSubject::Bucket(Box::new(result?)),
            },
            _ => return Ok(None),
        };
        Ok(Some(subject).filter(|subject| subject.key() == key))
    }

    /// Finishes an interrupted `set_quota`, or removes the ledger of a bucket that is gone. Returns
    /// a description if the quota is 80 % used.
    pub(crate) async fn check_quota(&self, key: &str) -> Result<Option<String>> {
        let ledgers = &self.shared.quotas.ledgers;
        let Some((ledger, seen)) = ledgers.get(key).await? else { return Ok(None) };
        let Some(subject) = self.subject_of(key).await? else {
            // An account can be restored, and its epoch must never start again.
            if key.starts_with("bucket/") {
                ledgers.remove(key, seen).await?;
            }
            return Ok(None);
        };
        if !ledger.is_counted() {
            self.recount(&subject).await?;
        }
        if ledger.limits == Limits::default() {
            return Ok(None);
        }
        let (used, limits) = (self.usage(&subject).await?, ledger.limits);
        let both = [(used.bytes, limits.bytes, "bytes"), (used.objects, limits.objects, "objects")];
        Ok(both.into_iter().find_map(|(used, limit, unit)| {
            let limit = limit.filter(|limit| used >= limit - limit / 5)?;
            Some(format!("{subject} uses {used} of {limit} {unit}"))
        }))
    }

    /// Lets one account write to ranges that have the epochs of another, and counts its usage again.
    pub(crate) async fn overtake_quota(&self, account: &str, former: &str) -> Result<()> {
        let [subject, former] = [account, former].map(|name| QuotaSubject::Account(name.into()));
        let ledgers = &self.shared.quotas.ledgers;
        let epoch = ledgers.get(&former.key()).await?.map_or(0, |(ledger, _)| ledger.epoch);
        ledgers.update(&subject.key(), |ledger| ledger.epoch = ledger.epoch.max(epoch)).await?;
        self.recount(&subject).await
    }

    async fn recount(&self, subject: &QuotaSubject) -> Result<()> {
        let (ledgers, key) = (&self.shared.quotas.ledgers, subject.key());
        let begun = ledgers.update(&key, |ledger| ledger.epoch += 1).await?;
        let counted = self.count(subject, Some(subject.epochs(begun.epoch))).await?;
        let finish = |ledger: &mut Ledger| {
            if ledger.counted_epoch < begun.epoch {
                (ledger.counted, ledger.counted_epoch) = (counted, begun.epoch);
                ledger.granted_before_count = begun.granted;
            }
        };
        ledgers.update(&key, finish).await.map(drop)
    }
}
