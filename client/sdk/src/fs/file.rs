//! Open files.

use super::Metadata;
use super::mount::{Mount, failure, new_node};
use super::path::{Last, resolve};
use crate::handle::Handle;
use crate::opening::Device;
use crate::stream::{Stream, impl_async_io};
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use nacre_client::fs::layout::{FILE_BYTES_MAX, REGULAR, is_directory, is_file};
use nacre_client::fs::{Answer, Errno, FileSystem, WriteMode, WriteSource};
use nacre_client::order::Access;
use nacre_wire::errno::{EEXIST, EISDIR, ENOENT, EOPNOTSUPP, EROFS, ESTALE};
use nacre_wire::messages::FsInode;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Weak;

/// The permission bits of a mode.
const PERMISSIONS: u32 = 0o7777;

/// How [`FileSystem::open_with`](super::FileSystem::open_with) opens a file. The options mean the
/// same as in [`std::fs::OpenOptions`].
///
/// ```no_run
/// # async fn example(files: nacre_sdk::fs::FileSystem) -> nacre_sdk::Result<()> {
/// let options = nacre_sdk::fs::OpenOptions::new().append(true).create(true);
/// let log = files.open_with("/app.log", options).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct OpenOptions {
    read: bool,
    write: bool,
    pub(super) append: bool,
    truncate: bool,
    create: bool,
    create_new: bool,
    mode: Option<u32>,
}

impl OpenOptions {
    /// All options off.
    pub fn new() -> OpenOptions {
        OpenOptions::default()
    }

    /// Allows reading.
    pub fn read(self, read: bool) -> OpenOptions {
        OpenOptions { read, ..self }
    }

    /// Allows writing.
    pub fn write(self, write: bool) -> OpenOptions {
        OpenOptions { write, ..self }
    }

    /// Allows writing, and puts every write at the end, even while other clients append.
    pub fn append(self, append: bool) -> OpenOptions {
        OpenOptions { append, ..self }
    }

    /// Empties an existing file.
    pub fn truncate(self, truncate: bool) -> OpenOptions {
        OpenOptions { truncate, ..self }
    }

    /// Creates the file if it does not exist.
    pub fn create(self, create: bool) -> OpenOptions {
        OpenOptions { create, ..self }
    }

    /// Creates the file, and fails if the name exists.
    pub fn create_new(self, create_new: bool) -> OpenOptions {
        OpenOptions { create_new, ..self }
    }

    /// The permissions of a new file. The default is `0o644`. No umask applies.
    pub fn mode(self, mode: u32) -> OpenOptions {
        OpenOptions { mode: Some(mode), ..self }
    }

    pub(super) fn writes(&self) -> bool {
        self.write || self.append
    }

    pub(super) fn check(&self) -> Result<()> {
        let problem = if !self.read && !self.writes() {
            "one of read, write and append is required"
        } else if (self.truncate || self.create || self.create_new) && !self.writes() {
            "truncate, create and create_new require write or append"
        } else if self.truncate && self.append && !self.create_new {
            "truncate and append exclude each other"
        } else {
            return self.mode.map_or(Ok(()), check_mode);
        };
        Err(Error::new(ErrorKind::InvalidInput, format!("invalid open options: {problem}")))
    }
}

pub(super) fn check_mode(mode: u32) -> Result<()> {
    if mode & !PERMISSIONS == 0 {
        return Ok(());
    }
    let text = format!("mode {mode:#o} has bits outside {PERMISSIONS:#o}");
    Err(Error::new(ErrorKind::InvalidInput, text))
}

/// An open file. It implements `AsyncRead`, `AsyncWrite` and `AsyncSeek`, and each clone has its
/// own position.
///
/// Writes are buffered in this process, and every client reads them at once. They are durable
/// after a flush or close, and otherwise after about a second. If an `AsyncWrite` write fails after
/// it has returned, so does every later one, and every flush and close. Reads are not cached: put
/// a `BufReader` around small ones.
///
/// ```no_run
/// # async fn example(files: nacre_sdk::fs::FileSystem) -> std::io::Result<()> {
/// use tokio::io::AsyncWriteExt as _;
///
/// let mut file = files.create("/notes.txt").await?;
/// file.write_all(b"first line\n").await?;
/// file.close().await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct File {
    stream: Stream<Mount>,
    path: PathBuf,
}

impl_async_io!(File);

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("File").field(&self.path).finish()
    }
}

impl File {
    pub(super) fn new(handle: Handle<Mount>, path: PathBuf) -> File {
        File { stream: Stream::new(handle), path }
    }

    /// Reads `length` bytes at `offset`, up to 128 MiB, or fewer if the file ends before.
    pub async fn read_at(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.stream.handle.read_at(offset, length).await
    }

    /// Writes up to 128 MiB at `offset`. A file that is open for appending ignores the offset, as
    /// on Linux.
    pub async fn write_at(&self, offset: u64, data: impl Into<Bytes>) -> Result<()> {
        let data = data.into();
        self.stream.changing().write_at(offset, data).await
    }

    /// Truncates the file, or extends it with a hole.
    pub async fn set_len(&self, size: u64) -> Result<()> {
        let truncate = self.stream.changing().call(0, Access::WRITE_ALL, async move |file| {
            file.write_limit()?;
            file.checked("truncate", file.files.truncate(file.ino, size).await).map(drop)
        });
        truncate.await
    }

