//! The model's changes and trees as calls on a mount.

use super::choose::WINDOWS;
use crate::checkers::subvolumes::acl::Acl;
use crate::checkers::subvolumes::{Change, Node, Tree, WORD_BYTES};
use bytes::Bytes;
use futures_util::future::try_join_all;
use nacre_client::fs::layout::{SNAP_DIR_NAME, is_live};
use nacre_client::fs::{Answer, Changes, Entry, Errno, FileSystem, NewNode, acl};
use nacre_wire::errno::{EINVAL, ENOENT};
use std::collections::BTreeMap;

const RENAME_EXCHANGE: u32 = 2;
/// The bits of an inode number that are the same in a snapshot.
const INO_MASK: u64 = (1 << 40) - 1;

/// Makes a change, and returns the inode that it created or 0. Data may stay buffered.
pub async fn apply(files: &FileSystem, change: Change) -> Answer<u64> {
    let done = match change {
        Change::Create { name: (dir, name), mode } => {
            let node = NewNode { mode, ..NewNode::default() };
            return Ok(files.make(dir, &name.into(), node).await?.ino);
        }
        Change::Link { ino, name } => files.link(ino, name.0, &name.1.into()).await.map(drop),
        Change::Remove { name, is_directory } => {
            files.remove(name.0, &name.1.into(), is_directory).await
        }
        Change::Rename { from, to, exchange } => {
            let flags = if exchange { RENAME_EXCHANGE } else { 0 };
            files.rename((from.0, &from.1.into()), (to.0, &to.1.into()), flags).await
        }
        Change::Write { ino, offset, word } => {
            let data = word.to_le_bytes();
            while_open(files, ino, files.write(ino, offset, &data, false)).await.map(drop)
        }
        Change::Punch { ino, offset, length } => {
            while_open(files, ino, files.zero(ino, offset, length)).await
        }
        Change::Truncate { ino, size } => {
            while_open(files, ino, files.truncate(ino, size)).await.map(drop)
        }
        Change::Chmod { ino, mode } => {
            files.change(ino, Changes { mode: Some(mode), ..Changes::default() }).await.map(drop)
        }
        Change::SetAcl { ino, is_default, acl } => {
            let name = Bytes::from_static(if is_default { acl::DEFAULT } else { acl::ACCESS });
            files.set_xattr(ino, &name, acl.map(Acl::encode), 0).await
        }
        Change::SetQuota { ino, quota: [bytes, entries] } => {
            files.set_quota(ino, Some(bytes), Some(entries)).await
        }
    };
    done.map(|()| 0)
}

/// Keeps a file open during a call.
pub async fn while_open<T>(
    files: &FileSystem,
    ino: u64,
    call: impl Future<Output = Answer<T>>,
) -> Answer<T> {
    files.open_node(ino).await?;
    let result = call.await;
    files.release(ino);
    result
}

/// The inode of a name that must exist.
pub async fn find(files: &FileSystem, dir: u64, name: impl Into<Bytes>) -> Answer<u64> {
    Ok(files.lookup(dir, &name.into()).await?.ok_or(Errno(ENOENT))?.ino)
}

/// The inode of a directory's `.snap`.
pub async fn snap_dir(files: &FileSystem, dir: u64) -> Answer<u64> {
    find(files, dir, SNAP_DIR_NAME).await
}

/// All names of a directory.
pub async fn list(files: &FileSystem, dir: u64) -> Answer<BTreeMap<String, u64>> {
    let (mut names, mut after) = (BTreeMap::new(), 0);
    loop {
        let (entries, has_more) = files.list(dir, after, 100).await?;
        for Entry { name, position, inode } in entries {
            names.insert(String::from_utf8_lossy(&name).into_owned(), inode.ino);
            after = position;
        }
        if !has_more {
            return Ok(names);
        }
    }
}

/// Reads a live directory, or one in a snapshot without its quotas.
pub async fn read_tree(files: &FileSystem, root: u64) -> Answer<Tree> {
    let mut tree = Tree { root: root & INO_MASK, nodes: BTreeMap::new() };
    let mut level = vec![root];
    while !level.is_empty() {
        let nodes = try_join_all(level.iter().map(|&ino| read_node(files, ino))).await?;
        for (ino, mut node) in std::mem::take(&mut level).into_iter().zip(nodes) {
            level.extend(node.entries.values());
            node.entries.values_mut().for_each(|child| *child &= INO_MASK);
            tree.nodes.insert(ino & INO_MASK, node);
        }
        level.retain(|ino| !tree.nodes.contains_key(&(ino & INO_MASK)));
    }
    Ok(tree)
}

async fn read_node(files: &FileSystem, ino: u64) -> Answer<Node> {
    let inode = files.attributes(ino).await?;
    let mut node = Node { mode: inode.mode, ..Node::default() };
    for (name, value) in files.xattrs(ino).await? {
        let slot = if name == acl::DEFAULT { &mut node.default_acl } else { &mut node.acl };
        *slot = Some(Acl::decode(&value).ok_or(Errno(EINVAL))?);
    }
    if node.is_directory() {
        node.entries = list(files, ino).await?;
        if is_live(ino) {
            let usage = files.usage(ino).await?;
            node.quota = [usage.max_bytes, usage.max_files];
        }
        return Ok(node);
    }
    node.size = inode.size;
    for window in WINDOWS {
        let read = files.read(ino, window.start, window.end - window.start);
        let data = while_open(files, ino, read).await?;
        let words = data.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        node.words.extend(window.step_by(WORD_BYTES as usize).zip(words).filter(|at| at.1 != 0));
    }
    Ok(node)
}
