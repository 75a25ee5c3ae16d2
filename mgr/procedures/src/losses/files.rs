//! Finds the files of data objects, whose names are `INODE.GENERATION.NUMBER`. In a subvolume, they
//! are `FAMILY.INODE.GENERATION.NUMBER 0x1e SERIES`.

use super::{
    Group, Kind, Scope, Search, Subject, TIMEOUT, TRIALS_AT_ONCE, failing, placed, quoted,
};
use futures_util::{StreamExt as _, stream};
use nacre_admin::fs;
use nacre_admin::fs_clients::MdsCommand;
use nacre_admin::fs_inspect::{Activity, TOP_INODES_MAX};
use nacre_admin::osd_daemon::losses::Unreadable;
use nacre_client::OpError;
use nacre_client::fs::layout::{DATA_OBJECT_BYTES, namespace};
use nacre_client::fs::{Naming, Subvolumes, admin, subvolume};
use nacre_types::TAG_END;
use std::collections::{BTreeMap, BTreeSet};

/// The name without a subvolume's family and series.
fn plain(name: &str) -> Option<&str> {
    match name.split_once(TAG_END) {
        Some((tag, _)) => Some(tag.split_once('.')?.1),
        None => Some(name),
    }
}

/// The inode, and the object's number in it.
fn parse(name: &str) -> Option<(u64, u64)> {
    let numbers: Option<Vec<u64>> =
        plain(name)?.split('.').map(|it| u64::from_str_radix(it, 16).ok()).collect();
    let [ino, _, number] = numbers?[..] else { return None };
    Some((ino, number))
}

/// A file system or a subvolume.
struct Tree {
    id: u32,
    /// `FS` or `FS/SUBVOLUME`.
    name: String,
    /// The kind of backup source that it is.
    source: &'static str,
}

impl Search<'_> {
    async fn trees(&self) -> Result<Vec<Tree>, OpError> {
        let mut trees = Vec::new();
        let status = self.cluster.ask(&fs::Status { name: None }).await?;

        // The status also has the subvolumes that are open, as `FS/SUBVOLUME`.
        for one in status.filesystems.into_iter().filter(|it| !it.name.contains('/')) {
            for it in Subvolumes::new(self.cluster, &one.name).list().await? {
                let name = format!("{}/{}", one.name, it.name);
                trees.push(Tree { id: it.id, name, source: "subvolume" });
            }
            trees.push(Tree { id: one.id, name: one.name, source: "fs" });
        }

        trees.retain(|tree| !matches!(self.scope, Scope::Tree(wanted) if wanted != tree.id));
        Ok(trees)
    }

    /// The objects of the group that another tree reads as its own, because it is a clone.
    async fn inherited<'a>(
        &self,
        group: &'a Group,
        clone: u32,
    ) -> Result<Vec<&'a Unreadable>, OpError> {
        let naming = Naming::data(&subvolume::tree(self.cluster, clone).await?);
        if naming.ancestors().all(|it| it != group.pool.namespace()) {
            return Ok(Vec::new());
        }

        let pool = group.pool.with_namespace(&namespace(clone));
        let read = async |object: &Unreadable, offset: u64| {
            let name = plain(&object.name).unwrap_or_default();
            naming.object(&pool, name).read(offset, 1).await.map(drop)
        };
        failing(group.objects.iter().filter(|it| parse(&it.name).is_some()), read).await
    }

    async fn paths(&self, tree: u32, inodes: &[u64]) -> Result<BTreeMap<u64, String>, OpError> {
        let mut paths = BTreeMap::new();
        for inodes in inodes.chunks(TOP_INODES_MAX) {
            let command = MdsCommand::Top { inodes: inodes.into() };
            let named: Activity =
                admin::ask_within(self.cluster, tree, &command, 2 * TIMEOUT).await?;
            paths.extend(
                named.files.into_iter().filter_map(|(file, _)| Some((file.ino, file.path?))),
            );
        }
        Ok(paths)
    }

    pub(super) async fn name_files(&mut self, group: &mut Group) {
        let own = group.pool.namespace();
        let owner = own.trim_start_matches(char::is_alphabetic).parse().ok();
        let Some(owner) = owner.filter(|&id| namespace(id) == own) else { return };
        let trees = self.trees().await.unwrap_or_else(|error| {
            self.unknown.push(format!("the files of {}: {error}", group.path()));
            Vec::new()
        });

        // A clone that was flattened names no origin, and still inherits.
        let (this, lost) = (&*self, &*group);
        let others =
            trees.iter().filter(|it| it.id != owner && !matches!(this.scope, Scope::Pg(_)));
        let trials = stream::iter(others).map(async |it| (it, this.inherited(lost, it.id).await));
        for (clone, inherited) in trials.buffered(TRIALS_AT_ONCE).collect::<Vec<_>>().await {
            match inherited {
                Ok(objects) => self.note_files(clone, &objects, true).await,
                Err(error) => self.unknown.push(format!("the files of {}: {error}", clone.name)),
            }
        }

        if let Some(tree) = trees.iter().find(|tree| tree.id == owner) {
            let own = Vec::from_iter(group.objects.extract_if(.., |it| parse(&it.name).is_some()));
            self.note_files(tree, &Vec::from_iter(&own), false).await;
        }
    }

    async fn note_files(&mut self, tree: &Tree, objects: &[&Unreadable], are_inherited: bool) {
        let Tree { name, source, .. } = tree;
        let inodes = BTreeSet::from_iter(objects.iter().filter_map(|it| Some(parse(&it.name)?.0)));
        let paths = self.paths(tree.id, &Vec::from_iter(inodes)).await.unwrap_or_else(|error| {
            self.unknown.push(format!("the paths of the files in {name}: {error}"));
            BTreeMap::new()
        });

        for object in objects {
            let Some((ino, number)) = parse(&object.name) else { continue };
            let restore = paths.get(&ino).map(|path| {
                let path = path.trim_start_matches('/');
                let words = [format!("{source}:{name}"), path.into(), format!("{path}.restored")];
                let [source, path, to] = words.map(|it| quoted(&it));
                format!("nacre restore REPO {source} --path {path} --to {to}")
            });

            // A file without a path is deleted, or only in snapshots.
            let path = Some(paths.get(&ino).cloned().unwrap_or(format!("inode {ino}")));
            let (name, is_earlier) = (name.clone(), object.is_clone && !are_inherited);
            let subject =
                Subject { kind: Kind::File, name, path, is_earlier, ino: Some(ino), restore };
            self.note(subject, placed(object, number, DATA_OBJECT_BYTES), object.may_return);
        }
    }
}
