//! Each request of the kernel.

mod mappings;
mod replies;
mod sessions;
mod undo;
mod writes;

use crate::ancestors;
use crate::attributes::{errno, number, when};
use crate::directories::Directories;
use crate::failed_writes::KernelSizes;
use crate::locks::{of_lock, to_lock};
use crate::metadata::{Metadata, Unannounced};
use crate::open_files::{OpenFile, OpenFiles};
use crate::owners::Owners;
use crate::saved::{Kind, Saved};
use crate::space::Space;
use crate::xattrs;
use bytes::Bytes;
use nacre_client::fs::{Changes, Errno as FsErrno, FileSystem as Files, NewNode, acl, layout};
use nacre_fuse::protocol::open_flags::{O_ACCMODE, O_DIRECT, O_EXCL, O_TRUNC};
use nacre_fuse::protocol::{
    Caller, DirectoryEntry, Entry, Errno, Found, KEEP_SIZE, Lock, Opened, PUNCH_HOLE, Place,
    RENAME_WHITEOUT, SeekTo, SetAttributes, SetTime, SetXattr, Stat, Statfs, Write, ZERO_RANGE,
};
use nacre_fuse::{Answer, Features, FileSystem, WriteBackBarrier, has_fsetid};
use nacre_wire::errno::{ENOENT, ESTALE};
use nacre_wire::messages::FsInode;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;

/// `.` and `..` stand before all names.
const DOT: u64 = 1;
const DOT_DOT: u64 = 2;
const CHARACTER_DEVICE: u32 = 0o020_000;
const SET_USER_ID: u32 = 0o4000;
const SET_GROUP_ID: u32 = 0o2000;
const GROUP_MAY_EXECUTE: u32 = 0o010;

/// A file system, served to one mount.
pub struct Served {
    files: RefCell<Files>,
    open_files: OpenFiles,
    /// Inodes whose changes a lost session may have taken along. The next `fsync` of each fails.
    losses: RefCell<BTreeSet<u64>>,
    directories: Directories,
    space: Space,
    owners: Owners,
    sizes: KernelSizes,
    /// The inodes whose attributes the kernel was given since `owners` and `sizes` were trimmed.
    recent: RefCell<HashSet<u64>>,
    metadata: OnceCell<Metadata>,
    mappings: mappings::Mappings,
    /// The directory that is mounted.
    root: u64,
    /// If the mount outlives this process.
    saved: Option<Rc<Saved>>,
}

impl Served {
    /// The present session.
    pub fn files(&self) -> Files {
        self.files.borrow().clone()
    }

    /// The session that a file was opened in, unless that was lost.
    fn files_of(&self, handle: u64) -> Answer<Files> {
        Ok(self.open_files.get(handle)?.files.clone())
    }

    /// Gives a new whiteout to the caller of the rename. The request to the server names no caller.
    async fn own_whiteout(&self, caller: Caller, parent: u64, name: &Bytes) -> Result<(), FsErrno> {
        let files = self.files();
        let is_whiteout = |inode: &FsInode| inode.mode == CHARACTER_DEVICE && inode.rdev == 0;
        let Some(whiteout) = files.lookup(parent, name).await?.filter(is_whiteout) else {
            return Ok(());
        };
        let dir = files.attributes(parent).await?;
        let gid = if dir.mode & SET_GROUP_ID != 0 { dir.gid } else { caller.gid };
        if (whiteout.uid, whiteout.gid) != (caller.uid, gid) {
            let owner = Changes { uid: Some(caller.uid), gid: Some(gid), ..Changes::default() };
            files.change(whiteout.ino, owner).await?;
        }
        Ok(())
    }

    /// A file that somebody without the right to it changes loses the rights it gave. It must not
    /// ask for attributes: those wait for a recall, and that for the page that a write has locked.
    async fn drop_rights(&self, inode: &FsInode, with_mode: bool) -> Answer<()> {
        let node = inode.ino;
        if inode.xattrs > 0 {
            xattrs::drop_capability(&self.files(), node).await?;
        }
        let mode = without_set_id(inode.mode);
        if with_mode && mode != inode.mode {
            let changes = Changes { mode: Some(mode), ..Changes::default() };
            self.files().change(node, changes).await.map_err(errno)?;
        }
        Ok(())
    }
}

