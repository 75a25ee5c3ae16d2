//! Creating and resizing pools. The operator never deletes one.

use anyhow::Result;
use nacre_admin::{config, crush, osd, pool};
use nacre_client::Cluster;

use super::round::Round;
use crate::planner::{Desired, Pool, store_pool};
use crate::render::csi::NODES_POOL;
use crate::resources::{FailureDomain, Kind};

impl Round<'_> {
    pub async fn set_pool(&self, name: &str, wanted: Pool) -> Result<()> {
        let cluster = self.cluster()?;
        // The spec has `requireSafeReplicaSize: false`, or this is the driver's pool on one node.
        if wanted.size == 1 {
            let (name, value) = ("mon_allow_pool_size_one".into(), true.to_string().into());
            cluster.ask(&config::Set { who: "global".into(), name, value }).await?;
        }
        let pools = cluster.ask(&osd::Dump::default()).await?.pools;
        if pools.iter().any(|pool| pool.pool_name == name) {
            let (val, yes) = (wanted.size.to_string().into(), wanted.size == 1);
            let resize = pool::Set { pool: name.into(), var: "size".into(), val, yes };
            return Ok(cluster.ask(&resize).await?);
        }
        let application = match self.pool_owner(name) {
            Some((Kind::Filesystem, _)) => "cephfs",
            Some((Kind::ObjectStore, _)) => "rgw",
            _ => "rbd",
        };
        let create = pool::Create {
            pool: name.into(),
            size: Some(wanted.size),
            min_size: None,
            pg_num: (name == NODES_POOL).then_some(1),
            rule: Some(rule(&cluster, wanted.failure_domain).await?.into()),
            application: Some(application.into()),
        };
        cluster.ask(&create).await?;
        Ok(())
    }

    /// The resource that asks for `pool`.
    pub fn pool_owner(&self, pool: &str) -> Option<(Kind, &String)> {
        let Desired { pools, filesystems, stores, .. } = self.desired;
        let fs = filesystems.iter().find(|(name, fs)| {
            fs.spec.iter().flat_map(|spec| spec.pools(name)).any(|(own, _)| own == pool)
        });
        let store = stores.keys().find(|store| store_pool(store) == pool);
        fs.map(|(name, _)| (Kind::Filesystem, name))
            .or(store.map(|name| (Kind::ObjectStore, name)))
            .or(pools.get_key_value(pool).map(|(name, _)| (Kind::BlockPool, name)))
    }
}

/// The name of the CRUSH rule for `domain`, which is created if necessary.
async fn rule(cluster: &Cluster, domain: FailureDomain) -> Result<&'static str> {
    let (name, domain) = match domain {
        FailureDomain::Host => ("replicated_rule", "host"),
        FailureDomain::Osd => ("replicated_osd", "osd"),
    };
    if !cluster.ask(&crush::RuleLs {}).await?.0.iter().any(|rule| rule == name) {
        let failure_domain = Some(domain.into());
        let create =
            crush::RuleCreate { name: name.into(), root: None, failure_domain, class: None };
        cluster.ask(&create).await?;
    }
    Ok(name)
}
