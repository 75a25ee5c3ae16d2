//! Users' metadata of an image or a pool. Programs keep theirs in [`Metadata`], out of users' reach.

use super::header::{Header, UPDATE_ATTEMPTS};
use super::layout::header_name;
use super::{Metadata, directory};
use crate::{ErrorCode, Object, ObjectRequest, OpError, Pool, Result, if_found};

const PREFIX: &str = "label.";
/// A namespace's copies of its pool's settings, which its tenants may not read there.
const INHERITED: &str = "inherited.";
/// How the labels begin that are RBD's settings.
const SETTING: &str = "conf_";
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

    /// The labels of this namespace's pool that are settings.
    pub async fn inherited_settings(&self) -> Result<Metadata> {
        self.labels().with_prefix(INHERITED).await
    }

    /// Updates the [inherited settings](Self::inherited_settings) of one of this pool's namespaces.
    pub(super) async fn share_settings(&self, namespace: &str) -> Result<()> {
        let (inner, key) = (self.with_namespace(namespace), |key| format!("{INHERITED}{key}"));
        // Another client may have changed the settings since they were read.
        for _ in 0..UPDATE_ATTEMPTS {
            let (mut old, mut new) =
                (inner.inherited_settings().await?, self.labels().all().await?);
            new.retain(|key, _| key.starts_with(SETTING));
            if old == new {
                return Ok(());
            }
            old.retain(|key, _| !new.contains_key(key));
            let request = ObjectRequest::new()
                .omap_set(new.into_iter().map(|(name, value)| (key(name), value)))
                .omap_remove(old.into_keys().map(key));
            inner.object(POOL_OBJECT).run(request).await?;
        }
        let text = format!("the settings of {} are being changed concurrently", inner.path());
        Err(OpError::new(ErrorCode::Busy, text))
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

    async fn share(&self, key: &str) -> Result<()> {
        let pool = self.object.pool();
        if self.object.name() == POOL_OBJECT
            && pool.namespace().is_empty()
            && key.starts_with(SETTING)
        {
            for namespace in pool.image_namespaces().await? {
                Box::pin(pool.share_settings(&namespace)).await?;
            }
        }
        Ok(())
    }

    pub async fn all(&self) -> Result<Metadata> {
        self.with_prefix(PREFIX).await
    }

    async fn with_prefix(&self, prefix: &str) -> Result<Metadata> {
        let pairs = if_found(self.object.omap(prefix).await)?.unwrap_or_default();
        let text = directory::text;
        Ok(pairs.iter().map(|(key, value)| (text(&key[prefix.len()..]), text(value))).collect())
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
        .await?;
        self.share(key).await
    }

    /// `NotFound` if the key is not set.
    pub async fn remove(&self, key: &str) -> Result<()> {
        if let Err(error) = self.get(key).await {
            // An earlier removal may have been interrupted.
            return self.share(key).await.and(Err(error));
        }
        self.change(&|request| request.omap_remove([format!("{PREFIX}{key}")])).await?;
        self.share(key).await
    }

    pub(super) async fn copy_to(&self, target: &Labels) -> Result<()> {
        for (key, value) in self.all().await? {
            target.set(&key, &value).await?;
        }
        Ok(())
    }
}
