//! The commands that move data in bulk: import, export, migration and benchmarks.
//!
//! This crate is on the data path. Keep its commands neither generic nor async, or the caller
//! compiles them.
//!
//! This crate is internal: its items can change in any release.

mod bench;
pub mod files;
pub mod formats;
pub mod image;
pub mod image_migration;
pub mod object;
