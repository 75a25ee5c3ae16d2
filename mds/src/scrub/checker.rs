//! Reads and changes rows for a check, without assuming that they are consistent.

use super::{Check, Damage, Kind, Name, Notes};
use crate::place::{Place, key};
use crate::record::{DIRECTORY, NameRecord, REGULAR, SYMLINK, TYPE_MASK, is_directory};
use crate::view::{self, Step, Stop, View, fragment};
use bytes::Bytes;
use nacre_wire::messages::{FsHold, FsInode};
use std::collections::BTreeSet;

/// One run of a check. It reports damage first, and then writes the repair to the view, whether
/// or not that will be committed.
pub struct Checker<'c, 'v> {
    pub view: &'c mut View<'v>,
    pub notes: &'c mut Notes,
    pub damage: Option<Damage>,
    /// Checks that follow, in order.
    pub next: Vec<Check>,
    /// Checks that come before those if the repair is committed.
    pub after_repair: Vec<Check>,
    /// The rows that it has examined, roughly.
    pub cost: usize,
}

/// The row under which a lookup finds a name.
pub(super) struct Entry {
    pub place: Place,
    /// `None` if it does not decode.
    pub record: Option<NameRecord>,
}

/// The inode in this row, unless it is malformed or contradicts itself.
pub(super) fn valid_inode(ino: u64, row: &Bytes) -> Option<FsInode> {
    let inode = view::decode_inode(ino, row.clone())?;
    let fits_type = match inode.mode & TYPE_MASK {
        DIRECTORY => true,
        REGULAR | SYMLINK | 0o010_000 | 0o020_000 | 0o060_000 | 0o140_000 => {
            inode.entries == 0 && inode.layers == 0
        }
        _ => false,
    };
    fits_type.then_some(inode)
}

impl<'c, 'v> Checker<'c, 'v> {
    pub fn new(view: &'c mut View<'v>, notes: &'c mut Notes) -> Self {
        Checker { view, notes, damage: None, next: Vec::new(), after_repair: Vec::new(), cost: 1 }
    }

    pub(super) fn report(&mut self, kind: Kind, ino: u64, detail: impl Into<String>) {
        self.damage = Some(Damage { kind, ino, name: None, detail: detail.into() });
    }

    pub(super) fn report_name(&mut self, kind: Kind, ino: u64, name: &Name, detail: &str) {
        self.damage = Some(Damage { kind, ino, name: Some(name.clone()), detail: detail.into() });
    }

    /// The inode, unless it is missing or invalid.
    pub(super) fn inode(&mut self, ino: u64) -> Step<Option<FsInode>> {
        self.cost += 1;
        let row = self.view.row(Place::of_inode(ino), &key::inode(ino))?;
        Ok(row.and_then(|row| valid_inode(ino, &row)))
    }

    pub(super) fn directory(&mut self, ino: u64) -> Step<Option<FsInode>> {
        Ok(self.inode(ino)?.filter(is_directory))
    }

    pub(super) fn has_orphan_row(&mut self, ino: u64) -> Step<bool> {
        Ok(self.view.row(Place::of_purge(ino), &key::orphan(ino))?.is_some())
    }

    /// Whether the inode and the purge queue agree that it has been deleted.
    pub(super) fn is_deleted(&mut self, inode: &FsInode) -> Step<bool> {
        Ok(inode.nlink == 0 && self.has_orphan_row(inode.ino)?)
    }

    /// The keys in an inode's chunk that start with `prefix`, before this check's repair.
    pub(super) fn keys(&mut self, ino: u64, prefix: &Bytes) -> Step<Vec<Bytes>> {
        let keys = self.view.rows(Place::of_inode(ino))?.range(prefix.clone()..).map(|row| row.0);
        let keys: Vec<Bytes> = keys.take_while(|key| key.starts_with(prefix)).cloned().collect();
        self.cost += keys.len();
        Ok(keys)
    }