fn without_set_id(mode: u32) -> u32 {
    let group = if mode & GROUP_MAY_EXECUTE != 0 { SET_GROUP_ID } else { 0 };
    mode & !(SET_USER_ID | group)
}

fn new_node(caller: Caller, mode: u32, umask: u32) -> NewNode {
    let mode = acl::creation_mode(mode, umask);
    NewNode { mode, uid: caller.uid, gid: caller.gid, ..NewNode::default() }
}

impl FileSystem for Served {
    fn features(&self) -> Features {
        // Without `invalidates` the kernel needs valid attributes for each read, so that no read is
        // served from its cache once the lease has expired, even if this process is frozen.
        Features { acls: true, idmapped: true, by_handle: true, ..Features::default() }
    }

    fn maps_uncached_files(&self) -> bool {
        !self.mappings.is_cache_bypassed.get()
    }

    fn root(&self) -> u64 {
        self.root
    }

    fn write_back_barrier(&self) -> Option<Rc<WriteBackBarrier>> {
        self.mappings.barrier.get().cloned()
    }

    async fn run_request<T>(&self, request: u64, node: u64, work: impl Future<Output = T>) -> T {
        self.run_repeatably(request, node, work).await
    }

    fn thread_continued(&self, thread: u32) {
        self.files.borrow().thread_continued(thread);
    }

    fn request_answered(&self, request: u64) {
        self.files.borrow().call_answered(request);
    }

    async fn lookup(&self, caller: Caller, parent: u64, name: Bytes) -> Answer<Found> {
        let _locked = self.locking(parent);
        let files = self.files();
        // The kernel looks these two up to resolve a file handle (open_by_handle_at(2)).
        let found = match &name[..] {
            b"." => Some(files.attributes(parent).await.map_err(errno)?).filter(|i| i.nlink > 0),
            b".." if parent == self.root => Some(files.attributes(parent).await.map_err(errno)?),
            b".." => {
                let above = files.attributes(parent).await.map_err(errno)?.parent;
                Some(files.attributes(above).await.map_err(errno)?)
            }
            _ => match files.lookup_for_use(parent, &name).await.map_err(errno)? {
                None => {
                    ancestors::lookup(&files, parent, &name, caller.pid).await.map_err(errno)?
                }
                found => found,
            },
        };
        match self.found(caller, parent, &name, found) {
            Found::Nothing { valid } if valid.is_zero() => Err(Errno::NOENT),
            found => Ok(found),
        }
    }

    fn forget(&self, node: u64, _: u64) {
        self.owners.forget(node);
        self.sizes.forget(node);
    }

    async fn attributes(&self, node: u64, handle: Option<u64>) -> Answer<Stat> {
        self.attributes_by(0, node, handle).await
    }

    async fn attributes_by(&self, thread: u32, node: u64, handle: Option<u64>) -> Answer<Stat> {
        // The kernel names a handle before a read or a seek, never for stat(2).
        if let Some(handle) = handle {
            let inode = self.files_of(handle)?.attributes_for_cache(node).await.map_err(errno)?;
            let mtime = self.open_files.mtime_for_read(&inode);
            let allocated = self.files().known_allocation(&inode);
            return Ok(self.cached_stat(thread, &FsInode { mtime, ..inode }, allocated));
        }
        let files = self.files();
        let inode = files.attributes_for_cache(node).await.map_err(errno)?;
        let allocated = files.allocation(&inode).await;
        Ok(self.cached_stat(thread, &inode, allocated))
    }

