//! What a client knows of inodes, and how much of it counts.

use super::dirty::Dirty;
use super::holes::Allocation;
use super::layout::{DATA_OBJECT_BYTES, NAME_BYTES_MAX, is_directory};
use super::listing::Listing;
use super::pages::Pages;
use super::stamps::SizeStamp;
use super::write_back::Refusal;
use bytes::Bytes;
use nacre_types::Instant;
use nacre_wire::messages::{FsHold, FsInode, FsSeen};
use std::collections::{BTreeMap, HashMap};
use std::task::Waker;

/// Names that are kept of one directory; with more, all are forgotten.
const NAMES_MAX: usize = 200_000;
/// Memory for the names of all directories. Beyond it, the longest unused directories lose theirs.
const NAMES_BYTES_MAX: usize = 48 << 20;
/// What a name takes besides its bytes, in a table that is half full.
const NAME_OVERHEAD_BYTES: usize = 96;

/// What is known of the names in a directory.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// `None` for a name that is absent.
    known: HashMap<Box<[u8]>, Option<u64>>,
    /// How many of them stand for an inode.
    present: u64,
    bytes: usize,
    pub(super) listing: Option<Listing>,
}

impl Names {
    pub(super) fn clear(&mut self) {
        *self = Names::default();
    }

    /// A listing has a copy of each name.
    fn memory_bytes(&self) -> usize {
        if self.listing.is_some() { 2 * self.bytes } else { self.bytes }
    }

    fn set(&mut self, name: &[u8], ino: Option<u64>) {
        if self.known.len() >= NAMES_MAX {
            self.clear();
        }
        let before = self.known.insert(name.into(), ino);
        self.bytes += if before.is_none() { name.len() + NAME_OVERHEAD_BYTES } else { 0 };
        let before = before.flatten();
        self.present = self.present + u64::from(ino.is_some()) - u64::from(before.is_some());
    }
}

#[derive(Debug)]
pub(super) struct Node {
    /// Of a file that is held `Exclusive`, with size and times as they are here.
    pub(super) inode: FsInode,
    pub(super) hold: FsHold,
    /// Newest number under which it was granted.
    pub(super) grant: u64,
    /// Names in a directory that is held.
    pub(super) names: Names,
    /// The count of early answers that must be durable before the file's number is its own.
    pub(super) made: u64,
    /// Its queued changes that have no reply. Until they all have, `inode` is newer than any reply.
    pub(super) queued: u32,
    /// It is being made shorter, or a hole is punched. Its size here is the old one until then.
    pub(super) cutting: bool,
    /// How many truncations have begun.
    pub(super) cuts: u64,
    /// When the last one has ended.
    pub(super) cut_at: Option<Instant>,
    /// The limit that the latest write needs.
    pub(super) needed: u64,
    /// Its extended attributes, valid while it is held and has this `change`.
    pub(super) xattrs: Option<(u64, Vec<(Bytes, Bytes)>)>,
    /// Open files and directories.
    pub(super) opens: u32,
    /// Operations that rely on what is held: it is given back after them.
    pub(super) uses: u32,
    /// Somebody else wants it: attributes wait, so that the kernel fills no more pages.
    pub(super) recalled: bool,
    /// It is on its way back: whoever needs it has to ask anew.
    pub(super) giving: bool,
    /// Its last name is about to go, and nobody has it open here: until that is answered nobody
    /// begins to use it, and what is buffered of it stays here unless somebody else needs it.
    pub(super) closing: bool,
    /// The kernel was given its attributes under the present capability.
    pub(super) is_shown: bool,
    pub(super) pages: Pages,
    pub(super) allocation: Allocation,
    /// The directory and name under which it was last seen, for messages.
    pub(super) last_name: Option<(u64, Box<[u8]>)>,
    /// When it was last used, on the nodes' clock.
    pub(super) used: u64,
    pub(super) dirty: Dirty,
    /// Data is on its way to the OSDs, or about to be.
    pub(super) flushing: bool,
    /// Writes so far, and how many of them are at the OSDs.
    pub(super) wrote: u64,
    pub(super) flushed: u64,
    /// All up to here is at the OSDs: what is lost of later writes takes the size back with it.
    pub(super) safe_size: u64,
    /// The end of the last piece that reached the OSDs. Earlier pieces may have been refused.
    pub(super) stored_end: u64,
    pub(super) refusal: Refusal,
    /// Write-backs that were refused so far.
    pub(super) refusals: u64,
    /// The size that the server knows.
    pub(super) told_size: u64,
    /// The stamp of the last write-back, unless that has failed or a size report has followed.
    pub(super) stamp: Option<SizeStamp>,
    /// Since when there is something that the server or the OSDs do not know.
    pub(super) untold: Option<Instant>,
    /// Words to the server about size and times that are not answered yet.
    pub(super) telling: u32,
    /// How often something that was written was lost, and why the last time.
    pub(super) losses: u64,
    pub(super) lost: u32,
    /// Nobody has been told of it yet: the next who asks is.
    pub(super) error: u32,
    pub(super) wakers: Vec<Waker>,
}

