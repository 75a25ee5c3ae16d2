//! Delegating directories, and running the changes that a client has queued.
//!
//! A delegation is `Exclusive` on a directory, whose `writer` records it for a successor. No quota
//! applies to a delegated directory, so none can refuse a change that was already acknowledged.
//! A subvolume's size is the exception: the machine keeps a margin below it.

use super::{Done, Want, change, make, remove};
use crate::place::CHUNK_INODES;
use crate::record::{FIRST_LIMIT, ROOT, is_directory};
use crate::usage;
use crate::view::{Step, Stop, View};
use nacre_types::mutant;
use nacre_wire::errno::{EAGAIN, EBADF, EINVAL};
use nacre_wire::messages::{
    FS_CONSECUTIVE_INODES, FS_QUEUED_SUBVOLUME_LIMIT, FsHold, FsInode, FsQueued, FsQueuedOp,
};

const _: () = assert!(CHUNK_INODES == FS_CONSECUTIVE_INODES);

/// Deeper directories are not delegated: creations fail at twice this depth.
const DEPTH_MAX: usize = 4096;
/// With less room in a subvolume, the reservations of closed files would soon reach the margin.
const SPARE_BYTES_MIN: u64 = 3 * usage::QUEUE_BYTES;

/// Delegates a directory that no other client caches. Otherwise `EAGAIN`.
pub fn delegate(view: &mut View<'_>, ino: u64) -> Step<Done> {
    let mut dir = match view.directory_alone(ino) {
        Err(Stop::Recall { .. }) => return Err(Stop::Errno(EAGAIN)),
        other => other?,
    };
    if may_have_quota(view, &dir)?
        || usage::ancestors(view, &dir)?.len() > DEPTH_MAX
        || usage::spare_bytes(view, &dir)? < SPARE_BYTES_MIN
    {
        return Err(Stop::Errno(EAGAIN));
    }
    dir.writer = view.session;
    view.set_inode(&dir);
    Ok(Done { seen: vec![(dir, Want::Level(FsHold::Exclusive))], ..Done::default() })
}

/// An uncounted tree does not show its quotas. The size of a subvolume does not count as one.
fn may_have_quota(view: &mut View<'_>, dir: &FsInode) -> Step<bool> {
    if !usage::is_counted(view) {
        return Ok(true);
    }
    match usage::nearest_quota(view, dir)? {
        Some(ROOT) if view.accounting.subvolume_bytes.is_some() => {
            Ok(usage::quota(view, ROOT)?.max_files > 0)
        }
        nearest => Ok(nearest.is_some()),
    }
}

/// Stops a request that could put a delegated directory under a quota.
pub fn require_no_delegations(view: &View<'_>) -> Step<()> {
    match view.holds.delegations().next() {
        Some(_) if !mutant!(QuotaOverDelegation) => Err(Stop::Delegations),
        _ => Ok(()),
    }
}

/// The same for a rename that moves a directory across the boundary of a quota.
pub fn check_rename(view: &mut View<'_>, done: &Done) -> Step<()> {
    let [(from, _), (to, _), moved @ ..] = &done.seen[..] else { return Ok(()) };
    let moves_directory = from.ino != to.ino && moved.iter().any(|one| is_directory(&one.0));
    if moves_directory
        && view.holds.delegations().next().is_some()
        && (!usage::is_counted(view) || may_have_quota(view, from)? != may_have_quota(view, to)?)
    {
        return require_no_delegations(view);
    }
    Ok(())
}

/// Runs a queued change. It fails unless it has the result that the client has predicted.
pub fn run(view: &mut View<'_>, queued: &FsQueued) -> Step<Done> {
    let op = queued.op.as_ref().ok_or(Stop::Errno(EINVAL))?;
    let is_new = |ino| ino == queued.ino && matches!(op, FsQueuedOp::Make(_));
    for ino in queued.inodes().filter(|&ino| !is_new(ino)) {
        // A client replays its requests before it claims its capabilities.
        let is_held = view.is_redo || view.holds.level(ino, view.session) == FsHold::Exclusive;
        if !is_held || view.inode(ino)?.writer != view.session {
            return Err(Stop::Errno(EBADF));
        }
    }
    (view.now, view.is_queued) = (queued.wall_ns, true);
    let mut done = match op {
        FsQueuedOp::Make(make) => make::make(view, make)?,
        FsQueuedOp::Remove(remove) => remove::remove(view, remove)?,
        FsQueuedOp::Change(change) => change::change(view, change)?,
    };
    if done.errno != 0 {
        return Err(Stop::Errno(done.errno));
    }
    let predicted = done.seen.last_mut().filter(|(inode, _)| inode.ino == queued.ino);
    let (inode, want) = predicted.ok_or(Stop::Errno(EINVAL))?;
    if is_new(inode.ino) {
        if is_directory(inode) {
            (inode.writer, *want) = (view.session, Want::Level(FsHold::Exclusive));
        } else if inode.writer != 0 {
            inode.limit = match view.accounting.subvolume_bytes {
                _ if queued.stays_empty => 0,
                Some(_) => FS_QUEUED_SUBVOLUME_LIMIT,
                None => FIRST_LIMIT,
            };
        }
        view.set_inode(inode);
    }
    // A new grant would void a release that the client has sent behind this change.
    for (_, want) in done.seen.iter_mut().filter(|(_, want)| *want == Want::Keep) {
        *want = Want::Unchanged;
    }
    Ok(done)
}
