//! Collects new blobs into packs, and uploads these.
//!
//! A blob counts as present once it is in an open pack. So an upload is a task of its own, which no
//! failing caller can cancel, and after one has failed nothing can be committed.

use super::{FileKind, Repository};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use nacre_restic::{Blob, BlobKind, Id, IndexFile, Pack, PackListing};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const UPLOADS_MAX: u32 = 3;
/// Keeps an index file at a few MiB.
const INDEX_BLOBS_MAX: usize = 20_000;
/// The successor of a killed run reads back at most this many packs.
const UNINDEXED_PACKS_MAX: usize = 64;

/// No later backup can recreate a record, so records do not share the fate of a pack of content.
pub(super) const RECORDS_SLOT: usize = 2;

pub struct Packer {
    /// For each kind of blob and for records, with its position in the index.
    open: RefCell<[Option<(u32, Pack)>; 3]>,
    uploads: Arc<Semaphore>,
    unindexed: RefCell<IndexFile>,
    unindexed_blobs: Cell<usize>,
    failure: RefCell<Option<String>>,
}

impl Default for Packer {
    fn default() -> Packer {
        let (open, unindexed, unindexed_blobs, failure) = Default::default();
        let uploads = Arc::new(Semaphore::new(UPLOADS_MAX as usize));
        Packer { open, uploads, unindexed, unindexed_blobs, failure }
    }
}

impl Packer {
    /// Forgets a failure, and all that is not stored. The index must be loaded again after this.
    pub(super) async fn reset(&self) -> Result<()> {
        let _idle = self.uploads.acquire_many(UPLOADS_MAX).await?;
        self.open.take();
        self.unindexed.take();
        self.unindexed_blobs.take();
        self.failure.take();
        Ok(())
    }
}

impl Repository {
    pub async fn save(self: &Rc<Self>, kind: BlobKind, content: Bytes) -> Result<Id> {
        self.save_to(kind as usize, kind, content).await
    }

    pub(super) async fn save_to(
        self: &Rc<Self>,
        slot: usize,
        kind: BlobKind,
        content: Bytes,
    ) -> Result<Id> {
        let (bytes, hashed) = (content.len(), content.clone());
        let id = self.compute(bytes, move |_| Ok(Id::of(&hashed))).await?;
        if !self.has(kind, id) {
            let sealing = self.compute(bytes, move |codec| codec.seal_blob(kind, id, &content));
            let (blob, sealed) = sealing.await?;
            let turn = self.upload_turn().await?;
            if !self.has(kind, id) {
                self.append(slot, blob, &sealed, turn);
            }
        }
        Ok(id)
    }

    pub fn check_uploads(&self) -> Result<()> {
        self.packer.failure.borrow().clone().map_or(Ok(()), |failure| Err(anyhow!(failure)))
    }

    pub(super) async fn upload_turn(&self) -> Result<OwnedSemaphorePermit> {
        let turn = self.packer.uploads.clone().acquire_owned().await?;
        self.check_uploads().map(|()| turn)
    }

    pub(super) fn append(
        self: &Rc<Self>,
        slot: usize,
        blob: Blob,
        sealed: &[u8],
        turn: OwnedSemaphorePermit,
    ) {
        let (mut open, mut index) = (self.packer.open.borrow_mut(), self.index.borrow_mut());
        let slot = &mut open[slot];
        let new = || (index.add_pack(Id::default(), &[]), Pack::default());
        let (position, pack) = slot.get_or_insert_with(new);
        index.add(*position, pack.push(blob, sealed));
        if let Some(full) = slot.take_if(|(_, pack)| pack.is_full()) {
            self.start_upload(full, turn);
        }
    }

    fn start_upload(self: &Rc<Self>, (position, pack): (u32, Pack), turn: OwnedSemaphorePermit) {
        let repository = self.clone();
        tokio::task::spawn_local(async move {
            if let Err(error) = repository.upload(position, pack).await {
                repository.packer.failure.replace(Some(nacre_console::sentence(&error)));
            }
            drop(turn);
        });
    }

    async fn upload(&self, position: u32, pack: Pack) -> Result<()> {
        let (listing, bytes) = self.compute(usize::MAX, |codec| pack.finish(&codec.key)).await?;
        self.backend.write(FileKind::Pack, listing.id, bytes).await?;
        self.index.borrow_mut().packs[position as usize] = listing.id;
        self.enter(listing).await?;
        if self.packer.unindexed.borrow().packs.len() >= UNINDEXED_PACKS_MAX {
            self.write_index().await?;
        }
        Ok(())
    }

    /// Adds a stored pack to the next index file.
    pub(super) async fn enter(&self, listing: PackListing) -> Result<()> {
        self.packer.unindexed_blobs.update(|count| count + listing.blobs.len());
        self.packer.unindexed.borrow_mut().packs.push(listing);
        if self.packer.unindexed_blobs.get() >= INDEX_BLOBS_MAX {
            self.write_index().await?;
        }
        Ok(())
    }

    async fn write_index(&self) -> Result<()> {
        let file = self.packer.unindexed.take();
        if self.packer.unindexed_blobs.take() > 0 {
            self.confirm_lock().await?;
            self.write_file(FileKind::Index, file.encode()?).await?;
        }
        Ok(())
    }

    /// Makes all blobs durable, and enters them in the stored index.
    pub async fn flush(self: &Rc<Self>) -> Result<()> {
        for pack in self.packer.open.take().into_iter().flatten() {
            self.start_upload(pack, self.upload_turn().await?);
        }
        let _idle = self.packer.uploads.acquire_many(UPLOADS_MAX).await?;
        self.check_uploads()?;
        self.write_index().await
    }
}
