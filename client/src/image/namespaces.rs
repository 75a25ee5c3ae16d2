//! Namespaces of images: `POOL/NAMESPACE/IMAGE`. Caps keep those of one pool apart.
//!
//! A namespace exists while it has a directory, which its own users can read. The pool's directory
//! lists the namespaces. That entry is made first and removed last.

use super::directory::{self, DIRECTORY};
use crate::{Cluster, ErrorCode, ObjectRequest, OpError, Pool, Result};

const PREFIX: &str = "namespace.";
/// The name is a part of volumes' ids, which have 128 bytes.
const NAME_BYTES_MAX: usize = 63;

impl Cluster {
    /// Where images lie, by `POOL` or `POOL/NAMESPACE`. `NotFound` if either does not exist.
    pub async fn image_pool(&self, path: &str) -> Result<Pool> {
        let Some((pool, name)) = path.split_once('/') else { return self.pool(path).await };
        let inner = self.pool(pool).await?.image_namespace(name)?;
        match inner.object(DIRECTORY).stat().await {
            Err(error) if error.code == ErrorCode::NotFound => Err(absent(&inner)),
            found => found.map(|_| inner),
        }
    }

    /// All pools that this client may look into, and the namespaces that they list.
    pub async fn image_pools(&self) -> Result<Vec<Pool>> {
        let mut all = Vec::new();
        for (_, name) in self.pools().await? {
            let pool = self.pool(&name).await?;
            let names = match pool.image_namespaces().await {
                Err(error) if error.code == ErrorCode::NotPermitted => continue,
                names => names?,
            };
            all.push(pool.clone());
            all.extend(names.iter().map(|name| pool.with_namespace(name)));
        }
        Ok(all)
    }
}

fn absent(pool: &Pool) -> OpError {
    let (name, pool) = (pool.namespace(), pool.name());
    let text = format!("there is no namespace '{name}': see `nacre image namespace ls {pool}`");
    OpError::new(ErrorCode::NotFound, text)
}

impl Pool {
    /// `POOL`, or `POOL/NAMESPACE`.
    pub fn path(&self) -> String {
        match self.namespace() {
            "" => self.name().into(),
            namespace => format!("{}/{namespace}", self.name()),
        }
    }

    fn image_namespace(&self, name: &str) -> Result<Pool> {
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Ok(self.with_namespace(name));
        }
        let text = format!(
            "'{}' is not a valid namespace name: use 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'",
            super::shortened(name)
        );
        Err(OpError::new(ErrorCode::InvalidArgument, text))
    }

    /// Names of the pool's namespaces of images, sorted.
    pub async fn image_namespaces(&self) -> Result<Vec<String>> {
        Ok(directory::entries(self, PREFIX).await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Makes a namespace, unless it exists.
    pub async fn create_image_namespace(&self, name: &str) -> Result<()> {
        let inner = self.image_namespace(name)?;
        let entry = ObjectRequest::new().create(false).omap_set([(format!("{PREFIX}{name}"), "")]);
        self.object(DIRECTORY).run(entry).await?;
        Box::pin(self.share_settings(name)).await?;
        inner.object(DIRECTORY).create(false).await
    }

    /// Removes a namespace. `NotEmpty` while it has images, also in its trash.
    pub async fn remove_image_namespace(&self, name: &str) -> Result<()> {
        let inner = self.image_namespace(name)?;
        if let Some(group) = inner.image_groups().await?.first() {
            let text = format!("{} still has the group '{group}': remove it first", inner.path());
            return Err(OpError::new(ErrorCode::NotEmpty, text));
        }
        let own = inner.object(DIRECTORY);
        match own.run(ObjectRequest::new().omap_list("", "", 1)).await {
            Ok(found) if found.pairs(0)?.0.is_empty() => {
                own.run(ObjectRequest::new().assert_version(found.version()).remove()).await?;
            }
            Ok(_) => {
                let text = format!(
                    "{} still has images, or images in its trash: remove them first",
                    inner.path()
                );
                return Err(OpError::new(ErrorCode::NotEmpty, text));
            }
            Err(error) if error.code != ErrorCode::NotFound => return Err(error),
            // Its creation or removal was cut short.
            Err(_) if self.image_namespaces().await?.iter().any(|listed| listed == name) => {}
            Err(_) => return Err(absent(&inner)),
        }
        self.object(DIRECTORY).omap_remove([format!("{PREFIX}{name}")]).await
    }
}
