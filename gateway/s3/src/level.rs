//! Features that a gateway of release 0.1.0 would get wrong: it would serve encrypted bytes, or ignore
//! a quota or a key's policy. Their first use raises the pool's client level, which shuts it out.

use crate::gateway::Inner;
use nacre_admin::s3::RequireLevel;
use nacre_client::{ErrorCode, Pool};
use nacre_types::Feature;
use s3s::{S3Result, s3_error};
use std::time::Duration;

/// Monitors that have just started need 30 s to know their clients.
const ATTEMPTS_MAX: u32 = 35;

/// Raises the pool's client level to 2. Fails with `Busy` while the cluster's upgrade is not finished,
/// or older clients of the pool are connected.
pub async fn require_level(pool: &Pool) -> nacre_client::Result<()> {
    let cluster = pool.cluster();
    if cluster
        .osdmap()
        .await?
        .pool(pool.id())
        .is_some_and(|pool| pool.client_level().has(Feature::S3Controls))
    {
        return Ok(());
    }
    let order = RequireLevel { pool: pool_name(pool) };
    for _ in 1..ATTEMPTS_MAX {
        match cluster.ask(&order).await {
            Err(error) if error.code == ErrorCode::TryAgain => {
                cluster.sleep(Duration::from_secs(1)).await
            }
            result => return result,
        }
    }
    cluster.ask(&order).await
}

/// Whether the OSDs have the change log, and accept versions with their IDs and times.
pub fn has_replication(pool: &Pool) -> bool {
    pool.cluster().current_osdmap().is_some_and(|map| map.has(Feature::BucketReplication))
}

/// The name that a pool has now.
pub fn pool_name(pool: &Pool) -> String {
    let map = pool.cluster().current_osdmap();
    map.and_then(|map| Some(map.pool(pool.id())?.name.clone()))
        .unwrap_or_else(|| pool.name().into())
}

impl Inner {
    /// See [`require_level`].
    pub async fn require_level(&self, feature: &str) -> S3Result<()> {
        require_level(self.store.pool()).await.map_err(|error| match error.code {
            ErrorCode::Busy => {
                tracing::warn!("cannot enable {feature}: {error}");
                s3_error!(NotImplemented, "{feature} cannot be used until an administrator has upgraded all gateways and run `nacre upgrade finish`")
            }
            _ => crate::error::to_s3(error.into()),
        })
    }

    /// Whether fields that release 0.1.0 does not know may be stored.
    pub fn may_store_new_fields(&self) -> bool {
        self.store.pool().cluster().current_osdmap().is_some_and(|map| map.has(Feature::S3Controls))
    }
}
