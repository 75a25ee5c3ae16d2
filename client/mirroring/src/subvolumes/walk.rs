//! The first copy of a subvolume. Repeated for the same point, it skips the files that are done.

use super::inodes::{Copier, PAGE_ENTRIES, WINDOW, failed, staged_name};
use nacre_client::fs::Entry;
use nacre_client::fs::layout::{ROOT, is_directory, is_file};
use nacre_client::image::mirror::concurrently;
use nacre_client::{ErrorCode, OpError, Result};
use nacre_wire::messages::FsInode;

const DIRECTORIES_AT_ONCE: usize = 32;
/// The walk is depth-first, so only a tree that is both very deep and very wide reaches this.
const PENDING_MAX: usize = 250_000;

/// A directory whose entries are copied up to a position.
struct Pending {
    source: FsInode,
    own: u64,
    after: u64,
}

impl Copier<'_> {
    pub async fn walk(&self) -> Result<()> {
        let staging = self.begin().await?;
        let source = self.remote(self.from.attributes(self.at_point(ROOT))).await?;
        let mut stack = vec![Pending { source, own: ROOT, after: 0 }];
        while !stack.is_empty() {
            let dirs = stack.split_off(stack.len().saturating_sub(DIRECTORIES_AT_ONCE));
            stack.extend(self.copy_pages(staging, dirs).await?);
            if stack.len() > PENDING_MAX {
                return Err(OpError::new(
                    ErrorCode::TooLarge,
                    "the tree is too deep to be mirrored",
                ));
            }
        }
        self.finish(staging).await
    }

    /// Copies one page of each directory. Returns those with more, and then the new directories.
    async fn copy_pages(&self, staging: u64, dirs: Vec<Pending>) -> Result<Vec<Pending>> {
        let list =
            |dir: &Pending| self.remote(self.from.list(dir.source.ino, dir.after, PAGE_ENTRIES));
        let pages = concurrently(&dirs, WINDOW, list).await?;
        if pages.iter().any(|page| page.0.len() > PENDING_MAX / DIRECTORIES_AT_ONCE) {
            return Err(OpError::new(
                ErrorCode::TooLarge,
                "the peer lists more than was requested",
            ));
        }
        let entries =
            dirs.iter().zip(&pages).flat_map(|(dir, page)| page.0.iter().map(|it| (dir.own, it)));
        let below =
            concurrently(entries, WINDOW, |(dir, entry)| self.copy_entry(staging, dir, entry));
        let below = below.await?;
        let go_on = async |(dir, (entries, has_more)): (Pending, (Vec<Entry>, bool))| match entries
            .last()
        {
            last if has_more => {
                Ok(Some(Pending { after: last.map_or(dir.after, |it| it.position), ..dir }))
            }
            _ => self.copy_attributes(&dir.source, dir.own, true).await.map(|()| None),
        };
        let rest = concurrently(dirs.into_iter().zip(pages), WINDOW, go_on).await?;
        Ok(rest.into_iter().chain(below).flatten().collect())
    }

    async fn copy_entry(&self, staging: u64, dir: u64, entry: &Entry) -> Result<Option<Pending>> {
        let (name, source) = (&entry.name, &entry.inode);
        let own = if is_directory(source) || source.nlink < 2 {
            self.make(dir, name, source).await?
        } else if let Some(own) = self.lookup(dir, name).await? {
            own
        } else {
            let own = self.make(staging, &staged_name(source.ino), source).await?;
            self.to.link(own.ino, dir, name).await.map_err(failed)?
        };
        if is_directory(source) {
            return Ok(Some(Pending { source: source.clone(), own: own.ino, after: 0 }));
        }
        let is_done = source.size == 0 || (own.size, own.mtime) == (source.size, source.mtime);
        if is_file(source) && !is_done {
            let write = self.copy_range(source.ino, &own, 0..source.size);
            self.rewrite(own.ino, source.size, write).await?;
        }
        self.copy_attributes(source, own.ino, true).await.map(|()| None)
    }
}
