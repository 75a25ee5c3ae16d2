//! Making, listing, renaming, resizing and removing images.
//!
//! The order of steps is such that one that is cut short leaves nothing in the way: a header is
//! made before its name and removed before its name, so that what is left over is either an unnamed
//! header of a few hundred bytes or a name that leads nowhere, which `directory` repairs. An image
//! whose removal has begun says so and can be removed again.

use super::data::Data;
use super::header::{Fields, Header};
use super::layout::{Layout, ORDER_DEFAULT, header_name};
use super::protection::is_hidden;
use super::{
    IMAGE_BYTES_MAX, Image, ImageInfo, ImageOwner, Metadata, Ownership, check_name, clones,
    directory, owner, printable,
};
use crate::{ErrorCode, Object, OpError, OpenOptions, Pool, Result};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long those who have an image open get to say so before it is removed.
const WHO_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PERIOD: Duration = Duration::from_millis(200);

/// How to make an image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CreateOptions {
    pub size: u64,
    /// Objects have 2 to the power of this bytes.
    pub order: u32,
}

impl CreateOptions {
    pub fn new(size: u64) -> CreateOptions {
        CreateOptions { size, order: ORDER_DEFAULT }
    }
}

fn check_size(size: u64) -> Result<()> {
    if size <= IMAGE_BYTES_MAX {
        return Ok(());
    }
    let text = format!("an image has at most {IMAGE_BYTES_MAX} bytes, not {size}");
    Err(OpError::new(ErrorCode::TooLarge, text))
}

impl Pool {
    /// Makes an image: `AlreadyExists` if there is one of that name.
    pub async fn create_image(&self, name: &str, options: CreateOptions) -> Result<ImageInfo> {
        self.create_image_with(name, options, Metadata::new()).await
    }

    /// The same, with what a program wants to find again with the image.
    pub async fn create_image_with(
        &self,
        name: &str,
        options: CreateOptions,
        metadata: Metadata,
    ) -> Result<ImageInfo> {
        self.make_image(name, options, Fields { metadata, ..Fields::default() }).await
    }

    /// Makes an image that nobody else can open until [`Image::complete`], and opens it. What
    /// another such beginning left under that name goes first, unless somebody is still at it.
    pub async fn begin_image(
        &self,
        name: &str,
        options: CreateOptions,
        open: OpenOptions,
    ) -> Result<Image> {
        self.begin(name, options, Fields::default(), open).await
    }

