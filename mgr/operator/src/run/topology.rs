//! Brings the nodes' topology labels into the CRUSH map, and chooses each pool's rule.
//!
//! Only a host that is directly below the root is moved, so an administrator's hierarchy stays.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use nacre_admin::crush::{self, Location};
use nacre_admin::osd::{self, Item};
use nacre_admin::{pool, sites};
use serde_json::Value;

use super::claims::ZONE_ANNOTATION;
use super::round::Round;
use super::storage::Report;
use crate::planner::{Layout, Observed, Workload};
use crate::render::csi::NODES_POOL;
use crate::resources::spec::{DOMAINS, Pool};

/// The rule of `nacre stretch`.
pub const TWO_SITES: &str = "two_sites";
const HOST_RULE: &str = "replicated_rule";
/// The start of the names of the rules for pools with a wider domain, a root or a class.
const OWN_RULES: &str = "k8s_";
const ROOT: &str = "default";

/// An item of the CRUSH map, with the buckets above it.
pub struct Placed {
    pub node: osd::Node,
    pub above: Location,
}

/// Flattens a tree in which each bucket is followed by what is below it.
pub fn flatten(tree: Vec<osd::Node>) -> Vec<Placed> {
    let mut path: Vec<(String, String)> = Vec::new();
    let place = |node: osd::Node| {
        path.truncate(node.depth as usize);
        let above = path.iter().cloned().collect();
        path.push((node.kind.clone(), node.name.clone()));
        Placed { node, above }
    };
    tree.into_iter().map(place).collect()
}

/// The command that creates the rule of a pool.
pub fn rule_for(pool: &Pool) -> crush::RuleCreate {
    let domain = pool.failure_domain.as_str();
    let (root, class) = (pool.crush_root.clone(), pool.device_class.clone());
    let name = match (domain, &root, &class) {
        ("host", None, None) => HOST_RULE.into(),
        ("osd", None, None) => "replicated_osd".into(),
        _ => format!(
            "{OWN_RULES}{domain}_{}_{}",
            root.as_deref().unwrap_or(ROOT),
            class.as_deref().unwrap_or("any")
        ),
    };
    crush::RuleCreate { name, root, failure_domain: Some(domain.into()), class }
}

/// How many failure domains of a rule have an OSD that is in.
fn count_domains(rule: &crush::RuleCreate, tree: &[Placed]) -> u32 {
    let (root, domain) = (rule.root.as_deref().unwrap_or(ROOT), rule.failure_domain.as_deref());
    let usable = tree.iter().filter(|Placed { node, above }| {
        let Item::Osd { device_class, reweight, .. } = &node.item else { return false };
        *reweight > 0.0
            && above.values().any(|bucket| bucket == root)
            && (rule.class.is_none() || rule.class == *device_class)
    });
    let names = usable.filter_map(|it| {
        if domain == Some("osd") { Some(&it.node.name) } else { it.above.get(domain?) }
    });
    names.collect::<BTreeSet<_>>().len() as u32
}

fn location(labels: &Value) -> Location {
    let named = DOMAINS
        .iter()
        .filter_map(|(kind, key)| Some(((*kind).into(), labels[key].as_str()?.to_owned())));
    named.filter(|(_, name)| !name.is_empty()).chain([("root".into(), ROOT.into())]).collect()
}

/// A bucket has one parent, so two zones cannot each have a rack of the same name.
fn clash(one: &Location, other: &Location) -> Option<String> {
    let mut kinds = DOMAINS.iter().map(|(kind, _)| *kind);
    let shared =
        kinds.find(|kind| one.get(*kind).is_some_and(|name| other.get(*kind) == Some(name)))?;
    let differs = kinds.find(|kind| one.get(*kind) != other.get(*kind))?;
    Some(format!(
        "the {shared} {} is in more than one {differs}: give each its own name",
        one[shared]
    ))
}

fn hosts(report: &Report) -> impl Iterator<Item = &Placed> {
    report.tree.iter().filter(|it| it.node.kind == "host")
}

fn has_users_pools(report: &Report) -> bool {
    report.storage.pools.keys().any(|pool| pool != NODES_POOL)
}

