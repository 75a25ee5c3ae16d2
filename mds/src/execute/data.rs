//! Who may keep or write a file, and what its writer says of it.
//!
//! Data may lie up to an inode's `limit`, though its size is less: a writer has asked to write that
//! far, and what it has written it tells later. Whoever gives the file back clean has cut off what
//! is past its size. Where a writer was lost, the server does that before the next one writes, so
//! that a file which grows again shows zeroes there and nothing older.

use super::{Done, Want};
use crate::place::{Place, key};
use crate::record::{FILE_BYTES_MAX, FIRST_LIMIT, is_directory, is_file};
use crate::usage;
use crate::view::{Step, Stop, View};
use bytes::Bytes;
use nacre_types::mutant;
use nacre_wire::errno::{EBADF, EDQUOT, EFBIG, EINVAL, EISDIR, ENOSPC, ESTALE};
use nacre_wire::messages::{FsExtend, FsHold, FsInode, FsWant, FsWritten};

/// A client asks to hold an inode at some level. With `Exclusive`, which only regular files have,
/// it becomes the writer, and the file's limit rises to what it asks for. Near a quota that fails
/// with `EDQUOT`: the client then asks for no limit, and for what it needs with `extend`.
pub fn hold(view: &mut View<'_>, want: &FsWant) -> Step<Done> {
    let level = FsHold::try_from(want.hold).map_err(|_| Stop::Errno(EINVAL))?;
    let mut inode = match level {
        FsHold::Nothing => return Err(Stop::Errno(EINVAL)),
        FsHold::Open => view.inode(want.ino)?,
        FsHold::Shared => view.current(want.ino)?,
        FsHold::Exclusive => view.alone(want.ino)?,
    };
    if inode.nlink == 0 && view.holds.level(want.ino, view.session) == FsHold::Nothing {
        // On its way out.
        return Err(Stop::Errno(ESTALE));
    }
    if level == FsHold::Exclusive {
        if !is_file(&inode) {
            return Err(Stop::Errno(if is_directory(&inode) { EISDIR } else { EINVAL }));
        }
        if want.limit > FILE_BYTES_MAX {
            return Err(Stop::Errno(EFBIG));
        }
        if view.is_full && want.limit > truncation_limit(inode.size) {
            return Err(Stop::Errno(ENOSPC));
        }
        if inode.writer != view.session {
            if inode.limit > inode.size && !mutant!(GrownUncut) {
                return Err(Stop::Cut(inode.ino));
            }
            inode.writer = view.session;
            inode.limit = inode.size;
        }
        let added = want.limit.saturating_sub(inode.limit);
        if added > 0 && added > usage::spare_bytes(view, &inode)? / 2 {
            return Err(Stop::Errno(EDQUOT));
        }
        inode.limit += added;
        view.set_inode(&inode);
    }
    Ok(Done { seen: vec![(inode, Want::Level(level))], ..Done::default() })
}

/// The highest limit that a client requests in order to truncate a file of this size: it adds
/// room to grow to every request. A full cluster grants that much, as a limit takes no space.
fn truncation_limit(size: u64) -> u64 {
    if size == 0 { 0 } else { size + size.clamp(FIRST_LIMIT, 1 << 30) }
}

/// The limit of an empty file at this inode. Near a quota it leaves room for many more files.
pub fn first_limit(view: &mut View<'_>, inode: &FsInode) -> Step<u64> {
    if view.is_redo {
        return Ok(FIRST_LIMIT);
    }
    let limit = FIRST_LIMIT.min(usage::spare_bytes(view, inode)? / 8);
    view.accounting.is_near_quota |= limit < FIRST_LIMIT;
    Ok(limit)
}

/// Raises the limit for a file's writer. It recalls nothing and grants nothing, so a writer can
/// use it to finish the write-back that a recall waits for.
pub fn extend(view: &mut View<'_>, extend: &FsExtend) -> Step<Done> {
    if view.holds.level(extend.ino, view.session) != FsHold::Exclusive {
        return Err(Stop::Errno(EBADF));
    }
    let mut inode = view.inode(extend.ino)?;
    if inode.writer != view.session || !is_file(&inode) {
        return Err(Stop::Errno(EBADF));
    }
    if extend.limit > FILE_BYTES_MAX {
        return Err(Stop::Errno(EFBIG));
    }
    let needed = extend.needed.map_or(extend.limit, |needed| needed.min(extend.limit));
    // Half of what is left stays for other writers.
    let offered = inode.limit.saturating_add(usage::spare_bytes(view, &inode)? / 2);
    inode.limit = inode.limit.max(offered.clamp(needed, extend.limit));
    // Also if it is unchanged: the reply to a repeated request must wait for the journal too.
    view.set_inode(&inode);
    Ok(Done { seen: vec![(inode, Want::Unchanged)], ..Done::default() })
}

/// Takes the size and times that a file's writer tells. `EBADF` from anybody else, `EINVAL` for a
/// size beyond the limit.
pub fn written(view: &mut View<'_>, written: &FsWritten) -> Step<Done> {
    if view.holds.level(written.ino, view.session) != FsHold::Exclusive {
        return Err(Stop::Errno(EBADF));
    }
    let mut inode = view.inode(written.ino)?;
    note(view, &mut inode, written)?;
    view.set_inode(&inode);
    Ok(Done::seen([inode]))
}

fn note(view: &mut View<'_>, inode: &mut FsInode, written: &FsWritten) -> Step<()> {
    if inode.writer != view.session || !is_file(inode) {
        return Err(Stop::Errno(EBADF));
    }
    if written.emptied && inode.limit > 0 {
        let key = key::purge(inode.ino, inode.generation);
        let end = Bytes::copy_from_slice(&inode.limit.to_be_bytes());
        view.set(Place::of_purge(inode.ino), key, Some(end));
        inode.generation += 1;
        (inode.size, inode.limit) = (0, first_limit(view, inode)?);
    }
    if written.size > inode.limit {
        return Err(Stop::Errno(EINVAL));
    }
    inode.size = written.size;
    view.accounting.reported = inode.ino;
    if written.clean {
        inode.limit = written.size;
    }
    inode.change += 1;
    // The times are those of the write. Programs have seen them, and take a later one for a change.
    // A ctime in the future came from a wrong clock, and must not hide the writes after it.
    let replaces = inode.ctime > view.now && written.mtime.is_some();
    inode.ctime = if replaces { written.ctime } else { inode.ctime.max(written.ctime) };
    inode.mtime = written.mtime.unwrap_or(inode.mtime);
    Ok(())
}

/// A client gives back a file it could write.
pub fn give(view: &mut View<'_>, ino: u64, written: Option<&FsWritten>) -> Step<()> {
    let Some(mut inode) = view.find_inode(ino)? else { return Ok(()) };
    // Without a report, the writer stays recorded until its stamps have been read.
    let may_be_stamped = view.has_stamps && inode.limit > inode.size;
    if (inode.writer != view.session || may_be_stamped) && written.is_none() {
        return Ok(());
    }
    if let Some(written) = written {
        note(view, &mut inode, written)?;
    }
    inode.writer = 0;
    view.set_inode(&inode);
    usage::account(view)
}

/// All past the end of a file is gone, and its last writer as well.
pub fn settle_writer(view: &mut View<'_>, ino: u64) -> Step<()> {
    let Some(mut inode) = view.find_inode(ino)? else { return Ok(()) };
    (inode.limit, inode.writer) = (inode.size, 0);
    // The same session may become the writer again, and its old stamps must not count then.
    inode.change += u64::from(view.generation().is_some());
    view.set_inode(&inode);
    usage::account(view)
}
