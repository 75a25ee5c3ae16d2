//! Timers of the OSD itself, and what it tells the monitors: heartbeats' findings, requests of PGs,
//! statistics.

use super::Osd;
use super::boot::Phase;
use crate::OsdEffect;
use crate::log::encode_version;
use nacre_extension::{LinkReport, Served, attach};
use nacre_history::Heads;
use nacre_store::ObjectStore;
use nacre_types::wording::Phrase;
use nacre_types::{EVersion, EntityName, Epoch, Feature, Instant, OsdId, Outbox, PgId};
use nacre_wire::messages::{
    HostState, Lease, LeaseAck, MapRequest, OsdAlive, OsdFailure, OsdPgTemp, OsdStats, PgTempWant,
    Ping, RepAck, RepOpReply,
};
use nacre_wire::{Address, Data};
use std::collections::BTreeMap;
use std::time::Duration;

/// The monitors tell a cut link from a dead OSD only if they hear from it this often.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Reports caused by changes follow each other no closer.
const REPORT_GAP: Duration = Duration::from_millis(200);
/// Keeps the payload of a report small.
const DETOURS_MAX: usize = 64;
/// How often the store is told to make freed space available.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Timers {
    pub subscribe: Instant,
    pub boot: Instant,
    pub stats: Instant,
    pub last_stats: Instant,
    pub last_sign_of_life: Instant,
    pub stats_sent: u64,
    pub reclaim: Instant,
    pub ask_maps: Instant,
    /// The next turn of the recount, while copies have estimated counts.
    pub recount: Option<Instant>,
    /// When a monitor is asked (again) whether pools are really gone.
    pub confirm_gone: Instant,
    /// When up_thru and pg_temp requests are sent again.
    pub resend_to_mon: Instant,
}

impl<S: ObjectStore> Osd<S> {
    /// Sets what the OSD reports of its machine.
    pub fn set_host_state(&mut self, host: HostState) {
        self.core.shared.fullness.index_permille = host.index_permille();
        self.core.host = Some(host);
    }

    /// Adds an entry to the metadata of the OSD's requests to boot, if there is a value.
    pub fn set_boot_metadata(&mut self, key: &str, value: Option<String>) {
        self.core.boot_metadata.extend(value.map(|value| (key.into(), value)));
    }

    /// Sets how many clients reach the OSD, and the peers that its cluster network does not.
    pub fn set_reach(&mut self, clients: u32, detours: &[OsdId]) {
        self.core.reach.clients = clients;
        self.core.reach.detours = detours.iter().take(DETOURS_MAX).map(|osd| osd.0).collect();
    }

    /// Adds the results of the driver's probes to the next statistics.
    #[doc(hidden)]
    pub fn add_link_report(&mut self, report: LinkReport) {
        // An OSD that is down sends none, and old results would count against a repaired link.
        if self.core.phase != Phase::Up {
            self.core.probed = LinkReport::default();
            return;
        }
        let probed: &mut LinkReport = &mut self.core.probed;
        probed.traffic_mbit = probed.traffic_mbit.max(report.traffic_mbit);
        probed.samples.extend(report.samples);
        probed.samples.truncate(LinkReport::SAMPLES_MAX);
    }

    pub(crate) fn own_deadline(&self) -> Instant {
        let core = &self.core;
        let mut at = core.timers.subscribe.min(core.timers.recount.unwrap_or(Instant::MAX));
        match core.phase {
            Phase::Starting => {}
            Phase::Booting => at = at.min(core.timers.boot),
            Phase::Stopping(end) => return end,
            Phase::Up => {
                at = at.min(core.heartbeat.next_deadline()).min(core.timers.stats);
                if !core.requests.report.is_empty() {
                    at = at.min(core.timers.last_stats + REPORT_GAP);
                }
                if core.requests.up_thru.is_some() || !core.requests.pg_temp.is_empty() {
                    at = at.min(core.timers.resend_to_mon);
                }
            }
            Phase::Stopped => return Instant::MAX,
        }
        if core.maps.heard_of.max(core.maps.rumoured) > core.maps.epoch() {
            at = at.min(core.timers.ask_maps);
        }
        if !core.requests.doubtful.is_empty() {
            at = at.min(core.timers.confirm_gone);
        }
        at = at.min(core.shared.qos.next_deadline());
        at = at.min(core.shared.budget.deadline().unwrap_or(Instant::MAX));
        core.shared.throttle.next_turn().map_or(at, |turn| at.min(turn))
    }

