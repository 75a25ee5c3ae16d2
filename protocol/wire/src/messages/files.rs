//! Messages between metadata servers and the clients of a file system.
//!
//! ```text
//!  client                                     MDS
//!    | FsAttach: what is held, what is locked  |    first on every connection
//!    |<------------------------ FsAttached ----|
//!    | FsRequest (its id in the packet) ------>|    sent again until it is answered
//!    |<--------------------------- FsReply ----|
//!    |<-------------------------- FsRecall ----|    answered by a request that gives back
//!    | FsAlive ---------- every second ------->|    answered alike: that renews the lease
//! ```
//!
//! Errors are Linux errno numbers, since that is what programs get to see.

use super::{FsGrowing, FsQueued, FsSetQuota, FsUnreserve};
use bytes::Bytes;

/// What a client may do with an inode without asking, in steps. Whoever has the file open holds at
/// least [`FsHold::Open`], so that a removed file stays until its last user has closed it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum FsHold {
    Nothing = 0,
    /// It exists as long as this is held; all else is asked for.
    Open = 1,
    /// Nobody changes it: attributes, names in a directory and a file's content may be kept.
    Shared = 2,
    /// Nobody else has it `Shared`: this client may write, and knows size and times. A directory
    /// is held so only for write-behind ([`FsQueued`]).
    Exclusive = 3,
}

/// An inode, as it is kept and as clients see it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsInode {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// Type and permissions, as in `st_mode`.
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    #[prost(uint32, tag = "3")]
    pub uid: u32,
    #[prost(uint32, tag = "4")]
    pub gid: u32,
    #[prost(uint32, tag = "5")]
    pub nlink: u32,
    /// Bytes of a file or a symlink's target.
    #[prost(uint64, tag = "6")]
    pub size: u64,
    #[prost(uint32, tag = "7")]
    pub rdev: u32,
    /// Part of the names of a file's data objects; raised when it is emptied.
    #[prost(uint64, tag = "8")]
    pub generation: u64,
    /// Raised by each change of the inode, and of a directory's names.
    #[prost(uint64, tag = "9")]
    pub change: u64,
    // Times in nanoseconds since 1970.
    #[prost(sint64, tag = "10")]
    pub atime: i64,
    #[prost(sint64, tag = "11")]
    pub mtime: i64,
    #[prost(sint64, tag = "12")]
    pub ctime: i64,
    #[prost(sint64, tag = "13")]
    pub btime: i64,
    /// The directory it is in; of a file with several names, one of them.
    #[prost(uint64, tag = "14")]
    pub parent: u64,
    #[prost(bytes = "bytes", tag = "15")]
    pub target: Bytes,
    /// Names in a directory.
    #[prost(uint64, tag = "16")]
    pub entries: u64,
    /// How many layers of fragments a directory's names lie in, besides the first.
    #[prost(uint32, tag = "17")]
    pub layers: u32,
    #[prost(uint32, tag = "18")]
    pub xattrs: u32,
    /// Data may lie up to here although `size` is less: a client may write that far, or something
    /// is yet to be cut off.
    #[prost(uint64, tag = "19")]
    pub limit: u64,
    /// The session that may write, 0 for none.
    #[prost(fixed64, tag = "20")]
    pub writer: u64,
}

/// An inode, and what the client holds of it from now on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsSeen {
    #[prost(message, required, tag = "1")]
    pub inode: FsInode,
    #[prost(enumeration = "FsHold", tag = "2")]
    pub hold: i32,
    /// Number of this grant, which giving back has to name: one that crossed a newer grant does not
    /// count. 0: nothing is granted, and what the client holds stays as it is.
    #[prost(uint64, tag = "3")]
    pub grant: u64,
}

