//! An exact model of a directory tree: names, modes, ACLs, quotas and file data.
//!
//! Totals are never maintained, only summed from the whole tree, so the model shares no logic with
//! the metadata server.

pub mod acl;
pub mod totals;

use acl::Acl;
use nacre_client::fs::layout::{DIRECTORY, TYPE_MASK};
use std::collections::{BTreeMap, BTreeSet};

/// Files are written in aligned words, so that each write is atomic in a crash or a snapshot.
pub const WORD_BYTES: u64 = 8;

/// A directory and a name in it.
pub type Name = (u64, String);

/// One inode.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Node {
    pub mode: u32,
    pub size: u64,
    /// The words that are not zero, by offset.
    pub words: BTreeMap<u64, u64>,
    pub entries: BTreeMap<String, u64>,
    pub acl: Option<Acl>,
    pub default_acl: Option<Acl>,
    /// Most bytes and most entries; 0 for no limit.
    pub quota: [u64; 2],
}

impl Node {
    /// Otherwise it is a regular file.
    pub fn is_directory(&self) -> bool {
        self.mode & TYPE_MASK == DIRECTORY
    }
}

/// A change that POSIX allows. Only a quota can refuse it.
#[derive(Clone, Debug)]
pub enum Change {
    Create { name: Name, mode: u32 },
    Link { ino: u64, name: Name },
    Remove { name: Name, is_directory: bool },
    Rename { from: Name, to: Name, exchange: bool },
    Write { ino: u64, offset: u64, word: u64 },
    Punch { ino: u64, offset: u64, length: u64 },
    Truncate { ino: u64, size: u64 },
    Chmod { ino: u64, mode: u32 },
    SetAcl { ino: u64, is_default: bool, acl: Option<Acl> },
    SetQuota { ino: u64, quota: [u64; 2] },
}

/// A directory and everything below it, by inode number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tree {
    pub root: u64,
    pub nodes: BTreeMap<u64, Node>,
}

impl Tree {
    /// An empty directory with mode 0755.
    pub fn new(root: u64) -> Tree {
        Tree { root, nodes: [(root, Node { mode: DIRECTORY | 0o755, ..Node::default() })].into() }
    }

    /// The inode that has this name.
    pub fn lookup(&self, (dir, name): &Name) -> Option<u64> {
        self.nodes[dir].entries.get(name).copied()
    }

    /// Every name with its inode.
    pub fn names(&self) -> impl Iterator<Item = (Name, u64)> {
        self.nodes.iter().flat_map(|(&dir, node)| {
            node.entries.iter().map(move |(name, &ino)| ((dir, name.clone()), ino))
        })
    }

    /// The directory of each name of an inode.
    pub fn parents(&self, ino: u64) -> Vec<u64> {
        self.names().filter(|entry| entry.1 == ino).map(|((dir, _), _)| dir).collect()
    }

    /// An inode and all that can be reached from it.
    pub fn reachable(&self, ino: u64) -> BTreeSet<u64> {
        let below = self.nodes[&ino].entries.values().flat_map(|&child| self.reachable(child));
        below.chain([ino]).collect()
    }

    /// A copy of one directory.
    pub fn subtree(&self, root: u64) -> Tree {
        let nodes = self.reachable(root).into_iter().map(|ino| (ino, self.nodes[&ino].clone()));
        Tree { root, nodes: nodes.collect() }
    }

    /// The inodes in which two trees differ.
    pub fn differences(&self, other: &Tree) -> BTreeSet<u64> {
        let all = self.nodes.keys().chain(other.nodes.keys());
        all.filter(|ino| self.nodes.get(ino) != other.nodes.get(ino)).copied().collect()
    }

    /// Fails unless `found` equals this tree in all inodes but the `exempt` ones.
    pub fn compare(&self, found: &Tree, exempt: impl Fn(u64) -> bool) -> Result<(), String> {
        let Some(ino) = self.differences(found).into_iter().find(|&ino| !exempt(ino)) else {
            return Ok(());
        };
        Err(format!("inode {ino} is {:?}, not {:?}", found.nodes.get(&ino), self.nodes.get(&ino)))
    }

    /// The tree after a change. An inode that it creates gets the number `new`.
    pub fn after(&self, change: &Change, new: u64) -> Tree {
        let mut tree = self.clone();
        match change.clone() {
            Change::Create { name, mode } => {
                tree.nodes.insert(new, acl::inherit(self.nodes[&name.0].default_acl, mode));
                tree.set_name(name, Some(new));
            }
            Change::Link { ino, name } => tree.set_name(name, Some(ino)),
            Change::Remove { name, .. } => tree.set_name(name, None),
            Change::Rename { from, to, exchange } => {
                let (moved, replaced) = (self.lookup(&from), self.lookup(&to));
                tree.set_name(to, moved);
                tree.set_name(from, replaced.filter(|_| exchange));
            }
            Change::Write { ino, offset, word } => {
                let node = tree.node(ino);
                node.words.insert(offset, word);
                node.size = node.size.max(offset + WORD_BYTES);
            }
            Change::Punch { ino, offset, length } => {
                tree.node(ino).words.retain(|at, _| !(offset..offset + length).contains(at));
            }
            Change::Truncate { ino, size } => {
                tree.node(ino).words.retain(|&at, _| at < size);
                tree.node(ino).size = size;
            }
            Change::Chmod { ino, mode } => acl::chmod(tree.node(ino), mode),
            Change::SetAcl { ino, is_default: true, acl } => tree.node(ino).default_acl = acl,
            Change::SetAcl { ino, is_default: false, acl } => acl::set(tree.node(ino), acl),
            Change::SetQuota { ino, quota } => tree.node(ino).quota = quota,
        }
        tree.subtree(tree.root)
    }

    /// An inode that must exist.
    pub fn node(&mut self, ino: u64) -> &mut Node {
        self.nodes.get_mut(&ino).expect("an inode of the model")
    }

    fn set_name(&mut self, (dir, name): Name, ino: Option<u64>) {
        match ino {
            Some(ino) => self.node(dir).entries.insert(name, ino),
            None => self.node(dir).entries.remove(&name),
        };
    }
}
