//! The order of the monitors' changes, against which the states that peers have seen are checked.
//! It is empty below level 3.
//!
//! Log lines, answers and witnesses do not count as changes. A quorum that only waits therefore stays
//! an ancestor of the history that it has lost, and can catch up with it.
//!
//! Each change has a *position* and a hash that is chained over all before it. An anchor names one
//! position. How it is checked depends on its age:
//!
//! ```text
//!  --- before the eras ---|------- eras -------|----- recent -----|--- not reached --->  position
//!      trusted              by its era's hash    by its own hash  ^    `Ahead`
//!                           `Shared` if that matches, or `Forked` present
//! ```

use super::{Batch, Service};
use nacre_history::{Anchor, Mark, Report, Verdict};
use nacre_types::{EntityKind, Epoch, Feature, OsdId, fnv1a64, mutant};
use prost::Message as _;
use ring::hmac;
use std::collections::BTreeMap;

/// An anchor from before the oldest era cannot be checked, and is trusted.
const ERAS_MAX: usize = 10_000;
/// A leader that is restored with its memory forks within an era, which only exact hashes show.
const RECENT_MAX: usize = 1_000;
/// A daemon of a history whose hashes were dropped counts as a witness again.
const DISCARDED_MAX: usize = 20_000;

/// The changes from one new osdmap or leader to the next.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Era {
    /// Its first position, and the hash there.
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(fixed64, tag = "2")]
    hash: u64,
}

/// What the monitors remember of their peers. In a batch, it has the entries to overwrite.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Peers {
    #[prost(btree_map = "uint32, message", tag = "1")]
    pub marks: BTreeMap<u32, Mark>,
    /// The entities that have seen changes which this history lacks.
    #[prost(btree_map = "string, message", tag = "2")]
    pub witnesses: BTreeMap<String, Report>,
    /// The OSD that is asked for its history.
    #[prost(uint32, optional, tag = "3")]
    pub asked_osd: Option<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Timeline {
    /// The present state.
    #[prost(message, required, tag = "1")]
    pub anchor: Anchor,
    #[prost(message, repeated, tag = "2")]
    eras: Vec<Era>,
    /// The hashes of the last positions, ending with the present one.
    #[prost(fixed64, repeated, tag = "3")]
    pub recent: Vec<u64>,
    /// The term and the ID of the leader that has made the last change.
    #[prost(uint64, tag = "4")]
    leadership: u64,
    /// Hashes of states and osdmaps of the histories that operators have chosen against.
    #[prost(fixed64, repeated, tag = "5")]
    discarded: Vec<u64>,
    #[prost(message, required, tag = "6")]
    pub peers: Peers,
}

fn keep_last<T>(list: &mut Vec<T>, count: usize) {
    list.drain(..list.len().saturating_sub(count));
}

impl Timeline {
    /// One witness stops all changes, because each would take this history further from the other.
    pub fn is_halted(&self) -> bool {
        !self.peers.witnesses.is_empty()
    }

    /// Without the past, for the OSDs' copies of the state.
    pub fn essentials(&self) -> Timeline {
        Timeline { eras: Vec::new(), recent: Vec::new(), ..self.clone() }
    }

    /// Goes on after up to `count` unknown changes, so that no earlier anchor is ahead or forked.
    pub fn skip(&mut self, count: u64) {
        *self = self.essentials();
        self.anchor.position += count;
    }

    /// Records an operator's choice against the history that has these hashes.
    pub fn choose(&mut self, discarded: &[u64]) {
        self.anchor.choices += 1;
        self.discarded.extend(discarded);
        keep_last(&mut self.discarded, DISCARDED_MAX);
    }

    /// Whether the anchor is certainly of this history.
    pub fn contains(&self, anchor: &Anchor) -> bool {
        self.compare(anchor) == Some(Verdict::Shared)
    }

    /// `None` if the anchor is too old to be checked.
    fn compare(&self, anchor: &Anchor) -> Option<Verdict> {
        let Some(age) = self.anchor.position.checked_sub(anchor.position) else {
            return Some(Verdict::Ahead);
        };

        let is_shared = match self.recent.iter().rev().nth(age as usize) {
            Some(&hash) => hash == anchor.hash,
            None => {
                let era = self.eras.iter().rfind(|era| era.first <= anchor.position)?;
                era.hash == anchor.era
            }
        };
        Some(if is_shared { Verdict::Shared } else { Verdict::Forked })
    }
}

impl Batch {
    fn is_change(&self) -> bool {
        self.osdmap.is_some()
            || self.monmap.is_some()
            || self.fsmap.is_some()
            || self.peers.as_ref().is_some_and(|peers| !peers.marks.is_empty())
            || self.auth.len() + self.config.len() + self.tokens.len() > 0
            || self.support.len() + self.catalogue.len() + self.movement.len() > 0
    }
}

