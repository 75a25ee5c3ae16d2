//! The differences between two snapshots of a tree: names from its metadata server, and ranges of
//! bytes from the OSDs.

use super::Tree;
use crate::fs::Content;
use crate::fs::layout::{ROOT, is_file};
use crate::request::undecodable;
use crate::{ErrorCode, OpError, Result};
use bytes::Bytes;
use nacre_admin::fs_snapshots::{DiffPage, SnapshotCommand};
use nacre_admin::subvolume::Snapshot;
use nacre_types::RangeSet;
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::ops::Range;

/// What happened to a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[non_exhaustive]
pub enum ChangeKind {
    /// The inode has this name in both snapshots.
    Modified = 0,
    Added = 1,
    Removed = 2,
}

/// One name of an inode that differs. A rename is a removed and an added name of one inode. What
/// lies below a moved directory is listed only if it has changed itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Change {
    /// The stored inode number, which is the same in all snapshots and is never used again.
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(enumeration = "ChangeKind", tag = "2")]
    pub kind: i32,
    /// Such as `/a/b`: in the first snapshot for a removed name, and otherwise in the second.
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    /// The directories of that path, from the parent to the root.
    #[prost(uint64, repeated, tag = "4")]
    pub ancestors: Vec<u64>,
    /// Absent if the inode has no name in that snapshot.
    #[prost(message, optional, tag = "5")]
    pub before: Option<FsInode>,
    #[prost(message, optional, tag = "6")]
    pub after: Option<FsInode>,
    /// The content of the file `after` may differ, even if its size and times do not.
    #[prost(bool, tag = "7")]
    pub data_changed: bool,
    /// Its extended attributes, ACLs or quota differ.
    #[prost(bool, tag = "8")]
    pub xattrs_changed: bool,
}

impl Change {
    /// The last part of the path. The root's is empty.
    pub fn name(&self) -> Bytes {
        self.path.slice(self.path.iter().rposition(|&byte| byte == b'/').map_or(0, |at| at + 1)..)
    }

    /// The directory that has the name. The root is its own.
    pub fn parent(&self) -> u64 {
        self.ancestors.first().copied().unwrap_or(ROOT)
    }
}

/// A comparison in progress. It survives a failover.
#[derive(Debug)]
pub struct Diff {
    tree: Tree,
    from: u64,
    to: u64,
    cursor: Option<Vec<u8>>,
    last_ino: u64,
    /// New inodes less removed ones, so far.
    growth: i64,
}

impl Diff {
    /// The next changes by inode number, possibly none. Only `None` shows that they were complete.
    ///
    /// Fails with `NotFound` or `Canceled` if a snapshot was removed, with `Io` if one is damaged,
    /// and with `NotSupported` if one was taken while the tree was being counted.
    pub async fn next(&mut self) -> Result<Option<Vec<Change>>> {
        let Some(cursor) = self.cursor.clone() else { return Ok(None) };
        let command = SnapshotCommand::Diff { from: self.from, to: self.to, cursor };
        let page: DiffPage = self.tree.query(command).await?;
        let decoded = page.changes.iter().map(|one| Change::decode(&one[..]).map_err(undecodable));
        let changes = decoded.collect::<Result<Vec<_>>>()?;
        let (mut last_ino, mut growth) = (self.last_ino, self.growth);
        for change in &changes {
            if std::mem::replace(&mut last_ino, change.ino) != change.ino {
                growth += i64::from(change.after.is_some()) - i64::from(change.before.is_some());
            }
        }
        if page.next.is_none() {
            self.confirm(growth == page.growth).await?;
        }
        (self.cursor, self.last_ino, self.growth) = (page.next, last_ino, growth);
        Ok(Some(changes))
    }

    /// Trimmed and lost objects read as absent, which must not pass for a removal or for no change.
    async fn confirm(&self, matches_totals: bool) -> Result<()> {
        let all = self.tree.snapshots().await?;
        if ![self.from, self.to].iter().all(|&id| all.iter().any(|one| one.id == id)) {
            let text = "a snapshot was removed while it was compared";
            return Err(OpError::new(ErrorCode::Canceled, text));
        }
        let text =
            "the changes do not match the snapshots' file counts: run `nacre fs scrub start`";
        if matches_totals { Ok(()) } else { Err(OpError::new(ErrorCode::Io, text)) }
    }
}

impl Tree {
    /// Compares the whole tree at two of its snapshots, in either order.
    pub fn diff(&self, from: &Snapshot, to: &Snapshot) -> Diff {
        let (tree, cursor) = (self.clone(), Some(Vec::new()));
        Diff { tree, from: from.id, to: to.id, cursor, last_ino: 0, growth: 0 }
    }

    /// The bytes of a changed file that may differ, in ascending order. They can be holes in `to`.
    /// This takes a request for each 4 MiB of the file that lie `within` the range.
    pub async fn changed_ranges(
        &self,
        from: &Snapshot,
        to: &Snapshot,
        change: &Change,
        within: Range<u64>,
    ) -> Result<Vec<Range<u64>>> {
        let Some(after) = change.after.as_ref().filter(|one| is_file(one) && change.data_changed)
        else {
            return Ok(Vec::new());
        };
        let before = change.before.as_ref().filter(|one| one.generation == after.generation);
        let end = within.end.min(after.size);
        let start = within.start.min(end);
        let common = start..before.map_or(0, |one| one.size).clamp(start, end);
        let mut ranges = RangeSet::new();
        if !common.is_empty() {
            let (pool, naming) = self.data().await?;
            let content = Content::named(pool.clone(), naming, change.ino, after.generation);
            ranges = content.differences(from.id, to.id, common.clone()).await?;
        }
        ranges.insert(common.end, end);
        Ok(ranges.iter().map(|(start, end)| start..end).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let bytes = b"\x08\x05\x10\x02\x1a\x04/a/b\x22\x02\x03\x01\x2a\0\x32\0\x38\x01\x40\x01";
        let change = Change::decode(&bytes[..]).unwrap();
        assert_eq!((change.ino, change.kind(), change.parent()), (5, ChangeKind::Removed, 3));
        assert_eq!(change.name(), "b");
        assert_eq!(change.encode_to_vec(), bytes);
    }
}
