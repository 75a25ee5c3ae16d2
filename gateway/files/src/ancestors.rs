//! The snapshots of the directories above one, which its `.snap` shows as `_NAME_INODE`.
//!
//! Such an entry bypasses the directories between the two. So that it gives no new access, each of
//! them must have let the caller pass, or must still let the same users pass as it did then.

use bytes::Bytes;
use nacre_client::fs::layout::{NAME_BYTES_MAX, ROOT, Scope};
use nacre_client::fs::{Answer, Entry, Errno, FileSystem as Files, acl};
use nacre_fuse::acts_as_owner;
use nacre_wire::errno::{EACCES, EIO, ENOENT, ESTALE};
use nacre_wire::messages::FsInode;

const DEPTH_MAX: usize = 8192;
const SEARCH: u32 = 0o111;
/// Jobs replace these snapshots all the time.
const HIDDEN_PREFIXES: [&[u8]; 2] = [b".backup.", b".mirror."];

/// A directory and those above it, up to `top`. Empty if it is gone, or is not below `top`.
async fn chain(files: &Files, mut ino: u64, top: u64) -> Answer<Vec<FsInode>> {
    let mut all = Vec::new();
    while all.len() < DEPTH_MAX {
        let dir = match files.attributes(ino).await {
            Ok(dir) if dir.nlink > 0 => dir,
            Ok(_) | Err(Errno(ESTALE | ENOENT)) => break,
            Err(other) => return Err(other),
        };
        let parent = dir.parent;
        all.push(dir);
        if ino == top {
            return Ok(all);
        }
        if std::mem::replace(&mut ino, parent) == parent {
            break;
        }
    }
    Ok(Vec::new())
}

/// The chain of `dir` in the snapshot whose directory is `top`.
async fn chain_then(files: &Files, dir: u64, top: u64) -> Answer<Vec<FsInode>> {
    chain(files, Scope::split(top).0.join(dir), top).await
}

fn inherited_name(name: &[u8], above: u64) -> Option<Bytes> {
    let shown = [b"_", name, format!("_{above}").as_bytes()].concat();
    let is_hidden = HIDDEN_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    (shown.len() <= NAME_BYTES_MAX && !is_hidden).then(|| shown.into())
}

/// Adds the inherited entries to the complete listing of a `.snap`. Other directories have none.
pub async fn extend(files: &Files, snap_dir: u64, entries: &mut Vec<Entry>) -> Answer<()> {
    let (Scope::SnapDir, dir) = Scope::split(snap_dir) else { return Ok(()) };
    for above in chain(files, dir, ROOT).await?.iter().skip(1) {
        for top in files.list(Scope::SnapDir.join(above.ino), 0, u32::MAX).await?.0 {
            if let Some(name) = inherited_name(&top.name, above.ino)
                && entries.iter().all(|own| own.name != name)
            {
                let then = match chain_then(files, dir, top.inode.ino).await {
                    // A damaged snapshot fails its own lookup, and must not hide the others.
                    Err(Errno(EIO)) => Some(top.inode),
                    then => then?.into_iter().next(),
                };
                entries.extend(then.map(|inode| Entry { name, inode, position: top.position }));
            }
        }
    }
    entries.sort_by_key(|entry| entry.position);
    Ok(())
}

/// One inherited entry of a `.snap`, for the thread `pid`.
pub async fn lookup(
    files: &Files,
    snap_dir: u64,
    name: &Bytes,
    pid: u32,
) -> Answer<Option<FsInode>> {
    let (Scope::SnapDir, dir) = Scope::split(snap_dir) else { return Ok(None) };
    let parts = str::from_utf8(name).ok().and_then(|name| name.strip_prefix('_')?.rsplit_once('_'));
    let Some(own) = parts.map(|(own, _)| name.slice_ref(own.as_bytes())) else { return Ok(None) };
    let now = chain(files, dir, ROOT).await?;
    let is_meant = |above: &&FsInode| inherited_name(&own, above.ino).as_ref() == Some(name);
    let Some(above) = now.iter().skip(1).find(is_meant) else { return Ok(None) };
    let Some(top) = files.lookup(Scope::SnapDir.join(above.ino), &own).await? else {
        return Ok(None);
    };
    let then = chain_then(files, dir, top.ino).await?;
    for bypassed in then.iter().skip(1) {
        if !lets_pass(files, bypassed, &now, pid).await? {
            return Err(Errno(EACCES));
        }
    }
    Ok(then.into_iter().next())
}

async fn access_acl(files: &Files, dir: &FsInode) -> Answer<Option<(Bytes, Bytes)>> {
    Ok(files.xattrs(dir.ino).await?.into_iter().find(|(name, _)| name == acl::ACCESS))
}

/// Groups and ACLs count only where nothing has changed, so that only the kernel evaluates them.
async fn lets_pass(files: &Files, then: &FsInode, now: &[FsInode], pid: u32) -> Answer<bool> {
    let acl = access_acl(files, then).await?;
    if then.mode & SEARCH == SEARCH && acl.is_none() || acts_as_owner(pid, then.uid) == Some(true) {
        return Ok(true);
    }
    let rights = |dir: &FsInode| (Scope::split(dir.ino).1, dir.uid, dir.gid, dir.mode & SEARCH);
    match now.iter().find(|dir| rights(dir) == rights(then)) {
        Some(same) => Ok(access_acl(files, same).await? == acl),
        None => Ok(false),
    }
}
