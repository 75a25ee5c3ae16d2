//! Permissions, owners, times.

use super::{Done, changed};
use crate::record::TYPE_MASK;
use crate::view::{Step, View};
use nacre_wire::messages::FsChange;

/// Sets those of permissions, owner and times that the request names, once nobody else keeps the
/// inode. Its type never changes.
pub fn change(view: &mut View<'_>, change: &FsChange) -> Step<Done> {
    let mut inode = view.alone(change.ino)?;
    if let Some(mode) = change.mode {
        inode.mode = inode.mode & TYPE_MASK | mode & !TYPE_MASK & 0o7777;
    }
    inode.uid = change.uid.unwrap_or(inode.uid);
    inode.gid = change.gid.unwrap_or(inode.gid);
    let now = view.now;
    let time =
        |set: Option<i64>, is_now: bool, old: i64| if is_now { now } else { set.unwrap_or(old) };
    inode.atime = time(change.atime, change.atime_now, inode.atime);
    inode.mtime = time(change.mtime, change.mtime_now, inode.mtime);
    if change.mtime.is_some() || change.mtime_now {
        view.accounting.retimed = inode.ino;
    }
    changed(view, &mut inode);
    view.set_inode(&inode);
    Ok(Done::seen([inode]).redoable_if(true))
}
