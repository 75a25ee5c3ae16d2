//! Users' metadata of an image or a pool. Programs keep theirs in [`Metadata`], out of users' reach.

use super::header::Header;
use super::layout::header_name;
use super::{Metadata, directory};
use crate::{ErrorCode, Object, ObjectRequest, OpError, Pool, Result, if_found};

const PREFIX: &str = "label.";
const POOL_OBJECT: &str = "image_labels";

/// Keys and values that users attach to an image or a pool. Clones and copies take them along.
pub struct Labels {
    object: Object,
    /// The ID of the image whose seal forbids changes.
    guarded: Option<String>,
}

impl Pool {
    /// The labels of the image with this ID.
    pub fn image_labels(&self, id: &str) -> Labels {
        Labels { object: self.object(header_name(id)), guarded: Some(id.into()) }
    }

    /// The labels of the pool or namespace itself.
    pub fn labels(&self) -> Labels {
        Labels { object: self.object(POOL_OBJECT), guarded: None }
    }
}

impl Labels {
    pub(super) fn past_seal(self) -> Labels {
        Labels { guarded: None, ..self }
    }

    async fn check_unsealed(&self) -> Result<()> {
        let Some(id) = &self.guarded else { return Ok(()) };
        Header::read(self.object.pool(), id).await?.must_be_unsealed()
    }

    pub async fn all(&self) -> Result<Metadata> {
        let pairs = if_found(self.object.omap(PREFIX).await)?.unwrap_or_default();
        let text = directory::text;
        Ok(pairs.iter().map(|(key, value)| (text(&key[PREFIX.len()..]), text(value))).collect())
    }

    /// `NotFound` if the key is not set.
    pub async fn get(&self, key: &str) -> Result<String> {
        let found = if_found(self.object.omap_get([format!("{PREFIX}{key}")]).await)?;
        let value = found.unwrap_or_default().pop().map(|(_, value)| directory::text(&value));
        let missing = || format!("the metadata has no key '{}'", super::shortened(key));
        value.ok_or_else(|| OpError::new(ErrorCode::NotFound, missing()))
    }

    pub async fn set(&self, key: &str, value: &str) -> Result<()> {
        if key.is_empty() {
            return Err(OpError::new(ErrorCode::InvalidArgument, "the key must not be empty"));
        }
        super::check_level(self.object.pool(), "setting metadata").await?;
        self.check_unsealed().await?;
        // The `stat` keeps a removed header from coming back.
        let request = ObjectRequest::new();
        let request = if self.object.name() == POOL_OBJECT { request } else { request.stat() };
        self.object
            .run(request.omap_set([(format!("{PREFIX}{key}"), value.to_owned())]))
            .await
            .map(drop)
    }

    /// `NotFound` if the key is not set.
    pub async fn remove(&self, key: &str) -> Result<()> {
        self.get(key).await?;
        self.check_unsealed().await?;
        self.object.omap_remove([format!("{PREFIX}{key}")]).await
    }

    pub(super) async fn copy_to(&self, target: &Labels) -> Result<()> {
        for (key, value) in self.all().await? {
            target.set(&key, &value).await?;
        }
        Ok(())
    }
}
