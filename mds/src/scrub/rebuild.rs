//! Rebuilds lost inodes from their entries and data, and names what has no name in `lost+found`.

use super::checker::record_of;
use super::{Check, Checker, Fragment, Kind, Name};
use crate::place::{Place, key};
use crate::record::{DIRECTORY, NameRecord, REGULAR, ROOT, is_directory};
use crate::view::{LAYERS_MAX, Step, Stop};
use bytes::Bytes;
use nacre_wire::errno::{EEXIST, EIO};
use nacre_wire::messages::FsInode;

/// A file with more names is not rebuilt: the repair has to fit into a journal batch.
pub(super) const NAMES_MAX: usize = 100;
/// A client writes this much of a new file before its inode is durable.
const LEAK_BYTES_MAX: u64 = 256 << 10;
/// How many numbered variants of a name are tried.
const VARIANTS_MAX: u32 = 100;

/// `name`, `name.1`, `name.2` and so on.
fn variants(name: &str) -> impl Iterator<Item = Bytes> {
    (0..VARIANTS_MAX)
        .map(move |n| if n == 0 { name.into() } else { format!("{name}.{n}") })
        .map(Bytes::from)
}

impl Checker<'_, '_> {
    /// The former owner and permissions are unknown, so only root gets access.
    fn new_inode(&mut self, ino: u64, kind: u32, parent: u64) -> Step<FsInode> {
        let (permissions, nlink) = if kind == DIRECTORY { (0o700, 2) } else { (0o600, 1) };
        if self.has_orphan_row(ino)? {
            self.view.set(Place::of_purge(ino), key::orphan(ino), None);
        }
        let now = self.view.now;
        Ok(FsInode {
            ino,
            mode: kind | permissions,
            nlink,
            parent,
            xattrs: self.xattr_count(ino)?,
            atime: now,
            mtime: now,
            ctime: now,
            btime: now,
            ..FsInode::default()
        })
    }

    pub(super) fn check_root(&mut self) -> Step<()> {
        match self.directory(ROOT)? {
            Some(_) => Ok(()),
            None => self.rebuild_directory(ROOT, None),
        }
    }

    pub(super) fn rebuild_directory(&mut self, ino: u64, name: Option<&Name>) -> Step<()> {
        if self.notes.unrepaired.contains(&ino) {
            return Ok(());
        }
        let detail = "the directory's inode is lost, with its owner and permissions";
        match name {
            Some(name) => {
                self.report_name(Kind::MissingInode, ino, name, detail);
                self.add_back_link(ino, name);
            }
            None => self.report(Kind::MissingInode, ino, detail),
        }
        let mut dir = self.new_inode(ino, DIRECTORY, name.map_or(ROOT, |name| name.0))?;
        // Samples each layer. Back-links reveal a layer that this misses, and counts come later.
        for layer in 0..=LAYERS_MAX {
            for index in 0..if layer == 0 { 1 } else { 8 } {
                for row in self.view.rows(Fragment { dir: ino, layer, index }.place())?.values() {
                    dir.layers = layer;
                    dir.entries += 1;
                    dir.nlink +=
                        u32::from(NameRecord::decode(row).is_some_and(|r| r.kind == DIRECTORY));
                }
            }
            if dir.layers < layer {
                break;
            }
        }
        self.view.set_inode(&dir);
        self.after_repair.push(Check::Names(ino));
        Ok(())
    }

