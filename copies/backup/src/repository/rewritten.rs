//! Backups that `restic repair snapshots` has rewritten.
//!
//! It encodes every tree again, without the fields that it does not know, and cuts missing blobs
//! out of their files. The manifest still names the old trees, which `restic prune` then deletes.

use super::{Missing, Repository};
use crate::Source;
use anyhow::{Context as _, Result, ensure};
use nacre_restic::{Id, Node};

/// The tree from which a source can be restored.
pub struct Resolved {
    pub tree: Id,
    /// It has all that was saved.
    pub is_exact: bool,
}

impl Repository {
    /// `saved` is the manifest's tree of the source, and `found` the snapshot's. If they differ,
    /// this marks `saved` as far as it exists.
    pub async fn resolve(&self, source: &Source, saved: Id, found: Option<Id>) -> Result<Resolved> {
        let marked = if found == Some(saved) { Ok(()) } else { self.mark_tree(saved).await };
        if !marked.as_ref().is_err_and(|error| error.is::<Missing>()) {
            return marked.map(|()| Resolved { tree: saved, is_exact: true });
        }
        let lost = || format!("`restic repair` has removed parts of {source}");
        let tree = found.with_context(lost)?;
        let is_exact = self.original_id(tree).await? == saved;
        // Only files have quotas, whose loss changes the ID too.
        ensure!(is_exact || matches!(source, Source::Tree { .. }), lost());
        Ok(Resolved { tree, is_exact })
    }

    /// The ID of a tree in Nacre's encoding.
    async fn original_id(&self, root: Id) -> Result<Id> {
        let mut open = vec![(self.load_tree(root).await?, 0)];
        let mut last = root;
        while let Some((nodes, next)) = open.last_mut() {
            if let Some(node) = nodes.get(*next) {
                *next += 1;
                if let Some(tree) = node.subtree {
                    open.push((self.load_tree(tree).await?, 0));
                }
                continue;
            }
            last = Id::of(&Node::encode_tree(std::mem::take(nodes))?);
            open.pop();
            if let Some((nodes, next)) = open.last_mut() {
                nodes[*next - 1].subtree = Some(last);
            }
        }
        Ok(last)
    }

    /// The trees that a snapshot has for these sources. Each directory above them is read once.
    pub async fn trees_of<'a>(
        &self,
        root: Id,
        sources: impl Iterator<Item = &'a Source>,
    ) -> Result<Vec<Option<Id>>> {
        let (mut trees, mut directory, mut nodes) = (Vec::new(), String::new(), Vec::new());
        for path in sources.map(Source::path) {
            let (parent, name) = path.rsplit_once('/').unwrap_or_default();
            if parent != directory {
                directory = parent.into();
                nodes = match self.find(root, parent).await?.and_then(|node| node.subtree) {
                    Some(tree) => self.load_tree(tree).await?,
                    None => Vec::new(),
                };
            }
            let position = nodes.binary_search_by(|node| node.name[..].cmp(name.as_bytes()));
            trees.push(position.ok().and_then(|position| nodes[position].subtree));
        }
        Ok(trees)
    }
}
