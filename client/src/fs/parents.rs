//! The directories in which a file has names. Its inode records only one, which can be outdated.

use super::layout::Scope;
use super::{Answer, Errno, FileSystem};
use nacre_wire::errno::{EINVAL, ESTALE};
use nacre_wire::messages::{FsInode, FsName, FsOp};

/// Entries in one request of a search.
const PAGE_ENTRIES: u32 = 512;

impl FileSystem {
    /// The directories that contain a file. An MDS up to release 0.2.0, or one that has not yet
    /// counted a tree of release 0.1.0, can confirm only the one that the inode records.
    pub async fn parents(&self, file: &FsInode) -> Answer<Vec<u64>> {
        let request = FsOp::Lookup(FsName { parent: file.ino, name: "..".into() });
        let numbers = match self.mount.ask(request).await {
            Err(Errno(EINVAL)) => None,
            reply => reply?.xattrs.pop().and_then(|xattr| xattr.value),
        };
        let (numbers, scope) = (numbers.unwrap_or_default(), Scope::split(file.ino).0);
        let mut dirs: Vec<u64> =
            numbers.as_chunks().0.iter().map(|&dir| scope.join(u64::from_be_bytes(dir))).collect();
        if file.nlink > 0 && !dirs.contains(&file.parent) && self.is_in_parent(file).await? {
            dirs.push(file.parent);
        }
        Ok(dirs)
    }

    async fn is_in_parent(&self, file: &FsInode) -> Answer<bool> {
        let mut after = Some(0);
        while let Some(position) = after {
            let (entries, more) = match self.list(file.parent, position, PAGE_ENTRIES).await {
                Err(Errno(ESTALE)) => break,
                page => page?,
            };
            if entries.iter().any(|entry| entry.inode.ino == file.ino) {
                return Ok(true);
            }
            after = entries.last().map(|entry| entry.position).filter(|_| more);
        }
        Ok(false)
    }
}
