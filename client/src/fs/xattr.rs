//! Extended attributes.

use super::{Answer, Errno, FileSystem};
use bytes::Bytes;
use nacre_wire::errno::ENODATA;
use nacre_wire::messages::{FsHold, FsLook, FsOp, FsXattr};

impl FileSystem {
    /// All of an inode, by name.
    pub async fn xattrs(&self, ino: u64) -> Answer<Vec<(Bytes, Bytes)>> {
        // The kernel asks for one before each write.
        let has_none = {
            let nodes = self.mount.nodes.borrow();
            let node =
                nodes.get(ino).filter(|node| node.hold >= FsHold::Shared && !node.is_leaving());
            self.mount.has_lease() && node.is_some_and(|node| node.inode.xattrs == 0)
        };
        if has_none {
            return Ok(Vec::new());
        }
        let reply = self.mount.ask(FsOp::GetXattrs(FsLook { ino })).await?;
        let pair = |xattr: FsXattr| (xattr.name, xattr.value.unwrap_or_default());
        Ok(reply.xattrs.into_iter().map(pair).collect())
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
        let set = FsXattr { ino, name: name.clone(), value, flags };
        self.mount.ask(FsOp::SetXattr(set)).await.map(drop)
    }
}