/// A lock of a range (`fcntl`) or of a whole file (`flock`).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsLock {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// Whose it is within the client, as its kernel says.
    #[prost(fixed64, tag = "2")]
    pub owner: u64,
    #[prost(uint64, tag = "3")]
    pub start: u64,
    /// The last byte.
    #[prost(uint64, tag = "4")]
    pub end: u64,
    #[prost(enumeration = "FsLockKind", tag = "5")]
    pub kind: i32,
    #[prost(bool, tag = "6")]
    pub flock: bool,
    #[prost(uint32, tag = "7")]
    pub pid: u32,
}

/// What an `FsLock` asks for: a shared lock, an exclusive one, or to give one up.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum FsLockKind {
    Unlocked = 0,
    Read = 1,
    Write = 2,
}

/// A client introduces itself, or comes back. Whatever it held `Shared` it has let go.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsAttach {
    #[prost(uint32, tag = "1")]
    pub fs: u32,
    /// Which run of the file system's servers it means to reach.
    #[prost(uint64, tag = "2")]
    pub run: u64,
    /// What it holds `Open` or `Exclusive`; of the latter with size and times as they are by now.
    #[prost(message, repeated, tag = "3")]
    pub held: Vec<FsSeen>,
    #[prost(message, repeated, tag = "4")]
    pub locks: Vec<FsLock>,
    /// Where it is mounted, for people: `HOST:DIRECTORY`.
    #[prost(string, tag = "5")]
    pub place: String,
    /// It was attached before. If no server knows of that, it has been shut out since: its requests
    /// may have been carried out, and are not to be carried out once more.
    #[prost(bool, tag = "6")]
    pub again: bool,
    /// Changes that were answered early and may not be durable, in the order of their answers. At
    /// most [`FS_REDOS_MAX`].
    #[prost(message, repeated, tag = "7")]
    pub redo: Vec<FsRedo>,
}

/// Early answers that a client may have open. Beyond, it asks for durable ones.
pub const FS_REDOS_MAX: usize = 512;

/// A change that a new server carries out as the former did, unless the journal has it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsRedo {
    /// The request's id.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    #[prost(message, optional, boxed, tag = "2")]
    pub request: Option<Box<FsRequest>>,
    /// As [`FsEarly`] said.
    #[prost(sint64, tag = "3")]
    pub wall_ns: i64,
    /// The last inode of the answer. Another result ends the session.
    #[prost(uint64, tag = "4")]
    pub ino: u64,
}

/// Marks an answer that did not wait for the journal.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsEarly {
    /// The client keeps the request until this batch is durable.
    #[prost(uint64, tag = "1")]
    pub batch: u64,
    /// When it was carried out, in nanoseconds since 1970.
    #[prost(sint64, tag = "2")]
    pub wall_ns: i64,
}

/// A metadata server's answer to `FsAttach`: the lease, and what the client goes on holding.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsAttached {
    /// Linux errno; `EAGAIN`: not this server, or not yet. Then nothing else counts.
    #[prost(uint32, tag = "1")]
    pub errno: u32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(uint64, tag = "3")]
    pub run: u64,
    /// What is held counts for so long from when the last answered `FsAttach` or `FsAlive` was
    /// sent.
    #[prost(uint64, tag = "4")]
    pub lease_ms: u64,
    /// What it goes on holding. What was not written to others that it named is lost.
    #[prost(message, repeated, tag = "5")]
    pub held: Vec<FsHeld>,
    /// Newest osdmap epoch that data may depend on.
    #[prost(uint64, tag = "6")]
    pub epoch: u64,
    /// Nothing may be changed.
    #[prost(bool, tag = "7")]
    pub read_only: bool,
}

/// An inode that a client goes on holding after it has attached, with the number of its new grant.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsHeld {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint64, tag = "2")]
    pub grant: u64,
}

/// One operation. It may be sent again under its id, and takes effect once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsRequest {
    /// All requests below this id have been answered and are durable: the server may forget them.
    #[prost(uint64, tag = "1")]
    pub answered_below: u64,
    #[prost(
        oneof = "FsOp",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, \
                26, 27, 28, 29, 40, 41"
    )]
    pub op: Option<FsOp>,
    /// The client takes an answer that is not durable yet.
    #[prost(bool, tag = "32")]
    pub early: bool,
}

