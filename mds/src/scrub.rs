//! The checks of an online scrub, and their repairs.
//!
//! A scrub is a stack of small [`Check`]s. Each runs on one [`View`], like a request, so it sees a
//! consistent state and its repair is atomic. A check whose evidence spans several steps is
//! discarded if that evidence changes meanwhile ([`Notes::changed`]).
//!
//! **Invariant:** no repair writes or removes a data object, or schedules a removal.

mod checker;
mod counts;
mod data;
mod inodes;
mod names;
pub mod objects;
mod rebuild;
pub mod stored;
pub mod undo;

pub use checker::Checker;

use crate::place::Place;
use crate::view::Step;
use bytes::Bytes;
use objects::{DataCursor, DataObject};
use std::collections::{BTreeMap, BTreeSet};

/// The inodes or objects in each of the [`Notes`]. Further damage is left for the next scrub.
const NOTES_MAX: usize = 50_000;

/// The parts of a scrub, in order. Each relies on the repairs of those before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Waits until all names have back-links.
    Index,
    Stored,
    Names,
    Data,
    Inodes,
    Counts,
    Recount,
    Undo,
}

impl Phase {
    /// What it does, and the percentages of a whole run at its start and end.
    pub fn describe(self) -> (&'static str, u8, u8) {
        match self {
            Phase::Index => ("waiting until the tree has been counted", 0, 0),
            Phase::Stored => ("comparing the cache with the stored objects", 0, 0),
            Phase::Names => ("checking directory entries", 5, 40),
            Phase::Data => ("checking data objects", 40, 70),
            Phase::Inodes => ("checking inodes", 70, 80),
            Phase::Counts => ("checking directory totals", 80, 99),
            Phase::Recount => ("recounting directory totals", 99, 99),
            Phase::Undo => ("reverting repairs", 0, 0),
        }
    }
}

/// One unit of a scrub.
#[derive(Clone, Debug)]
pub enum Work {
    Begin(Phase),
    AwaitCount,
    /// Reads an object, whether it is cached or not.
    Read(Place),
    ListData(DataCursor),
    /// Reads the sizes of [`Notes::suspects`].
    StatData,
    /// Waits until each abandoned file is recovered or has failed, and checks the latter.
    UnknownSizes,
    /// Reverts the newest repair.
    Revert,
    Check(Check),
}

/// Work that needs only metadata, and finds at most one [`Damage`].
#[derive(Clone, Debug)]
pub enum Check {
    Stored(Place, Vec<stored::Difference>),
    Root,
    /// Schedules a phase's checks for the inodes of one chunk, and then the next chunk.
    Chunk(Phase, u64),
    /// Schedules the checks of an inode's back-links, and of a directory's entries.
    Names(u64),
    Fragment(Fragment),
    Entry(Fragment, Bytes),
    BackLink(u64, Name),
    NextInode,
    Data(DataObject),
    DataSize(DataObject, u64),
    /// A file whose size stamps cannot be read.
    Size(u64),
    /// Schedules `Rebuild` for each lost file.
    LostFiles,
    Rebuild(u64),
    Inode(u64),
    Ancestors(u64),
    Count(Box<counts::Count>),
}

impl Check {
    /// Runs the check. Like a request, it runs again from the start after a `Stop`.
    pub fn run(&self, checker: &mut Checker<'_, '_>) -> Step<()> {
        match self {
            Check::Stored(place, rows) => checker.restore(*place, rows),
            Check::Root => checker.check_root(),
            Check::Chunk(phase, chunk) => checker.sweep(*phase, *chunk),
            Check::Names(ino) => checker.schedule_names(*ino),
            Check::Fragment(fragment) => checker.schedule_entries(*fragment),
            Check::Entry(fragment, key) => checker.check_entry(*fragment, key),
            Check::BackLink(ino, name) => checker.check_back_link(*ino, name),
            Check::NextInode => checker.check_next_inode(),
            Check::Data(object) => checker.check_data(*object),
            Check::DataSize(object, size) => checker.check_data_size(*object, *size),
            Check::Size(ino) => checker.check_unknown_size(*ino),
            Check::LostFiles => {
                checker.next.extend(checker.notes.lost.keys().map(|&ino| Check::Rebuild(ino)));
                Ok(())
            }
            Check::Rebuild(ino) => checker.rebuild_file(*ino),
            Check::Inode(ino) => checker.check_inode(*ino),
            Check::Ancestors(ino) => checker.check_ancestors(*ino),
            Check::Count(count) => checker.count((**count).clone()),
        }
    }
}

/// A directory and a name in it.
pub type Name = (u64, Bytes);

/// One object of a directory's entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fragment {
    dir: u64,
    layer: u32,
    index: u64,
}

