//! The protocol that mirrors images, groups and subvolumes between two sites.
//!
//! Each [`Site`] keeps a [`Record`] of each mirror. It changes only its own, and reads the peer's.
//! The crate is pure, so that the simulator runs it. See `docs/internals/mirroring.md`.
//!
//! This crate is internal: its items can change in any release.

/// Calls the function of that name for the kind of data that a site stores.
macro_rules! storage {
    ($site:expr, $function:ident($($argument:expr),*)) => {
        match $site.fs.is_some() {
            true => Box::pin(crate::subvolumes::$function($($argument),*)).await,
            false => Box::pin(crate::images::$function($($argument),*)).await,
        }
    };
}

mod follow;
mod images;
mod lineage;
mod link;
mod record;
mod roles;
mod site;
mod subvolumes;
#[cfg(test)]
mod tests;
mod turn;

pub use link::Link;
pub use record::{Kind, Member, Point, Record, Role, State};
pub use site::{Connect, MIRRORS_MAX, Site, peer_entity};
pub use turn::is_contention;
