//! Monitors whose logs differ in a way that Raft cannot repair, because a store has gone back.
//!
//! If one's history contains the other's, or an operator has chosen it, the other replaces its store
//! with a copy. Otherwise they exchange no Raft messages, so that both histories stay whole.
//!
//! ```text
//! receiver                                        donor
//!    |<------------------ Standing ---------------->|  1. Both compare, with each message.
//!    |---------- Standing {wants_store} ----------->|  2. The receiver picks one donor.
//!    |<------- the store's pieces, Standing --------|  3. It checks its choice again,
//!    |                                                    and writes the store in one batch.
//!    |                                                 4. Once that is durable, it reopens.
//! ```

use super::{Mon, Out};
use crate::checkpoint::{self, Checkpoints};
use crate::config::MonConfig;
use crate::event::{MonEffect, Write};
use crate::{quorum, records};
use bytes::Bytes;
use nacre_extension::attach;
use nacre_history::{Report, Standing, Verdict};
use nacre_types::{EntityKind, EntityName, Feature, Instant, fnv1a64, reached};
use nacre_wire::messages::{LogLevel, MonCheckpoint, MonHello};
use nacre_wire::{Address, Packet, SessionId};
use raft::eraftpb::Message;
use std::collections::BTreeMap;
use std::time::Duration;

/// A store is sent again to the same instance after this time.
const RESEND_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Reseed {
    /// By Raft ID.
    peers: BTreeMap<u64, Peer>,
    arriving: Checkpoints,
    /// The witnesses of the replaced store, until the new one has or has discarded their changes.
    pub witnesses: Vec<(EntityName, Report)>,
    /// The monitor that this one becomes once the write with this token is durable.
    pub next: Option<(u64, Box<Mon>)>,
}

#[derive(Default)]
struct Peer {
    /// The last one that it has sent.
    standing: Standing,
    /// It stays set until the peer opens another store, because Raft cannot repair the difference.
    logs_differ: bool,
    /// When this monitor last sent it a store.
    sent_at: Option<Instant>,
    /// If it is missing from this monitor's monmap: its session, and when it last spoke.
    newcomer: Option<(SessionId, Instant)>,
}

fn report_of(standing: &Standing) -> Report {
    Report { anchor: Some(standing.anchor.clone()), ..Report::default() }
}

impl Mon {
    fn verdict_on(&self, peer: &Peer) -> Verdict {
        self.service.judge(EntityKind::Mon, &report_of(&peer.standing))
    }

    /// The peer's verdict on this monitor, if it has seen the present state.
    fn verdict_of(&self, standing: &Standing) -> Option<Verdict> {
        let own = (self.config.seed, self.service.timeline.anchor.hash);
        ((standing.seen_instance, standing.seen_hash) == own).then(|| standing.verdict())
    }

    /// Only the monitor with more changes can tell, so both verdicts count.
    pub(super) fn is_forked_from(&self, raft_id: u64) -> bool {
        self.reseed.peers.get(&raft_id).is_some_and(|peer| {
            let is_fork = |verdict| matches!(verdict, Verdict::Forked | Verdict::Discarded);
            is_fork(self.verdict_on(peer)) || self.verdict_of(&peer.standing).is_some_and(is_fork)
        })
    }

    /// Whether the quorum has another history than this monitor.
    pub(super) fn is_set_aside(&self) -> bool {
        let mut peers = self.reseed.peers.iter();
        self.quorum.leader().is_none()
            && peers.any(|(&id, peer)| peer.standing.is_leader && self.is_forked_from(id))
    }

    /// Whether this monitor should give up its store for a copy of the peer's.
    fn is_replaced_by(&self, peer: &Peer) -> bool {
        let theirs = &peer.standing;
        match self.verdict_of(theirs) {
            // The peer has all changes of this monitor, so a copy loses nothing.
            Some(Verdict::Shared) => self.needs_store_of(peer),
            // An operator has given up this monitor's changes.
            Some(Verdict::Discarded) => true,
            // This store may have the only copy of some changes.
            Some(Verdict::Ahead | Verdict::Forked) | None => false,
        }
    }

    /// Whether Raft alone cannot bring this monitor up to date with a peer that has all its changes.
    fn needs_store_of(&self, peer: &Peer) -> bool {
        let theirs = &peer.standing;
        let own = &self.service.timeline.anchor;
        let leads = theirs.is_leader && theirs.term >= self.quorum.term();

        // A leader does not resend the entries that this monitor has acknowledged and then lost.
        let has_lost = self.quorum.has_forgotten() && theirs.applied >= self.quorum.lost_index;
        // A choice replaces a store, and is not an entry of the log.
        let has_missed_choice = theirs.anchor.choices > own.choices;
        // Raft cannot bring this monitor up to date through a member that it does not know.
        let is_stuck =
            theirs.raft_id > self.service.monmap.last_raft_id && (leads || self.quorum.is_leader());
        // With equal changes, each could copy the other. The leader's store wins that tie.
        let is_further = theirs.anchor.rank() > own.rank() || leads;

        has_lost || has_missed_choice || ((peer.logs_differ || is_stuck) && is_further)
    }

