//! Creates, links, removes and renames. Where several errors apply, the one of Linux is returned.

use super::errno::{Errno, Outcome, require};
use super::mount::Call;
use super::permissions::{SEARCH, WRITE};
use super::walk::{Dentry, Target};
use libc::{EBUSY, EEXIST, EINVAL, EISDIR, ENOENT, ENOTDIR, ENOTEMPTY, S_IFDIR, S_IFMT};
use nacre_client::fs::layout::is_directory;
use nacre_client::fs::{NewNode, acl};
use nacre_wire::messages::FsInode;
use tokio::sync::MutexGuard;

/// A new inode of the type `kind`.
pub fn node(kind: u32, mode: u32) -> NewNode {
    NewNode { mode: kind | mode & 0o7777, ..NewNode::default() }
}

fn require_free(at: &Dentry, mode: u32) -> Outcome<()> {
    require(at.inode.is_none(), EEXIST)?;
    require(!at.ends_in_slash || mode & S_IFMT == S_IFDIR, ENOENT)
}

fn require_type(inode: &FsInode, directory: bool) -> Outcome<()> {
    require(is_directory(inode) == directory, if directory { ENOTDIR } else { EISDIR })
}

impl Call {
    /// Checks a creation, and gives the inode its owner and its final mode.
    pub async fn prepare(&self, dir: &FsInode, node: NewNode, umask: u32) -> Outcome<NewNode> {
        let mode = acl::creation_mode(self.may_create(dir, node.mode).await?, umask);
        Ok(NewNode { mode, uid: self.user.uid, gid: self.user.gid, ..node })
    }

    pub async fn make(&self, at: &Dentry, node: NewNode, umask: u32) -> Outcome<FsInode> {
        require_free(at, node.mode)?;
        Ok(self.files.make(at.dir.ino, &at.name, self.prepare(&at.dir, node, umask).await?).await?)
    }

    pub async fn link(&self, inode: &FsInode, at: &Dentry) -> Outcome<()> {
        require_free(at, 0)?;
        self.may_link(inode, &at.dir).await?;
        require(!is_directory(inode), libc::EPERM)?;
        // A file that is reachable only because it is open must not get a name in the root again.
        require(inode.nlink > 0 && self.has_name_in_root(inode).await?, ENOENT)?;
        Ok(self.files.link(inode.ino, at.dir.ino, &at.name).await.map(drop)?)
    }

    /// In a sticky directory, a permission depends on the inode, but a request has only its name.
    /// This keeps other calls from replacing the inode, and looks the names up again.
    async fn lock_sticky(&self, names: &mut [&mut Dentry]) -> Outcome<Option<MutexGuard<'_, ()>>> {
        if names.iter().all(|at| at.dir.mode & libc::S_ISVTX == 0) {
            return Ok(None);
        }
        let guard = self.sticky_names.lock().await;
        for at in names.iter_mut().filter(|at| at.is_ordinary()) {
            at.inode = self.step(at.dir.clone(), at.name.clone()).await?.inode;
        }
        Ok(Some(guard))
    }

    pub async fn remove(&self, target: Target, directory: bool) -> Outcome<()> {
        let mut at = self.dentry(target, false).await?;
        let _guard = self.lock_sticky(&mut [&mut at]).await?;
        let errno = match &at.name[..] {
            _ if !directory => EISDIR,
            b"." => EINVAL,
            b".." => ENOTEMPTY,
            _ => EBUSY,
        };
        require(at.is_ordinary(), errno)?;
        let inode = at.inode.as_ref().ok_or(Errno(ENOENT))?;
        if at.ends_in_slash && !directory {
            require_type(at.existing()?, directory)?;
        }
        self.may_delete(&at.dir, inode).await?;
        require_type(inode, directory)?;
        Ok(self.files.remove(at.dir.ino, &at.name, directory).await?)
    }

    pub async fn rename(&self, old: Target, new: Target) -> Outcome<()> {
        let (mut from, mut to) = (self.dentry(old, false).await?, self.dentry(new, false).await?);
        let _guard = self.lock_sticky(&mut [&mut from, &mut to]).await?;
        loop {
            require(from.is_ordinary() && to.is_ordinary(), EBUSY)?;
            if Some(from.existing()?.ino) == to.existing().ok().map(|old| old.ino) {
                return Ok(());
            }
            self.check_rename(&from, &to).await?;
            // A file that appears after the check may be one that this user must not replace.
            let flags = if to.inode.is_none() { libc::RENAME_NOREPLACE } else { 0 };
            let renamed =
                self.files.rename((from.dir.ino, &from.name), (to.dir.ino, &to.name), flags);
            match renamed.await.map_err(Errno::from) {
                Err(Errno(EEXIST)) if flags != 0 => to = self.step(to.dir, to.name).await?,
                result => return result,
            }
        }
    }

    async fn check_rename(&self, from: &Dentry, to: &Dentry) -> Outcome<()> {
        let (moved, changes_parent) = (from.existing()?, from.dir.ino != to.dir.ino);
        require(is_directory(moved) || !to.ends_in_slash, ENOTDIR)?;
        for (top, dir, errno) in [(&from.inode, &to.dir, EINVAL), (&to.inode, &from.dir, ENOTEMPTY)]
        {
            if let Some(top) = top.as_ref().filter(|top| changes_parent && is_directory(top)) {
                require(!self.is_below(dir.ino, top.ino).await?, errno)?;
            }
        }
        self.may_delete(&from.dir, moved).await?;
        match &to.inode {
            Some(old) => {
                self.may_delete(&to.dir, old).await.and(require_type(old, is_directory(moved)))?
            }
            None => self.may(&to.dir, WRITE | SEARCH).await?,
        }
        if changes_parent && is_directory(moved) { self.may(moved, WRITE).await } else { Ok(()) }
    }
}
