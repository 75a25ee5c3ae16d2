//! Resolves paths and inode numbers. No `..`, symlink or number leads out of the mount's root.

use super::errno::{Errno, Outcome, require};
use super::mount::{Call, Mount};
use super::permissions::SEARCH;
use crate::pointers::Text;
use bytes::Bytes;
use libc::{AT_FDCWD, EINVAL, ENOENT, ENOTDIR, ESTALE};
use nacre_client::fs::layout::{ROOT, SYMLINK, Scope, TYPE_MASK, is_directory, is_live};
use nacre_wire::messages::FsInode;
use std::collections::HashMap;
use std::rc::Rc;

/// As on Linux. More give `ELOOP`.
const SYMLINKS_MAX: usize = 40;
/// An inode that is deeper than this counts as outside the root.
pub const DEPTH_MAX: usize = 4096;
/// With more files and directories in [`Parents`], all are forgotten and requested again.
const PARENTS_MAX: usize = 1 << 18;
/// Any other flag gives `EINVAL`.
pub const AT_FLAGS: i32 =
    libc::AT_SYMLINK_NOFOLLOW | libc::AT_EMPTY_PATH | libc::AT_STATX_DONT_SYNC;

/// `Inode *`.
pub type Ino = u64;

/// For each file, a change counter and the directories that contained the file at that count.
#[derive(Default)]
pub struct Parents {
    known: HashMap<u64, (u64, Rc<[u64]>)>,
    added: usize,
}

/// How a call names a file.
#[derive(Clone, Copy)]
pub enum Target {
    /// A path from a descriptor, with the flags of fstatat(2). An empty one names its start.
    At(i32, Text, i32),
    Fd(i32),
    Inode(Ino),
    Child(Ino, Text),
}

impl Target {
    pub fn path(path: Text) -> Target {
        Target::At(AT_FDCWD, path, 0)
    }

    pub fn ends_in_slash(self) -> bool {
        matches!(self, Target::At(_, path, _) if path.raw().is_ok_and(|path| path.ends_with(b"/")))
    }

    /// A change through an empty path needs `AT_EMPTY_PATH`.
    pub fn require_named(self) -> Outcome<()> {
        let Target::At(_, path, flags) = self else { return Ok(()) };
        require(!path.raw()?.is_empty() || flags & libc::AT_EMPTY_PATH != 0, ENOENT)
    }

    /// A path whose last symlink is not followed.
    pub fn link(path: Text) -> Target {
        Target::At(AT_FDCWD, path, libc::AT_SYMLINK_NOFOLLOW)
    }
}

/// An inode, and the names that have led to it.
#[derive(Clone)]
pub struct Position {
    ino: u64,
    pub names: Vec<Bytes>,
}

impl Position {
    pub fn at(ino: u64) -> Position {
        Position { ino, names: Vec::new() }
    }
}

/// The last name of a path, which need not exist. It is empty if the path has no names.
pub struct Dentry {
    pub dir: FsInode,
    pub name: Bytes,
    pub inode: Option<FsInode>,
    pub ends_in_slash: bool,
}

impl Dentry {
    fn unnamed(inode: FsInode) -> Dentry {
        Dentry { dir: inode.clone(), name: Bytes::new(), inode: Some(inode), ends_in_slash: false }
    }

    pub fn existing(&self) -> Outcome<&FsInode> {
        let inode = self.inode.as_ref().ok_or(Errno(ENOENT))?;
        require(is_directory(inode) || !self.ends_in_slash, ENOTDIR).map(|()| inode)
    }

    /// Whether the name is one that a directory stores.
    pub fn is_ordinary(&self) -> bool {
        !matches!(&self.name[..], b"" | b"." | b"..")
    }
}

pub fn is_symlink(inode: &FsInode) -> bool {
    inode.mode & TYPE_MASK == SYMLINK
}

