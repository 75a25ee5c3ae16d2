//! Users' metadata of an image or a pool. Programs keep theirs in [`Metadata`], out of users' reach.

use super::layout::header_name;
use super::{Metadata, directory};
use crate::{ErrorCode, Object, ObjectRequest, OpError, Pool, Result, if_found};

const PREFIX: &str = "label.";
const POOL_OBJECT: &str = "image_labels";

/// Keys and values that users attach to an image or a pool. Clones and copies take them along.
pub struct Labels(Object);

impl Pool {
    /// The labels of the image with this ID.
    pub fn image_labels(&self, id: &str) -> Labels {
        Labels(self.object(header_name(id)))
    }

    /// The labels of the pool or namespace itself.
    pub fn labels(&self) -> Labels {
        Labels(self.object(POOL_OBJECT))
    }
}

impl Labels {
    pub async fn all(&self) -> Result<Metadata> {
        let pairs = if_found(self.0.omap(PREFIX).await)?.unwrap_or_default();
        let text = directory::text;
        Ok(pairs.iter().map(|(key, value)| (text(&key[PREFIX.len()..]), text(value))).collect())
    }

    /// `NotFound` if the key is not set.
    pub async fn get(&self, key: &str) -> Result<String> {
        let found = if_found(self.0.omap_get([format!("{PREFIX}{key}")]).await)?;
        let value = found.unwrap_or_default().pop().map(|(_, value)| directory::text(&value));
        let missing = || format!("the metadata has no key '{}'", super::shortened(key));
        value.ok_or_else(|| OpError::new(ErrorCode::NotFound, missing()))
    }

    pub async fn set(&self, key: &str, value: &str) -> Result<()> {
        if key.is_empty() {
            return Err(OpError::new(ErrorCode::InvalidArgument, "the key must not be empty"));
        }
        super::check_level(self.0.pool(), "setting metadata").await?;
        // The `stat` keeps a removed header from coming back.
        let request = ObjectRequest::new();
        let request = if self.0.name() == POOL_OBJECT { request } else { request.stat() };
        self.0.run(request.omap_set([(format!("{PREFIX}{key}"), value.to_owned())])).await.map(drop)
    }

    /// `NotFound` if the key is not set.
    pub async fn remove(&self, key: &str) -> Result<()> {
        self.get(key).await?;
        self.0.omap_remove([format!("{PREFIX}{key}")]).await
    }

    pub(super) async fn copy_to(&self, target: &Labels) -> Result<()> {
        for (key, value) in self.all().await? {
            target.set(&key, &value).await?;
        }
        Ok(())
    }
}
