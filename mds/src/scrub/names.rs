//! Checks directory entries and back-links against each other. Afterwards an inode's back-links
//! are exactly its names.

use super::checker::record_of;
use super::rebuild::NAMES_MAX;
use super::{Check, Checker, Fragment, Kind, Name};
use crate::execute::check_name;
use crate::place::Place;
use crate::record::{DIRECTORY, NameRecord, ROOT, is_directory};
use crate::view::{LAYERS_MAX, Step};
use bytes::Bytes;
use nacre_wire::messages::FsInode;

impl Checker<'_, '_> {
    pub(super) fn schedule_names(&mut self, ino: u64) -> Step<()> {
        let Some(inode) = self.inode(ino)? else { return Ok(()) };
        self.note_number(ino)?;
        let links = self.back_links(ino)?;
        self.next.extend(links.into_iter().map(|name| Check::BackLink(ino, name)));
        if is_directory(&inode) {
            self.next.push(Check::Fragment(Fragment::first(ino)));
        }
        self.check_session_numbers(ino)
    }

    pub(super) fn schedule_entries(&mut self, fragment: Fragment) -> Step<()> {
        let Some(dir) = self.directory(fragment.dir)? else { return Ok(()) };
        if !self.notes.is_unreadable(fragment.place()) {
            let keys = self.view.rows(fragment.place())?.keys();
            self.next.extend(keys.map(|key| Check::Entry(fragment, key.clone())));
        }
        self.next.extend(fragment.next(dir.layers).map(Check::Fragment));
        Ok(())
    }

    pub(super) fn check_entry(&mut self, fragment: Fragment, key: &Bytes) -> Step<()> {
        let Some(dir) = self.directory(fragment.dir)? else { return Ok(()) };
        let place = fragment.place();
        let Some(row) = self.view.row(place, key)? else { return Ok(()) };
        let name = (dir.ino, key.slice(key.len().min(8)..));
        let Some(record) = NameRecord::decode(&row).filter(|_| check_name(&name.1).is_ok()) else {
            self.report_name(Kind::BadEntry, dir.ino, &name, "the entry is malformed");
            self.view.set(place, key.clone(), None);
            return Ok(());
        };
        let (found, right_key) = (self.entry(&name, dir.layers)?, self.entry_key(&name.1));
        if *key == right_key && found.as_ref().is_some_and(|entry| entry.place == place) {
            return self.check_target(&dir, &name, place, record);
        }
        self.report_name(Kind::BadEntry, record.ino, &name, "a lookup does not reach the entry");
        self.view.set(place, key.clone(), None);
        if found.is_none()
            && let Place::Names { dir, layer, fragment } = self.set_entry(&dir, &name.1, record)?
        {
            self.after_repair
                .push(Check::Entry(Fragment { dir, layer, index: fragment }, right_key));
        }
        Ok(())
    }

    /// Checks a well-formed entry against its inode.
    fn check_target(&mut self, dir: &FsInode, name: &Name, at: Place, to: NameRecord) -> Step<()> {
        let ino = to.ino;
        let Some(inode) = self.inode(ino)? else { return self.missing_target(name, to) };
        self.note_number(ino)?;
        let excess = if self.is_deleted(&inode)? {
            Some((Kind::BadEntry, "the entry names a deleted file"))
        } else if is_directory(&inode) && self.has_better_name(&inode, name)? {
            Some((Kind::DuplicateDirectory, "the directory already has another name"))
        } else {
            None
        };
        if let Some((kind, detail)) = excess {
            self.report_name(kind, ino, name, detail);
            self.view.set(at, self.entry_key(&name.1), None);
            self.remove_back_link(ino, name);
        } else if to != record_of(&inode) {
            self.report_name(Kind::BadEntry, ino, name, "the entry has the wrong file type");
            self.set_entry(dir, &name.1, record_of(&inode))?;
            self.add_back_link(ino, name);
        } else if !self.has_back_link(ino, name)? {
            self.report_name(Kind::BadBackLink, ino, name, "the inode does not record this name");
            self.add_back_link(ino, name);
        }
        Ok(())
    }

    /// A directory is rebuilt at once. A file waits until its data has been listed.
    fn missing_target(&mut self, name: &Name, to: NameRecord) -> Step<()> {
        if to.kind == DIRECTORY && self.is_allocated(to.ino)? {
            return self.rebuild_directory(to.ino, Some(name));
        }
        match self.notes.lost(to.ino) {
            Some(lost) if lost.names.len() > NAMES_MAX => {}
            Some(lost) => drop(lost.names.insert(name.clone())),
            None => {
                let detail = "the inode is missing; one scrub cannot rebuild this many";
                self.report_name(Kind::MissingInode, to.ino, name, detail);
            }
        }
        Ok(())
    }

    /// Whether a directory has another entry that agrees with its inode at least as well.
    fn has_better_name(&mut self, inode: &FsInode, name: &Name) -> Step<bool> {
        let links = self.back_links(inode.ino)?;
        let is_confirmed = name.0 == inode.parent && links.contains(name);
        for other in links.iter().filter(|other| *other != name) {
            let competes = !is_confirmed || other.0 == inode.parent;
            if competes && self.entry_of(inode.ino, other)?.is_some() {
                return Ok(true);
            }
        }
        Ok(inode.ino == ROOT)
    }

    pub(super) fn check_back_link(&mut self, ino: u64, name: &Name) -> Step<()> {
        let Some(inode) = self.inode(ino)? else { return Ok(()) };
        if !self.has_back_link(ino, name)? || self.entry_of(ino, name)?.is_some() {
            return Ok(());
        }
        // The link count decides between a lost entry and a stale back-link.
        let names = if is_directory(&inode) { 1 } else { inode.nlink.max(1) as usize };
        let is_needed = ino != ROOT
            && check_name(&name.1).is_ok()
            && !self.is_deleted(&inode)?
            && self.back_links(ino)?.len() <= names;
        if is_needed && self.restore_entry(&inode, name)? {
            return Ok(());
        }
        self.report_name(Kind::BadBackLink, ino, name, "the inode records a name that it lacks");
        self.remove_back_link(ino, name);
        Ok(())
    }

    /// Makes the name lead to the inode again. Returns false if the name cannot be used.
    fn restore_entry(&mut self, inode: &FsInode, name: &Name) -> Step<bool> {
        let Some(mut dir) = self.inode(name.0)? else {
            let has_existed = self.is_allocated(name.0)?;
            if has_existed {
                self.rebuild_directory(name.0, None)?;
                self.after_repair.push(Check::BackLink(inode.ino, name.clone()));
            }
            return Ok(has_existed);
        };
        if !is_directory(&dir) || self.is_deleted(&dir)? {
            return Ok(false);
        }
        let entry = self.entry(name, LAYERS_MAX)?;
        match entry.and_then(|entry| Some((entry.place, entry.record?))) {
            Some((Place::Names { layer, .. }, record)) if record.ino == inode.ino => {
                if !self.notes.unrepaired.contains(&dir.ino) {
                    self.report(Kind::HiddenEntries, dir.ino, "the inode omits some fragments");
                    dir.layers = layer;
                    self.view.set_inode(&dir);
                    self.after_repair.push(Check::Fragment(Fragment::first(dir.ino)));
                }
            }
            Some((_, record)) if self.inode(record.ino)?.is_some() => return Ok(false),
            _ => {
                self.report_name(Kind::MissingEntry, inode.ino, name, "the entry is missing");
                self.set_entry(&dir, &name.1, record_of(inode))?;
            }
        }
        Ok(true)
    }
}
