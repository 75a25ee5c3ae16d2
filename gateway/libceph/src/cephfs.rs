//! `libcephfs`: files by path, and by inode.
