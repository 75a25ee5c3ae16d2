//! Compares two snapshots without reading a directory.
//!
//! The OSDs list the objects that were written since the older one. Only those chunks of inodes are
//! read, and their back-links give the names. Data objects are listed too, because a write can get
//! into a snapshot without its modification time.

use crate::place::{CHUNK_INODES, Place, key};
use crate::record::{ROOT, is_file};
use crate::storage::Storage;
use crate::storage::reader::{Reader, damaged, named_inode};
use crate::table::Rows;
use bytes::Bytes;
use futures_util::future::{try_join, try_join_all};
use futures_util::{StreamExt as _, stream};
use nacre_admin::fs_snapshots::DiffPage;
use nacre_admin::subvolume::Snapshot;
use nacre_client::OpError;
use nacre_client::fs::tree::{Change, ChangeKind};
use nacre_types::SnapId;
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;

const CHUNKS_AT_ONCE: usize = 4;
const PAGE_BYTES: usize = 256 << 10;
/// A larger file counts as changed if it was written at any time since the older snapshot.
const CHECKED_BYTES_MAX: u64 = 4 << 30;

/// A bit for each inode of a chunk whose data was written since the older snapshot.
type Written = [u64; CHUNK_INODES as usize / 64];

fn bit(ino: u64) -> (usize, u64) {
    ((ino % CHUNK_INODES / 64) as usize, 1 << (ino % 64))
}

pub struct Comparison<'a> {
    storage: &'a Storage,
    data_snaps: (u64, u64),
    from: Reader<'a>,
    to: Reader<'a>,
    /// The chunks that may differ.
    chunks: BTreeMap<u64, Written>,
    growth: i64,
}

fn rows_of(chunk: &Rows, ino: u64) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    chunk.range(key::inode(ino)..key::inode(ino + 1))
}

/// The rows with an inode's extended attributes, ACLs and quota.
pub fn xattrs_of(chunk: &Rows, ino: u64) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    rows_of(chunk, ino).filter(|(key, _)| key.len() > 8 && !key::is_derived(key))
}

/// Without what changes when a file is only opened or released.
pub fn visible(inode: &FsInode) -> FsInode {
    FsInode { change: 0, parent: 0, limit: 0, writer: 0, ..inode.clone() }
}

async fn count_inodes(reader: &Reader<'_>) -> Result<i64, OpError> {
    let rows = reader.rows_of(ROOT).await?;
    named_inode(&rows, ROOT)?.ok_or_else(|| damaged(ROOT))?;
    Ok(reader.totals(&rows, ROOT)?.used().files as i64)
}

