//! Reads a tree's stored metadata without the machine: its objects, with the journal over them.

use super::{HEAD, HEAD_BYTES_MAX, Storage, found};
use crate::place::{Place, key};
use crate::record::{CountRecord, ROOT, TotalsRecord, is_directory};
use crate::table::{Changed, Changes, Rows};
use crate::view::decode_inode;
use bytes::Bytes;
use nacre_client::{ErrorCode, OpError, Pool};
use nacre_types::SnapId;
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// Directories whose names are cached. With more, the cache is cleared.
const NAMES_MAX: usize = 20_000;
/// A longer chain of parents is a cycle.
const DEPTH_MAX: usize = 16_384;

/// The tree at one snapshot, or as it is durable now. Then each row is at least as new as the
/// reader, but two rows need not be from the same moment.
pub struct Reader<'a> {
    storage: &'a Storage,
    pool: Pool,
    journal: Changes,
    moved: BTreeMap<Place, String>,
    pub main: Rows,
    /// The keys of directories' back-links.
    names: RefCell<BTreeMap<u64, Bytes>>,
}

pub fn damaged(ino: u64) -> OpError {
    let text = format!("inode {ino} or its back-links are damaged: run `nacre fs scrub start`");
    OpError::new(ErrorCode::Io, text)
}

/// An inode among the rows of its chunk, if it has a name.
pub fn named_inode(rows: &Rows, ino: u64) -> Result<Option<FsInode>, OpError> {
    let Some(row) = rows.get(&key::inode(ino)) else { return Ok(None) };
    let inode = decode_inode(ino, row.clone()).ok_or_else(|| damaged(ino))?;
    Ok((inode.nlink > 0).then_some(inode))
}

