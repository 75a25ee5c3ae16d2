//! Changes of attributes, and extended attributes.

use super::errno::{Errno, Outcome, require, unsigned};
use super::files::require_regular;
use super::mount::{Call, Mount};
use super::permissions::{READ, WRITE};
use super::stat::{BIRTH_TIME, NS_PER_S, Statx};
use super::walk::Target;
use bytes::Bytes;
use libc::{EINVAL, ENODATA};
use nacre_client::fs::{Changes, When, acl};
use nacre_files::xattrs;
use nacre_fuse::protocol::{SetXattr, XattrMode};
use nacre_wire::messages::FsInode;

// These are the bits of `CEPH_SETATTR_*`.
const MODE: i32 = 1;
const UID: i32 = 1 << 1;
const GID: i32 = 1 << 2;
const MTIME: i32 = 1 << 3;
const ATIME: i32 = 1 << 4;
const SIZE: i32 = 1 << 5;
const CTIME: i32 = 1 << 6;
const MTIME_NOW: i32 = 1 << 7;
const ATIME_NOW: i32 = 1 << 8;
const BTIME: i32 = 1 << 9;

/// As on Linux. A longer value gives `E2BIG`.
const XATTR_BYTES_MAX: usize = 64 << 10;
/// An ACL of this size has no entries. Setting it removes the ACL.
const ACL_HEADER_BYTES: usize = 4;

#[derive(Clone, Copy, Default)]
pub struct Update {
    pub changes: Changes,
    pub size: Option<u64>,
    pub birth_ns: Option<i64>,
    /// The ctime becomes the present time, even if nothing else changes.
    pub touches: bool,
}

fn nanoseconds(time: libc::timespec) -> Outcome<i64> {
    require((0..NS_PER_S).contains(&time.tv_nsec), EINVAL)?;
    Ok(time.tv_sec.saturating_mul(NS_PER_S).saturating_add(time.tv_nsec))
}

pub fn when(time: libc::timespec) -> Outcome<Option<When>> {
    Ok(match time.tv_nsec {
        libc::UTIME_OMIT => None,
        libc::UTIME_NOW => Some(When::Now),
        _ => Some(When::At(nanoseconds(time)?)),
    })
}

/// An owner or group of -1 stays as it is.
pub fn new_id(id: u32) -> Option<u32> {
    (id != u32::MAX).then_some(id)
}

impl From<Changes> for Update {
    fn from(changes: Changes) -> Update {
        Update { changes, ..Update::default() }
    }
}

impl Update {
    pub fn from_statx(from: Statx, mask: i32) -> Outcome<Update> {
        require((0..BTIME << 1).contains(&mask), libc::ENOTSUP)?;
        let has = |bit| mask & bit != 0;
        let time = |now, given, time| match (has(now), has(given)) {
            (true, _) => Ok(Some(When::Now)),
            (_, true) => when(time),
            _ => Ok(None),
        };
        Ok(Update {
            changes: Changes {
                mode: has(MODE).then(|| from.mode.into()),
                uid: has(UID).then_some(from.uid).and_then(new_id),
                gid: has(GID).then_some(from.gid).and_then(new_id),
                atime: time(ATIME_NOW, ATIME, from.atime)?,
                mtime: time(MTIME_NOW, MTIME, from.mtime)?,
            },
            size: has(SIZE).then_some(from.size),
            birth_ns: has(BTIME).then(|| nanoseconds(from.btime)).transpose()?,
            touches: has(CTIME),
        })
    }

    pub fn truncation(size: i64) -> Outcome<Update> {
        Ok(Update { size: Some(unsigned(size)?), ..Update::default() })
    }
}

impl Mount {
    /// It checks no permission.
    pub async fn stored_xattr(&self, ino: u64, name: &[u8]) -> Outcome<Option<Bytes>> {
        Ok(self.files.xattrs(ino).await?.into_iter().find(|one| one.0 == name).map(|one| one.1))
    }
}

