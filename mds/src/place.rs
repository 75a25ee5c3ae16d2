//! Where records lie: rows in the omaps of objects in the metadata pool.
//!
//! | object | row | value |
//! |---|---|---|
//! | `main` | `k`; `n`; `c` | key of the name hash; next inode number; next session number |
//! | | `s` session | who it is |
//! | | `a` session | its next inode number; the rest of that chunk is its own |
//! | | `r` session, request | what a request did, until its answer has arrived |
//! | `inodes.CHUNK` | number | the inode |
//! | | number, `x`, name | an extended attribute |
//! | `names.DIRECTORY.LAYER.FRAGMENT` | position, name | number, type |
//! | `purge.SHARD` | number, generation | up to where data of that generation is to be removed |
//! | | number, -1 | an inode without a name, which goes when nobody has it open |
//!
//! Numbers in keys are big-endian, so that rows sort as they count. Inode numbers are never used
//! again, and so neither are the objects named for them.

use bytes::Bytes;

/// Inodes that share an object: those made in a row are read together.
pub const CHUNK_INODES: u64 = 512;
const PURGE_SHARDS: u64 = 16;

/// One object of the metadata pool.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Place {
    Main,
    Inodes(u64),
    Names { dir: u64, layer: u32, fragment: u64 },
    Purge(u64),
}

impl Place {
    /// The object that has an inode and its extended attributes: that of its chunk.
    pub fn of_inode(ino: u64) -> Place {
        Place::Inodes(ino / CHUNK_INODES)
    }

    /// The shard in which it is noted what of an inode is to be removed.
    pub fn of_purge(ino: u64) -> Place {
        Place::Purge(ino % PURGE_SHARDS)
    }

    /// All shards of what is to be removed.
    pub fn purges() -> impl Iterator<Item = Place> {
        (0..PURGE_SHARDS).map(Place::Purge)
    }

    /// The object's name in the file system's namespace, as in the table above.
    pub fn object_name(self) -> String {
        match self {
            Place::Main => "main".into(),
            Place::Inodes(chunk) => format!("inodes.{chunk:x}"),
            Place::Names { dir, layer, fragment } => format!("names.{dir:x}.{layer}.{fragment:x}"),
            Place::Purge(shard) => format!("purge.{shard:x}"),
        }
    }

    /// As a journal has it.
    pub fn to_numbers(self) -> (u32, u64, u32, u64) {
        match self {
            Place::Main => (1, 0, 0, 0),
            Place::Inodes(chunk) => (2, chunk, 0, 0),
            Place::Names { dir, layer, fragment } => (3, dir, layer, fragment),
            Place::Purge(shard) => (4, shard, 0, 0),
        }
    }

    /// Reads back what `to_numbers` gave; `None` for an unknown kind.
    pub fn from_numbers(kind: u32, a: u64, b: u32, c: u64) -> Option<Place> {
        match kind {
            1 => Some(Place::Main),
            2 => Some(Place::Inodes(a)),
            3 => Some(Place::Names { dir: a, layer: b, fragment: c }),
            4 => Some(Place::Purge(a)),
            _ => None,
        }
    }
}

/// Keys of rows.
pub mod key {
    use super::Bytes;

    /// The row of `main` with the key by which names are hashed.
    pub const HASH_KEY: &[u8] = b"k";
    /// The row of `main` with the first inode number that no session was given.
    pub const NEXT_INODE: &[u8] = b"n";
    /// The row of `main` with the number that the next session gets.
    pub const NEXT_SESSION: &[u8] = b"c";
    /// The first byte of the keys that `session` makes.
    pub const SESSIONS: u8 = b's';
    /// The first byte of the keys that `answer` makes.
    pub const ANSWERS: u8 = b'r';
    /// The first byte of the keys that `numbers` makes.
    pub const NUMBERS: u8 = b'a';
    const XATTRS: u8 = b'x';

    /// The row of `main` that says who a session is: a `SessionRecord`.
    pub fn session(session: u64) -> Bytes {
        joined(&[&[SESSIONS], &session.to_be_bytes()])
    }

    /// The row of `main` with a session's next inode number.
    pub fn numbers(session: u64) -> Bytes {
        joined(&[&[NUMBERS], &session.to_be_bytes()])
    }

    /// The row of `main` that says what a session's request did: an `AnswerRecord`.
    pub fn answer(session: u64, seq: u64) -> Bytes {
        joined(&[&[ANSWERS], &session.to_be_bytes(), &seq.to_be_bytes()])
    }

    /// The row of an inode in its chunk.
    pub fn inode(ino: u64) -> Bytes {
        Bytes::copy_from_slice(&ino.to_be_bytes())
    }

    /// The row of an extended attribute, behind that of its inode. With an empty name, the prefix
    /// of all of them.
    pub fn xattr(ino: u64, name: &[u8]) -> Bytes {
        joined(&[&ino.to_be_bytes(), &[XATTRS], name])
    }

    /// The row of a name in a fragment of its directory; such rows sort by position.
    pub fn name(position: u64, name: &[u8]) -> Bytes {
        joined(&[&position.to_be_bytes(), name])
    }

    /// The row of a purge shard that says up to where a generation of a file's data is to be
    /// removed.
    pub fn purge(ino: u64, generation: u64) -> Bytes {
        joined(&[&ino.to_be_bytes(), &generation.to_be_bytes()])
    }

    /// Of an inode without a name.
    pub fn orphan(ino: u64) -> Bytes {
        purge(ino, u64::MAX)
    }

    /// The number that a key begins with.
    pub fn number(key: &[u8]) -> Option<u64> {
        key.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
    }

    fn joined(parts: &[&[u8]]) -> Bytes {
        parts.concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let names = Place::Names { dir: 5, layer: 1, fragment: 7 };
        let places = [Place::Main, Place::of_inode(70_000), Place::of_purge(9), names];
        assert_eq!(places.map(Place::object_name).join(" "), "main inodes.88 purge.9 names.5.1.7");
        let keys = [
            key::session(1),
            key::numbers(2),
            key::answer(3, 4),
            key::inode(5),
            key::xattr(6, b"x"),
            key::name(7, b"n"),
            key::purge(8, 9),
            key::orphan(10),
        ];
        assert_eq!(
            format!("{:x}", Bytes::from(keys.concat())),
            "73000000000000000161000000000000000272000000000000000300000000000000040000000000\
             0000050000000000000006787800000000000000076e000000000000000800000000000000090000\
             00000000000affffffffffffffff"
        );
    }
}
