//! Names and attributes: from what is held here, else from the server.

use super::nodes::{Node, Nodes};
use super::session::{Use, tells_size};
use super::snap_dir::is_snap_dir;
use super::work::Work;
use super::{Answer, Errno, FileSystem, Mount};
use crate::fs::layout::{REGULAR, TYPE_MASK, is_directory};
use bytes::Bytes;
use nacre_types::mutant;
use nacre_wire::errno::{EAGAIN, EEXIST, EIO, ENOENT, EPERM, ESTALE};
use nacre_wire::messages::{
    FsChange, FsHold, FsInode, FsLink, FsList, FsLook, FsMake, FsName, FsOp, FsQueued, FsQueuedOp,
    FsRemove, FsRename, FsReply,
};
use std::rc::Rc;
use std::task::Waker;

/// The flag of renameat2(2) that leaves a whiteout under the old name.
pub(super) const RENAME_WHITEOUT: u32 = 4;
/// How often a file may vanish between a failed creation and its opening. Then `ESTALE`.
const CREATE_ATTEMPTS_MAX: usize = 100;

/// One name of a directory.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    pub name: Bytes,
    /// What to go on after.
    pub position: u64,
    pub inode: FsInode,
}

/// What a new inode is to be.
#[derive(Clone, Default, Debug)]
pub struct NewNode {
    /// Type and permissions.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub rdev: u32,
    /// Of a symlink.
    pub target: Bytes,
}

/// What a time of an inode is set to: the moment of the change, or a given one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum When {
    Now,
    /// Nanoseconds since 1970.
    At(i64),
}

/// What is there is set.
#[derive(Clone, Copy, Default, Debug)]
pub struct Changes {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub atime: Option<When>,
    pub mtime: Option<When>,
}

fn name_at(parent: u64, name: &Bytes) -> FsName {
    FsName { parent, name: name.clone() }
}

impl FileSystem {
    /// What stands under a name; `None` if nothing does.
    pub async fn lookup(&self, parent: u64, name: &Bytes) -> Answer<Option<FsInode>> {
        match self.lookup_real(parent, name).await? {
            None => self.lookup_virtual(parent, name).await,
            found => Ok(found),
        }
    }

    pub(super) async fn lookup_real(&self, parent: u64, name: &Bytes) -> Answer<Option<FsInode>> {
        if let Some(known) = self.mount.known(parent, name) {
            return Ok(known);
        }
        match self.mount.ask(FsOp::Lookup(name_at(parent, name))).await {
            Ok(reply) => self.mount.last_of(&reply).map(Some),
            Err(Errno(ENOENT)) => Ok(None),
            Err(errno) => Err(errno),
        }
    }

    /// An inode as it is now, as for `stat`: from memory while it is held under the lease, else
    /// from the server.
    pub async fn attributes(&self, ino: u64) -> Answer<FsInode> {
        let mount = &self.mount;
        mount.until(ino, |node| !node.is_leaving() && !node.recalled).await?;
        let had_lease = mount.has_lease();
        let held = {
            let nodes = mount.nodes.borrow();
            let node = nodes.get(ino).filter(|node| node.hold >= FsHold::Shared && had_lease);
            node.map(|node| node.inode.clone())
        };
        let inode = match held.filter(|_| !is_snap_dir(ino)) {
            Some(inode) => inode,
            None => mount.last_of(&mount.ask(FsOp::Look(FsLook { ino })).await?)?,
        };
        // The server does not wait for a recall past the lease. One that arrived late may still be
        // dropping stale pages, which the kernel would use as soon as it has these attributes.
        if !had_lease && !mutant!(LateRecallIgnored) {
            mount.finish_recall(ino).await;
        }
        mount.drop_stale_pages(ino).await;
        Ok(inode)
    }

    /// Names after a position, and whether more follow.
    pub async fn list(&self, ino: u64, after: u64, max: u32) -> Answer<(Vec<Entry>, bool)> {
        if after == 0
            && let Some(entries) = self.mount.known_listing(ino, max)
        {
            return Ok((entries, false));
        }
        let list = FsList { ino, after, entries_max: max };
        let reply = self.mount.ask(FsOp::List(list)).await?;
        let entry = |entry: nacre_wire::messages::FsEntry| Entry {
            inode: self.mount.present(&entry.seen.inode),
            name: entry.name,
            position: entry.position,
        };
        Ok((reply.entries.into_iter().map(entry).collect(), reply.more))
    }

