//! The kernel's cache of names and attributes as part of the capability protocol.
//!
//! The kernel may cache something only under a capability, and never past the lease. It is
//! [revoked](revoke) before that capability is released. A name belongs to the capability of the
//! inode that it leads to, which the server recalls before it removes or moves the name. An absent
//! name belongs to that of its directory.

mod revoke;

use super::layout::{SNAP_DIR_NAME, is_live};
use super::nodes::Node;
use super::{FileSystem, Mount};
use nacre_types::{Instant, mutant};
use nacre_wire::messages::{FsHold, FsInode};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

/// The kernel counts a timeout from when the calling thread runs again. That may take this long.
const APPLY_TIME_MAX: Duration = Duration::from_millis(500);
/// How long anything stays cached in a mount that can be taken over. The successor waits that long.
pub(super) const HANDOFF_TIME_MAX: Duration = Duration::from_secs(1);
/// Cached names, cached attributes and blocked inodes, each. Beyond it, nothing more is cached.
const ENTRIES_MAX: usize = 65_536;
/// An absent name is cached once it was missed this long ago. Before, it is likely to be created.
const MISS_AGE_MIN: Duration = Duration::from_millis(100);
/// Missed names that are remembered. With more, all are forgotten.
const MISSES_MAX: usize = 8192;

/// A cache of names and attributes above this client: the kernel's.
pub trait MetadataCache {
    /// Drops an inode's attributes, also those of a reply that is not applied yet. Never waits.
    fn invalidate_attributes(&self, ino: u64);

    /// Resolves when a name must be looked up again. It may wait for any call in that directory,
    /// and may miss the reply to a lookup that is not applied yet.
    fn expire_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>>;
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    /// The inode whose capability covers it.
    owner: u64,
    parent: u64,
    name: Box<[u8]>,
}

impl Name {
    fn new(owner: u64, parent: u64, name: &[u8]) -> Name {
        Name { owner, parent, name: name.into() }
    }
}

#[derive(Clone, Copy, PartialEq)]
struct Cached {
    until: Instant,
    /// Changes whenever the kernel gets the name again.
    serial: u64,
}

/// What the kernel may have cached, and until when.
#[derive(Default)]
pub(super) struct KernelCache {
    cache: Option<Rc<dyn MetadataCache>>,
    backoff: Duration,
    attributes: BTreeMap<u64, Instant>,
    names: BTreeMap<Name, Cached>,
    serial: u64,
    /// When each absent name was first looked up.
    misses: BTreeMap<Name, Instant>,
    /// By thread: the inode of a lookup whose reply may not be applied yet, and until when.
    unapplied: BTreeMap<u32, (u64, Instant)>,
    /// The inode of the reply that is being sent, when it was made, and its lifetime.
    replying: Option<(u64, Instant, Duration)>,
    /// Inodes of which nothing more is cached until then.
    blocked: BTreeMap<u64, Instant>,
    all_blocked_until: Option<Instant>,
    /// Until then the kernel may have what a predecessor gave it.
    pub(super) inherited_until: Option<Instant>,
}

impl KernelCache {
    pub(super) fn is_enabled(&self) -> bool {
        self.cache.is_some()
    }

    fn add_name(&mut self, name: Name, until: Instant) {
        self.serial += 1;
        let until = self.names.get(&name).map_or(until, |old| old.until.max(until));
        self.names.insert(name, Cached { until, serial: self.serial });
    }

    fn names_of(&self, owner: u64) -> impl Iterator<Item = (&Name, &Cached)> {
        self.names.range(Name::new(owner, 0, &[])..).take_while(move |one| one.0.owner == owner)
    }

    fn block(&mut self, ino: u64, until: Instant) {
        if self.blocked.len() < ENTRIES_MAX {
            let blocked = self.blocked.entry(ino).or_insert(until);
            *blocked = until.max(*blocked);
        } else {
            self.all_blocked_until = self.all_blocked_until.max(Some(until));
        }
    }

    fn may_cache(&self, node: &Node, now: Instant) -> bool {
        let blocked_until = self.blocked.get(&node.inode.ino).copied().max(self.all_blocked_until);
        let is_held = node.hold >= FsHold::Shared && !node.recalled && !node.is_leaving();
        // The server recalls nothing in a snapshot.
        let is_recallable = is_live(node.inode.ino) && node.inode.nlink > 0;
        self.is_enabled() && is_held && is_recallable && blocked_until <= Some(now)
    }
}

/// Each timeout must go into a reply without any await, followed by
/// [`call_answered`](FileSystem::call_answered).
impl FileSystem {
    /// Lets `cache` keep names and attributes. Nothing of an inode that another client changes, and
    /// no name in such a directory, is cached for `backoff`.
    pub fn set_metadata_cache(&self, cache: Rc<dyn MetadataCache>, backoff: Duration) {
        let mut kernel = self.mount.kernel.borrow_mut();
        (kernel.cache, kernel.backoff) = (Some(cache), backoff);
    }

