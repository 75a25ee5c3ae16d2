//! The operations that the kernel asks for.

use super::attributes::SetAttributes;
use super::body::Body;
use super::init::Init;
use super::lock::Lock;
use bytes::Bytes;

/// One operation on the node that the request names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    Init(Init),
    Lookup {
        name: Bytes,
    },
    /// How often each node was found that the kernel no longer knows. Not answered.
    Forget(Vec<(u64, u64)>),
    GetAttributes {
        handle: Option<u64>,
    },
    SetAttributes(SetAttributes),
    ReadLink,
    Symlink {
        name: Bytes,
        target: Bytes,
    },
    MakeNode {
        name: Bytes,
        mode: u32,
        device: u32,
        umask: u32,
    },
    MakeDirectory {
        name: Bytes,
        mode: u32,
        umask: u32,
    },
    Unlink {
        name: Bytes,
    },
    RemoveDirectory {
        name: Bytes,
    },
    Rename {
        name: Bytes,
        new_parent: u64,
        new_name: Bytes,
        flags: u32,
    },
    /// The request's node is the directory of the new name.
    Link {
        node: u64,
        name: Bytes,
    },
    Open {
        flags: u32,
    },
    Create {
        name: Bytes,
        mode: u32,
        flags: u32,
        umask: u32,
    },
    /// A file without a name, in the directory that the request names.
    TemporaryFile {
        mode: u32,
        flags: u32,
        umask: u32,
    },
    Read {
        handle: u64,
        offset: u64,
        length: u32,
    },
    Write(Write),
    Flush {
        handle: u64,
        lock_owner: u64,
    },
    Release {
        handle: u64,
        flock_owner: Option<u64>,
    },
    Sync {
        handle: u64,
        data_only: bool,
    },
    OpenDirectory {
        flags: u32,
    },
    ReadDirectory {
        handle: u64,
        offset: u64,
        room: u32,
        with_entries: bool,
    },
    ReleaseDirectory {
        handle: u64,
    },
    SyncDirectory {
        handle: u64,
        data_only: bool,
    },
    /// `room` 0: only the value's length is asked for.
    GetXattr {
        name: Bytes,
        room: u32,
    },
    ListXattrs {
        room: u32,
    },
    SetXattr(SetXattr),
    RemoveXattr {
        name: Bytes,
    },
    Statfs,
    Access {
        mask: u32,
    },
    GetLock {
        handle: u64,
        lock: Lock,
    },
    SetLock {
        handle: u64,
        lock: Lock,
        wait: bool,
    },
    Allocate {
        handle: u64,
        offset: u64,
        length: u64,
        mode: u32,
    },
    Seek {
        handle: u64,
        offset: u64,
        to: SeekTo,
    },
    CopyRange {
        from: Place,
        to: Place,
        length: u64,
        /// Linux before 6.17 takes the length of what was copied as 32 bits.
        long: bool,
    },
    /// Not answered.
    Interrupt {
        unique: u64,
    },
    Destroy,
    Ioctl,
    /// Any other, by its number.
    Other(u32),
}

/// Data for a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    pub handle: u64,
    pub offset: u64,
    pub data: Bytes,
    /// Of open(2), as the open file has them now. With `O_APPEND` the offset is where the kernel
    /// believes the end to be. If others have appended since, the data belongs behind theirs, and
    /// the kernel's pages are wrong from `offset` on until they are taken back.
    pub flags: u32,
    /// Setuid goes, and setgid if the group may execute the file.
    pub kill_suid_sgid: bool,
    /// A mapped page is written back: the handle is one of the file's, not that of the writer.
    pub from_cache: bool,
}

/// An extended attribute that a node is to have, as setxattr(2) gives it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetXattr {
    pub name: Bytes,
    pub value: Bytes,
    pub mode: XattrMode,
    /// With an ACL: setgid goes, as whoever sets it is not of the file's group.
    pub kill_sgid: bool,
}

