//! Who may do what: the rules that Linux applies to a mount, with `fs.protected_hardlinks` set.
//!
//! User 0 has all capabilities, and other users have none.

use super::errno::{Errno, Outcome, require};
use super::mount::Call;
use libc::{EACCES, EPERM, S_IFBLK, S_IFCHR, S_IFDIR, S_IFMT, S_ISGID, S_ISUID, S_ISVTX, S_IXGRP};
use nacre_client::fs::acl::{self, Acl};
use nacre_client::fs::layout::{Scope, is_directory, is_file};
use nacre_client::fs::{Changes, When};
use nacre_wire::messages::FsInode;

pub const READ: u32 = 4;
pub const WRITE: u32 = 2;
pub const SEARCH: u32 = 1;
const RUNS_AS_GROUP: u32 = S_ISGID | S_IXGRP;

#[derive(Clone)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

impl User {
    pub const ROOT: User = User { uid: 0, gid: 0, groups: Vec::new() };

    pub fn of_thread() -> std::io::Result<User> {
        use rustix::process::{getegid, geteuid, getgroups};
        let groups = getgroups()?.iter().map(|group| group.as_raw()).collect();
        Ok(User { uid: geteuid().as_raw(), gid: getegid().as_raw(), groups })
    }

    pub fn is_root(&self) -> bool {
        self.uid == 0
    }

    fn is_in(&self, gid: u32) -> bool {
        self.gid == gid || self.groups.contains(&gid)
    }

    pub fn owns(&self, inode: &FsInode) -> bool {
        self.is_root() || self.uid == inode.uid
    }

    pub fn acts_for_group(&self, gid: u32) -> bool {
        self.is_root() || self.is_in(gid)
    }

    pub fn sees_xattr(&self, name: &[u8]) -> bool {
        self.is_root() || !name.starts_with(b"trusted.")
    }

    /// The mode without the bits that a write or a new owner clears, if it has any.
    pub fn without_set_id(&self, inode: &FsInode) -> Option<u32> {
        let keeps_setgid = inode.mode & S_IXGRP == 0 && self.acts_for_group(inode.gid);
        let bits = if keeps_setgid { S_ISUID } else { S_ISUID | S_ISGID };
        (inode.mode & bits != 0 && !is_directory(inode)).then_some(inode.mode & !bits)
    }
}

impl Call {
    fn require_writable(&self, inode: &FsInode) -> Outcome<()> {
        let is_snapshot = matches!(Scope::split(inode.ino).0, Scope::Snapshot(_));
        require(!is_snapshot && !self.files.is_read_only(), libc::EROFS)
    }

    pub async fn is_allowed(&self, inode: &FsInode, wanted: u32) -> Outcome<bool> {
        let (user, has) = (&self.user, |shift: u32| inode.mode >> shift & wanted == wanted);
        if user.owns(inode) {
            return Ok(user.is_root() || has(6));
        }
        // Linux ignores an ACL whose mask is empty.
        if inode.xattrs > 0
            && inode.mode & libc::S_IRWXG != 0
            && let Some(value) = self.stored_xattr(inode.ino, acl::ACCESS).await?
        {
            let acl = Acl::decode(&value).ok_or(Errno(libc::EIO))?;
            return Ok(acl.grants(wanted, user.uid, inode.gid, &|gid| user.is_in(gid)));
        }
        Ok(has(if user.is_in(inode.gid) { 3 } else { 0 }))
    }

    pub async fn may(&self, inode: &FsInode, wanted: u32) -> Outcome<()> {
        if wanted & WRITE != 0 {
            self.require_writable(inode)?;
        }
        require(self.is_allowed(inode, wanted).await?, EACCES)
    }

    /// Returns the mode that the new inode may have.
    pub async fn may_create(&self, dir: &FsInode, mode: u32) -> Outcome<u32> {
        self.may(dir, WRITE | SEARCH).await?;
        require(self.user.is_root() || !matches!(mode & S_IFMT, S_IFBLK | S_IFCHR), EPERM)?;
        let is_foreign = dir.mode & S_ISGID != 0 && !self.user.acts_for_group(dir.gid);
        Ok(match mode & S_IFMT {
            S_IFDIR => mode & !(S_ISUID | S_ISGID),
            _ if is_foreign && mode & S_IXGRP != 0 => mode & !S_ISGID,
            _ => mode,
        })
    }