impl Call {
    /// Nothing changes unless all of the update is permitted.
    pub async fn update(&self, target: Target, update: Update) -> Outcome<()> {
        target.require_named()?;
        let (inode, mut changes) = (self.resolve(target).await?, None);
        let Changes { mode, uid, gid, atime, mtime } = update.changes;
        if update.touches || mode.or(uid).or(gid).is_some() || atime.or(mtime).is_some() {
            changes = Some(self.may_change(&inode, update.changes).await?);
        }
        if update.birth_ns.is_some() {
            self.require_owner(&inode)?;
        }
        if let Some(size) = update.size {
            self.truncate(target, &inode, size).await?;
        }
        if let Some(ns) = update.birth_ns {
            self.files
                .set_xattr(inode.ino, &BIRTH_TIME.into(), Some(ns.to_string().into()), 0)
                .await?;
        }
        if uid.or(gid).is_some() {
            self.drop_capability(&inode).await?;
        }
        if let Some(changes) = changes {
            self.files.change(inode.ino, changes).await?;
        }
        // An NFS client does not commit or repeat a change of the size or the times.
        if matches!(target, Target::Inode(_)) && (update.size.is_some() || mtime.is_some()) {
            self.files.sync(inode.ino, false).await?;
        }
        Ok(())
    }

    async fn truncate(&self, target: Target, inode: &FsInode, size: u64) -> Outcome<()> {
        require_regular(inode.mode)?;
        match target {
            Target::Fd(fd) => drop(self.file_for(fd, WRITE)?),
            // The owner may have opened it before it became read-only. Linux's NFS server agrees.
            Target::Inode(_) if self.user.owns(inode) => self.require_owner(inode)?,
            _ => self.may(inode, WRITE).await?,
        }
        self.drop_privileges(inode.ino, true).await?;
        self.resize(inode.ino, size).await
    }

    async fn xattr_inode(&self, target: Target, name: &[u8], wanted: u32) -> Outcome<FsInode> {
        require((1..=255).contains(&name.len()), libc::ERANGE)?;
        let inode = self.resolve(target).await?;
        self.may_use_xattr(&inode, name, wanted).await.map(|()| inode)
    }

    pub async fn xattr(&self, target: Target, name: &[u8]) -> Outcome<Bytes> {
        let ino = self.xattr_inode(target, name, READ).await?.ino;
        if name == b"ceph.snap.btime" {
            let ms = self.snapshot_of(ino).await?.ok_or(Errno(ENODATA))?.created_ms;
            return Ok(format!("{}.{:03}000000", ms / 1000, ms % 1000).into());
        }
        Ok(xattrs::get(&self.files, ino, name).await?)
    }

    /// Each name ends in a zero byte.
    pub async fn xattr_names(&self, target: Target) -> Outcome<Vec<u8>> {
        let mut names = xattrs::list(&self.files, self.resolve(target).await?.ino).await?;
        names.retain(|name| self.user.sees_xattr(name) && name != BIRTH_TIME);
        Ok(names.into_iter().flat_map(|name| name.into_iter().chain([0])).collect())
    }

    /// `None` removes the attribute.
    pub async fn set_xattr(
        &self,
        target: Target,
        name: &[u8],
        value: Option<&[u8]>,
        flags: i32,
    ) -> Outcome<()> {
        target.require_named()?;
        let mode = match flags {
            0 => XattrMode::Either,
            libc::XATTR_CREATE => XattrMode::Create,
            libc::XATTR_REPLACE => XattrMode::Replace,
            _ => return Err(Errno(EINVAL)),
        };
        require(value.is_none_or(|value| value.len() <= XATTR_BYTES_MAX), libc::E2BIG)?;
        let inode = self.xattr_inode(target, name, WRITE).await?;
        let value = value
            .filter(|value| !(acl::is_acl(name) && matches!(value.len(), 0 | ACL_HEADER_BYTES)));
        let (name, is_admin) = (Bytes::copy_from_slice(name), || self.user.is_root());
        let Some(value) = value.map(Bytes::copy_from_slice) else {
            return Ok(xattrs::delete(&self.files, inode.ino, &name, &is_admin).await?);
        };
        let set = SetXattr { name, value, mode, kill_sgid: !self.user.acts_for_group(inode.gid) };
        Ok(xattrs::store(&self.files, inode.ino, set, &is_admin).await?)
    }
}
