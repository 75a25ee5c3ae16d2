//! Consistency groups.

use super::{ImageOptions, ImagePath};
use crate::client::Session;
use crate::{Pool, Result};
use nacre_client::OpenOptions;
use nacre_client::image::Group;

/// Images that are snapshotted and rolled back together, from [`Pool::image_group`].
#[derive(Clone, Debug)]
pub struct ImageGroup {
    pool: Pool,
    name: String,
}

fn options() -> OpenOptions {
    ImageOptions::new().into_client_options()
}

impl Pool {
    /// A handle of a group, which need not exist. This sends no request.
    pub fn image_group(&self, name: &str) -> ImageGroup {
        ImageGroup { pool: self.clone(), name: name.into() }
    }

    /// The names of all groups, sorted.
    pub async fn image_groups(&self) -> Result<Vec<String>> {
        self.call(0, async |_, pool| Ok(pool.image_groups().await?)).await
    }
}

impl ImageGroup {
    /// `work` receives `text`.
    async fn call<T: Send + 'static>(
        &self,
        text: &str,
        work: impl AsyncFnOnce(Group, &str, &Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (name, text) = (self.name.clone(), text.to_owned());
        self.pool
            .call(0, async move |session, pool| {
                work(pool.image_group(&name), &text, &session).await
            })
            .await
    }

    /// Creates the group, without images.
    pub async fn create(&self) -> Result<()> {
        self.call("", async |group, _, _| Ok(group.create().await?)).await
    }

    /// Removes the group and its snapshots. The images stay.
    pub async fn remove(&self) -> Result<()> {
        self.call("", async |group, _, _| Ok(group.remove(&options()).await?)).await
    }

    /// Adds an image, which can be in one group only.
    pub async fn add_image(&self, pool: &Pool, image: &str) -> Result<()> {
        let pool = self.pool.image_pool_of(pool)?;
        self.call(image, async move |group, image, session| {
            Ok(group.add_image(&pool.find(session).await?, image).await?)
        })
        .await
    }

    /// Takes an image out, and removes its part of the group's snapshots.
    pub async fn remove_image(&self, pool: &Pool, image: &str) -> Result<()> {
        let pool = self.pool.image_pool_of(pool)?;
        let remove = self.call(image, async move |group, image, session| {
            let pool = pool.find(session).await?;
            Ok(group.remove_image(&pool, &pool.image_id(image).await?, &options()).await?)
        });
        remove.await
    }

    /// The group's images.
    pub async fn images(&self) -> Result<Vec<ImagePath>> {
        let list = self.call("", async |group, _, _| {
            Ok(group
                .images()
                .await?
                .into_iter()
                .map(|(pool, it)| ImagePath::new(&pool, it.name))
                .collect())
        });
        list.await
    }

    /// The names of the complete snapshots, oldest first.
    pub async fn snapshots(&self) -> Result<Vec<String>> {
        let all = self.call("", async |group, _, _| Ok(group.snapshots().await?)).await?;
        Ok(all.into_iter().filter(|one| one.is_complete).map(|one| one.name).collect())
    }

    /// Takes a snapshot of all images at one point in time.
    pub async fn create_snapshot(&self, name: &str) -> Result<()> {
        let create = self.call(name, async |group, name, session| {
            session.images.wait_for_all_writes().await?;
            Ok(group.create_snapshot(name, &options()).await?)
        });
        create.await
    }

    /// Removes a snapshot.
    pub async fn remove_snapshot(&self, name: &str) -> Result<()> {
        self.call(name, async |group, name, _| Ok(group.remove_snapshot(name, &options()).await?))
            .await
    }

    /// Restores all images, which must be closed. If this is interrupted, repeat it.
    pub async fn rollback(&self, name: &str) -> Result<()> {
        self.call(name, async |group, name, _| Ok(group.rollback(name, &options()).await?)).await
    }
}
