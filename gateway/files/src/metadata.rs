//! The kernel's names and attributes, which are invalidated before another client changes them.

use crate::in_flight::InFlight;
use nacre_client::fs::{FileSystem as Files, MetadataCache};
use nacre_fuse::{Invalidator, has_continued};
use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

/// How long an inode stays uncached after another client has changed it. Two mounts that change the
/// same directory would otherwise keep waiting for each other's names to time out.
const BACKOFF: Duration = Duration::from_secs(10);
/// Longer names are not cached: the node daemon's keeper passes on notifications of 250 bytes.
pub const CACHED_NAME_BYTES_MAX: usize = 200;

#[derive(Clone)]
pub struct Metadata {
    kernel: Rc<Invalidator>,
    pub in_flight: Rc<InFlight>,
    /// A rename with a whiteout recalls its own directory while it has that locked, and would wait
    /// for absent names to time out. After the first one, none is cached.
    pub has_whiteouts: Rc<Cell<bool>>,
}

impl Metadata {
    pub fn new(kernel: Invalidator) -> Metadata {
        Metadata { kernel: Rc::new(kernel), in_flight: Rc::default(), has_whiteouts: Rc::default() }
    }

    /// Lets the kernel cache what this session has capabilities for.
    pub fn attach(&self, files: &Files) {
        files.set_metadata_cache(Rc::new(self.clone()), BACKOFF);
    }

    /// Sends a notification about a name. Never resolves if that fails.
    async fn notify(&self, parent: u64, name: &[u8], send: impl Future<Output = io::Result<()>>) {
        // They may keep the directory locked for a whole outage, and a thread that waits for that
        // lock cannot be killed.
        self.in_flight.drain(parent).await;
        // A rename can make a cached name longer.
        if name.len() <= CACHED_NAME_BYTES_MAX {
            let Err(error) = send.await else { return };
            tracing::warn!(parent, %error, "cannot expire a name: waiting for its timeout");
        }
        std::future::pending().await
    }
}

impl MetadataCache for Metadata {
    fn invalidate_attributes(&self, inodes: &[u64]) {
        if let Err(error) = self.kernel.invalidate_attributes(inodes) {
            tracing::error!(%error, "cannot drop the kernel's attributes of a file");
        }
    }

    fn has_continued(&self, thread: u32) -> bool {
        has_continued(thread)
    }

    fn expire_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        let (this, name) = (self.clone(), name.to_vec());
        Box::pin(
            async move { this.notify(parent, &name, this.kernel.expire_name(parent, &name)).await },
        )
    }

    fn drop_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        let (this, name) = (self.clone(), name.to_vec());
        Box::pin(
            async move { this.notify(parent, &name, this.kernel.drop_name(parent, &name)).await },
        )
    }
}

/// A file that exists although the call that created it may still fail. The kernel would then keep
/// its name as absent, so dropping this revokes the directory's names.
pub struct Unannounced<'a> {
    pub files: &'a Files,
    pub parent: u64,
}

impl Unannounced<'_> {
    pub fn announce(self) {
        std::mem::forget(self);
    }
}

impl Drop for Unannounced<'_> {
    fn drop(&mut self) {
        self.files.revoke_cached(self.parent);
    }
}
