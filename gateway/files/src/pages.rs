//! The kernel's pages, which go before somebody else writes.

use nacre_client::fs::PageCache;
use nacre_fuse::Notifier;
use std::future::Future;
use std::pin::Pin;

/// Lets the cluster's client drop the pages that the kernel has of a file.
pub struct Pages(pub Notifier);

impl PageCache for Pages {
    fn invalidate(&self, ino: u64) -> Pin<Box<dyn Future<Output = ()>>> {
        let notifier = self.0.clone();
        Box::pin(async move {
            // Of a file that the kernel does not know there are none.
            let _ = notifier.inval_inode(ino, 0, 0).await;
        })
    }
}
