//! Keys at rest on a host: encrypted disks, and sealed monitors. See `docs/internals/keys.md`.
//!
//! This crate is internal: its items can change in any release.

pub mod disk;
mod luks;
pub mod seal;
mod secret;
pub mod unlock;
pub mod wrapping;

pub use luks::check_support;
pub use secret::{random_hex, shred};
