//! Log recovery: bringing what members miss, object by object.
//!
//! ```text
//!   missing at the primary        missing at members
//!        | Pull to a source            ^ Push
//!        v                             |
//!   Push from the source  ------>  primary has it
//! ```
//!
//! The primary drives it. What a client waits for goes first and past all slots ([`engine`]); the
//! rest goes in log order, under slots here and at the members ([`gate`]), and under a throttle
//! that all PGs share ([`throttle`](crate::pg::shared::throttle)). An object goes out in pieces
//! ([`transfers`](crate::pg::state::transfers)) and comes in whole or not at all ([`sink`]).
//!
//! Whoever lacks much has no seat meanwhile, and operations do not wait for it ([`lacking`]).
//!
//! What the receiver has under another name, as clones share it, is not sent again ([`origin`]).
//!
//! What nobody has is unfound ([`unfound`]): an administrator may give up its newest version
//! ([`revert`]). A copy with unacknowledged writes is the last resort ([`salvage`]).
//!
//! A source whose disk returns bad bytes, or none, is one that misses the object: another one is
//! asked, and the bad copy is written anew. A disk that gave none is asked again when nobody else
//! is left ([`bad_copies`]).

mod bad_copies;
mod engine;
mod gate;
mod hooks;
mod lacking;
mod no_room;
mod origin;
mod parents;
mod revert;
mod rows;
mod salvage;
pub(crate) mod siblings;
mod sink;
mod sources;
mod unfound;

pub use sink::leftovers;

#[cfg(test)]
mod tests;
