//! What a copy of a PG has promised and been promised: the sums behind read leases.
//!
//! `replication::lease` says what leases are for and carries them between OSDs. A promise is never
//! forgotten before it has run out, whoever leads meanwhile.

use nacre_types::{EVersion, Epoch, Instant, OsdId, mutant};
use std::collections::BTreeMap;
use std::time::Duration;

/// Clocks are trusted to run at the same speed to within one part in this.
const DRIFT_DIVISOR: u32 = 50;

/// The promises that one copy of a PG has given, and as primary has been given.
#[derive(Clone, Debug, Default)]
pub struct Lease {
    /// Primary: when the newest lease that each member has acknowledged was sent.
    acked: BTreeMap<OsdId, Instant>,
    next_renewal: Instant,
    /// Primary: when it last asked the members in this interval.
    last_request: Instant,
    /// Primary of a new interval: what members promised in earlier ones, and to whom.
    prior: BTreeMap<OsdId, Vec<Promise>>,
    /// No promise in `prior` ends later.
    prior_until: Instant,
    /// Member: until when, and to whom, this OSD has promised.
    granted: Vec<Promise>,
}

/// What a copy knows in this interval about reads from replicas.
#[derive(Debug, Default)]
pub(crate) struct ReplicaReads {
    /// It renews its lease until then.
    pub wanted_until: Option<Instant>,
    /// By the primary's word, all members have the log up to here.
    pub committed_to: EVersion,
    /// The newest epoch in which the primary has promised, and where its log ended then.
    pub barrier: (Epoch, EVersion),
    /// The epoch of the last request for a lease that a read has caused.
    pub asked_in: Epoch,
    /// The OSD is stopping, and has given up its lease.
    pub is_released: bool,
    /// A read has failed, and the primary was asked for a deep scrub.
    pub has_asked_for_scrub: bool,
    /// The other replicas that have asked for a promise, and whether that is on the disk yet.
    pub holders: BTreeMap<OsdId, bool>,
}

/// Not to help another primary than `holder` before `end`; to whom it was given may not be known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Promise {
    pub holder: Option<OsdId>,
    pub end: Instant,
}

impl Promise {
    /// Of several to one holder only the longest matters. Members and primaries hand each other all
    /// they know, over and over: kept side by side, they would grow with every interval.
    fn join(self, promises: &mut Vec<Promise>) {
        match promises.iter_mut().find(|promise| promise.holder == self.holder) {
            Some(promise) => promise.end = promise.end.max(self.end),
            None => promises.push(self),
        }
    }
}

impl Lease {
    /// What this OSD promised before it was started: all of it to `holders`, if those are known,
    /// for as long as may be.
    pub fn after_restart(now: Instant, duration: Duration, holders: Option<Vec<OsdId>>) -> Lease {
        if mutant!(LeaseForgottenAtRestart) {
            return Lease::default();
        }
        let end = now + with_drift(duration);
        let granted = match holders {
            None => vec![Promise { holder: None, end }],
            Some(holders) => {
                holders.into_iter().map(|osd| Promise { holder: Some(osd), end }).collect()
            }
        };
        Lease { granted, ..Lease::default() }
    }

    /// What this OSD was told of promises is as good as its own: whoever comes next may hear of
    /// them here alone.
    pub fn start_interval(&mut self, now: Instant) {
        self.acked.clear();
        let prior = std::mem::take(&mut self.prior);
        let given_up = |holder: Option<OsdId>| holder.is_some_and(|osd| prior.contains_key(&osd));
        for &promise in prior.values().flatten().filter(|promise| !given_up(promise.holder)) {
            promise.join(&mut self.granted);
        }
        self.next_renewal = Instant::ZERO;
        self.last_request = Instant::ZERO;
        self.granted.retain(|promise| promise.end > now);
    }

    /// Member: promises `to` to help no other primary for `duration`, and for the clocks' drift.
    pub fn grant(&mut self, now: Instant, to: OsdId, duration: Duration) {
        let end = now + with_drift(duration);
        self.granted.retain(|promise| promise.end > now);
        Promise { holder: Some(to), end }.join(&mut self.granted);
    }

    /// `holder` has given up its lease.
    pub(crate) fn release(&mut self, holder: OsdId) {
        self.granted.retain(|promise| promise.holder != Some(holder));
    }

    /// This OSD's promises that still run.
    pub fn running(&self, now: Instant) -> impl Iterator<Item = Promise> {
        self.granted.iter().copied().filter(move |promise| promise.end > now)
    }

