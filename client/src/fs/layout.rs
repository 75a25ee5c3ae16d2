//! How a file system lies in its pools, as far as clients have to know.

use nacre_wire::messages::FsInode;

/// The inode that is mounted.
pub const ROOT: u64 = 1;
/// Bytes of file data in one object.
pub const DATA_OBJECT_BYTES: u64 = 4 << 20;
/// Longest file.
pub const FILE_BYTES_MAX: u64 = 16 << 40;
/// Longest name in a directory.
pub const NAME_BYTES_MAX: usize = 255;

/// The bits of a mode that say an inode's type: `S_IFMT`.
pub const TYPE_MASK: u32 = 0o170_000;
/// The type of a directory in a mode: `S_IFDIR`.
pub const DIRECTORY: u32 = 0o040_000;
/// The type of a regular file in a mode: `S_IFREG`.
pub const REGULAR: u32 = 0o100_000;
/// The type of a symbolic link in a mode: `S_IFLNK`.
pub const SYMLINK: u32 = 0o120_000;

/// The name of the virtual directory that lists a directory's snapshots.
pub const SNAP_DIR_NAME: &[u8] = b".snap";
/// The bits of a stored inode number. Those above, except for the sign bit, are its [`Scope`].
const INO_BITS: u32 = 40;
/// One more than the highest snapshot number.
const SNAP_DIR_SCOPE: u32 = (1 << 23) - 1;

/// Which view of a stored inode an inode number stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Live,
    /// The inode as it was at the snapshot with this number.
    Snapshot(u32),
    /// The `.snap` of that directory.
    SnapDir,
}

impl Scope {
    /// The scope of an inode number, and the number of the stored inode.
    pub fn split(ino: u64) -> (Scope, u64) {
        let scope = match (ino >> INO_BITS) as u32 {
            0 => Scope::Live,
            SNAP_DIR_SCOPE => Scope::SnapDir,
            number => Scope::Snapshot(number),
        };
        (scope, ino & ((1 << INO_BITS) - 1))
    }

    /// The inverse of [`split`](Self::split).
    pub fn join(self, ino: u64) -> u64 {
        let high = match self {
            Scope::Live => 0,
            Scope::Snapshot(number) => number,
            Scope::SnapDir => SNAP_DIR_SCOPE,
        };
        u64::from(high) << INO_BITS | ino
    }
}

/// Whether an inode is neither a `.snap` nor below one.
pub fn is_live(ino: u64) -> bool {
    Scope::split(ino).0 == Scope::Live
}

/// The namespace of a file system, in both of its pools.
pub fn namespace(fs: u32) -> String {
    format!("fs{fs}")
}

/// The name of an object with file data, in the data pool.
pub fn data_object(ino: u64, generation: u64, index: u64) -> String {
    format!("{}{index:x}", data_prefix(ino, generation))
}

/// What the names of all objects of a file's generation begin with.
pub fn data_prefix(ino: u64, generation: u64) -> String {
    format!("{ino:x}.{generation:x}.")
}

pub fn is_directory(inode: &FsInode) -> bool {
    inode.mode & TYPE_MASK == DIRECTORY
}

/// Whether the inode is a regular file: no directory, symlink or special file.
pub fn is_file(inode: &FsInode) -> bool {
    inode.mode & TYPE_MASK == REGULAR
}
