//! The S3 gateway, and what it shares with the commands that manage its pool.

mod background;
pub(crate) mod certificate;
pub mod claims;
mod delivery;
mod feed;
pub mod integrations;
pub mod serve;
pub(crate) mod usage;

use nacre_admin::pool::Create;
use nacre_bucket::{DAY, Gc, Store};
use nacre_client::Cluster;
use std::time::Duration;

/// Readers of what was deleted or replaced have at least that long.
pub const AGED: Duration = Duration::from_secs(900);

/// How garbage collection and lifecycle rules run.
pub const GC: Gc = Gc {
    period: Duration::from_secs(900),
    aged: AGED,
    rules: Some(nacre_s3::read_rules),
    day: DAY,
    repeats_lifecycle: false,
};

/// The store of a pool that is there.
pub async fn open(cluster: &Cluster, pool: &str) -> anyhow::Result<Store> {
    Ok(Store::open(cluster.pool(pool).await?).await?)
}

/// The same, and the pool is made if it is not there.
pub async fn open_or_make(cluster: &Cluster, pool: &str) -> anyhow::Result<Store> {
    if cluster.osdmap().await?.pool_by_name(pool).is_none() {
        tracing::warn!("pool '{pool}' does not exist: creating it, without buckets or accounts");
        // Asked for a pool that somebody else has made meanwhile, the monitors answer that one.
        let application = Some("rgw".into());
        cluster.ask(&Create { pool: pool.into(), application, ..Create::default() }).await?;
    }
    open(cluster, pool).await
}
