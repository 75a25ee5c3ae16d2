//! Storing and inheriting POSIX ACLs.
//!
//! The mode is the authority for the owner, mask and other entries of an access ACL. They are
//! filled in when the ACL is read, so `chmod` does not have to rewrite it.

use super::{Done, changed};
use crate::place::{Place, key};
use crate::record::{SET_GROUP_ID, SYMLINK, TYPE_MASK, is_directory};
use crate::view::{Step, Stop, View};
use bytes::Bytes;
use nacre_client::fs::acl::{ACCESS, Acl, BYTES_MAX, CLEAR_SETGID, DEFAULT, ENFORCED};
use nacre_types::mutant;
use nacre_wire::errno::{EACCES, EINVAL, EIO, ENOSPC, EOPNOTSUPP};
use nacre_wire::messages::{FsInode, FsXattr};

const RWX: u32 = 0o777;

fn stored(view: &mut View<'_>, ino: u64, is_default: bool) -> Step<Option<Acl>> {
    let row = view.row(Place::of_inode(ino), &key::acl(ino, is_default))?;
    row.map(|row| Acl::decode(&row).ok_or(Stop::Errno(EIO))).transpose()
}

/// Sets or removes a row that counts among the inode's extended attributes.
fn store(view: &mut View<'_>, inode: &mut FsInode, key: Bytes, acl: Option<&Acl>) -> Step<()> {
    let place = Place::of_inode(inode.ino);
    let existed = view.row(place, &key)?.is_some();
    inode.xattrs = inode.xattrs.saturating_sub(existed.into()) + u32::from(acl.is_some());
    view.update(place, key, acl.map(Acl::encode))
}

/// The ACLs of an inode, as extended attributes.
pub fn all(view: &mut View<'_>, inode: &FsInode) -> Step<Vec<FsXattr>> {
    let ino = inode.ino;
    let access = stored(view, ino, false)?.map(|acl| (ACCESS, acl.with_mode(inode.mode)));
    let default = stored(view, ino, true)?.map(|acl| (DEFAULT, acl));
    let xattr = |(name, acl): (&'static [u8], Acl)| FsXattr {
        ino,
        name: name.into(),
        value: Some(acl.encode()),
        flags: ENFORCED,
    };
    Ok(access.into_iter().chain(default).map(xattr).collect())
}

/// Applies the default ACL of `dir` to a new inode, in place of the umask.
pub fn inherit(
    view: &mut View<'_>,
    dir: &FsInode,
    inode: &mut FsInode,
    creation_mode: u32,
) -> Step<()> {
    if dir.xattrs == 0 || inode.mode & TYPE_MASK == SYMLINK || mutant!(DefaultAclIgnored) {
        return Ok(());
    }
    let Some(default) = stored(view, dir.ino, true)? else { return Ok(()) };
    inode.mode = inode.mode & !RWX | default.inherited_permissions(creation_mode);
    if default.is_extended() {
        store(view, inode, key::acl(inode.ino, false), Some(&default))?;
    }
    if is_directory(inode) {
        store(view, inode, key::acl(inode.ino, true), Some(&default))?;
    }
    Ok(())
}

/// Sets or removes an ACL. An access ACL sets the mode, and is stored only if it says more.
pub fn set(view: &mut View<'_>, set: &FsXattr) -> Step<Done> {
    let is_default = set.name == DEFAULT;
    let acl = match &set.value {
        Some(value) if value.len() > BYTES_MAX => return Err(Stop::Errno(ENOSPC)),
        Some(value) => Some(Acl::decode(value).ok_or(Stop::Errno(EINVAL))?),
        None => None,
    };
    let kept = acl.as_ref().filter(|acl| is_default || acl.is_extended());
    let before = view.alone(set.ino)?;
    if before.mode & TYPE_MASK == SYMLINK {
        return Err(Stop::Errno(EOPNOTSUPP));
    }
    if kept.is_some() {
        if is_default && !is_directory(&before) {
            return Err(Stop::Errno(EACCES));
        }
        if view.is_full {
            return Err(Stop::Errno(ENOSPC));
        }
        if !view.accounting.excludes_old_clients {
            return Err(Stop::Level(EOPNOTSUPP));
        }
    }
    let mut inode = before.clone();
    if let Some(acl) = acl.as_ref().filter(|_| !is_default) {
        let cleared = if set.flags & CLEAR_SETGID == 0 { RWX } else { RWX | SET_GROUP_ID };
        inode.mode = inode.mode & !cleared | acl.permissions();
    }
    store(view, &mut inode, key::acl(set.ino, is_default), kept)?;
    // What an earlier release stored under this name has never had an effect.
    store(view, &mut inode, key::xattr(set.ino, &set.name), None)?;
    if kept.is_some() || inode != before {
        changed(view, &mut inode);
    }
    view.set_inode(&inode);
    // `cp -a` sets each mode this way, which must be as fast as `chmod`.
    Ok(Done::seen([inode]).redoable_if(kept.is_none()))
}
