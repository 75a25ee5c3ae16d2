//! Clones in another pool or of another object size, and an image's parent and children.
//!
//! Such a clone cannot share its parent's objects. So the first one is a copy that starts a family,
//! and the following ones share its base. The clones' pool records that, so the parent's pool is
//! only read.

use super::address::Address;
use super::families::{self, Spread};
use super::header::{Header, Parent};
use super::{ImageInfo, Metadata, WINDOW, check_name, directory};
use crate::{ErrorCode, ObjectRequest, OpError, Pool, Result, concurrent, if_found};
use prost::Message as _;
use std::cell::Cell;
use std::collections::BTreeSet;

/// An omap from `IMAGE.SNAPSHOT.ORDER.ADDRESS` to the [`Spread`] of that snapshot's clones here.
const BASES: &str = "image_bases";
/// Metadata with the address of the parent of such a clone.
pub(super) const ORIGIN: &str = "origin";

/// The parent or a child of an image.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Relative {
    pub pool: Pool,
    pub id: String,
    pub name: String,
    /// It is in the trash, or was removed and is kept for its clones.
    pub is_trashed: bool,
    /// The ID and the name of the snapshot that the child was cloned from.
    pub snapshot: (u64, String),
}

impl Pool {
    /// Like [`Pool::clone_image_with`], for a parent in any pool. `order` defaults to the parent's.
    /// If pool, namespace or order differ, the first clone copies the snapshot's data.
    pub async fn clone_image_from(
        &self,
        (from, parent, snapshot): (&Pool, &str, &str),
        name: &str,
        order: Option<u32>,
        mut metadata: Metadata,
    ) -> Result<ImageInfo> {
        let info = from.image_info(parent).await?;
        let order = order.unwrap_or(info.order);
        if self.is_same_place(from) && order == info.order {
            return Box::pin(self.clone_image_with(parent, snapshot, name, metadata)).await;
        }
        check_name("image", name)?;
        super::Layout::new(order)?;
        super::check_level(self, "a clone in another pool, namespace or object size").await?;
        if let Some(found) = if_found(self.image_info(name).await)?.filter(|it| !it.incomplete) {
            directory::must_be_free(self, name, Some(&found.id)).await?;
        }
        let origin = Parent { image: info.id.clone(), snapshot: info.snapshot(snapshot)?.id };
        metadata.insert(ORIGIN.into(), Address::new(from, &info.id).to_string());
        let key = format!("{}.{:x}.{order}.{}", info.id, origin.snapshot, metadata[ORIGIN]);
        loop {
            let seen = self.spread(&key).await?;
            if seen.copying != name && families::is_copying(self, &seen).await? {
                self.cluster().sleep(families::POLL_PERIOD).await;
                continue;
            }
            if let Some(base) = &seen.base
                && let Some(full) = if_found(families::take_place(self, base).await)?
                && (full.is_none() || !families::has_space(self, (from, &origin)).await?)
            {
                let shared = Box::pin(self.share(base, (from, &origin), name, metadata.clone()));
                if let Some(clone) = if_found(shared.await)? {
                    return Ok(clone);
                }
            }
            let (copying, copying_since_ms) = (name.into(), self.cluster().wall_ms());
            let claim = Spread { copying, copying_since_ms, ..seen.clone() };
            if !self.swap_spread(&key, &seen, &claim).await? {
                continue;
            }
            let places = families::places(from, &origin).await?;
            let publish = async |base: Option<Parent>| {
                self.swap_spread(&key, &claim, &Spread { base, ..Spread::default() })
                    .await
                    .map(drop)
            };
            let copy = self.copy_clone(
                (from, &origin),
                name,
                Some(order),
                places,
                metadata.clone(),
                publish,
            );
            let no_space = [ErrorCode::NoSpace, ErrorCode::QuotaExceeded];
            return match (Box::pin(copy).await, &seen.base) {
                (Err(error), Some(base)) if no_space.contains(&error.code) => {
                    let shared = Box::pin(self.share(base, (from, &origin), name, metadata));
                    if_found(shared.await)?.ok_or(error)
                }
                (made, _) => made,
            };
        }
    }

