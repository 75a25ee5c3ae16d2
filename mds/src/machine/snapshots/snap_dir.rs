//! Requests for `.snap` and for the inodes below it.
//!
//! A snapshot never changes, so its inodes are granted `Shared` without a record, and never
//! recalled.

use super::{Effect, Mds, Request, Requester, Wait};
use crate::execute::{Done, Want, acls};
use crate::record::{DIRECTORY, NAME_BYTES_MAX, Scope, TYPE_MASK, is_live};
use crate::view::{Step, Stop};
use nacre_admin::subvolume::Snapshot;
use nacre_client::fs::acl;
use nacre_client::fs::tree::MIRROR_PLACE;
use nacre_types::{Feature, Outbox};
use nacre_wire::errno::{
    EEXIST, EINVAL, EIO, ENAMETOOLONG, ENOENT, ENOTEMPTY, EPERM, EROFS, ESTALE,
};
use nacre_wire::messages::{
    FsEntry, FsHold, FsInode, FsList, FsLook, FsMake, FsOp, FsRemove, FsRename, FsReply, FsSeen,
};
use prost::Message as _;

/// The positions of `.` and `..` in a listing.
const DOT_POSITIONS: u64 = 2;
const RENAME_NOREPLACE: u32 = 1;

/// A reply, an errno, or `None` while the request waits.
type Served = Result<Option<FsReply>, u32>;

/// The highest inode number that a request names, which is a live one only if all are.
fn subject(op: &FsOp) -> u64 {
    match op {
        FsOp::Look(look) | FsOp::GetXattrs(look) | FsOp::Usage(look) => look.ino,
        FsOp::Lookup(at) => at.parent,
        FsOp::List(list) => list.ino,
        FsOp::Make(make) | FsOp::MakeUnnamed(make) => make.at.parent,
        FsOp::Link(link) => link.ino.max(link.to.parent),
        FsOp::Remove(remove) => remove.at.parent,
        FsOp::Rename(rename) => rename.from.parent.max(rename.to.parent),
        FsOp::Change(change) => change.ino,
        FsOp::Hold(want) => want.ino,
        FsOp::SetXattr(set) => set.ino,
        FsOp::SetQuota(set) => set.ino,
        // The others need no inode, or a capability that is never granted here.
        _ => 0,
    }
}

/// A request as it runs on the inode `ino` of a snapshot's table.
fn as_read(op: &FsOp, ino: u64) -> Result<FsOp, u32> {
    let mut op = op.clone();
    match &mut op {
        FsOp::Look(look) | FsOp::GetXattrs(look) | FsOp::Usage(look) => look.ino = ino,
        FsOp::Lookup(at) => at.parent = ino,
        FsOp::List(list) => list.ino = ino,
        FsOp::Hold(want) if want.hold() < FsHold::Exclusive => op = FsOp::Look(FsLook { ino }),
        _ => return Err(EROFS),
    }
    Ok(op)
}

/// An inode of a snapshot as clients see it.
fn shown(snapshot: &Snapshot, inode: FsInode) -> FsInode {
    let scope = Scope::Snapshot(snapshot.number);
    let parent = match inode.ino == snapshot.ino {
        true => Scope::SnapDir.join(inode.ino),
        false => scope.join(inode.parent),
    };
    FsInode { ino: scope.join(inode.ino), parent, writer: 0, limit: inode.size, ..inode }
}

/// The snapshot's directory, if the table has a copy of it.
fn root_of(snapshot: &Snapshot) -> Option<FsInode> {
    FsInode::decode(&snapshot.root[..]).ok().filter(|inode| inode.ino == snapshot.ino)
}

/// A `.snap` can be listed and entered like its directory. Only the owner and root change it.
fn snap_dir_mode(dir: &FsInode) -> u32 {
    DIRECTORY | dir.mode & 0o555 | 0o200
}

fn snapshot_name(name: &[u8]) -> Result<String, u32> {
    if name.len() > NAME_BYTES_MAX {
        return Err(ENAMETOOLONG);
    }
    String::from_utf8(name.to_vec()).map_err(|_| EINVAL)
}

fn ungranted(inode: FsInode) -> FsSeen {
    FsSeen { inode, ..FsSeen::default() }
}

impl Mds {
    /// Serves a request for a `.snap` or an inode below it. False for any other.
    pub(crate) fn serve_snapshot(
        &mut self,
        request: Request,
        op: &FsOp,
        out: &mut Outbox<Effect>,
    ) -> bool {
        let (served, batch) = match Scope::split(subject(op)) {
            (Scope::Live, _) => return false,
            (Scope::Snapshot(number), ino) => (self.serve_below(request, op, number, ino, out), 0),
            (Scope::SnapDir, ino) => match self.try_out(request.0, |view| view.directory(ino)) {
                (Ok(dir), _, batch) if dir.nlink == 0 => (Err(ENOENT), batch),
                (Ok(dir), _, batch) => (self.serve_snap_dir(request, op, &dir, out), batch),
                (Err(stop), _, batch) => {
                    self.stopped(request, stop, batch, out);
                    return true;
                }
            },
        };
        match served {
            // With this epoch, no write of an evicted client lands after a read of the snapshot.
            Ok(Some(reply)) => self.reply(request, FsReply { epoch: self.epoch.0, ..reply }, batch),
            Ok(None) => {}
            Err(errno) => self.refuse(request, errno, batch),
        }
        true
    }

