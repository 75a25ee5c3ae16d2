//! Which size stamps count, and what they change in an inode.
//!
//! Stamps stay in their objects. Each file with a reservation therefore has a *floor*, which is
//! stored with the row that lists it in `main`. A stamp with a lower change counter is outdated.

use crate::holds::Holds;
use crate::place::{Place, key};
use crate::record::{StampFloor, UnlinkedRecord};
use crate::table::Table;
use crate::usage;
use crate::view::{Step, View};
use nacre_client::fs::SizeStamp;
use nacre_types::mutant;
use nacre_wire::messages::{FsHold, FsInode};
use prost::Message as _;
use std::collections::BTreeSet;

/// A file's floor before this request. A reservation from level 1 has none, and no outdated stamps.
fn stored_floor(view: &mut View<'_>, ino: u64) -> Step<StampFloor> {
    let main = view.rows(Place::Main)?;
    let named = main.get(&key::reserving(ino)).and_then(|row| StampFloor::decode(&row[..]).ok());
    let unlinked = || UnlinkedRecord::decode(&main.get(&key::unlinked(ino))?[..]).ok()?.floor;
    Ok(named.or_else(unlinked).unwrap_or_default())
}

/// A file's floor after this request, if it has a reservation then.
pub fn floor(
    view: &mut View<'_>,
    old: Option<&FsInode>,
    new: &FsInode,
) -> Step<Option<StampFloor>> {
    if new.limit <= new.size {
        return Ok(None);
    }
    let is_reported = view.accounting.reported == new.ino && !mutant!(StampOutlivesTruncation);
    if is_reported || old.is_none_or(|old| old.limit <= old.size) {
        let FsInode { change, writer, .. } = *new;
        return Ok(Some(StampFloor { size: change, mtime: change, writer, has_failed: false }));
    }
    let mut floor = StampFloor { writer: new.writer, ..stored_floor(view, new.ino)? };
    floor.has_failed &= new.writer != 0;
    if view.accounting.retimed == new.ino {
        floor.mtime = new.change;
    }
    Ok(Some(floor))
}

fn is_writer_lost(holds: &Holds, ino: u64, writer: u64) -> bool {
    let may_write = || holds.level(ino, writer) == FsHold::Exclusive || holds.is_absent(writer);
    writer != 0 && !may_write() && !mutant!(StampAbandoned)
}

/// Whether a file may have stamps that count, and has no writer that would report their size.
pub fn is_abandoned(holds: &Holds, inode: &FsInode) -> bool {
    inode.limit > inode.size
        && is_writer_lost(holds, inode.ino, inode.writer)
        && (inode.nlink > 0 || holds.is_held(inode.ino))
}

/// The abandoned files that have a name, as `main` lists them.
pub fn abandoned_files(table: &Table, holds: &Holds) -> BTreeSet<u64> {
    let rows =
        table.rows(Place::Main).into_iter().flat_map(|main| main.range(key::all_reserving()));
    rows.filter_map(|(key, row)| {
        let (ino, floor) = (key::number(&key[1..])?, StampFloor::decode(&row[..]).ok()?);
        is_writer_lost(holds, ino, floor.writer).then_some(ino)
    })
    .collect()
}

/// Corrects `main` for a file that is not abandoned, because its inode was lost or repaired.
pub fn unlist(view: &mut View<'_>, ino: u64) -> Step<()> {
    change_abandoned(view, ino, |floor| StampFloor { writer: 0, has_failed: false, ..floor })
}

/// Keeps the former writer, which has forgotten the size, from reclaiming the file after a failover.
pub fn mark_failed(view: &mut View<'_>, ino: u64) -> Step<()> {
    change_abandoned(view, ino, |floor| StampFloor { has_failed: true, ..floor })
}

pub fn has_failed(view: &mut View<'_>, ino: u64) -> Step<bool> {
    Ok(stored_floor(view, ino)?.has_failed)
}

fn change_abandoned(
    view: &mut View<'_>,
    ino: u64,
    change: fn(StampFloor) -> StampFloor,
) -> Step<()> {
    let (floor, key) = (stored_floor(view, ino)?, key::reserving(ino));
    if is_writer_lost(view.holds, ino, floor.writer) && view.row(Place::Main, &key)?.is_some() {
        view.update(Place::Main, key, Some(change(floor).encode_to_vec().into()))?;
    }
    Ok(())
}

/// Takes the highest size that a lost writer has stamped within its limit, and ends its claim.
/// Returns whether any stamp counts.
pub fn recover(view: &mut View<'_>, mut inode: FsInode, stamps: &[SizeStamp]) -> Step<bool> {
    let floor = stored_floor(view, inode.ino)?;
    let counts = |stamp: &&SizeStamp| {
        let is_current = stamp.writer == inode.writer && stamp.change >= floor.size;
        is_current && inode.size < stamp.size && stamp.size <= inode.limit && !mutant!(StampIgnored)
    };
    let highest = stamps.iter().filter(counts).max_by_key(|stamp| stamp.size);
    if let Some(stamp) = highest {
        (inode.size, inode.ctime) = (stamp.size, inode.ctime.max(stamp.ctime));
        if stamp.change >= floor.mtime {
            inode.mtime = stamp.mtime;
        }
        inode.change += 1;
    }
    inode.writer = 0;
    view.set_inode(&inode);
    usage::account(view).map(|()| highest.is_some())
}
