//! Listings of small directories from memory.

use super::layout::is_live;
use super::nodes::Nodes;
use super::{Entry, Mount};
use bytes::Bytes;
use nacre_wire::messages::{FsEntry, FsHold, FsReply};

/// All names of a directory, valid while it is held and unchanged.
#[derive(Debug)]
pub(super) struct Listing {
    change: u64,
    /// Each name with its position and inode.
    entries: Vec<(Bytes, u64, u64)>,
}

impl Nodes {
    /// Keeps the entries of a reply, if they are all that the directory has.
    pub(super) fn keep_listing(&mut self, ino: u64, reply: &FsReply) {
        let (Some(dir), Some(seen)) = (self.get_mut(ino), reply.seen.first()) else { return };
        let is_whole = reply.errno == 0 && reply.entries.len() as u64 == seen.inode.entries;
        if is_whole && !reply.more && is_live(ino) && dir.hold >= FsHold::Shared {
            // Copied, because a slice would keep the whole receive buffer.
            let copy = |one: &FsEntry| {
                (Bytes::copy_from_slice(&one.name), one.position, one.seen.inode.ino)
            };
            let entries = reply.entries.iter().map(copy).collect();
            dir.names.listing = Some(Listing { change: seen.inode.change, entries });
        }
    }
}

impl Mount {
    /// A whole directory of at most `max` names, if it and all of its inodes are held. Otherwise a
    /// listing by the server is worth its round trip, because it grants them all.
    pub(super) fn known_listing(&self, ino: u64, max: u32) -> Option<Vec<Entry>> {
        let nodes = self.nodes.borrow();
        let held = |ino| {
            let node = nodes.get(ino)?;
            (node.hold >= FsHold::Shared && !node.is_leaving() && !node.recalled).then_some(node)
        };
        let dir = held(ino).filter(|_| self.has_lease())?;
        let listing = dir.names.listing.as_ref()?;
        if listing.change != dir.inode.change || listing.entries.len() > max as usize {
            return None;
        }
        let entry = |(name, position, ino): &(Bytes, u64, u64)| {
            let inode = held(*ino)?.inode.clone();
            Some(Entry { name: name.clone(), position: *position, inode })
        };
        listing.entries.iter().map(entry).collect()
    }
}