    async fn set_attributes(&self, by: Caller, node: u64, mut set: SetAttributes) -> Answer<Stat> {
        let _locked = self.locking(node);
        let sets_time =
            [set.accessed, set.modified].iter().any(|at| matches!(at, Some(SetTime::At(_))));
        let needs_owner = sets_time || set.mode.or(set.uid).or(set.gid).is_some();
        if needs_owner && set.size.is_none() {
            let current = self.files().attributes(node).await.map_err(errno)?;
            self.owners.check(&current, by.pid)?;
            let lacks = |gid: u32| self.owners.lacks_group(&current, gid, by.pid);
            if set.gid.is_some_and(|gid| gid != current.gid && lacks(gid)) {
                return Err(Errno::PERM);
            }
            if set.gid.is_none() && lacks(current.gid) {
                set.mode = set.mode.map(|mode| mode & !0o2000);
            }
        }
        if let (Some(size), Some(handle)) = (set.size, set.handle)
            && let Some(current) = self.undone_write(by, (node, handle), size).await?
        {
            return Ok(self.stat(&current));
        }
        let mut inode: Option<FsInode> = None;
        if let Some(size) = set.size {
            let files = set.handle.map_or_else(|| Ok(self.files()), |open| self.files_of(open))?;
            let cut = inode.insert(files.truncate(node, size).await.map_err(errno)?);
            self.drop_rights(cut, set.kill_suid_sgid).await?;
            if set.kill_suid_sgid {
                cut.mode = without_set_id(cut.mode);
            }
        }
        // Not with a new size: the kernel holds write-back until that request is answered.
        if set.modified.is_some() && set.size.is_none() && self.open_files.may_be_mapped(node) {
            self.files().collect_mapped_writes(node).await;
        }
        let mut changes = Changes {
            mode: set.mode,
            uid: set.uid,
            gid: set.gid,
            atime: set.accessed.map(when),
            mtime: set.modified.map(when),
        };
        if set.uid.is_some() || set.gid.is_some() {
            let before = self.files().attributes(node).await.map_err(errno)?;
            if !layout::is_directory(&before) {
                // An unchanged mode would undo another machine's chmod.
                let mode = without_set_id(changes.mode.unwrap_or(before.mode));
                changes.mode = (changes.mode.is_some() || mode != before.mode).then_some(mode);
            }
            self.drop_rights(&before, false).await?;
        }
        // The time of a truncation is set with it.
        let is_own_time = set.size.is_some() && matches!(set.modified, None | Some(SetTime::Now));
        let only_size = is_own_time
            && matches!(changes, Changes { mode: None, uid: None, gid: None, atime: None, .. });
        if !only_size || inode.is_none() {
            inode = Some(self.files().change(node, changes).await.map_err(errno)?);
        }
        if set.uid.or(set.gid).is_some() {
            self.owners.forget(node);
        }
        inode.map(|inode| self.stat(&inode)).ok_or(Errno::IO)
    }

    async fn read_link(&self, node: u64) -> Answer<Bytes> {
        Ok(self.files().attributes(node).await.map_err(errno)?.target)
    }

    async fn symlink(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        target: Bytes,
    ) -> Answer<Entry> {
        let _locked = self.locking(parent);
        let node = NewNode { target, ..new_node(caller, layout::SYMLINK | 0o777, 0) };
        let inode = self.files().make(parent, &name, node).await.map_err(errno)?;
        Ok(self.new_entry(caller, parent, &name, &inode))
    }

    async fn make_node(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        device: u32,
        umask: u32,
    ) -> Answer<Entry> {
        let _locked = self.locking(parent);
        let node = NewNode { rdev: device, ..new_node(caller, mode, umask) };
        let inode = self.files().make(parent, &name, node).await.map_err(errno)?;
        Ok(self.new_entry(caller, parent, &name, &inode))
    }

    async fn make_directory(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        umask: u32,
    ) -> Answer<Entry> {
        let _locked = self.locking(parent);
        let mode = layout::DIRECTORY | mode & !layout::TYPE_MASK;
        let node = new_node(caller, mode, umask);
        let inode = self.files().make(parent, &name, node).await.map_err(errno)?;
        Ok(self.new_entry(caller, parent, &name, &inode))
    }

    async fn unlink(&self, _: Caller, parent: u64, name: Bytes) -> Answer<()> {
        let _locked = self.locking(parent);
        self.files().remove(parent, &name, false).await.map_err(errno)
    }

    async fn remove_directory(&self, by: Caller, parent: u64, name: Bytes) -> Answer<()> {
        let _locked = self.locking(parent);
        let files = self.files();
        match files.remove(parent, &name, true).await {
            Err(FsErrno(ENOENT)) => {
                let inherited =
                    ancestors::lookup(&files, parent, &name, by.pid).await.map_err(errno)?;
                Err(if inherited.is_some() { Errno::PERM } else { Errno::NOENT })
            }
            result => result.map_err(errno),
        }
    }