    #[inline(never)]
    pub(crate) fn tick(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if let Phase::Stopping(end) = self.core.phase
            && now >= end
        {
            return self.stop_now(
                format!("{}; the monitors did not confirm in time", Phrase::StoppedInOrder),
                false,
                out,
            );
        }
        if self.core.disowned.is_some() {
            self.check_own_state(now, out);
        }
        let newest = self.core.maps.heard_of.max(self.core.maps.rumoured);
        let behind = newest > self.core.maps.epoch() && now >= self.core.timers.ask_maps;
        if behind {
            self.core.maps.rumoured = Epoch::ZERO;
        }
        if !self.core.requests.doubtful.is_empty() && now >= self.core.timers.confirm_gone {
            self.core.timers.confirm_gone = now + self.core.config.tunables.resend_interval;
            self.core.send_mon(out, MapRequest { after: self.core.maps.epoch().0, full: true });
        }
        if now >= self.core.timers.subscribe || behind {
            self.core.timers.ask_maps = now + self.core.config.tunables.resend_interval;
            self.subscribe(now, out);
        }
        if self.core.phase == Phase::Booting {
            self.check_own_state(now, out);
            if std::mem::take(&mut self.core.just_up) {
                self.maps_reached(now, out);
            }
        }
        if self.core.phase == Phase::Up {
            self.heartbeat_round(now, out);
        }
        self.recount_tick(now, out);
        self.rewrite_tick(now, out);
        self.seal_if_idle(now);
        let due: Vec<PgId> = self
            .core
            .pg_timers
            .iter()
            .take_while(|(at, _)| *at <= now)
            .map(|(_, id)| *id)
            .collect();
        for id in due {
            self.with_pg(now, out, id, |pg, ctx| pg.tick(ctx));
            self.core.requests.kick.insert(id);
        }
    }

    fn heartbeat_round(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let core = &mut self.core;
        let (me, instance) = (core.config.id, core.config.instance);
        let round = core.heartbeat.round(me, instance, &core.config.tunables, now);
        self.send_pings(round.pings, out);
        for report in round.reports {
            self.core.links.note_failure(now, OsdId(report.failed), report.failed_instance);
            self.core.send_mon(out, report);
        }
    }

    /// Pings the OSDs whose fullness coded PGs wait for, because a pong reports it.
    fn send_probes(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let Some(osds) = self.core.shared.reclaim.take_probes(now) else { return };

        let (from, from_instance) = (self.core.config.id.0, self.core.config.instance);
        let ping = |osd: OsdId| {
            let to_instance = self.map().osd(osd).filter(|info| info.up)?.instance;
            Some(Ping { sent_ns: now.0, from, from_instance, to: osd.0, to_instance })
        };
        self.send_pings(osds.into_iter().filter_map(ping).collect(), out);
    }

    pub(super) fn send_pings(&self, pings: Vec<Ping>, out: &mut Outbox<OsdEffect>) {
        for ping in pings {
            let (id, core) = (OsdId(ping.to), &self.core);
            if let Some(info) = core.maps.current().osd(id) {
                let packet = core.with_report_for(&EntityName::Osd(id), core.packet(ping));
                let to = Address::Osd { id, address: info.address.clone() };
                out.push(OsdEffect::Send { to, packet });
            }
        }
    }

    /// Tells primaries what this step has made durable, each in one message.
    pub(crate) fn send_acks(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if self.core.requests.acks.is_empty() {
            return;
        }
        let mut acks = std::mem::take(&mut self.core.requests.acks).into_iter().peekable();
        let times = std::mem::take(&mut self.core.requests.times);
        let used_permille = self.core.shared.fullness.own(self.core.store.usage());
        while let Some(((primary, pg), promise)) = acks.next() {
            let ack = |pg: PgId, (interval, version): (Epoch, EVersion)| {
                let of_pg = times.iter().filter(|(to, of, _)| (*to, *of) == (primary, pg));
                RepAck {
                    pg: pg.as_u64(),
                    interval: interval.0,
                    version: encode_version(version),
                    times: of_pg.map(|(.., times)| *times).collect(),
                }
            };
            let mut reply = RepOpReply { acks: vec![ack(pg, promise)], used_permille };
            while let Some(((_, pg), promise)) = acks.next_if(|((to, _), _)| *to == primary) {
                reply.acks.push(ack(pg, promise));
            }
            self.core.ctx(now, out).send_parts(primary, None, reply, Data::default());
        }
    }

