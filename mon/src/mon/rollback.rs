//! Detects below level 3 that the quorum has lost committed changes.
//!
//! A monitor with a restored store can form a majority with one that was down. Raft cannot prevent
//! that, but a daemon that is ahead of the leader shows it. The leader keeps the evidence until it
//! steps down, because new changes reuse the lost indexes and epochs.

use super::Mon;
use crate::quorum;
use nacre_types::{EntityName, Feature, OsdId};
use nacre_wire::messages::OsdStats;
use raft::eraftpb::Message;

impl Mon {
    pub(super) fn note_monitor_ahead(&mut self, name: &str, message: &Message) {
        if let Some(leader) = &mut self.leader
            && !self.service.osdmap.has(Feature::RestoredStores)
            && quorum::is_heartbeat_response(message)
            && message.term == self.quorum.term()
            && message.commit > self.quorum.last_index()
        {
            leader.memory.daemons_ahead.insert(EntityName::Mon(name.into()));
        }
    }

    pub(super) fn note_osd_ahead(&mut self, stats: &OsdStats) {
        // A follower can publish a map before the leader has applied it.
        if let Some(leader) = &mut self.leader
            && !self.service.osdmap.has(Feature::RestoredStores)
            && self.quorum.applied() == self.quorum.last_index()
            && stats.pgs.iter().any(|pg| pg.reported_epoch > self.service.osdmap.epoch().0)
        {
            leader.memory.daemons_ahead.insert(EntityName::Osd(OsdId(stats.osd)));
        }
    }
}