    /// Refuses a request that would remove a directory with snapshots.
    pub(crate) fn keep_snapshots_reachable(&self, session: u64, done: Done) -> Step<Done> {
        // A copy must follow its primary. An administrator can remove such a snapshot by its ID.
        if self.sessions.get(&session).is_some_and(|one| one.place == MIRROR_PLACE) {
            return Ok(done);
        }
        let has_snapshots = |ino| {
            self.snapshots.of_directory(ino).next().is_some()
                || self.snapshots.job.as_ref().is_some_and(|job| job.snapshot.ino == ino)
        };
        match done.seen.iter().any(|(inode, _)| inode.nlink == 0 && has_snapshots(inode.ino)) {
            true => Err(Stop::Errno(ENOTEMPTY)),
            false => Ok(done),
        }
    }

    fn granted(&mut self, inode: FsInode) -> FsSeen {
        nacre_types::dev_assert!(!is_live(inode.ino));
        self.snapshots.readers.grants += 1;
        let grant = (self.config.run << 32) + self.snapshots.readers.grants;
        FsSeen { inode, hold: FsHold::Shared as i32, grant }
    }

    fn serve_below(
        &mut self,
        request: Request,
        op: &FsOp,
        number: u32,
        ino: u64,
        out: &mut Outbox<Effect>,
    ) -> Served {
        let op = as_read(op, ino)?;
        let snapshot = self.snapshots.ready().find(|one| one.number == number).cloned();
        let snapshot = snapshot.ok_or(ESTALE)?;
        let is_root = matches!(op, FsOp::Look(_)) && ino == snapshot.ino;
        let done = match root_of(&snapshot).filter(|_| is_root) {
            Some(root) => Some(Done { seen: vec![(root, Want::Keep)], ..Done::default() }),
            None => self.read_snapshot(request, &snapshot, &op, out)?,
        };
        let Some(Done { errno, seen, entries, more, xattrs, .. }) = done else { return Ok(None) };
        let mut grant = |inode, want| match want {
            Want::Unchanged => ungranted(shown(&snapshot, inode)),
            _ => self.granted(shown(&snapshot, inode)),
        };
        let seen = seen.into_iter().map(|(inode, _)| grant(inode, Want::Keep)).collect();
        let entry =
            |(name, position, inode, want)| FsEntry { name, position, seen: grant(inode, want) };
        let entries = entries.into_iter().map(entry).collect();
        Ok(Some(FsReply { errno, seen, entries, more, xattrs, ..FsReply::default() }))
    }

    fn snap_dir_of(&self, dir: &FsInode) -> FsInode {
        let snapshots = || self.snapshots.of_directory(dir.ino);
        let time = snapshots().last().map_or(dir.btime, |one| one.created_ms as i64 * 1_000_000);
        FsInode {
            ino: Scope::SnapDir.join(dir.ino),
            mode: snap_dir_mode(dir),
            xattrs: dir.xattrs,
            change: dir.change,
            uid: dir.uid,
            gid: dir.gid,
            nlink: 2 + snapshots().count() as u32,
            entries: snapshots().count() as u64,
            atime: time,
            mtime: time,
            ctime: time,
            btime: dir.btime,
            parent: dir.ino,
            ..FsInode::default()
        }
    }

    /// The directory's access ACL, with a mask that allows no writing.
    fn snap_dir_acl(&mut self, dir: &FsInode) -> Result<FsReply, u32> {
        let masked = FsInode { mode: snap_dir_mode(dir), ..dir.clone() };
        let mut xattrs = self.try_out(0, |view| acls(view, &masked)).0.map_err(|_| EIO)?;
        xattrs.retain(|xattr| xattr.name == acl::ACCESS);
        Ok(FsReply { xattrs, ..FsReply::default() })
    }

    fn serve_snap_dir(
        &mut self,
        request: Request,
        op: &FsOp,
        dir: &FsInode,
        out: &mut Outbox<Effect>,
    ) -> Served {
        let session = self.sessions.get(&request.0);
        let is_denied = session.is_some_and(|one| self.snapshots.denied.contains(&one.entity));
        let reply = match op {
            FsOp::Make(_) | FsOp::Remove(_) | FsOp::Rename(_) if is_denied => return Err(EPERM),
            FsOp::Lookup(at) => self.lookup_snapshot(request, dir.ino, &at.name, out)?,
            FsOp::List(list) => Some(self.list_snapshots(dir, list)),
            FsOp::GetXattrs(_) => Some(self.snap_dir_acl(dir)?),
            FsOp::Make(make) if make.mode & TYPE_MASK == DIRECTORY => {
                self.make_snapshot(request, dir.ino, make, out)?
            }
            FsOp::Remove(remove) if remove.directory => {
                self.remove_snapshot(request, dir.ino, remove, out)?
            }
            FsOp::Rename(rename) if rename.from.parent == rename.to.parent => {
                self.rename_snapshot(request, dir.ino, rename, out)?
            }
            op => as_read(op, dir.ino).map(|_| Some(FsReply::default()))?,
        };
        Ok(reply.map(|mut reply| {
            reply.seen.insert(0, self.granted(self.snap_dir_of(dir)));
            reply
        }))
    }

