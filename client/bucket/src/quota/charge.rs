//! Charging puts to the grants that this process holds.

use super::{Ledger, QuotaSubject};
use crate::buckets::ATTEMPTS_MAX;
use crate::tree::Tree;
use crate::{Bucket, Error, Result, Store};
use futures_util::lock::Mutex;
use nacre_index::{Amount, ChargedPut, Get, NULL, Put, QuotaEpochs, Reason, Stored, Versioning};
use nacre_types::Instant;
use std::cell::Cell;
use std::rc::Rc;

/// More grants are dropped. The next recount returns what was left of them.
const GRANTS_MAX: usize = 16_384;
/// A grant is what one put needs, plus this fraction of the remaining room.
const SPARE_DIVISOR: u64 = 100;

#[derive(Clone, Copy)]
pub(super) struct Grant {
    epoch: u64,
    left: Amount,
}

/// Serializes this process's work on one ledger.
#[derive(Default)]
pub(super) struct Refills {
    turn: Mutex<()>,
    recounts_begun: Cell<u64>,
    /// The number of the last recount that finished.
    recounted: Cell<u64>,
    /// Recounts take at most half of the time, however often a client runs into its quota.
    next_recount: Cell<Option<Instant>>,
}

impl Store {
    /// Takes `need` from this process's grant for a tree, and returns the grant's epoch.
    fn spend(&self, key: &(String, String), need: Amount) -> Option<u64> {
        let mut grants = self.shared.quotas.grants.borrow_mut();
        let grant = grants.get_mut(key).filter(|grant| grant.left.covers(need))?;
        grant.left = grant.left.minus(need);
        Some(grant.epoch)
    }

    fn add_grant(&self, key: &(String, String), new: Grant) {
        let mut grants = self.shared.quotas.grants.borrow_mut();
        if grants.len() >= GRANTS_MAX {
            grants.clear();
        }
        let empty = Grant { left: Amount::default(), ..new };
        let grant = grants.entry(key.clone()).or_insert(empty);
        if grant.epoch < new.epoch {
            *grant = new;
        } else if grant.epoch == new.epoch {
            grant.left = grant.left.plus(new.left);
        }
    }

    /// Drops the grant for a tree if a recount has cancelled it. Dropping a valid one would waste
    /// its room, and so bring on the next recount.
    async fn drop_cancelled_grant(&self, subject: &QuotaSubject, tree: &Tree) -> Result<()> {
        let (quotas, key) = (&self.shared.quotas, (subject.key(), tree.name().to_string()));
        let epoch = quotas.ledgers.get(&key.0).await?.map_or(0, |(ledger, _)| ledger.epoch);
        let mut grants = quotas.grants.borrow_mut();
        if grants.get(&key).is_some_and(|grant| grant.epoch < epoch) {
            grants.remove(&key);
        }
        Ok(())
    }

    fn refills(&self, ledger: &str) -> Rc<Refills> {
        let mut all = self.shared.quotas.refills.borrow_mut();
        if all.len() >= GRANTS_MAX {
            all.retain(|_, refills| Rc::strong_count(refills) > 1);
        }
        all.entry(ledger.into()).or_default().clone()
    }

    /// Charges `need` to one quota, and returns the epoch. Without `is_final`, it may report
    /// `QuotaExceeded` where a recount would find room.
    async fn charge(
        &self,
        subject: &QuotaSubject,
        tree: &Tree,
        need: Amount,
        is_final: bool,
    ) -> Result<u64> {
        let key = (subject.key(), tree.name().to_string());
        if let Some(epoch) = self.spend(&key, need) {
            return Ok(epoch);
        }
        // Boxed, because it is rare and its future is large.
        Box::pin(self.refill_and_charge(subject, key, need, is_final)).await
    }

    async fn refill_and_charge(
        &self,
        subject: &QuotaSubject,
        key: (String, String),
        need: Amount,
        is_final: bool,
    ) -> Result<u64> {
        let (ledgers, refills) = (&self.shared.quotas.ledgers, self.refills(&key.0));
        let earlier_recounts = refills.recounts_begun.get();
        let _turn = refills.turn.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            if let Some(epoch) = self.spend(&key, need) {
                return Ok(epoch);
            }
            let (ledger, seen) = ledgers.get(&key.0).await?.unzip();
            let mut ledger = ledger.unwrap_or_default();
            if ledger.is_counted() && ledger.room().covers(need) {
                let (before, left) = (ledger.granted, grant(&mut ledger, need));
                if ledger.granted == before || ledgers.put(&key.0, &ledger, seen).await?.is_some() {
                    self.add_grant(&key, Grant { epoch: ledger.epoch, left });
                }
                continue;
            }
            let is_full = refills.recounted.get() > earlier_recounts
                && !ledger.limits.room(ledger.counted).covers(need);
            if ledger.is_counted() && (is_full || !is_final) {
                return Err(Error::QuotaExceeded(subject.to_string()));
            }
            self.recount_in_turn(subject, &refills).await?;
        }
        Err(Error::busy(&format!("the quota of {subject}")))
    }

    async fn recount_in_turn(&self, subject: &QuotaSubject, refills: &Refills) -> Result<()> {
        let cluster = self.pool().cluster();
        if let Some(next) = refills.next_recount.get().filter(|next| *next > cluster.now()) {
            cluster.sleep(next.since(cluster.now())).await;
        }
        let (number, began) = (refills.recounts_begun.get() + 1, cluster.now());
        refills.recounts_begun.set(number);
        self.recount(subject).await?;
        refills.recounted.set(number);
        refills.next_recount.set(Some(cluster.now() + cluster.now().since(began)));
        // The recount has cancelled them.
        let ledger = subject.key();
        self.shared.quotas.grants.borrow_mut().retain(|(of, _), _| *of != ledger);
        Ok(())
    }
}

