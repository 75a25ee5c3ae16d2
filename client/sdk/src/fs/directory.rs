//! Listing directories, and creating and removing whole trees.

use super::mount::{Mount, failure, new_node};
use super::path::{Last, checked, resolve};
use super::{FileSystem, Metadata};
use crate::Result;
use bytes::Bytes;
use nacre_client::fs::layout::{DIRECTORY, is_directory};
use nacre_client::fs::{Answer, Entry, Errno};
use nacre_wire::errno::{EEXIST, ENOENT, ENOTDIR, ESTALE};
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Names per request.
const PAGE_ENTRIES: u32 = 1000;
const DIRECTORY_MODE: u32 = DIRECTORY | 0o755;

/// The entries of a directory, in no particular order and without `.` and `..`.
#[derive(Clone, Debug)]
pub struct ReadDir {
    file_system: FileSystem,
    path: PathBuf,
    ino: u64,
    entries: VecDeque<Entry>,
    /// Where the next page starts. `None` after the last page.
    after: Option<u64>,
}

/// An entry of a directory.
#[derive(Clone, Debug)]
pub struct DirEntry {
    path: PathBuf,
    metadata: Metadata,
}

impl DirEntry {
    /// The name within the directory.
    pub fn file_name(&self) -> &OsStr {
        self.path.file_name().unwrap_or_default()
    }

    /// The path of the directory, joined with the name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The attributes when the entry was listed. A symbolic link is not followed. The size of a
    /// file that is being written may lag: [`FileSystem::metadata`] is current.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }
}

impl ReadDir {
    pub(super) fn new(file_system: FileSystem, path: PathBuf, ino: u64) -> ReadDir {
        ReadDir { file_system, path, ino, entries: VecDeque::new(), after: Some(0) }
    }

    /// The next entry, or `None` at the end. No entry is lost if this fails or is cancelled.
    pub async fn next_entry(&mut self) -> Result<Option<DirEntry>> {
        if self.entries.is_empty()
            && let Some(after) = self.after
        {
            let (ino, action) = (self.ino, format!("list {}", self.path.display()));
            let page = self.file_system.reactor.call(0, async move |mount| {
                let page = mount.files.list(ino, after, PAGE_ENTRIES).await;
                page.map_err(|errno| failure(&mount.files, &action, errno))
            });
            let (entries, more) = page.await?;
            self.after = entries.last().filter(|_| more).map(|entry| entry.position);
            self.entries = entries.into();
        }
        Ok(self.entries.pop_front().map(|entry| DirEntry {
            path: self.path.join(OsStr::from_bytes(&entry.name)),
            metadata: Metadata(entry.inode),
        }))
    }
}

pub(super) async fn create(mount: &Mount, path: &Path) -> Answer<()> {
    let found = resolve(&mount.files, path, Last::Keep).await?;
    let (parent, name) = found.vacant(true)?;
    mount.files.make(parent, name, new_node(DIRECTORY_MODE)).await.map(drop)
}

pub(super) async fn create_all(mount: &Mount, path: &Path) -> Answer<()> {
    checked(path)?;
    let mut prefix = PathBuf::new();
    let mut components = path.components().peekable();
    while let Some(component) = components.next() {
        prefix.push(component);
        match create(mount, &prefix).await {
            Err(Errno(EEXIST)) if components.peek().is_none() => {
                let found = resolve(&mount.files, &prefix, Last::Follow).await?;
                return found.inode.filter(is_directory).map(drop).ok_or(Errno(EEXIST));
            }
            Ok(()) | Err(Errno(EEXIST)) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}

/// Walks by inode number, so that a directory that is replaced by a link is not followed.
pub(super) async fn remove_all(mount: &Mount, path: &Path) -> Answer<()> {
    let files = &mount.files;
    let found = resolve(files, path, Last::Keep).await?;
    let (inode, (parent, name)) = (found.existing()?, found.entry()?);
    if super::path::is_symlink(inode) {
        return files.remove(parent, name, false).await;
    }
    if !is_directory(inode) {
        return Err(Errno(ENOTDIR));
    }
    // Another client may remove parts of the tree at the same time.
    let ignore_missing = |removed: Answer<()>| match removed {
        Err(Errno(ENOENT | ESTALE)) => Ok(()),
        other => other,
    };
    let mut stack: Vec<(u64, Bytes, u64)> = vec![(parent, name.clone(), inode.ino)];
    while let Some((parent, name, ino)) = stack.last().cloned() {
        let entries = match files.list(ino, 0, PAGE_ENTRIES).await {
            Err(Errno(ENOENT | ESTALE)) => Vec::new(),
            page => page?.0,
        };
        if entries.is_empty() {
            ignore_missing(files.remove(parent, &name, true).await)?;
            stack.pop();
        }
        for entry in entries {
            if is_directory(&entry.inode) {
                stack.push((ino, entry.name, entry.inode.ino));
            } else {
                ignore_missing(files.remove(ino, &entry.name, false).await)?;
            }
        }
    }
    Ok(())
}
