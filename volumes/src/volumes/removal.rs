//! Removing volumes: into the trash, from where they can be had back for a day, or for good.

use super::catalogue::{Catalogue, DELETION, NOW, Result};
use super::making::PASSING;
use super::notes::Found;
use super::refusal;
use crate::opening::to_write;
use nacre_client::{ErrorCode, OpenOptions};
use nacre_node::Kind;
use std::time::Duration;

/// How long a volume can be had back.
const TRASH_TIME: Duration = Duration::from_secs(24 * 3600);
/// Between looks for what has lain in the trash for long enough.
const PURGE_PERIOD: Duration = Duration::from_secs(10 * 60);

impl Catalogue {
    pub async fn remove(&self, id: &str) -> Result<()> {
        let found = match self.locate_any(id).await {
            Err(refusal) if refusal.kind == Kind::NotFound => return Ok(()),
            found => found?,
        };
        // Where space is short, what is removed is to make some.
        let now = found.changeable(DELETION) == Some(NOW);
        if now || found.image.removing || self.is_nearly_full().await? {
            return self.remove_now(&found).await;
        }
        let options = to_write("node serve");
        match found.pool.trash_image(&found.image.name, TRASH_TIME, &options).await {
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    pub(super) async fn remove_now(&self, found: &Found) -> Result<()> {
        let passing = |name: &str| name.strip_prefix(PASSING).map(str::to_owned);
        let left = found.image.snapshots.iter().filter_map(|one| passing(&one.name));
        for name in left {
            // Of clones that nobody asked for again.
            self.uncut(found, &name).await?;
        }
        let options = to_write("node serve");
        match found.pool.remove_image(&found.image.name, &options, &|_| ()).await {
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    async fn is_nearly_full(&self) -> Result<bool> {
        let map = self.cluster.osdmap().await.map_err(refusal)?;
        let space = self.cluster.ask(&nacre_admin::status::Df::default()).await.map_err(refusal)?;
        let (used, total) = (space.stats.total_used_bytes, space.stats.total_bytes);
        let limit = u128::from(map.ratios().nearfull_permille);
        Ok(u128::from(used) * 1000 >= u128::from(total) * limit && total > 0)
    }

    /// Removes for good what has been in the trash for long enough, for as long as this runs. Any
    /// number of processes may do so. Never ends.
    pub async fn purge(&self) {
        loop {
            if let Err(refusal) = self.purge_once().await {
                tracing::warn!("the trash is not emptied now: {refusal}");
            }
            tokio::time::sleep(PURGE_PERIOD).await;
        }
    }

    async fn purge_once(&self) -> Result<()> {
        for pool in self.pools().await? {
            let name = pool.path();
            let images = pool.trash().await.map_err(refusal)?;
            if images.is_empty() {
                continue;
            }
            let short = self.is_nearly_full().await?;
            for image in images {
                let is_over = image.until_ms <= self.cluster.wall_ms();
                if !is_over && !short {
                    continue;
                }
                let why = if is_over { "its time is over" } else { "space is short" };
                let options = OpenOptions { wait: Duration::ZERO, ..to_write("node serve") };
                match pool.remove_trashed(&image.id, &options, &|_| ()).await {
                    Ok(()) => tracing::info!("removed {name}/{} from the trash: {why}", image.name),
                    // Somebody else is at it.
                    Err(error) if matches!(error.code, ErrorCode::Busy | ErrorCode::NotFound) => {}
                    Err(error) => return Err(refusal(error)),
                }
            }
        }
        Ok(())
    }
}
