//! Saves the files of a snapshot. With a base, it visits only the paths that their diff names.

use super::{Budget, FILES, FILES_AT_ONCE, boxed, list_page, os, shown};
use crate::repository::Chunks;
use crate::session::Session;
use anyhow::{Context as _, Result};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, stream};
use nacre_admin::subvolume::Snapshot;
use nacre_client::fs::FileSystem;
use nacre_client::fs::layout::{ROOT, Scope, is_directory, is_file};
use nacre_client::fs::tree::{Change, ChangeKind, Tree};
use nacre_restic::{Attribute, BlobKind, Id, Node, Quota, TreeEdit};
use nacre_wire::messages::FsInode;
use std::collections::{BTreeMap, BTreeSet};

/// A file up to this size is read whole, without a search for holes or changed ranges.
const SMALL_BYTES: u64 = 4 << 20;
/// Further large files that have changed are read whole, and further inodes are requested again.
const REMEMBERED_MAX: usize = 20_000;
const COMPARED_BYTES: u64 = 1 << 30;

/// Inodes by their stored numbers.
#[derive(Default)]
struct Changed {
    /// Those that have changed, and the directories above them, sorted.
    visited: Vec<u64>,
    /// Small files as they are now.
    small: BTreeMap<u64, FsInode>,
    /// Directories that have gained or lost a name.
    relisted: BTreeSet<u64>,
    rewritten: BTreeSet<u64>,
    large: BTreeMap<u64, Change>,
}

struct Reader<'a> {
    session: &'a Session,
    files: &'a FileSystem,
    tree: &'a Tree,
    point: &'a Snapshot,
    since: Option<&'a Snapshot>,
    changed: Changed,
}

/// A name to save. It has `inode` from a listing or the diff, and `old` if the base has it.
struct Child {
    name: Vec<u8>,
    ino: u64,
    inode: Option<FsInode>,
    old: Option<Box<Node>>,
}

async fn diff(session: &Session, tree: &Tree, from: &Snapshot, to: &Snapshot) -> Result<Changed> {
    let (mut changed, mut diff) = (Changed::default(), tree.diff(from, to));
    let mut visited = BTreeSet::<u64>::new();
    while let Some(page) = diff.next().await? {
        session.advance();
        for change in page {
            visited.extend(change.ancestors.iter().chain([&change.ino]));
            if !matches!(change.kind(), ChangeKind::Modified) {
                changed.relisted.insert(change.parent());
            }
            let small = change.after.as_ref().filter(|it| is_file(it) && it.size <= SMALL_BYTES);
            if let Some(file) = small.filter(|_| changed.small.len() < REMEMBERED_MAX) {
                let ino = Scope::Snapshot(to.number).join(change.ino);
                changed.small.insert(change.ino, FsInode { ino, ..file.clone() });
            }
            if change.data_changed {
                changed.rewritten.insert(change.ino);
                let is_large = change.after.as_ref().is_some_and(|inode| inode.size > SMALL_BYTES);
                if is_large && change.before.is_some() && changed.large.len() < REMEMBERED_MAX {
                    changed.large.insert(change.ino, change);
                }
            }
        }
    }
    Ok(Changed { visited: visited.into_iter().collect(), ..changed })
}

pub async fn root(
    session: &Session,
    files: &FileSystem,
    tree: &Tree,
    point: &Snapshot,
    base: Option<(&Snapshot, Id)>,
) -> Result<Node> {
    let (mut changed, mut since, mut old) = (Changed::default(), None, None);
    if let Some((snapshot, base)) = base {
        let whole_root = async {
            session.repository.mark_tree(base).await?;
            session.repository.node(base, FILES).await
        };
        match tokio::try_join!(diff(session, tree, snapshot, point), whole_root) {
            Ok((found, root)) => {
                (changed, since, old) = (found, Some(snapshot), Some(Box::new(root)))
            }
            Err(error) => session.note(format!("tree @{} is read in full: {error}", tree.id())),
        }
    }
    let reader = Reader { session, files, tree, point, since, changed };
    reader.node(Child { name: FILES.into(), ino: ROOT, inode: None, old }, b"", Budget::ROOT).await
}

