//! The extended attributes of a mount: stored ones, POSIX ACLs, and those for quotas.
//!
//! The kernel passes any name through. A name that would have no effect is refused, because tools
//! such as `cp -a` fall back to another call only after a refusal.

mod quotas;

use crate::attributes::errno;
use crate::owners::Owners;
use bytes::Bytes;
use nacre_client::fs::acl::{self, Acl};
use nacre_client::fs::layout::Scope;
use nacre_client::fs::{Errno as FsErrno, FileSystem as Files, subvolume};
use nacre_fuse::protocol::{Caller, Errno, SetXattr, XattrMode};
use nacre_fuse::{Answer, has_sys_admin};
use nacre_wire::errno::ENODATA;
use quotas::Virtual;

/// The namespaces that only store a value, as on ext4.
const STORED_NAMESPACES: [&[u8]; 3] = [b"user.", b"trusted.", b"security."];
const CAPABILITY: &[u8] = b"security.capability";

/// Whether programs may list, read and remove an attribute. Earlier releases stored any name, and
/// those outside `system.` stay readable.
fn is_visible(name: &[u8]) -> bool {
    !name.starts_with(b"system.") || acl::is_acl(name)
}

/// getxattr(2).
pub async fn get(files: &Files, ino: u64, name: &[u8]) -> Answer<Bytes> {
    match Virtual::named(files, name) {
        Some(which) => which.get(files, ino).await,
        None if matches!(name, b"ceph.snap.btime" | b"nacre.snap.btime") => {
            snapshot_time(files, ino).await
        }
        None if is_visible(name) => files.xattr(ino, name).await.map_err(errno),
        None => Err(Errno::OPNOTSUPP),
    }
}

/// When the snapshot of an inode was taken, in seconds since 1970.
async fn snapshot_time(files: &Files, ino: u64) -> Answer<Bytes> {
    let Scope::Snapshot(number) = Scope::split(ino).0 else { return Err(Errno::NODATA) };
    let tree = subvolume::tree(files.cluster(), files.id()).await.map_err(|_| Errno::IO)?;
    let ms = tree.snapshots.iter().find(|one| one.number == number).ok_or(Errno::STALE)?.created_ms;
    Ok(format!("{}.{:03}000000", ms / 1000, ms % 1000).into())
}

/// listxattr(2). It omits the attributes for quotas, so that copies do not carry them along.
pub async fn list(files: &Files, ino: u64) -> Answer<Vec<Bytes>> {
    let names = files.xattrs(ino).await.map_err(errno)?.into_iter().map(|(name, _)| name);
    Ok(names.filter(|name| is_visible(name) && Virtual::named(files, name).is_none()).collect())
}

/// setxattr(2).
pub(crate) async fn set(
    files: &Files,
    owners: &Owners,
    by: Caller,
    ino: u64,
    mut set: SetXattr,
) -> Answer<()> {
    if acl::is_acl(&set.name) {
        let inode = files.attributes(ino).await.map_err(errno)?;
        owners.check(&inode, by.pid)?;
        set.kill_sgid = set.kill_sgid || owners.lacks_group(&inode, inode.gid, by.pid);
    }
    store(files, ino, set, &|| has_sys_admin(by.pid)).await
}

/// Sets an attribute for a caller whose permissions are checked. A quota also needs `is_admin`.
pub async fn store(
    files: &Files,
    ino: u64,
    set: SetXattr,
    is_admin: &dyn Fn() -> bool,
) -> Answer<()> {
    if let Some(which) = Virtual::named(files, &set.name) {
        return which.set(files, is_admin, ino, &set.value, set.mode).await;
    }
    let flags = if acl::is_acl(&set.name) {
        if set.kill_sgid { acl::CLEAR_SETGID } else { 0 }
    } else {
        match (STORED_NAMESPACES.iter().find_map(|one| set.name.strip_prefix(*one)), set.mode) {
            (None, _) => return Err(Errno::OPNOTSUPP),
            (Some([]), _) => return Err(Errno::INVAL),
            (_, XattrMode::Either) => 0,
            (_, XattrMode::Create) => 1,
            (_, XattrMode::Replace) => 2,
        }
    };
    files.set_xattr(ino, &set.name, Some(set.value), flags).await.map_err(errno)
}

/// removexattr(2).
pub(crate) async fn remove(
    files: &Files,
    owners: &Owners,
    by: Caller,
    ino: u64,
    name: &Bytes,
) -> Answer<()> {
    if acl::is_acl(name) {
        owners.check(&files.attributes(ino).await.map_err(errno)?, by.pid)?;
    }
    delete(files, ino, name, &|| has_sys_admin(by.pid)).await
}

/// Like [`store`], and removes the attribute.
pub async fn delete(
    files: &Files,
    ino: u64,
    name: &Bytes,
    is_admin: &dyn Fn() -> bool,
) -> Answer<()> {
    if let Some(which) = Virtual::named(files, name) {
        return which.set(files, is_admin, ino, b"0", XattrMode::Replace).await;
    }
    if !is_visible(name) {
        return Err(Errno::OPNOTSUPP);
    }
    files.set_xattr(ino, name, None, 0).await.map_err(errno)
}

/// Removes a file's capabilities. Each write calls this, so it asks the cache first.
pub async fn drop_capability(files: &Files, ino: u64) -> Answer<()> {
    let removal = async {
        files.xattr(ino, CAPABILITY).await?;
        files.set_xattr(ino, &Bytes::from_static(CAPABILITY), None, 0).await
    };
    match removal.await {
        Ok(()) | Err(FsErrno(ENODATA)) => Ok(()),
        Err(other) => Err(errno(other)),
    }
}

/// Whether a file that is created in `dir` with `mode` gets the permissions of `found` from the
/// directory's default ACL.
pub(crate) async fn inherits(files: &Files, dir: u64, mode: u32, found: u32) -> bool {
    let default = files.xattr(dir, acl::DEFAULT).await.ok().and_then(|acl| Acl::decode(&acl));
    default.is_some_and(|acl| acl.inherited_permissions(mode) == found & 0o777)
}