    /// Asks for the leases that are due and promises those that were asked for, in one message to
    /// each OSD.
    pub(crate) fn send_leases(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if self.core.requests.leases.is_empty() && self.core.requests.promises.is_empty() {
            return;
        }
        let duration_ns = self.core.config.tunables.lease_duration.as_nanos() as u64;
        for (osd, pgs) in std::mem::take(&mut self.core.requests.leases) {
            let mut served = Served::default();
            for of in &pgs {
                let pg = self.pgs.get_mut(&PgId::from_u64(of.pg));
                pg.into_iter().for_each(|pg| pg.hand_over_reads(osd, &mut served));
            }
            let packet = self.core.packet(Lease { pgs, sent_ns: now.0, duration_ns });
            let packet = attach(packet, &served);
            self.core.ctx(now, out).send_osd(osd, packet);
        }
        for ((osd, sent_ns), pgs) in std::mem::take(&mut self.core.requests.promises) {
            let head =
                |pg: u64| encode_version(self.pgs.get(&PgId::from_u64(pg))?.version_for(osd)?);
            let heads = pgs.iter().filter_map(|of| Some((of.pg, head(of.pg)?))).collect();
            let led = pgs.iter().filter_map(|of| self.pgs.get(&PgId::from_u64(of.pg)));
            let led = led.filter(|pg| pg.is_primary());
            let ends = led.filter_map(|pg| Some((pg.id.as_u64(), encode_version(pg.log.head())?)));
            let heads = Heads { pgs: heads, primary_ends: ends.collect() };
            let packet = attach(self.core.packet(LeaseAck { pgs, sent_ns }), &heads);
            self.core.ctx(now, out).send_osd(osd, packet);
        }
    }

    /// Gives up the read leases of this OSD, so that no PG waits for them to run out.
    pub(crate) fn release_leases(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let mut all: BTreeMap<OsdId, Lease> = BTreeMap::new();
        for (osd, pg) in self.pgs.values_mut().flat_map(|pg| pg.release_lease()) {
            all.entry(osd).or_default().pgs.push(pg);
        }
        for (osd, release) in all {
            let packet = self.core.packet(release);
            self.core.ctx(now, out).send_osd(osd, packet);
        }
    }

    /// What PGs asked of their OSD in this step.
    pub(crate) fn serve_requests(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if let Some(reason) = self.core.requests.fatal.take() {
            return self.stop_now(format!("{}: {reason}", Phrase::StoreFailed), true, out);
        }
        while let Some(text) = self.core.shared.cluster_errors.pop() {
            self.log_to_cluster(text, out);
        }
        if self.core.phase != Phase::Up {
            return;
        }
        self.send_probes(now, out);
        let core = &mut self.core;
        let (osd, instance) = (core.config.id.0, core.config.instance);
        let due = now >= core.timers.resend_to_mon;
        let recorded = || core.maps.current().osd(core.config.id).map(|own| own.up_thru());
        if core.requests.up_thru.is_some() && core.requests.up_thru <= recorded() {
            core.requests.up_thru = None;
        }
        let new_up_thru = core.requests.up_thru != core.requests.up_thru_sent;
        // No interval of this store may count before it knows for good since when it is there.
        if core.requests.up_thru.is_some() && core.birth.is_durable && (due || new_up_thru) {
            core.requests.up_thru_sent = core.requests.up_thru;
            let want_up_thru = core.maps.epoch().0;
            core.send_mon(out, OsdAlive { osd, instance, want_up_thru });
        }
        let changed = std::mem::take(&mut core.requests.pg_temp_changed);
        if !core.requests.pg_temp.is_empty() && (due || changed) {
            let wants = core.requests.pg_temp.iter().map(|(pg, acting)| PgTempWant {
                pg: pg.as_u64(),
                acting: acting.iter().map(|osd| osd.0).collect(),
            });
            let message = OsdPgTemp { osd, wants: wants.collect() };
            core.send_mon(out, message);
        }
        if due {
            core.timers.resend_to_mon = now + core.config.tunables.resend_interval;
        }
        let prompt = !core.requests.report.is_empty() && now >= core.timers.last_stats + REPORT_GAP;
        if now >= core.timers.reclaim {
            core.timers.reclaim = now + RECLAIM_INTERVAL;
            core.store.reclaim();
            core.shared.perf.prune(now, |pool| core.maps.current().pool(pool).is_some());

            // What is deleted from the index frees no space before a checkpoint.
            let (map, fullness) = (core.maps.current(), &core.shared.fullness);
            let index_permille = match map.has(Feature::IndexSpill) {
                true => fullness.own(core.store.usage()),
                false => fullness.index_permille,
            };
            if index_permille >= map.ratios().nearfull_permille {
                core.store.checkpoint();
            }
        }
        if prompt || now >= core.timers.stats {
            self.send_stats(now, out);
        } else if now >= core.timers.last_stats.max(core.timers.last_sign_of_life) + SILENCE_MAX {
            // This withdraws no complaint, but shows between two statistics that the OSD runs.
            core.timers.last_sign_of_life = now;
            let sign =
                OsdFailure { reporter: osd, failed: osd, recovered: true, ..OsdFailure::default() };
            core.send_mon(out, sign);
        }
    }