impl Round<'_> {
    pub fn is_stretched(&self) -> bool {
        self.spec.mon.stretch_cluster.is_some()
    }

    pub fn zone_of(&self, node: &str) -> Option<String> {
        self.labels.get(node)?[self.spec.zone_label()].as_str().map(Into::into)
    }

    /// A stretch cluster has OSDs only in its two sites.
    pub fn has_site(&self, node: &str) -> bool {
        let (stretch, zone) = (self.spec.mon.stretch_cluster.as_ref(), self.zone_of(node));
        stretch.is_none_or(|it| {
            it.zones.iter().any(|it| !it.arbiter && Some(&it.name) == zone.as_ref())
        })
    }

    /// The hosts to move. Moving one also moves data, so a cluster that has got along without its
    /// labels keeps its hierarchy until a pool needs them.
    fn misplaced_hosts(&self, report: &Report) -> Vec<(String, Location)> {
        let follows_labels = |host: &Placed| {
            let labels = self.labels.get(&host.node.name);
            host.above.len() > 1 && labels.is_none_or(|it| location(&it) == host.above)
        };
        let is_wanted = !has_users_pools(report)
            || hosts(report).any(follows_labels)
            || self.pools.values().any(|pool| pool.is_above_hosts() || pool.crush_root.is_some());
        let at_root = hosts(report).filter(|it| it.above.values().eq([ROOT]));
        let wanted = at_root.filter_map(|it| {
            Some((it.node.name.clone(), location(&self.labels.get(&it.node.name)?)))
        });
        wanted.filter(|(_, place)| place.len() > 1 && is_wanted && !self.is_stretched()).collect()
    }

    /// A line for each host whose place in the CRUSH map contradicts its labels.
    pub fn unused_labels(&self, report: &Report) -> Vec<String> {
        let placed = hosts(report).filter(|host| host.above.len() > 1 && !self.is_stretched());
        let line = |Placed { node, above }: &Placed| {
            let mut wanted = location(&self.labels.get(&node.name)?).into_iter();
            let (kind, name) =
                wanted.find(|(kind, name)| kind != "root" && above.get(kind) != Some(name))?;
            Some(format!(
                "the label of {}: its host is not in the {kind} {name}; use `nacre crush move`",
                node.name
            ))
        };
        placed.filter_map(line).collect()
    }

    /// The command for a stretch cluster, unless all its hosts and monitors are in their sites.
    fn stretch(&self, seen: &Observed, report: &Report) -> Option<sites::Stretch> {
        let zones = &self.spec.mon.stretch_cluster.as_ref()?.zones;
        let monitors =
            seen.monitors.iter().filter(|(name, _)| report.storage.monitors.contains_key(*name));
        let monitors: BTreeMap<_, _> = monitors
            .map(|(name, monitor)| {
                let placed = self.placement(&Workload::Mon(name.clone())).unwrap_or_default();
                let zone = super::api::annotation(&placed, ZONE_ANNOTATION).to_owned();
                (name, self.zone_of(&monitor.node).unwrap_or(zone))
            })
            .collect();
        let osd_hosts = hosts(report).filter(|host| host.node.crush_weight > 0.0);
        let site_of = |it: &Placed| Some(it.above.get("datacenter")?.strip_prefix("site-")?.into());
        let zone_of = |it: &Placed| self.zone_of(&it.node.name).or_else(|| site_of(it));
        let osd_hosts = osd_hosts.filter_map(|it| Some((&it.node.name, zone_of(it)?)));
        // The command sets the replicas by the number of hosts, and must never lower them.
        let osd_hosts = Vec::from_iter(osd_hosts);
        let hosts_in = |zone: &str| osd_hosts.iter().filter(|it| it.1 == zone).count() as u32;
        let fewest = zones.iter().filter(|it| !it.arbiter).map(|it| hosts_in(&it.name)).min()?;
        (fewest >= report.site_copies.unwrap_or(0)).then_some(())?;
        let (members, mut is_due) = (
            BTreeMap::from_iter(osd_hosts.into_iter().chain(monitors.clone())),
            report.site_copies.is_none(),
        );
        let mut sites = zones.iter().filter(|zone| !zone.arbiter).map(|zone| {
            // Zones are often called `a` and `b`, as monitors are.
            let site = format!("site-{}", zone.name);
            let own = Vec::from_iter(
                members.iter().filter(|it| *it.1 == zone.name).map(|it| it.0.as_str()),
            );
            let is_there = |name: &&str| {
                hosts(report)
                    .any(|it| it.node.name == *name && it.above.get("datacenter") == Some(&site))
            };
            is_due |= !own.iter().all(is_there);
            format!("{site}={}", own.join(","))
        });
        let sites = [sites.next()?, sites.next()?];
        let witness = monitors.iter().find(|it| Some(it.1.as_str()) == self.spec.arbiter())?;
        is_due.then(|| sites::Stretch::new(sites, (*witness.0).clone()))
    }

    /// What the planner needs to know of all this.
    pub fn layout(&self, seen: &Observed, report: Option<&Report>) -> Layout {
        let (spec, mut layout) = (self.spec, Layout::default());
        for (node, labels) in self.labels.iter() {
            let zone = self.zone_of(node);
            let allows =
                |rules| self.nodes.allows(&self.context.spec.placement, &rules, node, &labels);
            layout
                .no_monitors
                .extend((!allows(spec.for_monitor(zone.as_deref()))).then(|| node.clone()));
            layout
                .no_osds
                .extend((!allows(spec.for_osd()) || !self.has_site(node)).then(|| node.clone()));
            layout.zones.extend(zone.map(|zone| (node.clone(), zone)));
        }
        layout.monitor_quotas = spec.monitor_quotas(self.context.spec.mon.count);
        let Some(report) = report else { return layout };
        layout.is_creating_osds = self.are_claims_pending(seen);
        if self.is_stretched() {
            layout.stretched_size = Some(report.site_copies.map_or(0, |copies| 2 * copies));
            layout.pools_wait_for =
                report.site_copies.is_none().then(|| "for the two sites".into());
        } else if !self.misplaced_hosts(report).is_empty() {
            layout.pools_wait_for = Some("until the hosts are in their zones".into());
        }
        for (name, pool) in &self.pools {
            layout.pools.extend(self.own_rule(name, pool, report).map(|it| (name.clone(), it)));
        }
        layout
    }

    fn own_rule(
        &self,
        pool: &str,
        spec: &Pool,
        report: &Report,
    ) -> Option<Result<(String, u32), String>> {
        let mut rule = rule_for(spec);
        let present = report.rules.get(pool);
        if self.is_stretched() {
            if rule.root.is_some() || rule.class.is_some() {
                return Some(Err(
                    "a stretch cluster's pools use all OSDs: remove crushRoot and deviceClass"
                        .into(),
                ));
            }
            let label = self.spec.zone_label();
            let sites = DOMAINS.iter().find(|(_, key)| *key == label).map_or("zone", |it| it.0);
            if !["host", sites].contains(&rule.failure_domain.as_deref()?) {
                return Some(Err(format!(
                    "a stretch cluster spreads replicas over its two zones and their hosts: use \
                     the failureDomain host or {sites}"
                )));
            }
            rule.failure_domain = Some("host".into());
        } else if spec.replicated.replicas_per_failure_domain.is_some() {
            return Some(Err(
                "replicasPerFailureDomain needs a cluster with mon.stretchCluster".into()
            ));
        } else if !present.into_iter().chain([&rule.name]).any(|name| name.starts_with(OWN_RULES)) {
            return None;
        } else if present.is_some_and(|present| *present != rule.name) {
            return Some(Err(format!(
                "the pool {pool} exists with another failure domain, root or class: match it, or use another name"
            )));
        }
        Some(Ok((rule.failure_domain.clone()?, count_domains(&rule, &report.tree))))
    }

    pub async fn reconcile_topology(&self, seen: &Observed, report: &Report) -> Result<()> {
        let cluster = self.cluster()?;
        if self.is_stretched() && report.site_copies.is_none() && has_users_pools(report) {
            bail!(
                "spec.mon.stretchCluster would change the replicas of existing pools: delete \
                 them, or run `nacre stretch` first"
            );
        }
        if let Some(stretch) = self.stretch(seen, report) {
            cluster.ask(&stretch).await.context("cannot set up the two sites")?;
            tracing::info!("action: set up the sites {} and {}", stretch.first, stretch.second);
        }
        let places = LazyCell::new(|| {
            BTreeSet::from_iter(self.labels.iter().map(|(_, labels)| location(&labels)))
        });
        for (name, place) in self.misplaced_hosts(report) {
            if let Some(why) = places.iter().find_map(|other| clash(&place, other)) {
                bail!("cannot use the labels of {name}: {why}");
            }
            let moved =
                cluster.ask(&crush::Move { name: name.clone(), location: place, yes: false }).await;
            moved.with_context(|| format!("cannot use the labels of {name}"))?;
            tracing::info!("action: move the host {name} as its labels say");
        }
        // Volumes fail over only while the CSI driver's pool works, so it must outlast a zone too.
        let zones = rule_for(&Pool::across("zone"));
        let is_zone = |it: &&Placed| it.node.kind == "zone" && it.node.crush_weight > 0.0;
        let has_zones = report.tree.iter().filter(is_zone).count() >= 3;
        let wanted = if has_zones { zones.name.clone() } else { HOST_RULE.into() };
        if report
            .rules
            .get(NODES_POOL)
            .is_some_and(|it| [HOST_RULE, &zones.name].contains(&it.as_str()) && *it != wanted)
        {
            super::pools::create_rule(&cluster, zones).await?;
            let (var, val) = ("crush_rule".into(), wanted.into());
            cluster.ask(&pool::Set { pool: NODES_POOL.into(), var, val, yes: false }).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_rack_cannot_be_in_two_zones() {
        let at = |zone, rack| {
            location(&json!({"topology.kubernetes.io/zone": zone, "topology.rook.io/rack": rack}))
        };
        assert!(clash(&at("a", "r1"), &at("b", "r1")).unwrap().contains("rack r1"));
        assert_eq!(clash(&at("a", "r1"), &at("a", "r2")), None);
        assert_eq!(clash(&at("a", "r1"), &at("b", "r2")), None);
    }
}
