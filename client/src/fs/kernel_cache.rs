//! The kernel's cache of names and attributes as part of the capability protocol.
//!
//! The kernel may cache something only under a capability, and never past the lease. It is
//! [revoked](revoke) before that capability is released. A name belongs to the capability of the
//! inode that it leads to, which the server recalls before it removes or moves the name. An absent
//! name belongs to that of its directory.

mod revoke;
mod suspects;
mod unapplied;

use super::layout::{is_directory, is_live};
use super::nodes::Node;
use super::{FileSystem, Mount};
use nacre_types::{Instant, mutant};
use nacre_wire::messages::{FsHold, FsInode};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use unapplied::{Subject, Unapplied};

/// How long before the lease a timeout ends. It covers a [late](unapplied) start of the timeout
/// when this process can no longer revoke anything.
const LEASE_MARGIN: Duration = Duration::from_millis(500);
/// How long anything stays cached in a mount that can be taken over. The successor waits that long.
pub(super) const HANDOFF_TIME_MAX: Duration = Duration::from_secs(1);
/// Cached names, cached attributes and blocked inodes, each. Beyond it, nothing more is cached.
const ENTRIES_MAX: usize = 65_536;
/// An absent name is cached once it was missed this long ago. Before, it is likely to be created.
const MISS_AGE_MIN: Duration = Duration::from_millis(100);
/// Missed names that are remembered. With more, all are forgotten.
const MISSES_MAX: usize = 8192;

/// A cache of names and attributes above this client: the kernel's. It must have valid attributes
/// of a directory, or [request](FileSystem::attributes_for_cache) them, to use a name in it.
pub trait MetadataCache {
    /// Drops the attributes of inodes, also those of a reply that is not applied yet. Waits for no
    /// call.
    fn invalidate_attributes(&self, inodes: &[u64]);

    /// Whether a thread is known to have applied the replies that it was sent.
    fn has_continued(&self, thread: u32) -> bool;

    /// Resolves when a name must be looked up again. It may wait for any call in that directory,
    /// and may miss the reply to a lookup that is not applied yet.
    fn expire_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>>;

    /// Like [`expire_name`](Self::expire_name), but misses no reply. Only for a name that is wrong,
    /// because it also detaches the mounts and working directories below it.
    fn drop_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>>;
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

