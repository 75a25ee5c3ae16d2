//! Extended attributes.

use super::{Answer, Errno, FileSystem, acl};
use bytes::Bytes;
use nacre_wire::errno::{ENODATA, EOPNOTSUPP};
use nacre_wire::messages::{FsHold, FsLook, FsOp, FsXattr};

/// The attributes of an inode are cached if they are no larger than this together.
const CACHED_BYTES_MAX: usize = 1024;

impl FileSystem {
    /// All of an inode, by name.
    pub async fn xattrs(&self, ino: u64) -> Answer<Vec<(Bytes, Bytes)>> {
        // The kernel asks for one before each write, and for the ACL at each permission check.
        if let Some(all) = self.cached_xattrs(ino) {
            return Ok(all);
        }
        let reply = self.mount.ask(FsOp::GetXattrs(FsLook { ino })).await?;
        let is_real = |one: &&FsXattr| !acl::is_acl(&one.name) || one.flags & acl::ENFORCED != 0;
        // Copied, because a slice would keep the whole receive buffer.
        let pair = |one: &FsXattr| {
            let value = one.value.as_deref().unwrap_or_default();
            (Bytes::copy_from_slice(&one.name), Bytes::copy_from_slice(value))
        };
        let all: Vec<(Bytes, Bytes)> = reply.xattrs.iter().filter(is_real).map(pair).collect();
        let bytes = all.iter().map(|one| size_of_val(one) + one.0.len() + one.1.len());
        if let Some(seen) = reply.seen.first().filter(|_| bytes.sum::<usize>() <= CACHED_BYTES_MAX)
        {
            self.mount.with_node(ino, |node| node.xattrs = Some((seen.inode.change, all.clone())));
        }
        Ok(all)
    }

    fn cached_xattrs(&self, ino: u64) -> Option<Vec<(Bytes, Bytes)>> {
        let nodes = self.mount.nodes.borrow();
        let node =
            nodes.get(ino).filter(|node| node.hold >= FsHold::Shared && !node.is_leaving())?;
        match &node.xattrs {
            _ if !self.mount.has_lease() => None,
            Some((change, all)) if *change == node.inode.change => Some(all.clone()),
            _ => (node.inode.xattrs == 0).then(Vec::new),
        }
    }

    /// The value of one extended attribute; `ENODATA` if the inode has none of that name.
    pub async fn xattr(&self, ino: u64, name: &[u8]) -> Answer<Bytes> {
        let all = self.xattrs(ino).await?;
        all.into_iter().find(|(key, _)| key == name).map(|(_, value)| value).ok_or(Errno(ENODATA))
    }

    /// Sets one, or with `None` removes it. `flags` are those of `setxattr`.
    pub async fn set_xattr(
        &self,
        ino: u64,
        name: &Bytes,
        value: Option<Bytes>,
        flags: u32,
    ) -> Answer<()> {
        // A server of an earlier release would store an ACL and ignore it.
        if acl::is_acl(name) && !self.has_acls_and_quotas() {
            return Err(Errno(EOPNOTSUPP));
        }
        let set = FsXattr { ino, name: name.clone(), value, flags };
        self.mount.ask(FsOp::SetXattr(set)).await.map(drop)
    }
}
