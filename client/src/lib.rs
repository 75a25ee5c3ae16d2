//! The client of a cluster: objects, block images, and the commands of the monitors and OSDs.
//!
//! ```text
//!  Image, Pool, Cluster   async API: plain futures, one thread, any executor
//!         |
//!     Objecter            machine: routes by the osdmap, resends, keeps order, times out
//!         |
//!  ClientEvent / ClientEffect   the driver's (runtime or sim): sessions, clock
//! ```
//!
//! **Architecture Invariant:** no executor, clock, socket or thread here. The driver steps the
//! machine behind [`Cluster`] and polls nothing; whoever calls the API polls its own futures.

mod beacon;
mod cluster;
mod concurrent;
mod config;
mod event;
pub mod fs;
mod guard;
pub mod image;
mod index;
mod list;
mod locks;
mod mirror_guard;
mod objecter;
#[doc(hidden)]
pub mod order;
mod osd_commands;
mod pool;
mod request;
mod slot;
mod watch;

pub use beacon::{Beacons, Duty};
pub use cluster::{Cluster, MigrationObserver};
pub use config::ClientConfig;
pub use event::{ClientEffect, ClientEvent};
pub use image::{Image, OpenOptions};
pub use list::{ListCursor, ListedObject};
pub use locks::{Lease, LockRequest};
pub use nacre_wire::{ErrorCode, OpError};
pub use objecter::{Heard, MonitorContact, Objecter, Waiting};
pub use pool::{Object, Pool, SnapContext};
pub use request::{ObjectRequest, Response};
pub use watch::{Notice, WatchStream};

/// What every operation of this crate returns.
pub type Result<T> = std::result::Result<T, OpError>;

/// Turns `NotFound` into `None`.
pub fn if_found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// So that the fake cluster of the tests names this crate as crates above do, which use it too.
#[cfg(test)]
extern crate self as nacre_client;
#[cfg(test)]
mod tests;