/// Everything that a client can ask of a metadata server; each says what its `FsReply` holds.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum FsOp {
    /// Answers the inode.
    #[prost(message, tag = "2")]
    Look(FsLook),
    /// Answers directory and inode; `ENOENT` with the directory.
    /// The name `..` asks for the directories in which the inode has a name.
    #[prost(message, tag = "3")]
    Lookup(FsName),
    #[prost(message, tag = "4")]
    List(FsList),
    /// Makes a file, directory, symlink or special file. Answers directory and inode; of an
    /// existing name `EEXIST` with both.
    #[prost(message, tag = "5")]
    Make(FsMake),
    /// Answers directory and inode.
    #[prost(message, tag = "6")]
    Link(FsLink),
    /// Answers directory and inode.
    #[prost(message, tag = "7")]
    Remove(FsRemove),
    /// Answers both directories, what was moved, and what it replaced.
    #[prost(message, tag = "8")]
    Rename(FsRename),
    /// Answers the inode.
    #[prost(message, tag = "9")]
    Change(FsChange),
    /// Asks to hold an inode. Answers it.
    #[prost(message, tag = "10")]
    Hold(FsWant),
    /// Gives back down to a level. Answers nothing.
    #[prost(message, tag = "11")]
    Give(FsGive),
    /// Tells size and times of what is held `Exclusive`. Answers the inode.
    #[prost(message, tag = "12")]
    Written(FsWritten),
    #[prost(message, tag = "13")]
    GetXattrs(FsLook),
    /// Answers the inode.
    #[prost(message, tag = "14")]
    SetXattr(FsXattr),
    /// Answers when it is granted; `EAGAIN` with the lock in the way where nobody wants to wait.
    #[prost(message, tag = "15")]
    Lock(FsLocking),
    /// Answers the lock that would be in the way, if there is one.
    #[prost(message, tag = "16")]
    TestLock(FsLock),
    /// Takes back a `Lock` that waits. Answers nothing.
    #[prost(message, tag = "17")]
    Cancel(FsCancel),
    /// Makes a file without a name, which the client holds. Answers it.
    #[prost(message, tag = "18")]
    MakeUnnamed(FsMake),
    /// The client is about to go, and has given back all it held.
    #[prost(message, tag = "19")]
    Leave(FsLeave),
    /// Answers when all earlier changes of this client are durable.
    #[prost(message, tag = "20")]
    Sync(FsSync),
    /// Raises the limit of a file that the session is writing, even while its capability is being
    /// recalled. Returns the inode once the limit is durable, and grants nothing. Fails with
    /// `EBADF`, `EFBIG`, `ENOSPC` or `EROFS`; `EINVAL` means that the server lacks this operation.
    #[prost(message, tag = "21")]
    Extend(FsExtend),
    /// Reports buffered data that the client dropped. The reply is empty.
    #[prost(message, tag = "22")]
    Lost(FsLost),
    /// Returns the inode, and an encoded `FsUsage` as the value of one extended attribute.
    #[prost(message, tag = "26")]
    Usage(FsLook),
    /// Returns the directory once no unused reservation exceeds the new quota.
    #[prost(message, tag = "27")]
    SetQuota(FsSetQuota),
    /// Lowers the limit of a file that the session is writing. The reply is empty.
    #[prost(message, tag = "28")]
    Unreserve(FsUnreserve),
    /// Like `Sync`, and announces a size. Only for a server that recovers stamps.
    #[prost(message, tag = "29")]
    Growing(FsGrowing),
    /// Requests `Exclusive` on a directory, and returns it. `EAGAIN` if another client uses it, a
    /// quota may apply, or the cluster is full.
    #[prost(message, tag = "40")]
    Delegate(FsLook),
    /// Returns what the operation inside returns.
    #[prost(message, tag = "41")]
    Queued(FsQueued),
}

