//! What a repository contains. Nothing is cached, because restic may prune at any time.

use super::{FileKind, Intent, Repository, damaged};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use nacre_console::sentence;
use nacre_restic::{Id, Index, IndexFile, PackListing, Snapshot};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Inventory {
    /// Oldest first, with those of other programs.
    pub snapshots: Vec<(Id, Snapshot)>,
    pub unreadable_snapshots: Vec<String>,
    pub(super) unreadable_indexes: Vec<String>,
    pub(super) index_files: usize,
    /// The sizes of the files in `data/`.
    pub(super) packs: BTreeMap<Id, u64>,
    /// The bytes of the blobs in each pack that the index names.
    pub(super) indexed: BTreeMap<Id, u64>,
    /// The index names these packs, but they are missing or have the wrong size.
    pub(super) lost: BTreeSet<Id>,
}

impl Repository {
    /// An inventory of the snapshots alone.
    pub async fn snapshots(&self) -> Result<Inventory> {
        let mut found = Inventory::default();
        let decode = |json: &[u8]| Ok(serde_json::from_slice::<Snapshot>(json)?);
        let read = async |id| (id, self.read_file(FileKind::Snapshot, id, decode).await);
        let ids = self.backend.list(FileKind::Snapshot).await?.into_keys();
        let mut files = stream::iter(ids).map(&read).buffered(8);
        while let Some((id, file)) = files.next().await {
            match file {
                Ok(snapshot) => found.snapshots.extend(Some(id).zip(snapshot)),
                Err(error) => found.unreadable_snapshots.push(sentence(&error)),
            }
        }
        found.snapshots.sort_by_key(|(_, snapshot)| snapshot.time);
        Ok(found)
    }

    pub(super) async fn read_index(&self) -> Result<Inventory> {
        let mut found = self.snapshots().await?;
        let ids = self.backend.list(FileKind::Index).await?.into_keys();
        (found.index_files, found.packs) = (ids.len(), self.backend.list(FileKind::Pack).await?);
        self.index.replace(Index::default());
        let read = |id| self.read_file(FileKind::Index, id, IndexFile::decode);
        let mut files = stream::iter(ids).map(read).buffered(4);
        while let Some(file) = files.next().await {
            match file {
                Ok(file) => file
                    .unwrap_or_default()
                    .packs
                    .iter()
                    .for_each(|one| self.learn(one, &mut found)),
                Err(error) => found.unreadable_indexes.push(sentence(&error)),
            }
        }
        Ok(found)
    }

    fn learn(&self, pack: &PackListing, found: &mut Inventory) {
        let bytes = pack.blobs.iter().map(|blob| u64::from(blob.length)).sum();
        if found.packs.get(&pack.id) != Some(&pack.file_bytes()) {
            found.lost.insert(pack.id);
        } else if found.indexed.insert(pack.id, bytes).is_none() {
            self.index.borrow_mut().add_pack(pack.id, &pack.blobs);
        }
    }

    /// Loads the index, and adds the intact packs that it lacks, such as those of a killed run.
    pub async fn inventory(&self, intent: Intent) -> Result<Inventory> {
        let mut found = self.read_index().await?;
        let unknown = found.packs.keys().filter(|id| !found.indexed.contains_key(id));
        let unknown = Vec::from_iter(unknown.map(|id| (*id, found.packs[id])));
        if intent == Intent::Read {
            // An interrupted prune leaves many, and a reader checks each blob that it uses anyway.
            let mut lists =
                stream::iter(unknown).map(|(id, size)| self.read_list(id, size)).buffered(16);
            while let Some(list) = lists.next().await {
                list.iter().for_each(|list| self.learn(list, &mut found));
            }
            return Ok(found);
        }
        for (id, _) in unknown {
            let pack = match self.read_pack(id).await {
                Err(_) if intent != Intent::Prune => continue,
                pack => pack?,
            };
            if let Ok(listing) = self.check_pack(id, pack).await {
                self.learn(&listing, &mut found);
                if intent == Intent::Append {
                    self.enter(listing).await?;
                }
            }
        }
        Ok(found)
    }

    /// Reads only the end of a pack.
    async fn read_list(&self, id: Id, size: u64) -> Option<PackListing> {
        let (end, read) = (size.checked_sub(4)?, |at| self.backend.read(FileKind::Pack, id, at));
        let length = read(Some(end..size)).await.ok()??;
        let length = u32::from_le_bytes(*length.first_chunk::<4>()?);
        let start = end.checked_sub(length.into()).filter(|start| *start < end)?;
        let sealed = read(Some(start..end)).await.ok()??;
        Some(PackListing { id, blobs: self.codec.open_list(&sealed).ok()? })
    }

    pub(super) async fn read_pack(&self, id: Id) -> Result<Bytes> {
        let pack = self.backend.read(FileKind::Pack, id, None).await?;
        pack.with_context(|| format!("{} is missing", FileKind::Pack.path(id)))
    }

    pub(super) async fn check_pack(&self, id: Id, pack: Bytes) -> Result<PackListing> {
        let checked = self.compute(usize::MAX, move |codec| codec.check_pack(id, &pack));
        checked.await.with_context(|| damaged(FileKind::Pack, id))
    }
}