    async fn rename(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        new_parent: u64,
        new_name: Bytes,
        flags: u32,
    ) -> Answer<()> {
        let _locked = (self.locking(parent), self.locking(new_parent));
        if let Some(cache) = self.metadata.get() {
            cache.has_whiteouts.set(cache.has_whiteouts.get() || flags & RENAME_WHITEOUT != 0);
            // The kernel may know a name that the client has dropped. The client needs it to write
            // the file back before it replaces another. The rename reports any error itself.
            let _ = self.files().lookup(parent, &name).await;
        }
        // A session that begins during the check must not do the rename.
        let (files, from, to) = (self.files(), (parent, &name), (new_parent, &new_name));
        self.check_replacement(from, to).await?;
        files.rename(from, to, flags).await.map_err(errno)?;
        if flags & RENAME_WHITEOUT != 0 {
            self.own_whiteout(caller, parent, &name).await.map_err(errno)?;
        }
        Ok(())
    }

    async fn link(&self, _: Caller, node: u64, new_parent: u64, new_name: Bytes) -> Answer<Entry> {
        let _locked = self.locking(new_parent);
        Ok(self.entry(&self.files().link(node, new_parent, &new_name).await.map_err(errno)?))
    }

    async fn create(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        flags: u32,
        umask: u32,
    ) -> Answer<(Entry, Opened)> {
        let _locked = self.locking(parent);
        let mode = layout::REGULAR | mode & !layout::TYPE_MASK;
        let node = new_node(caller, mode, umask);
        let exclusive = flags & O_EXCL != 0;
        let files = self.files();
        files.until_inodes_fit().await;
        let mut inode = files.create(parent, &name, node, exclusive).await.map_err(errno)?;
        let file = OpenFile::new(files.clone(), inode.ino, flags);
        let created = Unannounced { files: &files, parent };
        // Another machine may have made it just now, and the kernel has not judged who may open it.
        // `ESTALE` has the kernel look the name up again.
        let is_as_asked = caller.uid == inode.uid
            && ((inode.mode ^ (mode & !umask)) & 0o777 == 0
                || xattrs::inherits(&files, parent, mode, inode.mode).await);
        if !layout::is_file(&inode) || !exclusive && !is_as_asked {
            return Err(errno(FsErrno(ESTALE)));
        }
        if flags & O_TRUNC != 0 && inode.size > 0 {
            inode = files.truncate(inode.ino, 0).await.map_err(errno)?;
        }
        let opened = self.add_file(file).await?;
        created.announce();
        Ok((self.new_entry(caller, parent, &name, &inode), opened))
    }

    async fn temporary_file(
        &self,
        caller: Caller,
        parent: u64,
        mode: u32,
        flags: u32,
        umask: u32,
    ) -> Answer<(Entry, Opened)> {
        let mode = layout::REGULAR | mode & !layout::TYPE_MASK;
        let node = new_node(caller, mode, umask);
        let files = self.files();
        let inode = files.create_unnamed(parent, node).await.map_err(errno)?;
        let opened = self.add_file(OpenFile::new(files, inode.ino, flags)).await?;
        Ok((self.entry(&inode), opened))
    }

    async fn open(&self, node: u64, flags: u32) -> Answer<Opened> {
        if flags & O_ACCMODE != 0 && !layout::is_live(node) {
            return Err(Errno::ROFS);
        }
        let files = self.files();
        // A file that has lost its name was replaced or removed: a new lookup will tell which.
        let stale = |error| errno(if error == FsErrno(ENOENT) { FsErrno(ESTALE) } else { error });
        if !self.sizes.contains(node) {
            // The kernel has just checked permissions, so it has the current attributes.
            self.note_attributes(&files.attributes(node).await.map_err(stale)?);
        }
        let keep_cache = files.open_node(node).await.map_err(stale)?;
        Ok(Opened { keep_cache, ..self.add_file(OpenFile::new(files, node, flags)).await? })
    }

    async fn read(&self, node: u64, handle: u64, offset: u64, length: u32) -> Answer<Bytes> {
        self.files_of(handle)?.read(node, offset, length.into()).await.map_err(errno)
    }

    async fn read_direct(&self, node: u64, handle: u64, offset: u64, length: u32) -> Answer<Bytes> {
        let file = self.open_files.get(handle)?;
        self.collect_for_direct_io(&file).await;
        file.files.read_direct(node, offset, length.into()).await.map_err(errno)
    }