/// Names the inode whose attributes, or whose xattrs, are asked for.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsLook {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
}

/// A name in the directory whose inode is `parent`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsName {
    #[prost(uint64, tag = "1")]
    pub parent: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub name: Bytes,
}

/// Names after a position, in the order of their positions, with their inodes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsList {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// 0 for the first.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    #[prost(uint32, tag = "3")]
    pub entries_max: u32,
}

/// What to make, and where. The type bits of `mode` say what it is to be, as in `st_mode`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsMake {
    #[prost(message, required, tag = "1")]
    pub at: FsName,
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    #[prost(uint32, tag = "3")]
    pub uid: u32,
    #[prost(uint32, tag = "4")]
    pub gid: u32,
    #[prost(uint32, tag = "5")]
    pub rdev: u32,
    /// Of a symlink.
    #[prost(bytes = "bytes", tag = "6")]
    pub target: Bytes,
    /// The level the client wants to hold it at.
    #[prost(enumeration = "FsHold", tag = "7")]
    pub hold: i32,
}

/// Gives the inode `ino` a further name: a hard link.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsLink {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(message, required, tag = "2")]
    pub to: FsName,
}

/// Takes a name out of its directory.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsRemove {
    #[prost(message, required, tag = "1")]
    pub at: FsName,
    /// `rmdir`; else `unlink`.
    #[prost(bool, tag = "2")]
    pub directory: bool,
    /// An inode that the client has not open, nor any write to it under way: if it is that, it need
    /// not be kept for this client. In a `.snap`, the inode of the snapshot that is meant.
    #[prost(uint64, tag = "3")]
    pub closed: u64,
}

/// Moves a name, in place of what `to` names unless `flags` say otherwise.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsRename {
    #[prost(message, required, tag = "1")]
    pub from: FsName,
    #[prost(message, required, tag = "2")]
    pub to: FsName,
    /// `RENAME_NOREPLACE` (1), `RENAME_EXCHANGE` (2), `RENAME_WHITEOUT` (4).
    #[prost(uint32, tag = "3")]
    pub flags: u32,
    /// As in [`FsRemove`], of what it replaces.
    #[prost(uint64, tag = "4")]
    pub closed: u64,
}

/// What is there is set.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsChange {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint32, optional, tag = "2")]
    pub mode: Option<u32>,
    #[prost(uint32, optional, tag = "3")]
    pub uid: Option<u32>,
    #[prost(uint32, optional, tag = "4")]
    pub gid: Option<u32>,
    #[prost(sint64, optional, tag = "5")]
    pub atime: Option<i64>,
    #[prost(sint64, optional, tag = "6")]
    pub mtime: Option<i64>,
    /// The server's time instead.
    #[prost(bool, tag = "7")]
    pub atime_now: bool,
    #[prost(bool, tag = "8")]
    pub mtime_now: bool,
}

/// Asks to hold an inode at a level of `FsHold`; others who hold too much of it are recalled first.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsWant {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(enumeration = "FsHold", tag = "2")]
    pub hold: i32,
    /// With `Exclusive`: it is going to write up to here.
    #[prost(uint64, tag = "3")]
    pub limit: u64,
}

/// The writer of a file is going to write up to `limit`. A lower limit changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsExtend {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint64, tag = "2")]
    pub limit: u64,
    /// Near a quota, any limit from here on will do; less is `EDQUOT`. Absent means `limit`.
    #[prost(uint64, optional, tag = "3")]
    pub needed: Option<u64>,
}

/// A client dropped data that a program had written to a file.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsLost {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// Why write-back failed.
    #[prost(uint32, tag = "2")]
    pub errno: u32,
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