    pub(super) async fn begin(
        &self,
        name: &str,
        options: CreateOptions,
        fields: Fields,
        mut open: OpenOptions,
    ) -> Result<Image> {
        open.owner = Some(Ownership::Alone);
        let fields = Fields { incomplete: true, ..fields };
        let made = match self.make_image(name, options, fields.clone()).await {
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                let found = self.image_info(name).await?;
                if !found.incomplete {
                    return Err(error);
                }
                self.abandon_image(name, &found.id, &open).await?;
                self.make_image(name, options, fields).await?
            }
            result => result?,
        };
        self.open_found(name, made.id, open).await
    }

    async fn make_image(
        &self,
        name: &str,
        options: CreateOptions,
        fields: Fields,
    ) -> Result<ImageInfo> {
        check_name("image", name)?;
        check_size(options.size)?;
        Layout::new(options.order)?;
        Box::pin(super::migrate::restore_names(self)).await?;
        let id = format!(
            "{:016x}",
            self.cluster().random() ^ self.cluster().client_id().number.rotate_left(32)
        );
        let header = Header::new(Fields {
            name: name.into(),
            size: options.size,
            order: options.order,
            created_ms: self.cluster().wall_ms(),
            ..fields
        });
        header.create(self, &id).await?;
        if let Err(error) = directory::insert(self, name, &id).await {
            // Best effort: a header without a name is in nobody's way.
            let _ = self.object(header_name(&id)).remove().await;
            return Err(error);
        }
        Ok(header.info(&id))
    }

    /// Names of all images, sorted.
    pub async fn images(&self) -> Result<Vec<String>> {
        Ok(directory::list(self).await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Names of all images, by id.
    pub async fn image_names(&self) -> Result<BTreeMap<String, String>> {
        Ok(directory::list(self).await?.into_iter().map(|(name, id)| (id, name)).collect())
    }

    /// What an image is, without opening it.
    pub async fn image_info(&self, name: &str) -> Result<ImageInfo> {
        check_name("image", name)?;
        let (id, header) = directory::find(self, name).await?;
        Ok(header.info(&id))
    }

    pub async fn rename_image(&self, from: &str, to: &str) -> Result<()> {
        check_name("image", from)?;
        check_name("image", to)?;
        let (id, header) = directory::find(self, from).await?;
        header.must_be_unsealed()?;
        self.rename_found(&id, from, to, Header::must_be_unsealed).await
    }

    /// Takes the new name back if the header fails `check` by then.
    pub(super) async fn rename_found(
        &self,
        id: &str,
        from: &str,
        to: &str,
        check: fn(&Header) -> Result<()>,
    ) -> Result<()> {
        directory::rename(self, from, to, id).await?;
        let update = |header: &mut Header| check(header).map(|()| header.fields.name = to.into());
        let renamed = Header::update(self, id, update).await;
        if renamed.as_ref().is_err_and(|error| error.code == ErrorCode::ReadOnly) {
            directory::rename(self, to, from, id).await?;
        }
        renamed.map(drop)
    }

    /// Like [`Pool::rename_image`], but `Busy` if a client still has the image open after `wait`.
    /// Devices and exports are known by the name that their image had when it was opened.
    pub async fn rename_closed_image(&self, from: &str, to: &str, wait: Duration) -> Result<()> {
        check_name("image", from)?;
        check_name("image", to)?;
        let (id, _) = directory::find(self, from).await?;
        nobody_has_it_open(&self.object(header_name(&id)), from, wait).await?;
        self.rename_image(from, to).await
    }

    /// Who has an image open for writing.
    pub async fn image_owners(&self, name: &str) -> Result<Vec<ImageOwner>> {
        check_name("image", name)?;
        let (id, _) = directory::find(self, name).await?;
        owner::owners(&self.object(header_name(&id))).await
    }

    /// Removes an image and all its data, and tells `progress` which share of it is gone.
    /// `NotEmpty` while it has snapshots, `Busy` while somebody has it open; `options` say how long
    /// to wait for them to go. What clones of it still need stays until they are gone or settled.
    pub async fn remove_image(
        &self,
        name: &str,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        self.remove_found(name, None, options, progress).await
    }

    /// Removes an image that [`Pool::begin_image`] began, unless it has been completed since.
    pub async fn abandon_image(&self, name: &str, id: &str, options: &OpenOptions) -> Result<()> {
        self.remove_found(name, Some(id), options, &|_| ()).await
    }

    async fn remove_found(
        &self,
        name: &str,
        incomplete: Option<&str>,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        check_name("image", name)?;
        let (id, header) = directory::find(self, name).await?;
        let may_go = |header: &Header| match incomplete {
            Some(meant) if id != meant || !header.fields.incomplete => {
                let text = format!("image '{name}' is already complete, or was replaced");
                Err(OpError::new(ErrorCode::AlreadyExists, text))
            }
            _ if header.fields.incomplete => Ok(()),
            _ => match header.snapshots().len() {
                0 => Ok(()),
                count => {
                    let text = format!("image '{name}' has {count} snapshots: remove them first");
                    Err(OpError::new(ErrorCode::NotEmpty, text))
                }
            },
        };
        header.check_removable(self, &id).await?;
        may_go(&header)?;
        self.remove_all_but_name(&id, name, &may_go, options, progress).await?;
        directory::remove(self, name, &id).await
    }

    /// Removes data and header of an image that `may_go`, which is asked again when nobody has it
    /// open any more.
    pub(super) async fn remove_all_but_name(
        &self,
        id: &str,
        name: &str,
        may_go: &dyn Fn(&Header) -> Result<()>,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        let object = self.object(header_name(id));
        let lease = owner::acquire(&object, name, Ownership::Alone, options).await?;
        // A remover that stalls and loses the image must not condemn it when it wakes.
        let leased = self.under_lease(&lease);
        let marked = async {
            Box::pin(super::relocate::before_removal(&leased, id)).await?;
            // Those who only read are no owners, but would lose what they read.
            nobody_has_it_open(&object, name, options.wait).await?;
            Header::update(&leased, id, |header| {
                may_go(header)?;
                header.fields.removing = true;
                for record in header.snaps.values_mut() {
                    record.removed |= header.fields.incomplete || is_hidden(&record.name);
                }
                super::succession::forget_writers(header);
                Ok(())
            })
            .await
        };
        let header = match marked.await {
            Ok(header) => header,
            Err(error) => {
                lease.unlock().await?;
                return Err(error);
            }
        };
        let fields = &header.fields;
        let reach = fields.size.max(fields.cloned_bytes).max(fields.unsettled_bytes);
        let objects = header.layout()?.objects(reach);
        let data = Data::of(&leased, id, &header)?;
        data.remove_own(0..objects, progress, &|| false).await?;
        clones::forget_rollbacks(self, fields).await?;
        let kept = Header::update(&leased, id, |header| {
            header.fields.rollbacks.clear();
            header.drop_pending(|_, _| true);
            header.fields.removed = true;
            Ok(())
        });
        kept.await?;
        // Before the header goes: a lease that is renewed would make it anew.
        lease.unlock().await?;
        if clones::finish_removals(self, id).await?.snaps.is_empty() {
            clones::remove_header(self, id).await?;
        }
        Ok(())
    }
}

/// Asks all who have the image open who they are. `Busy` if there is anybody after `wait`.
pub(super) async fn nobody_has_it_open(object: &Object, name: &str, wait: Duration) -> Result<()> {
    check_closed(object, name, wait, None).await
}

/// Like [`nobody_has_it_open`], but the client instance `except` may have it open.
pub(super) async fn check_closed(
    object: &Object,
    name: &str,
    wait: Duration,
    except: Option<u64>,
) -> Result<()> {
    let cluster = object.pool().cluster();
    let until = cluster.now() + wait;
    loop {
        let mut reply = object.notify("who", WHO_TIMEOUT).await?;
        reply.acks.retain(|ack| Some(ack.client) != except);
        let told = reply.acks.iter().map(|ack| printable(&String::from_utf8_lossy(&ack.reply)));
        let silent = reply
            .missed
            .iter()
            .map(|client| format!("client instance {client:x} (not responding)"));
        let who: Vec<String> = told.chain(silent).collect();
        if who.is_empty() {
            return Ok(());
        }
        if cluster.now() >= until {
            let text = format!(
                "image '{name}' is open: {}. Close or unmap it first; a dead client expires after {} s",
                who.join(", "),
                owner::OWNER_LEASE.as_secs()
            );
            return Err(OpError::new(ErrorCode::Busy, text));
        }
        cluster.sleep(RETRY_PERIOD).await;
    }
}

impl Image {
    /// Changes the size. What is cut off is gone, except from snapshots; what is added reads as
    /// zeroes.
    pub async fn resize(&self, size: u64) -> Result<()> {
        self.resize_with_progress(size, &|_| ()).await
    }

    /// Like [`Image::resize`], but returns false instead of shrinking. It needs no ownership.
    pub async fn grow(&self, size: u64) -> Result<bool> {
        check_size(size)?;
        let mut grows = false;
        self.change(&mut |header| {
            grows = size >= header.fields.size;
            header.fields.size = header.fields.size.max(size);
            Ok(())
        })
        .await?;
        Ok(grows)
    }

    /// Like [`Image::resize`]. While the image shrinks, `progress` receives the completed fraction.
    pub async fn resize_with_progress(&self, size: u64, progress: &dyn Fn(f64)) -> Result<()> {
        self.resize_unless(size, progress, &|| false).await
    }

    /// Like [`Image::resize_with_progress`], but a shrink ends with `Canceled` once `is_canceled`,
    /// which must stay true. The image keeps its size, and any data beyond `size` may be zeroed.
    pub async fn resize_unless(
        &self,
        size: u64,
        progress: &dyn Fn(f64),
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        self.check_writable()?;
        check_size(size)?;
        self.ready().await?;
        {
            let _alone = self.inner.writes.close().await;
            let before = self.size();
            if size < before {
                // Data first: an image that was cut short only in its header would show old data
                // when it grows.
                let layout = self.inner.layout;
                let cloned = self.inner.state.borrow().header.fields.cloned_bytes;
                // What was cloned must be cut object by object, the rest only at the edge.
                let whole = layout.objects(size.max(cloned)).min(layout.objects(before));
                let edge = (whole * layout.object_bytes()).min(before);
                let fraction = |bytes: u64| bytes as f64 / (before - size) as f64;
                let cleared = |bytes| progress(fraction(bytes));
                self.clear_with_progress(size, edge - size, cleared, is_canceled).await?;
                let removed =
                    |part| progress(fraction(edge - size) + part * fraction(before - edge));
                let rest = || whole..layout.objects(before);
                self.retrying(async || self.data().remove_own(rest(), &removed, is_canceled).await)
                    .await?;
                if is_canceled() {
                    return Err(OpError::new(ErrorCode::Canceled, "the shrink was canceled"));
                }
            }
            let header = Header::update(&self.inner.pool, &self.inner.id, |header| {
                header.fields.size = size;
                Ok(())
            });
            self.set_header(header.await?)?;
        }
        self.tell_others().await
    }

    /// Ends what [`Pool::begin_image`] began: from here on the image is one like any other.
    pub async fn complete(&self) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let _alone = self.inner.writes.close().await;
        let header = Header::update(&self.inner.pool, &self.inner.id, |header| {
            header.fields.incomplete = false;
            Ok(())
        });
        self.set_header(header.await?)
    }
}
