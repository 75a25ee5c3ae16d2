//! The policy of the trash: what goes in for how long, and the task that purges it.
//!
//! An image is purged when its time is over by the monitors' clock. While the cluster is above its
//! nearfull ratio, images that allow it are purged earlier: the oldest first, and only as many as
//! are needed. Every `nacre node serve` and `nacre csi` runs the task; leases let one act at a time.

use crate::monitors::{MonitorClock, newest_stamp_ms, report};
use crate::opening::to_write;
use crate::volumes::Catalogue;
use nacre_admin::status::Df;
use nacre_client::image::TrashedImage;
use nacre_client::{Cluster, ErrorCode, Lease, OpError, OpenOptions, Pool, Result};
use nacre_node::Refusal;
use std::time::{Duration, Instant};

/// How long an image stays in the trash unless its owner names a time.
pub const KEEP_DEFAULT: Duration = Duration::from_secs(24 * 3600);
/// Between checks of the free space. OSDs have reported freed space long before the next one.
const CHECK_PERIOD: Duration = Duration::from_secs(30);
/// Between scans of the trash while there is enough space.
const SCAN_PERIOD: Duration = Duration::from_secs(10 * 60);
/// How long a purger that died keeps the others waiting.
const PURGE_LEASE: Duration = Duration::from_secs(30);
/// Clocks that differ by less count as equal.
const SKEW_MIN: Duration = Duration::from_secs(1);

/// Moves an image to the trash. With `keep`, it is guaranteed to stay that long. Without, it stays
/// for [`KEEP_DEFAULT`] unless the cluster runs short of space.
pub async fn move_to_trash(
    pool: &Pool,
    name: &str,
    keep: Option<Duration>,
    options: &OpenOptions,
) -> Result<TrashedImage> {
    // The entry is stamped by this machine's clock. A slow one must not shorten the time.
    let monitors_ms = newest_stamp_ms(pool.cluster()).await?;
    let behind = Duration::from_millis(monitors_ms.saturating_sub(pool.cluster().wall_ms()));
    let behind = if behind < SKEW_MIN { Duration::ZERO } else { behind };
    let image = pool.trash_image(name, keep.unwrap_or(KEEP_DEFAULT) + behind, options).await?;
    if keep.is_none()
        && let Err(error) = pool.allow_early_purge(&image).await
    {
        tracing::warn!("{name} stays in the trash even if space runs short: {error}");
    }
    Ok(image)
}

/// Whether an image may be purged at the time `now_ms`, however much space there is.
pub fn is_expired(image: &TrashedImage, now_ms: u64) -> bool {
    image.removing || image.until_ms <= now_ms.max(image.since_ms)
}

/// How many raw bytes must be freed to get below the nearfull ratio.
async fn shortage_bytes(cluster: &Cluster) -> Result<u64> {
    let permille = cluster.osdmap().await?.ratios().nearfull_permille;
    let space = cluster.ask(&Df::default()).await?.stats;
    let limit = u128::from(space.total_bytes) * u128::from(permille) / 1000;
    Ok(space.total_used_bytes.saturating_sub(limit as u64))
}

/// Purges the trash of all pools of a catalogue. Never returns.
pub async fn run_purger(catalogue: &Catalogue) {
    let mut purger = Purger { catalogue, clock: MonitorClock::default(), leases: Vec::new() };
    let mut scanned: Option<Instant> = None;
    loop {
        let is_due = scanned.is_none_or(|at| at.elapsed() >= SCAN_PERIOD);
        let result = match shortage_bytes(&catalogue.cluster).await {
            Ok(0) if !is_due => Ok(()),
            Ok(_) => purger.scan().await.inspect(|()| scanned = Some(Instant::now())),
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            tracing::warn!("cannot purge the trash now: {error}");
        }
        tokio::time::sleep(CHECK_PERIOD).await;
        for lease in purger.leases.drain(..) {
            // Otherwise it expires.
            let _ = lease.unlock().await;
        }
    }
}

struct Purger<'a> {
    catalogue: &'a Catalogue,
    clock: MonitorClock,
    /// Held for a period after a scan, so that no process acts on statistics from before it.
    leases: Vec<Lease>,
}

impl Purger<'_> {
    async fn scan(&mut self) -> Result<()> {
        let cluster = &self.catalogue.cluster;
        let now_ms = self.clock.advance(newest_stamp_ms(cluster).await?, Instant::now());
        // Both clocks must agree. The monitors' stamps stay in the future after a jump.
        let now_ms = now_ms.min(cluster.wall_ms());
        let is_short = shortage_bytes(cluster).await? > 0;
        let unlisted = |refusal: Refusal| OpError::new(ErrorCode::TryAgain, refusal.message);
        let mut images: Vec<(Pool, TrashedImage)> = Vec::new();
        for pool in self.catalogue.pools().await.map_err(unlisted)? {
            let mut trash = pool.trash().await?;
            trash.retain(|image| is_short || is_expired(image, now_ms));
            if trash.is_empty() {
                continue;
            }
            match pool.lease_trash(PURGE_LEASE).await {
                Ok(Some(lease)) => self.leases.push(lease),
                Ok(None) => return Ok(()),
                // This credential can only read the pool.
                Err(error) if error.code == ErrorCode::NotPermitted => continue,
                Err(error) => return Err(error),
            }
            images.extend(trash.into_iter().map(|image| (pool.clone(), image)));
        }
        if images.is_empty() {
            return Ok(());
        }
        images.sort_by_key(|(_, image)| (!is_expired(image, now_ms), image.since_ms));
        let (mut needed_bytes, mut purged) = (shortage_bytes(cluster).await?, 0);
        for (pool, image) in &images {
            match purge(pool, image, is_expired(image, now_ms), needed_bytes).await {
                Ok(Some(freed_bytes)) => {
                    needed_bytes = needed_bytes.saturating_sub(freed_bytes);
                    purged += 1;
                }
                Ok(None) => {}
                // Restored or removed in the meantime.
                Err(error) if error.code == ErrorCode::NotFound => {}
                Err(error) => {
                    tracing::warn!("cannot purge {}/{}: {error}", pool.path(), image.name)
                }
            }
        }
        if purged > 0 {
            tracing::info!("trash: {purged} images purged");
        }
        Ok(())
    }
}

/// Purges an image if the policy says so, and returns an estimate of the raw bytes freed.
async fn purge(
    pool: &Pool,
    image: &TrashedImage,
    is_expired: bool,
    needed_bytes: u64,
) -> Result<Option<u64>> {
    if !is_expired && (needed_bytes == 0 || !pool.allows_early_purge(image).await?) {
        return Ok(None);
    }
    let mut raw_bytes = 0;
    if needed_bytes > 0 && !image.removing {
        let copies = pool.cluster().osdmap().await?.pool(pool.id()).map_or(1, |pool| pool.size);
        raw_bytes = pool.trashed_usage(&image.id).await?.total().saturating_mul(copies.into());
    }
    if !is_expired && raw_bytes == 0 {
        return Ok(None);
    }
    let options = OpenOptions { wait: Duration::ZERO, ..to_write("trash purge") };
    pool.purge_trashed(image, &options, &|_| ()).await?;
    let reason = if is_expired { "its time is over" } else { "the cluster is nearly full" };
    let name = format!("{}/{}", pool.path(), image.name);
    report(pool.cluster(), &format!("purged {name} (id {}) from the trash: {reason}", image.id))
        .await;
    Ok(Some(raw_bytes))
}
