//! The trash: images that nobody can open any more, and that can be had back for a while.
//!
//! The directory's entry goes from `name.NAME` to `trash.ID` in one step, and back likewise; the
//! data stays where it is. An entry whose removal has begun says so, and can only be removed
//! further: nobody gets half an image back.

use super::header::Header;
use super::layout::header_name;
use super::manage::check_closed;
use super::{ImageInfo, Ownership, check_name, directory, owner};
use crate::{
    ErrorCode, Lease, LockRequest, ObjectRequest, OpError, OpenOptions, Pool, Result, if_found,
};
use bytes::Bytes;
use prost::Message;
use std::time::Duration;

const PREFIX: &str = "trash.";
/// Metadata of an image that may be purged before its time. The value identifies the trash entry,
/// so a mark that outlives a restore says nothing about the next entry.
const EARLY_PURGE: &str = "trash.early";
const PURGE_LOCK: &str = "purge";

#[derive(Clone, PartialEq, Eq, Message)]
struct Entry {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    size: u64,
    #[prost(uint64, tag = "3")]
    since_ms: u64,
    #[prost(uint64, tag = "4")]
    until_ms: u64,
    #[prost(bool, tag = "5")]
    removing: bool,
}

/// An image in the trash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrashedImage {
    pub id: String,
    /// What it was called.
    pub name: String,
    pub size: u64,
    /// Milliseconds of wall time, like the next.
    pub since_ms: u64,
    /// From then on anybody may remove it for good.
    pub until_ms: u64,
    /// Its removal has begun.
    pub removing: bool,
}

fn times(image: &TrashedImage) -> String {
    format!("{}-{}", image.since_ms, image.until_ms)
}

pub(super) fn key(id: &str) -> String {
    format!("{PREFIX}{id}")
}

fn decode(id: &str, entry: &[u8]) -> Result<TrashedImage> {
    let Entry { name, size, since_ms, until_ms, removing } =
        Entry::decode(entry).map_err(|error| {
            let text = format!("the trash's entry of image id {id} is damaged: {error}");
            OpError::new(ErrorCode::Io, text)
        })?;
    Ok(TrashedImage { id: id.into(), name, size, since_ms, until_ms, removing })
}

fn entered(image: &TrashedImage) -> ObjectRequest {
    let TrashedImage { id, name, size, since_ms, until_ms, removing } = image.clone();
    let entry = Entry { name, size, since_ms, until_ms, removing };
    ObjectRequest::new().omap_set([(key(&id), Bytes::from(entry.encode_to_vec()))])
}

fn absent(pool: &Pool, id: &str) -> OpError {
    let text = format!("there is no image of id {id} in the trash of pool '{}'", pool.path());
    OpError::new(ErrorCode::NotFound, text)
}

fn must_be_purgeable(header: &Header) -> Result<()> {
    let protected = header.protected().next().filter(|_| !header.fields.incomplete);
    let Some(snapshot) = protected else { return Ok(()) };
    let text = format!(
        "snapshot {}@{snapshot} is protected: restore the image, and unprotect it first",
        header.fields.name
    );
    Err(OpError::new(ErrorCode::Busy, text))
}

impl Pool {
    /// Puts an image into the trash for at least so long: its name is free at once, its snapshots
    /// and clones stay. `Busy` while somebody has it open; `options` say how long to wait for them.
    pub async fn trash_image(
        &self,
        name: &str,
        keep: Duration,
        options: &OpenOptions,
    ) -> Result<TrashedImage> {
        self.enter_trash(name, keep, options, None).await
    }

    /// Like [`Pool::trash_image`], but this client may have the image open, unless it owns it.
    pub async fn trash_open_image(
        &self,
        name: &str,
        keep: Duration,
        options: &OpenOptions,
    ) -> Result<TrashedImage> {
        self.enter_trash(name, keep, options, self.cluster().run_name().run).await
    }

    async fn enter_trash(
        &self,
        name: &str,
        keep: Duration,
        options: &OpenOptions,
        except: Option<u64>,
    ) -> Result<TrashedImage> {
        check_name("image", name)?;
        let (id, header) = directory::find(self, name).await?;
        header.must_stay()?;
        header.check_removable(self, &id).await?;
        let object = self.object(header_name(&id));
        let lease = owner::acquire(&object, name, Ownership::Alone, options).await?;
        let leased = self.under_lease(&lease);
        let moved = async {
            Box::pin(super::relocate::before_removal(&leased, &id)).await?;
            check_closed(&object, name, options.wait, except).await?;
            let since_ms = self.cluster().wall_ms();
            let image = TrashedImage {
                id: id.clone(),
                name: name.into(),
                size: header.fields.size,
                since_ms,
                until_ms: since_ms.saturating_add(keep.as_millis() as u64),
                removing: false,
            };
            let keys = [directory::key(name), key(&id)];
            directory::change(&leased, &keys, async |found| {
                let is_named = found[0].as_deref().is_some_and(|now| now == id.as_bytes());
                match (is_named, &found[1]) {
                    (true, _) => Ok(Some(entered(&image).omap_remove([directory::key(name)]))),
                    // Done by an attempt whose answer was lost.
                    (false, Some(_)) => Ok(None),
                    (false, None) => {
                        let text = format!("image '{name}' was renamed or removed meanwhile");
                        Err(OpError::new(ErrorCode::NotFound, text))
                    }
                }
            })
            .await?;
            Ok(image)
        };
        let moved = moved.await;
        lease.unlock().await?;
        moved
    }

    /// Allows purging an image before `until_ms` when space is short. Without this mark the image
    /// is guaranteed to stay.
    pub async fn allow_early_purge(&self, image: &TrashedImage) -> Result<()> {
        let header = Header::update(self, &image.id, |header| {
            header.fields.metadata.insert(EARLY_PURGE.into(), times(image));
            Ok(())
        });
        header.await.map(drop)
    }

