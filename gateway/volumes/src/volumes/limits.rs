//! The QoS limits that a StorageClass or VolumeAttributesClass gives a volume.

use super::catalogue::{Catalogue, Result, invalid};
use super::refusal;
use nacre_admin::qos::{Set, parse_bandwidth, parse_burst, parse_iops};
use nacre_node::is_shared;
use nacre_types::Feature;
use std::collections::BTreeMap;

pub(super) const IOPS: &str = "iops";
pub(super) const BANDWIDTH: &str = "bandwidth";
pub(super) const BURST: &str = "burst";

/// What [`Set::to`] takes.
type Values = [Option<u64>; 3];

impl Catalogue {
    /// `None` if the parameters say nothing about limits. CSI leaves a value that is absent as it is.
    pub(super) async fn limits_in(
        &self,
        given: &BTreeMap<String, String>,
    ) -> Result<Option<Values>> {
        let read = |name: &str, parse: fn(&str) -> std::result::Result<u64, String>| {
            let value = given.get(name).map(|text| parse(text)).transpose();
            value.or_else(|why| invalid(format!("{name}: {why}")))
        };
        let values =
            [read(IOPS, parse_iops)?, read(BANDWIDTH, parse_bandwidth)?, read(BURST, parse_burst)?];
        if values == [None; 3] {
            return Ok(None);
        }
        Set::default().to(values).check().or_else(invalid)?;
        if !self.cluster.latest_osdmap().await.map_err(refusal)?.has(Feature::Qos) {
            return invalid("volumes can have limits only after `nacre upgrade finish`".into());
        }
        Ok(Some(values))
    }

    async fn limit_scope(&self, id: &str) -> Result<Set> {
        if is_shared(id) {
            let found = self.shared().locate(id).await?;
            let pool = self.cluster.pool(&found.data_pool).await.map_err(refusal)?;
            let name = format!("subvolume {}/{}", found.filesystem, found.name);
            return Ok(Set::of(pool.id().0, &found.pool_namespace, "", name));
        }
        let found = self.locate_any(id).await?;
        let name = format!("image {}/{}", found.pool.path(), found.image.name);
        Ok(Set::of(found.pool.id().0, found.pool.namespace(), &found.image.id, name))
    }

    pub(super) async fn set_limits(&self, id: &str, values: Option<Values>) -> Result<()> {
        let Some(values) = values else { return Ok(()) };
        self.cluster.ask(&self.limit_scope(id).await?.to(values)).await.map_err(refusal)
    }

    pub(super) async fn modify_either(
        &self,
        id: &str,
        values: BTreeMap<String, String>,
    ) -> Result<()> {
        let limits = self.limits_in(&values).await?;
        match is_shared(id) {
            true => self.shared().modify(id, &values).await?,
            false => self.modify(id, values).await?,
        }
        self.set_limits(id, limits).await
    }

    /// The limit goes last, because a volume that is in use, or is a mirror's copy, stays.
    pub(super) async fn remove_either(&self, id: &str) -> Result<()> {
        let scope = Box::pin(self.limit_scope(id)).await;
        if is_shared(id) { self.shared().remove(id).await } else { self.remove(id).await }?;
        // An administrator's limit is not the driver's to remove, and earlier monitors have none.
        if let Ok(scope) = scope
            && Box::pin(self.limit_scope(id)).await.is_err()
            && let Err(error) = self.cluster.ask(&scope.to([Some(0); 3])).await
        {
            tracing::debug!(volume = id, "no limit was removed: {error}");
        }
        Ok(())
    }
}
