//! Reading recursive usage, and setting quotas.

use super::{Done, Want, write_behind};
use crate::place::{Place, key};
use crate::record::{QuotaRecord, ROOT};
use crate::usage::{self, Shortage};
use crate::view::{Step, Stop, View};
use nacre_wire::errno::{EAGAIN, EBUSY, ENOENT, EPERM};
use nacre_wire::messages::{FsRoom, FsSetQuota, FsUsage, FsXattr};
use prost::Message as _;

/// Reports the totals of a directory and the nearest quotas. It recalls nothing.
pub fn report(view: &mut View<'_>, ino: u64) -> Step<Done> {
    let inode = view.inode(ino)?;
    let mut report = FsUsage { is_counting: !usage::is_counted(view), ..FsUsage::default() };
    for (depth, dir) in usage::ancestors(view, &inode)?.into_iter().enumerate() {
        let (totals, quota) = (usage::shown_totals(view, dir)?, usage::quota(view, dir)?);
        if depth == 0 {
            (report.bytes, report.files) = (totals.bytes, totals.files);
            (report.subdirs, report.ctime) = (totals.subdirs, totals.ctime.max(inode.ctime));
            (report.max_bytes, report.max_files) = (quota.max_bytes, quota.max_files);
        }
        narrow(&mut report.space, quota.max_bytes, totals.used().bytes);
        narrow(&mut report.inodes, quota.max_files, totals.used().files);
    }
    let xattr = FsXattr { ino, value: Some(report.encode_to_vec().into()), ..FsXattr::default() };
    Ok(Done { seen: vec![(inode, Want::Unchanged)], xattrs: vec![xattr], ..Done::default() })
}

fn narrow(room: &mut Option<FsRoom>, max: u64, used: u64) {
    if max > 0 {
        let free = max.saturating_sub(used);
        let nearest = room.get_or_insert(FsRoom { max, used, free });
        nearest.free = nearest.free.min(free);
    }
}

/// Changes a quota, also to less than what is used. Reservations beyond it are taken back first.
/// On the root of a subvolume, only an administrator (session 0) may, and only that of files.
pub fn set_quota(view: &mut View<'_>, set: &FsSetQuota) -> Step<Done> {
    let dir = view.directory(set.ino)?;
    if dir.nlink == 0 {
        return Err(Stop::Errno(ENOENT));
    }
    let is_sized = dir.ino == ROOT && view.accounting.subvolume_bytes.is_some();
    if is_sized && (view.session != 0 || set.max_bytes.is_some()) {
        return Err(Stop::Errno(EPERM));
    }
    if !usage::is_counted(view) {
        return Err(Stop::Errno(EAGAIN));
    }
    // A damaged record is replaced.
    let old = usage::quota(view, dir.ino).unwrap_or_default();
    let new = QuotaRecord {
        max_bytes: if is_sized { 0 } else { set.max_bytes.unwrap_or(old.max_bytes) },
        max_files: set.max_files.unwrap_or(old.max_files),
    };
    let row = (new != QuotaRecord::default()).then(|| new.encode_to_vec().into());
    if row.is_some() && !view.accounting.excludes_old_clients {
        return Err(Stop::Level(EBUSY));
    }
    if row.is_some() {
        write_behind::require_no_delegations(view)?;
    }
    let charged = usage::totals(view, dir.ino)?.charged();
    if (1..charged.bytes).contains(&new.max_bytes) && !view.accounting.reclaimed.contains(&dir.ino)
    {
        return Err(Stop::Quota(Shortage { dir: dir.ino, moved: Vec::new() }));
    }
    view.set(Place::of_inode(dir.ino), key::quota(dir.ino), row);
    Ok(Done { seen: vec![(dir, Want::Unchanged)], ..Done::default() }.once())
}
