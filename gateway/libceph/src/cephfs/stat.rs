//! Inodes and free space in the layouts of C.

use super::errno::{Outcome, require};
use super::mount::Mount;
use super::walk::{AT_FLAGS, Ino};
use crate::pointers::Ptr;
use bytes::Bytes;
use libc::timespec;
use nacre_client::fs::layout::{DATA_OBJECT_BYTES, NAME_BYTES_MAX, Scope, is_file};
use nacre_wire::messages::FsInode;
use std::hash::BuildHasher;

/// The MDS cannot change a birth time, as SMB clients do. This has it in decimal nanoseconds.
pub const BIRTH_TIME: &[u8] = b"trusted.nacre.btime";
pub const NS_PER_S: i64 = 1_000_000_000;
const WANT_BLOCKS: u32 = 0x400;
const WANT_BIRTH_TIME: u32 = 0x800;
const WANT_VERSION: u32 = 0x1000;
const WANT_FROM_XATTRS: u32 = WANT_BIRTH_TIME | WANT_VERSION;
const WANT_ALL: u32 = 0x1fff;
/// With more, all are forgotten, and NFS clients may read unchanged files again.
const VERSIONS_MAX: usize = 1 << 20;
/// No device of Linux has these bits in its number.
const DEVICE_BASE: u64 = 0x4e41 << 48;

/// `struct ceph_statx`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Statx {
    mask: u32,
    blksize: u32,
    nlink: u32,
    pub uid: u32,
    pub gid: u32,
    pub mode: u16,
    ino: u64,
    pub size: u64,
    blocks: u64,
    dev: u64,
    rdev: u64,
    pub atime: timespec,
    ctime: timespec,
    pub mtime: timespec,
    pub btime: timespec,
    version: u64,
}

/// Where a call returns an inode, and the attributes that the program wants of it.
#[derive(Clone, Copy)]
pub struct Reply {
    pub inode: Ptr<Ino>,
    pub statx: Ptr<Statx>,
    pub want: u32,
}

impl Reply {
    pub const NONE: Reply = Reply { inode: Ptr::NULL, statx: Ptr::NULL, want: 0 };

    /// Only `inode` may be null. Attributes are always current, which satisfies all `flags`.
    pub fn new(inode: Ptr<Ino>, statx: Ptr<Statx>, want: u32, flags: i32) -> Outcome<Reply> {
        require(flags & !AT_FLAGS == 0, libc::EINVAL)?;
        Ok(Reply { inode, statx: statx.required()?, want })
    }

    pub async fn send(self, mount: &Mount, inode: &FsInode) -> Outcome<i32> {
        if !self.statx.is_null() {
            self.statx.set(Box::pin(mount.statx(inode, self.want)).await?)?;
        }
        self.inode.offer(inode.ino);
        Ok(0)
    }
}

fn time(ns: i64) -> timespec {
    timespec { tv_sec: ns.div_euclid(NS_PER_S), tv_nsec: ns.rem_euclid(NS_PER_S) }
}

impl Mount {
    /// Subvolumes repeat each other's inode numbers, and Samba identifies a file by both numbers.
    /// NFS file handles contain it, so it must never change.
    pub fn device(&self) -> u64 {
        DEVICE_BASE | u64::from(self.files.id())
    }

    /// The change attribute of NFS. The MDS's count misses buffered writes and includes mere reports
    /// of a file's size, and the ctime comes from several clocks. So their sum is taken only after
    /// a visible change, and never lowers the result. Nothing counts the changes of a `.snap`.
    fn version(&self, inode: &FsInode, xattrs: &[(Bytes, Bytes)]) -> u64 {
        if Scope::split(inode.ino).0 == Scope::SnapDir {
            return self.files.cluster().wall_ns() as u64;
        }
        let mut known = self.versions.borrow_mut();
        if known.len() >= VERSIONS_MAX {
            known.clear();
        }
        let FsInode { mode, uid, gid, nlink, atime, mtime, ctime, change, .. } = *inode;
        let content = if is_file(inode) { inode.size } else { change };
        let hash =
            known.hasher().hash_one((mode, uid, gid, nlink, atime, mtime, ctime, content, xattrs));
        let sum = change.wrapping_add_signed(ctime);
        let (seen, version) = known.entry(inode.ino).or_insert((hash, sum));
        if *seen != hash {
            (*seen, *version) = (hash, sum.max(version.wrapping_add(1)));
        }
        *version
    }

