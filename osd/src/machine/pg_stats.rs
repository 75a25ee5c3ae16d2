//! A PG in words and numbers: for the monitors and for `pg query`.

use super::explain::ids;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::{Pg, PgContext, State};
use nacre_admin::osd_daemon::OsdCommand;
use nacre_admin::osd_daemon::explain::Wait;
use nacre_admin::osd_daemon::pg::{Detail, Interval, Peer, Query};
use nacre_wire::messages::{OsdStats, PgStat};
use std::time::Duration;

impl Pg {
    /// Ceph's words, joined by `+`.
    pub fn state_words(&self, ctx: &PgContext<'_>) -> String {
        let mut words: Vec<&str> = Vec::new();
        let size = ctx.map.pool(self.id.pool).map_or(0, |pool| pool.size) as usize;
        match self.state() {
            State::Active => {
                let recovery = self.recovery_summary();
                words.push(if self.is_writeable(ctx) { "active" } else { "peered" });
                if self.is_writeable(ctx) && self.prior_lease_end(ctx.now).is_some() {
                    words.push("wait");
                } else if !self.may_serve_reads(ctx) {
                    words.push("laggy");
                }
                if self.members.acting.len() < size {
                    words.push("undersized");
                }
                if recovery.degraded > 0 || self.members.acting.len() < size {
                    words.push("degraded");
                }
                if self.members.up != self.members.acting {
                    words.push("remapped");
                }
                words.extend(recovery.words.iter().copied());
                if self.clean && self.members.acting.len() >= size {
                    words.push("clean");
                }
            }
            State::Down { .. } => words.push("down"),
            State::Incomplete { .. } => words.push("incomplete"),
            State::Activating { .. } => words.push("activating"),
            State::Stray => words.push("stray"),
            State::ReplicaActive => words.push("active"),
            State::Removing => words.push("deleting"),
            _ => {
                words.push("peering");
                if self.members.up != self.members.acting {
                    words.push("remapped");
                }
            }
        }
        words.join("+")
    }

    /// The primary's report.
    pub fn stat(&mut self, ctx: &PgContext<'_>) -> PgStat {
        self.report_seq += 1;
        self.adopt_scrub_errors();
        let recovery = self.recovery_summary();
        let size = ctx.map.pool(self.id.pool).map_or(0, |pool| pool.size) as u64;
        let absent = size.saturating_sub(self.members.acting.len() as u64);
        let omap_bytes =
            ctx.map.pool(self.id.pool).map_or(0, |pool| ctx.store.omap_bytes(self.id, pool.pg_num));
        let counters = self.pipeline.counters;
        PgStat {
            pg: self.id.as_u64(),
            state: self.state_words(ctx),
            reported_epoch: ctx.epoch().0,
            reported_seq: self.report_seq,
            up: ids(&self.members.up),
            acting: ids(&self.members.acting),
            objects: self.info.objects,
            bytes: self.info.bytes.saturating_add(omap_bytes),
            degraded: recovery.degraded + absent * self.info.objects,
            misplaced: recovery.misplaced,
            unfound: recovery.unfound,
            log_entries: self.log.len() as u64,
            last_scrub_ms: self.info.history.last_scrub_ms,
            last_deep_scrub_ms: self.info.history.last_deep_scrub_ms,
            scrub_errors: recovery.scrub_errors,
            waiting_for: self
                .why()
                .first()
                .map(|reason| reason.needs.to_string())
                .unwrap_or_default(),
            last_update_epoch: self.log.head().epoch.0,
            last_update_seq: self.log.head().seq,
            read_ops: counters.read_ops,
            read_bytes: counters.read_bytes,
            write_ops: counters.write_ops,
            write_bytes: counters.write_bytes,
            recovered_objects: recovery.recovered_objects,
            recovered_bytes: recovery.recovered_bytes,
        }
    }

    /// Adds the space that this replica takes, if the store counts it.
    pub(super) fn report_space(&self, ctx: &PgContext<'_>, stats: &mut OsdStats) {
        if let Some(pool) = ctx.map.pool(self.id.pool).filter(|pool| self.id.seed < pool.pg_num)
            && let Some(allocated) = ctx.store.allocated_bytes(self.id, pool.pg_num)
        {
            // A move writes plain data, so the monitors must plan without the saving.
            let plain = allocated + ctx.store.saved_bytes(self.id, pool.pg_num);
            stats.replica_bytes.insert(self.id.as_u64(), plain);
            if self.is_primary()
                && let omap @ 1.. = ctx.store.omap_bytes(self.id, pool.pg_num)
            {
                stats.omap_bytes.insert(self.id.as_u64(), omap);
            }
        }
    }

    /// Requests older than that.
    pub fn slow_ops(&self, now: nacre_types::Instant, age: Duration) -> u32 {
        let slow = |op: &&ClientOp| {
            now.since(op.received) >= age
                && !matches!(op.stage, Stage::Notifying { .. })
                && !self.is_limited(op)
        };
        self.pipeline.ops().filter(slow).count() as u32
    }

    /// How many clients' requests the PG holds, waiting or under way.
    pub fn op_count(&self) -> usize {
        self.pipeline.len()
    }

    /// `pg query`: everything, as JSON.
    pub fn query_json(&self, ctx: &PgContext<'_>) -> String {
        let peers = self.peers.iter().map(|(osd, peer)| Peer {
            osd: osd.0,
            last_update: peer.info.last_update.to_string(),
            missing: peer.missing.len(),
            complete: peer.info.is_complete(),
            exists: peer.info.exists,
        });
        let past = self.past.may_have_written(nacre_types::Epoch::ZERO);
        let past =
            past.map(|i| Interval { first: i.first.0, last: i.last.0, acting: ids(&i.acting) });
        Query::default().reply(&Detail {
            pgid: self.id.into(),
            state: self.state_words(ctx),
            peering_state: self.state().name().into(),
            epoch: self.epoch.0,
            same_interval_since: self.interval().0,
            up: ids(&self.members.up),
            acting: ids(&self.members.acting),
            backfill_targets: ids(&self.backfill_targets),
            last_update: self.info.last_update.to_string(),
            last_complete: self.info.last_complete.to_string(),
            log_tail: self.info.log_tail.to_string(),
            committed_to: self.writes.committed_to().to_string(),
            last_epoch_started: self.info.history.last_epoch_started.0,
            last_epoch_clean: self.info.history.last_epoch_clean.0,
            objects: self.info.objects,
            bytes: self.info.bytes,
            log_entries: self.log.len(),
            missing: self.missing.len(),
            peers: peers.collect(),
            past_intervals: past.collect(),
            waiting: self.waits(ctx).iter().map(|wait| Wait::new(ctx.now, wait)).collect(),
        })
    }
}
