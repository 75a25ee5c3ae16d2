//! Recursive totals, and which changes a quota must refuse or accept.
//!
//! A file with several names counts in the directory of one of them. The model allows any, so its
//! totals are ranges. They are exact for a directory that has all names of its files.

use super::{Change, Tree};
use nacre_client::fs::{Answer, Errno};
use nacre_wire::errno::{EDQUOT, EXDEV};
use std::ops::RangeInclusive;

impl Tree {
    /// The bytes, the entries and the directories below a directory.
    pub fn totals(&self, dir: u64) -> [RangeInclusive<u64>; 3] {
        let inside = self.reachable(dir);
        let mut totals = [0..=0, 0..=0, 0..=0];
        for &ino in inside.iter().filter(|&&ino| ino != dir) {
            let node = &self.nodes[&ino];
            let is_certain = self.parents(ino).iter().all(|parent| inside.contains(parent));
            for (total, add) in totals.iter_mut().zip([node.size, 1, node.is_directory().into()]) {
                *total = total.start() + add * u64::from(is_certain)..=total.end() + add;
            }
        }
        totals
    }

    /// The bytes of the whole tree.
    pub fn bytes(&self) -> u64 {
        self.nodes.values().map(|node| node.size).sum()
    }

    /// Fails unless quotas explain the result of a change that leads to `after` if it is accepted.
    pub fn judge(&self, change: &Change, after: &Tree, result: Answer<()>) -> Result<(), String> {
        let (mut may_exceed, mut must_exceed) = (false, false);
        let mut limits = Vec::new();
        for (&dir, node) in after.nodes.iter().filter(|(_, node)| node.quota != [0, 0]) {
            let totals = self.totals(dir).into_iter().zip(after.totals(dir));
            for ((old, new), max) in totals.zip(node.quota).filter(|(_, max)| *max > 0) {
                may_exceed |= *new.end() > max.max(*old.start());
                must_exceed |= *new.start() > max.max(*old.end());
                limits.push(format!("directory {dir} goes from {old:?} to {new:?} of {max}"));
            }
        }
        let is_right = match result {
            Ok(()) => !must_exceed,
            Err(Errno(EDQUOT)) => may_exceed && self.may_grow(change),
            Err(Errno(EXDEV)) => self.links_across_quotas(change),
            Err(_) => false,
        };
        if is_right { Ok(()) } else { Err(format!("{change:?} returns {result:?}: {limits:?}")) }
    }

    fn may_grow(&self, change: &Change) -> bool {
        match change {
            Change::Create { .. } | Change::Rename { .. } => true,
            Change::Write { ino, offset, .. } => *offset >= self.nodes[ino].size,
            Change::Truncate { ino, size } => *size > self.nodes[ino].size,
            _ => false,
        }
    }

    fn links_across_quotas(&self, change: &Change) -> bool {
        let crosses = |ino: u64, to: u64| {
            self.parents(ino).iter().any(|&dir| self.nearest_quota(dir) != self.nearest_quota(to))
        };
        let moves_link = |name, to| {
            self.lookup(name).is_some_and(|ino| self.parents(ino).len() > 1 && crosses(ino, to))
        };
        match change {
            Change::Link { ino, name } => crosses(*ino, name.0),
            Change::Rename { from, to, exchange } => {
                moves_link(from, to.0) || *exchange && moves_link(to, from.0)
            }
            _ => false,
        }
    }

    fn nearest_quota(&self, dir: u64) -> Option<u64> {
        match self.nodes[&dir].quota {
            [0, 0] => self.nearest_quota(*self.parents(dir).first()?),
            _ => Some(dir),
        }
    }
}