impl Service {
    fn signature(&self, anchor: &Anchor) -> u64 {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.ca_key_pem.as_bytes());
        let fields = Anchor { signature: 0, ..anchor.clone() }.encode_to_vec();
        let tag = hmac::sign(&key, &[b"anchor:", &fields[..]].concat());
        u64::from_le_bytes(*tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// The last part of applying a batch.
    pub(super) fn advance_timeline(&mut self, batch: &Batch) {
        let timeline = &mut self.timeline;
        if let Some(peers) = batch.peers.clone() {
            timeline.peers.marks.extend(peers.marks);
            timeline.peers.witnesses.extend(peers.witnesses);
            timeline.peers.asked_osd = peers.asked_osd.or(timeline.peers.asked_osd);
        }

        // After a skip, the anchor's position has no hash yet, so any batch serves as a change.
        let is_skipped = timeline.eras.is_empty() && timeline.anchor.position > 0;
        if !self.osdmap.has(Feature::RestoredStores) || !(batch.is_change() || is_skipped) {
            return;
        }
        let position = timeline.anchor.position + 1;
        let hash = self.hash;

        // Monitors that restart from restored disks elect a leader, so their fork begins an era.
        // The upper bits of a nonce are the leader's term and ID.
        let leadership = batch.nonce >> 24;
        let has_new_leader = leadership != timeline.leadership;
        timeline.leadership = leadership;
        if batch.osdmap.is_some() || has_new_leader || timeline.eras.is_empty() {
            timeline.eras.push(Era { first: position, hash });
            keep_last(&mut timeline.eras, ERAS_MAX);
            timeline.anchor.era = hash;
            timeline.peers.marks.retain(|&id, _| self.osdmap.osd(OsdId(id)).is_some());
        }

        timeline.recent.push(hash);
        keep_last(&mut timeline.recent, RECENT_MAX);
        timeline.anchor = Anchor {
            position,
            hash,
            at_ms: self.at_ms,
            osdmap_hash: self.osdmap.hash(),
            auth_epoch: self.auth.epoch.0,
            monitors: self.monmap.mons.values().map(|mon| mon.raft_id).collect(),
            ..timeline.anchor
        };
        self.timeline.anchor.signature = self.signature(&self.timeline.anchor);
    }

    /// The mark of the store that the OSD has now; 0 if it has reported none.
    pub fn mark(&self, osd: OsdId) -> Option<Mark> {
        let store = fnv1a64(self.osdmap.osd(osd)?.uuid.as_bytes());
        let known = self.timeline.peers.marks.get(&osd.0).filter(|mark| mark.store == store);
        Some(known.copied().unwrap_or(Mark { store, ..Mark::default() }))
    }

    /// Removes from a report what its sender cannot prove. Only an OSD's osdmap is taken on trust.
    pub fn verified(&self, is_osd: bool, report: Report) -> Report {
        let anchor = report.anchor.filter(|anchor| anchor.signature == self.signature(anchor));
        if is_osd { Report { anchor, ..report } } else { Report { anchor, ..Report::default() } }
    }

    /// The one check of a peer's history against this one. The report must be verified.
    pub fn judge(&self, sender: EntityKind, report: &Report) -> Verdict {
        let none = Anchor::default();
        let anchor = report.anchor.as_ref().unwrap_or(&none);

        // The worse of the two kinds of evidence counts. `None` means that neither says anything.
        let verdict = self.timeline.compare(anchor).max(self.objection_to_osdmap(report));
        if verdict == Some(Verdict::Shared) || mutant!(ForkIgnored) {
            return Verdict::Shared;
        }

        // A peer that has missed an operator's choice may be of the history that lost. A daemon
        // with a store is discarded only by its hashes, so that a third history is noticed.
        if anchor.choices < self.timeline.anchor.choices {
            let has_store = matches!(sender, EntityKind::Mon | EntityKind::Osd);
            let is_listed = hashes_of(report).any(|hash| self.timeline.discarded.contains(&hash));
            if is_listed || (!has_store && verdict.is_some()) {
                return Verdict::Discarded;
            }
        }

        // What is too old to be checked is trusted, or a long absence would halt the cluster.
        verdict.unwrap_or(Verdict::Shared)
    }

    /// `None` unless the peer's osdmap contradicts this history. An equal one proves nothing about
    /// the other maps.
    fn objection_to_osdmap(&self, report: &Report) -> Option<Verdict> {
        match Epoch(report.osdmap_epoch) {
            Epoch::ZERO => None,
            epoch if epoch > self.osdmap.epoch() => Some(Verdict::Ahead),
            epoch => (self.osdmap_hash(epoch)? != report.osdmap_hash).then_some(Verdict::Forked),
        }
    }

    /// `None` if the epoch is not in the history.
    pub fn osdmap_hash(&self, epoch: Epoch) -> Option<u64> {
        match self.history.after(epoch)?.next() {
            Some(step) => Some(nacre_maps::Incremental::decode(step).ok()?.base_hash),
            None => Some(self.osdmap.hash()),
        }
    }
}

/// The hashes by which a report's history is recognized once it is discarded.
pub(crate) fn hashes_of(report: &Report) -> impl Iterator<Item = u64> {
    let of_anchor = report.anchor.iter().flat_map(|anchor| [anchor.hash, anchor.osdmap_hash]);
    of_anchor.chain([report.osdmap_hash]).filter(|&hash| hash != 0)
}
