//! Restores a subvolume or files under a temporary name, and renames them once they are durable.

use super::write::{Writer, load_directory};
use super::{Budget, FILES, RECORD, Record, STAGING, list, mounted, os, shown};
use crate::restore::Exists;
use crate::session::Session;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use nacre_admin::subvolume::by_id;
use nacre_client::fs::layout::{DIRECTORY, ROOT, is_directory, is_live};
use nacre_client::fs::subvolume::NewSubvolume;
use nacre_client::fs::tree::Tree;
use nacre_client::fs::{FileSystem, NewNode, Subvolumes};
use nacre_client::if_found;
use nacre_restic::{Id, Node, Quota};
use std::time::Duration;

const PLACE: &str = "nacre restore";
const RENAME_NOREPLACE: u32 = 1;
/// What an earlier restore has left goes through the trash, in case that one has just finished.
const LEFTOVER_KEPT: Duration = Duration::from_secs(600);

fn staging_name(target: &[u8]) -> String {
    format!("{STAGING}{}", Id::of(target).short())
}

/// With `resumes`, a file system's root that has entries keeps them, and its attributes.
pub async fn restore(
    session: &Session,
    tree: Id,
    fs: &str,
    subvolume: Option<&str>,
    resumes: bool,
) -> Result<()> {
    let (cluster, repository) = (&session.cluster, &session.repository);
    let record: Record = repository.load_json(tree, RECORD).await?;
    let root = repository.node(tree, FILES).await?;
    let top = root.subtree.context("the backup has no files")?;
    let mut nodes = load_directory(session, top).await?;
    if let Some(name) = subvolume {
        return restore_subvolume(session, (fs, name), record, root, nodes).await;
    }
    let staging = Bytes::from(staging_name(b"/"));
    let work = async |files: &FileSystem| {
        let present = list(files, ROOT).await?;
        nodes.retain(|node| node.name != staging && present.iter().all(|it| it.name != node.name));
        if present.iter().any(|entry| entry.name != staging) {
            ensure!(resumes, Exists);
            session.note(format!(
                "fs:{fs} keeps its root and each existing entry in it as they are: restore what \
                 is missing below those with --path"
            ));
            return publish(session, files, (ROOT, None), &staging, nodes).await;
        }
        limit_snapshots(&Tree::find(cluster, fs, None).await?, &record).await?;
        publish(session, files, (ROOT, Some(&root)), &staging, nodes).await?;
        // The new entries have changed its times.
        Writer::new(session, files).describe(ROOT, &root).await
    };
    mounted(cluster, (fs, None), PLACE, work).await
}

async fn limit_snapshots(tree: &Tree, record: &Record) -> Result<()> {
    if record.mkdir_snapshots_max.is_some() {
        tree.limit_snapshots(record.mkdir_snapshots_max).await?;
    }
    Ok(())
}

async fn restore_subvolume(
    session: &Session,
    (fs, name): (&str, &str),
    record: Record,
    root: Node,
    nodes: Vec<Node>,
) -> Result<()> {
    let (cluster, prefix) = (&session.cluster, staging_name(name.as_bytes()));
    let all = Subvolumes::new(cluster, fs);
    for old in all.list().await?.iter().filter(|one| one.name.starts_with(&prefix)) {
        if let Err(error) = all.remove(&old.name, LEFTOVER_KEPT, false).await {
            session.note(format!("remove the unfinished subvolume {fs}/{}: {error}", old.name));
        }
    }
    ensure!(if_found(all.get(name).await)?.is_none(), Exists);
    let (uid, gid, mode) = (Some(root.uid), Some(root.gid), Some(root.unix_mode()? & 0o7777));
    let new = NewSubvolume { size: 0, uid, gid, mode, metadata: record.metadata.clone() };
    let created = all.create(&format!("{prefix}{:08x}", cluster.random() as u32), new).await?;
    let (id, tree) = (by_id(created.id), Tree::of_id(cluster, created.id));
    let files_max = root.nacre_quota.files;
    let fill = async |files: &FileSystem| {
        let writer = Writer::new(session, files);
        writer.fill(ROOT, nodes, Budget::ROOT).await?;
        writer.describe(ROOT, &Node { nacre_quota: Quota::default(), ..root }).await?;
        writer.set_quotas().await
    };
    let work = async {
        mounted(cluster, (fs, Some(&id)), PLACE, fill).await?;
        if let Err(error) = all.resize(&id, record.size).await {
            session.attempt(format!("the size of subvolume:{fs}/{name}"), Err::<(), _>(error));
        }
        if files_max > 0 {
            tree.limit_files(files_max).await?;
        }
        limit_snapshots(&tree, &record).await?;
        anyhow::Ok(tree.rename(name).await?)
    };
    let result = work.await;
    if result.is_err() {
        // If this fails too, the next restore removes it.
        let _ = all.remove(&created.name, Duration::ZERO, false).await;
    }
    result
}