    async fn write(&self, caller: Caller, node: u64, write: Write) -> Answer<u32> {
        let (handle, is_direct) = (write.handle, write.flags & O_DIRECT != 0);
        let written = self.write_file(caller, node, write).await;
        if is_direct {
            self.save_failed_writes(handle, false);
        }
        written
    }

    async fn flush(&self, node: u64, handle: u64, lock_owner: u64) -> Answer<()> {
        self.flush_by(0, node, handle, lock_owner).await
    }

    async fn flush_by(&self, thread: u32, node: u64, handle: u64, lock_owner: u64) -> Answer<()> {
        let file = self.open_files.get(handle)?;
        let _releasing = file.files.begin_release(node, lock_owner);
        let flushed = file.flush(thread).await;
        flushed.and(file.files.unlock_all(node, lock_owner, false).await.map_err(errno))
    }

    async fn release(&self, node: u64, handle: u64, flock_owner: Option<u64>) -> Answer<()> {
        if self.open_files.remove_lost(node, handle) {
            self.save(|saved| saved.remove_lost_handle(node, handle));
        }
        let file = self.open_files.remove(handle)?;
        let unlocked = match flock_owner {
            Some(owner) => file.files.unlock_all(node, owner, true).await.map_err(errno),
            None => Ok(()),
        };
        self.save(|saved| saved.closed(Kind::File, handle));
        unlocked
    }

    async fn sync(&self, node: u64, handle: u64, data_only: bool) -> Answer<()> {
        self.open_files.get(handle)?.sync(data_only).await?;
        self.report_loss(node)
    }

    async fn sync_all(&self) -> Answer<()> {
        self.files().sync_all().await.map_err(errno)?;
        self.report_loss(self.root)
    }

    async fn open_directory(&self, node: u64, _: u32) -> Answer<Opened> {
        self.files().open_node(node).await.map_err(errno)?;
        let opened = self.directories.open(&self.files(), node);
        self.save(|saved| saved.opened(&self.files(), Kind::Directory, opened.handle, node, 0));
        Ok(opened)
    }

