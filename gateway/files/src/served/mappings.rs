//! What older kernels leave undone for shared mappings.

use super::Served;
use crate::Pages;
use crate::open_files::OpenFile;
use nacre_client::fs::PageCache;
use nacre_fuse::{Notifier, WriteBackBarrier, direct_io_misses_mappings};
use std::cell::{Cell, OnceCell};
use std::ops::Range;
use std::pin::Pin;
use std::rc::{Rc, Weak};

pub(super) struct Mappings {
    pub(super) barrier: OnceCell<Rc<WriteBackBarrier>>,
    are_missed_by_direct_io: bool,
    /// No file uses the page cache, so the kernel refuses shared mappings.
    pub(super) is_cache_bypassed: Cell<bool>,
}

impl Default for Mappings {
    fn default() -> Mappings {
        Mappings {
            barrier: OnceCell::new(),
            are_missed_by_direct_io: direct_io_misses_mappings(),
            is_cache_bypassed: Cell::new(false),
        }
    }
}

/// Pages whose invalidation also waits for the write-back that the kernel has already queued.
/// Otherwise that could arrive after another machine has written the page, and undo its write.
struct AwaitedPages {
    pages: Pages,
    barrier: Rc<WriteBackBarrier>,
    served: Weak<Served>,
}

impl PageCache for AwaitedPages {
    fn page_bytes(&self) -> u64 {
        self.pages.page_bytes()
    }

    fn invalidate(&self, ino: u64) -> Pin<Box<dyn Future<Output = ()>>> {
        self.invalidate_range(ino, 0..u64::MAX)
    }

    fn invalidate_range(&self, ino: u64, range: Range<u64>) -> Pin<Box<dyn Future<Output = ()>>> {
        let dropped = self.pages.invalidate_range(ino, range);
        let (barrier, served) = (self.barrier.clone(), self.served.clone());
        Box::pin(async move {
            dropped.await;
            // The kernel releases a file only after the replies to its WRITEs.
            if served.upgrade().is_some_and(|served| served.open_files.may_be_mapped(ino)) {
                barrier.wait(ino).await;
            }
        })
    }

    fn raise_size(&self, ino: u64, size: u64, last_byte: u8) -> Pin<Box<dyn Future<Output = ()>>> {
        self.pages.raise_size(ino, size, last_byte)
    }
}

impl Served {
    /// The kernel's pages, for the client of each session. Call this before the mount is served.
    pub fn page_cache(self: &Rc<Self>, notifier: Notifier) -> Rc<dyn PageCache> {
        let Some(barrier) = WriteBackBarrier::new(&notifier) else {
            return Rc::new(Pages(notifier));
        };
        let barrier = self.mappings.barrier.get_or_init(|| barrier).clone();
        Rc::new(AwaitedPages { pages: Pages(notifier), barrier, served: Rc::downgrade(self) })
    }

    /// Has the kernel pass on every read and write. Call this before the mount is served.
    #[doc(hidden)]
    pub fn bypass_page_cache(&self) {
        self.mappings.is_cache_bypassed.set(true);
    }

    /// Writes back what mappings have stored, before I/O on a file that bypasses the cache.
    pub(super) async fn collect_for_direct_io(&self, file: &OpenFile) {
        if self.mappings.are_missed_by_direct_io && file.bypasses_cache() {
            file.files.collect_mapped_writes(file.ino).await;
        }
    }
}
