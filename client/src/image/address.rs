//! Names an image or a group in any pool, in a way that no renaming changes.

use super::header::Header;
use super::{Image, ImageInfo, OpenOptions, Snapshot, check_name, directory, families};
use crate::{Cluster, Pool, Result};
use nacre_types::PoolId;
use prost::Message;
use std::fmt;

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Address {
    #[prost(uint32, tag = "1")]
    pool: u32,
    #[prost(string, tag = "2")]
    namespace: String,
    #[prost(string, tag = "3")]
    pub(super) id: String,
}

impl Address {
    pub(super) fn new(pool: &Pool, id: &str) -> Address {
        Address { pool: pool.id().0, namespace: pool.namespace().into(), id: id.into() }
    }

    pub(super) fn parse(text: &str) -> Option<Address> {
        let (pool, rest) = text.split_once('/')?;
        let (id, namespace) = rest.split_once('/')?;
        Some(Address { pool: pool.parse().ok()?, namespace: namespace.into(), id: id.into() })
    }

    pub(super) async fn pool(&self, cluster: &Cluster) -> Result<Pool> {
        Ok(cluster.pool_of_id(PoolId(self.pool)).await?.with_namespace(&self.namespace))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.pool, self.id, self.namespace)
    }
}

impl Pool {
    /// Whether both handles are of one pool and namespace.
    pub fn is_same_place(&self, other: &Pool) -> bool {
        self.id() == other.id() && self.namespace() == other.namespace()
    }

    /// The ID of an image.
    pub async fn image_id(&self, name: &str) -> Result<String> {
        check_name("image", name)?;
        Ok(directory::find(self, name).await?.0)
    }

    /// Like [`Pool::image_of_id`], also for an image that is in the trash or is kept for clones.
    pub async fn stored_image(&self, id: &str) -> Result<ImageInfo> {
        Ok(Header::read(self, id).await?.info(id))
    }

    /// Opens exactly this snapshot, and no later one of the same name.
    pub(super) async fn open_snapshot(&self, id: &str, snapshot: &Snapshot) -> Result<Image> {
        let options = OpenOptions::at(&snapshot.name);
        let image = Box::pin(self.open_found(id, id.into(), options)).await?;
        if image.snapshot().is_some_and(|found| found.id == snapshot.id) {
            return Ok(image);
        }
        image.close().await?;
        Err(families::snapshot_removed())
    }
}