/// Enters a grant of at least `need` in the ledger, and returns its size.
fn grant(ledger: &mut Ledger, need: Amount) -> Amount {
    let spare = ledger.room().minus(need);
    let one = |limit: Option<u64>, granted: &mut u64, need: u64, spare: u64| {
        if limit.is_none() {
            return u64::MAX;
        }
        let size = need + spare / SPARE_DIVISOR;
        *granted = granted.wrapping_add(size);
        size
    };
    let (limits, granted) = (ledger.limits, &mut ledger.granted);
    Amount {
        bytes: one(limits.bytes, &mut granted.bytes, need.bytes, spare.bytes),
        objects: one(limits.objects, &mut granted.objects, need.objects, spare.objects),
    }
}

impl Bucket {
    fn quota_subjects(&self) -> [QuotaSubject; 2] {
        // Without the settings, which are large and not needed.
        let record = crate::BucketRecord { id: self.record.id.clone(), ..Default::default() };
        let bucket = Bucket {
            store: self.store.clone(),
            name: self.name.clone(),
            record,
            tree: self.tree.clone(),
        };
        [QuotaSubject::Account(self.record.owner.clone()), QuotaSubject::Bucket(Box::new(bucket))]
    }

    /// Charges both quotas, or neither.
    async fn charge(&self, tree: &Tree, need: Amount, is_final: bool) -> Result<QuotaEpochs> {
        let [of_account, of_bucket] = self.quota_subjects();
        let account = self.store.charge(&of_account, tree, need, is_final).await?;
        let bucket = self.store.charge(&of_bucket, tree, need, is_final).await;
        if bucket.is_err() {
            let key = (of_account.key(), tree.name().into());
            self.store.add_grant(&key, Grant { epoch: account, left: need });
        }
        Ok(QuotaEpochs { account, bucket: bucket? })
    }

    /// Charges a put. If the ledger has no room, it subtracts the version that the put replaces.
    /// With `recounts_first`, it does so only if a recount finds no room either.
    async fn charge_put(
        &self,
        tree: &Tree,
        put: &Put,
        recounts_first: bool,
    ) -> Result<(QuotaEpochs, Amount)> {
        let mut need = put.amount(tree.name() != self.tree.name());
        match self.charge(tree, need, recounts_first).await {
            Err(Error::QuotaExceeded(_)) => {}
            epochs => return Ok((epochs?, need)),
        }
        if put.versioning != Versioning::Enabled as i32 {
            let get =
                Get { key: put.key.clone(), version: Some(NULL), head: true, condition: None };
            match tree.ask(&put.key, get).await {
                Ok(got) if got.version.marker => {}
                Ok(got) => need = need.minus(Amount { bytes: got.version.object.size, objects: 1 }),
                Err(error) if error.is(Reason::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok((self.charge(tree, need, true).await?, need))
    }

    /// Fails if the quotas have no room for a put now. It reserves nothing.
    pub(crate) async fn check_room(&self, tree: &Tree, put: &Put) -> Result<()> {
        let (epochs, left) = self.charge_put(tree, put, false).await?;
        for (subject, epoch) in self.quota_subjects().iter().zip([epochs.account, epochs.bucket]) {
            self.store.add_grant(&(subject.key(), tree.name().into()), Grant { epoch, left });
        }
        Ok(())
    }

    /// Puts an object into this bucket's tree, or a part into the tree of one of its uploads.
    pub(crate) async fn put_within_quota(&self, tree: &Tree, put: Put) -> Result<Stored> {
        let mut undercharged = 0;
        for _ in 0..ATTEMPTS_MAX {
            let ((epochs, charge), exceeded) =
                match self.charge_put(tree, &put, undercharged > 0).await {
                    // If it repeats a put that succeeded, it adds nothing. Only the range knows.
                    Err(exceeded @ Error::QuotaExceeded(_)) => {
                        let nothing = Amount::default();
                        ((self.charge(tree, nothing, true).await?, nothing), Some(exceeded))
                    }
                    charged => (charged?, None),
                };
            let stored = match epochs == QuotaEpochs::default() {
                true => tree.put(put.clone()).await,
                false => tree.put_charged(ChargedPut { put: put.clone(), epochs, charge }).await,
            };
            match stored {
                Err(error) if error.is(Reason::StaleCharge) => {
                    for subject in self.quota_subjects() {
                        self.store.drop_cancelled_grant(&subject, tree).await?;
                    }
                }
                Err(error) if error.is(Reason::OverCharge) => {
                    // The version that it was to replace has changed, or will be kept.
                    undercharged += 1;
                    if exceeded.is_some() || undercharged > 2 {
                        let either =
                            || Error::QuotaExceeded(format!("bucket '{}' or its owner", self.name));
                        return Err(exceeded.unwrap_or_else(either));
                    }
                }
                stored => return stored,
            }
        }
        Err(Error::busy(&format!("the quota of bucket '{}'", self.name)))
    }
}
