//! Applies the diff of two snapshots to a tree that equals the first, in four passes.
//!
//! 1. Every name that goes is detached. An inode that gets another name waits in staging.
//! 2. Files that keep their names and may gain more are linked there too.
//! 3. Every new name is attached, and files get their data and attributes.
//! 4. Directories get their attributes, now that their entries are final.
//!
//! After the first pass a directory is either in staging or has its final parent and name. So the
//! changes of one pass can be applied in any order, even if directories swap their places.

use super::inodes::{Copier, WINDOW, failed, mismatch, staged_name};
use super::mounts::Base;
use nacre_client::Result;
use nacre_client::fs::layout::{FILE_BYTES_MAX, ROOT, Scope, is_directory, is_file};
use nacre_client::fs::tree::{Change, ChangeKind};
use nacre_client::image::mirror::concurrently;
use nacre_wire::messages::FsInode;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// A larger diff is requested again for each pass.
const CACHED_BYTES_MAX: usize = 2 << 20;
const CACHED_DIRECTORIES_MAX: usize = 50_000;
/// The part of a file whose changed ranges are requested at once.
const SPAN_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, PartialEq)]
enum Pass {
    Detach,
    Link,
    Attach,
    Directories,
}

struct Applier<'a> {
    copier: &'a Copier<'a>,
    base: &'a Base,
    staging: u64,
    /// This site's numbers of directories, by the peer's.
    directories: RefCell<BTreeMap<u64, u64>>,
}

impl Copier<'_> {
    pub async fn apply(&self, base: &Base) -> Result<()> {
        let staging = self.begin().await?;
        let applier = Applier { copier: self, base, staging, directories: RefCell::default() };
        let mut cached: Option<Vec<Change>> = None;
        for pass in [Pass::Detach, Pass::Link, Pass::Attach, Pass::Directories] {
            match &cached {
                Some(all) => applier.apply_page(pass, all).await?,
                None => cached = applier.apply_diff(pass).await?,
            }
        }
        self.finish(staging).await
    }
}

