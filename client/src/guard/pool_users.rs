//! Whether clients write to the images of a pool.

use crate::{Cluster, ErrorCode, OpError, Result};
use futures_util::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// A pool that does not answer must still be removable.
const USERS_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Fails with `Busy` if images of the pool are open for writing. Only calls `warn` if that
    /// cannot be found out within 10 s. Every deletion or renaming of a pool makes this check.
    pub async fn check_pool_unused(&self, pool: &str, warn: &dyn Fn(String)) -> Result<()> {
        let mut users = Vec::new();
        {
            let search = pin!(find_users(self, pool, &mut users, warn));
            match select(search, pin!(self.sleep(USERS_TIMEOUT))).await {
                // The monitors report a pool that does not exist.
                Either::Left((Err(error), _)) if error.code != ErrorCode::NotFound => {
                    warn(format!("cannot check whether images are in use: {error}"));
                }
                Either::Left(_) => {}
                Either::Right(_) => {
                    warn("not all images could be checked for users in time".into())
                }
            }
        }
        if users.is_empty() {
            return Ok(());
        }
        let text =
            format!("pool '{pool}' has images in use: {}. Close them first", users.join("; "));
        Err(OpError::new(ErrorCode::Busy, text))
    }
}

async fn find_users(
    cluster: &Cluster,
    name: &str,
    users: &mut Vec<String>,
    warn: &dyn Fn(String),
) -> Result<()> {
    let pool = cluster.pool(name).await?;
    for namespace in [String::new()].into_iter().chain(pool.image_namespaces().await?) {
        let pool = pool.with_namespace(&namespace);
        for image in pool.images().await? {
            let path = format!("{}/{image}", pool.path());
            let owners = pool.image_owners(&image).await.unwrap_or_else(|error| {
                if error.code != ErrorCode::NotFound {
                    warn(format!("cannot check whether {path} is in use: {error}"));
                }
                Vec::new()
            });
            for owner in owners {
                users.push(format!("{path} by {}", owner.sentence(cluster.wall_ms())));
            }
        }
    }
    Ok(())
}
