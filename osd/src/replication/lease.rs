//! Read leases (invariant I6).
//!
//! A primary serves reads while every acting member has, within the lease's duration, promised not
//! to help another primary sooner. A new primary waits until the promises it hears of have run out,
//! or their holder has itself joined the new interval (and thereby given them up); while it waits,
//! so do its members, should one of them lead next. Only durations cross the wire; clocks may drift
//! by one part in 50.
//!
//! A replica that clients read from asks all other acting members for the same promise, and a new
//! interval waits for it in the same way. The primary gives its own only while it could serve the
//! reads itself, and all copies are whole. A request without a duration gives a lease up.
//!
//! A pool with `confirm_reads` does not rely on the duration, which a stopped clock stretches. Each
//! read waits for promises that were requested after it arrived. A later interval must have heard
//! one of the members, which then promises no more, so none had served when the read arrived.
//!
//! A member promises only once it has recorded the interval, and with it whom it promises to: so
//! after a restart it knows who may hold a promise of it, if not until when.

use crate::pg::state::lease::Promise;
use crate::pg::{Pg, PgContext, State};
use crate::token::PgPurpose;
use nacre_extension::Served;
use nacre_maps::{OsdMap, Pool};
use nacre_types::{EVersion, Epoch, Instant, Needs, OsdId, mutant};
use nacre_wire::Transaction;
use nacre_wire::messages::PgInterval;
use std::collections::BTreeMap;
use std::time::Duration;

impl Pg {
    /// Asks all other acting members for another lease. All PGs of an OSD do so at the same
    /// times, so that one message to each other OSD is enough.
    pub(crate) fn renew_lease(&mut self, ctx: &mut PgContext<'_>) {
        let period = ctx.config.tunables.lease_interval.as_nanos() as u64;
        self.lease.renew_at(Instant((ctx.now.0 / period + 1) * period));
        self.lease.note_request(ctx.now);
        for &osd in self.members.acting.iter().filter(|&&osd| osd != self.me) {
            ctx.requests.leases.entry(osd).or_default().push(self.told_interval());
        }
    }

    fn told_interval(&self) -> PgInterval {
        PgInterval { pg: self.id.as_u64(), interval: self.interval().0 }
    }

    fn leads(&self) -> bool {
        matches!(self.state(), State::Activating { .. } | State::Active)
    }

    fn wants_lease(&self) -> bool {
        self.leads() && !self.replica_reads.is_released || self.replica_reads.wanted_until.is_some()
    }

    pub(crate) fn lease_tick(&mut self, ctx: &mut PgContext<'_>) {
        self.replica_reads.wanted_until.take_if(|until| *until <= ctx.now);
        if self.wants_lease() && ctx.now >= self.lease.next_renewal() {
            self.renew_lease(ctx);
        }
    }

    pub(crate) fn lease_deadline(&self) -> Option<Instant> {
        (self.wants_lease() && self.members.acting.len() > 1).then_some(self.lease.next_renewal())
    }

    /// Promises, if the asker is an acting member of this interval and that is written down.
    pub(crate) fn on_lease(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        sent_ns: u64,
        duration: Duration,
    ) {
        let is_for_replica: bool = self.members.primary() != Some(from);
        if duration.is_zero() {
            self.replica_reads.holders.remove(&from);
            return self.lease.release(from);
        }
        let is_willing: bool = match self.is_primary() {
            true => self.lease.has_joined(from) && self.may_share_reads(ctx),
            false => *self.state() == State::ReplicaActive,
        };
        if !is_willing || from == self.me || !self.members.is_acting(from) {
            return;
        }
        // Longer than configured here would stall a failover for as long as a peer likes.
        if duration > ctx.config.tunables.heartbeat_grace {
            return;
        }
        if is_for_replica && self.replica_reads.holders.get(&from) != Some(&true) {
            if self.replica_reads.holders.insert(from, false).is_none() {
                let (mut t, what) =
                    (Transaction::new(self.id), PgPurpose::Holder { osd: from, sent_ns, duration });
                self.write_info(&mut t);
                ctx.submit(self.id, self.interval(), what, t);
            }
            return;
        }
        if !(is_for_replica && mutant!(ReplicaLeaseUnkept)) {
            self.lease.grant(ctx.now, from, duration);
        }
        ctx.requests.promises.entry((from, sent_ns)).or_default().push(self.told_interval());
    }

    fn may_share_reads(&self, ctx: &PgContext<'_>) -> bool {
        let is_whole = |osd: &OsdId| self.peers.get(osd).is_none_or(|peer| peer.missing.is_empty());
        self.gate(ctx, false).is_ok()
            && !self.confirms_reads(&ctx.map)
            && self.missing.is_empty()
            && self.replicas().iter().all(is_whole)
            && self.scrub.errors() == 0
            && self.scrub.run().is_none_or(|run| run.errors == 0)
    }

    /// The version that goes with a promise to `asker`. See `nacre_history::Heads`.
    pub(crate) fn version_for(&self, asker: OsdId) -> Option<EVersion> {
        match self.members.primary()? {
            primary if primary == asker => Some(self.log.head()),
            primary => (primary == self.me).then(|| self.writes.committed_to()),
        }
    }

    /// A replica's share of the PG's reads goes into the statistics that the primary reports.
    pub(crate) fn hand_over_reads(&mut self, to: OsdId, served: &mut Served) {
        if self.members.primary() == Some(to) && self.pipeline.counters.read_ops > 0 {
            let counters = std::mem::take(&mut self.pipeline.counters);
            served.reads_by_pg.insert(self.id.as_u64(), counters.read_ops);
            served.bytes_by_pg.insert(self.id.as_u64(), counters.read_bytes);
        }
    }