/// Whether an xattr may be there already.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum XattrMode {
    Either,
    /// It must not: `EEXIST`.
    Create,
    /// It must: `ENODATA`.
    Replace,
}

/// What seek looks for, from the offset on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SeekTo {
    Data,
    Hole,
}

/// A place in an open file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    pub node: u64,
    pub handle: u64,
    pub offset: u64,
}

impl Operation {
    /// Bytes of the longest name in a directory that it speaks of.
    pub fn name_bytes(&self) -> usize {
        match self {
            Operation::Lookup { name }
            | Operation::Symlink { name, .. }
            | Operation::MakeNode { name, .. }
            | Operation::MakeDirectory { name, .. }
            | Operation::Unlink { name }
            | Operation::RemoveDirectory { name }
            | Operation::Link { name, .. }
            | Operation::Create { name, .. } => name.len(),
            Operation::Rename { name, new_name, .. } => name.len().max(new_name.len()),
            _ => 0,
        }
    }

    /// `code` and what follows the header of a request for `node`; `None` if the two do not fit.
    pub(super) fn decode(code: u32, node: u64, body: &mut Body) -> Option<Operation> {
        Some(match code {
            1 => Operation::Lookup { name: body.name()? },
            2 => Operation::Forget(vec![(node, body.u64()?)]),
            3 => {
                let flags = body.u32()?;
                body.skip(4)?;
                let handle = body.u64()?;
                Operation::GetAttributes { handle: (flags & 1 != 0).then_some(handle) }
            }
            4 => Operation::SetAttributes(SetAttributes::decode(body)?),
            5 => Operation::ReadLink,
            6 => Operation::Symlink { name: body.name()?, target: body.text()? },
            8 => {
                let (mode, device, umask) = (body.u32()?, body.u32()?, body.u32()?);
                body.skip(4)?;
                Operation::MakeNode { name: body.name()?, mode, device, umask }
            }
            9 => {
                let (mode, umask) = (body.u32()?, body.u32()?);
                Operation::MakeDirectory { name: body.name()?, mode, umask }
            }
            10 => Operation::Unlink { name: body.name()? },
            11 => Operation::RemoveDirectory { name: body.name()? },
            12 | 45 => {
                let new_parent = body.u64()?;
                let flags = if code == 45 { body.u64()? as u32 } else { 0 };
                let (name, new_name) = (body.name()?, body.name()?);
                Operation::Rename { name, new_parent, new_name, flags }
            }
            13 => Operation::Link { node: body.u64()?, name: body.name()? },
            14 => Operation::Open { flags: body.u32()? },
            15 => {
                let (handle, offset, length) = (body.u64()?, body.u64()?, body.u32()?);
                Operation::Read { handle, offset, length }
            }
            16 => Operation::Write(Write::decode(body)?),
            17 => Operation::Statfs,
            18 => {
                /// What the locks of flock(2) belong to goes with the open file.
                const FLOCK_UNLOCK: u32 = 1 << 1;
                let handle = body.u64()?;
                body.skip(4)?;
                let (flags, owner) = (body.u32()?, body.u64()?);
                let flock_owner = (flags & FLOCK_UNLOCK != 0).then_some(owner);
                Operation::Release { handle, flock_owner }
            }
            20 => {
                let (handle, data_only) = sync(body)?;
                Operation::Sync { handle, data_only }
            }
            21 => Operation::SetXattr(SetXattr::decode(body)?),
            22 => {
                let room = body.u32()?;
                body.skip(4)?;
                Operation::GetXattr { name: body.name()?, room }
            }
            23 => Operation::ListXattrs { room: body.u32()? },
            24 => Operation::RemoveXattr { name: body.name()? },
            25 => {
                let handle = body.u64()?;
                body.skip(8)?;
                Operation::Flush { handle, lock_owner: body.u64()? }
            }
            26 => Operation::Init(Init::decode(body)?),
            27 => Operation::OpenDirectory { flags: body.u32()? },
            28 | 44 => {
                let (handle, offset, room) = (body.u64()?, body.u64()?, body.u32()?);
                Operation::ReadDirectory { handle, offset, room, with_entries: code == 44 }
            }
            29 => Operation::ReleaseDirectory { handle: body.u64()? },
            30 => {
                let (handle, data_only) = sync(body)?;
                Operation::SyncDirectory { handle, data_only }
            }
            31..=33 => {
                let (handle, lock) = (body.u64()?, Lock::decode(body)?);
                match code {
                    31 => Operation::GetLock { handle, lock },
                    _ => Operation::SetLock { handle, lock, wait: code == 33 },
                }
            }
            34 => Operation::Access { mask: body.u32()? },
            35 | 51 => {
                let (flags, mode, umask) = (body.u32()?, body.u32()?, body.u32()?);
                body.skip(4)?;
                match code {
                    35 => Operation::Create { name: body.name()?, mode, flags, umask },
                    _ => Operation::TemporaryFile { mode, flags, umask },
                }
            }
            36 => Operation::Interrupt { unique: body.u64()? },
            38 => Operation::Destroy,
            39 => Operation::Ioctl,
            42 => {
                let count = body.u32()? as usize;
                body.skip(4)?;
                // The list is as long as it says, else the rest would be lost without a word.
                if body.0.len() != count.checked_mul(16)? {
                    return None;
                }
                let mut nodes = Vec::with_capacity(count);
                for _ in 0..count {
                    nodes.push((body.u64()?, body.u64()?));
                }
                Operation::Forget(nodes)
            }
            43 => {
                let (handle, offset, length) = (body.u64()?, body.u64()?, body.u64()?);
                Operation::Allocate { handle, offset, length, mode: body.u32()? }
            }
            46 => {
                let (handle, offset) = (body.u64()?, body.u64()?);
                let to = match body.u32()? {
                    3 => SeekTo::Data,
                    4 => SeekTo::Hole,
                    // The kernel knows the others itself.
                    _ => return None,
                };
                Operation::Seek { handle, offset, to }
            }
            47 | 53 => {
                let from = Place { node, handle: body.u64()?, offset: body.u64()? };
                let to = Place { node: body.u64()?, handle: body.u64()?, offset: body.u64()? };
                Operation::CopyRange { from, to, length: body.u64()?, long: code == 53 }
            }
            other => Operation::Other(other),
        })
    }
}

