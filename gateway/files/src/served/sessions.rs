//! How a mount begins, goes on after an eviction, and passes from one process to the next.

use super::Served;
use crate::open_files::{OpenFile, may_write_pages};
use crate::saved::{Kind, Saved, SavedHandle};
use nacre_client::fs::{FileSystem as Files, HandoffError, Reopen, layout};
use nacre_fuse::protocol::{Errno, Opened};
use nacre_fuse::{Answer, Handoff};
use nacre_wire::messages::FsInode;
use std::cell::{OnceCell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

impl Served {
    /// Serves a mount from its first session with the metadata server; `resume` brings later ones.
    pub fn new(files: Files) -> Served {
        Served::subdirectory(files, layout::ROOT)
    }

    /// Like [`new`](Self::new), with the directory `root` as the root of the mount.
    pub fn subdirectory(files: Files, root: u64) -> Served {
        let (open_files, losses, directories, space, owners, sizes, saved) = Default::default();
        let (files, metadata) = (RefCell::new(files), OnceCell::new());
        Served {
            files,
            open_files,
            losses,
            directories,
            space,
            owners,
            sizes,
            recent: RefCell::default(),
            metadata,
            mappings: Default::default(),
            root,
            saved,
        }
    }

    /// Like [`new`](Self::new), for a mount that another process can [take over](Self::take_over).
    pub fn with_handoff(files: Files, handoff: Rc<Handoff>) -> Served {
        let saved = Saved::new(handoff);
        files.start_handoff(saved.clone());
        Served { saved: Some(saved), ..Served::new(files) }
    }

    /// Continues the mount of a dead process with a client that does not run yet. That client must
    /// [recover](Files::recover) before a request is served.
    pub fn take_over(files: Files, handoff: Rc<Handoff>) -> Result<Served, HandoffError> {
        let (unanswered, saved) = (handoff.unanswered(), Saved::new(handoff));
        let handles = saved.handles(&unanswered)?;
        let reopen = |open: &SavedHandle| Reopen {
            ino: open.ino,
            is_directory: open.kind == Kind::Directory,
            is_writer: may_write_pages(open.flags),
        };
        let open: Vec<Reopen> = handles.iter().map(reopen).collect();
        files.take_over(saved.clone(), &open, &unanswered)?;
        let served = Served::new(files.clone());
        served.open_files.add_lost(&saved.lost_handles());
        served.losses.replace(saved.losses());
        served.open_files.continue_after(saved.last_handle(Kind::File));
        served.directories.continue_after(saved.last_handle(Kind::Directory));
        for SavedHandle { kind, handle, ino, flags, owner: (uid, gid) } in handles {
            served.owners.note(&FsInode { ino, uid, gid, ..FsInode::default() });
            // With this size, a truncation after a failed write is taken for the kernel's.
            served.sizes.given(ino, 0);
            match kind {
                Kind::File => {
                    served.open_files.restore(handle, OpenFile::new(files.clone(), ino, flags))
                }
                Kind::Directory => served.directories.restore(handle),
            }
        }
        for (handle, failures) in saved.failed_writes(&unanswered) {
            if let Ok(file) = served.open_files.get(handle) {
                file.failed_writes.set(served.sizes.import(file.ino, failures));
            }
        }
        Ok(Served { saved: Some(saved), ..served })
    }

    /// Goes on with a new session after the last was lost. Files that are open answer `EIO` until
    /// they are closed: their locks are gone, and so is what was not written.
    pub fn resume(&self, files: Files) {
        if let Some(metadata) = self.metadata.get() {
            metadata.attach(&files);
        }
        let former = self.files.replace(files);
        let lost = former.unsynced();
        // The root stands for all there is.
        self.losses.borrow_mut().extend(lost.into_iter().flat_map(|ino| [ino, self.root]));
        self.directories.forget_all();
        let handles = self.open_files.handles();
        self.open_files.add_lost(&handles);
        self.save(|saved| saved.add_lost_handles(&handles));
        self.save(|saved| saved.begin_session(&self.files(), &self.losses.borrow()));
        self.files().inherit_replies(&former);
    }

    /// Fails once for an inode that may have lost changes with a former session.
    pub(super) fn report_loss(&self, node: u64) -> Answer<()> {
        if !self.losses.borrow_mut().remove(&node) {
            return Ok(());
        }
        self.save(|saved| saved.loss_reported(node));
        Err(Errno::IO)
    }

    /// Fails once if a rename would replace a file by one that may have lost data with a former
    /// session. Without write-behind, its `close` has failed instead.
    pub(super) async fn check_replacement(
        &self,
        from: (u64, &bytes::Bytes),
        to: (u64, &bytes::Bytes),
    ) -> Answer<()> {
        let files = self.files();
        if !files.has_write_behind() || self.losses.borrow().is_empty() {
            return Ok(());
        }
        let new = files.lookup(from.0, from.1).await.map_err(super::errno)?;
        let Some(new) = new.filter(|new| self.losses.borrow().contains(&new.ino)) else {
            return Ok(());
        };
        let old = files.lookup(to.0, to.1).await.map_err(super::errno)?;
        if old.is_some() { self.report_loss(new.ino) } else { Ok(()) }
    }

    pub(super) fn save(&self, change: impl FnOnce(&Rc<Saved>)) {
        if let Some(saved) = &self.saved {
            change(saved);
        }
    }

    /// The kernel's truncation after a failed direct write may reach the next process.
    pub(super) fn save_failed_writes(&self, handle: u64, is_truncating: bool) {
        if let Some(saved) = &self.saved
            && let Ok(file) = self.open_files.get(handle)
        {
            let failures = self.sizes.export(file.ino, file.failed_writes.get());
            saved.set_failed_writes(handle, failures, is_truncating);
        }
    }

    /// Completes the opening of a file.
    pub(super) async fn add_file(&self, mut file: OpenFile) -> Answer<Opened> {
        let (ino, flags) = (file.ino, file.flags);
        file.is_uncached = self.mappings.is_cache_bypassed.get();
        let opened = self.open_files.add(file).await?;
        self.save(|saved| saved.opened(&self.files(), Kind::File, opened.handle, ino, flags));
        Ok(opened)
    }

    pub(super) async fn run_repeatably<T>(
        &self,
        request: u64,
        node: u64,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let Some(saved) = &self.saved else { return work.await };
        let work = poll_fn(|cx| {
            saved.request.set(request);
            work.as_mut().poll(cx)
        });
        self.files().repeatable(request, node, work).await
    }
}
