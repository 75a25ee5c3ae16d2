//! A file system as the kernel asks for it.

use crate::WriteBackBarrier;
use crate::protocol::{
    Caller, DirectoryEntry, Entry, Errno, Found, Lock, Opened, Place, SeekTo, SetAttributes,
    SetXattr, Stat, Statfs, Write,
};
use bytes::Bytes;
use std::rc::Rc;

/// What a request comes to: its result, or the error that the calling program sees.
pub type Answer<T> = Result<T, Errno>;

/// What a file system can do beyond what all do.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Features {
    /// POSIX ACLs: the xattrs `system.posix_acl_access` and `system.posix_acl_default`, in the form
    /// of the kernel (`linux/posix_acl_xattr.h`). The kernel judges by them. To keep mode and ACL
    /// in step, and to give new files what their directory's default says, is up to the file
    /// system.
    pub acls: bool,
    /// Mounts may be mounted again with other owners, as containers with user namespaces do. The
    /// mount must have `default_permissions`, else the kernel gives it up.
    pub idmapped: bool,
    /// The kernel is told by a [`Notifier`](crate::Notifier) when its pages of a file are old. Else
    /// it drops them whenever the file's mtime is another than it was, also after its own writes.
    pub invalidates: bool,
    /// A lookup of `.` in any node finds that node, and `..` its directory: for files that are
    /// named by handles, as NFS does.
    pub by_handle: bool,
}

