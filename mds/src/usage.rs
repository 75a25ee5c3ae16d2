//! Back-links, recursive totals and quotas of directories.
//!
//! A name is *counted* once it has a back-link of the current generation. An inode is charged to
//! one directory, its *home*, and from there along back-links up to the root. So the totals of a
//! partly counted tree are consistent too, and an existing tree can be counted while it changes.
//!
//! - **Invariant F10:** no request takes what is used and reserved below a directory past its
//!   quota. What frees space is never refused.
//! - **Invariant F11:** a directory's totals equal the sum of what is charged to it, at every
//!   batch.

mod charges;
mod count;
mod growth;
mod ledger;
mod links;

pub use charges::{account, account_within_quotas, release_closed};
pub use count::{count_some, is_counted, recount};
pub use growth::shown_totals;

use crate::place::{Place, key};
use crate::record::{QuotaRecord, ROOT, TotalsRecord, UnlinkedRecord, is_directory};
use crate::table::Rows;
use crate::view::{Step, Stop, View};
use bytes::Bytes;
use nacre_types::mutant;
use nacre_wire::errno::{EIO, EXDEV};
use nacre_wire::messages::{FS_QUEUED_MAX, FS_QUEUED_SUBVOLUME_LIMIT, FsInode};
use prost::Message as _;

/// The directories above an inode that are charged for it. Deeper down, nothing can be added.
const DEPTH_MAX: usize = 8192;
/// What the creations that one client has queued can reserve in a subvolume.
pub const QUEUE_BYTES: u64 = FS_QUEUED_MAX as u64 * FS_QUEUED_SUBVOLUME_LIMIT;

/// An amount of what quotas limit.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Amount {
    pub bytes: u64,
    pub files: u64,
}

impl Amount {
    pub fn plus(self, other: Amount) -> Amount {
        Amount {
            bytes: self.bytes.saturating_add(other.bytes),
            files: self.files.saturating_add(other.files),
        }
    }
}

/// What the machine and one request tell each other about quotas.
#[derive(Debug, Default)]
pub struct Accounting {
    /// The size of the subvolume, which is the byte quota of its root; 0 for none.
    pub subvolume_bytes: Option<u64>,
    /// The part of that size which is kept for queued creations.
    pub margin: u64,
    /// No level 1 client can mount the tree.
    pub excludes_old_clients: bool,
    /// The level allows the row [`key::CTIME_FLOOR`].
    pub has_ctime_floor: bool,
    /// Directories whose reservations are being taken back. Writers get only what they need.
    pub scarce: Vec<u64>,
    /// Those for which that has been done on behalf of this request.
    pub reclaimed: Vec<u64>,
    /// At least what changes that are not durable have freed under any quota.
    pub undurably_freed: Amount,
    /// An inode that loses its last name while nobody has it open.
    pub closed: u64,
    /// A file whose writer reports its size, which voids its stamps.
    pub reported: u64,
    /// An inode whose modification time is set, which earlier stamps must not undo.
    pub retimed: u64,
    /// What this request frees under a quota.
    pub freed: Amount,
    /// A successor that replayed this request could pass a quota, so its reply must be durable.
    pub is_near_quota: bool,
}

impl Accounting {
    fn margin_of(&self, dir: u64) -> u64 {
        if dir == ROOT && !mutant!(MarginIgnored) { self.margin } else { 0 }
    }
}

/// A quota that lacks room unless reservations are taken back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shortage {
    pub dir: u64,
    /// Inodes that the request moves, together with their reservations.
    pub moved: Vec<u64>,
}

/// The totals of a directory.
pub fn totals(view: &mut View<'_>, dir: u64) -> Step<TotalsRecord> {
    let row = view.row(Place::of_inode(dir), &key::totals(dir))?;
    Ok(TotalsRecord::of_row(row.as_ref(), view.generation().unwrap_or(0)))
}

/// The quota of a directory. The root of a subvolume has the subvolume's size.
pub fn quota(view: &mut View<'_>, dir: u64) -> Step<QuotaRecord> {
    let row = view.row(Place::of_inode(dir), &key::quota(dir))?.unwrap_or_default();
    let stored = QuotaRecord::decode(row).map_err(|_| Stop::Errno(EIO))?;
    let size = view.accounting.subvolume_bytes.filter(|_| dir == ROOT);
    Ok(QuotaRecord { max_bytes: size.unwrap_or(stored.max_bytes), ..stored })
}

/// The directory to which an inode with a name is charged: its `parent` if it has a counted name
/// there, else the one with the lowest number.
pub fn home(view: &mut View<'_>, inode: &FsInode) -> Step<Option<u64>> {
    let Some(generation) = view.generation() else { return Ok(None) };
    let place = Place::of_inode(inode.ino);
    let (rows, changes) = (view.rows(place)?, view.outcome.rows.get(&place));
    let first = |range: std::ops::Range<Bytes>| {
        let is_unchanged = |key: &Bytes| changes.is_none_or(|changes| !changes.contains_key(key));
        let old = rows.range(range.clone()).filter(|(key, _)| is_unchanged(key));
        let new = changes.into_iter().flat_map(|changes| changes.range(range.clone()));
        let new = new.filter_map(|(key, value)| Some((key, value.as_ref()?)));
        first_counted(old, generation).into_iter().chain(first_counted(new, generation)).min()
    };
    Ok(first(key::back_links_in(inode.ino, inode.parent))
        .or_else(|| first(key::back_links(inode.ino))))
}