fn reversed_names(path: &[u8]) -> impl Iterator<Item = Bytes> {
    path.rsplit(|&byte| byte == b'/').filter(|name| !name.is_empty()).map(Bytes::copy_from_slice)
}

/// To a path, a directory that has been removed is absent.
fn stale_as_absent(errno: Errno) -> Errno {
    if errno == Errno(ESTALE) { Errno(ENOENT) } else { errno }
}

impl Call {
    pub async fn resolve(&self, target: Target) -> Outcome<FsInode> {
        let mut follows = false;
        if let Target::At(.., flags) = target {
            require(flags & !AT_FLAGS == 0, EINVAL)?;
            follows = flags & libc::AT_SYMLINK_NOFOLLOW == 0 || target.ends_in_slash();
        }
        self.dentry(target, follows).await?.existing().cloned()
    }

    /// `follows` says whether a symlink at the end of a path is followed.
    pub async fn dentry(&self, target: Target, follows: bool) -> Outcome<Dentry> {
        let ino = match target {
            Target::At(_, path, _) if path.raw()?.starts_with(b"/") => self.root.get(),
            Target::At(AT_FDCWD, ..) => self.working_directory.borrow().ino,
            Target::At(fd, ..) | Target::Fd(fd) => self.file(fd)?.ino,
            Target::Inode(ino) | Target::Child(ino, _) => {
                require(ino != 0, EINVAL).map(|()| ino)?
            }
        };
        if let Target::At(_, path, _) = target {
            return Box::pin(self.walk(&mut Position::at(ino), path.raw()?, follows))
                .await
                .map_err(stale_as_absent);
        }
        let inode = match target {
            Target::Fd(_) => self.files.attributes(ino).await?,
            _ => self.inside_root(ino).await?,
        };
        match target {
            Target::Child(_, name) => {
                Box::pin(self.step(inode, Bytes::copy_from_slice(name.raw()?))).await
            }
            _ => Ok(Dentry::unnamed(inode)),
        }
    }

    async fn walk(&self, at: &mut Position, path: &[u8], follows: bool) -> Outcome<Dentry> {
        require(path.len() < libc::PATH_MAX as usize, libc::ENAMETOOLONG)?;
        let (mut left, mut ends_in_slash) =
            (Vec::from_iter(reversed_names(path)), path.ends_with(b"/"));
        let (mut last, mut symlinks) = (self.start(at, path).await?, 0);
        while let Some(name) = left.pop() {
            last = self.step(last.inode.ok_or(Errno(ENOENT))?, name).await?;
            let Some(inode) = &last.inode else { continue };
            if is_symlink(inode) && (follows || !left.is_empty()) {
                symlinks += 1;
                require(symlinks <= SYMLINKS_MAX, libc::ELOOP)?;
                ends_in_slash |= left.is_empty() && inode.target.ends_with(b"/");
                left.extend(reversed_names(&inode.target));
                last = self.start(at, &inode.target).await?;
                continue;
            }
            at.ino = inode.ino;
            match &last.name[..] {
                b"." => {}
                b".." => drop(at.names.pop()),
                _ => at.names.push(last.name.clone()),
            }
        }
        Ok(Dentry { ends_in_slash, ..last })
    }

    async fn start(&self, at: &mut Position, path: &[u8]) -> Outcome<Dentry> {
        if path.starts_with(b"/") {
            *at = Position::at(self.root.get());
        }
        Ok(Dentry::unnamed(self.inside_root(at.ino).await?))
    }

    pub async fn step(&self, dir: FsInode, name: Bytes) -> Outcome<Dentry> {
        require(is_directory(&dir), ENOTDIR)?;
        self.may(&dir, SEARCH).await?;
        let inode = match &name[..] {
            b"" | b"." => Some(dir.clone()),
            b".." => Some(self.parent(&dir).await?),
            _ => match self.files.lookup(dir.ino, &name).await? {
                None => {
                    self.inherited_snapshots(dir.ino, Some(&name)).await?.pop().map(|one| one.inode)
                }
                found => found,
            },
        };
        Ok(Dentry { dir, name, inode, ends_in_slash: false })
    }

