//! Path resolution, which the kernel does for a mount. See path_resolution(7).

use bytes::Bytes;
use nacre_client::fs::layout::{NAME_BYTES_MAX, ROOT, SYMLINK, TYPE_MASK, is_directory};
use nacre_client::fs::{Answer, Errno, FileSystem};
use nacre_wire::errno::{EEXIST, EINVAL, ENAMETOOLONG, ENOENT, ENOTDIR};
use nacre_wire::messages::FsInode;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

/// Linux's error number for too many symbolic links.
pub(crate) const ELOOP: u32 = 40;
/// Linux's limits.
const SYMLINKS_MAX: usize = 40;
const PATH_BYTES_MAX: usize = 4095;

/// Whether a symbolic link in the last component is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Last {
    Follow,
    Keep,
}

/// Where a path leads.
pub(super) struct Resolved {
    /// The directory and the name in it. `None` if the path ends in `.`, `..` or the root.
    entry: Option<(u64, Bytes)>,
    pub inode: Option<FsInode>,
    /// The path ends in a slash.
    pub must_be_directory: bool,
}

impl Resolved {
    pub fn existing(&self) -> Answer<&FsInode> {
        self.inode.as_ref().ok_or(Errno(ENOENT))
    }

    pub fn entry(&self) -> Answer<(u64, &Bytes)> {
        self.entry.as_ref().map(|(parent, name)| (*parent, name)).ok_or(Errno(EINVAL))
    }

    /// The entry, for creating a directory or something else there.
    pub fn vacant(&self, for_directory: bool) -> Answer<(u64, &Bytes)> {
        match self.inode {
            Some(_) => Err(Errno(EEXIST)),
            None if self.must_be_directory && !for_directory => Err(Errno(ENOENT)),
            None => self.entry(),
        }
    }
}

pub(super) fn is_symlink(inode: &FsInode) -> bool {
    inode.mode & TYPE_MASK == SYMLINK
}

/// The bytes of a valid path.
pub(super) fn checked(path: &Path) -> Answer<&[u8]> {
    match path.as_os_str().as_bytes() {
        [] => Err(Errno(ENOENT)),
        bytes if bytes.len() > PATH_BYTES_MAX => Err(Errno(ENAMETOOLONG)),
        bytes if bytes.contains(&0) => Err(Errno(EINVAL)),
        bytes => Ok(bytes),
    }
}

/// The components of a path, the last one first.
fn reversed(path: &[u8]) -> impl Iterator<Item = Bytes> {
    path.rsplit(|&byte| byte == b'/').filter(|name| !name.is_empty()).map(Bytes::copy_from_slice)
}

pub(super) async fn resolve(files: &FileSystem, path: &Path, last: Last) -> Answer<Resolved> {
    let path = checked(path)?;
    let mut rest: Vec<Bytes> = reversed(path).collect();
    let mut must_be_directory = path.ends_with(b"/");
    let (mut directories, mut symlinks) = (Vec::new(), 0);
    while let Some(name) = rest.pop() {
        match &name[..] {
            b"." => continue,
            b".." => {
                directories.pop();
                continue;
            }
            name if name.len() > NAME_BYTES_MAX => return Err(Errno(ENAMETOOLONG)),
            _ => {}
        }
        let parent = directories.last().copied().unwrap_or(ROOT);
        let is_last = rest.is_empty();
        match files.lookup_for_use(parent, &name).await? {
            Some(link) if is_symlink(&link) && (!is_last || last == Last::Follow) => {
                symlinks += 1;
                if symlinks > SYMLINKS_MAX {
                    return Err(Errno(ELOOP));
                }
                if link.target.starts_with(b"/") {
                    directories.clear();
                }
                must_be_directory |= is_last && link.target.ends_with(b"/");
                rest.extend(reversed(&link.target));
            }
            Some(inode) if !is_directory(&inode) && (!is_last || must_be_directory) => {
                return Err(Errno(ENOTDIR));
            }
            inode if is_last => {
                return Ok(Resolved { entry: Some((parent, name)), inode, must_be_directory });
            }
            inode => directories.push(inode.ok_or(Errno(ENOENT))?.ino),
        }
    }
    let directory = files.attributes(directories.last().copied().unwrap_or(ROOT)).await?;
    Ok(Resolved { entry: None, inode: Some(directory), must_be_directory })
}