    fn lookup_snapshot(
        &mut self,
        request: Request,
        dir: u64,
        name: &[u8],
        out: &mut Outbox<Effect>,
    ) -> Served {
        let number = self.snapshots.by_name(dir, name).ok_or(ENOENT)?.number;
        self.serve_below(request, &FsOp::Look(FsLook::default()), number, dir, out)
    }

    /// Oldest first. A listing replays no journal: where the table has no copy of a snapshot's
    /// directory, the entry has the attributes of the live one.
    fn list_snapshots(&self, dir: &FsInode, list: &FsList) -> FsReply {
        let entry = |snapshot: &Snapshot| {
            let root = root_of(snapshot).unwrap_or_else(|| FsInode { change: 0, ..dir.clone() });
            let (name, position) = (snapshot.name.clone().into(), snapshot.id + DOT_POSITIONS);
            FsEntry { name, position, seen: ungranted(shown(snapshot, root)) }
        };
        let all = self.snapshots.of_directory(dir.ino).map(entry);
        let mut rest = all.filter(|entry| entry.position > list.after);
        let entries = rest.by_ref().take(list.entries_max.max(1) as usize).collect();
        FsReply { entries, more: rest.next().is_some(), ..FsReply::default() }
    }

    /// Whether a request may start a job now. Otherwise it runs again after the present one.
    fn takes_turn(&mut self, request: Request, out: &mut Outbox<Effect>) -> bool {
        let is_free = self.start_queued_job(out);
        if !is_free {
            self.wait(Wait::SnapshotJob, request);
        }
        is_free
    }

    fn make_snapshot(
        &mut self,
        request: Request,
        dir: u64,
        make: &FsMake,
        out: &mut Outbox<Effect>,
    ) -> Served {
        let name = snapshot_name(&make.at.name)?;
        let token = format!("{}.{}", request.0, request.1);
        match self.snapshots.by_name(dir, name.as_bytes()).map(|old| old.token == token) {
            Some(true) => return self.lookup_snapshot(request, dir, name.as_bytes(), out),
            Some(false) => return Err(EEXIST),
            None => {}
        }
        if self.takes_turn(request, out) {
            let new = Snapshot { ino: dir, name, token, ..Snapshot::default() };
            self.begin_snapshot(Requester::Client(request), new, out);
        }
        Ok(None)
    }

    /// It never replaces another snapshot.
    fn rename_snapshot(
        &mut self,
        request: Request,
        dir: u64,
        rename: &FsRename,
        out: &mut Outbox<Effect>,
    ) -> Served {
        // An older client does not name the snapshot's inode, which makes a repetition safe.
        if rename.closed == 0 || !self.level.has(Feature::SnapshotControl) {
            return Err(EROFS);
        }
        if rename.flags & !RENAME_NOREPLACE != 0 {
            return Err(EINVAL);
        }
        let name = snapshot_name(&rename.to.name)?;
        let is_meant = |one: &&Snapshot| Scope::Snapshot(one.number).join(dir) == rename.closed;
        if self.snapshots.by_name(dir, &rename.to.name).filter(is_meant).is_some() {
            // An older client names the inode that it wants to replace.
            let source = self.snapshots.by_name(dir, &rename.from.name);
            let is_done = source.as_ref().is_none_or(is_meant);
            return if is_done { Ok(Some(FsReply::default())) } else { Err(EEXIST) };
        }
        let old = self.snapshots.by_name(dir, &rename.from.name).filter(is_meant);
        let new = Snapshot { name, ..old.ok_or(ENOENT)?.clone() };
        if new.managed {
            return Err(EPERM);
        }
        if self.takes_turn(request, out) {
            self.store_name(Requester::Client(request), new, out);
        }
        Ok(None)
    }

    fn remove_snapshot(
        &mut self,
        request: Request,
        dir: u64,
        remove: &FsRemove,
        out: &mut Outbox<Effect>,
    ) -> Served {
        let is_meant = |one: &&Snapshot| Scope::Snapshot(one.number).join(dir) == remove.closed;
        let Some(old) = self.snapshots.by_name(dir, &remove.at.name).filter(is_meant).cloned()
        else {
            return Ok(Some(FsReply::default()));
        };
        if old.managed {
            return Err(EPERM);
        }
        if self.takes_turn(request, out) {
            self.drop_snapshot(Requester::Client(request), old, out);
        }
        Ok(None)
    }
}