impl Node {
    fn new(inode: FsInode) -> Node {
        Node {
            hold: FsHold::Nothing,
            grant: 0,
            names: Names::default(),
            made: 0,
            queued: 0,
            cutting: false,
            cut_at: None,
            cuts: 0,
            needed: 0,
            xattrs: None,
            opens: 0,
            uses: 0,
            recalled: false,
            giving: false,
            closing: false,
            is_shown: false,
            pages: Pages::default(),
            allocation: Allocation::Unknown,
            last_name: None,
            used: 0,
            dirty: Dirty::new(DATA_OBJECT_BYTES),
            flushing: false,
            wrote: 0,
            flushed: 0,
            safe_size: inode.size,
            stored_end: 0,
            refusal: Refusal::None,
            refusals: 0,
            told_size: inode.size,
            stamp: None,
            untold: None,
            telling: 0,
            losses: 0,
            lost: 0,
            error: 0,
            wakers: Vec::new(),
            inode,
        }
    }

    /// What a name in this directory stands for, if that is known: `Some(None)` for nothing. Where
    /// all its names are known, every other is absent.
    pub(super) fn find(&self, name: &[u8]) -> Option<Option<u64>> {
        let is_complete = is_directory(&self.inode) && self.names.present == self.inode.entries;
        let is_absent = is_complete && name.len() <= NAME_BYTES_MAX;
        self.names.known.get(name).copied().or(is_absent.then_some(None))
    }

    /// Whoever begins to use it has to wait.
    pub(super) fn is_leaving(&self) -> bool {
        self.giving || self.closing
    }

    /// Drops what is buffered of it.
    pub(super) fn discard(&mut self) {
        self.dirty.take();
        (self.untold, self.refusal, self.flushed) = (None, Refusal::None, self.wrote);
    }

    /// Nothing would be lost with it but memory.
    pub(super) fn is_idle(&self) -> bool {
        let is_unused = self.opens == 0 && self.uses == 0 && self.queued == 0;
        is_unused && !self.is_leaving() && self.is_synced()
    }

    /// No data and no size is still to be written.
    pub(super) fn is_synced(&self) -> bool {
        !self.flushing && self.dirty.is_empty() && self.untold.is_none() && self.telling == 0
    }

    pub(super) fn changed(&mut self) -> impl Iterator<Item = Waker> + use<> {
        std::mem::take(&mut self.wakers).into_iter()
    }
}

#[derive(Debug, Default)]
pub(super) struct Nodes {
    /// Boxed, because the leaves of the tree are half empty.
    all: BTreeMap<u64, Box<Node>>,
    /// It advances whenever a node may change.
    clock: u64,
    /// The clock after the last periodic scan, and whether no node needed another then.
    scanned: (u64, bool),
}

impl Nodes {
    /// Whether the periodic scans would find nothing. Without this, an idle mount with many cached
    /// inodes would keep visiting all of them.
    pub(super) fn is_at_rest(&mut self) -> bool {
        let rests = |node: &Node| node.untold.is_none() && node.pages.is_at_rest();
        let (clock, was_at_rest) = self.scanned;
        self.scanned.1 =
            clock == self.clock && (was_at_rest || self.all.values().all(|node| rests(node)));
        self.scanned.1
    }

    pub(super) fn note_scan(&mut self) {
        self.scanned = (self.clock, false);
    }