    /// The one monitor whose store this one asks for.
    fn donor(&self) -> Option<u64> {
        let peers = self.reseed.peers.iter().filter(|(_, peer)| self.is_replaced_by(peer));
        let best = peers.max_by_key(|(_, peer)| (peer.standing.is_leader, peer.standing.applied));
        best.map(|(&id, _)| id).or(self.chosen_monitor())
    }

    /// Forgets the monitors that are silent, so that none of them stays the donor.
    pub(super) fn forget_silent_peers(&mut self, now: Instant) {
        let since = Instant(now.0.saturating_sub(super::SILENT_AFTER.as_nanos() as u64));
        self.reseed.peers.retain(|&id, peer| {
            self.reports.has_heard_after(id, since)
                || peer.newcomer.is_some_and(|(_, at)| at > since)
        });
    }

    /// Whether a peer has a choice that may already cover this monitor's history.
    pub(super) fn is_choice_arriving(&self) -> bool {
        self.reseed.peers.values().any(|Peer { standing, .. }| {
            standing.anchor.choices > self.service.timeline.anchor.choices
                && !matches!(self.verdict_of(standing), Some(Verdict::Ahead | Verdict::Forked))
        })
    }

    /// Takes the standing and the store of a monitor that was added after this one's last change, as
    /// its signed anchor proves. Returns false for any other.
    pub(super) fn receive_from_newcomer(
        &mut self,
        now: Instant,
        (name, session): (&str, SessionId),
        (standing, message): (&Standing, &nacre_wire::Message),
        out: Out<'_>,
    ) -> bool {
        let id = standing.raft_id;
        if id <= self.service.monmap.last_raft_id
            || ![id, self.quorum.id()].iter().all(|id| standing.anchor.monitors.contains(id))
            || self.service.verified(false, report_of(standing)).anchor.is_none()
        {
            return false;
        }
        self.receive_standing(now, (name, id), standing.clone(), out);
        self.reseed.peers.entry(id).or_default().newcomer = Some((session, now));
        if let nacre_wire::Message::MonCheckpoint(piece) = message {
            self.receive_store(now, (name, id), piece.clone(), out);
        }
        true
    }

    pub(super) fn greet_newcomers(&self, hello: &MonHello, out: Out<'_>) {
        for (&id, peer) in &self.reseed.peers {
            if let Some((session, _)) = peer.newcomer {
                let packet = self.with_standing(id, None, self.packet(hello.clone()));
                out.push(MonEffect::Send { to: Address::Session(session), packet });
            }
        }
    }

    /// Adds this monitor's standing to a packet for another.
    pub(super) fn with_standing(&self, to: u64, raft: Option<&Message>, packet: Packet) -> Packet {
        let peer = self.reseed.peers.get(&to);
        if peer.is_none() && !self.service.osdmap.has(Feature::RestoredStores) {
            return packet;
        }
        let standing = Standing {
            anchor: self.service.timeline.anchor.clone(),
            applied: self.quorum.applied(),
            applied_term: self.quorum.term_at(self.quorum.applied()).unwrap_or(0),
            term: self.quorum.term(),
            entries: raft.map(|message| self.quorum.digests_for(message)).unwrap_or_default(),
            raft_id: self.quorum.id(),
            instance: self.config.seed,
            is_leader: self.quorum.is_leader(),
            has_heard_osds: self.leads_with_osds_heard(),
            seen_instance: peer.map_or(0, |peer| peer.standing.instance),
            seen_hash: peer.map_or(0, |peer| peer.standing.anchor.hash),
            verdict: peer.map_or(Verdict::Ahead, |peer| self.verdict_on(peer)).into(),
            logs_differ: peer.is_some_and(|peer| peer.logs_differ),
            wants_store: self.donor() == Some(to),
        };
        attach(packet, &standing)
    }

    pub(super) fn receive_standing(
        &mut self,
        now: Instant,
        (name, from): (&str, u64),
        standing: Standing,
        out: Out<'_>,
    ) {
        if let Some(leader) = &mut self.leader {
            let entity = EntityName::Mon(name.into());
            leader.memory.witnesses.hear(now, &self.service, &entity, report_of(&standing));
        }

        // What a peer has concluded about an earlier store of this monitor no longer holds.
        let is_for_me = standing.seen_instance == self.config.seed;
        // In one log, more changes mean more entries. Entries that change nothing exist too, so an
        // equal number of changes says nothing.
        let by_index = standing.applied.cmp(&self.quorum.applied());
        let by_changes = standing.anchor.position.cmp(&self.service.timeline.anchor.position);
        let logs_differ = (by_changes.is_ne() && by_changes != by_index)
            || (is_for_me && standing.logs_differ)
            || self.quorum.lacks(standing.applied, standing.applied_term, standing.term);

        if standing.has_heard_osds && self.quorum.leader() == Some(from) {
            self.osds_heard_at = Some(now);
        }

        let peer = self.reseed.peers.entry(from).or_default();
        if peer.standing.instance != standing.instance {
            *peer = Peer::default();
        }
        peer.newcomer = None;
        peer.logs_differ |= logs_differ;

        let is_due = peer.sent_at.is_none_or(|at| now.since(at) >= RESEND_AFTER);
        let sends_store = is_for_me && standing.wants_store && is_due;
        peer.standing = standing;
        if sends_store {
            peer.sent_at = Some(now);
            self.send_store(name, from, out);
        }
    }

