//! Open directories: pages of names, so that a listing costs one question for a thousand names.

use nacre_client::fs::{Answer, Entry, FileSystem};
use nacre_fuse::protocol::Opened;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::rc::Rc;

/// Names asked for at once. All of a `.snap` fit.
const NAMES: u32 = 1000;
/// Names in the pages of all handles. Beyond it, the oldest handles request their pages again.
const KEPT_NAMES_MAX: usize = 32_000;

/// Names after a position, and whether more follow them.
pub struct Page {
    after: u64,
    pub entries: Vec<Entry>,
    pub more: bool,
}

/// The open directories of a mount by their handles, each with the page of names that it read last.
#[derive(Default)]
pub struct Directories {
    last: Cell<u64>,
    open: RefCell<HashSet<u64>>,
    pages: RefCell<BTreeMap<u64, Rc<Page>>>,
    kept_names: Cell<usize>,
    /// By inode: the one handle that uses the kernel's cache, and the version that it has opened.
    /// Two would mix their versions there.
    caching: RefCell<HashMap<u64, (u64, u64)>>,
}

impl Directories {
    /// Answers a handle for a directory that is being opened. None is given twice, also across
    /// sessions.
    pub fn open(&self, files: &FileSystem, ino: u64) -> Opened {
        let handle = self.last.get() + 1;
        self.last.set(handle);
        self.open.borrow_mut().insert(handle);
        let mut caching = self.caching.borrow_mut();
        let listing = files.begin_kernel_listing(ino).filter(|_| !caching.contains_key(&ino));
        caching.extend(listing.map(|(version, _)| (ino, (handle, version))));
        // Other handles do not read the kernel's pages, and must not drop them while they are filled.
        let keep_cache = listing.is_none_or(|(_, is_current)| is_current);
        Opened { handle, keep_cache, cache_entries: listing.is_some(), ..Opened::default() }
    }

    /// Call this before an empty reply, with which the kernel starts to use what it has cached.
    pub async fn reach_end(&self, files: &FileSystem, ino: u64, handle: u64) {
        let caching = self.caching.borrow().get(&ino).copied();
        if let Some((_, version)) = caching.filter(|&(caching, _)| caching == handle) {
            files.end_kernel_listing(ino, self.is_open(handle).then_some(version)).await;
        }
    }

    /// Gives out no handle that a former process has used.
    pub fn continue_after(&self, last: u64) {
        self.last.set(last);
    }

    /// Adds a handle of a former process.
    pub fn restore(&self, handle: u64) {
        self.open.borrow_mut().insert(handle);
    }

    /// Whether it was opened in the present session.
    pub fn is_open(&self, handle: u64) -> bool {
        self.open.borrow().contains(&handle)
    }

    /// Answers whether it was open.
    pub fn close(&self, ino: u64, handle: u64) -> bool {
        let mut caching = self.caching.borrow_mut();
        if caching.get(&ino).is_some_and(|&(caching, _)| caching == handle) {
            caching.remove(&ino);
        }
        self.drop_page(handle);
        self.open.borrow_mut().remove(&handle)
    }

    fn drop_page(&self, handle: u64) {
        let names = self.pages.borrow_mut().remove(&handle).map_or(0, |page| page.entries.len());
        self.kept_names.set(self.kept_names.get() - names);
    }

    fn keep_page(&self, handle: u64, page: Rc<Page>) {
        self.drop_page(handle);
        self.kept_names.set(self.kept_names.get() + page.entries.len());
        let oldest = || self.pages.borrow().keys().next().copied();
        while let Some(oldest) = oldest().filter(|_| self.kept_names.get() > KEPT_NAMES_MAX) {
            self.drop_page(oldest);
        }
        self.pages.borrow_mut().insert(handle, page);
    }

    /// The session is lost.
    pub fn forget_all(&self) {
        self.open.take();
        self.pages.take();
        self.kept_names.set(0);
    }

    /// A page that has what comes after a position. From the start it is always a new one: whoever
    /// begins again wants to see what has changed.
    pub async fn page(
        &self,
        files: &FileSystem,
        ino: u64,
        handle: u64,
        after: u64,
    ) -> Answer<Rc<Page>> {
        let known = self.pages.borrow().get(&handle).cloned();
        let serves = |page: &Page| {
            let last = page.entries.last().map(|entry| entry.position);
            after > 0
                && after >= page.after
                && (last.is_some_and(|last| after < last) || !page.more)
        };
        if let Some(page) = known.filter(|page| serves(page)) {
            return Ok(page);
        }
        files.until_inodes_fit().await;
        let (mut entries, more) = files.list(ino, after, NAMES).await?;
        crate::ancestors::extend(files, ino, &mut entries).await?;
        let page = Rc::new(Page { after, entries, more });
        if self.is_open(handle) {
            self.keep_page(handle, page.clone());
        }
        Ok(page)
    }
}
