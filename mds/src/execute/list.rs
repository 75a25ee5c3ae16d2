//! Listing a directory, inodes included.

use super::{Done, Want};
use crate::place::Place;
use crate::view::{Step, Stop, View};
use nacre_wire::errno::{EIO, ESTALE};
use nacre_wire::messages::FsList;

const ENTRIES_MAX: u32 = 1024;

/// One page of a directory's names, each with its inode. Names whose inodes are damaged are left
/// out.
pub fn list(view: &mut View<'_>, list: &FsList) -> Step<Done> {
    let dir = view.directory(list.ino)?;
    let least = list.entries_max.clamp(1, ENTRIES_MAX) as usize;
    let (names, more) = view.list(&dir, list.after, least)?;
    view.need(names.iter().map(|(_, _, record)| Place::of_inode(record.ino)))?;
    let mut entries = Vec::with_capacity(names.len());
    for (position, name, record) in names {
        match view.inode(record.ino) {
            Ok(inode) => entries.push((name, position, inode)),
            // One that is damaged or missing does not hide the others.
            Err(Stop::Errno(EIO | ESTALE)) => {}
            Err(stop) => return Err(stop),
        }
    }
    Ok(Done { seen: vec![(dir, Want::Keep)], entries, more, ..Done::default() })
}