    /// Whether Raft may see a message. Elections go on between logs that differ, because the winner
    /// then decides which store is copied.
    pub(super) fn admits_raft(&mut self, from: u64, message: &mut Message) -> bool {
        let is_forked = self.is_forked_from(from);
        let Some(peer) = self.reseed.peers.get_mut(&from) else { return true };
        peer.logs_differ |= self.quorum.conflicts_with(message, &peer.standing.entries);
        if peer.logs_differ {
            // A vote would otherwise commit entries too.
            (message.commit, message.commit_term) = (0, 0);
        }
        !is_forked && (!peer.logs_differ || quorum::is_vote(message))
    }

    fn send_store(&mut self, name: &str, raft_id: u64, out: Out<'_>) {
        let Some(to) = self.mon_address(name) else { return };
        self.quorum.forget_progress(raft_id);
        let store = records::pack(&self.quorum.records());
        for piece in checkpoint::pieces(fnv1a64(&store), 0, &store) {
            let packet = self.with_standing(raft_id, None, self.packet(piece));
            out.push(MonEffect::Send { to: to.clone(), packet });
        }
    }

    pub(super) fn receive_store(
        &mut self,
        now: Instant,
        (name, from): (&str, u64),
        piece: MonCheckpoint,
        out: Out<'_>,
    ) {
        // Every piece has a standing, so this is judged anew up to the last one.
        if self.donor() != Some(from) {
            return;
        }
        let Some(store) = self.reseed.arriving.piece_alone(from, piece) else { return };

        let result = self.own_copy_of(store).and_then(|records| {
            if self.reseed.peers.get(&from).is_some_and(|peer| self.is_replaced_by(peer)) {
                reached("mon: store replaced by a peer's");
                let text = format!("this monitor's store is replaced by a copy of mon.{name}'s");
                self.log(out, LogLevel::Warning, text);
                return self.replace_store(now, records, out);
            }

            // Otherwise it is the donor because an operator has chosen its history.
            self.keep_store(now, &records, out);
            Ok(())
        });
        if let Err(reason) = result {
            self.log_sometimes(now, out, "store", format!("refused mon.{name}'s store: {reason}"));
        }
    }

    /// Gives another monitor's records this one's identity, and its vote unless that is outdated.
    fn own_copy_of(&self, store: Bytes) -> Result<Vec<Write>, String> {
        let level = self.store_level.max(Feature::RestoredStores.level());
        let mut writes = records::unpack(store)?;
        writes.push(records::identity(&self.identity.at_level(level)));
        let read = records::read(records::stored(&writes)).map_err(|error| error.to_string())?;
        writes.push(records::hard_state(&self.quorum.with_own_vote(read.storage.hard)));
        Ok(writes)
    }

    /// Writes a whole store in one batch. The monitor handles nothing until that is durable.
    pub(super) fn replace_store(
        &mut self,
        now: Instant,
        store: Vec<Write>,
        out: Out<'_>,
    ) -> Result<(), String> {
        // The seed is the instance, by which peers see that their verdicts are outdated.
        let seed = fnv1a64(&[self.config.seed.to_le_bytes(), now.0.to_le_bytes()].concat());
        let config = MonConfig { seed, ..self.config.clone() };
        // Opening comes first, so that a store which does not open replaces nothing.
        let next = Mon::open(config, records::stored(&store), now).map_err(|e| e.to_string())?;

        let writes = self.quorum.log_removals().chain(store).collect();
        let token = self.quorum.reserve_token();
        self.reseed.next = Some((token, Box::new(next)));
        out.push(MonEffect::Persist { token, writes });
        Ok(())
    }

    /// Becomes the monitor of the new store, if that is durable.
    pub(super) fn reopen(&mut self, token: u64, out: Out<'_>) {
        let Some((_, next)) = self.reseed.next.take_if(|(awaited, _)| *awaited <= token) else {
            return;
        };
        let old = std::mem::replace(self, *next);

        // What the witnesses have seen may be missing from the new store too.
        let recorded = old.service.timeline.peers.witnesses.into_iter();
        let recorded = recorded.filter_map(|(name, report)| Some((name.parse().ok()?, report)));
        self.reseed.witnesses = recorded.chain(old.reseed.witnesses).collect();

        // Their histories are checked again when they reconnect.
        old.sessions.all().into_iter().for_each(|id| out.push(MonEffect::CloseSession(id)));

        // These belong to the process, not to the store.
        self.background = old.background;
        self.host = old.host;
        self.addresses = old.addresses;
        self.wall_offset_ms = old.wall_offset_ms;
        self.next_sign = old.next_sign;
    }
}