    /// The inode that it leads to, unless it is absent.
    fn target(&self) -> Option<u64> {
        (self.owner != self.parent).then_some(self.owner)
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
    /// By thread.
    unapplied: BTreeMap<u32, Unapplied>,
    /// The [suspect](suspects) names whose timeout has started, and when it ends.
    suspects: BTreeMap<Name, Instant>,
    /// The suspect names that are wrong, and are being removed from the kernel.
    removing: BTreeSet<Name>,
    /// The inode of the reply that is being sent, and when it was made.
    replying: Option<(u64, Instant)>,
    /// The end of all timeouts that have started on time.
    lent_until: Option<Instant>,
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

    fn is_in_use(&self) -> bool {
        let has_names = !self.names.is_empty() || self.all_suspects().next().is_some();
        has_names || !self.attributes.is_empty() || self.inherited_until.is_some()
    }

    /// When the newest unapplied reply with a name was made.
    fn newest_reply(&self, name: &Name) -> Option<Instant> {
        let replies = self.unapplied.values().filter(|reply| reply.names.contains(name));
        replies.map(|reply| reply.made).max()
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

    fn is_blocked(&self, ino: u64, now: Instant) -> bool {
        self.blocked.get(&ino).copied().max(self.all_blocked_until) > Some(now)
    }

    pub(super) fn may_cache(&self, node: &Node, now: Instant) -> bool {
        let is_held = node.hold >= FsHold::Shared && !node.recalled && !node.is_leaving();
        // The server recalls nothing in a snapshot.
        let is_recallable = is_live(node.inode.ino) && node.inode.nlink > 0;
        self.is_enabled() && is_held && is_recallable && !self.is_blocked(node.inode.ino, now)
    }
}

/// Each timeout must go into a reply without any await, followed by
/// [`call_answered`](FileSystem::call_answered). `thread` is the caller, or 0 if it is unknown.
impl FileSystem {
    /// Lets `cache` keep names and attributes. Nothing of an inode that another client changes, and
    /// no name in such a directory, is cached for `backoff`.
    pub fn set_metadata_cache(&self, cache: Rc<dyn MetadataCache>, backoff: Duration) {
        let mut kernel = self.mount.kernel.borrow_mut();
        (kernel.cache, kernel.backoff) = (Some(cache), backoff);
        kernel.cancel_inherited_attributes();
    }

    /// How long the cache may keep these attributes, of an inode that takes `allocated` bytes.
    pub fn attributes_timeout(&self, inode: &FsInode, allocated: u64, thread: u32) -> Duration {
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
        if is_directory(inode) && kernel.all_suspects().any(|name| name.parent == inode.ino) {
            return Duration::ZERO;
        }
        mount.lend(&mut kernel, inode.ino, None, thread)
    }

    /// How long the cache may keep that a name leads to `inode`.
    pub fn name_timeout(&self, parent: u64, name: &[u8], inode: &FsInode, thread: u32) -> Duration {
        let (mount, now, ino) = (&self.mount, self.mount.cluster.now(), inode.ino);
        let is_held = mount.with_node(ino, |node| {
            node.show(inode);
            mount.kernel.borrow().may_cache(node, now)
        });
        if is_held != Some(true) || !mount.may_cache_name(parent, name, Some(ino)) {
            return Duration::ZERO;
        }
        mount.lend(&mut mount.kernel.borrow_mut(), ino, Some(Name::new(ino, parent, name)), thread)
    }

    /// How long the cache may keep that a name is absent.
    pub fn absence_timeout(&self, parent: u64, name: &[u8], thread: u32) -> Duration {
        let (mount, now) = (&self.mount, self.mount.cluster.now());
        // `.snap` appears without a recall when the cluster is upgraded.
        if self.names_snap_dir(name) || !mount.may_cache_name(parent, name, None) {
            return Duration::ZERO;
        }
        let (mut kernel, name) = (mount.kernel.borrow_mut(), Name::new(parent, parent, name));
        if kernel.misses.len() >= MISSES_MAX {
            kernel.misses.clear();
        }
        if now < *kernel.misses.entry(name.clone()).or_insert(now) + MISS_AGE_MIN {
            return Duration::ZERO;
        }
        mount.lend(&mut kernel, parent, Some(name), thread)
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
        kernel.names.len() < ENTRIES_MAX
            && !kernel.removing.iter().any(|name| name.parent == parent)
            && self.with_node(parent, is_current) == Some(true)
    }

    /// Returns a timeout that ends within the lease, for a name or else for the attributes of `ino`.
    fn lend(
        &self,
        kernel: &mut KernelCache,
        ino: u64,
        name: Option<Name>,
        thread: u32,
    ) -> Duration {
        let now = self.cluster.now();
        let until = match self.handoff.get() {
            Some(_) => self.lease_until.get().min(now + HANDOFF_TIME_MAX),
            None if mutant!(CachedPastLease) => now + Duration::from_secs(60),
            None => self.lease_until.get(),
        };
        if thread == 0 || now + LEASE_MARGIN >= until {
            return Duration::ZERO;
        }
        let subject = if let Some(name) = &name {
            kernel.add_name(name.clone(), until);
            Subject::Name(ino)
        } else {
            let old = kernel.attributes.entry(ino).or_insert(until);
            *old = until.max(*old);
            Subject::Attributes(ino)
        };
        let (timeout, names) = (until.since(now) - LEASE_MARGIN, Vec::from_iter(name));
        let reply = Unapplied {
            subject,
            names,
            timeout,
            made: now,
            was_pending: false,
            is_released: false,
        };
        if !mutant!(LookupNotAwaited) {
            self.save_reply(thread, &reply);
            kernel.unapplied.insert(thread, reply);
        }
        kernel.replying = Some((ino, now));
        kernel.lent_until = kernel.lent_until.max(Some(until));
        self.save_kernel_cache(true);
        timeout
    }

    /// Forgets what has timed out, and revokes what would outlast the lease.
    pub(super) fn trim_kernel_cache(self: &Rc<Mount>) {
        self.forget_timed_out();
        if !self.has_lease() && self.kernel.borrow().lent_until <= Some(self.cluster.now()) {
            self.revoke_late_replies();
        }
    }

    fn forget_timed_out(&self) {
        self.poll_unapplied(|_| true);
        let (mut kernel, now) = (self.kernel.borrow_mut(), self.cluster.now());
        let unapplied: BTreeSet<_> = kernel.unapplied.values().map(|reply| reply.subject).collect();
        let stays = |subject, until| now < until || unapplied.contains(&subject);
        kernel.attributes.retain(|&ino, until| stays(Subject::Attributes(ino), *until));
        kernel.names.retain(|name, cached| stays(Subject::Name(name.owner), cached.until));
        kernel.blocked.retain(|_, until| now < *until);
        kernel.inherited_until.take_if(|until| *until <= now);
        kernel.suspects.retain(|_, until| now < *until);
        self.save_kernel_cache(kernel.is_in_use());
    }
}
