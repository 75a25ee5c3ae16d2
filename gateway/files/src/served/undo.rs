//! Tells the kernel's own truncation after a failed direct write from a program's `ftruncate`.

use super::{O_DIRECT, Served, errno};
use nacre_fuse::protocol::{Caller, Errno};
use nacre_fuse::{Answer, is_in_ftruncate};
use nacre_wire::messages::FsInode;

impl Served {
    /// The inode as it is, if the request only undoes a write and must change nothing.
    pub(super) async fn undone_write(
        &self,
        by: Caller,
        (node, handle): (u64, u64),
        size: u64,
    ) -> Answer<Option<FsInode>> {
        let file = self.open_files.get(handle)?;
        self.save_failed_writes(handle, true);
        let failures = file.failed_writes.take();
        // A write from a bad buffer fails before the kernel sends it, so only its caller shows it.
        let is_asked =
            if self.sizes.may_be(node, size) { is_in_ftruncate(by.pid) } else { Some(true) };
        let is_doubtful = is_asked.is_none() && file.flags & O_DIRECT != 0;
        if !failures.exist() && is_asked != Some(false) && !is_doubtful {
            return Ok(None);
        }
        // Unlike `attributes`, this does not wait for write-back, which the kernel holds.
        let current = file.files.grow(node, 0).await.map_err(errno)?;
        if is_asked == Some(false) || self.sizes.is_undoing(node, failures, current.size, size) {
            return Ok(Some(current));
        }
        // The kernel ignores an error, and a program succeeds once it has seen the new size.
        let cuts_unseen_data = size < current.size && !self.sizes.may_be(node, current.size);
        if is_doubtful && cuts_unseen_data { Err(Errno::STALE) } else { Ok(None) }
    }
}
