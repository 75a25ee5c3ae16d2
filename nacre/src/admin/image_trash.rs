//! `nacre image trash`: images that are out of the way, and can be had back for a while.

use super::{Context, image_fence};
use crate::output::{self, confirm, progress};
use clap::Subcommand;
use nacre_admin::text::human_bytes;
use nacre_client::image::TrashedImage;
use nacre_client::{Cluster, ErrorCode, Pool};
use nacre_console::times;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::monitors::{newest_stamp_ms, report};
use nacre_volumes::opening::to_write;
use nacre_volumes::trash::{KEEP_DEFAULT, is_expired, move_to_trash};
use serde_json::{Value, json};
use std::time::Duration;

const HOUR_MS: u64 = 3_600_000;

#[derive(Subcommand)]
pub enum TrashCommand {
    /// Move an image and its snapshots to the trash, which frees its name.
    Mv {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// Keep the image for at least this long, even if the cluster fills up. Without this option
        /// it is kept for 24 hours, or until a nearly full cluster needs its space.
        #[arg(long, value_name = "DURATION")]
        #[arg(value_parser = times::seconds_in(0..=times::KEEP_SECONDS_MAX, None))]
        keep_for: Option<u64>,
        /// Like --keep-for, but a bare number means hours.
        #[arg(long, value_name = "DURATION", conflicts_with = "keep_for")]
        #[arg(value_parser = times::seconds_in(0..=times::KEEP_SECONDS_MAX, Some(times::HOURS)))]
        keep: Option<u64>,
    },
    /// List the images in a pool's trash.
    Ls {
        /// Pool name, or POOL/NAMESPACE.
        pool: String,
    },
    /// Restore an image from the trash.
    Restore {
        /// POOL/IMAGE with the former name, or POOL/ID with an ID from `nacre image trash ls`.
        image: ImageSpec,
        /// Restore the image under this name, as IMAGE or POOL/IMAGE in the same pool.
        #[arg(long)]
        name: Option<String>,
    },
    /// Permanently delete an image in the trash and its snapshots, even before it expires.
    Rm {
        /// POOL/IMAGE with the former name, or POOL/ID with an ID from `nacre image trash ls`.
        image: ImageSpec,
        /// Do not ask for confirmation. Required without a terminal.
        #[arg(long)]
        yes: bool,
    },
    /// Permanently delete the expired images in a pool's trash.
    Purge {
        /// Pool name, or POOL/NAMESPACE.
        pool: String,
        /// Also delete the images that have not expired.
        #[arg(long)]
        all: bool,
        /// Do not ask for confirmation of --all. Required for it without a terminal.
        #[arg(long)]
        yes: bool,
    },
}

/// The image that is meant by an id, or by a name that only one had.
async fn find(pool: &Pool, meant: &ImageSpec) -> anyhow::Result<TrashedImage> {
    anyhow::ensure!(
        meant.snapshot.is_none(),
        "{meant} is a snapshot: name its image, which includes the snapshots"
    );
    let images = pool.trash().await?;
    if let Some(found) = images.iter().find(|image| image.id == meant.image) {
        return Ok(found.clone());
    }
    let mut named: Vec<_> = images.into_iter().filter(|image| image.name == meant.image).collect();
    match (named.pop(), named.len()) {
        (Some(found), 0) => Ok(found),
        (Some(_), more) => anyhow::bail!(
            "{} images in the trash were called {meant}: give the id of one, 'nacre image trash ls {}' shows them",
            more + 1,
            meant.pool
        ),
        (None, _) => anyhow::bail!("there is no {meant} in the trash"),
    }
}

async fn remove(pool: &Pool, images: &[TrashedImage]) -> anyhow::Result<()> {
    let total = images.iter().map(|image| image.size).fold(0, u64::saturating_add);
    let (bar, mut done) = (progress::bytes(total, "rm"), 0_u64);
    let mut refusal = Ok(());
    for image in images {
        let show =
            |share| bar.set_position(done.saturating_add((image.size as f64 * share) as u64));
        match pool.purge_trashed(image, &to_write("image trash rm"), &show).await {
            // An image with a protected snapshot must not keep the others in the trash.
            Err(error) if error.code == nacre_client::ErrorCode::Busy => refusal = Err(error),
            purged => purged?,
        }
        done = done.saturating_add(image.size);
    }
    Ok(refusal?)
}

/// The images whose time is over. If this machine's clock is ahead of the monitors' newest stamp, a
/// line in the cluster log yields a fresh one; a credential that cannot write it trusts the clock.
async fn expired(pool: &Pool) -> anyhow::Result<Vec<TrashedImage>> {
    let (cluster, mut images) = (pool.cluster(), pool.trash().await?);
    images.retain(|image| is_expired(image, cluster.wall_ms()));
    let stamp_ms = newest_stamp_ms(cluster).await?;
    if !images.iter().all(|image| is_expired(image, stamp_ms))
        && report(cluster, &format!("purging expired images from the trash of {}", pool.path()))
            .await
    {
        let stamp_ms = newest_stamp_ms(cluster).await?;
        images.retain(|image| is_expired(image, stamp_ms));
    }
    Ok(images)
}

