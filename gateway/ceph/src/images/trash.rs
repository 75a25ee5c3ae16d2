//! RBD's trash, in which an image stays until somebody removes it.
//!
//! Nacre purges an image when its time is over. So the entry gets its deferment plus a century.

use super::{Progress, open_options, removal_options};
use crate::{Error, Result};
use nacre_client::image::TrashedImage;
use nacre_client::{Pool, if_found};
use std::time::Duration;

const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

pub async fn move_in(pool: &Pool, name: &str, delay_seconds: u64) -> Result<()> {
    let keep =
        Duration::from_millis(CENTURY_MS + delay_seconds.saturating_mul(1000).min(CENTURY_MS));
    pool.check_unlocked(&pool.image_info(name).await?).await?;
    // Glance does this while it has the image open.
    Ok(pool.trash_open_image(name, keep, &removal_options()).await.map(drop)?)
}

/// From when on the image can be removed without force.
pub fn deferment_end_ms(image: &TrashedImage) -> u64 {
    image
        .until_ms
        .checked_sub(CENTURY_MS)
        .filter(|&end| end >= image.since_ms)
        .unwrap_or(image.until_ms)
}

pub async fn get(pool: &Pool, id: &str) -> Result<TrashedImage> {
    let found = pool.trash().await?.into_iter().find(|image| image.id == id);
    found.ok_or_else(|| Error::new(libc::ENOENT, format!("the trash has no image with ID {id}")))
}

pub async fn remove(
    pool: &Pool,
    image: &TrashedImage,
    force: bool,
    progress: Progress<'_>,
) -> Result<()> {
    if !force && deferment_end_ms(image) / 1000 > pool.cluster().wall_ms() / 1000 {
        return Err(Error::new(
            libc::EPERM,
            format!("the deferment of '{}' has not ended", image.name),
        ));
    }
    if let Some(info) = if_found(pool.stored_image(&image.id).await)?.filter(|_| !image.removing) {
        if !info.snapshots.is_empty() {
            let text = format!("image '{}' has snapshots: remove them first", image.name);
            return Err(Error::new(libc::ENOTEMPTY, text));
        }
        // A purge that fails cannot be taken back, so look for clients that opened it by ID first.
        if !info.incomplete {
            let open = pool.open_image_by_id(&image.id, open_options()).await?;
            open.check_no_readers(super::READERS_WAIT).await.and(open.close().await)?;
        }
    }
    Ok(pool.purge_trashed(image, &removal_options(), progress).await?)
}

/// Removes the images whose deferment ended by this Unix time. It goes on after a failure.
pub async fn purge(pool: &Pool, expired_by: u64, progress: Progress<'_>) -> Result<()> {
    let (mut images, mut result) = (pool.trash().await?, Ok(()));
    images.retain(|image| deferment_end_ms(image) / 1000 <= expired_by);
    for (done, image) in images.iter().enumerate() {
        let report = |part: f64| progress((done as f64 + part) / images.len() as f64);
        result = result.and(remove(pool, image, true, &report).await);
    }
    result
}
