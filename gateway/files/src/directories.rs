//! Open directories: pages of names, so that a listing costs one question for a thousand names.

use nacre_client::fs::{Answer, Entry, FileSystem};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

/// Names asked for at once.
const NAMES: u32 = 1000;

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
    open: RefCell<HashMap<u64, Option<Rc<Page>>>>,
}

impl Directories {
    /// Answers a handle for a directory that is being opened. None is given twice, also across
    /// sessions.
    pub fn open(&self) -> u64 {
        self.last.set(self.last.get() + 1);
        self.open.borrow_mut().insert(self.last.get(), None);
        self.last.get()
    }

    /// Gives out no handle that a former process has used.
    pub fn continue_after(&self, last: u64) {
        self.last.set(last);
    }

    /// Adds a handle of a former process.
    pub fn restore(&self, handle: u64) {
        self.open.borrow_mut().insert(handle, None);
    }

    /// Whether it was opened in the present session.
    pub fn is_open(&self, handle: u64) -> bool {
        self.open.borrow().contains_key(&handle)
    }

    /// Answers whether it was open.
    pub fn close(&self, handle: u64) -> bool {
        self.open.borrow_mut().remove(&handle).is_some()
    }

    /// The session is lost.
    pub fn forget_all(&self) {
        self.open.take();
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
        let known = self.open.borrow().get(&handle).cloned().flatten();
        let serves = |page: &Page| {
            let last = page.entries.last().map(|entry| entry.position);
            after > 0
                && after >= page.after
                && (last.is_some_and(|last| after < last) || !page.more)
        };
        if let Some(page) = known.filter(|page| serves(page)) {
            return Ok(page);
        }
        let (entries, more) = files.list(ino, after, NAMES).await?;
        let page = Rc::new(Page { after, entries, more });
        if let Some(open) = self.open.borrow_mut().get_mut(&handle) {
            *open = Some(page.clone());
        }
        Ok(page)
    }
}
