//! Invalidating the names and attributes that the kernel has cached.
//!
//! Attributes are invalidated before the serving thread continues. The kernel takes only the read
//! side of one lock for that, which an unmount takes for writing. But the unmount waits for other
//! notifications, those for locked pages, and the pages for the serving thread. So while any
//! notification is outstanding, another thread makes the call.

use crate::Notifier;
use crate::kernel::Release;
use crate::notifier::{are_any_outstanding, fail_if_mounted};
use crate::progress::{is_blocked, is_observable, own_thread};
use crate::protocol::notification;
use crate::root::swap;
use rustix::io::Errno;
use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const CHECK_PERIOD: Duration = Duration::from_millis(10);
/// A thread that is blocked in the kernel at this many checks in a row waits for an unmount. One that
/// only lacks a CPU is awaited without limit.
const BLOCKED_CHECKS_MAX: u32 = 200;

/// Invalidates names and attributes of one mount. Like a [`Notifier`], it holds the device open.
pub struct Invalidator {
    device: Arc<OwnedFd>,
    /// The thread that waits for an unmount. No program can use the cache any more.
    blocked: RefCell<Option<JoinHandle<()>>>,
    names: Notifier,
    root: u64,
}

impl Invalidator {
    /// `None` if this kernel cannot expire names safely. `root` is the node that is mounted. `names`
    /// must serve nothing else, because all of its threads may wait for a locked directory.
    pub fn new(device: BorrowedFd<'_>, names: Notifier, root: u64) -> io::Result<Option<Self>> {
        if !Release::running().can_expire_names() {
            tracing::info!(
                "names and attributes are not cached: that needs Linux 6.2 to 6.18, or 7.2 or later"
            );
            return Ok(None);
        }
        if !is_observable() {
            tracing::info!("names and attributes are not cached: /proc does not show this process");
            return Ok(None);
        }
        let device = Arc::new(device.try_clone_to_owned()?);
        Ok(Some(Invalidator { device, blocked: RefCell::default(), names, root }))
    }

    /// Drops the attributes and ACLs of nodes. Waits for no request.
    pub fn invalidate_attributes(&self, nodes: &[u64]) -> io::Result<()> {
        let nodes: Vec<u64> = nodes.iter().map(|&node| swap(node, self.root)).collect();
        if !are_any_outstanding() {
            return invalidate(&self.device, &nodes);
        }
        if self.blocked.borrow().as_ref().is_some_and(|thread| !thread.is_finished()) {
            return Ok(());
        }
        let ((sender, receiver), id) = (mpsc::channel(), Arc::new(OnceLock::new()));
        let (device, copy, own_id) = (self.device.clone(), nodes.clone(), id.clone());
        let spawned = thread::Builder::new().name("fuse-notify".into()).spawn(move || {
            own_id.get_or_init(own_thread);
            let _ = sender.send(invalidate(&device, &copy));
        });
        let Ok(thread) = spawned else { return invalidate(&self.device, &nodes) };
        let mut checks = 0;
        while checks < BLOCKED_CHECKS_MAX {
            checks = match receiver.recv_timeout(CHECK_PERIOD) {
                Ok(result) => return result,
                Err(error @ RecvTimeoutError::Disconnected) => return Err(io::Error::other(error)),
                Err(_) if id.get().copied().flatten().is_some_and(is_blocked) => checks + 1,
                Err(_) => 0,
            };
        }
        self.blocked.replace(Some(thread));
        Ok(())
    }

    /// Ends a name's timeout. Mounts and working directories below it stay as they are. Waits for
    /// all calls that have the directory locked.
    pub async fn expire_name(&self, parent: u64, name: &[u8]) -> io::Result<()> {
        self.names.inval_entry(swap(parent, self.root), name).await
    }

    /// Removes a name, so that a lookup in progress cannot give it a new timeout. Detaches the
    /// mounts below it. Waits for all calls that have the directory locked.
    pub async fn drop_name(&self, parent: u64, name: &[u8]) -> io::Result<()> {
        self.names.send(notification::drop_entry(swap(parent, self.root), name)).await
    }
}

fn invalidate(device: &OwnedFd, nodes: &[u64]) -> io::Result<()> {
    for &node in nodes {
        match rustix::io::write(device, &notification::inval_inode(node, -1, 0)) {
            // The kernel does not know the node, or the mount is gone.
            Ok(_) | Err(Errno::NOENT | Errno::NODEV | Errno::NOTCONN) => {}
            Err(error) => return fail_if_mounted(device.as_fd(), error.into()),
        }
    }
    Ok(())
}