/// `EAGAIN`: a newer grant is on its way to the client, which holds it still.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsGive {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// What it goes on holding.
    #[prost(enumeration = "FsHold", tag = "2")]
    pub hold: i32,
    /// With what was held `Exclusive`.
    #[prost(message, optional, tag = "3")]
    pub written: Option<FsWritten>,
    /// Of the newest [`FsSeen`] that came for it.
    #[prost(uint64, tag = "4")]
    pub grant: u64,
}

/// What the holder of a file knows better than the server.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsWritten {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    #[prost(sint64, optional, tag = "3")]
    pub mtime: Option<i64>,
    /// No data lies past the size any more, and none will be written there before a new limit.
    #[prost(bool, tag = "4")]
    pub clean: bool,
    /// The content goes: the size is 0, and data written from now on is another generation's.
    #[prost(bool, tag = "5")]
    pub emptied: bool,
    /// When the holder last changed the file.
    #[prost(sint64, tag = "6")]
    pub ctime: i64,
}

/// `ENODATA` or `EEXIST` as `setxattr` and `removexattr` have it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsXattr {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub name: Bytes,
    /// None removes it.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub value: Option<Bytes>,
    /// `XATTR_CREATE` (1), `XATTR_REPLACE` (2).
    #[prost(uint32, tag = "4")]
    pub flags: u32,
}

/// Takes or gives up a lock. With `wait`, the answer comes only when nothing is in the way.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsLocking {
    #[prost(message, required, tag = "1")]
    pub lock: FsLock,
    #[prost(bool, tag = "2")]
    pub wait: bool,
}

/// Ends the client's session in order.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsLeave {}

/// Asks for an answer once all of the client's earlier changes are durable.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsSync {}

/// Takes back a request for a lock that still waits.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsCancel {
    /// Of the request that waits.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
}

/// A metadata server's answer to an `FsRequest`. Which fields count depends on the operation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsReply {
    /// Linux errno, 0 if it was done.
    #[prost(uint32, tag = "1")]
    pub errno: u32,
    /// Directories, then inodes, as each operation says.
    #[prost(message, repeated, tag = "2")]
    pub seen: Vec<FsSeen>,
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<FsEntry>,
    /// The listing goes on after the last entry.
    #[prost(bool, tag = "4")]
    pub more: bool,
    #[prost(message, repeated, tag = "5")]
    pub xattrs: Vec<FsXattr>,
    #[prost(message, optional, tag = "6")]
    pub lock: Option<FsLock>,
    /// Newest osdmap epoch that data may depend on.
    #[prost(uint64, tag = "7")]
    pub epoch: u64,
    /// It was done earlier, and that answer was lost: names may have changed since.
    #[prost(bool, tag = "8")]
    pub repeated: bool,
    #[prost(message, optional, tag = "9")]
    pub early: Option<FsEarly>,
    /// The newest durable batch of this server.
    #[prost(uint64, tag = "10")]
    pub durable: u64,
}

/// A name in a directory.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsEntry {
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// Where it stands in a listing: grows, and stays while the name does.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    #[prost(message, required, tag = "3")]
    pub seen: FsSeen,
}

/// Asks a client to hold no more of an inode than that.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsRecall {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(enumeration = "FsHold", tag = "2")]
    pub hold: i32,
    /// The newest grant, which the answer names.
    #[prost(uint64, tag = "3")]
    pub grant: u64,
}

/// From clients every second, and back. What is held counts while these are answered.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsAlive {
    /// Given back as it came.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    #[prost(uint64, tag = "2")]
    pub run: u64,
    /// From the server: its newest durable batch.
    #[prost(uint64, tag = "3")]
    pub durable: u64,
}

/// An administrator's command for the server of one file system. It needs no attachment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsAdmin {
    #[prost(uint32, tag = "1")]
    pub fs: u32,
    /// The command with its arguments.
    #[prost(string, tag = "2")]
    pub json: String,
}

/// The reply to `FsAdmin`: an `ErrorCode`, a sentence for people, and JSON for programs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsAdminReply {
    #[prost(enumeration = "crate::ErrorCode", tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(string, tag = "3")]
    pub json: String,
}
