//! Directory quotas and recursive usage.
//!
//! A writer's limit is its reservation: the server has counted it against all quotas, so data
//! within it is never refused later. The limit here is never above the one at the server.

use super::nodes::Node;
use super::{Answer, Errno, FileSystem, Mount};
use nacre_types::Feature;
use nacre_wire::errno::{EIO, EOPNOTSUPP};
use nacre_wire::messages::{FsHold, FsLook, FsOp, FsSetQuota, FsUnreserve, FsUsage};
use prost::Message as _;
use std::rc::Rc;

impl FileSystem {
    /// Whether the cluster's level allows ACLs and quotas.
    pub fn has_acls_and_quotas(&self) -> bool {
        self.mount.cluster.current_osdmap().is_some_and(|map| map.has(Feature::FsQuotas))
    }

    /// Whether the metadata server has replied within the last few seconds.
    pub fn is_server_reachable(&self) -> bool {
        self.mount.has_lease()
    }

    /// What lies below a directory, and the quotas that apply to it. One request at any size.
    pub async fn usage(&self, ino: u64) -> Answer<FsUsage> {
        if !self.has_acls_and_quotas() {
            return Err(Errno(EOPNOTSUPP));
        }
        let mut reply = self.mount.ask(FsOp::Usage(FsLook { ino })).await?;
        let value = reply.xattrs.pop().and_then(|xattr| xattr.value);
        FsUsage::decode(value.unwrap_or_default()).map_err(|_| Errno(EIO))
    }

    /// Changes a directory's quota: `None` keeps a limit, and 0 removes it. Fails with `EPERM` on
    /// the root of a subvolume, `EBUSY` while clients of an earlier release are mounted, and
    /// `EAGAIN` while the server counts the tree.
    pub async fn set_quota(
        &self,
        ino: u64,
        max_bytes: Option<u64>,
        max_files: Option<u64>,
    ) -> Answer<()> {
        if !self.has_acls_and_quotas() {
            return Err(Errno(EOPNOTSUPP));
        }
        self.mount.ask(FsOp::SetQuota(FsSetQuota { ino, max_bytes, max_files })).await.map(drop)
    }
}

impl Mount {
    /// Returns the unused part of a file's reservation. It must not wait for writes, which may be
    /// waiting for the reservations of other clients.
    pub(super) async fn unreserve(self: &Rc<Mount>, ino: u64, recall: u64) {
        // A removed file that is being released frees all its space, so that goes first.
        let stays = |node: &Node| node.inode.nlink > 0 || node.opens > 0 || !node.giving;
        let _ = self.until(ino, |node| stays(node) || node.uses > 0).await;
        let lower = |node: &mut Node| {
            let is_writing = node.uses > 0 && node.needed <= node.inode.limit;
            let kept = node.inode.size.max(if is_writing { node.needed } else { 0 });
            (node.hold == FsHold::Exclusive).then(|| {
                node.inode.limit = node.inode.limit.min(kept);
                kept
            })
        };
        let limit = self.with_node(ino, lower).flatten();
        // If this fails, the server's limit stays higher than it has to be.
        let _ = self.ask(FsOp::Unreserve(FsUnreserve { ino, limit, recall })).await;
    }
}
