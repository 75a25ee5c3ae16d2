//! Compares a record with the peer's: who follows whom, and which points must stay. No I/O.

use crate::record::{POINTS_MAX, Point, Record, Role, State, TERMS_MAX, Term};
use nacre_types::mutant;

/// While the peer is away, these stay: the last common point, and two that it may have got since.
const OLDEST_KEPT: usize = 3;

impl State {
    /// Whether it stays true while the peer is away.
    pub(crate) fn is_lasting(self) -> bool {
        matches!(self, State::Promotable | State::SplitBrain | State::NoPrimary)
    }
}

impl Record {
    pub(crate) fn term(&self) -> Term {
        self.terms.last().copied().unwrap_or_default()
    }

    pub(crate) fn begin_term(&mut self, id: u64) {
        let after = self.newest().map_or(0, |point| point.number);
        self.terms.push(Term { number: self.term().number.saturating_add(1), id, after });
        self.terms.drain(..self.terms.len().saturating_sub(TERMS_MAX));
    }

    /// Whether this site's history includes all of the other's. Terms without a point do not count.
    fn descends_from(&self, other: &Record) -> bool {
        let Some(point) = other.newest() else { return true };
        let term = self.terms.iter().rfind(|term| term.after < point.number);
        let is_reached = |newest: Point| point.number < newest.number || point.id == newest.id;
        term.is_some_and(|term| term.id == point.term) && self.newest().is_some_and(is_reached)
            || mutant!(MirrorIgnoresLineage) && self.is_primary()
    }

    /// Whether this site has seen more promotions than the peer had at the last comparison.
    pub fn is_newer_than_peer(&self) -> bool {
        self.term().number > self.peer_term_number
    }

    /// The newest point that both sites keep.
    pub fn common_point(&self, other: &Record) -> Option<Point> {
        self.points.iter().rfind(|point| other.point(point.id).is_some()).copied()
    }

    /// Whether a peer that lacks this mirror should create a copy.
    pub fn is_offered(&self) -> bool {
        (self.is_writable() || self.role() == Role::Demoted) && !self.points.is_empty()
    }

    /// Whether this site may replace its data with the other's.
    pub(crate) fn follows(&self, other: &Record) -> bool {
        // Of two demoted sites with the same data, the later primary hands over.
        let hands_over = [self.role(), other.role()] == [Role::Demoted; 2]
            && self.newest_id() == other.newest_id()
            && self.term() >= other.term();
        let yields = |loser: &Record, winner: &Record| {
            loser.resync && !winner.resync && loser.peer_term == winner.term().id
        };
        matches!(self.role(), Role::Demoted | Role::Copy)
            && other.is_offered()
            && !yields(other, self)
            && (yields(self, other) || other.descends_from(self) && !hands_over)
    }

    /// The state of a pair in which this site follows `source`.
    fn progress(&self, source: &Record) -> State {
        let is_equal = self.newest_id() == source.newest_id() && self.partial.is_none();
        match source.role() {
            Role::Demoted if is_equal && self.digest.is_some() => State::Promotable,
            Role::Demoted => State::Finishing,
            _ if self.points.is_empty() || self.resync => State::Copying,
            _ => State::Following,
        }
    }

    /// This record after a look at the peer's. That must be read while this one cannot change, or a
    /// planned move could look like two primaries.
    pub(crate) fn compared(&self, peer: Option<&Record>) -> Record {
        let mut next = self.clone();
        let Some(peer) = peer.filter(|peer| !peer.is_leaving()) else {
            match self.role() {
                Role::Copy if self.state().is_lasting() => {}
                Role::Copy => next.set_state(State::NoPrimary),
                _ => (next.state, next.synced_ms) = (State::Copying.into(), 0),
            }
            return next;
        };
        next.resync &= self.peer_term == peer.term().id && !peer.descends_from(self);
        (next.peer_term, next.peer_term_number) = (peer.term().id, peer.term().number);
        if next.follows(peer) {
            next.set_role(Role::Copy);
            next.is_pool_wide = peer.is_pool_wide;
            next.set_state(next.progress(peer));
            if let Some(point) = next.newest_id().and_then(|id| peer.point(id)) {
                next.points.last_mut().into_iter().for_each(|own| own.as_of_ms = point.as_of_ms);
                (next.synced_ms, next.terms) = (point.as_of_ms, peer.terms.clone());
            }
        } else if peer.follows(self) {
            // Until the peer has seen the demotion, it would follow a removal into the trash.
            next.set_state(match peer.progress(self) {
                State::Promotable if peer.state() != State::Promotable => State::Finishing,
                state => state,
            });
            (next.synced_ms, next.pinned) = (peer.synced_ms, peer.partial.map(|it| it.point));
            (next.sent_bytes, next.sent_in_ms) = (peer.sent_bytes, peer.sent_in_ms);
            let common = self.common_point(peer).map_or(0, |point| point.number);
            next.retain_points(|point| point.number >= common);
        } else if [self.role(), peer.role()] == [Role::Copy; 2] {
            next.set_state(State::NoPrimary);
        } else {
            next.set_state(State::SplitBrain);
        }
        next
    }

    /// Whether a copy lacks data or names of the peer's newest point.
    pub fn is_behind(&self, peer: &Record) -> bool {
        self.follows(peer)
            && (self.newest_id() != peer.newest_id()
                || self.partial.is_some()
                || self.digest.is_none())
    }

    /// Whether [`Site::sync`](crate::Site::sync) has work to do. The records may be of any age.
    pub fn needs_sync(&self, peer: Option<&Record>) -> bool {
        self.compared(peer) != *self || peer.is_some_and(|peer| self.is_behind(peer))
    }

    pub(crate) fn retain_points(&mut self, keep: impl Fn(&Point) -> bool) {
        self.must_prune |= !self.points.iter().all(&keep);
        self.points.retain(keep);
    }

    pub(crate) fn add_point(&mut self, point: Point) {
        self.points.push(point);
        self.must_prune = true;
        if self.points.len() > POINTS_MAX {
            let first = if mutant!(MirrorPrunesBase) { 0 } else { OLDEST_KEPT };
            self.points.remove(first + usize::from(self.pinned == Some(self.points[first].id)));
        }
    }
}