/// Restores a file or a directory into a live tree, whose parent directory must exist.
pub async fn restore_path(
    session: &Session,
    place: (&str, Option<&str>),
    node: Node,
    path: &[u8],
) -> Result<()> {
    let mut names: Vec<Bytes> =
        path.split(|byte| *byte == b'/').map(Bytes::copy_from_slice).collect();
    names.retain(|name| !name.is_empty());
    ensure!(names.iter().all(|name| Node::is_valid_name(name)), "give a path without . and ..");
    let name = names.pop().context("give a path below the root")?;
    let control = Tree::find(&session.cluster, place.0, place.1).await?.control().await?;
    ensure!(!control.read_only, "it is a mirror's copy: promote it first, or use --output");
    let work = async |files: &FileSystem| {
        let mut parent = ROOT;
        for name in &names {
            let found = os(files.lookup(parent, name).await)?.filter(is_directory);
            let missing = || format!("there is no directory {}: restore or create it", shown(name));
            parent = found.with_context(missing)?.ino;
        }
        ensure!(is_live(parent), "snapshots are read-only: restore to a path outside .snap");
        ensure!(os(files.lookup(parent, &name).await)?.is_none(), Exists);
        if node.is_file() {
            return Box::pin(Writer::new(session, files).add_whole(parent, &name, &node)).await;
        }
        let (staging, node) = (staging_name(&name).into(), Node { name: name.to_vec(), ..node });
        publish(session, files, (parent, None), &staging, vec![node]).await
    };
    mounted(&session.cluster, place, PLACE, work).await
}

/// Creates the nodes in a private directory, and then moves them up to `parent`. That gets its
/// `attributes` first, so that they guard the entries, and no interruption leaves them out.
async fn publish(
    session: &Session,
    files: &FileSystem,
    (parent, attributes): (u64, Option<&Node>),
    staging: &Bytes,
    mut nodes: Vec<Node>,
) -> Result<()> {
    remove_staging(files, parent, staging).await?;
    let private = NewNode { mode: DIRECTORY | 0o700, ..NewNode::default() };
    let stage = os(files.make(parent, staging, private).await)?.ino;
    let mut moves = Vec::new();
    for (number, node) in nodes.iter_mut().enumerate() {
        let name = std::mem::replace(&mut node.name, number.to_string().into());
        moves.push((Bytes::from(number.to_string()), Bytes::from(name)));
    }
    let work = async {
        let writer = Writer::new(session, files);
        writer.drop_inherited_acls(stage).await?;
        writer.fill(stage, nodes, Budget::ROOT).await?;
        if let Some(attributes) = attributes {
            writer.describe(parent, attributes).await?;
        }
        writer.set_quotas().await?;
        os(files.sync_all().await)?;
        for (from, to) in &moves {
            let moved = files.rename((stage, from), (parent, to), RENAME_NOREPLACE).await;
            os(moved).with_context(|| shown(to))?;
        }
        anyhow::Ok(())
    };
    work.await.and(remove_staging(files, parent, staging).await)
}

async fn remove_staging(files: &FileSystem, parent: u64, staging: &Bytes) -> Result<()> {
    let Some(stage) = os(files.lookup(parent, staging).await)? else { return Ok(()) };
    ensure!((stage.uid, stage.mode & 0o777) == (0, 0o700), "remove what is {}", shown(staging));
    let mut waiting = vec![(parent, staging.clone(), stage.clone(), true)];
    for entry in list(files, stage.ino).await? {
        // After this rename, a restore that is still running cannot publish what is half removed.
        let name = Bytes::from(format!("old.{:x}", files.cluster().random()));
        os(files.rename((stage.ino, &entry.name), (stage.ino, &name), RENAME_NOREPLACE).await)?;
        waiting.push((stage.ino, name, entry.inode, false));
    }
    while let Some((parent, name, inode, is_emptied)) = waiting.pop() {
        if is_emptied || !is_directory(&inode) {
            os(files.remove(parent, &name, is_emptied).await)?;
            continue;
        }
        let ino = inode.ino;
        waiting.push((parent, name, inode, true));
        waiting
            .extend(list(files, ino).await?.into_iter().map(|it| (ino, it.name, it.inode, false)));
    }
    Ok(())
}
