//! Keeping the kernel's size of an open file current.
//!
//! The kernel ignores attributes whose request crossed an invalidation of the file. If another
//! client has made the file longer, reads would then stop at the old end, and a mapping of the new
//! part would get `SIGBUS`, although `fstat` has shown the new size. In that case the size is sent
//! to the kernel separately.

use super::names::GONE;
use super::pages::PAGE_BYTES;
use super::{Answer, FileSystem, Mount};
use nacre_types::Instant;
use nacre_wire::messages::FsInode;
use std::rc::Rc;
use std::time::Duration;

/// How long a request may have waited in the kernel's queue before it arrived here.
pub(super) const QUEUE_TIME_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct KernelSize {
    /// The size that the kernel was given last.
    bytes: u64,
    /// Attributes that were requested before this time may be ignored.
    ignores_before: Option<Instant>,
    is_invalidating: bool,
    setters: u32,
}

impl KernelSize {
    /// Notes that an invalidation has begun (`None`), or when it has ended.
    pub(super) fn invalidated(&mut self, ended: Option<Instant>) {
        self.is_invalidating = ended.is_none();
        self.ignores_before = ended.map(|ended| ended + QUEUE_TIME_MAX).or(self.ignores_before);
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

impl Mount {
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
            self.with_node(ino, |node| {
                node.pages.size.setters -= 1;
                node.pages.size.bytes = size;
            });
        }
        self.with_node(ino, |node| node.inode.clone()).ok_or(GONE)
    }
}
