//! What clients and OSDs report of the history that they have seen, on its way to the leader.

use super::{LEADERLESS_MAX, Mon, Out};
use crate::event::MonEffect;
use nacre_extension::{Extensions, RelayedReport};
use nacre_history::{Report, Verdict};
use nacre_maps::OsdMap;
use nacre_types::{EntityName, Feature, Instant};
use nacre_wire::{Address, Message};
use std::time::Duration;

/// Subscribers get a new anchor this often, and a millisecond later for each of them.
const NOTICE_PERIOD: Duration = Duration::from_millis(400);
/// The same while an OSD that may be deleting shards has not been told of its new mark.
const HURRIED_NOTICE_PERIOD: Duration = Duration::from_millis(50);

fn has_coded_pool(map: &OsdMap) -> bool {
    map.pools().any(|(_, pool)| pool.shard_pool().is_some())
}

impl Mon {
    /// The verified report among a packet's extensions.
    pub(super) fn report_in(&self, sender: &EntityName, extensions: &Extensions) -> Option<Report> {
        extensions.get().cloned().map(|report| self.verified(sender, report))
    }

    /// Only an OSD of the authmap is believed beyond the anchor, which is signed.
    fn verified(&self, sender: &EntityName, report: Report) -> Report {
        let is_osd = matches!(sender, EntityName::Osd(_)) && self.service.auth.contains(sender);
        self.service.verified(is_osd, report)
    }

    /// On the leader: whether a daemon's message counts, by the report that came with it.
    pub(super) fn hear_report(
        &mut self,
        now: Instant,
        sender: &EntityName,
        (message, extensions): (&Message, &Extensions),
    ) -> bool {
        let report = self.report_in(sender, extensions);
        let Some(leader) = &mut self.leader else { return false };
        let witnesses = &mut leader.memory.witnesses;
        if let EntityName::Osd(osd) = *sender
            && let Some(info) = self.service.osdmap.osd(osd)
        {
            let runs = matches!(message, Message::OsdStats(it) if it.instance == info.instance);
            witnesses.note_osd(now, osd, runs && info.up);
            if runs || matches!(message, Message::OsdFailure(_)) {
                leader.memory.links.hear(now, osd);
            }
            if runs {
                leader.memory.stores.extend(extensions.get().cloned().map(|store| (osd, store)));
                leader.memory.coding.insert(osd, extensions.get().cloned().unwrap_or_default());
                leader
                    .memory
                    .links
                    .reach
                    .insert(osd, extensions.get().cloned().unwrap_or_default());
                if let Some(probed) = extensions.get().filter(|_| info.up) {
                    leader.memory.slow_links.hear(now, &self.service.osdmap, osd, probed);
                }
            }
        }
        let counts = report.is_none_or(|report| witnesses.hear(now, &self.service, sender, report));

        // A coded pool's old shards are deleted only after new marks, and a full disk waits for that.
        let map = &self.service.osdmap;
        if let (&EntityName::Osd(osd), Message::OsdStats(stats)) = (sender, message)
            && stats.used_bytes / u64::from(map.ratios().nearfull_permille.max(1))
                >= stats.total_bytes / 1000
            && has_coded_pool(map)
        {
            witnesses.hurry_mark(now, osd);
        }
        counts
    }

    /// Has the leader judge the report of a peer that gets no maps here.
    pub(super) fn pass_report(
        &mut self,
        now: Instant,
        sender: &EntityName,
        report: Report,
        out: Out<'_>,
    ) {
        if let Some(leader) = &mut self.leader {
            leader.memory.witnesses.hear(now, &self.service, sender, report);
        } else if let Some(leader) = self.leader_name().filter(|name| *name != self.config.name)
            && let Some(to) = self.mon_address(leader)
        {
            let relayed = RelayedReport {
                entity: sender.to_string(),
                first_issue: self.first_issue(sender),
                report: Some(report),
            };
            let packet = nacre_extension::packet(self.service.osdmap.epoch(), relayed);
            out.push(MonEffect::Send { to, packet });
        }
    }

    /// Takes what another monitor has sent with [`Mon::pass_report`]. It repeats that on each tick.
    pub(super) fn receive_relayed(&mut self, now: Instant, relayed: RelayedReport) {
        let Ok(sender) = relayed.entity.parse::<EntityName>() else { return };
        if self.is_other_issue(&sender, relayed.first_issue) {
            return;
        }
        let report = relayed.report.map(|report| self.verified(&sender, report));
        let Some(leader) = &mut self.leader else { return };

        let witnesses = &mut leader.memory.witnesses;
        if let EntityName::Osd(osd) = sender
            && self.service.osdmap.osd(osd).is_some()
        {
            // An OSD that gets no maps is heard, but does not count as running.
            witnesses.note_osd(now, osd, false);
        }
        if let Some(report) = report {
            witnesses.hear(now, &self.service, &sender, report);
        }
    }

    pub(super) fn leads_with_osds_heard(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.memory.witnesses.has_heard_osds)
    }

    /// A monitor that has just been in a checked quorum has missed nothing, and need not wait.
    pub(super) fn has_heard_osds_lately(&self, now: Instant) -> bool {
        self.osds_heard_at.is_some_and(|at| now.since(at) < LEADERLESS_MAX)
    }

    pub(super) fn history_tick(&mut self, now: Instant, out: Out<'_>) {
        if self.leads_with_osds_heard() {
            self.osds_heard_at = Some(now);
        }
        self.expire_choice(now);
        self.forget_silent_peers(now);

        let map = &self.service.osdmap;
        let is_hurried = has_coded_pool(map) && self.sessions.lack_own_marks(&self.service);
        let early = if is_hurried { NOTICE_PERIOD - HURRIED_NOTICE_PERIOD } else { Duration::ZERO };
        if now + early < self.next_notices || !map.has(Feature::RestoredStores) {
            return;
        }
        self.next_notices =
            now + NOTICE_PERIOD + Duration::from_millis(self.sessions.count() as u64);
        self.quorum.write_commit();
        self.sessions.notify_all(&self.service, &mut |session, packet| {
            out.push(MonEffect::Send { to: Address::Session(session), packet });
        });
        self.reseed.witnesses.retain(|(entity, report)| {
            let verdict = self.service.judge(entity.kind(), report);
            matches!(verdict, Verdict::Ahead | Verdict::Forked)
        });
        for (entity, report) in [self.sessions.unshared(), self.reseed.witnesses.clone()].concat() {
            self.pass_report(now, &entity, report, out);
        }
    }
}