/// Answers what the kernel asks. One thread runs all of it; requests run side by side.
///
/// - A node is a number that the file system chooses, the same for a file as long as it exists and
///   never used again. [`ROOT`](crate::protocol::ROOT) is what is mounted. What no longer exists is
///   [`Errno::STALE`].
/// - **A future may be dropped at any of its awaits**: its caller was killed, a wait for a lock was
///   interrupted, or the mount is gone. The caller gets `EINTR` and no answer will come, so what
///   must not stay half done belongs into a task of the file system's own. [`flush`](Self::flush),
///   [`release`](Self::release) and [`release_directory`](Self::release_directory) are dropped only
///   with the mount.
/// - Names are 1 to 255 bytes without `/` and zero; `.` and `..` come only if
///   [`Features::by_handle`] says so.
/// - The kernel judges who may do what, if the mount has `default_permissions`.
/// - Some requests keep a [`Notifier`](crate::Notifier) waiting, so **they may wait neither for it
///   nor for anybody who does**, such as a server that takes a lease back. Names: whoever changes
///   one in the same directory. Pages of a node: its `read`s and `write`s, and `set_attributes`
///   with a size, which holds back what was written to mapped pages.
/// - Each [`Entry`] that is answered counts, until [`forget`](Self::forget) takes it back.
/// - New files get `mode & !umask`, or what the default ACL of their directory says. In a directory
///   with setgid they get its group, and directories setgid as well.
/// - A change of owner, group or size, and a write, take `security.capability` away. A change of
///   owner or group of a file also takes setuid, and setgid if the group may execute it.
#[expect(async_fn_in_trait, reason = "one thread runs it: no future has to be Send")]
pub trait FileSystem: 'static {
    fn features(&self) -> Features {
        Features::default()
    }

    /// Whether a file that bypasses the page cache may still have shared mappings, which use it.
    #[doc(hidden)]
    fn maps_uncached_files(&self) -> bool {
        true
    }

    /// The directory that is mounted, if that is not the node
    /// [`ROOT`](crate::protocol::ROOT). The server swaps the two numbers.
    fn root(&self) -> u64 {
        crate::protocol::ROOT
    }

    /// The barrier to which the server reports its requests. It is asked once, before the first.
    fn write_back_barrier(&self) -> Option<Rc<WriteBackBarrier>> {
        None
    }

    /// Runs all that is done for a request about `node`. With a [`Handoff`](crate::Handoff), the
    /// next server runs it again under the same number unless it was answered.
    async fn run_request<T>(&self, _request: u64, _node: u64, work: impl Future<Output = T>) -> T {
        work.await
    }

    /// A thread has sent a request, so the kernel has applied the replies to its earlier ones.
    fn thread_continued(&self, _thread: u32) {}

    /// The kernel has the reply to a request.
    fn request_answered(&self, _request: u64) {}

    async fn lookup(&self, caller: Caller, parent: u64, name: Bytes) -> Answer<Found>;

    /// The kernel has forgotten a node, so many of its entries at once. Files without a name that
    /// are not open may go now.
    fn forget(&self, node: u64, entries: u64);

    /// `handle` where an open file is asked about.
    async fn attributes(&self, node: u64, handle: Option<u64>) -> Answer<Stat>;

    /// [`attributes`](Self::attributes) for a file system that needs to know the calling thread.
    async fn attributes_by(&self, _thread: u32, node: u64, handle: Option<u64>) -> Answer<Stat> {
        self.attributes(node, handle).await
    }

    /// Truncation by open(2) comes as this as well, after `open`.
    async fn set_attributes(
        &self,
        caller: Caller,
        node: u64,
        attributes: SetAttributes,
    ) -> Answer<Stat>;

    async fn read_link(&self, node: u64) -> Answer<Bytes>;

    async fn symlink(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        target: Bytes,
    ) -> Answer<Entry>;

    /// A regular file, fifo, socket or device: the type is in `mode`. `device` is what
    /// [`Attributes::device`](crate::protocol::Attributes::device) will be.
    async fn make_node(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        device: u32,
        umask: u32,
    ) -> Answer<Entry>;

    async fn make_directory(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        umask: u32,
    ) -> Answer<Entry>;

    async fn unlink(&self, caller: Caller, parent: u64, name: Bytes) -> Answer<()>;

    async fn remove_directory(&self, caller: Caller, parent: u64, name: Bytes) -> Answer<()>;

    /// `flags` are those of renameat2(2): [`RENAME_NOREPLACE`](crate::protocol::RENAME_NOREPLACE),
    /// `RENAME_EXCHANGE`, `RENAME_WHITEOUT`. Unknown ones are [`Errno::INVAL`].
    async fn rename(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        new_parent: u64,
        new_name: Bytes,
        flags: u32,
    ) -> Answer<()>;

    /// Gives `node` one more name.
    async fn link(
        &self,
        caller: Caller,
        node: u64,
        new_parent: u64,
        new_name: Bytes,
    ) -> Answer<Entry>;

    /// `flags` are those of open(2). Without `O_EXCL` somebody else may have made the file since
    /// the kernel looked: then it is opened, and truncated with `O_TRUNC`.
    async fn create(
        &self,
        caller: Caller,
        parent: u64,
        name: Bytes,
        mode: u32,
        flags: u32,
        umask: u32,
    ) -> Answer<(Entry, Opened)>;

    /// A file without a name, `O_TMPFILE` of open(2). With `O_EXCL` it never gets one, else `link`
    /// may give it one.
    async fn temporary_file(
        &self,
        caller: Caller,
        parent: u64,
        mode: u32,
        flags: u32,
        umask: u32,
    ) -> Answer<(Entry, Opened)>;

    /// `flags` are those of open(2), without what concerns creating and truncating.
    async fn open(&self, node: u64, flags: u32) -> Answer<Opened>;

    /// Fewer bytes than `length` only at the end of the file.
    async fn read(&self, node: u64, handle: u64, offset: u64, length: u32) -> Answer<Bytes>;

    /// A [`read`](Self::read) whose data does not go into the page cache.
    async fn read_direct(&self, node: u64, handle: u64, offset: u64, length: u32) -> Answer<Bytes> {
        self.read(node, handle, offset, length).await
    }

    /// How much was written. Less than all is an error to the kernel's writers of pages.
    async fn write(&self, caller: Caller, node: u64, write: Write) -> Answer<u32>;

    /// A descriptor of the open file was closed; there may be more. What it answers is what
    /// close(2) says. Locks of fcntl(2) of that owner go.
    async fn flush(&self, node: u64, handle: u64, lock_owner: u64) -> Answer<()>;

    /// [`flush`](Self::flush) for a file system that needs the [thread](Caller::pid) that closes.
    async fn flush_by(&self, _thread: u32, node: u64, handle: u64, lock_owner: u64) -> Answer<()> {
        self.flush(node, handle, lock_owner).await
    }

    /// The open file is closed. Nobody hears an error. With `flock_owner`, its locks of flock(2)
    /// go.
    async fn release(&self, node: u64, handle: u64, flock_owner: Option<u64>) -> Answer<()>;

    /// Answered when all that was written, and unless `data_only` also all attributes, is durable.
    async fn sync(&self, node: u64, handle: u64, data_only: bool) -> Answer<()>;

    /// Makes everything durable, for syncfs(2), sync(2) and umount(2). Only a mount made by
    /// [`mount_with_syncfs`](crate::mount_with_syncfs) receives it.
    async fn sync_all(&self) -> Answer<()> {
        Ok(())
    }

    async fn open_directory(&self, node: u64, flags: u32) -> Answer<Opened>;

    /// The names after `offset`: 0, or the [`next`](DirectoryEntry::next) of one answered before.
    /// An empty answer is the end. `room` is how many [bytes](DirectoryEntry::bytes) are sent at
    /// most; what is too much comes again. `with_entries`: entries are welcome.
    async fn read_directory(
        &self,
        node: u64,
        handle: u64,
        offset: u64,
        room: u32,
        with_entries: bool,
    ) -> Answer<Vec<DirectoryEntry>>;

    async fn release_directory(&self, node: u64, handle: u64) -> Answer<()>;

    /// Answered when the names in the directory are durable.
    async fn sync_directory(&self, node: u64, handle: u64, data_only: bool) -> Answer<()>;

    /// [`Errno::NODATA`] if there is none of that name.
    async fn xattr(&self, node: u64, name: Bytes) -> Answer<Bytes>;

    async fn list_xattrs(&self, node: u64) -> Answer<Vec<Bytes>>;

    async fn set_xattr(&self, caller: Caller, node: u64, xattr: SetXattr) -> Answer<()>;

    async fn remove_xattr(&self, caller: Caller, node: u64, name: Bytes) -> Answer<()>;

    async fn statfs(&self, node: u64) -> Answer<Statfs>;

    /// access(2). Asked only of mounts without `default_permissions`.
    async fn access(&self, _caller: Caller, _node: u64, _mask: u32) -> Answer<()> {
        Err(Errno::NOSYS)
    }

    /// `mode` is that of fallocate(2): [`KEEP_SIZE`](crate::protocol::KEEP_SIZE), `PUNCH_HOLE`,
    /// `ZERO_RANGE`. What is not known is [`Errno::OPNOTSUPP`].
    async fn allocate(
        &self,
        caller: Caller,
        node: u64,
        handle: u64,
        offset: u64,
        length: u64,
        mode: u32,
    ) -> Answer<()>;

    /// The first data or hole from `offset` on; the end of the file is a hole. [`Errno::NXIO`] if
    /// there is none.
    async fn seek(&self, node: u64, handle: u64, offset: u64, to: SeekTo) -> Answer<u64>;

    /// How much was copied, at least one byte unless `from` is at the end. [`Errno::OPNOTSUPP`] has
    /// the kernel copy by itself.
    async fn copy_range(&self, caller: Caller, from: Place, to: Place, length: u64) -> Answer<u64>;

    /// A lock that `lock` would have to wait for, if there is one.
    async fn conflicting_lock(&self, node: u64, handle: u64, lock: Lock) -> Answer<Option<Lock>>;

    /// Takes, changes or gives up a lock. If it is another's: waits if told to, else
    /// [`Errno::AGAIN`]. A wait that can never end is [`Errno::DEADLK`].
    async fn set_lock(&self, node: u64, handle: u64, lock: Lock, wait: bool) -> Answer<()>;

    /// [`set_lock`](Self::set_lock) that waits until the caller is `interrupted` by a signal. A
    /// file system that grants locks elsewhere must find out whether it has granted this one:
    /// after [`Errno::INTR`] the caller must not hold it.
    async fn wait_for_lock(
        &self,
        node: u64,
        handle: u64,
        lock: Lock,
        interrupted: impl Future<Output = ()>,
    ) -> Answer<()> {
        tokio::select! {
            biased;
            result = self.set_lock(node, handle, lock, true) => result,
            () = interrupted => Err(Errno::INTR),
        }
    }
}