    async fn read_directory(
        &self,
        node: u64,
        handle: u64,
        offset: u64,
        room: u32,
        with_entries: bool,
    ) -> Answer<Vec<DirectoryEntry>> {
        let _locked = self.locking(node);
        let mut listed = Vec::new();
        if offset < DOT_DOT {
            let inode = self.files().attributes(node).await.map_err(errno)?;
            let dot = |name: &'static [u8], inode, next| DirectoryEntry {
                inode: number(inode, self.root),
                mode: layout::DIRECTORY,
                name: Bytes::from_static(name),
                next,
                entry: None,
            };
            if offset < DOT {
                listed.push(dot(b".", inode.ino, DOT));
            }
            listed.push(dot(b"..", if node == self.root { node } else { inode.parent }, DOT_DOT));
        }
        let mut left = room as usize;
        let mut after = if offset <= DOT_DOT { 0 } else { offset };
        loop {
            let files = self.files();
            let page = self.directories.page(&files, node, handle, after).await;
            let page = page.map_err(errno)?;
            for listing in page.entries.iter().filter(|entry| entry.position > after) {
                let bytes = DirectoryEntry::bytes(listing.name.len(), with_entries);
                if bytes > left {
                    return Ok(listed);
                }
                left -= bytes;
                listed.push(DirectoryEntry {
                    inode: number(listing.inode.ino, self.root),
                    mode: listing.inode.mode,
                    name: listing.name.clone(),
                    next: listing.position,
                    // The attributes in the page are older than this request. The kernel would
                    // truncate its cache to their size, changed pages included.
                    entry: None,
                });
            }
            match page.entries.last() {
                Some(last) if page.more && last.position > after => after = last.position,
                _ => break,
            }
        }
        if listed.is_empty() {
            self.directories.reach_end(&self.files(), node, handle).await;
        }
        Ok(listed)
    }

    async fn release_directory(&self, node: u64, handle: u64) -> Answer<()> {
        if self.directories.close(node, handle) {
            self.files().release(node);
            self.save(|saved| saved.closed(Kind::Directory, handle));
        }
        Ok(())
    }

    /// The root stands for all there is: the kernel has no other way to ask for that.
    async fn sync_directory(&self, node: u64, handle: u64, _: bool) -> Answer<()> {
        if !self.directories.is_open(handle) {
            return Err(Errno::IO);
        }
        let _locked = self.locking(node);
        match node == self.root {
            true => self.files().sync_all().await.map_err(errno)?,
            false => self.files().sync_names().await.map_err(errno)?,
        }
        self.report_loss(node)
    }

    async fn xattr(&self, node: u64, name: Bytes) -> Answer<Bytes> {
        xattrs::get(&self.files(), node, &name).await
    }

    async fn list_xattrs(&self, node: u64) -> Answer<Vec<Bytes>> {
        xattrs::list(&self.files(), node).await
    }

    async fn set_xattr(&self, caller: Caller, node: u64, set: SetXattr) -> Answer<()> {
        let _locked = self.locking(node);
        xattrs::set(&self.files(), &self.owners, caller, node, set).await
    }

    async fn remove_xattr(&self, caller: Caller, node: u64, name: Bytes) -> Answer<()> {
        let _locked = self.locking(node);
        xattrs::remove(&self.files(), &self.owners, caller, node, &name).await
    }

    async fn statfs(&self, node: u64) -> Answer<Statfs> {
        self.space.statfs(&self.files(), node).await
    }

    async fn allocate(
        &self,
        caller: Caller,
        node: u64,
        handle: u64,
        offset: u64,
        length: u64,
        mode: u32,
    ) -> Answer<()> {
        let files = self.files_of(handle)?;
        let end = offset.checked_add(length).ok_or(Errno::FBIG)?;
        let inode = files.attributes(node).await.map_err(errno)?;
        // The kernel's own request to clear the bits goes by the mode that it saw last, and cannot
        // be told from chown(path, -1, -1).
        let has_set_id = without_set_id(inode.mode) != inode.mode;
        self.drop_rights(&inode, has_set_id && !has_fsetid(caller.pid)).await?;
        let keeps_size = mode & KEEP_SIZE != 0;
        match mode & !KEEP_SIZE {
            // Nothing is set aside, but what cannot fit now is refused.
            0 => {
                let needed = length.saturating_sub(inode.size.saturating_sub(offset));
                if end > layout::FILE_BYTES_MAX {
                    return Err(Errno::FBIG);
                }
                if needed > 0 && !self.space.has_room(&files, needed).await {
                    return Err(Errno::NOSPC);
                }
            }
            PUNCH_HOLE | ZERO_RANGE => {}
            _ => return Err(Errno::OPNOTSUPP),
        }
        // First, so that a call that a quota refuses changes nothing.
        if !keeps_size {
            files.grow(node, end).await.map_err(errno)?;
        }
        match mode & !KEEP_SIZE {
            0 => files.touch(node).await.map_err(errno)?,
            _ => files.zero(node, offset, length).await.map_err(errno)?,
        }
        if !keeps_size {
            self.sizes.raised(node, end);
        }
        Ok(())
    }

    async fn seek(&self, node: u64, handle: u64, offset: u64, to: SeekTo) -> Answer<u64> {
        let files = self.files_of(handle)?;
        let found = match to {
            SeekTo::Data => files.seek_data(node, offset).await,
            SeekTo::Hole => files.seek_hole(node, offset).await,
        };
        found.map_err(errno)?.ok_or(Errno::NXIO)
    }

    async fn copy_range(&self, _: Caller, _: Place, _: Place, _: u64) -> Answer<u64> {
        Err(Errno::OPNOTSUPP)
    }

    async fn conflicting_lock(&self, node: u64, _: u64, lock: Lock) -> Answer<Option<Lock>> {
        let held = self.files().test_lock(&to_lock(node, lock)).await.map_err(errno)?;
        Ok(held.as_ref().map(of_lock))
    }

    async fn set_lock(&self, node: u64, handle: u64, lock: Lock, wait: bool) -> Answer<()> {
        self.files_of(handle)?.lock(&to_lock(node, lock), wait).await.map_err(errno)
    }

    async fn wait_for_lock(
        &self,
        node: u64,
        handle: u64,
        lock: Lock,
        interrupted: impl Future<Output = ()>,
    ) -> Answer<()> {
        self.files_of(handle)?.lock_until(&to_lock(node, lock), interrupted).await.map_err(errno)
    }
}
