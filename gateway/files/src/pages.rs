//! The kernel's pages, which go before somebody else writes.

use nacre_client::fs::PageCache;
use nacre_fuse::Notifier;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

/// Lets the cluster's client drop the pages that the kernel has of a file. Before Linux 6.16 that
/// is not enough for shared mappings: use [`Served::page_cache`](crate::Served::page_cache).
pub struct Pages(pub Notifier);

impl PageCache for Pages {
    fn page_bytes(&self) -> u64 {
        nacre_fuse::page_bytes()
    }

    fn invalidate(&self, ino: u64) -> Pin<Box<dyn Future<Output = ()>>> {
        self.invalidate_range(ino, 0..u64::MAX)
    }

    fn invalidate_range(&self, ino: u64, range: Range<u64>) -> Pin<Box<dyn Future<Output = ()>>> {
        let notifier = self.0.clone();
        // A length of 0 stands for the rest of the file.
        let length = if range.end >= i64::MAX as u64 { 0 } else { range.end - range.start };
        Box::pin(async move {
            if let Err(error) = notifier.inval_inode(ino, range.start, length).await {
                tracing::error!(ino, %error, "cannot drop the kernel's pages of a file");
            }
        })
    }

    fn raise_size(&self, ino: u64, size: u64, last_byte: u8) -> Pin<Box<dyn Future<Output = ()>>> {
        let notifier = self.0.clone();
        Box::pin(async move {
            if let Err(error) = notifier.store(ino, size - 1, &[last_byte]).await {
                tracing::error!(ino, %error, "cannot give the kernel the size of a file");
            }
        })
    }
}
