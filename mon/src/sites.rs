//! Two sites with a witness: a third place that has only a monitor.
//!
//! ```text
//!     first site               witness               second site
//!   n monitors  -------------  1 monitor  ---------  n monitors
//!   `copies` replicas  ----------------------------  `copies` replicas of each PG
//! ```
//!
//! Any two of the three places have a majority of the monitors, and either site has `min_size`
//! replicas. So the cluster survives the loss of one place. If only the link between the sites is
//! cut, the monitors keep one of them (`leader/links/choice.rs`). The `*_risk` functions say where
//! a cluster departs from this picture.
//!
//! The CRUSH map has all the state: the rule [`RULE`], and the two datacenters under its root. So
//! plans, reverts and the recovery of monitors need no more.

use crate::commands::Failure;
use crate::placement::{osds_below, osds_of_rule};
use nacre_crush::{CrushMap, Step};
use nacre_maps::{MonMap, OsdMap};
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

pub(crate) const RULE: &str = "two_sites";
pub(crate) const SITE_TYPE: &str = "datacenter";
/// The index of the site that stays if a cut link leaves two equal sides.
pub(crate) const FIRST_SITE: usize = 0;

pub(crate) struct Sites {
    names: [String; 2],
    osds: [BTreeSet<OsdId>; 2],
    /// The index of the site of each host, and of each other CRUSH bucket in one.
    hosts: BTreeMap<String, usize>,
    pub rule: u32,
    /// The replicas in each site.
    pub copies: u32,
}

pub(crate) fn ip_of(address: &str) -> Option<IpAddr> {
    address.parse::<SocketAddr>().ok().map(|address| address.ip())
}

impl Sites {
    /// `None` unless the rule exists, and its root has exactly two sites that are not empty.
    pub fn of(crush: &CrushMap) -> Option<Sites> {
        let rule = crush.rule_by_name(RULE)?;
        let site_type = crush.type_id(SITE_TYPE)?;

        // The rule takes a root, chooses the sites in it, and then `num` replicas in each.
        let [Step::Take { item, .. }, Step::Choose { .. }, Step::Choose { num, .. }, Step::Emit] =
            rule.steps[..]
        else {
            return None;
        };

        let below = |id: i32| {
            let items = crush.bucket(id).into_iter().flat_map(|bucket| &bucket.items);
            items.filter_map(|item| crush.bucket(item.id))
        };
        let sites = below(item).filter(|it| it.type_id == site_type && !it.items.is_empty());
        let sites: [_; 2] = Vec::from_iter(sites).try_into().ok()?;

        // Racks or rooms may lie between a site and its hosts.
        let mut hosts = BTreeMap::new();
        let mut pending = vec![(sites[0], 0), (sites[1], 1)];
        while let Some((bucket, site)) = pending.pop() {
            hosts.insert(bucket.name.clone(), site);
            pending.extend(below(bucket.id).map(|child| (child, site)));
        }

        Some(Sites {
            names: sites.map(|site| site.name.clone()),
            osds: sites.map(|site| osds_below(crush, site.id).into_iter().collect()),
            hosts,
            rule: rule.id,
            copies: u32::try_from(num).ok().filter(|copies| (1..=5).contains(copies))?,
        })
    }

    /// Says so if pools have the rule, but its root has more or fewer than two sites.
    pub fn shape_risk(map: &OsdMap) -> Option<String> {
        let crush = map.crush();
        let has_rule = |rule: u32| crush.rule(rule).is_some_and(|it| it.name.starts_with(RULE));
        let (_, pool) = map.pools().find(|(_, pool)| has_rule(pool.rule))?;
        Sites::of(crush).is_none().then(|| {
            format!("pool '{}' needs the rule {RULE}, with just two datacenters", pool.name)
        })
    }

    pub fn site_of(&self, host: &str) -> Option<usize> {
        self.hosts.get(host).copied()
    }

