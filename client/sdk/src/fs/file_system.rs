//! The calls that take a path.

use super::file::{OpenFile, check_mode};
use super::mount::{Mount, failure, new_node};
use super::path::{Last, checked, is_symlink, resolve};
use super::{File, Metadata, OpenOptions, ReadDir, directory};
use crate::handle::Handle;
use crate::reactor::Reactor;
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use nacre_client::fs::layout::{SYMLINK, is_directory};
use nacre_client::fs::{Answer, Changes, Errno, NewNode};
use nacre_client::order::Access;
use nacre_wire::errno::{EINVAL, EIO, EISDIR, ENOTDIR, EPERM, ESTALE};
use std::ffi::OsStr;
use std::fmt;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

/// How often a call starts again because another client replaced a part of its path.
const ATTEMPTS_MAX: usize = 16;
/// Bytes per request when a whole file is read or written.
const CHUNK_BYTES: usize = 16 << 20;

/// A session with a file system, from [`Client::file_system`](crate::Client::file_system).
///
/// It is coherent with mounts and other sessions. Changes of names are durable after about 10 ms,
/// or after [`sync_all`](FileSystem::sync_all).
#[derive(Clone)]
pub struct FileSystem {
    pub(super) reactor: Arc<Reactor<Mount>>,
}

impl fmt::Debug for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FileSystem").field(&self.reactor.credentials).finish()
    }
}

impl FileSystem {
    pub(crate) fn new(reactor: Arc<Reactor<Mount>>) -> FileSystem {
        FileSystem { reactor }
    }