/// A handle, and whether only data is to be durable.
fn sync(body: &mut Body) -> Option<(u64, bool)> {
    Some((body.u64()?, body.u32()? & 1 != 0))
}

impl Write {
    fn decode(body: &mut Body) -> Option<Write> {
        const FROM_CACHE: u32 = 1 << 0;
        const KILL_SUID_SGID: u32 = 1 << 2;
        let (handle, offset, length) = (body.u64()?, body.u64()?, body.u32()?);
        let how = body.u32()?;
        body.skip(8)?;
        let flags = body.u32()?;
        body.skip(4)?;
        Some(Write {
            handle,
            offset,
            data: body.rest(length)?,
            flags,
            kill_suid_sgid: how & KILL_SUID_SGID != 0,
            from_cache: how & FROM_CACHE != 0,
        })
    }
}

impl SetXattr {
    fn decode(body: &mut Body) -> Option<SetXattr> {
        const KILL_SGID: u32 = 1;
        let length = body.u32()?;
        let mode = match body.u32()? {
            0 => XattrMode::Either,
            1 => XattrMode::Create,
            2 => XattrMode::Replace,
            _ => return None,
        };
        // Here stand eight bytes more if that was agreed on, or the name. A server that has taken
        // over does not know what was, but no name begins with such bytes.
        let first = u32::from_ne_bytes(*body.0.first_chunk()?);
        let kill_sgid = first == KILL_SGID;
        if first <= KILL_SGID {
            body.skip(8)?;
        }
        let name = body.name()?;
        Some(SetXattr { name, value: body.rest(length)?, mode, kill_sgid })
    }
}
