//! The connection to the monitors, and what they report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use nacre_admin::status::Severity;
use nacre_admin::{auth, crush, keys, mon, osd, status};
use nacre_client::{Cluster, ErrorCode};
use nacre_net::client::{Connection, connect};
use nacre_net::tls::{Credentials, MonAddress};
use nacre_types::EntityName;
use serde_json::Value;

use super::api::annotation;
use super::credentials::CSI_ENTITY;
use super::custom::Custom;
use super::osds::{NOOUT_ANNOTATION, UUID_PREFIX};
use super::secrets;
use super::topology::{Placed, TWO_SITES, flatten};
use crate::planner::{OsdState, Pool, Storage};
use crate::resources::FailureDomain;

/// A round without a quorum takes this long.
const TIMEOUT: Duration = Duration::from_secs(8);

/// What a quorum has reported.
pub struct Report {
    pub cluster: Cluster,
    pub storage: Storage,
    pub health: Severity,
    pub monitors: Vec<MonAddress>,
    pub has_noout: bool,
    /// By id, as a volume's handle has it.
    pub pool_names: BTreeMap<String, String>,
    /// The profiles of the coded pools, by the pool's name.
    pub profiles: BTreeMap<String, String>,
    /// Each pool's algorithm, or `none`. Empty until the cluster's level allows compression.
    pub compressions: BTreeMap<String, String>,
    /// Empty if the monitors are of an earlier release.
    pub keys: keys::Keys,
    pub tree: Vec<Placed>,
    /// The name of each pool's CRUSH rule.
    pub rules: BTreeMap<String, String>,
    /// The replicas in each site, once the cluster has two.
    pub site_copies: Option<u32>,
}

impl Report {
    pub fn describe_plain_osds(&self) -> Option<String> {
        let is_plain = |id: u32| self.keys.disks.iter().all(|disk| disk.osd != id);
        let count =
            self.storage.osds.iter().filter(|(id, osd)| osd.is_up && is_plain(**id)).count();
        (count > 0).then(|| {
            format!(
                "spec.storage.encrypted: {count} of the OSDs are older \
                 and stay plain until you replace them"
            )
        })
    }

    /// A note for a resource whose pool is to be compressed before the cluster's level allows that.
    pub fn describe_early_compression(&self, resource: &Custom) -> Option<String> {
        let (pool, spec) = resource.data_pool()?;
        let is_early =
            self.storage.pools.contains_key(&pool) && !self.compressions.contains_key(&pool);
        let note = "spec: the pool is compressed only once the upgrade is finished";
        (is_early && spec.compression.as_ref()? != "none").then(|| note.into())
    }
}

/// A connection that lasts until a request fails or the credential changes.
#[derive(Default)]
pub struct Session(Option<(Credentials, Connection)>);

impl Session {
    pub async fn observe(&mut self, admin_secret: &Value) -> Result<Report> {
        let admin = secrets::credentials(admin_secret)?;
        let in_maintenance = !annotation(admin_secret, NOOUT_ANNOTATION).is_empty();
        let connection = match self.0.take() {
            Some((used, connection)) if used == admin => connection,
            _ => connect(admin.clone(), TIMEOUT).await?,
        };
        let report = observe(connection.cluster(), in_maintenance).await?;
        self.0 = Some((admin, connection));
        Ok(report)
    }
}

