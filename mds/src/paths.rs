//! Finds the paths of inodes in the cached metadata. An inode without a back-link records one
//! parent directory and no name, so that directory is searched.

use crate::place::{Place, key};
use crate::record::{NameRecord, ROOT};
use crate::table::Table;
use crate::view::{decode_inode, fragments};
use bytes::Bytes;
use nacre_admin::fs_clients::File;
use nacre_wire::messages::FsInode;
use std::collections::{BTreeMap, BTreeSet};

/// Directory entries that one search reads, since clients wait meanwhile. Files beyond get no path.
const ENTRIES_MAX: usize = 200_000;
/// Objects that one search asks to have loaded.
const MISSING_MAX: usize = 64;
/// A file that is deeper, or whose path is longer, gets none.
const DEPTH_MAX: usize = 128;
const PATH_BYTES_MAX: usize = 1_000;

/// The result of one search.
#[derive(Debug, Default)]
pub struct Paths {
    /// The parent and the name of each inode that was found.
    links: BTreeMap<u64, (u64, Bytes)>,
    /// Objects that are not cached, and would give more paths.
    pub missing: BTreeSet<Place>,
}

impl Paths {
    /// Searches from these inodes up to the root, one level at a time.
    pub fn find(table: &Table, inodes: impl IntoIterator<Item = u64>) -> Paths {
        let mut paths = Paths::default();
        let mut entries_left = ENTRIES_MAX;
        let mut level: BTreeSet<u64> = inodes.into_iter().collect();
        for _ in 0..DEPTH_MAX {
            level.retain(|ino| *ino != ROOT && !paths.links.contains_key(ino));
            let mut children: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
            let mut parents = BTreeSet::new();
            for ino in level {
                if let Some(parent) = paths.follow_back_link(table, ino) {
                    parents.insert(parent);
                } else if let Some(inode) = paths.inode(table, ino).filter(|inode| inode.nlink > 0)
                {
                    children.entry(inode.parent).or_default().insert(ino);
                }
            }
            level = children.keys().copied().chain(parents).collect();
            for (parent, wanted) in children {
                paths.search(table, parent, wanted, &mut entries_left);
            }
        }
        paths
    }

    /// Like `find` for one inode, but it reads no directory and trusts no inode.
    pub fn find_by_back_links(table: &Table, mut ino: u64) -> Paths {
        let mut paths = Paths::default();
        for _ in 0..DEPTH_MAX {
            let Some(parent) = paths.follow_back_link(table, ino) else { break };
            ino = parent;
        }
        paths
    }

    /// Records an inode's first name, and returns its directory.
    fn follow_back_link(&mut self, table: &Table, ino: u64) -> Option<u64> {
        let Some(rows) = table.rows(Place::of_inode(ino)) else {
            self.lacks(Place::of_inode(ino));
            return None;
        };
        let (key, _) = rows.range(key::back_links(ino)).next().filter(|_| ino != ROOT)?;
        let (dir, name) = key::back_link_parts(key)?;
        self.links.insert(ino, (dir, key.slice_ref(name)));
        Some(dir)
    }

    /// The inode with its path, if all of that was found.
    pub fn file(&self, ino: u64) -> File {
        let (mut at, mut path) = (ino, String::new());
        while let Some((parent, name)) = self.links.get(&at)
            && path.len() <= PATH_BYTES_MAX
        {
            path = format!("/{}{path}", String::from_utf8_lossy(name));
            at = *parent;
        }
        let is_whole = at == ROOT && path.len() <= PATH_BYTES_MAX;
        File { ino, path: is_whole.then(|| if ino == ROOT { "/".into() } else { path }) }
    }

    fn inode(&mut self, table: &Table, ino: u64) -> Option<FsInode> {
        let Some(rows) = table.rows(Place::of_inode(ino)) else {
            self.lacks(Place::of_inode(ino));
            return None;
        };
        decode_inode(ino, rows.get(&key::inode(ino))?.clone())
    }

    fn search(&mut self, table: &Table, dir: u64, mut wanted: BTreeSet<u64>, left: &mut usize) {
        let Some(inode) = self.inode(table, dir) else { return };
        for place in fragments(dir, inode.layers) {
            if wanted.is_empty() || *left == 0 {
                return;
            }
            let Some(rows) = table.rows(place) else {
                self.lacks(place);
                continue;
            };
            *left = left.saturating_sub(rows.len());
            for (key, value) in rows.iter().filter(|(key, _)| key.len() > 8) {
                if let Some(record) = NameRecord::decode(value).filter(|r| wanted.remove(&r.ino)) {
                    self.links.insert(record.ino, (dir, key.slice(8..)));
                }
            }
        }
    }

    fn lacks(&mut self, place: Place) {
        if self.missing.len() < MISSING_MAX {
            self.missing.insert(place);
        }
    }
}
