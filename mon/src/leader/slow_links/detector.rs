//! Finds the links between hosts that lose packets, or are much slower than the best of their kind.
//!
//! Links within a site, between sites and on the cluster network are different kinds. A network
//! that is slow everywhere is as it was built, but loss is a fault wherever it is.

use super::link::{Figures, Link};
use crate::sites::{Sites, ip_of};
use nacre_extension::{LinkReport, LinkSample};
use nacre_maps::OsdMap;
use nacre_types::wording::Phrase;
use nacre_types::{Instant, OsdId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// A slow link is this many times worse than the best.
const FACTOR: u32 = 4;
/// A link is forgotten if it is not probed for this long.
const PROBED_WITHIN: Duration = Duration::from_secs(120);
/// The same if one of its hosts is down, which may be for a repair.
const PROBED_WITHIN_DOWN: Duration = Duration::from_secs(10);
/// A report of traffic counts for this long.
const TRAFFIC_LASTS: Duration = Duration::from_secs(5);

/// The two hosts in the order of their names, and whether the link is on the cluster network.
type Key = ([String; 2], bool);

/// A link that is proven to be slow or lossy.
#[derive(Clone)]
pub(super) struct BadLink {
    hosts: [String; 2],
    pub finding: String,
}

impl BadLink {
    pub fn touches(&self, host: &str) -> bool {
        self.hosts.iter().any(|end| end == host)
    }
}

/// How many links one host has, and how many of them look bad.
#[derive(Clone, Copy, Default)]
struct Tally {
    links: usize,
    proven: usize,
    known: usize,
    latest: usize,
}

/// The result of one round.
#[derive(Default)]
pub(super) struct Judgement {
    pub bad: Vec<BadLink>,
    hosts: BTreeMap<String, Tally>,
}

impl Judgement {
    fn tally(&self, host: &str) -> Tally {
        self.hosts.get(host).copied().unwrap_or_default()
    }

    /// Whether the host is an end of every bad link.
    pub fn explains(&self, host: &str) -> bool {
        self.tally(host).proven == self.bad.len()
    }

    pub fn is_bad(&self, one: &str, other: &str) -> bool {
        self.bad.iter().any(|link| link.touches(one) && link.touches(other))
    }

    pub fn is_mostly_bad(&self, host: &str) -> bool {
        2 * self.tally(host).proven > self.tally(host).links
    }

    /// The number of the host's links whose latest probes were bad.
    pub fn doubts(&self, host: &str) -> usize {
        self.tally(host).latest
    }

    /// Whether the host's links are being probed, and none looks bad.
    pub fn is_well(&self, host: &str) -> bool {
        self.tally(host).links > 0 && self.tally(host).known == 0
    }
}

#[derive(Clone, Default)]
pub(super) struct Detector {
    links: BTreeMap<Key, Link>,
    /// By host and address. OSDs with one address see the same interfaces, and pods each their own.
    traffic: BTreeMap<String, BTreeMap<Option<IpAddr>, (Instant, u32)>>,
}

impl Detector {
    pub fn hear(&mut self, now: Instant, map: &OsdMap, osd: OsdId, report: &LinkReport) {
        let Some(own) = map.osd(osd) else { return };
        let of_host = self.traffic.entry(own.host.clone()).or_default();
        of_host.insert(ip_of(&own.address), (now, report.traffic_mbit));

        for sample in report.samples.iter().take(LinkReport::SAMPLES_MAX) {
            let Some(peer) = map.osd(OsdId(sample.osd)).filter(|it| it.host != own.host) else {
                continue;
            };
            let mut hosts: [String; 2] = [own.host.clone(), peer.host.clone()];
            hosts.sort_unstable();
            let traffic_mbit: u32 = self.traffic_mbit(&hosts[0]).max(self.traffic_mbit(&hosts[1]));
            let link = self.links.entry((hosts, sample.is_cluster_network)).or_default();
            link.add(now, sample, traffic_mbit);
        }
    }

    fn traffic_mbit(&self, host: &str) -> u32 {
        let reports = self.traffic.get(host).into_iter().flat_map(BTreeMap::values);
        reports.fold(0, |sum, (_, mbit)| sum.saturating_add(*mbit))
    }

    /// Runs one round over the links between these hosts.
    pub fn judge(&mut self, now: Instant, map: &OsdMap, hosts: &BTreeSet<&str>) -> Judgement {
        self.traffic.retain(|_, reports| {
            reports.retain(|_, (at, _)| now.since(*at) < TRAFFIC_LASTS);
            !reports.is_empty()
        });
        let runs = |(ends, _): &Key| ends.iter().all(|end| hosts.contains(end.as_str()));
        self.links.retain(|key, link| {
            link.age(now);
            now.since(link.heard) < if runs(key) { PROBED_WITHIN } else { PROBED_WITHIN_DOWN }
        });

        let sites: Option<Sites> = Sites::of(map.crush());
        let kind = |([a, b], is_cluster_network): &Key| {
            let is_long = sites.as_ref().is_some_and(|sites| sites.site_of(a) != sites.site_of(b));
            (is_long, *is_cluster_network)
        };
        let mut bests: BTreeMap<(bool, bool), Figures> = BTreeMap::new();
        for (key, link) in &self.links {
            let (best, own) = (bests.entry(kind(key)).or_default(), link.known());
            best.rtt_us = best.rtt_us.into_iter().chain(own.rtt_us).min();
            best.speed_mbit = best.speed_mbit.max(own.speed_mbit);
        }

        let mut judgement = Judgement::default();
        for (key @ (ends, is_cluster_network), link) in self.links.iter().filter(|it| runs(it.0)) {
            let [proven, known, latest] = [link.proven(), link.known(), link.latest()]
                .map(|figures| faults(figures, bests[&kind(key)]));
            for end in ends {
                let tally: &mut Tally = judgement.hosts.entry(end.clone()).or_default();
                tally.links += 1;
                tally.proven += usize::from(!proven.is_empty());
                tally.known += usize::from(!known.is_empty());
                tally.latest += usize::from(!latest.is_empty());
            }

            if !proven.is_empty() {
                let network = if *is_cluster_network { " on the cluster network" } else { "" };
                let [a, b] = ends;
                let finding =
                    format!("{} {a} and {b}{network} {}", Phrase::Link, proven.join(", and "));
                judgement.bad.push(BadLink { hosts: ends.clone(), finding });
            }
        }
        judgement
    }
}

/// What is wrong with a link, in words.
fn faults(own: Figures, best: Figures) -> Vec<String> {
    let mut faults: Vec<String> = Vec::new();
    if let Some(permille) = own.loss_permille {
        faults.push(format!("loses {:.1} % of its probes", permille as f64 / 10.0));
    }
    if let Some((mbit, best_mbit)) = own.speed_mbit.zip(best.speed_mbit)
        && mbit < LinkSample::SLOW_MBIT.min(best_mbit / FACTOR)
    {
        faults.push(format!("carries {mbit} Mbit/s"));
    }
    if let Some((us, best_us)) = own.rtt_us.zip(best.rtt_us)
        && us >= LinkSample::SLOW_RTT_US.max(best_us.saturating_mul(FACTOR))
    {
        faults.push(format!("has a round trip of {} ms", us / 1000));
    }
    faults
}
