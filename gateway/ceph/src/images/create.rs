//! Creating, cloning and copying images with RBD's options.

use super::{Progress, features, open_options, settings};
use crate::config::Config;
use crate::{Error, Result};
use nacre_client::image::{CopyOptions, CreateOptions, Metadata};
use nacre_client::{Image, Pool};

/// What is not set is taken from the source image, or else from the settings.
#[derive(Clone, Debug, Default)]
pub struct NewImage {
    pub format: Option<u64>,
    pub features: Option<u64>,
    pub features_set: u64,
    pub features_clear: u64,
    pub order: Option<u64>,
    pub stripe_unit: Option<u64>,
    pub stripe_count: Option<u64>,
    pub data_pool: Option<String>,
    pub clone_format: Option<u64>,
}

impl NewImage {
    /// The order and the metadata of the new image. `source` has an order and features.
    pub async fn resolve(
        &self,
        config: &Config,
        pool: &Pool,
        source: Option<(u32, u64)>,
    ) -> Result<(u32, Metadata)> {
        pool.cluster().image_pool(&pool.path()).await?;
        let config = settings::of_pool(config, pool).await?;
        let order = self.order.filter(|&order| order != 0).or(source.map(|it| it.0.into()));
        let order = order.unwrap_or(config.number("rbd_default_order"));
        if !(12..=24).contains(&order) {
            return Err(Error::new(libc::EDOM, "the object size must be from 4 KiB to 16 MiB"));
        }
        if self.format.is_some_and(|format| format != 2) {
            return Err(Error::unsupported("only image format 2 is supported"));
        }
        // With a count of 1, every stripe unit gives the same layout.
        let unit = self.stripe_unit.unwrap_or(config.number("rbd_default_stripe_unit"));
        if self.stripe_count.unwrap_or(config.number("rbd_default_stripe_count")) > 1 {
            return Err(Error::unsupported("striping is not supported: use a smaller object size"));
        } else if unit != 0 && !(1_u64 << order).is_multiple_of(unit) {
            return Err(Error::invalid("the stripe unit must divide the object size"));
        }
        let data_pool = self.data_pool.clone().unwrap_or(config.text("rbd_default_data_pool"));
        if !data_pool.is_empty() && data_pool != pool.name() {
            let text = "a separate data pool (also by rbd_default_data_pool) is not supported: an erasure-coded pool holds images itself";
            return Err(Error::unsupported(text));
        }
        let bits = self.features.or(source.map(|it| it.1));
        let bits = bits.unwrap_or(config.number("rbd_default_features"));
        let mut metadata = Metadata::new();
        features::store(
            &mut metadata,
            features::checked((bits | self.features_set) & !self.features_clear)?,
        );
        Ok((order as u32, metadata))
    }

    /// Returns the new image's order.
    pub async fn create(&self, config: &Config, pool: &Pool, name: &str, size: u64) -> Result<u32> {
        let (order, metadata) = self.resolve(config, pool, None).await?;
        Ok(pool.create_image_with(name, CreateOptions { size, order }, metadata).await?.order)
    }

    /// Clones a snapshot, which is named by pool, image and name. Returns the new image's order.
    pub async fn clone_from(
        &self,
        config: &Config,
        parent: (&Pool, &str, &str),
        pool: &Pool,
        name: &str,
    ) -> Result<u32> {
        let info = parent.0.image_info(parent.1).await?;
        let default = settings::of_pool(config, pool).await?.number("rbd_default_clone_format");
        let format = self.clone_format.unwrap_or(default);
        if !info.is_protected(info.snapshot(parent.2)?) && format == 1 {
            return Err(Error::invalid("clone format 1 needs a protected snapshot"));
        }
        let source = (info.order, features::of(&info.metadata));
        let (order, metadata) = self.resolve(config, pool, Some(source)).await?;
        Ok(pool.clone_image_from(parent, name, Some(order), metadata).await?.order)
    }

    pub async fn copy(
        &self,
        config: &Config,
        source: &Image,
        (pool, name): (&Pool, &str),
        is_deep: bool,
        progress: Progress<'_>,
    ) -> Result<()> {
        let like = (source.info().order, features::of_image(source));
        let (order, metadata) = self.resolve(config, pool, Some(like)).await?;
        let mut options = CopyOptions::default();
        (options.deep, options.order, options.metadata, options.open) =
            (is_deep, Some(order), metadata, open_options());
        Ok(source.copy_to(pool, name, options, progress).await.map(drop)?)
    }
}
