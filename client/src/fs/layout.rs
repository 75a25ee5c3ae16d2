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
