//! Settings of one pool or image, which RBD keeps in its metadata as `conf_NAME`.

use crate::config::{self, Config};
use crate::{Error, Result};
use nacre_client::image::Labels;
use nacre_client::{ErrorCode, Image, Pool};

pub const PREFIX: &str = "conf_";

/// Sets a key of the metadata, and checks the value if it is a setting.
pub async fn set_label(labels: &Labels, key: &str, value: &str) -> Result<()> {
    if let Some(name) = key.strip_prefix(PREFIX) {
        if !name.starts_with("rbd_") {
            return Err(Error::invalid(format!("{name} is not a setting of images")));
        }
        if name == "rbd_default_map_options" {
            return Err(Error::unsupported(format!("set {name} in ceph.conf instead")));
        }
        config::check(name, value)?;
    }
    Ok(labels.set(key, value).await?)
}

/// The settings among the labels. A tenant of a namespace may not read its pool's.
pub async fn stored(labels: &Labels) -> Result<Vec<(String, String)>> {
    let all = match labels.all().await {
        Err(error) if error.code == ErrorCode::NotPermitted => return Ok(Vec::new()),
        all => all?,
    };
    let name =
        |key: &str| key.strip_prefix(PREFIX).filter(|it| it.starts_with("rbd_")).map(String::from);
    Ok(all.into_iter().filter_map(|(key, value)| Some((name(&key)?, value))).collect())
}

async fn with(mut config: Config, labels: &Labels) -> Result<Config> {
    for (name, value) in stored(labels).await? {
        // An image must stay usable, so that the setting can be removed.
        config.set(&name, &value).unwrap_or_else(|error| crate::warn_once(&error.message));
    }
    Ok(config)
}

pub async fn of_pool(config: &Config, pool: &Pool) -> Result<Config> {
    let config = with(config.clone(), &pool.with_namespace("").labels()).await?;
    if pool.namespace().is_empty() { Ok(config) } else { with(config, &pool.labels()).await }
}

pub async fn of_image(config: &Config, image: &Image) -> Result<Config> {
    with(of_pool(config, image.pool()).await?, &image.labels()).await
}
