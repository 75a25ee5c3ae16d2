//! Invalidating the names and attributes that the kernel has cached.

use crate::Notifier;
use crate::protocol::notification;
use crate::root::swap;
use rustix::io::Errno;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

/// Invalidates names and attributes of one mount. Like a [`Notifier`], it holds the device open.
pub struct Invalidator {
    device: OwnedFd,
    names: Notifier,
    root: u64,
}

impl Invalidator {
    /// `None` if this kernel cannot expire names safely. `root` is the node that is mounted. `names`
    /// must serve nothing else, because all of its threads may wait for a locked directory.
    pub fn new(device: BorrowedFd<'_>, names: Notifier, root: u64) -> io::Result<Option<Self>> {
        if !can_expire_names(&rustix::system::uname().release().to_string_lossy()) {
            tracing::info!(
                "names and attributes are not cached: that needs Linux 6.2 to 6.18, or 7.2 or later"
            );
            return Ok(None);
        }
        Ok(Some(Invalidator { device: device.try_clone_to_owned()?, names, root }))
    }

    /// Drops a node's attributes and ACLs. The kernel waits for no request here.
    pub fn invalidate_attributes(&self, node: u64) -> io::Result<()> {
        let message = notification::inval_inode(swap(node, self.root), -1, 0);
        match rustix::io::write(&self.device, &message) {
            // The kernel does not know the node, or the mount is gone.
            Ok(_) | Err(Errno::NOENT | Errno::NODEV | Errno::NOTCONN) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Ends a name's timeout. Mounts and working directories below it stay as they are. Waits for
    /// all calls that have the directory locked.
    pub async fn expire_name(&self, parent: u64, name: &[u8]) -> io::Result<()> {
        self.names.inval_entry(swap(parent, self.root), name).await
    }
}

/// Before 6.2, Linux detaches all mounts below the name. From 6.19 to 7.1 it skips absent names, and
/// names whose call is in progress.
fn can_expire_names(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else { return false };
    matches!((major, minor), (6, 2..=18) | (7, 2..) | (8.., _))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kernels_that_expire_every_name_are_supported() {
        for release in ["6.2.0-39-generic", "6.12.48+deb13-amd64", "6.18", "7.2-rc1", "10.0.1"] {
            assert!(can_expire_names(release), "{release}");
        }
        for release in ["5.15.0", "6.1.0-40-amd64", "6.19.3", "7.0.0", "7.1.9", "7", ""] {
            assert!(!can_expire_names(release), "{release}");
        }
    }
}
