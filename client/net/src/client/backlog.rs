//! The requests that a messenger has queued while it connects to an OSD.
//!
//! The loss of one of a client's two sessions with an OSD resends the requests of both. The backlog
//! keeps a second copy out of a queue that still has the first.

use nacre_types::Epoch;
use nacre_wire::{Message, Packet, SessionId};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Backlog {
    /// The open session. There is no backlog while it lasts.
    pub session: Option<SessionId>,
    /// Covers one connection attempt. An OSD can ignore a copy with an older epoch.
    queued: BTreeSet<(u64, Epoch)>,
}

impl Backlog {
    /// Returns false if the same request is queued already.
    pub fn admit(&mut self, packet: &Packet) -> bool {
        self.session.is_some()
            || !matches!(packet.message, Message::OsdOp(_))
            || self.queued.insert((packet.request.seq, packet.epoch))
    }

    /// The messenger has sent or dropped its queue.
    pub fn clear(&mut self) {
        self.queued.clear();
    }
}
