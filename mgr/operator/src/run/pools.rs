//! Creating, resizing and converting pools. The operator never deletes one.

use anyhow::{Result, ensure};
use nacre_admin::{config, crush, erasure, osd, pool};
use nacre_client::Cluster;
use nacre_maps::ErasureProfile;
use nacre_types::Feature;

use super::custom::Custom;
use super::round::Round;
use super::steps::Step;
use super::storage::{Report, level};
use super::topology::{TWO_SITES, rule_for};
use crate::planner::{Action, Desired, Plan, Pool, store_pool};
use crate::render::csi::NODES_POOL;
use crate::resources::{Kind, Phase, spec};

impl Round<'_> {
    pub async fn set_pool(&self, name: &str, wanted: Pool, resources: &[Custom]) -> Result<()> {
        let cluster = self.cluster()?;
        // The spec has `requireSafeReplicaSize: false`, or this is the driver's pool on one node.
        if wanted.size == 1 {
            let (name, value) = ("mon_allow_pool_size_one".into(), true.to_string().into());
            cluster.ask(&config::Set { who: "global".into(), name, value }).await?;
        }
        let map = cluster.ask(&osd::Dump::default()).await?;
        // A resource that names the CSI driver's pool has failed, and has no say in it.
        let users = resources.iter().filter(|_| name != NODES_POOL);
        let owner = users.clone().filter_map(Custom::data_pool).find(|(own, _)| own == name);
        let coding = owner.as_ref().and_then(|(_, pool)| pool.erasure_coded);
        let profile = coding.map(|coding| coding.profile);
        if let Some(old) = map.pools.iter().find(|pool| pool.pool_name == name) {
            let set = |var: &str, val: u32| {
                let (var, val) = (var.into(), val.to_string().into());
                pool::Set { pool: name.into(), var, val, yes: wanted.size == 1 }
            };
            let option = old.options.get(nacre_maps::Pool::ERASURE);
            let current: Option<ErasureProfile> = option.and_then(|it| it.parse().ok());
            let converts = owner.is_some() && profile != current;
            let mut change = set("size", wanted.size);
            if converts {
                // If the monitors refuse the profile or the size, neither may change.
                let text = coding.map_or("none".into(), |it| it.setting());
                change.val = format!("{text},size={}", wanted.size).into();
                (change.var, change.yes) = (nacre_maps::Pool::ERASURE.into(), true);
            }
            let next = if converts { profile } else { current };
            let lowered = lowered_min_size(old.size, old.min_size, next, wanted.size)?;
            if let Some(min_size) = lowered {
                if level(&cluster).await?.has(Feature::AtomicResize) {
                    change.val =
                        format!("{},min_size={}", change.val.0, min_size.min(wanted.size)).into();
                    return Ok(cluster.ask(&change).await?);
                }

                // The monitors of earlier releases need two steps.
                if converts {
                    // A plan is refused as the change would be, before the pool peers again.
                    cluster.ask(&nacre_admin::plan::Plan::of(&change)).await?;
                }
                cluster.ask(&pool::Set { yes: true, ..set("min_size", min_size) }).await?;
            }
            let resized = cluster.ask(&change).await;
            if resized.is_err() && lowered.is_some() {
                cluster.ask(&set("min_size", old.min_size)).await?;
            }
            return Ok(resized?);
        }
        let application = match self.pool_owner(name) {
            Some((Kind::Filesystem, _)) => "cephfs",
            Some((Kind::ObjectStore, _)) => "rgw",
            _ => "rbd",
        };
        let spec = users.flat_map(Custom::pools).find(|(own, _)| own == name);
        let rule = spec.map_or_else(|| rule_for(&spec::Pool::default()), |(_, it)| rule_for(it));
        let rule = match self.is_stretched() {
            true => TWO_SITES.into(),
            false => create_rule(&cluster, rule).await?,
        };
        let create = pool::Create {
            pool: name.into(),
            size: Some(wanted.size),
            min_size: self.is_stretched().then_some(wanted.size / 2),
            pg_num: (name == NODES_POOL).then_some(1),
            rule: Some(rule),
            application: Some(application.into()),
        };
        match coding {
            Some(it) => cluster.ask(&erasure::Create::new(create, it.setting(), None)).await?,
            None => cluster.ask(&create).await?,
        };
        Ok(())
    }

    /// The step that gives a resource's existing pool the profile of its spec, if no resize does.
    pub fn conversion(
        &self,
        resource: &Custom,
        plan: &Plan,
        report: &Report,
    ) -> Option<Step<'static>> {
        let (pool, spec) =
            resource.data_pool().filter(|(pool, _)| report.storage.pools.contains_key(pool))?;
        let wanted = spec.erasure_coded.map(|coding| coding.setting());
        // A resource that has failed may name the pool of another.
        let phase = plan.resources.get(&(resource.kind, resource.name().into()))?.phase;
        let resizes = |action: &Action| matches!(action, Action::SetPool(name, _) if *name == pool);
        let is_due = matches!(phase, Phase::Ready | Phase::Progressing)
            && !plan.actions.iter().any(resizes)
            && report.profiles.get(&pool) != wanted.as_ref();
        is_due.then(|| Step::Convert(pool, wanted.unwrap_or("none".into())))
    }

    /// The step that gives a resource's pool the compression of its spec.
    pub fn compression(
        &self,
        resource: &Custom,
        plan: &Plan,
        report: &Report,
    ) -> Option<Step<'static>> {
        let (pool, spec) = resource.data_pool()?;
        // The monitors refuse a profile for a compressed pool.
        let wanted = spec.compression.as_deref().or(spec.erasure_coded.map(|_| "none"))?;
        let phase = plan.resources.get(&(resource.kind, resource.name().into()))?.phase;
        let is_due = matches!(phase, Phase::Ready | Phase::Progressing)
            && report.compressions.get(&pool)? != wanted;
        is_due.then(|| Step::Compress(pool, wanted.into()))
    }

    /// `algorithm` may be `none`.
    pub async fn compress(&self, pool: &str, algorithm: &str) -> Result<()> {
        let (cluster, mut mode) = (self.cluster()?, "none");
        let set = |var: &str, val: &str| {
            let (var, val) = (var.into(), val.to_owned().into());
            pool::Set { pool: pool.into(), var, val, yes: false }
        };
        if algorithm != "none" {
            cluster.ask(&set(nacre_maps::Pool::COMPRESSION_ALGORITHM, algorithm)).await?;
            mode = "aggressive";
        }
        Ok(cluster.ask(&set(nacre_maps::Pool::COMPRESSION_MODE, mode)).await?)
    }

    /// The spec counts as the confirmation that one parity shard needs.
    pub async fn convert(&self, pool: &str, profile: &str) -> Result<()> {
        let (var, val) = (nacre_maps::Pool::ERASURE.into(), profile.to_owned().into());
        Ok(self.cluster()?.ask(&pool::Set { pool: pool.into(), var, val, yes: true }).await?)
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

/// The `min_size` with which a smaller pool still serves with one replica down. Each change makes
/// the pool peer again, so a resize that the monitors would refuse must fail here.
fn lowered_min_size(
    size: u32,
    min_size: u32,
    profile: Option<ErasureProfile>,
    wanted: u32,
) -> Result<Option<u32>> {
    if let Some(profile) = profile {
        ensure!(wanted > profile.m, "{wanted} replicas are too few while the pool uses {profile}");
    }
    let majority = (wanted / 2 + 1).max(2);
    Ok((wanted < size && majority < min_size).then_some(majority))
}

/// Creates a CRUSH rule unless it exists, and returns its name.
pub async fn create_rule(cluster: &Cluster, rule: crush::RuleCreate) -> Result<String> {
    if !cluster.ask(&crush::RuleLs {}).await?.0.contains(&rule.name) {
        cluster.ask(&rule).await?;
    }
    Ok(rule.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_size_is_lowered_only_for_a_shrink_that_the_profile_allows() {
        assert_eq!(lowered_min_size(4, 3, None, 3).unwrap(), Some(2));
        assert_eq!(lowered_min_size(4, 3, "4+2".parse().ok(), 3).unwrap(), Some(2));
        assert!(lowered_min_size(4, 3, "8+3".parse().ok(), 3).is_err());
        assert_eq!(lowered_min_size(3, 3, None, 4).unwrap(), None);
    }
}