    /// Makes a directory, symlink or special file, or a file that is not opened.
    pub async fn make(&self, parent: u64, name: &Bytes, node: NewNode) -> Answer<FsInode> {
        self.refuse_virtual(parent, name, EEXIST).await?;
        let make = make_op(name_at(parent, name), node, FsHold::Nothing);
        if let Some(inode) = self.mount.queue_make(&make).await {
            return Ok(inode);
        }
        self.mount.last_of(&self.mount.ask(FsOp::Make(make)).await?)
    }

    /// Makes a file and opens it. If somebody else has made it just before, that is opened unless
    /// `exclusive`. Whoever opens also calls [`release`](Self::release).
    pub async fn create(
        &self,
        parent: u64,
        name: &Bytes,
        node: NewNode,
        exclusive: bool,
    ) -> Answer<FsInode> {
        self.refuse_virtual(parent, name, EEXIST).await?;
        let hold =
            if node.mode & TYPE_MASK == REGULAR { FsHold::Exclusive } else { FsHold::Nothing };
        let make = make_op(name_at(parent, name), node, hold);
        if let Some(inode) = self.mount.queue_make(&make).await {
            self.mount.opened(inode.ino);
            return Ok(inode);
        }
        for _ in 0..CREATE_ATTEMPTS_MAX {
            match self.mount.ask_for(FsOp::Make(make.clone())).await {
                Ok((reply, used)) => {
                    let inode = self.mount.last_of(&reply)?;
                    // A repeated reply grants nothing if another client has taken the file.
                    match reply.repeated && used.is_none() {
                        true => drop(self.open_node(inode.ino).await?),
                        false => self.mount.opened(inode.ino),
                    }
                    drop(used);
                    return Ok(inode);
                }
                Err(Errno(EEXIST)) if !exclusive => {}
                Err(errno) => return Err(errno),
            }
            // Another client may remove the file again before it is open here.
            let Some(inode) = self.lookup_for_use(parent, name).await? else { continue };
            match self.open_node(inode.ino).await {
                Err(Errno(ENOENT | ESTALE)) => {}
                opened => return opened.map(|_| inode),
            }
        }
        Err(GONE)
    }

    /// Makes a file without a name and opens it.
    pub async fn create_unnamed(&self, parent: u64, node: NewNode) -> Answer<FsInode> {
        let make = make_op(name_at(parent, &Bytes::new()), node, FsHold::Exclusive);
        let (reply, used) = self.mount.ask_for(FsOp::MakeUnnamed(make)).await?;
        let inode = self.mount.last_of(&reply)?;
        self.mount.opened(inode.ino);
        drop(used);
        Ok(inode)
    }

    /// Gives an inode that is no directory another name, a hard link, and answers the inode.
    pub async fn link(&self, ino: u64, parent: u64, name: &Bytes) -> Answer<FsInode> {
        self.refuse_virtual(parent, name, EEXIST).await?;
        let link = FsLink { ino, to: name_at(parent, name) };
        self.mount.last_of(&self.mount.ask(FsOp::Link(link)).await?)
    }

    /// `unlink`, or `rmdir` of a directory.
    pub async fn remove(&self, parent: u64, name: &Bytes, directory: bool) -> Answer<()> {
        if is_snap_dir(parent) && directory {
            return self.remove_snapshot(parent, name).await;
        }
        self.refuse_virtual(parent, name, EPERM).await?;
        if !directory && self.mount.queue_unlink(&name_at(parent, name)).await.is_some() {
            return Ok(());
        }
        let closed = self.mount.close_for_good(parent, name).await.map_or(0, Closing::asked);
        let remove = FsRemove { at: name_at(parent, name), directory, closed };
        self.mount.ask(FsOp::Remove(remove)).await.map(drop)
    }