impl<'a> Reader<'a> {
    /// `snap` is a snapshot of the metadata pool, or its head.
    pub async fn open(storage: &'a Storage, snap: SnapId) -> Result<Reader<'a>, OpError> {
        let pool = storage.metadata.at_snap(snap);
        let head = storage.metadata_naming.object(&pool, HEAD);
        let journal = loop {
            // Segments are removed only after the head has changed.
            let before = found(head.read(0, HEAD_BYTES_MAX).await)?;
            let before = before.ok_or_else(|| OpError::new(ErrorCode::Io, "the head is lost"))?;
            let journal = storage.replay(&pool).await?;
            if !snap.is_head() || head.read(0, HEAD_BYTES_MAX).await? == before {
                break journal;
            }
        };
        Reader::with_journal(storage, pool, journal).await
    }

    /// Only what has reached the objects, for a tree whose journal cannot be read.
    pub async fn without_journal(storage: &'a Storage) -> Result<Reader<'a>, OpError> {
        Reader::with_journal(storage, storage.metadata.clone(), Changes::new()).await
    }

    async fn with_journal(
        storage: &'a Storage,
        pool: Pool,
        journal: Changes,
    ) -> Result<Reader<'a>, OpError> {
        let (moved, names) = (storage.moved_at(&pool).await?, RefCell::default());
        let mut reader = Reader { storage, pool, journal, moved, main: Rows::new(), names };
        reader.main = reader.rows(Place::Main).await?;
        Ok(reader)
    }

    /// The places whose rows can differ from those in the object of their name.
    pub fn overridden(&self) -> impl Iterator<Item = Place> {
        self.journal.keys().chain(self.moved.keys()).copied()
    }

    pub async fn rows(&self, place: Place) -> Result<Rows, OpError> {
        self.rows_with_prefix(place, Bytes::new()).await
    }

    /// All rows of one inode.
    pub async fn rows_of(&self, ino: u64) -> Result<Rows, OpError> {
        self.rows_with_prefix(Place::of_inode(ino), key::inode(ino)).await
    }

    async fn rows_with_prefix(&self, place: Place, prefix: Bytes) -> Result<Rows, OpError> {
        let changes = match self.journal.get(&place) {
            Some(Changed::Gone) => return Ok(Rows::new()),
            Some(Changed::Rows(rows)) => Some(rows.range(prefix.clone()..)),
            None => None,
        };
        let name = self.moved.get(&place).cloned().unwrap_or_else(|| place.object_name());
        let object = self.storage.metadata_naming.object(&self.pool, &name);
        let mut rows = Rows::from_iter(found(object.omap(&prefix).await)?.unwrap_or_default());
        for (key, value) in
            changes.into_iter().flatten().take_while(|row| row.0.starts_with(&prefix))
        {
            match value {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        Ok(rows)
    }

    /// All inode numbers are below this.
    pub fn end_ino(&self) -> u64 {
        self.main.get(key::NEXT_INODE).and_then(|row| key::number(row)).unwrap_or(0)
    }

    /// The generation of back-links and totals, if they are complete.
    fn generation(&self) -> Result<u64, OpError> {
        let count = self.main.get(key::COUNT).and_then(|row| CountRecord::decode(&row[..]).ok());
        count.filter(CountRecord::is_done).map(|count| count.generation).ok_or_else(|| {
            let text = "the tree was still being counted after an upgrade or a repair: repeat \
                        this later, or with newer snapshots";
            OpError::new(ErrorCode::NotSupported, text)
        })
    }

    pub fn totals(&self, rows: &Rows, dir: u64) -> Result<TotalsRecord, OpError> {
        Ok(TotalsRecord::of_row(rows.get(&key::totals(dir)), self.generation()?))
    }

    /// The keys of all back-links of an inode. The root gets one with an empty name.
    pub fn links(&self, rows: &Rows, inode: &FsInode) -> Result<BTreeSet<Bytes>, OpError> {
        if inode.ino == ROOT {
            return Ok([key::back_link(ROOT, ROOT, b"")].into());
        }
        let generation = Some(self.generation()?);
        let valid =
            rows.range(key::back_links(inode.ino)).filter(|row| key::number(row.1) == generation);
        let links: BTreeSet<Bytes> = valid.map(|(key, _)| key.clone()).collect();
        let expected = if is_directory(inode) { 1 } else { inode.nlink as usize };
        if links.len() == expected { Ok(links) } else { Err(damaged(inode.ino)) }
    }

    async fn link_of_directory(&self, dir: u64) -> Result<Option<Bytes>, OpError> {
        if let Some(known) = self.names.borrow().get(&dir) {
            return Ok(Some(known.clone()));
        }
        let rows = self.rows_of(dir).await?;
        let Some(inode) = named_inode(&rows, dir)?.filter(is_directory) else { return Ok(None) };
        // A slice would keep the whole receive buffer.
        let link = self.links(&rows, &inode)?.first().map(|link| Bytes::copy_from_slice(link));
        let mut names = self.names.borrow_mut();
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        names.extend(link.clone().map(|link| (dir, link)));
        Ok(link)
    }

    /// The path of a back-link, and its directories from the parent to the root.
    pub async fn path(&self, mut link: Bytes) -> Result<(Vec<u8>, Vec<u64>), OpError> {
        let ino = key::number(&link).unwrap_or(0);
        let (mut reversed, mut dirs) = (Vec::new(), Vec::new());
        while dirs.len() < DEPTH_MAX {
            let (dir, name) = key::back_link_parts(&link).ok_or_else(|| damaged(ino))?;
            reversed.extend(name.iter().rev().chain(b"/").copied());
            dirs.extend((ino != ROOT).then_some(dir));
            if dir == ROOT {
                reversed.reverse();
                return Ok((reversed, dirs));
            }
            link = self.link_of_directory(dir).await?.ok_or_else(|| damaged(dir))?;
        }
        Err(damaged(ino))
    }

    /// The path of a directory for display, if it exists.
    pub async fn path_of_directory(&self, dir: u64) -> Result<Option<String>, OpError> {
        const CHARS_MAX: usize = 4096;
        let Some(link) = self.link_of_directory(dir).await? else { return Ok(None) };
        let (path, _) = self.path(link).await?;
        Ok(Some(String::from_utf8_lossy(&path).chars().take(CHARS_MAX).collect()))
    }
}
