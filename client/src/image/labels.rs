//! Users' metadata of an image or a pool. Programs keep theirs in [`Metadata`], out of users' reach.

use super::header::{Header, UPDATE_ATTEMPTS};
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

    /// Makes a change only while the image has no seal.
    async fn change(&self, add: &dyn Fn(ObjectRequest) -> ObjectRequest) -> Result<()> {
        let (pool, mut attempt) = (self.object.pool(), 0);
        loop {
            let mut request = ObjectRequest::new();
            if let Some(id) = &self.guarded {
                let header = Header::read(pool, id).await?;
                header.must_be_unsealed()?;
                request = request.assert_version(header.version);
            }
            match self.object.run(add(request)).await {
                Err(error) if error.code == ErrorCode::Canceled && attempt < UPDATE_ATTEMPTS => {
                    attempt += 1;
                    super::backoff::before_attempt(pool.cluster(), attempt).await;
                }
                result => return result.map(drop),
            }
        }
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
        self.change(&|request| {
            // The `stat` keeps a removed header from coming back.
            let request = if self.object.name() == POOL_OBJECT { request } else { request.stat() };
            request.omap_set([(format!("{PREFIX}{key}"), value.to_owned())])
        })
        .await
    }

    /// `NotFound` if the key is not set.
    pub async fn remove(&self, key: &str) -> Result<()> {
        self.get(key).await?;
        self.change(&|request| request.omap_remove([format!("{PREFIX}{key}")])).await
    }

    pub(super) async fn copy_to(&self, target: &Labels) -> Result<()> {
        for (key, value) in self.all().await? {
            target.set(&key, &value).await?;
        }
        Ok(())
    }
}