    /// Whether [`Pool::allow_early_purge`] was called for this entry.
    pub async fn allows_early_purge(&self, image: &TrashedImage) -> Result<bool> {
        let header = Header::read(self, &image.id).await?;
        Ok(header.fields.metadata.get(EARLY_PURGE) == Some(&times(image)))
    }

    /// An advisory lease for processes that purge this trash; `None` while another one has it.
    pub async fn lease_trash(&self, duration: Duration) -> Result<Option<Lease>> {
        let object = self.object(directory::DIRECTORY);
        for holder in object.lock_holders(PURGE_LOCK).await?.iter().filter(|one| one.expired) {
            match object.break_lock(PURGE_LOCK, holder).await {
                Err(error) if error.code != ErrorCode::NotFound => return Err(error),
                _ => {}
            }
        }
        let cookie = format!("{:016x}", self.cluster().random());
        let request = LockRequest::exclusive(PURGE_LOCK, &cookie);
        match object.lease(LockRequest { duration: Some(duration), ..request }).await {
            Err(error) if error.code == ErrorCode::Busy => Ok(None),
            lease => lease.map(Some),
        }
    }

    /// What lies in the trash, the oldest first.
    pub async fn trash(&self) -> Result<Vec<TrashedImage>> {
        let entries = directory::entries(self, PREFIX).await?;
        let images = entries.iter().map(|(id, entry)| decode(id, entry));
        let mut images = images.collect::<Result<Vec<_>>>()?;
        images.sort_by_key(|image| image.since_ms);
        Ok(images)
    }

    /// Gives an image back, under its old name or another one: `AlreadyExists` if that is taken.
    pub async fn restore_image(&self, id: &str, name: Option<&str>) -> Result<ImageInfo> {
        let entries = directory::entries(self, &key(id)).await?;
        let entry = entries.iter().find(|(rest, _)| rest.is_empty());
        let image = decode(id, &entry.ok_or_else(|| absent(self, id))?.1)?;
        let name = name.unwrap_or(&image.name);
        check_name("image", name)?;
        let keys = [key(id), directory::key(name)];
        directory::change(self, &keys, async |found| {
            let other = found[1].as_deref().map(directory::text);
            let entry = match &found[0] {
                Some(entry) => decode(id, entry)?,
                // Done by an attempt whose answer was lost.
                None if other.as_deref() == Some(id) => return Ok(None),
                None => return Err(absent(self, id)),
            };
            // An older client marks the entry before a protected snapshot stops its purge.
            let is_purgeable = |header: Header| must_be_purgeable(&header).is_ok();
            if entry.removing && if_found(Header::read(self, id).await)?.is_none_or(is_purgeable) {
                let text =
                    format!("image '{}' is partly removed and cannot be restored", entry.name);
                return Err(OpError::new(ErrorCode::Busy, text));
            }
            directory::must_be_free(self, name, other.as_deref()).await?;
            Ok(Some(directory::set(name, id).omap_remove([key(id)])))
        })
        .await?;
        let header = Header::update(self, id, |header| {
            header.fields.name = name.into();
            header.fields.metadata.remove(EARLY_PURGE);
            Ok(())
        });
        Ok(header.await?.info(id))
    }

    /// Removes an image in the trash for good, with its snapshots. What clones need stays until
    /// they are gone or settled. `Busy` if a snapshot is protected, or a part of a group's.
    pub async fn remove_trashed(
        &self,
        id: &str,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        self.remove_entry(id, None, options, progress).await
    }

    /// Like [`Pool::remove_trashed`], but `NotFound` if the image was restored and moved to the
    /// trash again since `image` was listed: it may have to be kept for longer now.
    pub async fn purge_trashed(
        &self,
        image: &TrashedImage,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        self.remove_entry(&image.id, Some(image), options, progress).await
    }

    async fn remove_entry(
        &self,
        id: &str,
        listed: Option<&TrashedImage>,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        let keys = [key(id)];
        let marked = directory::change(self, &keys, async |found| {
            let entry = found[0].as_deref().ok_or_else(|| absent(self, id))?;
            let entry = decode(id, entry)?;
            if listed.is_some_and(|listed| times(listed) != times(&entry)) {
                return Err(absent(self, id));
            }
            if let Some(header) = if_found(Header::read(self, id).await)? {
                must_be_purgeable(&header)?;
                let info = header.info(id);
                if info.snapshots.iter().any(|one| one.is_of_group())
                    && self.group_of(&info).await?.is_some()
                {
                    let text = format!(
                        "image '{}' has parts of its group's snapshots: restore it, and take it out of the group first",
                        info.name
                    );
                    return Err(OpError::new(ErrorCode::Busy, text));
                }
            }
            Ok((!entry.removing).then(|| entered(&TrashedImage { removing: true, ..entry })))
        });
        marked.await?;
        let header = Header::update(self, id, |header| {
            must_be_purgeable(header)?;
            for record in header.snaps.values_mut() {
                record.removed = true;
            }
            header.drop_unneeded();
            Ok(())
        });
        match header.await {
            // It was cut short just before the end.
            Err(error) if error.code == ErrorCode::NotFound => {}
            Err(error) => return Err(error),
            Ok(header) => {
                let name = header.fields.name.clone();
                let may_go = |_: &Header| Ok(());
                self.remove_all_but_name(id, &name, &may_go, options, progress).await?;
            }
        }
        let forgotten = directory::change(self, &keys, async |found| {
            Ok(found[0].is_some().then(|| ObjectRequest::new().omap_remove([key(id)])))
        });
        forgotten.await
    }
}