/// The directory of the first of these back-links that is counted.
fn first_counted<'a>(
    mut links: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
    generation: u64,
) -> Option<u64> {
    let (key, _) = links.find(|(_, value)| key::number(value) == Some(generation))?;
    Some(key::back_link_parts(key)?.0)
}

/// The directory of an inode's first counted name, before the request.
fn former_parent(rows: &Rows, ino: u64, generation: u64) -> Option<u64> {
    first_counted(rows.range(key::back_links(ino)), generation).filter(|_| ino != ROOT)
}

fn unlinked(view: &mut View<'_>, ino: u64) -> Step<Option<UnlinkedRecord>> {
    let row = view.rows(Place::Main)?.get(&key::unlinked(ino));
    Ok(row.and_then(|row| UnlinkedRecord::decode(&row[..]).ok()))
}

/// The directory to which a file without a name is charged.
fn home_of_unlinked(view: &mut View<'_>, inode: &FsInode) -> Step<u64> {
    if let Some(record) = unlinked(view, inode.ino)? {
        return Ok(record.home);
    }
    let parent = view.row(Place::of_inode(inode.parent), &key::inode(inode.parent))?;
    let parent = parent.and_then(|row| FsInode::decode(row).ok());
    Ok(parent.filter(|dir| dir.nlink > 0).map_or(ROOT, |dir| dir.ino))
}

/// The directories whose quotas apply to an inode, nearest first. A directory is its own first.
pub fn ancestors(view: &mut View<'_>, inode: &FsInode) -> Step<Vec<u64>> {
    let Some(generation) = view.generation() else { return Ok(Vec::new()) };
    let mut next = match inode.nlink {
        _ if is_directory(inode) => Some(inode.ino),
        0 => Some(home_of_unlinked(view, inode)?),
        _ => home(view, inode)?,
    };
    let mut all = Vec::new();
    while let Some(dir) = next.filter(|_| all.len() < DEPTH_MAX) {
        all.push(dir);
        next = former_parent(view.rows(Place::of_inode(dir))?, dir, generation);
    }
    Ok(all)
}

/// The bytes out of which a writer at this inode may reserve more than it needs.
pub fn spare_bytes(view: &mut View<'_>, inode: &FsInode) -> Step<u64> {
    let mut spare = u64::MAX;
    for dir in ancestors(view, inode)? {
        let max = quota(view, dir)?.max_bytes;
        if view.accounting.scarce.contains(&dir) {
            spare = 0;
        } else if max > 0 {
            let room: u64 = max.saturating_sub(totals(view, dir)?.charged().bytes);
            spare = spare.min(room.saturating_sub(view.accounting.margin_of(dir)));
        }
    }
    Ok(spare)
}

/// Whether a subvolume has room for its margin, also if the changes that are not durable are lost.
pub fn has_margin(view: &mut View<'_>) -> Step<bool> {
    let charged: Amount = totals(view, ROOT)?.charged();
    Ok(leaves_margin(view, ROOT, charged))
}

/// While the tree is counted again, its totals are too low to tell.
fn leaves_margin(view: &mut View<'_>, dir: u64, charged: Amount) -> bool {
    let Accounting { subvolume_bytes, undurably_freed, .. } = view.accounting;
    let (margin, size) = (view.accounting.margin_of(dir), subvolume_bytes.unwrap_or(0));
    let needed: u64 = charged.plus(undurably_freed).bytes.saturating_add(margin);
    margin == 0 || size == 0 || needed <= size && is_counted(view)
}

/// `EXDEV` unless two inodes have the same nearest quota. If a file had names under two quotas,
/// removing one would move the file's charge to the other, which could not refuse it.
pub fn check_same_quota(view: &mut View<'_>, from: &FsInode, to: &FsInode) -> Step<()> {
    if view.is_redo || !is_counted(view) || nearest_quota(view, from)? == nearest_quota(view, to)? {
        return Ok(());
    }
    Err(Stop::Errno(EXDEV))
}

/// The nearest directory with a quota that applies to an inode.
pub fn nearest_quota(view: &mut View<'_>, inode: &FsInode) -> Step<Option<u64>> {
    for dir in ancestors(view, inode)? {
        if quota(view, dir)? != QuotaRecord::default() {
            return Ok(Some(dir));
        }
    }
    Ok(None)
}

/// All files that have a reservation, or are unlinked and open.
pub fn reserving_files(view: &mut View<'_>) -> Step<Vec<u64>> {
    let main = view.rows(Place::Main)?;
    let rows = main.range(key::all_reserving()).chain(main.range(key::all_unlinked()));
    Ok(rows.filter_map(|(key, _)| key::number(&key[1..])).collect())
}

/// The files whose reservations, or whose closing, could relieve a shortage.
pub fn reservations(view: &mut View<'_>, shortage: &Shortage) -> Step<Vec<u64>> {
    let all = reserving_files(view)?;
    view.need(all.iter().map(|&ino| Place::of_inode(ino)))?;
    let matters = |ino: &u64| *ino == shortage.dir || shortage.moved.contains(ino);
    let mut found = Vec::new();
    for ino in all {
        if let Ok(Some(inode)) = view.find_inode(ino)
            && (matters(&ino) || ancestors(view, &inode)?.iter().any(matters))
        {
            found.push(ino);
        }
    }
    Ok(found)
}