    async fn spread(&self, key: &str) -> Result<Spread> {
        let found = if_found(self.object(BASES).omap_get([key]).await)?.unwrap_or_default().pop();
        Ok(found.and_then(|(_, value)| Spread::decode(value).ok()).unwrap_or_default())
    }

    async fn swap_spread(&self, key: &str, old: &Spread, new: &Spread) -> Result<bool> {
        let is_swapped = Cell::new(false);
        directory::change_in(self, BASES, &[key.into()], async |mut found| {
            let stored = found[0].take().and_then(|value| Spread::decode(value).ok());
            is_swapped.set(stored.unwrap_or_default() == *old);
            Ok(is_swapped
                .get()
                .then(|| ObjectRequest::new().omap_set([(key, new.encode_to_vec())])))
        })
        .await?;
        Ok(is_swapped.get())
    }

    /// What an image of this pool was cloned from, unless it is flattened or nothing is left of that.
    pub async fn image_parent(&self, image: &ImageInfo) -> Result<Option<Relative>> {
        let Some(parent) = &image.parent else { return Ok(None) };
        let find = async {
            let pool = self.parent_pool(image).await?;
            let header = Header::read(&pool, &parent.image).await?;
            let record =
                header.snaps.get(&parent.snapshot).ok_or_else(families::snapshot_removed)?;
            pool.relative(&parent.image, &header, (parent.snapshot, record.name.clone())).await
        };
        if_found(find.await)
    }

    /// The pool in which to look for [`ImageInfo::parent`].
    pub async fn parent_pool(&self, image: &ImageInfo) -> Result<Pool> {
        match image.metadata.get(ORIGIN).and_then(|text| Address::parse(text)) {
            Some(address) => address.pool(self.cluster()).await,
            None => Ok(self.clone()),
        }
    }

    async fn relative(
        &self,
        id: &str,
        header: &Header,
        snapshot: (u64, String),
    ) -> Result<Relative> {
        let name = header.fields.name.clone();
        let is_trashed = directory::lookup(self, &name).await?.as_deref() != Some(id);
        Ok(Relative { pool: self.clone(), id: id.into(), name, is_trashed, snapshot })
    }

    /// The clones of one or all snapshots of an image, in all pools that this client may read.
    pub async fn image_children(&self, id: &str, snapshot: Option<u64>) -> Result<Vec<Relative>> {
        let parent = &Header::read(self, id).await?;
        if parent.snaps.is_empty() {
            return Ok(Vec::new());
        }
        self.cluster().latest_osdmap().await?;
        let mut pools = self.cluster().image_pools().await?;
        pools.retain(|pool| !pool.is_same_place(self));
        let mut children = Vec::new();
        for pool in pools.iter().chain([self]) {
            let mut has_copies = match pool.object(BASES).omap_page("", id, 1).await {
                Err(error) if error.code == ErrorCode::NotPermitted => continue,
                page => if_found(page)?.is_some_and(|(entries, _)| !entries.is_empty()),
            };
            let mut ids = BTreeSet::new();
            for record in parent.snaps.values().filter(|_| pool.is_same_place(self)) {
                ids.extend(record.clones.iter().cloned());
                has_copies |= record.spread.as_ref().is_some_and(|spread| spread.places > 0);
            }
            if has_copies {
                ids.extend(pool.image_names().await?.into_keys());
                ids.extend(pool.trash().await?.into_iter().map(|image| image.id));
            }
            let look = async |child: String| {
                let header = if_found(Header::read(pool, &child).await)?;
                let Some(header) = header.filter(|one| !one.fields.removing) else {
                    return Ok(None);
                };
                let link = header.info(&child).parent.filter(|link| link.image == id);
                let link = link.filter(|link| snapshot.is_none_or(|one| one == link.snapshot));
                match link.and_then(|link| parent.snaps.get_key_value(&link.snapshot)) {
                    Some((&number, record)) => pool
                        .relative(&child, &header, (number, record.name.clone()))
                        .await
                        .map(Some),
                    None => Ok::<_, OpError>(None),
                }
            };
            children.extend(concurrent::all(ids, WINDOW, look).await?.into_iter().flatten());
        }
        children.sort_by_key(|child| (child.pool.path(), child.name.clone()));
        Ok(children)
    }
}