    pub(crate) fn count_served(&mut self, served: &Served) {
        let of = |all: &BTreeMap<u64, u64>| all.get(&self.id.as_u64()).copied().unwrap_or(0);
        let counters = &mut self.pipeline.counters;
        counters.read_ops = counters.read_ops.saturating_add(of(&served.reads_by_pg));
        counters.read_bytes = counters.read_bytes.saturating_add(of(&served.bytes_by_pg));
    }

    /// Replica: what the primary says with its promise. `end` is that of its log, in `epoch`.
    pub(crate) fn on_primary_state(&mut self, committed: EVersion, epoch: Epoch, end: EVersion) {
        let known = &mut self.replica_reads;
        known.committed_to = known.committed_to.max(committed);
        if epoch > known.barrier.0 {
            known.barrier = (epoch, end);
        }
    }

    /// Serves no more reads in this interval. Returns the members to tell, if it may have had a lease.
    pub(crate) fn release_lease(&mut self) -> Vec<(OsdId, PgInterval)> {
        self.replica_reads.wanted_until = None;
        self.replica_reads.is_released = self.members.acting.len() > 1;
        let has_asked: bool = self.is_primary() || self.replica_reads.asked_in > Epoch::ZERO;
        let others = self.members.acting.iter().filter(|&&osd| has_asked && osd != self.me);
        others.map(|&osd| (osd, self.told_interval())).collect()
    }

    pub(crate) fn on_lease_ack(&mut self, ctx: &mut PgContext<'_>, from: OsdId, sent_ns: u64) {
        if self.replica_reads.wanted_until.is_some() {
            return self.lease.acknowledge(from, Instant(sent_ns).min(ctx.now));
        }
        if !self.is_primary() || !self.leads() {
            return;
        }
        let had = self.may_serve_reads(ctx);
        self.lease.acknowledge(from, Instant(sent_ns).min(ctx.now));
        let is_awaited: bool = !self.pipeline.is_empty() && self.confirms_reads(&ctx.map);
        if (!had || is_awaited) && self.may_serve_reads(ctx) {
            ctx.requests.kick.insert(self.id);
        }
    }

    pub(crate) fn confirms_reads(&self, map: &OsdMap) -> bool {
        map.pool(self.id.pool).is_some_and(|pool| pool.has_option(Pool::CONFIRM_READS))
    }

    /// The members whose confirmation a read that arrived at `arrival` still waits for.
    pub(crate) fn confirmation_wait(&mut self, map: &OsdMap, arrival: Instant) -> Option<Needs> {
        if !self.confirms_reads(map) {
            return None;
        }
        let lacks = |osd: &OsdId| *osd != self.me && !self.lease.is_confirmed(*osd, arrival);
        let lacking: Vec<OsdId> = self.members.acting.iter().copied().filter(lacks).collect();
        if lacking.is_empty() {
            return None;
        }

        self.lease.request_after(arrival);
        Some(Needs::Lease(lacking))
    }

    pub(crate) fn may_serve_reads(&self, ctx: &PgContext<'_>) -> bool {
        self.has_lease(ctx.now, ctx.config.tunables.lease_duration) || mutant!(LeaseIgnored)
    }

    fn has_lease(&self, now: Instant, duration: Duration) -> bool {
        let others = self.members.acting.iter().copied().filter(|&osd| osd != self.me);
        !self.replica_reads.is_released && now < self.lease.valid_until(others, duration)
    }

    /// Members whose promise is missing or has run out.
    pub(crate) fn lease_lacks(&self, ctx: &PgContext<'_>) -> Vec<OsdId> {
        let duration = ctx.config.tunables.lease_duration;
        let lacks = |osd: &OsdId| self.lease.lacks(*osd, ctx.now, duration);
        self.members.acting.iter().copied().filter(|osd| *osd != self.me && lacks(osd)).collect()
    }

    /// The promises of earlier intervals that it still waits for.
    pub(crate) fn prior_leases(&self, now: Instant) -> Vec<Promise> {
        self.lease.awaited(now, |osd| osd == self.me || self.lease.has_joined(osd))
    }

    /// Whether this OSD would serve reads of the PG at that instant of its clock: never two at
    /// once, says I6. In a pool that confirms its reads, the clock alone never allows one.
    pub fn serves_reads_at(&self, now: Instant, map: &OsdMap, duration: Duration) -> bool {
        self.is_primary()
            && self.is_active()
            && !self.confirms_reads(map)
            && self.has_min_size(map)
            && self.prior_lease_end(now).is_none()
            && self.has_lease(now, duration)
    }

    /// Until when leases of earlier intervals keep this primary from serving.
    pub(crate) fn prior_lease_end(&self, now: Instant) -> Option<Instant> {
        let end = self.lease.prior_end(now, |osd| osd == self.me || self.lease.has_joined(osd));
        end.filter(|_| !mutant!(PriorLeaseIgnored))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Cluster;

    /// However many PGs two OSDs share, they renew their leases together.
    #[test]
    fn idle_pgs_do_not_talk_each_for_itself() {
        let messages = |pg_num: u32| {
            let mut c = Cluster::new(3, 3, pg_num);
            c.wait(5);
            let before = c.delivered.clone();
            c.wait(10);
            let count = |name| c.delivered.get(name).unwrap_or(&0) - before.get(name).unwrap_or(&0);
            (count("Lease"), count("LeaseAck"))
        };
        // Three pairs, both ways, once a second.
        assert_eq!(messages(64), (60, 60));
        assert!(messages(1).0 <= 20);
    }
}
