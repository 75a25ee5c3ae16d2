//! What programs note about an image: short texts under names of their own, kept in its header.
//!
//! They are no part of its content: snapshots and clones have none of them.

use super::header::Header;
use super::{ImageInfo, check_name, directory};
use crate::{ErrorCode, OpError, Pool, Result};
use std::collections::BTreeMap;

/// Texts by name, such as `csi.size`.
pub type Metadata = BTreeMap<String, String>;

/// Of all names and texts of an image: its header is read as one.
const METADATA_BYTES_MAX: usize = 64 << 10;

pub(super) fn check(metadata: &Metadata) -> Result<()> {
    let bytes: usize = metadata.iter().map(|(name, text)| name.len() + text.len()).sum();
    if bytes <= METADATA_BYTES_MAX {
        return Ok(());
    }
    let text = format!("metadata of {bytes} bytes: an image has room for {METADATA_BYTES_MAX}");
    Err(OpError::new(ErrorCode::TooLarge, text))
}

impl Pool {
    /// Changes an image's metadata, also while others have it open. `change` may run several times.
    pub async fn change_image_metadata(
        &self,
        name: &str,
        mut change: impl FnMut(&mut Metadata) -> Result<()>,
    ) -> Result<ImageInfo> {
        check_name("image", name)?;
        let (id, _) = directory::find(self, name).await?;
        let header = Header::update(self, &id, |header| {
            header.must_stay()?;
            change(&mut header.fields.metadata)
        });
        Ok(header.await?.info(&id))
    }

    /// What an image is, by its id. The directory says what it is called: a renaming that was cut
    /// short is finished here.
    pub async fn image_of_id(&self, id: &str) -> Result<ImageInfo> {
        let mut header = Header::read(self, id).await?;
        if directory::lookup(self, &header.fields.name).await?.as_deref() != Some(id) {
            let entries = directory::list(self).await?;
            let Some((name, _)) = entries.into_iter().find(|(_, of)| of == id) else {
                let text = format!("image id {id} was removed");
                return Err(OpError::new(ErrorCode::NotFound, text));
            };
            let renamed = Header::update(self, id, |header| {
                header.fields.name = name.clone();
                Ok(())
            });
            header = renamed.await?;
        }
        Ok(header.info(id))
    }
}

impl super::Image {
    /// Like [`Pool::change_image_metadata`], and tells the other openings.
    pub async fn change_metadata(
        &self,
        change: &mut dyn FnMut(&mut Metadata) -> Result<()>,
    ) -> Result<()> {
        self.change(&mut |header| change(&mut header.fields.metadata)).await
    }

    /// One value of [`ImageInfo::metadata`].
    pub fn metadata(&self, key: &str) -> Option<String> {
        self.inner.state.borrow().header.fields.metadata.get(key).cloned()
    }
}