    /// Runs `work`, which changes something, on a path.
    async fn call<T: Send + 'static>(
        &self,
        verb: impl Into<String>,
        path: &Path,
        work: impl AsyncFnOnce(Rc<Mount>, PathBuf) -> Answer<T> + Clone + Send + 'static,
    ) -> Result<T> {
        self.run(true, verb, path, work).await
    }

    /// Runs `work` on a path, after the cancelled calls that change something.
    async fn run<T: Send + 'static>(
        &self,
        changes: bool,
        verb: impl Into<String>,
        path: &Path,
        work: impl AsyncFnOnce(Rc<Mount>, PathBuf) -> Answer<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let waiting = Arc::new(());
        let access = Access::Name { name: String::new(), caller: Arc::downgrade(&waiting) };
        let (verb, path): (String, PathBuf) = (verb.into(), path.into());
        // While the job holds this, the call does not count as cancelled.
        let harmless = (!changes).then(|| waiting.clone());
        let call = self.reactor.call(0, async move |mount| {
            let _harmless = harmless;
            let _turn = mount.path_calls.enter(access).await;
            let mut attempts = 1;
            loop {
                match work.clone()(mount.clone(), path.clone()).await {
                    Err(Errno(ESTALE)) if attempts < ATTEMPTS_MAX => attempts += 1,
                    Err(errno) => {
                        let action = format!("{verb} {}", path.display());
                        return Err(failure(&mount.files, &action, errno));
                    }
                    Ok(value) => return Ok(value),
                }
            }
        });
        call.await
    }

    /// Opens a file for reading.
    pub async fn open(&self, path: impl AsRef<Path>) -> Result<File> {
        self.open_with(path, OpenOptions::new().read(true)).await
    }

    /// Opens a file for writing. It is created or emptied.
    pub async fn create(&self, path: impl AsRef<Path>) -> Result<File> {
        self.open_with(path, OpenOptions::new().write(true).create(true).truncate(true)).await
    }

    /// Opens a regular file.
    pub async fn open_with(&self, path: impl AsRef<Path>, options: OpenOptions) -> Result<File> {
        options.check()?;
        let (path, sender) = (path.as_ref(), self.reactor.sender.clone());
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        let ticket = self.run(options.writes(), "open", path, async move |mount, path| {
            let file = OpenFile::open(&mount, &path, options, &caller).await?;
            Ok(mount.open_files.insert(file.ino.to_string(), file, sender))
        });
        Ok(File::new(Handle::new(ticket.await?, self.reactor.clone(), options.append), path.into()))
    }

    /// Reads a whole file.
    pub async fn read(&self, path: impl AsRef<Path>) -> Result<Vec<u8>> {
        let path = path.as_ref();
        let file = self.open(path).await?;
        let size = file.metadata().await?.len();
        let mut data = Vec::new();
        data.try_reserve_exact(usize::try_from(size).unwrap_or(usize::MAX)).map_err(|_| {
            let text = format!("cannot read {}: {size} bytes do not fit in memory", path.display());
            Error::new(ErrorKind::TooLarge, text)
        })?;
        loop {
            // One byte more than expected shows whether the file has grown.
            let length = match size.checked_sub(data.len() as u64) {
                Some(left) => (left + 1).min(CHUNK_BYTES as u64) as usize,
                None => CHUNK_BYTES,
            };
            let chunk = file.read_at(data.len() as u64, length).await?;
            data.extend_from_slice(&chunk);
            if chunk.len() < length {
                return file.close().await.map(|()| data);
            }
        }
    }

    /// Reads a whole file of UTF-8 text.
    pub async fn read_to_string(&self, path: impl AsRef<Path>) -> Result<String> {
        let path = path.as_ref();
        String::from_utf8(self.read(path).await?).map_err(|error| {
            Error::new(ErrorKind::InvalidInput, format!("cannot read {}: {error}", path.display()))
        })
    }

    /// Creates or empties a file, and writes `data` durably. This takes several requests: if it is
    /// cancelled, the file may be incomplete.
    pub async fn write(&self, path: impl AsRef<Path>, data: impl Into<Bytes>) -> Result<()> {
        let data: Bytes = data.into();
        let file = self.create(path).await?;
        for start in (0..data.len()).step_by(CHUNK_BYTES) {
            let chunk = data.slice(start..data.len().min(start + CHUNK_BYTES));
            file.write_at(start as u64, chunk).await?;
        }
        file.close().await
    }

    /// The attributes of what a path leads to.
    pub async fn metadata(&self, path: impl AsRef<Path>) -> Result<Metadata> {
        self.stat(path.as_ref(), Last::Follow).await
    }

    /// Like [`metadata`](FileSystem::metadata), without following a final symbolic link.
    pub async fn symlink_metadata(&self, path: impl AsRef<Path>) -> Result<Metadata> {
        self.stat(path.as_ref(), Last::Keep).await
    }

    async fn stat(&self, path: &Path, last: Last) -> Result<Metadata> {
        let stat = self.run(false, "stat", path, async move |mount, path| {
            let ino = resolve(&mount.files, &path, last).await?.existing()?.ino;
            mount.wait_for_writes(ino).await;
            mount.files.attributes(ino).await.map(Metadata)
        });
        stat.await
    }

    /// Whether a path leads to something.
    pub async fn try_exists(&self, path: impl AsRef<Path>) -> Result<bool> {
        match self.metadata(path).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Sets the permission bits, such as `0o600`.
    pub async fn set_permissions(&self, path: impl AsRef<Path>, mode: u32) -> Result<()> {
        check_mode(mode)?;
        let change = self.call("change the mode of", path.as_ref(), async move |mount, path| {
            let ino = resolve(&mount.files, &path, Last::Follow).await?.existing()?.ino;
            let changes = Changes { mode: Some(mode), ..Changes::default() };
            mount.files.change(ino, changes).await.map(drop)
        });
        change.await
    }

    /// Lists a directory.
    pub async fn read_dir(&self, path: impl AsRef<Path>) -> Result<ReadDir> {
        let path = path.as_ref();
        let ino = self.run(false, "list", path, async |mount, path| {
            let found = resolve(&mount.files, &path, Last::Follow).await?;
            let inode = found.existing()?;
            if is_directory(inode) { Ok(inode.ino) } else { Err(Errno(ENOTDIR)) }
        });
        Ok(ReadDir::new(self.clone(), path.into(), ino.await?))
    }

    /// Creates a directory with mode `0o755`.
    pub async fn create_dir(&self, path: impl AsRef<Path>) -> Result<()> {
        let create = self.call("create the directory", path.as_ref(), async |mount, path| {
            directory::create(&mount, &path).await
        });
        create.await
    }

    /// Creates a directory and its parents, as far as they do not exist.
    pub async fn create_dir_all(&self, path: impl AsRef<Path>) -> Result<()> {
        let create = self.call("create the directory", path.as_ref(), async |mount, path| {
            directory::create_all(&mount, &path).await
        });
        create.await
    }

    /// Removes a file or symbolic link. An open file stays usable until it is closed.
    pub async fn remove_file(&self, path: impl AsRef<Path>) -> Result<()> {
        let remove = self.call("remove", path.as_ref(), async |mount, path| {
            let found = resolve(&mount.files, &path, Last::Keep).await?;
            if is_directory(found.existing()?) {
                return Err(Errno(EISDIR));
            }
            let (parent, name) = found.entry()?;
            mount.files.remove(parent, name, false).await
        });
        remove.await
    }

    /// Removes an empty directory.
    pub async fn remove_dir(&self, path: impl AsRef<Path>) -> Result<()> {
        let remove = self.call("remove the directory", path.as_ref(), async |mount, path| {
            let found = resolve(&mount.files, &path, Last::Keep).await?;
            let (parent, name) = found.entry()?;
            mount.files.remove(parent, name, true).await
        });
        remove.await
    }

    /// Removes a directory and everything in it. Symbolic links are removed, not followed.
    pub async fn remove_dir_all(&self, path: impl AsRef<Path>) -> Result<()> {
        let remove = self.call("remove the directory", path.as_ref(), async |mount, path| {
            directory::remove_all(&mount, &path).await
        });
        remove.await
    }

    /// Renames a file or directory atomically, replacing `to` if it exists. A file that is open for
    /// writing is flushed first. Fails if a write to the file was lost and no `close` has returned
    /// that error. The files in a directory are not checked: call [`sync_all`](FileSystem::sync_all)
    /// before you rename one.
    pub async fn rename(&self, from: impl AsRef<Path>, to: impl AsRef<Path>) -> Result<()> {
        let from = from.as_ref().to_owned();
        let verb = format!("rename {} to", from.display());
        let rename = self.call(verb, to.as_ref(), async move |mount, to| {
            let from = resolve(&mount.files, &from, Last::Keep).await?;
            let to = resolve(&mount.files, &to, Last::Keep).await?;
            let inode = from.existing()?;
            if to.must_be_directory && !is_directory(inode) {
                return Err(Errno(ENOTDIR));
            }
            check_complete(&mount, inode.ino).await?;
            mount.files.rename(from.entry()?, to.entry()?, 0).await
        });
        rename.await
    }

    /// Creates `link` as another name of `original`. Fails for a lost write as
    /// [`rename`](FileSystem::rename) does.
    pub async fn hard_link(
        &self,
        original: impl AsRef<Path>,
        link: impl AsRef<Path>,
    ) -> Result<()> {
        let original = original.as_ref().to_owned();
        let verb = format!("link {} as", original.display());
        let create = self.call(verb, link.as_ref(), async move |mount, link| {
            let original = resolve(&mount.files, &original, Last::Keep).await?;
            let inode = original.existing()?;
            let link = resolve(&mount.files, &link, Last::Keep).await?;
            let (parent, name) = link.vacant(false)?;
            if is_directory(inode) {
                return Err(Errno(EPERM));
            }
            check_complete(&mount, inode.ino).await?;
            mount.files.link(inode.ino, parent, name).await.map(drop)
        });
        create.await
    }

    /// Creates `link` as a symbolic link to `target`.
    pub async fn symlink(&self, target: impl AsRef<Path>, link: impl AsRef<Path>) -> Result<()> {
        let target = target.as_ref().to_owned();
        let create = self.call("create the link", link.as_ref(), async move |mount, link| {
            let target = Bytes::copy_from_slice(checked(&target)?);
            let link = resolve(&mount.files, &link, Last::Keep).await?;
            let (parent, name) = link.vacant(false)?;
            let node = NewNode { target, ..new_node(SYMLINK | 0o777) };
            mount.files.make(parent, name, node).await.map(drop)
        });
        create.await
    }

    /// The target of a symbolic link.
    pub async fn read_link(&self, path: impl AsRef<Path>) -> Result<PathBuf> {
        let read = self.run(false, "read the link", path.as_ref(), async |mount, path| {
            let found = resolve(&mount.files, &path, Last::Keep).await?;
            let link = Some(found.existing()?).filter(|inode| is_symlink(inode));
            Ok(PathBuf::from(OsStr::from_bytes(&link.ok_or(Errno(EINVAL))?.target)))
        });
        read.await
    }

    /// Makes all changes of this session durable. Once a dropped file has lost a write, this fails
    /// for the rest of the session.
    pub async fn sync_all(&self) -> Result<()> {
        let sync = self.reactor.call(0, async |mount| {
            let written = mount.open_files.wait_for_all_writes().await;
            let synced = mount.files.sync_all().await;
            // A file that closed meanwhile has taken its error with it.
            let closed = mount.open_files.check_closed(None);
            written.and(closed).and(synced.map_err(|errno| failure(&mount.files, "sync", errno)))
        });
        sync.await
    }

    /// Waits for running calls, closes all files, makes all changes durable and ends the session.
    ///
    /// Fails if that fails, or if closing a file that was dropped failed earlier.
    pub async fn close(&self) -> Result<()> {
        self.reactor.close().await
    }
}

/// Keeps a file that has lost a write from getting a new name.
async fn check_complete(mount: &Mount, ino: u64) -> std::result::Result<(), Errno> {
    let written = mount.open_files.check_writes(&ino.to_string()).await;
    written.map_err(|error| Errno(error.raw_os_error().map_or(EIO, i32::unsigned_abs)))
}