    /// Whoever may hold a promise that this OSD gave or was told of, besides the current primary;
    /// `None` if that is not known.
    pub fn holders(&self) -> Option<Vec<OsdId>> {
        self.granted
            .iter()
            .chain(self.prior.values().flatten())
            .map(|promise| promise.holder)
            .collect()
    }

    /// What a primary still waits for, it hands to its members: to the next one they may be all
    /// that is left of it.
    pub fn take_over(&mut self, now: Instant, promises: impl IntoIterator<Item = Promise>) {
        self.granted.retain(|promise| promise.end > now);
        for promise in promises.into_iter().filter(|promise| promise.end > now) {
            let end = now + with_drift(promise.end.since(now));
            Promise { end, ..promise }.join(&mut self.granted);
        }
    }

    /// Primary: what an OSD says it promised in earlier intervals. By that it has joined this one.
    pub fn note_prior(&mut self, from: OsdId, promises: Vec<Promise>) {
        self.prior_until = promises.iter().map(|it| it.end).fold(self.prior_until, Instant::max);
        self.prior.insert(from, promises);
    }

    /// Until when a new primary must not serve; `joined` says who is known to have given up what it
    /// held.
    pub fn prior_end(&self, now: Instant, joined: impl Fn(OsdId) -> bool) -> Option<Instant> {
        if now >= self.prior_until && self.granted.iter().all(|promise| promise.end <= now) {
            return None;
        }
        self.prior_running(now, joined).map(|promise| promise.end).max()
    }

    /// The promises that a new primary still waits for, the longest to each holder.
    pub fn awaited(&self, now: Instant, joined: impl Fn(OsdId) -> bool) -> Vec<Promise> {
        let mut promises = Vec::new();
        self.prior_running(now, joined).for_each(|promise| promise.join(&mut promises));
        promises
    }

    /// Whether an OSD has itself joined the new interval, as far as this primary has heard.
    pub fn has_joined(&self, osd: OsdId) -> bool {
        self.prior.contains_key(&osd)
    }

    fn prior_running(
        &self,
        now: Instant,
        joined: impl Fn(OsdId) -> bool,
    ) -> impl Iterator<Item = Promise> {
        let all = self.granted.iter().chain(self.prior.values().flatten()).copied();
        all.filter(move |promise| promise.end > now && !promise.holder.is_some_and(&joined))
    }

    /// Primary: when members are to be asked for another lease.
    pub fn next_renewal(&self) -> Instant {
        self.next_renewal
    }

    /// Primary: sets when members are next to be asked for a lease.
    pub fn renew_at(&mut self, at: Instant) {
        self.next_renewal = at;
    }

    /// Primary: notes that the members are being asked.
    pub(crate) fn note_request(&mut self, now: Instant) {
        self.last_request = now;
    }

    /// Primary: has the members asked soon, unless they have been since `arrival`. A request of that
    /// very instant may have left earlier, so it does not count.
    pub(crate) fn request_after(&mut self, arrival: Instant) {
        if self.last_request <= arrival {
            self.next_renewal = self.next_renewal.min(arrival + Duration::from_nanos(1));
        }
    }

    /// Whether a member has answered a request that was sent after `arrival`.
    pub(crate) fn is_confirmed(&self, member: OsdId, arrival: Instant) -> bool {
        self.acked.get(&member).is_some_and(|&sent| sent > arrival || mutant!(ReadUnconfirmed))
    }

    /// Primary: a member promises what it was asked for at that time.
    pub fn acknowledge(&mut self, from: OsdId, sent: Instant) {
        let newest = self.acked.entry(from).or_default();
        *newest = (*newest).max(sent);
    }

    /// Whether a member's promise is missing or has run out.
    pub fn lacks(&self, member: OsdId, now: Instant, duration: Duration) -> bool {
        self.acked.get(&member).is_none_or(|&sent| now >= sent + duration)
    }

    /// Until when reads may be served; with no other member the lease is the primary's own.
    pub fn valid_until(&self, others: impl Iterator<Item = OsdId>, duration: Duration) -> Instant {
        let mut end = Instant::MAX;
        for osd in others {
            match self.acked.get(&osd) {
                Some(&sent) => end = end.min(sent + duration),
                None => return Instant::ZERO,
            }
        }
        end
    }
}

