//! Where records lie: rows in the omaps of objects in the metadata pool.
//!
//! | object | row | value |
//! |---|---|---|
//! | `main` | `k`; `n`; `c` | key of the name hash; next inode number; next session number |
//! | | `s` session | who it is |
//! | | `a` session | its next inode number; the rest of that chunk is its own |
//! | | `r` session, request | what a request did, until its answer has arrived |
//! | | `g` session | the locks of an evicted NFS server, during its grace period |
//! | | `f` | the least `rctime` of all directories |
//! | | `q` | how far the tree is counted |
//! | | `u` number | the charge of an unlinked file that is open |
//! | | `w` number | the file has a reservation: which of its size stamps count |
//! | `inodes.CHUNK` | number | the inode |
//! | | number, `a`, 0 or 1 | the access ACL; the default ACL |
//! | | number, `l`, directory, name | a back-link: the generation in which it was counted |
//! | | number, `q`; number, `t` | a directory's quota; its totals |
//! | | number, `x`, name | an extended attribute |
//! | `names.DIRECTORY.LAYER.FRAGMENT` | position, name | number, type |
//! | `purge.SHARD` | number, generation | up to where data of that generation is to be removed |
//! | | number, -1 | an inode without a name, which goes when nobody has it open |
//! | `undo.PAGE` | number | what one scrub repair replaced |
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
    Undo(u64),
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
            Place::Undo(page) => format!("undo.{page:x}"),
        }
    }

    /// The inverse of [`object_name`](Self::object_name), also for an object that has moved.
    pub(crate) fn of_object(name: &str) -> Option<Place> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        Some(match name.split('~').next()?.split('.').collect::<Vec<_>>()[..] {
            ["main"] => Place::Main,
            ["inodes", chunk] => Place::Inodes(hex(chunk)?),
            ["names", dir, layer, fragment] => Place::Names {
                dir: hex(dir)?,
                layer: layer.parse().ok()?,
                fragment: hex(fragment)?,
            },
            ["purge", shard] => Place::Purge(hex(shard)?),
            ["undo", page] => Place::Undo(hex(page)?),
            _ => return None,
        })
    }

    /// As a journal has it.
    pub fn to_numbers(self) -> (u32, u64, u32, u64) {
        match self {
            Place::Main => (1, 0, 0, 0),
            Place::Inodes(chunk) => (2, chunk, 0, 0),
            Place::Names { dir, layer, fragment } => (3, dir, layer, fragment),
            Place::Purge(shard) => (4, shard, 0, 0),
            Place::Undo(page) => (9, page, 0, 0),
        }
    }

    /// Reads back what `to_numbers` gave; `None` for an unknown kind.
    pub fn from_numbers(kind: u32, a: u64, b: u32, c: u64) -> Option<Place> {
        match kind {
            1 => Some(Place::Main),
            2 => Some(Place::Inodes(a)),
            3 => Some(Place::Names { dir: a, layer: b, fragment: c }),
            4 => Some(Place::Purge(a)),
            9 => Some(Place::Undo(a)),
            _ => None,
        }
    }
}

/// Keys of rows.
pub mod key {
    use super::Bytes;
    use std::ops::{Range, RangeInclusive};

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
    /// The first byte of the keys that `grace` makes.
    pub const GRACES: u8 = b'g';
    /// The row of `main` with the `CountRecord`. Without it, the tree has no totals.
    pub const COUNT: &[u8] = b"q";
    /// The row of `main` with a time that counts for the `rctime` of every directory. Level 3.
    pub const CTIME_FLOOR: &[u8] = b"f";
    /// The row of a clone's `main` with the ID of the tree that the stored sessions belong to.
    pub const SESSIONS_OWNER: &[u8] = b"t";
    const XATTRS: u8 = b'x';
    const BACK_LINKS: u8 = b'l';
    const TOTALS: u8 = b't';

    /// Whether a row of `main` belongs to a session.
    pub fn is_of_session(key: &[u8]) -> bool {
        matches!(key.first(), Some(&(SESSIONS | ANSWERS | NUMBERS | GRACES)))
    }

    /// The row of `main` that says who a session is: a `SessionRecord`.
    pub fn session(session: u64) -> Bytes {
        joined(&[&[SESSIONS], &session.to_be_bytes()])
    }

    /// The row of `main` with a former session's `GraceRecord`.
    pub fn grace(session: u64) -> Bytes {
        joined(&[&[GRACES], &session.to_be_bytes()])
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

    /// The row of an inode's access ACL or default ACL.
    pub fn acl(ino: u64, is_default: bool) -> Bytes {
        joined(&[&ino.to_be_bytes(), &[b'a', is_default.into()]])
    }

    /// The row that leads from an inode to one of its names.
    pub fn back_link(ino: u64, dir: u64, name: &[u8]) -> Bytes {
        joined(&[&ino.to_be_bytes(), &[BACK_LINKS], &dir.to_be_bytes(), name])
    }

    /// All back-links of an inode.
    pub fn back_links(ino: u64) -> Range<Bytes> {
        back_link(ino, 0, &[])..joined(&[&ino.to_be_bytes(), &[BACK_LINKS + 1]])
    }

    /// The back-links of an inode to one directory.
    pub fn back_links_in(ino: u64, dir: u64) -> Range<Bytes> {
        back_link(ino, dir, &[])..back_link(ino, dir.saturating_add(1), &[])
    }

    /// The directory and the name, if a key in a chunk is that of a back-link.
    pub fn back_link_parts(key: &[u8]) -> Option<(u64, &[u8])> {
        let rest = key.get(8..)?.strip_prefix(&[BACK_LINKS])?;
        Some((number(rest)?, &rest[8..]))
    }

    /// The row with a directory's `TotalsRecord`.
    pub fn totals(dir: u64) -> Bytes {
        joined(&[&dir.to_be_bytes(), &[TOTALS]])
    }

    /// The row with a directory's `QuotaRecord`.
    pub fn quota(dir: u64) -> Bytes {
        joined(&[&dir.to_be_bytes(), b"q"])
    }

    /// Whether a row in a chunk follows from other rows. Changing it does not change its inode.
    pub fn is_derived(key: &[u8]) -> bool {
        matches!(key.get(8), Some(&(BACK_LINKS | TOTALS)))
    }

    /// The row of `main` with a file's `UnlinkedRecord`.
    pub fn unlinked(ino: u64) -> Bytes {
        joined(&[b"u", &ino.to_be_bytes()])
    }

    pub fn all_unlinked() -> RangeInclusive<Bytes> {
        unlinked(0)..=unlinked(u64::MAX)
    }

    /// The row of `main` that lists a file whose limit is above its size.
    pub fn reserving(ino: u64) -> Bytes {
        joined(&[b"w", &ino.to_be_bytes()])
    }

    pub fn all_reserving() -> RangeInclusive<Bytes> {
        reserving(0)..=reserving(u64::MAX)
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
        for place in places.into_iter().chain([Place::Undo(26)]) {
            assert_eq!(Place::of_object(&place.object_name()), Some(place));
            assert_eq!(Place::of_object(&format!("{}~1f", place.object_name())), Some(place));
        }
        assert_eq!(["journal.1.0", "~main", "inodes.x"].map(Place::of_object), [None; 3]);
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