    /// The names that an inode's back-links record, before this check's repair.
    pub(super) fn back_links(&mut self, ino: u64) -> Step<Vec<Name>> {
        let rows = self.view.rows(Place::of_inode(ino))?.range(key::back_links(ino));
        let names = rows.filter_map(|(key, _)| key::back_link_parts(key));
        let names: Vec<Name> =
            names.map(|(dir, name)| (dir, Bytes::copy_from_slice(name))).collect();
        self.cost += names.len();
        Ok(names)
    }

    pub(super) fn has_back_link(&mut self, ino: u64, (dir, name): &Name) -> Step<bool> {
        Ok(self.view.row(Place::of_inode(ino), &key::back_link(ino, *dir, name))?.is_some())
    }

    pub(super) fn add_back_link(&mut self, ino: u64, (dir, name): &Name) {
        self.view.set_back_link(ino, *dir, name, true);
    }

    pub(super) fn remove_back_link(&mut self, ino: u64, (dir, name): &Name) {
        self.view.set_back_link(ino, *dir, name, false);
    }

    pub(super) fn entry_key(&self, name: &[u8]) -> Bytes {
        key::name(self.view.position(name), name)
    }

    /// Looks for a name in the layers up to `layers`.
    pub(super) fn entry(&mut self, (dir, name): &Name, layers: u32) -> Step<Option<Entry>> {
        let (position, key) = (self.view.position(name), self.entry_key(name));
        for place in (0..=layers).map(|layer| fragment(*dir, layer, position)) {
            if let Some(row) = self.view.row(place, &key)? {
                return Ok(Some(Entry { place, record: NameRecord::decode(&row) }));
            }
        }
        Ok(None)
    }

    /// Where the name is stored, if a lookup of it leads to this inode.
    pub(super) fn entry_of(&mut self, ino: u64, name: &Name) -> Step<Option<Place>> {
        let Some(dir) = self.directory(name.0)? else { return Ok(None) };
        let entry = self.entry(name, dir.layers)?;
        Ok(entry.filter(|one| one.record.is_some_and(|r| r.ino == ino)).map(|one| one.place))
    }

    /// Sets an entry without counting it in its directory. Returns where it is.
    pub(super) fn set_entry(&mut self, dir: &FsInode, name: &Bytes, to: NameRecord) -> Step<Place> {
        let place = match self.entry(&(dir.ino, name.clone()), dir.layers)? {
            Some(entry) => entry.place,
            None => fragment(dir.ino, dir.layers, self.view.position(name)),
        };
        self.view.set(place, self.entry_key(name), Some(to.encode()));
        Ok(place)
    }

    /// Prepares the repair for its commit: no client may cache what it changes (F3), and each
    /// changed inode gets a new version.
    pub fn finish_repair(&mut self) -> Step<()> {
        let mut changed = BTreeSet::new();
        for (place, rows) in self.view.outcome.rows.clone() {
            let before = self.view.rows(place)?;
            for (key, _) in rows.iter().filter(|(key, value)| before.get(*key) != value.as_ref()) {
                changed.extend(match place {
                    Place::Inodes(_) => key::number(key),
                    Place::Names { dir, .. } => Some(dir),
                    _ => None,
                });
            }
        }
        for ino in changed {
            if !self.view.holds.others_at_most(ino, 0, FsHold::Open) {
                return Err(Stop::Recall { ino, to: FsHold::Open });
            }
            if let Some(mut inode) = self.inode(ino)? {
                // A client may remember a version that the damage has lost. The time is above any.
                inode.change = inode.change.saturating_add(1).max(self.view.now.unsigned_abs());
                self.view.set_inode(&inode);
            }
        }
        Ok(())
    }
}

/// The directory entry for an inode.
pub(super) fn record_of(inode: &FsInode) -> NameRecord {
    NameRecord { ino: inode.ino, kind: inode.mode & TYPE_MASK }
}