    /// A daemon is where the host of that name is, or else the OSDs with its address.
    pub fn site_of_daemon(&self, map: &OsdMap, host: &str, address: &str) -> Option<usize> {
        let ip = ip_of(address);
        let is_beside =
            |osd: &OsdId| ip.is_some() && map.osd(*osd).is_some_and(|it| ip_of(&it.address) == ip);
        self.site_of(host).or_else(|| self.osds.iter().position(|osds| osds.iter().any(is_beside)))
    }

    /// Whether this is [`RULE`], or its variant for a device class.
    pub fn owns_rule(&self, crush: &CrushMap, rule: u32) -> bool {
        let steps = |id: u32| crush.rule(id).and_then(|rule| rule.steps.get(1..));
        steps(rule) == steps(self.rule)
    }

    /// Whether a rule places data in both sites.
    pub fn spans(&self, crush: &CrushMap, rule: u32) -> bool {
        let reached = osds_of_rule(crush, rule);
        self.osds.iter().all(|osds| !osds.is_disjoint(&reached)) || self.owns_rule(crush, rule)
    }

    /// A pool needs all replicas that the rule places, and must serve with those of one site.
    pub fn check_sizes(&self, size: u32, min_size: u32) -> Result<(), Failure> {
        let copies = self.copies;
        if size == 2 * copies && min_size <= copies {
            return Ok(());
        }
        Err(Failure::invalid(format!(
            "with size {size} and min_size {min_size}, the pool would not fit two sites with \
             {copies} replicas each. Use size {} and min_size {copies}, or another rule",
            2 * copies
        )))
    }

    /// Why the quorum may not survive the loss of a site or of the witness.
    pub fn monitor_risk(&self, map: &OsdMap, monmap: &MonMap) -> Option<String> {
        let at = |site: Option<usize>| {
            let mons = monmap.mons.iter();
            let here =
                mons.filter(|(name, it)| self.site_of_daemon(map, name, &it.address) == site);
            Vec::from_iter(here.map(|(name, _)| format!("mon.{name}")))
        };
        let [first, second] = [0, 1].map(|site| at(Some(site)));
        let outside = at(None);

        // Either site then has a majority with the witness, and so have both sites without it.
        let is_even = first.len() == second.len() && !first.is_empty() && outside.len() == 1;

        let list = |mons: &[String]| if mons.is_empty() { "none".into() } else { mons.join(", ") };
        (!is_even).then(|| {
            format!(
                "both sites need the same number of monitors, and one more must be outside them, \
                 but {} has {}; {} has {}; and outside: {}",
                self.names[0],
                list(&first),
                self.names[1],
                list(&second),
                list(&outside)
            )
        })
    }

    /// Why a pool would stop with a site. One whose rule stays out of a site promises nothing.
    pub fn pool_risk(&self, map: &OsdMap, id: PoolId) -> Option<String> {
        let pool = map.pool(id)?;
        if !self.spans(map.crush(), pool.rule) {
            return None;
        }

        self.names.iter().zip(&self.osds).find_map(|(site, lost)| {
            let stops = |seed: &u32| {
                let members = map.pg_members(PgId::new(id, *seed)).iter();
                members.filter(|osd| !lost.contains(osd)).count() < pool.min_size as usize
            };
            let count = (0..pool.pg_num).filter(stops).count();
            let name = &pool.name;
            (count > 0)
                .then(|| format!("pool '{name}' has {count} PGs that stop without site {site}"))
        })
    }

    /// Why the file systems would stop with a site.
    pub fn server_risk(&self, map: &OsdMap, fsmap: &nacre_maps::FsMap) -> Option<String> {
        let mut places =
            fsmap.servers.values().map(|it| self.site_of_daemon(map, &it.host, &it.address));

        // A server outside both sites survives the loss of either.
        let Some(Some(only_site)) = places.next() else { return None };
        let are_together = places.all(|site| site == Some(only_site));
        (are_together && !fsmap.file_systems.is_empty())
            .then(|| format!("all running metadata servers are in site {}", self.names[only_site]))
    }
}
