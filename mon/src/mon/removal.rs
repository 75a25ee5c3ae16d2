//! Monitors that do not know of their removal, because a quorum was forced or they were restored.
//!
//! They may be a majority of their own monmap, and would form a second cluster. So a member
//! replies to their hello with its monmap. They record the removal, and stop for good.

use super::{Mon, Out};
use crate::error::OpenError;
use crate::event::{MonEffect, Write};
use crate::records::{self, Identity};
use crate::service::Service;
use bytes::Bytes;
use nacre_history::{Report, Standing, Verdict};
use nacre_maps::MonMap;
use nacre_types::{EntityKind, Feature, Instant, mutant};
use nacre_wire::messages::MonHello;
use nacre_wire::{Address, Peer};

fn proves_removal(hello: &MonHello, own: &MonMap, identity: &Identity) -> bool {
    MonMap::decode(&hello.forced_monmap).is_ok_and(|map| map.supersedes(own, identity.raft_id))
}

impl Mon {
    /// Whether this monitor has learned from another one that it was removed.
    pub fn is_removed(&self) -> bool {
        self.identity.is_removed
    }

    /// For the store of a stopped monitor: the write that records its removal, if another monitor's
    /// reply to a hello proves that.
    pub fn removal_write(
        stored: Vec<(Vec<u8>, Bytes)>,
        reply: &MonHello,
    ) -> Result<Option<Write>, OpenError> {
        let records::Records { identity, storage } = records::read(stored)?;
        let own = match storage.checkpoint() {
            first if first.index == 0 => {
                MonMap::decode(&identity.monmap).map_err(|e| e.to_string())
            }
            checkpoint => Service::decode(checkpoint.state.clone()).map(|state| state.monmap),
        };
        let own =
            own.map_err(|reason| OpenError::Corrupt { record: "checkpoint".into(), reason })?;
        let mut removed = identity;
        removed.is_removed = proves_removal(reply, &own, &removed);
        Ok(removed.is_removed.then(|| records::identity(&removed)))
    }

    /// For the store of a stopped monitor: whether the reply comes from a monitor whose own store is
    /// from before this one was added.
    pub fn is_newer_than(stored: Vec<(Vec<u8>, Bytes)>, reply: &MonHello) -> bool {
        let both = records::read(stored).ok().zip(MonMap::decode(&reply.forced_monmap).ok());
        both.is_some_and(|(own, theirs)| own.identity.raft_id > theirs.last_raft_id)
    }

    /// Replies to a hello that may come from a removed monitor. If that has other changes, this side
    /// may be the restored one, so it becomes a witness and keeps its store.
    pub(super) fn report_removal(
        &mut self,
        now: Instant,
        from: &Peer,
        (hello, standing): (&MonHello, Option<&Standing>),
        out: Out<'_>,
    ) {
        let monmap = &self.service.monmap;
        if monmap.name_of(hello.raft_id).is_some() {
            return;
        }
        let is_known = self.service.osdmap.has(Feature::RestoredStores)
            && hello.raft_id <= monmap.last_raft_id;
        let anchor = standing.map(|standing| standing.anchor.clone());
        let report = self.service.verified(false, Report { anchor, ..Report::default() });
        let verdict = self.service.judge(EntityKind::Mon, &report);
        if is_known
            && monmap.generation() == 0
            && matches!(verdict, Verdict::Ahead | Verdict::Forked)
        {
            self.pass_report(now, &from.entity, report, out);
        } else if monmap.generation() > 0 || is_known {
            let reply = MonHello {
                forced_monmap: monmap.encode(),
                applied: hello.applied,
                ..MonHello::default()
            };
            out.push(MonEffect::Send {
                to: Address::Session(from.session),
                packet: self.packet(reply),
            });
        }
    }

    /// Whether a member shows a later monmap of the same generation without this monitor.
    fn has_missed_removal(&self, sender: &str, reply: &MonHello) -> bool {
        let (own, id) = (&self.service.monmap, self.identity.raft_id);
        let is_later = |map: &MonMap| map.generation() == own.generation() && map.epoch > own.epoch;
        // The first hello goes out before the log is replayed, and shows an older history.
        reply.applied == self.quorum.applied()
            && own.mons.contains_key(sender)
            && own.name_of(id).is_some()
            && self.service.osdmap.has(Feature::RestoredStores)
            && MonMap::decode(&reply.forced_monmap).is_ok_and(|map| {
                is_later(&map) && id <= map.last_raft_id && map.name_of(id).is_none()
            })
    }

    pub(super) fn receive_removal(&mut self, sender: &str, reply: &MonHello, out: Out<'_>) {
        let is_proven = proves_removal(reply, &self.service.monmap, &self.identity)
            || self.has_missed_removal(sender, reply);
        if self.is_removed() || !is_proven {
            return;
        }
        let level = self.marking.map_or(self.store_level, |(_, level)| level);
        self.identity.is_removed = true;
        let mut stored = self.identity.at_level(level);
        stored.is_removed = !mutant!(RemovalForgotten);
        let token = self.quorum.reserve_token();
        self.removing = Some(token);
        out.push(MonEffect::Persist { token, writes: vec![records::identity(&stored)] });
    }

    /// All writes up to `token` are durable.
    pub(super) fn stop_if_removed(&mut self, token: u64, out: Out<'_>) {
        if self.removing.take_if(|awaited| *awaited <= token).is_some() {
            self.is_stopped = true;
            out.push(MonEffect::Stop { reason: OpenError::Removed.to_string() });
        }
    }
}
