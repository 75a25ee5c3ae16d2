//! The totals that one request changes, and their check against quotas.

use super::{Amount, DEPTH_MAX, Shortage, former_parent, leaves_margin, quota};
use crate::place::{Place, key};
use crate::record::{QuotaRecord, TotalsRecord};
use crate::view::{Step, Stop, View};
use nacre_wire::errno::{EDQUOT, ENAMETOOLONG};
use prost::Message as _;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// One directory's totals before and after the request.
pub struct Account {
    pub parent: Option<u64>,
    before: TotalsRecord,
    pub after: TotalsRecord,
}

#[derive(Default)]
pub struct Ledger {
    pub generation: u64,
    accounts: BTreeMap<u64, Account>,
    /// Inodes whose home changes.
    pub moved: Vec<u64>,
    is_too_deep: bool,
}

impl Ledger {
    pub fn new(generation: u64) -> Ledger {
        Ledger { generation, ..Ledger::default() }
    }

    pub fn account(&mut self, view: &mut View<'_>, dir: u64) -> Step<&mut Account> {
        Ok(match self.accounts.entry(dir) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let rows = view.rows(Place::of_inode(dir))?;
                let before = TotalsRecord::of_row(rows.get(&key::totals(dir)), self.generation);
                let parent = former_parent(rows, dir, self.generation);
                new.insert(Account { parent, before, after: before })
            }
        })
    }

    /// How many directories the request has reached.
    pub fn directories(&self) -> usize {
        self.accounts.len()
    }

    /// Charges an amount to a directory and all above it.
    pub fn add(&mut self, view: &mut View<'_>, dir: Option<u64>, sum: TotalsRecord) -> Step<()> {
        self.apply(view, dir, sum, u64::saturating_add)
    }

    pub fn take(&mut self, view: &mut View<'_>, dir: Option<u64>, sum: TotalsRecord) -> Step<()> {
        self.apply(view, dir, sum, u64::saturating_sub)
    }

    fn apply(
        &mut self,
        view: &mut View<'_>,
        mut next: Option<u64>,
        sum: TotalsRecord,
        operation: fn(u64, u64) -> u64,
    ) -> Step<()> {
        for _ in 0..DEPTH_MAX {
            let Some(dir) = next else { break };
            let Account { parent, after, .. } = self.account(view, dir)?;
            after.bytes = operation(after.bytes, sum.bytes);
            after.files = operation(after.files, sum.files);
            after.subdirs = operation(after.subdirs, sum.subdirs);
            after.reserved = operation(after.reserved, sum.reserved);
            after.unlinked = operation(after.unlinked, sum.unlinked);
            after.ctime = after.ctime.max(sum.ctime);
            next = *parent;
        }
        self.is_too_deep |= next.is_some();
        Ok(())
    }

    /// Deletes the totals and the quota of a removed directory.
    pub fn close(&mut self, view: &mut View<'_>, dir: u64) -> Step<()> {
        self.accounts.remove(&dir);
        view.update(Place::of_inode(dir), key::totals(dir), None)?;
        view.update(Place::of_inode(dir), key::quota(dir), None)
    }

    /// Writes the new totals. With `enforce`, it stops if one has grown past its quota.
    pub fn finish(self, view: &mut View<'_>, enforce: bool) -> Step<()> {
        if enforce && self.is_too_deep {
            return Err(Stop::Errno(ENAMETOOLONG));
        }
        for (&dir, account) in self.accounts.iter().filter(|(_, one)| one.after != one.before) {
            let row = account.after.encode_to_vec().into();
            view.set(Place::of_inode(dir), key::totals(dir), Some(row));
            let quota = match quota(view, dir) {
                Ok(quota) if quota != QuotaRecord::default() => quota,
                Err(damaged) if enforce => return Err(damaged),
                _ => continue,
            };
            let (before, after) = (account.before.charged(), account.after.charged());
            let freed = &mut view.accounting.freed;
            freed.bytes = freed.bytes.max(before.bytes.saturating_sub(after.bytes));
            freed.files = freed.files.max(before.files.saturating_sub(after.files));
            if enforce {
                self.check(view, dir, quota, before, after)?;
            }
        }
        Ok(())
    }

    fn check(
        &self,
        view: &mut View<'_>,
        dir: u64,
        quota: QuotaRecord,
        before: Amount,
        after: Amount,
    ) -> Step<()> {
        let takes_room: bool = after.bytes > before.bytes && !view.is_queued;
        if takes_room && !leaves_margin(view, dir, after) {
            return Err(Stop::Delegations);
        }
        let exceeds = |sum: Amount| {
            let bytes = after.bytes > before.bytes && (1..sum.bytes).contains(&quota.max_bytes);
            let files = after.files > before.files && (1..sum.files).contains(&quota.max_files);
            (bytes, files)
        };
        match exceeds(after) {
            (false, false) => {
                let (bytes, files) = exceeds(after.plus(view.accounting.undurably_freed));
                view.accounting.is_near_quota |= bytes || files;
                Ok(())
            }
            (true, false) if !view.accounting.reclaimed.contains(&dir) => {
                Err(Stop::Quota(Shortage { dir, moved: self.moved.clone() }))
            }
            _ => Err(Stop::Errno(EDQUOT)),
        }
    }
}