    /// The current attributes.
    pub async fn metadata(&self) -> Result<Metadata> {
        let handle = &self.stream.handle;
        handle.call(0, Access::AfterWrites, async |file| file.inode().await.map(Metadata)).await
    }

    /// Makes the data, attributes and name of the file durable, as a flush does.
    pub async fn sync_all(&self) -> Result<()> {
        self.stream.handle.flush().await
    }

    /// Makes what was written durable, and closes the file. Later calls on any clone fail with
    /// [`ErrorKind::Closed`].
    pub async fn close(&self) -> Result<()> {
        self.stream.handle.close().await
    }
}

/// A file on the connection's thread.
pub(crate) struct OpenFile {
    files: FileSystem,
    pub(super) ino: u64,
    path: PathBuf,
    options: OpenOptions,
    /// How often the file had lost data before it was opened.
    losses: u64,
}

impl OpenFile {
    pub(super) async fn open(
        mount: &Mount,
        path: &Path,
        options: OpenOptions,
        caller: &Weak<()>,
    ) -> Answer<OpenFile> {
        let files = &mount.files;
        let last = if options.create_new { Last::Keep } else { Last::Follow };
        let found = resolve(files, path, last).await?;
        let (ino, is_new) = match &found.inode {
            Some(_) if options.create_new => return Err(Errno(EEXIST)),
            Some(inode) if is_directory(inode) => return Err(Errno(EISDIR)),
            Some(inode) if !is_file(inode) => return Err(Errno(EOPNOTSUPP)),
            None if !options.create && !options.create_new => return Err(Errno(ENOENT)),
            _ if options.writes() && files.is_read_only() => return Err(Errno(EROFS)),
            None if found.must_be_directory => return Err(Errno(EISDIR)),
            // `ESTALE` has the caller resolve the path again: another client changed the name.
            Some(inode) => match files.open_node(inode.ino).await {
                Err(Errno(ENOENT)) => return Err(Errno(ESTALE)),
                opened => opened.map(|_| (inode.ino, false))?,
            },
            None => {
                let (parent, name) = found.entry()?;
                let node = new_node(REGULAR | options.mode.unwrap_or(0o644));
                match files.create(parent, name, node, true).await {
                    Err(Errno(EEXIST)) if !options.create_new => return Err(Errno(ESTALE)),
                    created => (created?.ino, true),
                }
            }
        };
        let (name, truncates) = (ino.to_string(), options.truncate && !is_new);
        if truncates {
            mount.open_files.wait_for_closing(&name).await;
        }
        // Once the call is cancelled, a truncation could erase writes that were started after it.
        if truncates && caller.strong_count() > 0 {
            let order = mount.open_files.order_of(&name).unwrap_or_default();
            let _turn = order.enter(Access::WRITE_ALL).await;
            files.truncate(ino, 0).await.inspect_err(|_| files.release(ino))?;
            mount.open_files.start_afresh(&name);
        }
        let losses = files.losses(ino);
        Ok(OpenFile { files: files.clone(), ino, path: path.into(), options, losses })
    }

    fn checked<T>(&self, verb: &str, answer: Answer<T>) -> Result<T> {
        let action = || format!("{verb} {}", self.path.display());
        answer.map_err(|errno| failure(&self.files, &action(), errno))
    }

    fn require(&self, is_allowed: bool, access: &str) -> Result<()> {
        if is_allowed {
            return Ok(());
        }
        let text = format!("{} is not open for {access}", self.path.display());
        Err(Error::new(ErrorKind::PermissionDenied, text))
    }

    async fn inode(&self) -> Result<FsInode> {
        self.checked("stat", self.files.attributes(self.ino).await)
    }
}

impl Device for OpenFile {
    const NOUN: &'static str = "file";
    const GROWS: bool = true;

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.require(self.options.read, "reading")?;
        self.checked("read", self.files.read_direct(self.ino, offset, length as u64).await)
    }

    async fn write(&self, offset: u64, data: Bytes) -> Result<()> {
        self.write_limit()?;
        self.checked("write", self.files.check_losses(self.ino, self.losses))?;
        let append = self.options.append;
        let mode = WriteMode { source: WriteSource::Direct, append, may_continue: false };
        let offset = if append { 0 } else { offset };
        self.checked("write", self.files.write_with(self.ino, offset, &data, mode).await).map(drop)
    }

    async fn size(&self) -> Result<u64> {
        Ok(self.inode().await?.size)
    }

    fn write_limit(&self) -> Result<u64> {
        self.require(self.options.writes(), "writing").map(|()| FILE_BYTES_MAX)
    }

    async fn flush(&self) -> Result<()> {
        let synced = self.files.sync(self.ino, false).await;
        self.checked("flush", synced.and(self.files.check_losses(self.ino, self.losses)))
    }

    async fn close(&self) -> Result<()> {
        let mut synced = Ok(());
        if self.options.writes() {
            synced = self.files.sync_for_close(self.ino).await;
            synced = synced.and(self.files.check_losses(self.ino, self.losses));
        }
        self.files.release(self.ino);
        self.checked("close", synced)
    }
}
