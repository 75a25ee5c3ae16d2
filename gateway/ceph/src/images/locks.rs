//! Advisory locks on an image. As in RBD, the list also shows the image's owner.

use crate::config::Config;
use crate::{Error, Result};
use nacre_client::{Image, LockRequest};
use nacre_maps::Fence;
use std::time::Duration;

const LOCK: &str = Image::ADVISORY_LOCK;
/// The cookie and the tag that stand for an owner's lock.
const OWNER: (&str, &str) = ("auto 0", "internal");
const FENCE_DURATION: Duration = Duration::from_secs(3600);

pub struct Locker {
    pub client: Fence,
    pub cookie: String,
    pub tag: String,
    pub is_shared: bool,
}

pub async fn list(image: &Image) -> Result<Vec<Locker>> {
    let mut all = Vec::new();
    for holder in image.header_object().lock_holders(LOCK).await? {
        let client = Fence::run(holder.entity.parse().map_err(|_| libc::EIO)?, holder.client);
        all.push(Locker {
            client,
            cookie: holder.cookie,
            tag: holder.description,
            is_shared: holder.shared,
        });
    }
    if super::features::of_image(image) & super::features::EXCLUSIVE_LOCK != 0 {
        for owner in image.owners().await? {
            all.push(Locker {
                client: owner.who,
                cookie: OWNER.0.into(),
                tag: OWNER.1.into(),
                is_shared: false,
            });
        }
    }
    Ok(all)
}

/// Takes a shared lock if there is a tag, and otherwise an exclusive one.
pub async fn lock(image: &Image, cookie: &str, tag: Option<&str>) -> Result<()> {
    let description = tag.unwrap_or_default().to_owned();
    if list(image).await?.iter().any(|locker| locker.tag != description) {
        return Err(Error::new(
            libc::EBUSY,
            "the image is locked with another tag, or is being written",
        ));
    }
    let request =
        LockRequest { shared: tag.is_some(), description, ..LockRequest::exclusive(LOCK, cookie) };
    Ok(image.header_object().lock(&request).await?)
}

pub async fn unlock(image: &Image, cookie: &str) -> Result<()> {
    Ok(image.header_object().unlock(LOCK, cookie).await?)
}

/// Takes a lock from the client that [`list`] names. An owner is always fenced.
pub async fn break_lock(config: &Config, image: &Image, client: &str, cookie: &str) -> Result<()> {
    let found = list(image)
        .await?
        .into_iter()
        .find(|it| it.client.to_string() == client && it.cookie == cookie);
    let who =
        found.ok_or_else(|| Error::new(libc::ENOENT, format!("{client} has no such lock")))?.client;
    let (header, cluster) = (image.header_object(), image.pool().cluster());
    let holders = header.lock_holders(LOCK).await?;
    let Some(holder) = holders.iter().find(|it| who.run == Some(it.client) && it.cookie == cookie)
    else {
        return Ok(image.evict_owner(&who).await?);
    };
    let config = super::settings::of_image(config, image).await?;
    if config.flag("rbd_blocklist_on_break_lock") && who != cluster.run_name() {
        cluster.blocklist_add(&who.of_series(image.id()), FENCE_DURATION).await?;
    }
    Ok(header.break_lock(LOCK, holder).await?)
}
