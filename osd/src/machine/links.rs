//! An OSD that is kept down tests its links, and reports the bad ones with each request to boot.
//!
//! The time that a repaired link must hold is counted here, so that it outlasts the monitors'
//! elections. The link to each probed peer has one of these states:
//!
//! ```text
//! Untested ---------------- reply ----------------> works <--------------+
//!    |                                                |                  | reply after
//!    | silence                                silence |                  | the hold time
//!    v                                                |                  |
//!   Cut <---------------------------------------------+                  |
//!    | ^                                                                 |
//!    | +--- silence ---+                                                 |
//!    +----- reply ---> Holding ------------------------------------------+
//! ```

use nacre_extension::{BadLinks, LinkState};
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, mutant};
use nacre_wire::messages::{Ping, Pong};
use std::collections::BTreeMap;
use std::time::Duration;

/// The hold time doubles from the first to the second each time that a link takes the OSD down.
const HOLD: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(300)];
/// It starts over once the OSD has been up for this long.
const FORGIVEN_AFTER: Duration = Duration::from_secs(600);
/// A failure counts as the cause if the OSD learns within this time that it is down.
const CAUSE_WITHIN: Duration = Duration::from_secs(15);
/// The OSDs that are probed on each host, besides those that have failed.
const PER_HOST: usize = 2;

struct Probe {
    instance: u64,
    heard: Instant,
    /// When it was last found cut.
    failed: Instant,
    /// `None` if it works.
    state: Option<LinkState>,
}

#[derive(Default)]
pub(crate) struct Links {
    probes: BTreeMap<OsdId, Probe>,
    /// A first boot is usually granted, and needs no probes.
    is_probing: bool,
    /// The times that the OSD was down with a bad link, and whether this time is among them.
    strikes: u32,
    is_counted: bool,
    up_since: Instant,
}

impl Links {
    /// The heartbeats to a peer fail while this OSD is up.
    pub fn note_failure(&mut self, now: Instant, peer: OsdId, instance: u64) {
        let state = Some(LinkState::Cut);
        self.probes.insert(peer, Probe { instance, heard: now, failed: now, state });
    }

    pub fn came_up(&mut self, now: Instant) {
        self.probes.clear();
        self.up_since = now;
        self.is_probing = true;
        self.is_counted = false;
    }

    pub fn went_down(&mut self, now: Instant) {
        // An older failure is not why the OSD is down, so that link need not hold first.
        self.probes.retain(|_, probe| now.since(probe.failed) < CAUSE_WITHIN);
        if now.since(self.up_since) > FORGIVEN_AFTER {
            self.strikes = 0;
        }
    }

    /// The pings to send, and the report for the monitors.
    pub fn round(
        &mut self,
        now: Instant,
        (me, own_instance): (OsdId, u64),
        map: &OsdMap,
        silence_max: Duration,
    ) -> Option<(Vec<Ping>, BadLinks)> {
        if !std::mem::replace(&mut self.is_probing, true) {
            return None;
        }
        self.choose_peers(now, me, map);

        let mut pings = Vec::new();
        for (peer, probe) in &mut self.probes {
            if now.since(probe.heard) >= silence_max {
                probe.state = Some(LinkState::Cut);
                probe.failed = now;
            }
            pings.push(Ping {
                sent_ns: now.0,
                from: me.0,
                from_instance: own_instance,
                to: peer.0,
                to_instance: probe.instance,
            });
        }

        let bad = self.probes.iter().filter_map(|(peer, probe)| Some((peer.0, probe.state?)));
        Some((pings, BadLinks(bad.collect())))
    }

    /// Hosts that are down are probed too, because the monitors may prefer them.
    fn choose_peers(&mut self, now: Instant, me: OsdId, map: &OsdMap) {
        // A peer answers only pings for its present instance, so an older probe would look cut.
        self.probes
            .retain(|&id, probe| map.osd(id).is_some_and(|it| it.instance == probe.instance));

        // On each host, prefer the OSDs that most probably run: up, or else down most recently.
        let mut peers = Vec::from_iter(map.osds().filter(|(id, info)| *id != me && info.booted));
        peers.sort_by_key(|(_, info)| (&info.host, !info.up, std::cmp::Reverse(info.down_at())));
        for host in peers.chunk_by(|a, b| a.1.host == b.1.host) {
            for (id, info) in host.iter().take(PER_HOST) {
                let (instance, state) = (info.instance, Some(LinkState::Untested));
                self.probes.entry(*id).or_insert(Probe {
                    instance,
                    heard: now,
                    failed: now,
                    state,
                });
            }
        }
    }

    /// Only for an OSD that is down.
    pub fn on_pong(&mut self, now: Instant, pong: &Pong) {
        let probe = self.probes.get_mut(&OsdId(pong.from));
        let Some(probe) = probe.filter(|it| it.instance == pong.from_instance) else { return };
        // A late reply shows only that the link worked when its ping was sent.
        probe.heard = probe.heard.max(Instant(pong.sent_ns).min(now));

        probe.state = match probe.state {
            None | Some(LinkState::Untested) => None,
            Some(LinkState::Cut | LinkState::Holding) => {
                // One outage is one strike, however many links it has cut.
                self.strikes += u32::from(!std::mem::replace(&mut self.is_counted, true));
                let hold = (HOLD[0] * (1 << self.strikes.saturating_sub(1).min(8))).min(HOLD[1]);
                let is_early = now.since(probe.failed) < hold && !mutant!(FlappingUndamped);
                is_early.then_some(LinkState::Holding)
            }
        };
    }
}
