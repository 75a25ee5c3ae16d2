//! The messages and fields that the released types of `nacre-wire` have no place for.
//! `docs/internals/upgrades.md` says how to add one.
//!
//! ```text
//!                     +-- carrier.rs: a frame kind or payload field of its own --+
//! typed value, sent --+                                                          +--> receive()
//!                     +-- legacy.rs: the frozen encodings of release 0.3.0 ------+       |
//!                                                                                        v
//!                                       table.rs: kind, level, permitted senders --> Extension
//! ```
//!
//! **Architecture Invariant:** every packet passes [`receive`] before a machine acts on it. Only
//! `legacy.rs` knows in which older message an extension of release 0.3.0 travels, and
//! `cargo xtask tidy` keeps it so.

mod bodies;
pub mod carrier;
mod error;
mod legacy;
mod receive;
mod table;

pub use bodies::*;
pub use error::Error;
pub use legacy::{Attached, Embedded, Standalone, attach, packet};
pub use receive::{Extensions, may_come, receive};
pub use table::{Body, Extension, Form, Kind};

#[cfg(test)]
mod tests;