impl Fragment {
    fn first(dir: u64) -> Fragment {
        Fragment { dir, layer: 0, index: 0 }
    }

    fn next(self, layers: u32) -> Option<Fragment> {
        if self.index + 1 < 1 << (3 * self.layer) {
            return Some(Fragment { index: self.index + 1, ..self });
        }
        (self.layer < layers).then_some(Fragment { layer: self.layer + 1, index: 0, ..self })
    }

    fn place(self) -> Place {
        Place::Names { dir: self.dir, layer: self.layer, fragment: self.index }
    }
}

macro_rules! kinds {
    ($($name:ident $code:literal,)*) => {
        /// The kinds of findings, as `docs/operations/filesystem-scrub.md` describes them.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Kind { $($name),* }

        impl Kind {
            /// Its stable name.
            pub fn code(self) -> &'static str {
                match self { $(Kind::$name => $code),* }
            }
        }
    };
}

kinds! {
    StoredDiffers "stored_differs",
    Unreadable "unreadable",
    MissingEntry "missing_entry",
    BadEntry "bad_entry",
    HiddenEntries "hidden_entries",
    DuplicateDirectory "duplicate_directory",
    BadBackLink "bad_back_link",
    MissingInode "missing_inode",
    BadInode "bad_inode",
    StrayRows "stray_rows",
    Unreachable "unreachable",
    WrongLinkCount "wrong_link_count",
    WrongEntryCount "wrong_entry_count",
    WrongTotals "wrong_totals",
    WrongNextInode "wrong_next_inode",
    WrongPurge "wrong_purge",
    OrphanData "orphan_data",
    LeakedData "leaked_data",
    DataPastEnd "data_past_end",
    UnknownSize "unknown_size",
    StrayData "stray_data",
}

/// What a check has found.
#[derive(Clone, Debug)]
pub struct Damage {
    pub kind: Kind,
    /// 0 if it concerns no single inode.
    pub ino: u64,
    /// The name under which to report it, if the check knows one.
    pub name: Option<Name>,
    pub detail: String,
}

/// What is left of a file without a valid inode.
#[derive(Clone, Debug, Default)]
struct Lost {
    names: BTreeSet<Name>,
    /// The newest generation of its data, and where that ends.
    data: Option<(u64, u64)>,
}

/// What checks remember for later ones. A check that runs again leaves the same notes.
#[derive(Debug, Default)]
pub struct Notes {
    /// The chunk before which the present phase ends.
    pub chunks_end: u64,
    /// The highest inode whose number the allocator has not given out.
    highest_unallocated: u64,
    lost: BTreeMap<u64, Lost>,
    /// Inodes with damage that is not repaired. Later phases would only report its consequences.
    unrepaired: BTreeSet<u64>,
    unreadable: BTreeSet<Place>,
    /// Names or data may have been missed, so no repair may rely on their absence.
    pub is_incomplete: bool,
    /// Data objects whose size decides, and those of their inodes that have not changed since.
    pub suspects: BTreeSet<DataObject>,
    pub unchanged: BTreeSet<u64>,
    /// The directory that is being counted, until it or one of its children changes.
    counting: Option<u64>,
    pub busy_directories: u64,
    /// Repairs do not maintain the totals, so the tree is recounted at the end.
    pub needs_recount: bool,
}

impl Notes {
    /// A row of this inode changes. `parent` returns its directory, if that is known.
    pub fn changed(&mut self, ino: u64, parent: impl FnOnce() -> Option<u64>) {
        self.unchanged.remove(&ino);
        self.counting.take_if(|dir| *dir == ino || parent().is_none_or(|parent| parent == *dir));
    }

    /// Remembers damage that stays.
    pub fn leave_unrepaired(&mut self, ino: u64) {
        if self.unrepaired.len() < NOTES_MAX {
            self.unrepaired.insert(ino);
        } else {
            self.is_incomplete = true;
        }
    }

    /// Remembers an object that cannot be read, so that it is reported once.
    pub fn set_unreadable(&mut self, place: Place) {
        if self.unreadable.len() >= NOTES_MAX {
            self.unreadable.pop_first();
        }
        self.unreadable.insert(place);
        self.is_incomplete = true;
    }

    pub fn is_unreadable(&self, place: Place) -> bool {
        self.unreadable.contains(&place)
    }

    pub fn has_lost_files(&self) -> bool {
        !self.lost.is_empty()
    }

    /// The notes on a lost file, unless there are too many.
    fn lost(&mut self, ino: u64) -> Option<&mut Lost> {
        let fits = self.lost.len() < NOTES_MAX || self.lost.contains_key(&ino);
        fits.then(|| self.lost.entry(ino).or_default())
    }
}
