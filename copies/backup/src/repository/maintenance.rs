//! Verification, and the removal of data that no snapshot needs.

use super::inventory::Inventory;
use super::{FileKind, Intent, Missing, Repository, damaged};
use crate::catalog::{MANIFEST, Manifest, TAG};
use anyhow::{Context as _, Result, bail, ensure};
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use nacre_console::sentence;
use nacre_restic::{Blob, BlobKind, Id, IndexFile, PackListing, References, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A pack is rewritten once less than this share of it is in use.
const USED_PERCENT_MIN: u64 = 80;
/// The most that is rewritten before the old packs go.
const REPACK_BYTES_MAX: u64 = 8 << 30;
const REMOVALS_AT_ONCE: usize = 16;
const TREES_AT_ONCE: usize = 4;

pub struct Verified {
    pub snapshots: usize,
    pub problems: Vec<String>,
    pub needs_prune: bool,
}

/// The packs that a prune removes.
#[derive(Default)]
struct Plan {
    unused: BTreeSet<Id>,
    /// With their used bytes.
    sparse: BTreeMap<Id, u64>,
}

impl Repository {
    fn mark(&self, kind: BlobKind, id: Id) -> Result<()> {
        let mut index = self.index.borrow_mut();
        let found = index.find(kind, id).context(Missing(id));
        found.map(|location| location.is_used = true)
    }

    pub fn is_marked(&self, tree: Id) -> bool {
        self.index.borrow_mut().find(BlobKind::Tree, tree).is_some_and(|location| location.is_used)
    }

    async fn references(&self, tree: Id) -> Result<Vec<References>> {
        let json = self.load(BlobKind::Tree, tree).await?;
        self.compute(json.len(), move |_| References::decode_tree(&json)).await
    }

    /// Marks all that a tree needs, and fails if any of it is missing.
    pub async fn mark_tree(&self, root: Id) -> Result<()> {
        let (mut waiting, mut seen) = (vec![root], BTreeSet::new());
        let mut loading = FuturesUnordered::new();
        loop {
            while loading.len() < TREES_AT_ONCE
                && let Some(id) = waiting.pop()
            {
                if !self.is_marked(id) && seen.insert(id) {
                    loading.push(self.references(id));
                }
            }
            let Some(nodes) = loading.try_next().await? else { break };
            for node in nodes {
                node.content.iter().try_for_each(|id| self.mark(BlobKind::Data, *id))?;
                waiting.extend(node.subtree);
            }
        }
        // Trees are marked last, so that damage shows in every snapshot that shares them.
        seen.into_iter().try_for_each(|id| self.mark(BlobKind::Tree, id))
    }

    /// `restic repair snapshots` replaces every tree, but a restore prefers those of the manifest.
    async fn mark_snapshot(&self, snapshot: &Snapshot) -> Result<()> {
        self.mark_tree(snapshot.tree).await?;
        // Another program can use the tag too, and a later release another format.
        let is_tagged = snapshot.tags.iter().any(|tag| tag == TAG);
        if !is_tagged || self.find(snapshot.tree, MANIFEST).await?.is_none() {
            return Ok(());
        }
        let items = match self.load_json::<Manifest>(snapshot.tree, MANIFEST).await {
            Err(error) if error.is::<serde_json::Error>() => return Ok(()),
            manifest => manifest?.items,
        };
        let found = self.trees_of(snapshot.tree, items.keys()).await?;
        for ((source, saved), found) in items.into_iter().zip(found) {
            self.resolve(&source, saved, found).await?;
        }
        Ok(())
    }

    /// Returns a line for each snapshot that cannot be restored in full.
    async fn mark_all(&self, found: &Inventory) -> Vec<String> {
        let mut problems = found.unreadable_snapshots.clone();
        for (id, snapshot) in &found.snapshots {
            if let Err(error) = Box::pin(self.mark_snapshot(snapshot)).await {
                problems.push(format!("backup {} is damaged: {}", id.short(), sentence(&error)));
            }
        }
        problems
    }

    fn plan(&self, found: &Inventory) -> Plan {
        let (index, mut plan) = (self.index.borrow(), Plan::default());
        plan.unused.extend(found.packs.keys());
        for (id, used) in index.packs.iter().zip(index.used_bytes()).filter(|one| one.1 > 0) {
            plan.unused.remove(id);
            if used * 100 < found.indexed[id] * USED_PERCENT_MIN {
                plan.sparse.insert(*id, used);
            }
        }
        plan
    }

    /// Checks the structure, and reads a share of the packs. Consecutive turns cover all of them.
    pub async fn verify(&self, percent: u64, turn: u64) -> Result<Verified> {
        let found = self.read_index().await?;
        let lost = |id: &Id| format!("{} is missing or truncated", FileKind::Pack.path(*id));
        let mut problems = Vec::from_iter(found.lost.iter().map(lost));
        problems.extend_from_slice(&found.unreadable_indexes);
        problems.extend(self.mark_all(&found).await);
        let is_due = |id: &&Id| (u64::from(id.prefix()) + turn * percent) % 100 < percent;
        for &id in found.indexed.keys().filter(is_due) {
            problems.extend(self.verify_pack(id).await.err().as_ref().map(sentence));
        }
        let Plan { unused, sparse } = self.plan(&found);
        let has_garbage = !unused.is_empty() || !sparse.is_empty();
        let needs_prune = has_garbage || found.index_files > 100 + found.packs.len() / 100;
        Ok(Verified { snapshots: found.snapshots.len(), problems, needs_prune })
    }

    async fn verify_pack(&self, id: Id) -> Result<()> {
        for blob in self.check_pack(id, self.read_pack(id).await?).await?.blobs {
            let is_right = self.used_copy(&blob).is_none_or(|copy| copy.0 != id || copy.1 == blob);
            ensure!(is_right, "{}: it differs from the index", damaged(FileKind::Pack, id));
        }
        Ok(())
    }

    /// The pack and the place from which a used blob is read.
    fn used_copy(&self, blob: &Blob) -> Option<(Id, Blob)> {
        let mut index = self.index.borrow_mut();
        let location = *index.find(blob.kind, blob.id).filter(|location| location.is_used)?;
        Some((index.packs[location.pack as usize], location.blob))
    }

    /// Needs the lock for [`Intent::Prune`]. If `is_tight`, it works in small steps.
    pub(super) async fn remove_garbage(self: &Rc<Self>, is_tight: bool) -> Result<()> {
        let found = self.inventory(Intent::Prune).await?;
        if let Some(problem) = self.mark_all(&found).await.first() {
            bail!("nothing was pruned, because {problem}. See `nacre backup verify`");
        }
        let plan = self.plan(&found);
        let leaving = BTreeSet::from_iter(plan.unused.iter().chain(plan.sparse.keys()).copied());
        for id in self.backend.list(FileKind::Index).await?.into_keys() {
            for pack in self.listings(id).await?.iter().filter(|pack| leaving.contains(&pack.id)) {
                self.check_other_copies(pack).await?;
            }
        }
        // These need no repacking, so a repository that is nearly full gets room first.
        self.remove_packs(&plan.unused, is_tight).await?;
        let mut freed: u64 = plan.unused.iter().map(|id| found.packs[id]).sum();
        let mut sparse = plan.sparse.into_iter().peekable();
        while sparse.peek().is_some() {
            let room = if is_tight { freed.min(REPACK_BYTES_MAX) } else { REPACK_BYTES_MAX };
            let (mut batch, mut bytes) = (BTreeSet::new(), 0_u64);
            // Half of the room is left for the lists of blobs, which count when blobs are tiny.
            while let Some((id, used)) = sparse.next_if(|it| bytes == 0 || bytes + it.1 <= room / 2)
            {
                self.repack(id).await?;
                batch.insert(id);
                bytes += used;
                freed += found.indexed[&id] - used;
            }
            self.remove_packs(&batch, is_tight).await?;
        }
        Ok(())
    }

    async fn listings(&self, id: Id) -> Result<Vec<PackListing>> {
        let file = self.read_file(FileKind::Index, id, IndexFile::decode).await;
        let advice = "cannot read the index: delete a damaged file of it, and prune again";
        Ok(file.context(advice)?.unwrap_or_default().packs)
    }

    /// A duplicate may go only if the copy that stays is intact.
    async fn check_other_copies(&self, pack: &PackListing) -> Result<()> {
        for blob in &pack.blobs {
            if self.used_copy(blob).is_some_and(|(other, _)| other != pack.id) {
                self.load(blob.kind, blob.id).await?;
            }
        }
        Ok(())
    }

    async fn repack(self: &Rc<Self>, id: Id) -> Result<()> {
        let pack = self.read_pack(id).await?;
        for blob in self.check_pack(id, pack.clone()).await?.blobs {
            if self.used_copy(&blob).is_some_and(|(source, _)| source == id) {
                let turn = self.upload_turn().await?;
                self.append(blob.kind as usize, blob, blob.within(&pack)?, turn);
            }
        }
        Ok(())
    }

    /// Writes an index of all other packs, removes the old one, and only then removes the packs.
    async fn remove_packs(self: &Rc<Self>, leaving: &BTreeSet<Id>, is_tight: bool) -> Result<()> {
        self.flush().await?;
        let mut old = Vec::new();
        let mut unlisted = self.backend.list(FileKind::Pack).await?;
        unlisted.retain(|id, _| !leaving.contains(id));
        for id in self.backend.list(FileKind::Index).await?.into_keys() {
            for pack in self.listings(id).await? {
                if unlisted.get(&pack.id) == Some(&pack.file_bytes()) {
                    unlisted.remove(&pack.id);
                    self.enter(pack).await?;
                }
            }
            old.push(id);
            if is_tight {
                self.flush().await?;
                self.remove_files(FileKind::Index, std::mem::take(&mut old)).await?;
            }
        }
        for id in unlisted.into_keys() {
            self.enter(self.check_pack(id, self.read_pack(id).await?).await?).await?;
        }
        self.flush().await?;
        self.remove_files(FileKind::Index, old).await?;
        self.remove_files(FileKind::Pack, leaving.iter().copied().collect()).await
    }

    async fn remove_files(&self, kind: FileKind, ids: Vec<Id>) -> Result<()> {
        for batch in ids.chunks(REMOVALS_AT_ONCE) {
            self.confirm_lock().await?;
            try_join_all(batch.iter().map(|id| self.backend.remove(kind, *id))).await?;
        }
        Ok(())
    }
}
