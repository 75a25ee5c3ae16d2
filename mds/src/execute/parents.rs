//! The directories in which an inode has names. An NFS server checks file handles with them.

use super::Done;
use crate::place::{Place, key};
use crate::view::{Step, View};
use nacre_wire::messages::FsXattr;

/// Returns the inode, and the directories as big-endian numbers in one extended attribute. Some may
/// be missing until the tree has been counted once.
pub fn parents(view: &mut View<'_>, ino: u64) -> Step<Done> {
    let (inode, generation) = (view.inode(ino)?, view.generation());
    let links = view.rows(Place::of_inode(ino))?.range(key::back_links(ino));
    // Requests keep the back-links of earlier generations correct, but damage can leave extra ones.
    let is_consistent = links.clone().count() == inode.nlink as usize;
    let valid = links.filter(|(_, value)| is_consistent || key::number(value) == generation);
    let mut dirs = Vec::from_iter(valid.filter_map(|(key, _)| Some(key::back_link_parts(key)?.0)));
    dirs.dedup();
    let value = Some(dirs.into_iter().flat_map(u64::to_be_bytes).collect());
    Ok(Done { xattrs: vec![FsXattr { ino, value, ..FsXattr::default() }], ..Done::seen([inode]) })
}
