//! What requests mean: functions from what is there to changes and an answer.
//!
//! None of them waits or has side effects. Whatever is lacking ends them with a [`Stop`], and they
//! run again from the start.

mod acl;
mod change;
mod data;
mod list;
mod make;
mod parents;
mod quota;
mod remove;
mod rename;
mod write_behind;
mod xattr;

use crate::record::NAME_BYTES_MAX;
use crate::usage;
use crate::view::{Step, Stop, View};
use bytes::Bytes;
use nacre_types::mutant;
use nacre_wire::errno::{EINVAL, ENAMETOOLONG, ENOENT};
use nacre_wire::messages::{
    FsExtend, FsHold, FsInode, FsName, FsOp, FsQueued, FsQueuedOp, FsWant, FsXattr,
};

/// How a client will hold an inode that it is told of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Want {
    /// As much as it may without asking others.
    Keep,
    /// It has asked for that.
    Level(FsHold),
    /// It is not in its hands any more.
    Drop,
    /// Nothing is granted: it keeps the capability that it has.
    Unchanged,
}

/// What a request answers.
#[derive(Debug, Default)]
pub struct Done {
    pub errno: u32,
    pub seen: Vec<(FsInode, Want)>,
    pub entries: Vec<(Bytes, u64, FsInode, Want)>,
    pub more: bool,
    pub xattrs: Vec<FsXattr>,
    /// It must not be done again when it is sent again, by whichever server.
    pub once: bool,
    /// It changes all that its result depends on. So it has the same result after a crash, whatever
    /// other sessions did later, and may be answered before it is durable.
    pub redoable: bool,
}

impl Done {
    fn seen(inodes: impl IntoIterator<Item = FsInode>) -> Done {
        Done {
            seen: inodes.into_iter().map(|inode| (inode, Want::Keep)).collect(),
            ..Done::default()
        }
    }

    fn once(self) -> Done {
        Done { once: true, ..self }
    }

    fn redoable_if(self, redoable: bool) -> Done {
        Done { redoable, ..self.once() }
    }
}

/// Runs one request. Locks and what is given back are the machine's own affair.
pub fn execute(view: &mut View<'_>, op: &FsOp) -> Step<Done> {
    let mut done = dispatch(view, op)?;
    match op {
        FsOp::Rename(rename) if rename.flags == rename::EXCHANGE && mutant!(ExchangeUncounted) => {}
        FsOp::Rename(_) => {
            write_behind::check_rename(view, &done)?;
            rename::account(view, &done)?;
        }
        FsOp::Queued(FsQueued { op: Some(FsQueuedOp::Make(_)), .. }) => {
            usage::account_within_quotas(view)?;
        }
        FsOp::Make(_) | FsOp::MakeUnnamed(_) | FsOp::Link(_) => {
            usage::account_within_quotas(view)?;
        }
        FsOp::Extend(FsExtend { limit: 1.., .. }) | FsOp::Hold(FsWant { limit: 1.., .. }) => {
            usage::account_within_quotas(view)?;
        }
        _ => usage::account(view)?,
    }
    done.redoable &= !view.accounting.is_near_quota;
    Ok(done)
}

fn dispatch(view: &mut View<'_>, op: &FsOp) -> Step<Done> {
    match op {
        FsOp::Look(look) => Ok(Done::seen([view.current(look.ino)?])),
        FsOp::Lookup(at) if at.name == ".." => parents::parents(view, at.parent),
        FsOp::Lookup(at) => lookup(view, at),
        FsOp::List(list) => list::list(view, list),
        FsOp::Make(make) => make::make(view, make),
        FsOp::MakeUnnamed(make) => make::unnamed(view, make),
        FsOp::Link(link) => make::link(view, link),
        FsOp::Remove(remove) => remove::remove(view, remove),
        FsOp::Rename(rename) => rename::rename(view, rename),
        FsOp::Change(change) => change::change(view, change),
        FsOp::Hold(want) => data::hold(view, want),
        FsOp::Extend(extend) => data::extend(view, extend),
        FsOp::Written(written) => data::written(view, written),
        FsOp::GetXattrs(look) => xattr::all(view, look.ino),
        FsOp::SetXattr(set) => xattr::set(view, set),
        FsOp::Usage(look) => quota::report(view, look.ino),
        FsOp::SetQuota(set) => set_quota(view, set),
        FsOp::Delegate(dir) => write_behind::delegate(view, dir.ino),
        FsOp::Queued(queued) => write_behind::run(view, queued),
        FsOp::Give(_)
        | FsOp::Unreserve(_)
        | FsOp::Growing(_)
        | FsOp::Lock(_)
        | FsOp::TestLock(_)
        | FsOp::Cancel(_)
        | FsOp::Leave(_)
        | FsOp::Lost(_)
        | FsOp::Sync(_) => Err(Stop::Errno(EINVAL)),
    }
}

pub use acl::all as acls;
pub use data::{give, settle_writer};
pub use quota::set_quota;
pub use remove::forget;
pub use rename::leaves_whiteout;
pub use xattr::is_system;

fn lookup(view: &mut View<'_>, at: &FsName) -> Step<Done> {
    check_name(&at.name)?;
    let dir = view.directory(at.parent)?;
    let Some(found) = view.find(&dir, &at.name)? else {
        return Ok(Done { errno: ENOENT, ..Done::seen([dir]) });
    };
    let inode = view.target(&found, View::current)?;
    Ok(Done::seen([dir, inode]))
}

/// What may be a name. `.` and `..` are the kernel's.
pub fn check_name(name: &[u8]) -> Step<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Stop::Errno(ENAMETOOLONG));
    }
    let is_legal = !name.is_empty()
        && name != b"."
        && name != b".."
        && !name.contains(&b'/')
        && !name.contains(&0);
    if is_legal { Ok(()) } else { Err(Stop::Errno(EINVAL)) }
}

/// A change of a directory's names shows in its times.
fn names_changed(view: &View<'_>, dir: &mut FsInode) {
    (dir.mtime, dir.ctime) = (view.now, view.now);
    dir.change += 1;
}

fn changed(view: &View<'_>, inode: &mut FsInode) {
    inode.ctime = view.now;
    inode.change += 1;
}