    /// How long the cache may keep these attributes, of an inode that takes `allocated` bytes.
    pub fn attributes_timeout(&self, inode: &FsInode, allocated: u64) -> Duration {
        let (mount, now) = (&self.mount, self.mount.cluster.now());
        let is_counted = self.cached_allocation(inode) == Some(allocated);
        let is_stable = mount.with_node(inode.ino, |node| {
            node.show(inode)
                && node.is_synced()
                && !node.cutting
                && node.pages.are_stable()
                && !node.allocation.is_estimate(inode.size)
                && mount.kernel.borrow().may_cache(node, now)
        });
        let mut kernel = mount.kernel.borrow_mut();
        if !is_counted || is_stable != Some(true) || kernel.attributes.len() >= ENTRIES_MAX {
            return Duration::ZERO;
        }
        mount.lend(&mut kernel, inode.ino, |kernel, until| {
            kernel.attributes.insert(inode.ino, until);
        })
    }

    /// How long the cache may keep that a name leads to `inode`. `thread` is the caller of a
    /// lookup, and `None` for a call that has the directory locked.
    pub fn name_timeout(
        &self,
        parent: u64,
        name: &[u8],
        inode: &FsInode,
        thread: Option<u32>,
    ) -> Duration {
        let (mount, now, ino) = (&self.mount, self.mount.cluster.now(), inode.ino);
        let is_held = mount.with_node(ino, |node| {
            node.show(inode);
            mount.kernel.borrow().may_cache(node, now)
        });
        if is_held != Some(true) || !mount.may_cache_name(parent, name, Some(ino)) {
            return Duration::ZERO;
        }
        mount.lend(&mut mount.kernel.borrow_mut(), ino, |kernel, until| {
            kernel.add_name(Name::new(ino, parent, name), until);
            kernel.unapplied.extend(thread.map(|thread| (thread, (ino, now + APPLY_TIME_MAX))));
        })
    }

    /// How long the cache may keep that a name is absent.
    pub fn absence_timeout(&self, parent: u64, name: &[u8]) -> Duration {
        let (mount, now) = (&self.mount, self.mount.cluster.now());
        // `.snap` appears without a recall when the cluster is upgraded.
        if name == SNAP_DIR_NAME || !mount.may_cache_name(parent, name, None) {
            return Duration::ZERO;
        }
        let (mut kernel, name) = (mount.kernel.borrow_mut(), Name::new(parent, parent, name));
        if kernel.misses.len() >= MISSES_MAX {
            kernel.misses.clear();
        }
        if now < *kernel.misses.entry(name.clone()).or_insert(now) + MISS_AGE_MIN {
            return Duration::ZERO;
        }
        mount.lend(&mut kernel, parent, |kernel, until| kernel.add_name(name, until))
    }

    /// Notes that a thread has applied the reply to its last lookup.
    pub fn lookup_applied(&self, thread: u32) {
        self.mount.kernel.borrow_mut().unapplied.remove(&thread);
    }
}

impl Node {
    /// Notes that the kernel is given `inode`. True if that is current, and not the first under
    /// this capability. The first is not cached: an invalidation would make the kernel ignore it,
    /// and finish the call with a size and mode from before another client's change.
    fn show(&mut self, inode: &FsInode) -> bool {
        self.inode == *inode && std::mem::replace(&mut self.is_shown, true)
    }
}

impl Mount {
    fn may_cache_name(&self, parent: u64, name: &[u8], ino: Option<u64>) -> bool {
        let (kernel, now) = (self.kernel.borrow(), self.cluster.now());
        let is_current = |dir: &mut Node| kernel.may_cache(dir, now) && dir.find(name) == Some(ino);
        kernel.names.len() < ENTRIES_MAX && self.with_node(parent, is_current) == Some(true)
    }

    /// Returns a timeout that ends within the lease. Unless it is zero, `record` gets that end.
    fn lend(
        &self,
        kernel: &mut KernelCache,
        ino: u64,
        record: impl FnOnce(&mut KernelCache, Instant),
    ) -> Duration {
        let now = self.cluster.now();
        let until = match self.handoff.get() {
            Some(_) => self.lease_until.get().min(now + HANDOFF_TIME_MAX),
            None if mutant!(CachedPastLease) => now + Duration::from_secs(60),
            None => self.lease_until.get(),
        };
        if until <= now + APPLY_TIME_MAX {
            return Duration::ZERO;
        }
        record(kernel, until);
        kernel.replying = Some((ino, now, until.since(now)));
        self.save_kernel_cache(true);
        until.since(now) - APPLY_TIME_MAX
    }

    /// Forgets what has timed out.
    pub(super) fn trim_kernel_cache(&self) {
        let (mut kernel, now) = (self.kernel.borrow_mut(), self.cluster.now());
        kernel.attributes.retain(|_, until| now < *until);
        kernel.names.retain(|_, cached| now < cached.until);
        kernel.unapplied.retain(|_, (_, until)| now < *until);
        kernel.blocked.retain(|_, until| now < *until);
        kernel.inherited_until.take_if(|until| *until <= now);
        let is_empty = kernel.attributes.is_empty() && kernel.names.is_empty();
        self.save_kernel_cache(!is_empty || kernel.inherited_until.is_some());
    }
}
