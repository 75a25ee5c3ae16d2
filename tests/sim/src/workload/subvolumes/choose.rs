//! Random changes of a tree.

use crate::checkers::subvolumes::acl::Acl;
use crate::checkers::subvolumes::{Change, Name, Tree, WORD_BYTES};
use nacre_client::fs::layout::{DATA_OBJECT_BYTES, DIRECTORY, REGULAR};
use nacre_types::Rng;
use std::collections::BTreeSet;
use std::ops::Range;

/// The parts of a file that are written and read: its start, and the end of its first object.
pub const WINDOWS: [Range<u64>; 2] = [0..128, DATA_OBJECT_BYTES - 16..DATA_OBJECT_BYTES + 32];
const NODES_MAX: usize = 12;
const NAMES: u64 = 4;

/// A valid change that removes none of the `pinned` directories.
pub fn change(rng: &mut Rng, tree: &Tree, pinned: &BTreeSet<u64>) -> Change {
    loop {
        let change = match rng.below(5) {
            0 | 1 => of_names(rng, tree, pinned),
            2 | 3 => of_data(rng, tree),
            _ => of_attributes(rng, tree),
        };
        if let Some(change) = change {
            return change;
        }
    }
}

/// A directory or a regular file.
pub fn inode(rng: &mut Rng, tree: &Tree, is_directory: bool) -> Option<u64> {
    let fitting = tree.nodes.iter().filter(|(_, node)| node.is_directory() == is_directory);
    rng.pick(&fitting.map(|(&ino, _)| ino).collect::<Vec<_>>()).copied()
}

/// An offset within [`WINDOWS`].
pub fn offset(rng: &mut Rng) -> u64 {
    WINDOWS[usize::from(rng.chance(1, 3))].start + rng.below(6) * WORD_BYTES
}

fn of_names(rng: &mut Rng, tree: &Tree, pinned: &BTreeSet<u64>) -> Option<Change> {
    let name: Name = (inode(rng, tree, true)?, format!("n{}", rng.below(NAMES)));
    let old = tree.lookup(&name);
    if old.is_none() && tree.nodes.len() < NODES_MAX && rng.chance(1, 2) {
        let kind = if rng.chance(1, 3) { DIRECTORY } else { REGULAR };
        return Some(Change::Create { name, mode: kind | rng.below(0o1000) as u32 });
    }
    let (from, ino) = rng.pick(&tree.names().collect::<Vec<_>>())?.clone();
    let is_directory = tree.nodes[&ino].is_directory();
    let can_go = |ino: u64| tree.nodes[&ino].entries.is_empty() && !pinned.contains(&ino);
    let can_move = old != Some(ino) && !tree.reachable(ino).contains(&name.0);
    match (rng.below(4), old) {
        (0, _) => can_go(ino).then_some(Change::Remove { name: from, is_directory }),
        (1, None) => (!is_directory).then_some(Change::Link { ino, name }),
        (1 | 2, Some(old)) => (can_move && !tree.reachable(old).contains(&from.0))
            .then_some(Change::Rename { from, to: name, exchange: true }),
        _ => {
            let fits = |old| can_go(old) && tree.nodes[&old].is_directory() == is_directory;
            let rename = Change::Rename { from, to: name, exchange: false };
            (can_move && old.is_none_or(fits)).then_some(rename)
        }
    }
}

fn of_data(rng: &mut Rng, tree: &Tree) -> Option<Change> {
    let (ino, offset) = (inode(rng, tree, false)?, offset(rng));
    Some(match rng.below(12) {
        0..3 => Change::Truncate { ino, size: offset },
        3 => Change::Punch { ino, offset, length: WORD_BYTES },
        4 => Change::Punch { ino, offset: 0, length: DATA_OBJECT_BYTES },
        _ => Change::Write { ino, offset, word: rng.range(1, 1_000_000) },
    })
}

fn of_attributes(rng: &mut Rng, tree: &Tree) -> Option<Change> {
    let is_directory = rng.chance(2, 3);
    let ino = inode(rng, tree, is_directory)?;
    let [mode, named_user, owning_group] = [0o1000, 8, 8].map(|bound| rng.below(bound) as u32);
    match rng.below(5) {
        0 => Some(Change::Chmod { ino, mode }),
        1 | 2 => {
            let acl = rng.chance(3, 4).then_some(Acl { mode, named_user, owning_group });
            Some(Change::SetAcl { ino, is_default: is_directory && rng.chance(2, 3), acl })
        }
        _ if is_directory && ino != tree.root => {
            let [bytes, entries, _] = tree.totals(ino);
            let near = [bytes.end() + offset(rng), entries.end() + rng.below(4)];
            let quota = near.map(|max| max.saturating_sub(rng.below(2)) * rng.below(2));
            Some(Change::SetQuota { ino, quota })
        }
        _ => None,
    }
}
