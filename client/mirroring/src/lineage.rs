//! Compares a record with the peer's: who follows whom, and which points must stay. No I/O.
//!
//! Each promotion begins a *term*. A point has the term in which it was taken, and a number that
//! continues across terms. A site may replace its data with the peer's only if that loses nothing,
//! which means that its own newest point is in the peer's history.
//!
//! ```text
//!  site A, term a:  1 --- 2 --- 3        B was promoted by force at point 2. If A's newest point
//!                          \             is 2, it follows B. If A has taken 3, which B's history
//!  site B, term b:          3'--- 4'     lacks, that is a split brain.
//! ```

use crate::record::{POINTS_MAX, Point, Record, Role, State, TERMS_MAX, Term};
use nacre_types::mutant;

/// While the peer is away, these stay: the last common point, and two that it may have got since.
const OLDEST_KEPT: usize = 3;

impl State {
    /// Whether it stays true while the peer is away.
    pub(crate) fn is_lasting(self) -> bool {
        matches!(self, State::Promotable | State::SplitBrain | State::NoPrimary)
    }

    /// Whether it must be remembered when the peer falls silent or drops its record. Forgetting
    /// that a last point is on its way would invite a forced promotion.
    pub(crate) fn outlasts_peer(self) -> bool {
        self.is_lasting() || self == State::Finishing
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

        // In this history, a number belongs to the last term that began before it. The other's
        // point is an ancestor if it is of that term, and this site has come at least as far.
        let term = self.terms.iter().rfind(|term| term.after < point.number);
        let is_of_same_term = term.is_some_and(|term| term.id == point.term);
        let is_reached =
            self.newest().is_some_and(|own| point.number < own.number || point.id == own.id);

        (is_of_same_term && is_reached) || (mutant!(MirrorIgnoresLineage) && self.is_primary())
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
        // A primary never follows, and there must be something to follow.
        if !matches!(self.role(), Role::Demoted | Role::Copy) || !other.is_offered() {
            return false;
        }

        // A user's decision of a split brain overrides the lineage, in both directions.
        if other.yields_to(self) {
            return false;
        }
        if self.yields_to(other) {
            return true;
        }

        other.descends_from(self) && !self.hands_over_to(other)
    }

    /// Whether a user has given up this site's data for the winner's. That holds only for the term
    /// that the user saw, and a resync on both sites decides nothing.
    fn yields_to(&self, winner: &Record) -> bool {
        self.resync && !winner.resync && self.peer_term == winner.term().id
    }

    /// Two demoted sites with the same data descend from each other. The later primary then hands
    /// over, so that they do not both become copies.
    fn hands_over_to(&self, other: &Record) -> bool {
        [self.role(), other.role()] == [Role::Demoted; 2]
            && self.newest_id() == other.newest_id()
            && self.term() >= other.term()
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
            next.note_absent_peer();
            return next;
        };

        // A resync lapses once the peer is promoted again, or the split brain is gone.
        next.resync &= self.peer_term == peer.term().id && !peer.descends_from(self);
        next.peer_term = peer.term().id;
        next.peer_term_number = peer.term().number;

        if next.follows(peer) {
            next.become_copy_of(peer);
        } else if peer.follows(self) {
            next.note_progress_of(peer);
        } else if [self.role(), peer.role()] == [Role::Copy; 2] {
            next.set_state(State::NoPrimary);
        } else {
            next.set_state(State::SplitBrain);
        }
        next
    }

    /// The peer has no record of this mirror, or is removing it.
    fn note_absent_peer(&mut self) {
        if self.role() != Role::Copy {
            // The peer has yet to create its copy, so none of the data is on both sites.
            self.set_state(State::Copying);
            self.synced_ms = 0;
        } else if !self.state().is_lasting() {
            self.set_state(State::NoPrimary);
        }
    }

    fn become_copy_of(&mut self, source: &Record) {
        self.set_role(Role::Copy);
        self.is_pool_wide = source.is_pool_wide;
        self.set_state(self.progress(source));

        // An idle primary takes no new point, but advances the time of its newest one.
        if let Some(own) = self.points.last_mut()
            && let Some(theirs) = source.point(own.id)
        {
            own.as_of_ms = theirs.as_of_ms;
            self.synced_ms = theirs.as_of_ms;
            self.terms.clone_from(&source.terms);
        }
    }

    /// The peer follows this site. Its record is the only way to learn what has arrived there.
    fn note_progress_of(&mut self, copy: &Record) {
        // Until the peer has seen the demotion, it would follow a removal into the trash.
        self.set_state(match copy.progress(self) {
            State::Promotable if copy.state() != State::Promotable => State::Finishing,
            state => state,
        });
        self.synced_ms = copy.synced_ms;
        self.sent_bytes = copy.sent_bytes;
        self.sent_in_ms = copy.sent_in_ms;

        // The next transfer starts from the last common point, so older ones are of no more use.
        self.pinned = copy.partial.map(|partial| partial.point);
        let common = self.common_point(copy).map_or(0, |point| point.number);
        self.retain_points(|point| point.number >= common);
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

        // A point from the middle makes room, but not the one that the peer is receiving.
        if self.points.len() > POINTS_MAX {
            let mut dropped = if mutant!(MirrorPrunesBase) { 0 } else { OLDEST_KEPT };
            if self.pinned == Some(self.points[dropped].id) {
                dropped += 1;
            }
            self.points.remove(dropped);
        }
        assert!(self.points.len() <= POINTS_MAX && self.newest() == Some(point));
    }
}