    pub async fn may_delete(&self, dir: &FsInode, inode: &FsInode) -> Outcome<()> {
        self.may(dir, WRITE | SEARCH).await?;
        require(dir.mode & S_ISVTX == 0 || self.user.owns(dir) || self.user.owns(inode), EPERM)
    }

    pub async fn may_link(&self, inode: &FsInode, dir: &FsInode) -> Outcome<()> {
        let is_plain = is_file(inode)
            && inode.mode & S_ISUID == 0
            && inode.mode & RUNS_AS_GROUP != RUNS_AS_GROUP;
        require(
            self.user.owns(inode) || is_plain && self.is_allowed(inode, READ | WRITE).await?,
            EPERM,
        )?;
        self.may(dir, WRITE | SEARCH).await
    }

    pub fn require_owner(&self, inode: &FsInode) -> Outcome<()> {
        self.require_writable(inode)?;
        require(self.user.owns(inode), EPERM)
    }

    /// Returns the changes with their effect on setuid and setgid. Unlike utimensat(2), this lets a
    /// writer set just one time to the present, as an NFS client does when it truncates.
    pub async fn may_change(&self, inode: &FsInode, changes: Changes) -> Outcome<Changes> {
        let (Changes { mode, uid, gid, atime, mtime }, user) = (changes, &self.user);
        let sets_time = [atime, mtime].iter().any(|time| matches!(time, Some(When::At(_))));
        if mode.or(uid).or(gid).is_some() || sets_time || user.owns(inode) {
            self.require_owner(inode)?;
        } else {
            self.may(inode, WRITE).await?;
        }
        require(uid.is_none_or(|uid| uid == inode.uid || user.is_root()), EPERM)?;
        require(gid.is_none_or(|gid| gid == inode.gid || user.acts_for_group(gid)), EPERM)?;
        let mode = mode.or_else(|| uid.or(gid).and(user.without_set_id(inode)));
        let cleared = if user.acts_for_group(gid.unwrap_or(inode.gid)) { 0 } else { S_ISGID };
        Ok(Changes { mode: mode.map(|mode| mode & !cleared), ..changes })
    }

    /// `wanted` is `READ` or `WRITE`.
    pub async fn may_use_xattr(&self, inode: &FsInode, name: &[u8], wanted: u32) -> Outcome<()> {
        let refusal = if wanted == READ { libc::ENODATA } else { EPERM };
        require(self.user.sees_xattr(name), refusal)?;
        match (name.split(|&byte| byte == b'.').next().unwrap_or_default(), wanted) {
            (b"security" | b"system", READ) => return Ok(()),
            (b"system", _) if name == acl::DEFAULT && !is_directory(inode) => {
                return require(self.user.owns(inode), EACCES);
            }
            (b"system", _) => return self.require_owner(inode),
            (b"security", _) => require(self.user.is_root(), EPERM)?,
            (b"user", WRITE) if is_directory(inode) && inode.mode & S_ISVTX != 0 => {
                self.require_owner(inode)?
            }
            (b"user", _) => require(is_file(inode) || is_directory(inode), refusal)?,
            _ => {}
        }
        self.may(inode, wanted).await
    }

    /// Call it before a file's content changes. NFS-Ganesha opens a file as root and writes to it
    /// for any user, so root keeps setuid and setgid only with `is_user_known`.
    pub async fn drop_privileges(&self, ino: u64, is_user_known: bool) -> Outcome<()> {
        let inode = self.files.attributes(ino).await?;
        let mode = self.user.without_set_id(&inode);
        if mode.is_some() && !(is_user_known && self.user.is_root()) {
            self.files.change(ino, Changes { mode, ..Changes::default() }).await?;
        }
        self.drop_capability(&inode).await
    }

    pub async fn drop_capability(&self, inode: &FsInode) -> Outcome<()> {
        if inode.xattrs > 0 && !is_directory(inode) {
            nacre_files::xattrs::drop_capability(&self.files, inode.ino).await?;
        }
        Ok(())
    }
}