impl<'a> Comparison<'a> {
    pub async fn prepare(
        storage: &'a Storage,
        from: Snapshot,
        to: Snapshot,
    ) -> Result<Rc<Comparison<'a>>, OpError> {
        let (data_snaps, since) = ((from.id, to.id), from.metadata_snap.min(to.metadata_snap));
        let open = |snapshot: Snapshot| Reader::open(storage, SnapId(snapshot.metadata_snap));
        let (from, to) = try_join(open(from), open(to)).await?;
        let counts = try_join_all([&from, &to].map(count_inodes)).await?;
        let end = from.end_ino().max(to.end_ino());
        let chunks = RefCell::new(BTreeMap::<u64, Written>::new());
        let add_place = |place| {
            if let Place::Inodes(chunk) = place
                && chunk <= end / CHUNK_INODES
            {
                chunks.borrow_mut().entry(chunk).or_default();
            }
        };
        from.overridden().chain(to.overridden()).for_each(add_place);
        let add_metadata = |name: &str| Place::of_object(name).into_iter().for_each(add_place);
        let add_data = |name: &str| {
            let ino = name.split_once('.').and_then(|(ino, _)| u64::from_str_radix(ino, 16).ok());
            // A tenant can create objects of any name.
            if let Some(ino) = ino.filter(|&ino| ino < end) {
                let (word, mask) = bit(ino);
                chunks.borrow_mut().entry(ino / CHUNK_INODES).or_default()[word] |= mask;
            }
        };
        try_join(
            storage.metadata_naming.list_changed(&storage.metadata(), since, &add_metadata),
            storage.data_naming.list_changed(
                &storage.data(),
                data_snaps.0.min(data_snaps.1),
                &add_data,
            ),
        )
        .await?;
        let (chunks, growth) = (chunks.into_inner(), counts[1].wrapping_sub(counts[0]));
        Ok(Rc::new(Comparison { storage, data_snaps, from, to, chunks, growth }))
    }

    /// The changes from `cursor` on, which is the key of an inode or of a back-link.
    pub async fn page(
        &self,
        cursor: &[u8],
        is_late: &dyn Fn() -> bool,
    ) -> Result<DiffPage, OpError> {
        let first = key::number(cursor).unwrap_or(0);
        let reads = self.chunks.range(first / CHUNK_INODES..).map(|(&chunk, written)| async move {
            let place = Place::Inodes(chunk);
            (
                chunk * CHUNK_INODES,
                written,
                try_join(self.from.rows(place), self.to.rows(place)).await,
            )
        });
        let mut reads = pin!(stream::iter(reads).buffered(CHUNKS_AT_ONCE));
        let (mut page, mut bytes) = (DiffPage::default(), 0);
        while let Some((start, written, rows)) = reads.next().await {
            let (old, new) = rows?;
            // A late first chunk is used whole, or slow OSDs would yield one inode a page.
            let was_late = is_late();
            for ino in start.max(first)..start + CHUNK_INODES {
                if ino > first && is_late() && (!was_late || ino == start) {
                    page.next = Some(key::inode(ino).into());
                    return Ok(page);
                }
                let is_written = written[bit(ino).0] & bit(ino).1 != 0;
                if !is_written && rows_of(&old, ino).eq(rows_of(&new, ino)) {
                    continue;
                }
                let change = self.compare(ino, &old, &new, is_written).await?;
                for (link, kind) in self.names(&change, &old, &new)? {
                    if bytes >= PAGE_BYTES {
                        page.next = Some(link.into());
                        return Ok(page);
                    }
                    if link[..] >= *cursor {
                        let encoded = self.encode(change.clone(), link, kind).await?;
                        bytes += encoded.len();
                        page.changes.push(encoded);
                    }
                }
            }
        }
        page.growth = self.growth;
        Ok(page)
    }

    /// What all names of an inode have in common.
    async fn compare(
        &self,
        ino: u64,
        old: &Rows,
        new: &Rows,
        is_written: bool,
    ) -> Result<Change, OpError> {
        let mut change = Change::default();
        (change.ino, change.before, change.after) =
            (ino, named_inode(old, ino)?, named_inode(new, ino)?);
        let had = xattrs_of(old, ino).filter(|_| change.before.is_some());
        change.xattrs_changed = had.ne(xattrs_of(new, ino));
        change.data_changed =
            match (&change.before, change.after.as_ref().filter(|one| is_file(one))) {
                (_, None) => false,
                (Some(old), Some(new))
                    if (old.generation, old.size) == (new.generation, new.size) =>
                {
                    is_written && (old.mtime != new.mtime || self.data_differs(new).await?)
                }
                _ => true,
            };
        Ok(change)
    }

    /// The file may have been written only after both snapshots.
    async fn data_differs(&self, file: &FsInode) -> Result<bool, OpError> {
        let (content, (from, to)) =
            (self.storage.content(file.ino, file.generation), self.data_snaps);
        Ok(file.size > CHECKED_BYTES_MAX
            || !content.differences(from, to, 0..file.size).await?.is_empty())
    }

    /// The inode's back-links in either snapshot, or none if nothing differs.
    fn names(
        &self,
        change: &Change,
        old: &Rows,
        new: &Rows,
    ) -> Result<Vec<(Bytes, ChangeKind)>, OpError> {
        let (before, after) = (change.before.as_ref(), change.after.as_ref());
        let old = before.map_or(Ok(BTreeSet::new()), |inode| self.from.links(old, inode))?;
        let new = after.map_or(Ok(BTreeSet::new()), |inode| self.to.links(new, inode))?;
        let is_equal = old == new && before.map(visible) == after.map(visible);
        if is_equal && !change.data_changed && !change.xattrs_changed {
            return Ok(Vec::new());
        }
        let kind = |link: &Bytes| match (old.contains(link), new.contains(link)) {
            (true, true) => ChangeKind::Modified,
            (true, false) => ChangeKind::Removed,
            (false, _) => ChangeKind::Added,
        };
        Ok(old.union(&new).map(|link| (link.clone(), kind(link))).collect())
    }

    async fn encode(
        &self,
        mut change: Change,
        link: Bytes,
        kind: ChangeKind,
    ) -> Result<Vec<u8>, OpError> {
        let reader = if kind == ChangeKind::Removed { &self.from } else { &self.to };
        let (path, ancestors) = reader.path(link).await?;
        (change.kind, change.path, change.ancestors) = (kind.into(), path.into(), ancestors);
        Ok(change.encode_to_vec())
    }
}
