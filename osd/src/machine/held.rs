//! Packets of epochs that this OSD has not reached: kept until the map is here. Their senders send
//! them again if they are dropped.

use nacre_types::{EntityName, Epoch, Instant, Shares};
use nacre_wire::{Packet, Peer, SessionId};
use std::collections::VecDeque;
use std::time::Duration;

/// Maps come sooner; an epoch that was made up never does.
const AGE_MAX: Duration = Duration::from_secs(30);

struct Waiting {
    since: Instant,
    weight: u64,
    from: Peer,
    packet: Packet,
}

pub(crate) struct Held {
    packets: VecDeque<Waiting>,
    shares: Shares<EntityName>,
}

impl Held {
    /// With room for so many bytes, shared out among the senders.
    pub fn new(bytes_max: u64) -> Held {
        Held { packets: VecDeque::new(), shares: Shares::new(bytes_max) }
    }

    /// Gives the packet back if there is no room for it.
    pub fn keep(&mut self, now: Instant, from: Peer, packet: Packet) -> Option<(Peer, Packet)> {
        while self.packets.front().is_some_and(|oldest| oldest.since + AGE_MAX < now) {
            let Some(oldest) = self.packets.pop_front() else { break };
            self.shares.give_back(&oldest.from.entity, oldest.weight);
        }
        let weight = packet.weight();
        if !self.shares.take(&from.entity, weight) {
            return Some((from, packet));
        }
        self.packets.push_back(Waiting { since: now, weight, from, packet });
        None
    }

    /// Those of epochs up to `reached`, in the order they came.
    pub fn take(&mut self, reached: Epoch) -> Vec<(Peer, Packet)> {
        let mut due = Vec::new();
        for waiting in std::mem::take(&mut self.packets) {
            if waiting.packet.epoch > reached {
                self.packets.push_back(waiting);
                continue;
            }
            self.shares.give_back(&waiting.from.entity, waiting.weight);
            due.push((waiting.from, waiting.packet));
        }
        due
    }

    /// Drops what a client sent in a session that has ended: its certificate may be revoked.
    pub fn forget_client(&mut self, session: SessionId) {
        self.packets.retain(|Waiting { from, weight, .. }| {
            let goes = from.session == session && matches!(from.entity, EntityName::Client(_));
            if goes {
                self.shares.give_back(&from.entity, *weight);
            }
            !goes
        });
    }

    /// How many packets wait for a map.
    pub fn len(&self) -> usize {
        self.packets.len()
    }

    /// The memory that the waiting packets are counted with.
    pub fn bytes(&self) -> u64 {
        self.shares.used()
    }
}
