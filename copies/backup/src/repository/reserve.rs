//! A prune must write a lock, an index and packs before it may remove anything. So backups keep
//! some filler in the repository, whose place a prune takes when the store is full or at its quota.

use super::{FileKind, Intent, Repository};
use anyhow::{Context as _, Result};
use nacre_restic::Id;
use std::rc::Rc;

/// There are several, because a quota can count files.
const FILES: u8 = 4;
const FILE_BYTES: usize = 4 << 20;

impl Repository {
    pub async fn fill_reserve(&self) -> Result<()> {
        let present = self.backend.list(FileKind::Reserve).await?;
        for id in (0..FILES).map(|number| Id([number; 32])).filter(|id| !present.contains_key(id)) {
            // A store that compresses would keep no space for plain zeroes.
            let filler = self.compute(FILE_BYTES, |codec| codec.key.seal(&vec![0; FILE_BYTES]));
            self.backend.write(FileKind::Reserve, id, filler.await?).await?;
        }
        Ok(())
    }

    /// Removes the data that no snapshot needs, and returns its bytes.
    pub async fn prune(self: &Rc<Self>) -> Result<u64> {
        let before = self.pack_bytes().await?;
        match self.locked(Intent::Prune, self.remove_garbage(false)).await {
            Err(_) if self.backend.may_be_full.take() => self.prune_in_reserve().await?,
            result => result?,
        }
        Ok(before.saturating_sub(self.pack_bytes().await?))
    }

    async fn pack_bytes(&self) -> Result<u64> {
        Ok(self.backend.list(FileKind::Pack).await?.values().sum())
    }

    async fn prune_in_reserve(self: &Rc<Self>) -> Result<()> {
        self.packer.reset().await?;
        for id in self.backend.list(FileKind::Reserve).await?.into_keys() {
            self.backend.remove(FileKind::Reserve, id).await?;
        }
        let mut result = self.locked(Intent::Prune, self.remove_garbage(true)).await;
        if self.backend.may_be_full.get() {
            result = result.context("a prune needs 16 MiB: free that much, or raise the quota");
        }
        // If this fails, the next backup does it.
        let _ = self.fill_reserve().await;
        result
    }
}
