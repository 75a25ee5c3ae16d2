//! The calls of a move that does not throttle writers. The *backlog* is the offered rows that have
//! changed since they were copied.
//!
//! Each replaces a call of level 1 and leaves the same state, so a gateway of level 1 can continue
//! the move. They need cluster level 2: an older OSD would return only a part of a large backlog.

use super::{ClearNotes, HandOver, OfferKeys};

/// As [`OfferKeys`], without throttling writers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OfferUnthrottled {
    #[prost(message, required, tag = "1")]
    pub offer: OfferKeys,
}

/// As [`super::GetNotes`], with as many notes as one call can carry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetBacklog {}

/// As [`ClearNotes`], for a reply to [`GetBacklog`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClearBacklog {
    #[prost(message, required, tag = "1")]
    pub clear: ClearNotes,
    /// The mover cannot catch up unless writers wait.
    #[prost(bool, tag = "2")]
    pub throttle: bool,
}

/// As [`HandOver`], with any backlog that one call can carry. `GetNotes` then returns all of it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HandOverBacklog {
    #[prost(message, required, tag = "1")]
    pub hand_over: HandOver,
}