    /// `flags` are those of `renameat2`.
    pub async fn rename(&self, from: (u64, &Bytes), to: (u64, &Bytes), flags: u32) -> Answer<()> {
        if is_snap_dir(from.0) && from.0 == to.0 {
            return self.rename_snapshot(from.0, from.1, to.1, flags).await;
        }
        self.refuse_virtual(from.0, from.1, EPERM).await?;
        self.refuse_virtual(to.0, to.1, EPERM).await?;
        // Programs replace a file by a new one without `fsync`, and expect one of the two after a
        // crash.
        let known = |(dir, name): (u64, &Bytes)| self.mount.nodes.borrow().get(dir)?.find(name);
        if known(to) != Some(None)
            && self.mount.has_pending_closes()
            && let Some(new) = self.lookup_real(from.0, from.1).await?
        {
            self.mount.finish_close(new.ino).await?;
        }
        if let Some(Some(new)) = known(from).filter(|_| known(to) != Some(None)) {
            self.mount.settle(new).await;
        }
        let closed = match flags {
            0 => self.mount.close_for_good(to.0, to.1).await.map_or(0, Closing::asked),
            _ => 0,
        };
        let (from, to) = (name_at(from.0, from.1), name_at(to.0, to.1));
        let rename = FsRename { from, to, flags, closed };
        self.mount.ask(FsOp::Rename(rename)).await.map(drop)
    }

    /// Permissions, owner, times.
    pub async fn change(&self, ino: u64, changes: Changes) -> Answer<FsInode> {
        if let Some(inode) = self.mount.change_locally(ino, &changes) {
            return Ok(inode);
        }
        let at = |when: Option<When>| match when {
            Some(When::At(ns)) => Some(ns),
            _ => None,
        };
        if let Some(node) = self.mount.nodes.borrow_mut().get_mut(ino)
            && node.hold == FsHold::Exclusive
            && !is_directory(&node.inode)
            && changes.mtime.is_some()
        {
            // The writer tells this time with every size from now on.
            node.inode.mtime = at(changes.mtime).unwrap_or_else(|| self.mount.wall_ns());
        }
        let change = FsChange {
            ino,
            mode: changes.mode,
            uid: changes.uid,
            gid: changes.gid,
            atime: at(changes.atime),
            mtime: at(changes.mtime),
            atime_now: changes.atime == Some(When::Now),
            mtime_now: changes.mtime == Some(When::Now),
        };
        if let Some(inode) = self.mount.queue_change(change) {
            return Ok(inode);
        }
        self.mount.last_of(&self.mount.ask(FsOp::Change(change)).await?)
    }
}

fn make_op(at: FsName, node: NewNode, hold: FsHold) -> FsMake {
    let NewNode { mode, uid, gid, rdev, target } = node;
    FsMake { at, mode, uid, gid, rdev, target, hold: hold as i32 }
}

/// An inode that is closing, until the server is asked to remove its last name.
struct Closing {
    mount: Rc<Mount>,
    ino: u64,
}

impl Closing {
    /// From here on it is closing until the answer comes, whoever waits for that.
    fn asked(mut self) -> u64 {
        std::mem::take(&mut self.ino)
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        let woken = self.mount.closed(&mut self.mount.nodes.borrow_mut(), self.ino, false);
        woken.into_iter().for_each(Waker::wake);
    }
}

impl Mount {
    /// What is known of a name without a question: `Some(None)` if nothing stands there.
    fn known(&self, parent: u64, name: &Bytes) -> Option<Option<FsInode>> {
        if !self.has_lease() || is_snap_dir(parent) {
            return None;
        }
        let nodes = self.nodes.borrow();
        let dir =
            nodes.get(parent).filter(|dir| dir.hold >= FsHold::Shared && !dir.is_leaving())?;
        let Some(ino) = dir.find(name)? else { return Some(None) };
        let usable = |hold: FsHold, free: bool| hold >= FsHold::Shared && free;
        let node = nodes
            .get(ino)
            .filter(|node| usable(node.hold, !node.is_leaving() && !node.recalled))?;
        Some(Some(node.inode.clone()))
    }

    /// The inode that an answer is about.
    pub(super) fn last_of(&self, reply: &FsReply) -> Answer<FsInode> {
        reply.seen.last().map(|seen| self.present(&seen.inode)).ok_or(Errno(EIO))
    }

