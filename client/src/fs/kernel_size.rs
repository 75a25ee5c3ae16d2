//! Keeping the kernel's size of an open file current.
//!
//! The kernel ignores attributes whose request crossed an invalidation of the file. If another
//! client has made the file longer, reads would then stop at the old end, and a mapping of the new
//! part would get `SIGBUS`, although `fstat` has shown the new size. In that case the size is sent
//! to the kernel separately.
//!
//! `sendfile`, `splice` and page faults do not request attributes at all. For them the size is sent
//! when a lock is granted, and polled while a file is open for reading without a capability.

use super::layout::is_file;
use super::names::GONE;
use super::nodes::Node;
use super::pages::PAGE_BYTES;
use super::work::Work;
use super::{Answer, FileSystem, Mount};
use nacre_types::Instant;
use nacre_wire::messages::{FsHold, FsInode};
use std::rc::Rc;
use std::time::Duration;

/// How long a request may have waited in the kernel's queue before it arrived here.
pub(super) const QUEUE_TIME_MAX: Duration = Duration::from_millis(250);
/// Each poll recalls the file from its writer, so the period doubles while the file does not grow.
const POLL_PERIOD_MIN: Duration = Duration::from_secs(1);
const POLL_PERIOD_MAX: Duration = Duration::from_secs(32);

#[derive(Debug, Default)]
pub(super) struct KernelSize {
    /// The size that the kernel was given last.
    bytes: u64,
    /// Attributes that were requested before this time may be ignored.
    ignores_before: Option<Instant>,
    is_invalidating: bool,
    setters: u32,
    poll: SizePoll,
}

#[derive(Clone, Copy, Debug, Default)]
enum SizePoll {
    /// The kernel's size is current.
    #[default]
    Idle,
    Due {
        at: Instant,
        period: Duration,
    },
    Running,
}

impl KernelSize {
    /// Notes that an invalidation has begun (`None`), or when it has ended.
    pub(super) fn invalidated(&mut self, ended: Option<Instant>) {
        self.is_invalidating = ended.is_none();
        self.ignores_before = ended.map(|ended| ended + QUEUE_TIME_MAX).or(self.ignores_before);
    }

    /// Notes a write by this client, from which the kernel has learned a size.
    pub(super) fn written(&mut self, end: u64) {
        self.bytes = self.bytes.max(end);
    }

    /// Notes a read, from which the kernel may learn that the file has become shorter.
    pub(super) fn limit_to(&mut self, size: u64) {
        self.bytes = self.bytes.min(size);
    }

    /// While this is true the kernel may wait for a locked page, so requests must be served.
    pub(super) fn is_being_set(&self) -> bool {
        self.setters > 0
    }

    /// Whether a request that arrived at that time may have been sent before an invalidation.
    pub(super) fn may_have_crossed(&self, arrived: Instant) -> bool {
        self.is_invalidating || self.ignores_before.is_some_and(|before| arrived < before)
    }

    fn may_miss(&self, size: u64, requested: Instant) -> bool {
        size > self.bytes && self.may_have_crossed(requested)
    }
}

impl FileSystem {
    /// [`attributes`](Self::attributes) for a caller that passes them to its page cache.
    pub async fn attributes_for_cache(&self, ino: u64) -> Answer<FsInode> {
        let (mount, requested) = (self.mount.clone(), self.mount.cluster.now());
        let inode = self.attributes(ino).await?;
        let may_miss = mount.with_node(ino, |node| {
            let may_miss = node.opens > 0 && node.pages.size.may_miss(inode.size, requested);
            if !may_miss {
                node.pages.size.bytes = inode.size;
            }
            may_miss
        });
        match may_miss {
            Some(true) => self.mount.in_background(mount.raise_kernel_size(ino)).await,
            _ => Ok(inode),
        }
    }
}

impl Node {
    fn may_have_grown(&self) -> bool {
        let is_behind = self.hold < FsHold::Shared || self.inode.size > self.pages.size.bytes;
        self.opens > 0 && is_file(&self.inode) && is_behind
    }
}

