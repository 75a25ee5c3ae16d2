//! Listing a directory, inodes included.

use super::{Done, Want};
use crate::view::{Defect, Step, Stop, View};
use nacre_wire::errno::{EIO, ESTALE};
use nacre_wire::messages::{FsHold, FsInode, FsList};

const ENTRIES_MAX: u32 = 1024;

/// One page of a directory's names, each with its inode. A name whose inode is damaged gets a
/// placeholder, so that programs see it and fail on it.
pub fn list(view: &mut View<'_>, list: &FsList) -> Step<Done> {
    let dir = view.directory(list.ino)?;
    let least = list.entries_max.clamp(1, ENTRIES_MAX) as usize;
    let (names, more) = view.list(&dir, list.after, least)?;
    if !more {
        // The earlier pages may have come from another server, whose counts are gone.
        view.read_uncounted(&dir)?;
    }
    view.require_all_names(&dir)?;
    view.need_listed(names.iter().map(|(_, _, record)| record.ino))?;
    let mut entries = Vec::with_capacity(names.len());
    for (position, name, record) in names {
        match view.listed_inode(record.ino) {
            Ok(inode) => entries.push((name, position, inode, Want::Keep)),
            Err(Stop::Errno(EIO | ESTALE)) => {
                let failure = view.fail_with(Defect::Inode(record.ino));
                // A client that still uses the inode would replace its copy with the placeholder.
                if view.holds.level(record.ino, view.session) > FsHold::Nothing {
                    return Err(failure);
                }
                let inode = FsInode { ino: record.ino, mode: record.kind, ..FsInode::default() };
                entries.push((name, position, inode, Want::Unchanged));
            }
            Err(stop) => return Err(stop),
        }
    }
    Ok(Done { seen: vec![(dir, Want::Keep)], entries, more, ..Done::default() })
}
