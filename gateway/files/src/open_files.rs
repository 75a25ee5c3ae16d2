//! The open files of a mount, by their FUSE handles.

use crate::attributes::errno;
use crate::failed_writes::Failures;
use crate::writers::Writers;
use nacre_client::fs::FileSystem as Files;
use nacre_fuse::Answer;
use nacre_fuse::protocol::open_flags::{O_ACCMODE, O_APPEND, O_RDONLY, O_RDWR, O_WRONLY};
use nacre_fuse::protocol::{Errno, Opened};
use nacre_wire::messages::FsInode;
use std::cell::{Cell, RefCell};
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

/// Whether a file that is open with these flags can change cached pages.
pub fn may_write_pages(flags: u32) -> bool {
    // A file that cannot be read cannot be mapped.
    let only_appends = flags & O_APPEND != 0 && flags & O_ACCMODE == O_WRONLY;
    flags & O_ACCMODE != O_RDONLY && !only_appends
}

/// One opening of a file. Dropping it releases the file, also if the request that opens it is
/// cancelled halfway.
pub struct OpenFile {
    /// The session in which it was opened. Its calls fail once that session has ended.
    pub files: Files,
    pub ino: u64,
    pub flags: u32,
    is_page_writer: bool,
    /// It belongs to a mount on which no file uses the page cache.
    pub is_uncached: bool,
    pub writers: Writers,
    pub failed_writes: Cell<Failures>,
    /// Each open file reports a loss once, as on a local file system.
    losses_seen: Cell<u64>,
}

impl OpenFile {
    /// Takes over an inode that `files` has just opened. `flags` are those of open(2).
    pub fn new(files: Files, ino: u64, flags: u32) -> OpenFile {
        let losses_seen = Cell::new(files.losses(ino));
        if flags & O_ACCMODE == O_RDONLY {
            files.add_reader(ino);
        }
        OpenFile {
            files,
            ino,
            flags,
            is_page_writer: false,
            is_uncached: false,
            writers: Writers::default(),
            failed_writes: Cell::default(),
            losses_seen,
        }
    }

    pub fn is_writable(&self) -> bool {
        self.flags & O_ACCMODE != O_RDONLY
    }

    /// Appends bypass the page cache. Through it, the kernel would split them at page boundaries
    /// and cache them where it believes the end of the file to be.
    pub fn bypasses_cache(&self) -> bool {
        self.is_uncached || self.is_writable() && self.flags & O_APPEND != 0
    }

    /// Acquires what writing through this file needs.
    async fn prepare(&mut self) -> Answer<()> {
        if self.is_writable() && self.files.is_read_only() {
            return Err(Errno::ROFS);
        }
        if may_write_pages(self.flags) {
            self.files.add_writer(self.ino).await.map_err(errno)?;
            self.is_page_writer = true;
        }
        Ok(())
    }

    /// fsync(2).
    pub async fn sync(&self, data_only: bool) -> Answer<()> {
        let synced = self.files.sync(self.ino, data_only).await;
        let seen = self.losses_seen.replace(self.files.losses(self.ino));
        synced.and(self.files.check_losses(self.ino, seen)).map_err(errno)
    }

    /// close(2) of one descriptor. A loss stays to be reported: a child process may close its copy
    /// of the descriptor and ignore the result.
    pub async fn flush(&self, thread: u32) -> Answer<()> {
        if !self.is_writable() || self.writers.are_all_elsewhere(thread) {
            return Ok(());
        }
        let synced = self.files.sync_for_close(self.ino).await;
        synced.and(self.files.check_losses(self.ino, self.losses_seen.get())).map_err(errno)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if self.is_page_writer {
            self.files.remove_writer(self.ino);
        } else if !self.is_writable() {
            self.files.remove_reader(self.ino);
        }
        self.files.release(self.ino);
    }
}

/// What is remembered of an inode while it is open.
#[derive(Default)]
struct OpenInode {
    opens: u32,
    /// Those through which it can be mapped for writing.
    read_write_opens: u32,
    /// The modification time that the kernel was given last.
    kernel_mtime: Option<i64>,
}