    #[inline(never)]
    fn send_stats(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        self.core.requests.report.clear();
        self.core.timers.last_stats = now;
        self.core.timers.stats = now + self.core.config.tunables.stats_interval;
        let slow_op = self.core.config.tunables.slow_op;
        let checksum_errors = self.count_disk_errors();
        let Osd { core, pgs } = self;
        let usage = core.store.usage();
        let mut stats = OsdStats {
            osd: core.config.id.0,
            instance: core.config.instance,
            total_bytes: usage.total_bytes,
            used_bytes: usage.used_bytes,
            pg_count: pgs.len() as u32,
            checksum_errors,
            host: core.host.clone(),
            latency: Some(core.shared.perf.latency_sums()),
            device: core.maps.current().has(Feature::SlowDisks).then(|| core.device.report(now)),
            ..OsdStats::default()
        };
        let sent = core.timers.stats_sent;
        core.timers.stats_sent += 1;
        let ctx = core.ctx(now, out);
        let mut shards = nacre_erasure::messages::ShardReport::default();
        let mut store = nacre_extension::StoreReport::default();
        let mut coding = nacre_extension::CodingReport::default();
        for pg in pgs.values_mut() {
            stats.objects += pg.info.objects;
            stats.slow_ops += pg.slow_ops(now, slow_op);
            stats.commit_latency_us =
                stats.commit_latency_us.max(pg.writes.latency().as_micros() as u64);
            pg.report_space(&ctx, &mut stats);
            if pg.is_primary() {
                // Monitors drop a lower number, and a PG can be recreated within one epoch.
                pg.report_seq = sent;
                if let saved @ 1.. = ctx.store.saved_bytes(pg.id, pg.pg_num) {
                    store.saved_bytes.insert(pg.id.as_u64(), saved);
                }
                coding.pgs.extend(pg.coding_state().map(|state| (pg.id.as_u64(), state)));
                let stat = pg.stat(&ctx);
                stats.pgs.extend(pg.shard_stat(&ctx, &stat, &mut shards));
                stats.pgs.push(stat);
            }
        }
        self.report_shards(now, &mut stats, out);
        let mut packet = self.core.with_report(self.core.packet(stats));
        // Only monitors of level 3 send anchors, and only they read the other fields.
        if self.core.history.has_anchor() {
            packet = attach(attach(packet, &self.core.reach), &shards);
        }
        if self.core.maps.current().has(Feature::Compression) {
            store.fragmented_permille = self.core.store.fragmented_permille();
            packet =
                nacre_extension::carrier::attach(packet, store, self.core.maps.current().level())
                    .expect("the cluster's level has this field");
        }
        if self.core.maps.current().has(Feature::CodedUpkeep) && !coding.pgs.is_empty() {
            packet =
                nacre_extension::carrier::attach(packet, coding, self.core.maps.current().level())
                    .expect("the cluster's level has this field");
        }
        let probed: LinkReport = std::mem::take(&mut self.core.probed);
        if self.core.maps.current().has(Feature::SlowLinks) && probed != LinkReport::default() {
            packet =
                nacre_extension::carrier::attach(packet, probed, self.core.maps.current().level())
                    .expect("the cluster's level has this field");
        }
        out.push(OsdEffect::Send { to: Address::AnyMon, packet });
    }
}
