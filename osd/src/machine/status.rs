//! The answers to `status`, `dump_ops` and `perf`.

use super::Osd;
use crate::OsdEffect;
use crate::pg::State;
use nacre_admin::osd_daemon::background::{Background, ScrubProgress};
use nacre_admin::osd_daemon::explain::Wait;
use nacre_admin::osd_daemon::perf::{Counters, Perf, Queues, Store};
use nacre_admin::osd_daemon::status::{Daemon, HeartbeatPeer, Op, Ops, PgSummary};
use nacre_store::ObjectStore;
use nacre_types::{Instant, Outbox};

impl<S: ObjectStore> Osd<S> {
    /// The performance counters since this OSD started, and its queues now.
    pub fn perf(&self, now: Instant, asked: &Perf) -> Counters {
        let core = &self.core;
        let slow_op = core.config.tunables.slow_op;
        Counters {
            osd: core.config.id.0,
            instance: core.config.instance,
            pgs: self.pgs.len() as u64,
            queues: Queues {
                ops: self.pgs().map(|pg| pg.op_count() as u64).sum(),
                slow_ops: self.pgs().map(|pg| u64::from(pg.slow_ops(now, slow_op))).sum(),
                bytes: self.waiting_bytes(),
                waiting_for_map: core.held.len() as u64,
                store_requests: core.tokens.outstanding() as u64,
            },
            store: self.store_counters(),
            ..core.shared.perf.snapshot(asked.images)
        }
    }

    fn store_counters(&self) -> Store {
        let (usage, stats) = (self.core.store.usage(), self.core.store.stats());
        Store {
            total_bytes: usage.total_bytes,
            used_bytes: usage.used_bytes,
            transactions: stats.transactions,
            journal_writes: stats.journal_writes,
            journal_bytes: stats.journal_bytes,
            flushes: stats.flushes,
            checkpoints: stats.checkpoints,
            discards: stats.discards,
            discarded_bytes: stats.discarded_bytes,
            discard_errors: stats.discard_errors,
            reads: stats.reads,
            read_bytes: stats.read_bytes,
            checksum_errors: stats.checksum_errors,
        }
    }

    pub(super) fn status(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) -> Daemon {
        let ctx = self.core.ctx(now, out);
        let pgs = self.pgs.values().map(|pg| PgSummary {
            pgid: pg.id.into(),
            state: pg.state_words(&ctx),
            primary: pg.is_primary(),
            objects: pg.info.objects,
        });
        let pgs = pgs.collect();
        let peers = self.core.heartbeat.peers().map(|(osd, heard)| HeartbeatPeer {
            osd: osd.0,
            silent_ms: now.since(heard).as_millis() as u64,
        });
        let config = &self.core.config;
        Daemon {
            osd: config.id.0,
            uuid: config.uuid.clone(),
            instance: format!("{:x}", config.instance),
            version: config.version.clone(),
            address: config.address.clone(),
            phase: format!("{:?}", self.core.phase),
            epoch: self.core.maps.epoch().0,
            store: self.store_counters(),
            heartbeat_peers: peers.collect(),
            pgs,
        }
    }

    pub(super) fn background(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) -> Background {
        let mut report =
            Background { defragmenting: self.defragmenting(), ..Background::default() };
        let ctx = self.core.ctx(now, out);
        report.restriction =
            ctx.shared.budget.hours.restriction(ctx.wall_ms).map(|why| why.to_string());
        report.clones_trimmed = ctx.shared.clones_trimmed;
        for pg in self.pgs.values() {
            if *pg.state() == State::Removing {
                report.removing_pgs += 1;
                report.removing_objects += pg.info.objects;
            } else if pg.is_active() {
                let snaps = pg.trimming.pending_snaps();
                report.trimming_pgs += u64::from(snaps > 0);
                report.trimming_snaps = report.trimming_snaps.max(snaps);
                report.scrubs.extend(pg.scrub.progress().map(|run| ScrubProgress {
                    pgid: pg.id.into(),
                    deep: run.deep,
                    running: pg.scrub.run().is_some(),
                    objects_done: run.objects,
                    objects: pg.info.objects.max(run.objects),
                }));

                // Hashes spread evenly, so their share stands for that of the objects.
                let shards = ctx.map.shard_pg(pg.id).zip(pg.shard_scrub_progress());
                report.scrubs.extend(shards.map(|(id, (permille, running))| ScrubProgress {
                    pgid: id.into(),
                    deep: true,
                    running,
                    objects_done: pg.info.objects * permille / 1000,
                    objects: pg.info.objects,
                }));
            }
        }
        report
    }

    pub(super) fn dump_ops(&self, now: Instant) -> Ops {
        let mut ops = Vec::new();
        for pg in self.pgs() {
            ops.extend(
                pg.why().iter().map(|wait| Op { pgid: pg.id.into(), wait: Wait::new(now, wait) }),
            );
        }
        Ops { ops }
    }
}