    /// Takes what an answer says into what is known. Answers what it begins to use.
    pub(super) fn learn(self: &Rc<Mount>, op: &FsOp, reply: &FsReply) -> Option<Use> {
        let mut nodes = self.nodes.borrow_mut();
        let mut woken = Vec::new();
        for seen in reply.seen.iter().chain(reply.entries.iter().map(|entry| &entry.seen)) {
            woken.extend(nodes.see(seen));
        }
        if reply.errno == ESTALE {
            self.pins.borrow_mut().note_stale(self.cluster.now());
        }
        if !reply.repeated {
            learn_names(&mut nodes, op, reply);
        }
        match op {
            FsOp::Change(change) if change.mtime.is_some() || change.mtime_now => {
                if let (Some(seen), Some(node)) = (reply.seen.first(), nodes.get_mut(change.ino)) {
                    node.inode.mtime = seen.inode.mtime;
                }
            }
            FsOp::List(list) if self.kernel.borrow().is_enabled() => {
                nodes.keep_listing(list.ino, reply)
            }
            // Also if its caller has been killed: closing the file then releases it.
            FsOp::Lock(locking) if reply.errno == 0 => {
                // Unchecked: the reply to another owner's unlock may still be on its way.
                self.locks.borrow_mut().put(0, &locking.lock);
            }
            // Others wait for this reply instead of asking too, also if it is an error.
            FsOp::Hold(want) => {
                woken.extend(nodes.get_mut(want.ino).into_iter().flat_map(Node::changed))
            }
            FsOp::Give(give) if reply.errno != EAGAIN => {
                // Unless it was granted anew since, or now.
                if let Some(node) = nodes.get_mut(give.ino).filter(|node| node.grant <= give.grant)
                {
                    if reply.errno != 0 && give.written.is_some() {
                        self.lose(node);
                    }
                    // A server that had it from the one before may have left it less.
                    let hold = FsHold::try_from(give.hold).unwrap_or(FsHold::Nothing);
                    node.hold = node.hold.min(hold);
                    // There is nothing more to tell: somebody else may know the size better by now.
                    if node.hold < FsHold::Exclusive {
                        node.untold = None;
                    }
                }
            }
            _ => {}
        }
        if let Some(node) = tells_size(op).and_then(|ino| nodes.get_mut(ino)) {
            node.telling = node.telling.saturating_sub(1);
            if reply.errno != 0 && node.hold == FsHold::Exclusive {
                node.untold.get_or_insert(self.cluster.now());
            }
            woken.extend(node.changed());
        }
        if let Some((at, closed)) = match op {
            FsOp::Remove(remove)
            | FsOp::Queued(FsQueued { op: Some(FsQueuedOp::Remove(remove)), .. }) => {
                Some((1, remove.closed))
            }
            FsOp::Rename(rename) => Some((3, rename.closed)),
            _ => None,
        } {
            let gone = reply.seen.get(at).filter(|seen| seen.inode.nlink == 0);
            let gone = gone.map(|seen| seen.inode.ino).filter(|_| reply.errno == 0);
            woken.extend(self.closed(&mut nodes, closed, gone == Some(closed)));
            self.went(&mut nodes, gone);
        }
        // How far it may write is said in answer to nothing else.
        let limited = match op {
            FsOp::Hold(_) | FsOp::Extend(_) | FsOp::MakeUnnamed(_) => reply.seen.first(),
            FsOp::Make(_) if reply.errno == 0 => reply.seen.get(1),
            FsOp::Written(written) if written.emptied => reply.seen.first(),
            _ => None,
        };
        if let Some(seen) = limited
            && let Some(node) = nodes.get_mut(seen.inode.ino)
        {
            node.inode.limit = seen.inode.limit;
            if reply.early.is_some() {
                node.made = self.early.borrow().count();
            }
        }
        let ino = |at: usize| reply.seen.get(at).map(|seen| seen.inode.ino);
        let begins = match op {
            FsOp::Hold(_) | FsOp::MakeUnnamed(_) => ino(0),
            FsOp::Make(make) if make.hold == FsHold::Exclusive as i32 => ino(1),
            _ => None,
        };
        let used = match begins.filter(|_| reply.errno == 0) {
            Some(ino) => nodes.get_mut(ino).map(|node| Use::begin(self, node)),
            None => None,
        };
        drop(nodes);
        woken.into_iter().for_each(Waker::wake);
        used
    }

    /// An inode has lost its last name: unless somebody has it open here, it is given back.
    fn went(&self, nodes: &mut Nodes, gone: Option<u64>) {
        if let Some(ino) = gone
            && nodes.get_mut(ino).is_some_and(|node| node.opens == 0 && !node.giving)
        {
            self.start(Work::Forget(ino));
        }
    }

