//! Listings of small directories from memory, and from the kernel's pages.
//!
//! Those pages are recorded and dropped like a [file's](super::pages). The kernel uses them only
//! after it has read a directory to its end, so that request decides whether they stay.

use super::layout::is_live;
use super::nodes::Nodes;
use super::{Entry, FileSystem, Mount};
use bytes::Bytes;
use nacre_wire::messages::{FsEntry, FsHold, FsReply};
use std::ops::Range;
use std::time::Duration;

const ALL_PAGES: Range<u64> = 0..u64::MAX;
/// With more inodes than this, calls that add many wait until idle ones are released.
const INODES_MAX: usize = 65_000;
const RELEASE_POLL: Duration = Duration::from_millis(5);

/// All names of a directory, valid while it is held and unchanged.
#[derive(Debug)]
pub(super) struct Listing {
    change: u64,
    /// Each name with its position and inode.
    entries: Vec<(Bytes, u64, u64)>,
    /// The kernel's pages have no other version of the directory.
    is_in_kernel: bool,
}

impl FileSystem {
    /// If the kernel may cache the listing of an open directory: its version, and whether the
    /// kernel may keep the pages that it has. Only one handle at a time may fill them.
    pub fn begin_kernel_listing(&self, ino: u64) -> Option<(u64, bool)> {
        let (mount, nodes) = (&self.mount, self.mount.nodes.borrow());
        let dir = nodes.get(ino)?;
        let listing = dir.names.listing.as_ref().filter(|one| one.change == dir.inode.change)?;
        // A listing by the server grants all inodes again, which spares a lookup of each.
        let is_held = |ino| nodes.get(ino).is_some_and(|node| node.hold >= FsHold::Shared);
        // A successor would not know which handles fill the cache.
        let may_cache = mount.handoff.get().is_none()
            && mount.has_page_cache()
            && mount.kernel.borrow().may_cache(dir, mount.cluster.now())
            && listing.entries.iter().all(|entry| is_held(entry.2));
        may_cache.then_some((listing.change, listing.is_in_kernel && dir.pages.are_current()))
    }

    /// Call this before the kernel is told that such a handle is at the end of the directory. Drops
    /// its pages unless `version` is still current.
    pub async fn end_kernel_listing(&self, ino: u64, version: Option<u64>) {
        let (mount, now) = (&self.mount, self.mount.cluster.now());
        let stays = mount.with_node(ino, |dir| {
            let is_held = mount.has_lease() && mount.kernel.borrow().may_cache(dir, now);
            let stays = is_held && version == Some(dir.inode.change);
            if let Some(listing) = &mut dir.names.listing {
                listing.is_in_kernel = stays;
            }
            if stays {
                dir.pages.fill(ALL_PAGES, now);
            }
            stays
        });
        if stays != Some(true) {
            mount.invalidate(ino, ALL_PAGES).await;
        }
    }

    /// Waits while this client has too many inodes and is releasing some. A listing acquires a
    /// thousand with one request, and each takes a request to release.
    pub async fn until_inodes_fit(&self) {
        let mount = &self.mount;
        let is_full = || mount.nodes.borrow_mut().iter_mut().size_hint().0 > INODES_MAX;
        let is_releasing = || !mount.work.borrow().is_empty();
        if is_full() && !is_releasing() {
            mount.look_around();
        }
        while is_full() && is_releasing() && mount.dead.get().is_none() {
            mount.cluster.sleep(RELEASE_POLL).await;
        }
    }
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
            dir.names.listing =
                Some(Listing { change: seen.inode.change, entries, is_in_kernel: false });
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
