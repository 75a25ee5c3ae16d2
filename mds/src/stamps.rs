//! Which size stamps count, and what they change in an inode.
//!
//! Stamps stay in their objects. Each file with a reservation therefore has a *floor*, which is
//! stored with the row that lists it in `main`. A stamp with a lower change counter is outdated.

use crate::place::{Place, key};
use crate::record::{StampFloor, UnlinkedRecord};
use crate::usage;
use crate::view::{Step, View};
use nacre_client::fs::SizeStamp;
use nacre_types::mutant;
use nacre_wire::messages::FsInode;
use prost::Message as _;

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
        return Ok(Some(StampFloor { size: new.change, mtime: new.change }));
    }
    let mut floor = stored_floor(view, new.ino)?;
    if view.accounting.retimed == new.ino {
        floor.mtime = new.change;
    }
    Ok(Some(floor))
}

/// Takes the highest size that a lost writer has stamped within its limit.
pub fn recover(view: &mut View<'_>, mut inode: FsInode, stamps: &[SizeStamp]) -> Step<()> {
    let floor = stored_floor(view, inode.ino)?;
    let counts = |stamp: &&SizeStamp| {
        let is_current = stamp.writer == inode.writer && stamp.change >= floor.size;
        is_current && inode.size < stamp.size && stamp.size <= inode.limit && !mutant!(StampIgnored)
    };
    let Some(stamp) = stamps.iter().filter(counts).max_by_key(|stamp| stamp.size) else {
        return Ok(());
    };
    (inode.size, inode.ctime) = (stamp.size, inode.ctime.max(stamp.ctime));
    if stamp.change >= floor.mtime {
        inode.mtime = stamp.mtime;
    }
    inode.change += 1;
    view.set_inode(&inode);
    usage::account(view)
}