    /// An inode is closing no more. What is buffered of it goes if it is gone.
    fn closed(&self, nodes: &mut Nodes, ino: u64, is_gone: bool) -> Vec<Waker> {
        let Some(node) = nodes.get_mut(ino) else { return Vec::new() };
        node.closing = false;
        let is_lost = node.hold < FsHold::Exclusive && !node.dirty.is_empty();
        if is_gone {
            self.change_buffer(node, Node::discard);
        } else if is_lost {
            self.lose(node);
        }
        let woken = node.changed().collect();
        if is_gone && node.is_idle() {
            nodes.remove(ino);
        }
        woken
    }

    /// What a name stands for, if that is known, it has no other name, and nobody has it open here.
    /// Data of it that is not written yet need not be.
    async fn close_for_good(self: &Rc<Mount>, parent: u64, name: &Bytes) -> Option<Closing> {
        let ino = {
            let nodes = self.nodes.borrow();
            let dir = nodes.get(parent).filter(|dir| dir.hold >= FsHold::Shared)?;
            dir.find(name)??
        };
        // Another client may have it open, and must find what was closed. A failure stays pending.
        let _ = self.finish_close(ino).await;
        let _ = self.tell_unopened_growth(ino).await;
        let closing = {
            let mut nodes = self.nodes.borrow_mut();
            let node = nodes.get_mut(ino)?;
            if node.opens > 0 || node.uses > 0 || node.is_leaving() || node.hold < FsHold::Shared {
                return None;
            }
            let is_last = is_directory(&node.inode) || node.inode.nlink == 1;
            if !is_last || self.is_asked_for(ino) {
                return None;
            }
            node.closing = true;
            Closing { mount: self.clone(), ino }
        };
        self.until(ino, |node| !node.flushing).await.ok()?;
        Some(closing)
    }

    /// Waits until something holds of a node; at once if there is none of that number.
    pub(super) async fn until(
        &self,
        ino: u64,
        holds: impl Fn(&super::nodes::Node) -> bool,
    ) -> Answer<()> {
        std::future::poll_fn(|cx| {
            if let Some(errno) = self.dead.get() {
                return std::task::Poll::Ready(Err(errno));
            }
            let mut nodes = self.nodes.borrow_mut();
            match nodes.get_mut(ino) {
                Some(node) if !holds(node) => {
                    node.wakers.push(cx.waker().clone());
                    std::task::Poll::Pending
                }
                _ => std::task::Poll::Ready(Ok(())),
            }
        })
        .await
    }
}

/// What stands under which name, after an answer.
fn learn_names(nodes: &mut Nodes, op: &FsOp, reply: &FsReply) {
    let ino = |at: usize| reply.seen.get(at).map(|seen| seen.inode.ino);
    let found = matches!(reply.errno, 0 | EEXIST);
    match op {
        FsOp::Lookup(at) if at.name == ".." => {}
        FsOp::Lookup(at) if found || reply.errno == ENOENT && !reply.seen.is_empty() => {
            nodes.name(at.parent, &at.name, ino(1));
        }
        FsOp::Make(make) if found => nodes.name(make.at.parent, &make.at.name, ino(1)),
        FsOp::Link(link) if reply.errno == 0 => {
            nodes.name(link.to.parent, &link.to.name, ino(1));
        }
        FsOp::Remove(remove) if reply.errno == 0 => {
            nodes.name(remove.at.parent, &remove.at.name, None);
        }
        FsOp::Rename(rename) if reply.errno == 0 => renamed(nodes, rename, reply),
        FsOp::List(list) if reply.errno == 0 => {
            for entry in &reply.entries {
                nodes.name(list.ino, &entry.name, Some(entry.seen.inode.ino));
            }
        }
        _ => {}
    }
}

fn renamed(nodes: &mut Nodes, rename: &FsRename, reply: &FsReply) {
    let ino = |at: usize| reply.seen.get(at).map(|seen| seen.inode.ino);
    // Two names of one file both stay.
    let other = ino(3).filter(|&other| rename.flags == 2 || Some(other) == ino(2));
    nodes.name(rename.to.parent, &rename.to.name, ino(2));
    nodes.name(rename.from.parent, &rename.from.name, other);
    if rename.flags & RENAME_WHITEOUT != 0
        && let Some(dir) = nodes.get_mut(rename.from.parent)
    {
        // The old name now stands for an inode that is not known here.
        dir.names.clear();
    }
}

/// A file that is gone for whoever still names it.
pub(super) const GONE: Errno = Errno(ESTALE);
