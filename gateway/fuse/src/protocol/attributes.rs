//! What is known of a file, and what is to change of it.

use super::body::Body;
use bytes::BufMut;
use std::time::Duration;

/// A file's point in time; before 1970 the seconds are negative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Time {
    pub seconds: i64,
    pub nanoseconds: u32,
}

/// What `stat` tells.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Attributes {
    /// `st_ino`: the node's number, but for the root, whose node is always 1.
    pub inode: u64,
    pub size: u64,
    /// Space that it takes, in 512 bytes.
    pub blocks: u64,
    pub accessed: Time,
    pub modified: Time,
    pub changed: Time,
    /// Type and permissions, as `st_mode`. A node's type never changes.
    pub mode: u32,
    pub links: u32,
    pub uid: u32,
    pub gid: u32,
    /// Of a device file: its number as [`make_node`](crate::FileSystem::make_node) was told it.
    pub device: u32,
    /// Of reads and writes that suit the file. 0 is the kernel's own.
    pub block_bytes: u32,
}

impl Attributes {
    pub(super) const BYTES: usize = 88;

    pub(super) fn put(&self, out: &mut impl BufMut) {
        let times = [self.accessed, self.modified, self.changed];
        for number in [self.inode, self.size, self.blocks] {
            out.put_u64_ne(number);
        }
        for time in times {
            out.put_i64_ne(time.seconds);
        }
        for time in times {
            out.put_u32_ne(time.nanoseconds);
        }
        let flags = 0;
        for number in
            [self.mode, self.links, self.uid, self.gid, self.device, self.block_bytes, flags]
        {
            out.put_u32_ne(number);
        }
    }
}

/// Attributes, and for how long the kernel may go by them without asking.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stat {
    pub attributes: Attributes,
    pub valid: Duration,
}

impl Stat {
    /// As `fuse_attr_out`: the answer to getting or setting attributes.
    pub fn encode(&self) -> [u8; 16 + Attributes::BYTES] {
        let mut reply = [0; 16 + Attributes::BYTES];
        let mut out = &mut reply[..];
        out.put_u64_ne(self.valid.as_secs());
        out.put_u32_ne(self.valid.subsec_nanos());
        out.put_u32_ne(0);
        self.attributes.put(&mut out);
        reply
    }
}

/// What a name leads to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The number by which the kernel will speak of it. One that was removed is never used again.
    pub node: u64,
    pub attributes: Attributes,
    /// For how long the name leads there without asking.
    pub entry_valid: Duration,
    pub attributes_valid: Duration,
}

impl Entry {
    pub(super) const BYTES: usize = 40 + Attributes::BYTES;

    /// As `fuse_entry_out`: the answer to a request that finds or makes a name.
    pub fn encode(&self) -> [u8; Entry::BYTES] {
        let mut reply = [0; Entry::BYTES];
        self.put(&mut &mut reply[..]);
        reply
    }

    pub(super) fn put(&self, out: &mut impl BufMut) {
        out.put_u64_ne(self.node);
        // The generation, for numbers that are used again.
        out.put_u64_ne(0);
        out.put_u64_ne(self.entry_valid.as_secs());
        out.put_u64_ne(self.attributes_valid.as_secs());
        out.put_u32_ne(self.entry_valid.subsec_nanos());
        out.put_u32_ne(self.attributes_valid.subsec_nanos());
        self.attributes.put(out);
    }
}

/// What was found under a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Found {
    Entry(Entry),
    /// Nothing, and for so long the kernel need not ask again.
    /// [`Errno::NOENT`](super::Errno::NOENT) says the same for no time.
    Nothing {
        valid: Duration,
    },
}

impl From<Entry> for Found {
    fn from(entry: Entry) -> Found {
        Found::Entry(entry)
    }
}

impl Found {
    /// As `fuse_entry_out`: the answer to a lookup, also where nothing was found.
    pub fn encode(&self) -> [u8; Entry::BYTES] {
        match *self {
            Found::Entry(entry) => entry.encode(),
            Found::Nothing { valid } => {
                let attributes = Attributes::default();
                // Node 0 means that there is none.
                Entry { node: 0, attributes, entry_valid: valid, attributes_valid: Duration::ZERO }
                    .encode()
            }
        }
    }
}

/// A time to set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetTime {
    /// Whatever the file system's clock says.
    Now,
    At(Time),
}

/// What is to change, all at once. What is `None` stays as it is.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SetAttributes {
    /// Permissions; the type in it is the one that the node has.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    pub accessed: Option<SetTime>,
    pub modified: Option<SetTime>,
    pub changed: Option<Time>,
    /// Of ftruncate(2) and its like: the open file through which it is asked.
    pub handle: Option<u64>,
    /// With a new size: setuid goes, and setgid if the group may execute the file.
    pub kill_suid_sgid: bool,
}

impl SetAttributes {
    pub(super) fn decode(body: &mut Body) -> Option<SetAttributes> {
        let valid = body.u32()?;
        let set = |bit: u32| valid & 1 << bit != 0;
        body.skip(4)?;
        let (handle, size) = (body.u64()?, body.u64()?);
        // The lock owner, of a time when locks could be mandatory.
        body.skip(8)?;
        let seconds = [body.u64()? as i64, body.u64()? as i64, body.u64()? as i64];
        let mut times = [Time::default(); 3];
        for (time, seconds) in times.iter_mut().zip(seconds) {
            *time = Time { seconds, nanoseconds: body.u32()? };
        }
        let [accessed, modified, changed] = times;
        let time = |is_set: bool, now: bool, time: Time| {
            is_set.then_some(if now { SetTime::Now } else { SetTime::At(time) })
        };
        let mode = body.u32()?;
        body.skip(4)?;
        let (uid, gid) = (body.u32()?, body.u32()?);
        body.skip(4)?;
        Some(SetAttributes {
            mode: set(0).then_some(mode),
            uid: set(1).then_some(uid),
            gid: set(2).then_some(gid),
            size: set(3).then_some(size),
            accessed: time(set(4), set(7), accessed),
            modified: time(set(5), set(8), modified),
            changed: set(10).then_some(changed),
            handle: set(6).then_some(handle),
            kill_suid_sgid: set(11),
        })
    }
}