async fn observe(cluster: Cluster, in_maintenance: bool) -> Result<Report> {
    let quorum = cluster.ask(&mon::QuorumStatus {}).await?;
    let map = cluster.ask(&osd::Dump::default()).await?;
    let rules = cluster.ask(&crush::RuleDump { name: None }).await?.0;
    // After the osdmap, so that the PGs' states are not from before an OSD came up.
    let overview = cluster.ask(&status::Status {}).await?;
    let all_pgs_are = |wanted: &str| {
        overview.pgmap.pgs_by_state.iter().all(|pgs| {
            let has = |state: &str| pgs.state_name.split('+').any(|word| word == state);
            has("active") && has(wanted) && !has("stale")
        })
    };
    let votes = |name| quorum.quorum_names.contains(name) && !quorum.learners.contains(name);
    let pools = map.pools.iter().map(|pool| {
        let rule = rules.iter().find(|rule| rule.rule_id == pool.crush_rule);
        let failure_domain = rule.map_or(FailureDomain::Osd, failure_domain);
        (pool.pool_name.clone(), Pool { size: pool.size, failure_domain })
    });
    let (mons, filesystems) = (&quorum.monmap.mons, &overview.fsmap.filesystems);
    let fragile = map.pools.iter().filter(|pool| pool.size <= pool.min_size);
    let storage = Storage {
        monitors: mons.iter().map(|mon| (mon.name.clone(), votes(&mon.name))).collect(),
        osds: map.osds.iter().map(|osd| (osd.osd, osd_state(osd))).collect(),
        pools: pools.collect(),
        filesystems: filesystems.iter().map(|fs| (fs.name.clone(), fs.mds.is_some())).collect(),
        fragile_pools: fragile.map(|pool| pool.pool_name.clone()).collect(),
        stoppable_nodes: BTreeSet::new(),
        csi_pools: csi_pools(&cluster).await?,
        is_available: all_pgs_are("active"),
        is_clean: all_pgs_are("clean"),
        has_error: matches!(overview.health.status, Severity::Error),
        in_maintenance,
    };
    let address = |mon: &mon::Mon| MonAddress { name: mon.name.clone(), address: mon.addr.clone() };
    let monitors = mons.iter().map(address).collect();
    let health = overview.health.status;
    let pool_names =
        map.pools.iter().map(|pool| (pool.pool_id.to_string(), pool.pool_name.clone())).collect();
    let profiles = map.pools.iter().filter_map(|pool| {
        let profile = pool.options.get(nacre_maps::Pool::ERASURE)?;
        let rule = pool.options.get("erasure_rule").map_or("", String::as_str);
        let (_, per_host) = nacre_admin::erasure::ungrouped_rule(rule);
        Some((pool.pool_name.clone(), nacre_admin::erasure::setting(profile, per_host)))
    });
    let profiles = profiles.collect();
    let compressions = compressions(&cluster, &map).await?;
    let keys = match cluster.ask(&keys::Status {}).await {
        Err(error) if error.code == ErrorCode::InvalidArgument => keys::Keys::default(),
        keys => keys?,
    };
    let rule_name = |id| Some(rules.iter().find(|it| it.rule_id == id)?.rule_name.clone());
    let sites = rules.iter().find(|rule| rule.rule_name == TWO_SITES);
    let site_copies = sites.and_then(|rule| match rule.steps.get(2)? {
        crush::Step::Choose { num, .. } => (*num).try_into().ok(),
        _ => None,
    });
    Ok(Report {
        tree: flatten(cluster.ask(&osd::Tree {}).await?.nodes),
        rules: map
            .pools
            .iter()
            .filter_map(|pool| Some((pool.pool_name.clone(), rule_name(pool.crush_rule)?)))
            .collect(),
        site_copies,
        keys,
        cluster,
        storage,
        health,
        monitors,
        pool_names,
        profiles,
        compressions,
        has_noout: has_noout(&map),
    })
}

pub async fn level(cluster: &Cluster) -> Result<nacre_types::Level> {
    let level = match cluster.ask(&nacre_admin::upgrade::Check {}).await {
        // The first release has no levels.
        Err(error) if error.code == ErrorCode::InvalidArgument => 0,
        readiness => readiness?.level,
    };
    Ok(nacre_types::Level::new(level.into()))
}

async fn compressions(cluster: &Cluster, map: &osd::Map) -> Result<BTreeMap<String, String>> {
    let is_possible = level(cluster).await?.has(nacre_types::Feature::Compression);
    let pools = map.pools.iter().filter(|_| is_possible).map(|pool| {
        let algorithm = nacre_maps::Pool::compression_in(&pool.options);
        (pool.pool_name.clone(), algorithm.unwrap_or("none").into())
    });
    Ok(pools.collect())
}

pub fn has_noout(map: &osd::Map) -> bool {
    map.flags.split(',').any(|flag| flag == "noout")
}

fn osd_state(osd: &osd::Osd) -> OsdState {
    OsdState {
        uuid: osd.uuid.clone(),
        host: osd.host.clone(),
        is_managed: osd.uuid.starts_with(UUID_PREFIX),
        is_up: osd.up == 1,
        is_in: osd.is_in == 1,
        has_been_up: osd.up_from != 0,
    }
}

/// A rule that may put two replicas on one host counts as `Osd`.
fn failure_domain(rule: &crush::Rule) -> FailureDomain {
    let shares_hosts = rule.steps.iter().any(
        |step| matches!(step, crush::Step::Choose { kind, num, .. } if kind == "osd" && *num != 1),
    );
    if shares_hosts { FailureDomain::Osd } else { FailureDomain::Host }
}

pub async fn find_entity(cluster: &Cluster, entity: &EntityName) -> Result<Option<auth::Entity>> {
    match cluster.ask(&auth::Get { entity: entity.clone().into() }).await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        found => Ok(Some(found?)),
    }
}

async fn csi_pools(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let entity = find_entity(cluster, &CSI_ENTITY.parse()?).await?;
    let cap = entity.and_then(|mut entity| entity.caps.remove("osd")).unwrap_or_default();
    Ok(cap
        .split([' ', ','])
        .filter_map(|word| word.strip_prefix("pool="))
        .map(Into::into)
        .collect())
}