    pub async fn change_directory(&self, path: &[u8]) -> Outcome<()> {
        let mut at = self.working_directory.borrow().clone();
        let found = self.walk(&mut at, path, true).await.map_err(stale_as_absent)?;
        self.step(found.existing()?.clone(), Bytes::new()).await?;
        self.working_directory.replace(at);
        Ok(())
    }

    pub async fn change_root(&self, path: &[u8]) -> Outcome<()> {
        self.change_directory(path).await?;
        let mut at = self.working_directory.borrow_mut();
        at.names.clear();
        self.root.set(at.ino);
        Ok(())
    }
}

impl Mount {
    /// `ESTALE` if another client has moved the directory out of the root.
    pub async fn parent(&self, dir: &FsInode) -> Outcome<FsInode> {
        self.by_number(if dir.ino == self.root.get() { dir.ino } else { dir.parent }).await
    }

    /// Finds the inode of an NFS file handle. `ESTALE` unless it is inside the root.
    pub async fn by_number(&self, ino: u64) -> Outcome<FsInode> {
        require((1..=i64::MAX as u64).contains(&ino), ESTALE)?;
        let inode = self.inside_root(ino).await?;
        require(inode.nlink > 0 || !is_directory(&inode) && self.is_open(ino), ESTALE)
            .map(|()| inode)
    }

    /// `ESTALE` if the inode is outside the root by now, unless it is an open file.
    async fn inside_root(&self, ino: u64) -> Outcome<FsInode> {
        let inode = self.files.attributes(ino).await?;
        let is_inside = self.is_unconfined(ino)
            || !is_directory(&inode) && self.is_open(ino)
            || self.has_name_in_root(&inode).await?;
        require(is_inside, ESTALE).map(|()| inode)
    }

    fn is_unconfined(&self, ino: u64) -> bool {
        self.root.get() == ROOT && is_live(ino)
    }

    pub async fn has_name_in_root(&self, inode: &FsInode) -> Outcome<bool> {
        if self.is_unconfined(inode.ino) {
            return Ok(true);
        } else if is_directory(inode) {
            return self.is_below(inode.ino, self.root.get()).await;
        }
        for &dir in Box::pin(self.parents_of(inode)).await?.iter() {
            if self.is_below(dir, self.root.get()).await? {
                return Ok(true);
            }
        }
        // The list can be incomplete during an upgrade, so a refusal is not cached.
        self.parents.borrow_mut().known.remove(&inode.ino);
        Ok(false)
    }

    /// Each link, rename and removal raises the file's change counter.
    async fn parents_of(&self, file: &FsInode) -> Outcome<Rc<[u64]>> {
        let cached = self.parents.borrow().known.get(&file.ino).cloned();
        if let Some((_, dirs)) = cached.filter(|(change, _)| *change == file.change) {
            return Ok(dirs);
        }
        let dirs = Rc::<[u64]>::from(self.files.parents(file).await?);
        let mut parents = self.parents.borrow_mut();
        if parents.added >= PARENTS_MAX {
            *parents = Parents::default();
        }
        parents.added += 1 + dirs.len();
        parents.known.insert(file.ino, (file.change, dirs.clone()));
        Ok(dirs)
    }

    /// Whether an inode exists, and is `top` or below it.
    pub async fn is_below(&self, mut ino: u64, top: u64) -> Outcome<bool> {
        for _ in 0..DEPTH_MAX {
            if ino == top || ino == ROOT || Scope::split(ino).1 == 0 {
                break;
            }
            match self.files.attributes(ino).await.map_err(Errno::from) {
                Ok(inode) if inode.parent != ino => ino = inode.parent,
                Ok(_) | Err(Errno(ESTALE | ENOENT)) => break,
                Err(errno) => return Err(errno),
            }
        }
        Ok(ino == top)
    }
}
