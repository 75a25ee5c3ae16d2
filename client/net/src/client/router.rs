//! Chooses between a client's two sessions with an OSD: its own thread's, or a worker's.
//!
//! A request goes to the worker only under load, so a single request never waits for a thread to
//! wake. The OSD receives the requests of one PG in the order in which they were sent, as with one
//! session: a PG changes sessions only after a reply has shown that all of them have arrived.
//! As with one session, a copy sent before a connection failed may arrive late.

use nacre_types::PgId;
use nacre_wire::op::{ObjectOpKind, OsdOp};
use nacre_wire::{Message, Packet};
use std::collections::HashMap;

/// From this size on, encryption and system calls cost much more than a change of threads.
const LARGE_BYTES: u64 = 64 << 10;
/// Requests in flight from which a large one goes to the worker.
const LARGE_INFLIGHT_MIN: usize = 2;
/// The same for a small one, which gains only if several share a wake-up.
const SMALL_INFLIGHT_MIN: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Path {
    Direct,
    Worker,
}

/// A PG whose requests may still be on their way.
struct Pin {
    path: Path,
    /// The last request sent. `None` if it may have been sent before: a reply could then be to the
    /// earlier copy.
    last_seq: Option<u64>,
}

/// The state for one OSD, with at most one entry per PG.
#[derive(Default)]
pub(super) struct Router {
    pins: HashMap<PgId, Pin>,
    seq_max: u64,
    is_worker_disabled: bool,
}

impl Router {
    /// `inflight` counts the client's requests to all OSDs, including this one.
    pub fn route(&mut self, packet: &Packet, inflight: usize) -> Path {
        let (Message::OsdOp(op), Some(pg)) = (&packet.message, packet.pg) else {
            return Path::Direct;
        };
        // A watch belongs to a session, and is not ordered with other requests.
        if kinds(op).all(|kind| matches!(kind, ObjectOpKind::Watch(_))) {
            return Path::Direct;
        }
        let is_large =
            kinds(op).any(is_large_read) || packet.data.bytes.len() as u64 >= LARGE_BYTES;
        let is_busy = inflight >= if is_large { LARGE_INFLIGHT_MIN } else { SMALL_INFLIGHT_MIN };
        let path = if is_busy && !self.is_worker_disabled { Path::Worker } else { Path::Direct };
        let pin = self.pins.entry(pg).or_insert(Pin { path, last_seq: None });
        let seq = packet.request.seq;
        pin.last_seq = (seq > self.seq_max).then_some(seq);
        self.seq_max = self.seq_max.max(seq);
        pin.path
    }

    pub fn on_received(&mut self, packet: &Packet) {
        if let (Message::OsdOpReply(_), Some(pg)) = (&packet.message, packet.pg)
            && self.pins.get(&pg).is_some_and(|pin| pin.last_seq == Some(packet.request.seq))
        {
            self.pins.remove(&pg);
        }
    }

    /// The worker could not connect. Its requests are resent over the direct session.
    pub fn disable_worker(&mut self) {
        self.is_worker_disabled = true;
        self.pins.retain(|_, pin| pin.path == Path::Direct);
    }

    pub fn is_worker_disabled(&self) -> bool {
        self.is_worker_disabled
    }

    pub fn enable_worker(&mut self) {
        self.is_worker_disabled = false;
    }
}

fn kinds(op: &OsdOp) -> impl Iterator<Item = &ObjectOpKind> {
    op.ops.iter().filter_map(|op| op.kind.as_ref())
}

fn is_large_read(kind: &ObjectOpKind) -> bool {
    matches!(kind, ObjectOpKind::Read(extent) if extent.length >= LARGE_BYTES)
}

#[cfg(test)]
pub(super) mod tests;