    async fn statx(&self, inode: &FsInode, want: u32) -> Outcome<Statx> {
        let allocated = match want & WANT_BLOCKS {
            0 => self.files.known_allocation(inode),
            _ => self.files.allocation(inode).await,
        };
        let (mask, xattrs) = match (inode.xattrs, want & WANT_FROM_XATTRS) {
            (0, _) => (WANT_ALL, Vec::new()),
            (_, 0) => (WANT_ALL & !WANT_FROM_XATTRS, Vec::new()),
            _ => (WANT_ALL, self.files.xattrs(inode.ino).await?),
        };
        let birth = xattrs.iter().find(|one| one.0 == BIRTH_TIME);
        let birth = birth.and_then(|one| str::from_utf8(&one.1).ok()?.parse().ok());
        Ok(Statx {
            mask,
            blksize: DATA_OBJECT_BYTES as u32,
            nlink: inode.nlink,
            uid: inode.uid,
            gid: inode.gid,
            mode: inode.mode as u16,
            ino: inode.ino,
            size: inode.size,
            blocks: allocated.div_ceil(512),
            dev: self.device(),
            rdev: inode.rdev.into(),
            atime: time(inode.atime),
            ctime: time(inode.ctime),
            mtime: time(inode.mtime),
            btime: time(birth.unwrap_or(inode.btime)),
            version: if mask & WANT_VERSION == 0 { 0 } else { self.version(inode, &xattrs) },
        })
    }

    pub async fn stat(&self, inode: &FsInode) -> Outcome<libc::stat> {
        let from = self.statx(inode, WANT_BLOCKS).await?;
        // SAFETY: it consists of integers.
        let mut to: libc::stat = unsafe { std::mem::zeroed() };
        (to.st_dev, to.st_ino, to.st_rdev) = (from.dev, from.ino, from.rdev);
        (to.st_mode, to.st_uid, to.st_gid) = (inode.mode, from.uid, from.gid);
        (to.st_nlink, to.st_blksize) = (from.nlink as _, from.blksize as _);
        (to.st_size, to.st_blocks) = (from.size as i64, from.blocks as i64);
        (to.st_atime, to.st_atime_nsec) = (from.atime.tv_sec, from.atime.tv_nsec);
        (to.st_mtime, to.st_mtime_nsec) = (from.mtime.tv_sec, from.mtime.tv_nsec);
        (to.st_ctime, to.st_ctime_nsec) = (from.ctime.tv_sec, from.ctime.tv_nsec);
        Ok(to)
    }

    pub async fn statvfs(&self, ino: u64) -> Outcome<libc::statvfs> {
        let from = self.space.statfs(&self.files, ino).await?;
        // SAFETY: it consists of integers.
        let mut to: libc::statvfs = unsafe { std::mem::zeroed() };
        (to.f_bsize, to.f_frsize) = (from.block_bytes.into(), from.block_bytes.into());
        (to.f_blocks, to.f_bfree, to.f_bavail) =
            (from.blocks, from.blocks_free, from.blocks_available);
        (to.f_files, to.f_ffree, to.f_favail) = (from.files, from.files_free, from.files_free);
        (to.f_fsid, to.f_namemax) = (self.device(), NAME_BYTES_MAX as u64);
        to.f_flag = if self.files.is_read_only() { libc::ST_RDONLY } else { 0 };
        Ok(to)
    }
}