impl Mount {
    /// Sends the kernel the size of an open file that another client has made longer, and returns
    /// whether it has. Not while the pool is full: the writer could not release the file then.
    pub(super) async fn refresh_size(self: &Rc<Mount>, ino: u64) -> bool {
        let may_have_grown = self.with_node(ino, |node| node.may_have_grown()) == Some(true);
        if !may_have_grown || !self.has_page_cache() || self.data.is_full() {
            return false;
        }
        let Ok(inode) = FileSystem { mount: self.clone() }.attributes(ino).await else {
            return false;
        };
        let has_grown = self.with_node(ino, |node| {
            node.pages.size.limit_to(inode.size);
            inode.size > node.pages.size.bytes
        });
        has_grown == Some(true)
            && self.in_background(self.clone().raise_kernel_size(ino)).await.is_ok()
    }

    /// Starts the polls that are due.
    pub(super) fn poll_sizes(self: &Rc<Mount>) {
        if !self.has_page_cache() || !self.has_lease() {
            return;
        }
        let now = self.cluster.now();
        for (ino, node) in self.nodes.borrow_mut().iter_mut() {
            // A poll for a writer would take `Exclusive` from the other writer.
            let is_needed = node.may_have_grown() && !node.pages.has_writers();
            node.pages.size.poll = match node.pages.size.poll {
                SizePoll::Running => continue,
                _ if node.opens == 0 => SizePoll::Idle,
                SizePoll::Idle if is_needed => {
                    SizePoll::Due { at: now + POLL_PERIOD_MIN, period: POLL_PERIOD_MIN }
                }
                SizePoll::Due { at, period } if at <= now && is_needed => {
                    self.start(Work::Run(Box::pin(self.clone().poll_size(ino, period))));
                    SizePoll::Running
                }
                SizePoll::Due { at, .. } if at <= now => SizePoll::Idle,
                unchanged => unchanged,
            };
        }
    }

    async fn poll_size(self: Rc<Mount>, ino: u64, period: Duration) {
        let period = match self.refresh_size(ino).await {
            true => POLL_PERIOD_MIN,
            false => (period * 2).min(POLL_PERIOD_MAX),
        };
        let at = self.cluster.now() + period;
        self.with_node(ino, |node| node.pages.size.poll = SizePoll::Due { at, period });
    }

    async fn raise_kernel_size(self: Rc<Mount>, ino: u64) -> Answer<FsInode> {
        self.pass_fence(ino, 0..0).await?;
        let _used = self.use_for_pages(ino).await?;
        let (size, wrote) =
            self.with_node(ino, |node| (node.inode.size, node.wrote)).ok_or(GONE)?;
        let last = size.saturating_sub(1);
        // A damaged object fails the read that needs it, not `stat`.
        let byte = self.read(ino, last..size).await.ok().and_then(|bytes| bytes.first().copied());
        let page = last - last % PAGE_BYTES..last - last % PAGE_BYTES + PAGE_BYTES;
        let is_needed = self.with_node(ino, |node| {
            // A kernel that has the last page knows of it, and a mapping may have changed the byte.
            let is_needed = node.wrote == wrote && !node.pages.covers_any_of(&page);
            if is_needed && last == page.start {
                node.pages.fill(page, self.cluster.now());
            }
            is_needed
        });
        let cache = self.pages.borrow().clone();
        if let (Some(true), Some(byte), Some(cache)) = (is_needed, byte, cache) {
            self.with_node(ino, |node| node.pages.size.setters += 1);
            self.wake(ino);
            cache.raise_size(ino, size, byte).await;
            // The byte may have replaced that of a write that had its page locked.
            if self.with_node(ino, |node| node.wrote != wrote) == Some(true) {
                self.invalidate(ino, last..size).await;
            }
            self.with_node(ino, |node| {
                node.pages.size.setters -= 1;
                node.pages.size.bytes = size;
            });
        }
        self.with_node(ino, |node| node.inode.clone()).ok_or(GONE)
    }
}