impl Applier<'_> {
    /// Returns the whole diff, if it is small.
    async fn apply_diff(&self, pass: Pass) -> Result<Option<Vec<Change>>> {
        let Copier { source, transfer, .. } = self.copier;
        let mut diff = source.tree.diff(&self.base.theirs, &source.point);
        let (mut all, mut bytes) = (Vec::new(), 0);
        while let Some(page) = transfer.turn.remote(diff.next()).await? {
            self.apply_page(pass, &page).await?;
            let size = |it: &Change| size_of::<Change>() + prost::Message::encoded_len(it);
            bytes += page.iter().map(size).sum::<usize>();
            all.extend(page.into_iter().filter(|_| bytes <= CACHED_BYTES_MAX));
        }
        Ok((bytes <= CACHED_BYTES_MAX).then_some(all))
    }

    async fn apply_page(&self, pass: Pass, page: &[Change]) -> Result<()> {
        let inodes = page.chunk_by(|one, next| one.ino == next.ino);
        let inodes = inodes.filter(|names| names[0].ino != ROOT);
        concurrently(inodes, WINDOW, |names| self.apply_inode(pass, names)).await.map(drop)
    }

    async fn apply_inode(&self, pass: Pass, names: &[Change]) -> Result<()> {
        if pass == Pass::Link && names.len() > 1 {
            // This lifts the quotas above all its names, any of which could refuse a link.
            for change in names.iter().filter(|it| it.kind() == ChangeKind::Modified) {
                self.parent(change, pass).await?;
            }
        }
        let mut last = None;
        for change in names {
            match (pass, &change.after) {
                (Pass::Detach, _) => self.detach(change).await?,
                _ if change.kind() == ChangeKind::Removed => {}
                (Pass::Link, Some(after)) => self.stage_link(change, after).await?,
                (Pass::Attach, Some(after)) => {
                    last = Some((change, after, self.attach(change, after).await?));
                }
                (Pass::Directories, Some(after)) if is_directory(after) => {
                    let own = self.child(self.parent(change, pass).await?, change).await?;
                    self.lift_quota(own.ino).await?;
                    let xattrs = change.xattrs_changed || change.before.is_none();
                    self.copier.copy_attributes(after, own.ino, xattrs).await?;
                }
                _ => {}
            }
        }
        match last.filter(|(_, after, _)| !is_directory(after)) {
            Some((change, after, own)) => Box::pin(self.update(change, after, &own)).await,
            None => Ok(()),
        }
    }

    async fn child(&self, parent: u64, change: &Change) -> Result<FsInode> {
        self.copier.lookup(parent, &change.name()).await?.ok_or_else(mismatch)
    }

    async fn staged(&self, ino: u64) -> Result<Option<FsInode>> {
        self.copier.lookup(self.staging, &staged_name(ino)).await
    }

    /// The directory here that has, or gets, the name. The first pass follows the path in the base.
    async fn parent(&self, change: &Change, pass: Pass) -> Result<u64> {
        let (names, mut dir) = (change.path.split(|&byte| byte == b'/'), ROOT);
        for (&theirs, name) in change.ancestors.iter().rev().zip(names).skip(1) {
            let (known, name) =
                (self.directories.borrow().get(&theirs).copied(), name.to_vec().into());
            if let Some(own) = known {
                dir = own;
                continue;
            }
            let found = if pass == Pass::Detach {
                self.copier.lookup(Scope::Snapshot(self.base.own.number).join(dir), &name).await?
            } else if let Some(staged) = self.staged(theirs).await? {
                Some(staged)
            } else {
                self.copier.lookup(dir, &name).await?
            };
            dir = Scope::split(found.ok_or_else(mismatch)?.ino).1;
            if pass != Pass::Directories {
                self.lift_quota(dir).await?;
            }
            let mut cache = self.directories.borrow_mut();
            if cache.len() == CACHED_DIRECTORIES_MAX {
                cache.clear();
            }
            cache.insert(theirs, dir);
        }
        Ok(dir)
    }

    async fn lift_quota(&self, dir: u64) -> Result<()> {
        let usage = self.copier.to.usage(dir).await.map_err(failed)?;
        if (usage.max_bytes, usage.max_files) != (0, 0) {
            self.copier.plan_quota(dir, (usage.max_bytes, usage.max_files))?;
            self.copier.to.set_quota(dir, Some(0), Some(0)).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn detach(&self, change: &Change) -> Result<()> {
        let (to, staged) = (self.copier.to, staged_name(change.ino));
        match (&change.before, &change.after) {
            (None, Some(new)) if is_directory(new) => {
                self.copier.make(self.staging, &staged, new).await.map(drop)
            }
            (Some(old), after) if change.kind() == ChangeKind::Removed => {
                let parent = self.parent(change, Pass::Detach).await?;
                // A removed directory stays in staging until the end, as it may not be empty yet.
                if is_directory(old) || after.is_some() && self.staged(change.ino).await?.is_none()
                {
                    let moved =
                        to.rename((parent, &change.name()), (self.staging, &staged), 0).await;
                    return moved.map_err(failed);
                }
                to.remove(parent, &change.name(), false).await.map_err(failed)
            }
            _ => Ok(()),
        }
    }

    /// Returns the inode here.
    async fn attach(&self, change: &Change, after: &FsInode) -> Result<FsInode> {
        let (to, staged, name) = (self.copier.to, staged_name(change.ino), change.name());
        let parent = self.parent(change, Pass::Attach).await?;
        let own = match (change.kind(), &change.before) {
            (ChangeKind::Modified, _) => return self.child(parent, change).await,
            (_, None) if !is_directory(after) && after.nlink < 2 => {
                return self.copier.make(parent, &name, after).await;
            }
            (_, None) if !is_directory(after) => {
                self.copier.make(self.staging, &staged, after).await?
            }
            _ => self.staged(change.ino).await?.ok_or_else(mismatch)?,
        };
        if is_directory(after) {
            to.rename((self.staging, &staged), (parent, &name), 0).await.map_err(failed)?;
            return Ok(own);
        }
        to.link(own.ino, parent, &name).await.map_err(failed)
    }

    /// A file that only gains a name was not detached.
    async fn stage_link(&self, change: &Change, after: &FsInode) -> Result<()> {
        let may_gain =
            change.kind() == ChangeKind::Modified && !is_directory(after) && after.nlink > 1;
        if !may_gain {
            return Ok(());
        }
        let own = self.child(self.parent(change, Pass::Link).await?, change).await?;
        if self.staged(change.ino).await?.is_none() {
            self.copier
                .to
                .link(own.ino, self.staging, &staged_name(change.ino))
                .await
                .map_err(failed)?;
        }
        Ok(())
    }

    async fn update(&self, change: &Change, after: &FsInode, own: &FsInode) -> Result<()> {
        let Copier { source, transfer, .. } = self.copier;
        let write = async {
            for start in (0..after.size.min(FILE_BYTES_MAX)).step_by(SPAN_BYTES as usize) {
                let (from, span) = (&self.base.theirs, start..start + SPAN_BYTES);
                let ranges = source.tree.changed_ranges(from, &source.point, change, span);
                let copy = |range| self.copier.copy_range(change.ino, own, range);
                concurrently(transfer.turn.remote(ranges).await?, WINDOW, copy).await?;
            }
            Ok(())
        };
        if is_file(after) && (change.data_changed || own.size != after.size) {
            self.copier.rewrite(own.ino, after.size, write).await?;
        }
        self.copier.copy_attributes(after, own.ino, true).await
    }
}