impl Reader<'_> {
    async fn node(&self, child: Child, parent: &[u8], budget: Budget) -> Result<Node> {
        let path =
            if child.ino == ROOT { Vec::new() } else { [parent, b"/", &child.name[..]].concat() };
        self.read(child, &path, budget).await.with_context(|| shown(&path))
    }

    async fn read(&self, child: Child, path: &[u8], budget: Budget) -> Result<Node> {
        self.session.advance();
        let scoped = Scope::Snapshot(self.point.number).join(child.ino);
        let inode = match child.inode {
            Some(inode) => inode,
            None => os(boxed(|| self.files.attributes(scoped)).await)?,
        };
        let (mut node, old) =
            (boxed(|| self.describe(&child.name, &inode)).await?, child.old.as_deref());
        if is_directory(&inode) {
            let usage = os(boxed(|| self.files.usage(scoped)).await)?;
            node.nacre_quota = Quota { bytes: usage.max_bytes, files: usage.max_files };
            let subtree =
                self.directory(child.ino, old.and_then(|old| old.subtree), path.to_vec(), budget);
            node.subtree = Some(subtree.await?);
        } else if is_file(&inode) {
            node.size = inode.size;
            node.content = boxed(|| self.content(&inode, old)).await?;
        }
        Ok(node)
    }

    async fn describe(&self, name: &[u8], inode: &FsInode) -> Result<Node> {
        let FsInode { mtime, atime, ctime, uid, gid, .. } = *inode;
        let mut node = Node { mtime, atime, ctime, uid, gid, ..Node::new(name, inode.mode) };
        (node.device_id, node.inode) = (self.tree.id().into(), Scope::split(inode.ino).1);
        (node.links, node.device) = (inode.nlink.into(), inode.rdev.into());
        node.set_target(&inode.target);
        if inode.xattrs > 0 {
            let all = os(self.files.xattrs(inode.ino).await)?;
            node.extended_attributes
                .extend(all.iter().map(|(key, value)| Attribute::new(key, value)));
        }
        Ok(node)
    }

    fn directory(
        &self,
        ino: u64,
        old: Option<Id>,
        path: Vec<u8>,
        budget: Budget,
    ) -> LocalBoxFuture<'_, Result<Id>> {
        Box::pin(async move {
            let repository = &self.session.repository;
            let nodes = match old {
                Some(tree) if !self.changed.relisted.contains(&ino) => {
                    return self.edit(tree, &path, budget).await;
                }
                Some(tree) => boxed(|| repository.load_tree(tree)).await?,
                None => Vec::new(),
            };
            let nodes = self.relist(ino, nodes, &path, budget).await?;
            boxed(|| repository.save_tree(nodes)).await
        })
    }

    /// Saves a directory that still has the same names.
    async fn edit(&self, old: Id, path: &[u8], budget: Budget) -> Result<Id> {
        let (repository, mut nodes) = (&self.session.repository, Vec::new());
        let json = boxed(|| repository.load(BlobKind::Tree, old)).await?;
        let (edit, changed) = TreeEdit::begin(json, &self.changed.visited)?;
        let child = |old: Node| Child {
            name: old.name.clone(),
            ino: old.inode,
            inode: self.changed.small.get(&old.inode).filter(|file| file.xattrs == 0).cloned(),
            old: Some(old.into()),
        };
        let children = changed.into_iter().map(child).collect();
        self.save_children(children, path, budget, &mut nodes).await?;
        let json = edit.finish(&nodes)?;
        boxed(|| repository.save(BlobKind::Tree, json.into())).await
    }

    async fn save_children(
        &self,
        mut others: Vec<Child>,
        path: &[u8],
        budget: Budget,
        nodes: &mut Vec<Node>,
    ) -> Result<()> {
        let folders = Vec::from_iter(others.extract_if(.., |child| {
            child.inode.as_ref().is_some_and(is_directory)
                || child.old.as_ref().is_some_and(|old| old.subtree.is_some())
        }));
        let inner = budget.divide(folders.len())?;
        for (group, width) in [(others, FILES_AT_ONCE), (folders, budget.width)] {
            let saving = stream::iter(group).map(|child| Box::pin(self.node(child, path, inner)));
            let mut saving = saving.buffer_unordered(width);
            while let Some(node) = saving.next().await {
                nodes.extend(self.session.skip_on_error(node)?);
            }
        }
        Ok(())
    }

    /// Saves each page of the listing while the mount still caches its inodes.
    async fn relist(
        &self,
        ino: u64,
        old: Vec<Node>,
        path: &[u8],
        budget: Budget,
    ) -> Result<Vec<Node>> {
        let mut known = BTreeMap::from_iter(old.into_iter().map(|it| (it.inode, Box::new(it))));
        let directory = Scope::Snapshot(self.point.number).join(ino);
        let (mut nodes, mut position) = (Vec::new(), Some(0));
        while let Some(after) = position {
            let (page, next) = boxed(|| list_page(self.files, directory, after)).await?;
            let mut children = Vec::new();
            for entry in page {
                let (name, ino) = (entry.name.to_vec(), Scope::split(entry.inode.ino).1);
                match known.remove(&ino) {
                    Some(old) if self.changed.visited.binary_search(&ino).is_err() => {
                        nodes.push(Node { name, ..*old })
                    }
                    old => children.push(Child { name, ino, inode: Some(entry.inode), old }),
                }
            }
            self.save_children(children, path, budget, &mut nodes).await?;
            position = next;
        }
        Ok(nodes)
    }

    async fn content(&self, inode: &FsInode, old: Option<&Node>) -> Result<Vec<Id>> {
        let (ino, size) = (Scope::split(inode.ino).1, inode.size);
        if let Some(old) =
            old.filter(|old| old.size == size && !self.changed.rewritten.contains(&ino))
        {
            return Ok(old.content.clone());
        }
        let change = self.since.zip(self.changed.large.get(&ino));
        let old = old.filter(|old| change.is_some() && Chunks::fit(size, old));
        let (mut chunks, known) =
            (Chunks::new(size, old)?, old.map_or(0, |old| old.size.min(size)));
        if let Some((since, change)) = change {
            for start in (0..known).step_by(COMPARED_BYTES as usize) {
                let within = start..known.min(start + COMPARED_BYTES);
                let ranges = self.tree.changed_ranges(since, self.point, change, within).await?;
                ranges.into_iter().for_each(|range| chunks.mark_changed(range));
            }
        }
        self.mark_data(inode, known, &mut chunks).await?;
        let read = async |offset, length| os(self.files.read_snapshot(inode, offset, length).await);
        self.session.repository.save_chunks(chunks, &self.session.pacer, read).await
    }

    /// Marks all but the larger holes from `offset` on.
    async fn mark_data(&self, inode: &FsInode, mut offset: u64, chunks: &mut Chunks) -> Result<()> {
        while inode.size.saturating_sub(offset) > SMALL_BYTES {
            let Some(start) = os(self.files.seek_data(inode.ino, offset).await)? else {
                return Ok(());
            };
            offset = start + SMALL_BYTES;
            chunks.mark_changed(start..offset);
            self.session.advance();
        }
        chunks.mark_changed(offset..inode.size);
        Ok(())
    }
}
