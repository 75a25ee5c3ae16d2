//! The `rctime` of directories that have a name of a file, and are not its home.

use super::ledger::Ledger;
use crate::place::{Place, key};
use crate::record::TotalsRecord;
use crate::view::{Step, View};
use bytes::Bytes;
use nacre_wire::messages::FsInode;

/// The names that one change follows, and the directories that it updates for them. Beyond either,
/// it raises the `rctime` of the whole tree, so that its cost is bounded and it is not missed.
const LINKS_MAX: usize = 64;
const DIRECTORIES_MAX: usize = 1024;

/// The least `rctime` of every directory.
pub fn ctime_floor(view: &mut View<'_>) -> Step<i64> {
    let row = view.row(Place::Main, &key::CTIME_FLOOR.into())?;
    Ok(row.and_then(|row| key::number(&row)).unwrap_or(0) as i64)
}

/// Adds a file's ctime to the directories of its names. One that the request gives a name has
/// changed itself.
pub fn spread_ctime(view: &mut View<'_>, ledger: &mut Ledger, file: &FsInode) -> Step<()> {
    if file.nlink < 2 {
        return Ok(());
    }
    if file.nlink as usize > LINKS_MAX {
        return raise_floor(view, file.ctime);
    }
    let links = view.rows(Place::of_inode(file.ino))?.range(key::back_links(file.ino));
    let counted = links.filter(|(_, value)| key::number(value) == Some(ledger.generation));
    let dirs = Vec::from_iter(counted.filter_map(|(key, _)| Some(key::back_link_parts(key)?.0)));
    view.need(dirs.iter().map(|&dir| Place::of_inode(dir)))?;
    for dir in dirs {
        if ledger.directories() > DIRECTORIES_MAX {
            return raise_floor(view, file.ctime);
        }
        // A damaged back-link must not create totals.
        if view.row(Place::of_inode(dir), &key::totals(dir))?.is_some() {
            let change = TotalsRecord { ctime: file.ctime, ..TotalsRecord::default() };
            ledger.add(view, Some(dir), change)?;
        }
    }
    Ok(())
}

fn raise_floor(view: &mut View<'_>, ctime: i64) -> Step<()> {
    if view.accounting.has_ctime_floor && ctime > ctime_floor(view)? {
        let row = Bytes::copy_from_slice(&ctime.to_be_bytes());
        view.set(Place::Main, key::CTIME_FLOOR.into(), Some(row));
    }
    Ok(())
}
