//! Settings of one pool or image, which RBD keeps in its metadata as `conf_NAME`.

use crate::config::{self, Config};
use crate::{Error, Result};
use nacre_client::image::{Labels, Metadata};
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
        let value = config::check(name, value)?;
        if name == "rbd_default_data_pool" && !value.is_empty() {
            let text = "a separate data pool is not supported: a coded pool holds images itself";
            return Err(Error::unsupported(text));
        }
        if name == "rbd_default_order" && !matches!(value.parse(), Ok(12..=24)) {
            return Err(Error::invalid(format!("{name} must be from 12 to 24")));
        }
    }
    Ok(labels.set(key, value).await?)
}

/// The settings among the labels. A tenant of a namespace may not read its pool's.
pub async fn stored(labels: &Labels) -> Result<Vec<(String, String)>> {
    match labels.all().await {
        Err(error) if error.code == ErrorCode::NotPermitted => Ok(Vec::new()),
        all => Ok(among(all?)),
    }
}

fn among(all: Metadata) -> Vec<(String, String)> {
    let name =
        |key: &str| key.strip_prefix(PREFIX).filter(|it| it.starts_with("rbd_")).map(String::from);
    all.into_iter().filter_map(|(key, value)| Some((name(&key)?, value))).collect()
}

pub(super) fn with(mut config: Config, settings: Vec<(String, String)>) -> Config {
    for (name, value) in settings {
        // An image must stay usable, so that the setting can be removed.
        config.set(&name, &value).unwrap_or_else(|error| crate::warn_once(&error.message));
    }
    config
}

/// The settings of a pool, and then those of its namespace.
pub async fn stored_in_pool(pool: &Pool) -> Result<Vec<(String, String)>> {
    let mut settings = match pool.with_namespace("").labels().all().await {
        Err(error) if error.code == ErrorCode::NotPermitted && pool.namespace().is_empty() => {
            Vec::new()
        }
        Err(error) if error.code == ErrorCode::NotPermitted => {
            among(pool.inherited_settings().await?)
        }
        all => among(all?),
    };
    if !pool.namespace().is_empty() {
        settings.extend(stored(&pool.labels()).await?);
    }
    Ok(settings)
}

pub async fn of_pool(config: &Config, pool: &Pool) -> Result<Config> {
    Ok(with(config.clone(), stored_in_pool(pool).await?))
}

pub async fn of_image(config: &Config, image: &Image) -> Result<Config> {
    Ok(with(of_pool(config, image.pool()).await?, stored(&image.labels()).await?))
}
