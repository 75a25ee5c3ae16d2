//! Clones in other pools, copies, moves, and what else a hypervisor does to an image by its name.

use super::ImageOptions;
use crate::{ImageInfo, Pool, Result};
use nacre_client::image::{CopyOptions, Metadata};
use std::collections::BTreeMap;

/// Where an image is.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ImagePath {
    /// The name of its pool.
    pub pool: String,
    /// Its namespace, which is empty by default.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl ImagePath {
    pub(super) fn new(pool: &nacre_client::Pool, name: String) -> ImagePath {
        ImagePath { pool: pool.name().into(), namespace: pool.namespace().into(), name }
    }
}

/// A `target` pool must come from the same client. Other clients may have the image open.
impl Pool {
    /// Like [`Pool::clone_image`], into any pool. The first clone there copies the snapshot's data.
    pub async fn clone_image_to(
        &self,
        parent: &str,
        snapshot: &str,
        target: &Pool,
        name: &str,
    ) -> Result<ImageInfo> {
        let (target, snapshot, name) =
            (self.image_pool_of(target)?, snapshot.to_owned(), name.to_owned());
        let clone = self.call_on_image(parent, async move |image| {
            let parent = (&image.pool, &image.name[..], &snapshot[..]);
            Ok(target
                .find(&image.session)
                .await?
                .clone_image_from(parent, &name, None, Metadata::new())
                .await?)
        });
        clone.await
    }

    /// Copies an image, or a snapshot of it. An image that is being written needs a snapshot.
    pub async fn copy_image(
        &self,
        image: &str,
        snapshot: Option<&str>,
        target: &Pool,
        name: &str,
    ) -> Result<ImageInfo> {
        self.copy(image, snapshot, (target, name), false).await
    }

    /// Like [`Pool::copy_image`], together with the snapshots up to that point.
    pub async fn deep_copy_image(
        &self,
        image: &str,
        snapshot: Option<&str>,
        target: &Pool,
        name: &str,
    ) -> Result<ImageInfo> {
        self.copy(image, snapshot, (target, name), true).await
    }

    async fn copy(
        &self,
        image: &str,
        snapshot: Option<&str>,
        to: (&Pool, &str),
        deep: bool,
    ) -> Result<ImageInfo> {
        let (target, name, mut options) =
            (self.image_pool_of(to.0)?, to.1.to_owned(), CopyOptions::default());
        (options.deep, options.open) = (deep, ImageOptions::new().into_client_options());
        let source =
            snapshot.into_iter().fold(ImageOptions::new().read_only(), ImageOptions::snapshot);
        let copy = self.call_on_image(image, async move |image| {
            image.session.images.check_writes(&image.key).await?;
            let target = target.find(&image.session).await?;
            let source = image.pool.open_image(&image.name, source.into_client_options()).await?;
            let copied = source.copy_to(&target, &name, options, &|_| ()).await;
            Ok(source.close().await.and(copied)?)
        });
        copy.await
    }

    /// Moves an image with its snapshots. Clients of librbd follow it, and any other client that has
    /// it open makes this fail with [`ErrorKind::Busy`](crate::ErrorKind::Busy).
    pub async fn move_image(&self, image: &str, target: &Pool, name: &str) -> Result<()> {
        let (target, name) = (self.image_pool_of(target)?, name.to_owned());
        let moved = self.call_on_image(image, async move |image| {
            let (target, options) =
                (target.find(&image.session).await?, ImageOptions::new().into_client_options());
            Ok(image.pool.move_image(&image.name, (&target, &name), &options, &|_| ()).await?)
        });
        moved.await
    }

    /// The clones of an image's snapshots, in all pools that the credential may read.
    pub async fn image_children(&self, image: &str) -> Result<Vec<ImagePath>> {
        let list = self.call_on_image(image, async |image| {
            let all =
                image.pool.image_children(&image.pool.image_id(&image.name).await?, None).await?;
            Ok(all
                .into_iter()
                .filter(|it| !it.is_trashed)
                .map(|it| ImagePath::new(&it.pool, it.name))
                .collect())
        });
        list.await
    }

    /// Renames a snapshot.
    pub async fn rename_snapshot(&self, image: &str, from: &str, to: &str) -> Result<()> {
        let (from, to) = (from.to_owned(), to.to_owned());
        let rename = async move |open: nacre_client::Image| open.rename_snapshot(&from, &to).await;
        self.call_on_image(image, async |image| image.beside_owner(rename).await).await
    }

    /// Removes all snapshots of an image, except those of its group.
    pub async fn purge_snapshots(&self, image: &str) -> Result<()> {
        self.call_on_image(image, async |image| {
            image.beside_owner(async |open| open.purge_snapshots().await).await
        })
        .await
    }

    /// Frees the blocks that hold only zeroes.
    pub async fn sparsify_image(&self, image: &str) -> Result<()> {
        self.call_on_image(image, async |image| {
            image.beside_owner(async |open| open.sparsify(4096, &|_| ()).await).await
        })
        .await
    }

    /// The keys and values of `nacre image meta`.
    pub async fn image_metadata(&self, image: &str) -> Result<BTreeMap<String, String>> {
        let all = self.call_on_image(image, async |image| {
            Ok(image.pool.image_labels(&image.pool.image_id(&image.name).await?).all().await?)
        });
        all.await
    }

    /// Sets one of those keys, or removes it.
    pub async fn set_image_metadata(
        &self,
        image: &str,
        key: &str,
        value: Option<&str>,
    ) -> Result<()> {
        let (key, value) = (key.to_owned(), value.map(String::from));
        let set = self.call_on_image(image, async move |image| {
            let labels = image.pool.image_labels(&image.pool.image_id(&image.name).await?);
            match value {
                Some(value) => Ok(labels.set(&key, &value).await?),
                None => Ok(labels.remove(&key).await?),
            }
        });
        set.await
    }
}