    pub(super) fn rebuild_file(&mut self, ino: u64) -> Step<()> {
        let lost = self.notes.lost.get(&ino).cloned().unwrap_or_default();
        if self.inode(ino)?.is_some() {
            return Ok(());
        }
        let mut entries = Vec::new();
        for name in &lost.names {
            entries.extend(self.entry_of(ino, name)?.map(|place| (name, place)));
        }
        self.report_lost(ino, entries.first().map(|entry| entry.0), lost.data);
        if self.notes.is_incomplete || lost.names.len() > NAMES_MAX {
            return Ok(());
        }
        let Some((generation, size)) = lost.data else {
            for (name, place) in entries {
                self.view.set(place, self.entry_key(&name.1), None);
                self.remove_back_link(ino, name);
            }
            return Ok(());
        };
        let mut names = self.back_links(ino)?;
        for (name, place) in entries {
            let record = NameRecord { ino, kind: REGULAR }.encode();
            self.view.set(place, self.entry_key(&name.1), Some(record));
            if !names.contains(name) {
                self.add_back_link(ino, name);
                names.push(name.clone());
            }
        }
        let inode = self.new_inode(ino, REGULAR, names.first().map_or(ROOT, |name| name.0))?;
        let inode = FsInode { generation, size, limit: size, nlink: names.len() as u32, ..inode };
        if names.is_empty() {
            return self.link_in_lost_found(inode);
        }
        self.view.set_inode(&inode);
        self.after_repair.push(Check::Names(ino));
        Ok(())
    }

    fn report_lost(&mut self, ino: u64, name: Option<&Name>, data: Option<(u64, u64)>) {
        match (name, data) {
            (Some(name), Some((_, size))) => {
                let detail = format!("the inode is lost, and {size} bytes of data remain");
                self.report_name(Kind::MissingInode, ino, name, &detail);
            }
            (Some(name), None) => {
                let detail = "the inode is lost and no data was found, so repair removes the name";
                self.report_name(Kind::MissingInode, ino, name, detail);
            }
            (None, Some((generation, size))) => {
                let is_leak = generation == 0 && size <= LEAK_BYTES_MAX;
                let kind = if is_leak { Kind::LeakedData } else { Kind::OrphanData };
                self.report(kind, ino, format!("{size} bytes of data belong to no file"));
            }
            (None, None) => {}
        }
    }

    /// Gives an inode without names its number as a name in `lost+found`.
    pub(super) fn link_in_lost_found(&mut self, inode: FsInode) -> Step<()> {
        let (dir, dir_name) = self.lost_found()?;
        for name in variants(&inode.ino.to_string()) {
            if self.entry(&(dir.ino, name.clone()), dir.layers)?.is_none() {
                if let Some(damage) = &mut self.damage {
                    let (dir, name) = (dir_name.escape_ascii(), name.escape_ascii());
                    damage.detail += &format!("; repair names it /{dir}/{name}");
                }
                return self.link(dir, &name, inode);
            }
        }
        Err(Stop::Errno(EEXIST))
    }

    /// Finds or creates the directory. One that other users can enter would expose the files.
    fn lost_found(&mut self) -> Step<(FsInode, Bytes)> {
        let root = self.directory(ROOT)?.ok_or(Stop::Errno(EIO))?;
        for name in variants("lost+found") {
            let Some(entry) = self.entry(&(ROOT, name.clone()), root.layers)? else {
                let ino = self.view.next_inode()?;
                self.view.set(Place::Main, key::numbers(0), None);
                self.view.outcome.begun.push(Fragment::first(ino).place());
                let dir = self.new_inode(ino, DIRECTORY, ROOT)?;
                self.link(root, &name, dir.clone())?;
                return Ok((dir, name));
            };
            if let Some(record) = entry.record
                && let Some(dir) = self.directory(record.ino)?
                && (dir.uid, dir.mode & 0o077) == (0, 0)
            {
                return Ok((dir, name));
            }
        }
        Err(Stop::Errno(EEXIST))
    }

    fn link(&mut self, mut dir: FsInode, name: &[u8], mut inode: FsInode) -> Step<()> {
        self.view.add_name(&mut dir, name, record_of(&inode))?;
        dir.nlink = dir.nlink.saturating_add(is_directory(&inode).into());
        (dir.mtime, dir.ctime) = (self.view.now, self.view.now);
        inode.nlink = if is_directory(&inode) { inode.nlink.max(2) } else { 1 };
        inode.parent = dir.ino;
        self.view.set_inode(&dir);
        self.view.set_inode(&inode);
        Ok(())
    }
}