    pub(super) fn get(&self, ino: u64) -> Option<&Node> {
        self.all.get(&ino).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, ino: u64) -> Option<&mut Node> {
        self.clock += 1;
        let node = self.all.get_mut(&ino)?;
        node.used = self.clock;
        Some(node)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Node)> {
        self.clock += 1;
        self.all.iter_mut().map(|(&ino, node)| (ino, &mut **node))
    }

    pub(super) fn remove(&mut self, ino: u64) {
        self.all.remove(&ino);
    }

    /// Adds an inode whose creation is queued.
    pub(super) fn create(&mut self, inode: FsInode) {
        self.clock += 1;
        self.all.insert(inode.ino, Node { hold: FsHold::Exclusive, ..Node::new(inode) }.into());
    }

    /// Takes what a server says of an inode. Answers who waits for a change of it.
    pub(super) fn see(&mut self, seen: &FsSeen) -> Vec<Waker> {
        let ino = seen.inode.ino;
        if seen.grant == 0 && !self.all.contains_key(&ino) {
            return Vec::new();
        }
        self.clock += 1;
        let node = self.all.entry(ino).or_insert_with(|| Node::new(seen.inode.clone()).into());
        node.used = self.clock;
        let is_writer = node.hold == FsHold::Exclusive;
        node.told_size = seen.inode.size;
        if !is_writer {
            (node.safe_size, node.stored_end) = (seen.inode.size, 0);
        }
        if node.queued > 0 {
            // The reply to its last queued change follows.
        } else if is_writer && !is_directory(&node.inode) {
            // Its writer knows size and mtime better, and may have given up some of its limit
            // since.
            let FsInode { size, mtime, limit, .. } = node.inode;
            let ctime = node.inode.ctime.max(seen.inode.ctime);
            node.inode = FsInode { size, mtime, ctime, limit, ..seen.inode.clone() };
        } else if seen.inode.change >= node.inode.change {
            node.inode = seen.inode.clone();
        }
        if seen.grant > node.grant {
            node.grant = seen.grant;
            let hold = FsHold::try_from(seen.hold).unwrap_or(FsHold::Nothing);
            if node.hold < FsHold::Shared {
                node.names.clear();
                node.xattrs = None;
                node.is_shown = false;
                node.allocation = Allocation::Unknown;
            }
            if !is_writer {
                node.inode = seen.inode.clone();
            }
            node.hold = node.hold.max(hold);
        }
        node.changed().collect()
    }

    /// A name stands for that inode from now on, or for none; kept while the directory is held.
    pub(super) fn name(&mut self, parent: u64, name: &Bytes, ino: Option<u64>) {
        self.clock += 1;
        if let Some(node) = ino.and_then(|ino| self.all.get_mut(&ino)) {
            node.last_name = Some((parent, name[..].into()));
        }
        if let Some(dir) = self.all.get_mut(&parent)
            && dir.hold >= FsHold::Shared
        {
            dir.names.set(name, ino);
        }
    }

    /// Keeps the names of all directories within `NAMES_BYTES_MAX`.
    pub(super) fn trim_names(&mut self) {
        let mut dirs: Vec<&mut Node> =
            self.all.values_mut().map(Box::as_mut).filter(|node| node.names.bytes > 0).collect();
        let mut total: usize = dirs.iter().map(|dir| dir.names.memory_bytes()).sum();
        if total > NAMES_BYTES_MAX {
            dirs.sort_unstable_by_key(|dir| std::cmp::Reverse(dir.used));
        }
        while let Some(dir) = dirs.pop_if(|_| total > NAMES_BYTES_MAX) {
            total -= dir.names.memory_bytes();
            dir.names.clear();
        }
    }

    /// The longest unused of those that can be given back, if there are more than `max`.
    pub(super) fn surplus(&self, max: usize) -> Vec<u64> {
        if self.all.len() <= max {
            return Vec::new();
        }
        let idle = self.all.iter().filter(|(_, node)| node.is_idle());
        let mut idle: Vec<(u64, u64)> = idle.map(|(&ino, node)| (node.used, ino)).collect();
        idle.sort_unstable();
        let surplus = self.all.len() - max / 10 * 9;
        idle.into_iter().take(surplus).map(|(_, ino)| ino).collect()
    }
}