fn describe(image: &TrashedImage, guaranteed: bool, now_ms: u64) -> Value {
    let left = match (image.removing, image.until_ms.saturating_sub(now_ms)) {
        (true, _) => "half removed".into(),
        (false, 0) => "any time".into(),
        // Rounding this up to an hour would promise time that the image does not have.
        (false, left) if left.div_ceil(60_000) < 60 => format!("{} min", left.div_ceil(60_000)),
        (false, left) => format!("{} h", left.div_ceil(HOUR_MS)),
    };
    json!({
        "id": image.id, "name": image.name, "size": image.size, "since_ms": image.since_ms,
        "until_ms": image.until_ms, "removing": image.removing, "left": left,
        "guaranteed": guaranteed,
    })
}

impl TrashCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            TrashCommand::Mv { image, keep_for, keep } => {
                let keep = keep_for.or(keep).map(Duration::from_secs);
                let moved = context.with_cluster(async |cluster: Cluster| {
                    anyhow::ensure!(
                        image.snapshot.is_none(),
                        "{image} is a snapshot: only images can be moved to the trash"
                    );
                    let pool = cluster.image_pool(&image.pool).await?;
                    let options = to_write("image trash mv");
                    let work = move_to_trash(&pool, &image.image, keep, &options);
                    image_fence::freeing_name(&pool, &image, work).await
                })?;
                let json = json!({"id": moved.id, "name": moved.name, "until_ms": moved.until_ms});
                output::print(context.format, &json, |_| {
                    let time = match keep.unwrap_or(KEEP_DEFAULT).as_secs() {
                        seconds if seconds % 3600 == 0 => format!("{} h", seconds / 3600),
                        seconds => times::shown(seconds),
                    };
                    let unless = if keep.is_some() { "" } else { " unless space runs short" };
                    format!("{image} is in the trash for {time}{unless}, as {}", moved.id)
                });
            }
            TrashCommand::Ls { pool } => {
                let images = context.with_cluster(async |cluster: Cluster| {
                    let pool = cluster.image_pool(&pool).await?;
                    let mut images = Vec::new();
                    for image in pool.trash().await? {
                        let guaranteed = match pool.allows_early_purge(&image).await {
                            // Its removal is nearly done.
                            Err(error) if error.code == ErrorCode::NotFound => false,
                            early => !early? && !image.removing,
                        };
                        images.push(describe(&image, guaranteed, cluster.wall_ms()));
                    }
                    Ok(images)
                })?;
                output::print(context.format, &images.into(), |images| {
                    let line = |image: &Value| {
                        let size = human_bytes(image["size"].as_u64().unwrap_or(0));
                        let guaranteed = if image["guaranteed"] == true { "yes" } else { "no" };
                        json!({
                            "id": image["id"], "name": image["name"], "size": size,
                            "left": image["left"], "guaranteed": guaranteed,
                        })
                    };
                    let lines: Vec<Value> =
                        images.as_array().into_iter().flatten().map(line).collect();
                    let columns = [
                        ("ID", "id"),
                        ("IMAGE", "name"),
                        ("SIZE", "size"),
                        ("GOES IN", "left"),
                        ("GUARANTEED", "guaranteed"),
                    ];
                    output::rows(&lines.into(), &columns)
                });
            }
            TrashCommand::Restore { image, name } => {
                let restored = context.with_cluster(async |cluster: Cluster| {
                    let pool = cluster.image_pool(&image.pool).await?;
                    let found = find(&pool, &image).await?;
                    Ok(pool.restore_image(&found.id, name.as_deref()).await?)
                })?;
                output::print(context.format, &json!({"image": restored.name}), |_| {
                    format!("{}/{} is back", image.pool, restored.name)
                });
            }
            TrashCommand::Rm { image, yes } => {
                let found = context.with_cluster(async |cluster: Cluster| {
                    find(&cluster.image_pool(&image.pool).await?, &image).await
                })?;
                let size = human_bytes(found.size);
                confirm(
                    &format!("{image}, {size}: delete it permanently, with its snapshots?"),
                    yes,
                )?;
                context.with_cluster(async |cluster: Cluster| {
                    remove(&cluster.image_pool(&image.pool).await?, &[found]).await
                })?;
            }
            TrashCommand::Purge { pool, all, yes } => {
                let images = context.with_cluster(async |cluster: Cluster| {
                    let pool = cluster.image_pool(&pool).await?;
                    if all { Ok(pool.trash().await?) } else { expired(&pool).await }
                })?;
                if all && !images.is_empty() {
                    let count = images.len();
                    confirm(
                        &format!("permanently delete all {count} images in the trash of {pool}?"),
                        yes,
                    )?;
                }
                context.with_cluster(async |cluster: Cluster| {
                    remove(&cluster.image_pool(&pool).await?, &images).await
                })?;
                output::print(context.format, &json!({"removed": images.len()}), |_| {
                    format!("removed {} images", images.len())
                });
            }
        }
        Ok(())
    }
}
