//! The OSD: one reactor, many PGs, one store. [`Osd`] is a [`nacre_types::Machine`]; `runtime` and
//! `sim` drive it.
//!
//! **Architecture Invariant:** protocol only: no I/O, no clock, no randomness but the seed's. An
//! acknowledgement leaves only while the commit of what it promises is handled.
//!
//! Its rooms, from the lowest to the highest: each may use only what comes before it in this table,
//! which `cargo xtask tidy` reads and holds it to.
//!
//! | room | holds |
//! |---|---|
//! | `config` | who an OSD is, and its settings |
//! | `event` | what happens to it, and what it does |
//! | `token` | what requests to the store were for |
//! | `log` | a PG's log, what copies miss, past intervals: in memory, in messages, on the disk |
//! | `objects` | what operations on objects mean: data, snapshots, watchers, rights |
//! | `stages` | where the time of measured operations goes |
//! | `perf` | cumulative performance counters |
//! | `qos` | limits, and fair shares between tenants |
//! | `pg` | what a PG remembers, what PGs share, and what they see of the world |
//! | `peering` | from the start of an interval to one history that all members agree on |
//! | `replication` | writes to all members, their commits, read leases |
//! | `recovery` | bringing what members miss, by the log |
//! | `backfill` | filling whom the log cannot bring up to date |
//! | `scrub` | comparing copies |
//! | `coding` | erasure coding on the primary: stripes, their repair and their deletion |
//! | `operations` | clients' operations and the trimming of snapshots |
//! | `split` | dividing a copy when its pool gets more PGs |
//! | `machine` | the OSD: messages, maps, heartbeats, and its PGs' turns |

mod backfill;
mod coding;
mod config;
mod event;
pub mod log;
mod machine;
pub mod objects;
mod operations;
mod peering;
mod perf;
pub mod pg;
mod qos;
mod recovery;
mod replication;
mod scrub;
mod split;
mod stages;
#[cfg(test)]
mod testing;
mod token;

pub use config::{OsdConfig, Tunables};
pub use event::{OsdEffect, OsdEvent};
pub use machine::{OpenError, Osd};
pub use peering::{Choice, PriorSet, Sizes, choose_acting};

#[cfg(test)]
mod tests;