/// What a member must assume of a lease of that length.
pub fn with_drift(duration: Duration) -> Duration {
    duration + duration / DRIFT_DIVISOR
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const DURATION: Duration = Duration::from_millis(3200);

    #[test]
    fn a_new_primary_waits_for_promises_to_others_unless_they_joined() {
        let now = Instant::from_millis(10_000);
        let promise = |holder, end| Promise { holder: Some(OsdId(holder)), end };
        let mut lease = Lease::default();
        lease.note_prior(OsdId(1), vec![promise(7, now + SECOND), promise(6, now + SECOND / 2)]);
        assert_eq!(lease.prior_end(now, |_| false), Some(now + SECOND));
        assert_eq!(lease.prior_end(now, |osd| osd == OsdId(7)), Some(now + SECOND / 2));
        assert_eq!(lease.prior_end(now, |osd| osd >= OsdId(6)), None);
        assert_eq!(lease.prior_end(now + SECOND, |_| false), None);
        lease.grant(now, OsdId(8), DURATION);
        assert!(
            lease.prior_end(now, |osd| osd == OsdId(7)).is_some_and(|end| end > now + DURATION)
        );
    }

    #[test]
    fn what_a_primary_waits_for_outlives_its_interval() {
        let now = Instant::from_millis(10_000);
        let promise = |holder, end| Promise { holder: Some(OsdId(holder)), end };
        let mut lease = Lease::default();
        lease.note_prior(OsdId(1), vec![promise(7, now + SECOND)]);
        assert_eq!(lease.holders(), Some(vec![OsdId(7)]));
        lease.start_interval(now);
        assert_eq!(lease.prior_end(now, |_| false), Some(now + SECOND));
        assert_eq!(lease.running(now).collect::<Vec<_>>(), [promise(7, now + SECOND)]);
        let mut member = Lease::default();
        member.take_over(now, [promise(7, now + SECOND), promise(8, now)]);
        assert!(member.running(now).all(|promise| promise.end > now + SECOND));
        assert_eq!(member.prior_end(now, |osd| osd == OsdId(7)), None);
        // Who took part itself has given up what it held.
        lease.note_prior(OsdId(2), vec![promise(8, now + SECOND * 2)]);
        lease.note_prior(OsdId(8), Vec::new());
        lease.start_interval(now);
        assert_eq!(lease.prior_end(now, |_| false), Some(now + SECOND));
    }

    #[test]
    fn promises_handed_on_again_and_again_do_not_multiply() {
        let mut now = Instant::from_millis(10_000);
        let mut lease = Lease::default();
        lease.grant(now, OsdId(9), DURATION);
        for _ in 0..20 {
            let told: Vec<Promise> = lease.running(now).chain(lease.running(now)).collect();
            lease.note_prior(OsdId(1), told.clone());
            lease.note_prior(OsdId(2), told.clone());
            lease.start_interval(now);
            lease.take_over(now, told);
            now = now + DURATION / 100;
            assert_eq!(lease.running(now).count(), 1);
        }
        assert!(lease.prior_end(now, |_| false).is_some_and(|end| end >= now + DURATION * 3 / 4));
    }

    #[test]
    fn after_a_restart_all_who_may_hold_a_promise_may_hold_a_whole_one() {
        let now = Instant::from_millis(5);
        let unknown = Lease::after_restart(now, DURATION, None);
        assert_eq!(unknown.holders(), None);
        assert!(unknown.prior_end(now, |_| true).is_some());
        let known = Lease::after_restart(now, DURATION, Some(vec![OsdId(3), OsdId(4)]));
        assert!(known.running(now).all(|promise| promise.end > now + DURATION));
        assert!(known.prior_end(now, |osd| osd == OsdId(3)).is_some());
        assert_eq!(known.prior_end(now, |osd| osd == OsdId(3) || osd == OsdId(4)), None);
        assert_eq!(
            Lease::after_restart(now, DURATION, Some(Vec::new())).prior_end(now, |_| false),
            None
        );
    }

    #[test]
    fn reads_need_the_promise_of_every_member() {
        let mut lease = Lease::default();
        let others = || [OsdId(1), OsdId(2)].into_iter();
        lease.acked.insert(OsdId(1), Instant::from_millis(1000));
        assert_eq!(lease.valid_until(others(), DURATION), Instant::ZERO);
        lease.acked.insert(OsdId(2), Instant::from_millis(400));
        assert_eq!(lease.valid_until(others(), DURATION), Instant::from_millis(3600));
        assert_eq!(lease.valid_until([].into_iter(), DURATION), Instant::MAX);
    }
}
