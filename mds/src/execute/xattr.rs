//! Extended attributes.

use super::{Done, acl, changed};
use crate::place::{Place, key};
use crate::view::{Step, Stop, View};
use nacre_client::fs::acl::is_acl;
use nacre_wire::errno::{EEXIST, EINVAL, ENODATA, ENOSPC, EOPNOTSUPP, ERANGE};
use nacre_wire::messages::FsXattr;

const NAME_BYTES_MAX: usize = 255;
/// Of one inode together, names included: all of them travel in one answer.
const BYTES_MAX: usize = 64 << 10;
const CREATE: u32 = 1;
const REPLACE: u32 = 2;

/// Whether a name is in the `system` namespace, whose attributes the file system has to enforce.
/// Only POSIX ACLs are supported, from level 2 on.
pub fn is_system(name: &[u8]) -> bool {
    name.starts_with(b"system.")
}

/// Answers all extended attributes of an inode, with their values. `system.*` attributes that an
/// older server stored are left out.
pub fn all(view: &mut View<'_>, ino: u64) -> Step<Done> {
    let inode = view.inode(ino)?;
    let mut xattrs = Vec::new();
    if inode.xattrs > 0 {
        xattrs = acl::all(view, &inode)?;
        for (name, value) in rows(view, ino)?.into_iter().filter(|(name, _)| !is_system(name)) {
            xattrs.push(FsXattr { ino, name, value: Some(value), flags: 0 });
        }
    }
    Ok(Done { xattrs, ..Done::seen([inode]) })
}

fn rows(view: &mut View<'_>, ino: u64) -> Step<Vec<(bytes::Bytes, bytes::Bytes)>> {
    let prefix = key::xattr(ino, &[]);
    let rows = view.rows(Place::of_inode(ino))?.range(prefix.clone()..);
    let own = rows.take_while(|(key, _)| key.starts_with(&prefix));
    Ok(own.map(|(key, value)| (key.slice(prefix.len()..), value.clone())).collect())
}

/// Sets an extended attribute under the flags of `setxattr`, or removes it if there is no value.
/// `ENOSPC` where those of the inode would pass 64 KiB together.
pub fn set(view: &mut View<'_>, set: &FsXattr) -> Step<Done> {
    if set.name.is_empty() || set.name.len() > NAME_BYTES_MAX {
        return Err(Stop::Errno(if set.name.is_empty() { EINVAL } else { ERANGE }));
    }
    if is_acl(&set.name) && view.generation().is_some() {
        return acl::set(view, set);
    }
    if set.value.is_some() && is_system(&set.name) {
        return Err(Stop::Errno(EOPNOTSUPP));
    }
    let mut inode = view.alone(set.ino)?;
    let old = rows(view, set.ino)?;
    let exists = old.iter().any(|(name, _)| *name == set.name);
    match &set.value {
        Some(_) if set.flags == CREATE && exists => return Err(Stop::Errno(EEXIST)),
        Some(_) if set.flags == REPLACE && !exists => return Err(Stop::Errno(ENODATA)),
        Some(_) if set.flags > REPLACE => return Err(Stop::Errno(EINVAL)),
        None if !exists => return Err(Stop::Errno(ENODATA)),
        Some(value) => {
            let others = old.iter().filter(|(name, _)| *name != set.name);
            let bytes: usize = others.map(|(name, value)| name.len() + value.len()).sum();
            if bytes + set.name.len() + value.len() > BYTES_MAX {
                return Err(Stop::Errno(ENOSPC));
            }
        }
        None => {}
    }
    let (place, key) = (Place::of_inode(set.ino), key::xattr(set.ino, &set.name));
    view.set(place, key, set.value.clone());
    let count = old.len() + usize::from(!exists) - usize::from(set.value.is_none());
    let acls = view.rows(place)?.range(key::acl(set.ino, false)..=key::acl(set.ino, true));
    inode.xattrs = (count + acls.count()) as u32;
    changed(view, &mut inode);
    view.set_inode(&inode);
    Ok(Done::seen([inode]).once())
}