#[derive(Default)]
pub struct OpenFiles {
    last: Cell<u32>,
    by_handle: RefCell<HashMap<u64, Rc<OpenFile>>>,
    inodes: RefCell<HashMap<u64, OpenInode>>,
    /// Inodes and handles that are open in a lost session, also that of a former process.
    lost: RefCell<BTreeSet<(u64, u64)>>,
}

impl OpenFiles {
    /// Completes the opening of a file, and gives it a handle.
    pub async fn add(&self, mut file: OpenFile) -> Answer<Opened> {
        file.prepare().await?;
        self.count(&file);
        let direct_io = file.bypasses_cache();
        loop {
            self.last.set(self.last.get().wrapping_add(1));
            let handle = self.last.get().into();
            if let Entry::Vacant(free) = self.by_handle.borrow_mut().entry(handle) {
                free.insert(Rc::new(file));
                return Ok(Opened { handle, direct_io, ..Opened::default() });
            }
        }
    }

    fn count(&self, file: &OpenFile) {
        let mut inodes = self.inodes.borrow_mut();
        let inode = inodes.entry(file.ino).or_default();
        inode.opens += 1;
        inode.read_write_opens += u32::from(file.flags & O_ACCMODE == O_RDWR);
    }

    /// Gives out no handle that a former process has used.
    pub fn continue_after(&self, last: u64) {
        self.last.set(last as u32);
    }

    /// Adds a handle of a former process, which the client has reopened.
    pub fn restore(&self, handle: u64, mut file: OpenFile) {
        file.is_page_writer = may_write_pages(file.flags);
        self.count(&file);
        self.by_handle.borrow_mut().insert(handle, Rc::new(file));
    }

    /// `EIO` if the session of the file has ended: its locks and buffers are gone.
    pub fn get(&self, handle: u64) -> Answer<Rc<OpenFile>> {
        // The handles of a lost session are not passed to the next process.
        let file = self.by_handle.borrow().get(&handle).cloned().ok_or(Errno::IO)?;
        if file.files.is_lost() { Err(Errno::IO) } else { Ok(file) }
    }

    pub fn remove(&self, handle: u64) -> Answer<Rc<OpenFile>> {
        let file = self.by_handle.borrow_mut().remove(&handle).ok_or(Errno::BADF)?;
        if let Entry::Occupied(mut inode) = self.inodes.borrow_mut().entry(file.ino) {
            inode.get_mut().opens -= 1;
            inode.get_mut().read_write_opens -= u32::from(file.flags & O_ACCMODE == O_RDWR);
            if inode.get().opens == 0 {
                inode.remove();
            }
        }
        Ok(file)
    }

    /// The inode and handle of each open file.
    pub fn handles(&self) -> Vec<(u64, u64)> {
        self.by_handle.borrow().iter().map(|(&handle, file)| (file.ino, handle)).collect()
    }

    pub fn add_lost(&self, handles: &[(u64, u64)]) {
        self.lost.borrow_mut().extend(handles);
    }

    /// False if the handle was not lost.
    pub fn remove_lost(&self, ino: u64, handle: u64) -> bool {
        self.lost.borrow_mut().remove(&(ino, handle))
    }

    /// Whether the file is still open in a lost session.
    pub fn has_lost(&self, ino: u64) -> bool {
        self.lost.borrow().range((ino, 0)..=(ino, u64::MAX)).next().is_some()
    }

    pub fn is_open(&self, ino: u64) -> bool {
        self.inodes.borrow().contains_key(&ino)
    }

    /// Whether a program can have a writable shared mapping of the file.
    pub fn may_be_mapped(&self, ino: u64) -> bool {
        self.inodes.borrow().get(&ino).is_some_and(|inode| inode.read_write_opens > 0)
    }

    /// Notes that the kernel is given these attributes.
    pub fn note_attributes(&self, inode: &FsInode) {
        if let Some(open) = self.inodes.borrow_mut().get_mut(&inode.ino) {
            open.kernel_mtime = Some(inode.mtime);
        }
    }

    /// The modification time for the attributes that the kernel requests before each read. No
    /// program sees it, and a new one would make the kernel drop all pages after each local write.
    pub fn mtime_for_read(&self, inode: &FsInode) -> i64 {
        let mut inodes = self.inodes.borrow_mut();
        let open = inodes.get_mut(&inode.ino);
        open.map_or(inode.mtime, |open| *open.kernel_mtime.get_or_insert(inode.mtime))
    }
}
