//! What the end-to-end tests share: a dev cluster of real processes run by the real binary, a small
//! NBD client of its own, and a writer of self-describing blocks that remembers outside the cluster
//! what was acknowledged.

pub mod claim;
pub mod cluster;
pub mod daemon;
pub mod file_writer;
pub mod files;
pub mod fio;
pub mod machine_mount;
pub mod machines;
pub mod mounts;
pub mod nbd;
pub mod node;
pub mod page;
pub mod releases;
pub mod sample;
pub mod thrash;
pub mod tool;
pub mod writer;
