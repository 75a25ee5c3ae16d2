//! Derives the change of totals from the inodes and back-links that a request has changed.
//!
//! The ancestors of a changed file are read even if its charge stays the same. All requests for
//! one file then wait for the same objects, so none overtakes another.

use super::ledger::Ledger;
use super::{first_counted, former_parent, home, home_of_unlinked, links, unlinked};
use crate::place::{Place, key};
use crate::record::{ROOT, TotalsRecord, UnlinkedRecord, is_directory, is_file};
use crate::stamps;
use crate::view::{Step, Stop, View, decode_inode};
use bytes::Bytes;
use nacre_wire::errno::EBUSY;
use nacre_wire::messages::FsInode;
use prost::Message as _;

/// The records of unlinked files that one change may rewrite: it has to fit a journal segment.
const UNLINKED_MAX: usize = 16_384;

/// Brings the totals in step with the view's changes. It must be their last step, and run once.
pub fn account(view: &mut View<'_>) -> Step<()> {
    derive(view, false)
}

/// Like [`account`], and stops if that would exceed a quota. A replayed request never does.
pub fn account_within_quotas(view: &mut View<'_>) -> Step<()> {
    derive(view, !view.is_redo)
}

/// Ends the charge of unlinked files that nobody has open. Returns whether there were any.
pub fn release_closed(view: &mut View<'_>) -> Step<bool> {
    let Some(generation) = view.generation().filter(|_| !view.holds.any_absent()) else {
        return Ok(false);
    };
    let (mut ledger, holds) = (Ledger::new(generation), view.holds);
    let mut has_released = false;
    let closed = all_unlinked(view)?.filter(|(ino, _)| !holds.is_held(*ino));
    for (ino, record) in closed.take(UNLINKED_MAX / 16) {
        ledger.take(view, Some(record.home), record.charge(generation))?;
        view.set(Place::Main, key::unlinked(ino), None);
        has_released = true;
    }
    ledger.finish(view, false).map(|()| has_released)
}

fn all_unlinked<'a>(
    view: &mut View<'a>,
) -> Step<impl Iterator<Item = (u64, UnlinkedRecord)> + use<'a>> {
    let rows = view.rows(Place::Main)?.range(key::all_unlinked());
    Ok(rows.filter_map(|(key, row)| {
        Some((key::number(&key[1..])?, UnlinkedRecord::decode(&row[..]).ok()?))
    }))
}

fn derive(view: &mut View<'_>, enforce: bool) -> Step<()> {
    let chunks = view.outcome.rows.range(Place::Inodes(0)..=Place::Inodes(u64::MAX));
    let keys = chunks.flat_map(|(_, rows)| rows.keys());
    let mut changed: Vec<u64> = keys.filter_map(|key| key::number(key)).collect();
    if changed.is_empty() {
        return Ok(());
    }
    changed.dedup();
    let Some(generation) = view.generation() else { return Ok(()) };
    let mut ledger = Ledger::new(generation);
    for ino in changed {
        let (place, key) = (Place::of_inode(ino), key::inode(ino));
        let decode = |row: Bytes| decode_inode(ino, row);
        let old = view.rows(place)?.get(&key).cloned().and_then(decode);
        let new = view.row(place, &key)?.and_then(decode);
        match new.as_ref().or(old.as_ref()) {
            Some(dir) if is_directory(dir) => {
                directory(view, &mut ledger, dir, new.is_some() && dir.nlink > 0)?;
            }
            _ => file(view, &mut ledger, ino, old.as_ref(), new.as_ref())?,
        }
    }
    ledger.finish(view, enforce)
}

fn directory(view: &mut View<'_>, ledger: &mut Ledger, dir: &FsInode, exists: bool) -> Step<()> {
    let to = if exists && dir.ino != ROOT { home(view, dir)? } else { None };
    let account = ledger.account(view, dir.ino)?;
    let from = std::mem::replace(&mut account.parent, to);
    if from != to {
        let subdirs = account.after.subdirs.saturating_add(1);
        let whole = TotalsRecord { subdirs, ..account.after };
        ledger.take(view, from, whole)?;
        ledger.add(view, to, whole)?;
        ledger.moved.push(dir.ino);
    }
    if exists {
        let change = TotalsRecord { ctime: dir.ctime, ..TotalsRecord::default() };
        return ledger.add(view, Some(dir.ino), change);
    }
    // Its parent takes over the files that were unlinked in it and are still open.
    let left = all_unlinked(view)?.filter(|(_, record)| record.home == dir.ino);
    for (count, (ino, record)) in left.enumerate() {
        if count >= UNLINKED_MAX && !view.is_redo {
            return Err(Stop::Errno(EBUSY));
        }
        ledger.add(view, Some(dir.parent), record.charge(ledger.generation))?;
        let record = UnlinkedRecord { home: dir.parent, ..record };
        view.set(Place::Main, key::unlinked(ino), Some(record.encode_to_vec().into()));
    }
    ledger.close(view, dir.ino)
}

fn charge_of(inode: &FsInode) -> TotalsRecord {
    let (bytes, reserved) = (inode.size, inode.limit.saturating_sub(inode.size));
    TotalsRecord { bytes, reserved, files: 1, ctime: inode.ctime, ..TotalsRecord::default() }
}

fn file(
    view: &mut View<'_>,
    ledger: &mut Ledger,
    ino: u64,
    old: Option<&FsInode>,
    new: Option<&FsInode>,
) -> Step<()> {
    let generation = ledger.generation;
    let (mut from, mut to, mut record, mut floor) = (None, None, None, None);
    if let Some(record) = unlinked(view, ino)? {
        from = Some(record.home);
        ledger.take(view, from, record.charge(generation))?;
    } else if let Some(old) = old.filter(|old| old.nlink > 0) {
        let rows = view.rows(Place::of_inode(ino))?;
        from = first_counted(rows.range(key::back_links_in(ino, old.parent)), generation)
            .or_else(|| former_parent(rows, ino, generation));
        ledger.take(view, from, charge_of(old))?;
    }
    match new {
        Some(new) if new.nlink > 0 => {
            to = home(view, new)?;
            floor = stamps::floor(view, old, new)?;
            ledger.add(view, to, charge_of(new))?;
            links::spread_ctime(view, ledger, new)?;
        }
        Some(new) if is_file(new) && view.accounting.closed != ino => {
            let home = from.map_or_else(|| home_of_unlinked(view, new), Ok)?;
            let TotalsRecord { bytes: size, reserved, .. } = charge_of(new);
            let floor = stamps::floor(view, old, new)?;
            let open = UnlinkedRecord { generation, home, size, reserved, floor };
            (to, record) = (Some(home), Some(open.encode_to_vec().into()));
            ledger.add(view, to, open.charge(generation))?;
        }
        _ => {}
    }
    if from != to {
        ledger.moved.push(ino);
    }
    view.update(Place::Main, key::unlinked(ino), record)?;
    view.update(Place::Main, key::reserving(ino), floor.map(|floor| floor.encode_to_vec().into()))
}
