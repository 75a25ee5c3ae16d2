//! Images by the rules of RBD, where those differ from Nacre's own.

mod create;
pub mod diff;
pub mod features;
pub mod locks;
pub mod settings;
pub mod trash;

pub use create::NewImage;

use crate::config::Config;
use crate::{Error, Result};
use nacre_client::image::{Disk, ImageInfo, Relative};
use nacre_client::{ErrorCode, Image, OpenOptions, Pool};
use nacre_net::client::process;
use std::time::Duration;

/// How long a write waits for an owner that is no librbd client, such as a short command.
const OWNER_WAIT: Duration = Duration::from_secs(5);
/// A client that has just closed an image may still be listed.
const READERS_WAIT: Duration = Duration::from_millis(500);

/// Receives the completed fraction of a long call.
pub type Progress<'a> = &'a dyn Fn(f64);

/// Opens an image without owning it, in the name of this program.
pub fn open_options() -> OpenOptions {
    let program = std::fs::read_to_string("/proc/self/comm").unwrap_or("librbd".into());
    let host = nacre_net::host::host_name();
    OpenOptions {
        wait: OWNER_WAIT,
        place: nacre_types::wording::place(program.trim(), &host, std::process::id()),
        process: process::current(),
        is_over: Some(process::is_over),
        ..OpenOptions::default()
    }
}

fn removal_options() -> OpenOptions {
    OpenOptions { wait: READERS_WAIT, ..open_options() }
}

pub async fn remove(
    config: &Config,
    pool: &Pool,
    name: &str,
    progress: Progress<'_>,
) -> Result<()> {
    let (config, info) = (settings::of_pool(config, pool).await?, pool.image_info(name).await?);
    if pool.group_of(&info).await?.is_some() {
        return Err(Error::new(
            libc::EMLINK,
            format!("image '{name}' is in a group: take it out first"),
        ));
    }
    let is_whole = !info.removing && !info.incomplete;
    pool.check_unlocked(&info).await?;
    let config = settings::with(config, settings::stored(&pool.image_labels(&info.id)).await?);
    if config.flag("rbd_move_to_trash_on_remove") && info.snapshots.is_empty() && is_whole {
        let delay = config.number("rbd_move_to_trash_on_remove_expire_seconds");
        return trash::move_in(pool, name, delay).await;
    }
    Ok(pool.remove_image(name, &removal_options(), progress).await?)
}

/// Renames an image, which may be open in librbd clients, or owned by a device of this host: Proxmox
/// unmaps that by its old name afterwards. Exports and shared devices reopen an image by its name,
/// and another host would keep its link of the old name, so they make this fail with `EBUSY`.
pub async fn rename(pool: &Pool, from: &str, to: &str) -> Result<()> {
    let image = pool.open_image(from, OpenOptions { read_only: true, ..open_options() }).await?;
    let (watchers, owner) = (image.watchers().await, image.sole_owner().await);
    image.close().await?;
    let local_device = format!("nacre node serve on {},", nacre_net::host::host_name());
    let device = owner?.filter(|it| it.place.starts_with(&local_device)).and_then(|it| it.who.run);
    let mut others = watchers?.into_iter().filter(|&(client, _)| Some(client) != device);
    if let Some((_, who)) =
        others.find(|(_, who)| who.contains("(nacre ") && !who.contains("(nacre on "))
    {
        return Err(Error::new(
            libc::EBUSY,
            format!("image '{from}' is open in {who}: close it first"),
        ));
    }
    if from == to {
        return Err(libc::EEXIST.into());
    }
    Ok(pool.rename_image(from, to).await?)
}

pub async fn resize(
    disk: &Disk,
    size: u64,
    may_shrink: bool,
    progress: Progress<'_>,
    is_canceled: &dyn Fn() -> bool,
) -> Result<()> {
    if disk.view().grow(size).await? {
        return Ok(());
    } else if !may_shrink {
        return Err(Error::invalid("shrinking an image discards data, and was not allowed"));
    }
    disk.view().check_no_readers(READERS_WAIT).await?;
    Ok(disk.writing(async |image| image.resize_unless(size, progress, is_canceled).await).await?)
}

pub async fn rollback(disk: &Disk, snapshot: &str, progress: Progress<'_>) -> Result<()> {
    disk.view().reload().await?.snapshot(snapshot)?;
    disk.view().check_no_readers(READERS_WAIT).await?;
    let work = async |image: &Image| {
        image.rollback(snapshot).await?;
        // This frees what was rolled back, but would also flatten a clone.
        if image.info().parent.is_none() { image.settle(progress).await } else { Ok(()) }
    };
    Ok(disk.writing(work).await?)
}

pub fn check_writable(image: &Image) -> Result<()> {
    if image.read_only() { Err(libc::EROFS.into()) } else { Ok(()) }
}

pub async fn flatten(image: &Image, progress: Progress<'_>) -> Result<()> {
    check_writable(image)?;
    if image.reload().await?.parent.is_none() {
        return Err(Error::invalid(format!("image '{}' has no parent", image.name())));
    }
    Ok(image.settle(progress).await?)
}

pub async fn protect(image: &Image, name: &str) -> Result<()> {
    check_writable(image)?;
    let info = image.reload().await?;
    if info.is_protected(info.snapshot(name)?) {
        return Err(Error::new(libc::EBUSY, format!("snapshot '{name}' is already protected")));
    }
    Ok(image.set_protected(name, true).await?)
}

/// `EBUSY` while the snapshot has clones. Programs rely on that to keep a template that is in use.
pub async fn unprotect(image: &Image, name: &str) -> Result<()> {
    check_writable(image)?;
    let info = image.reload().await?;
    let snapshot = info.snapshot(name)?;
    if !info.is_protected(snapshot) {
        return Err(Error::invalid(format!("snapshot '{name}' is already unprotected")));
    }
    if let [child, ..] = &image.pool().image_children(&info.id, Some(snapshot.id)).await?[..] {
        let text =
            format!("snapshot '{name}' has the clone '{}': flatten or remove it", child.name);
        return Err(Error::new(libc::EBUSY, text));
    }
    Ok(image.set_protected(name, false).await?)
}

/// Removes a snapshot. It can first flatten its clones and unprotect it.
pub async fn remove_snapshot(
    image: &Image,
    name: &str,
    unprotects: bool,
    flattens: bool,
    progress: Progress<'_>,
) -> Result<()> {
    check_writable(image)?;
    let info = image.reload().await?;
    let snapshot = info.snapshot(name)?;
    if flattens {
        let children = image.pool().image_children(&info.id, Some(snapshot.id)).await?;
        for (done, child) in children.iter().enumerate() {
            let report = |part: f64| progress((done as f64 + part) / children.len() as f64);
            let child = child.pool.open_image_by_id(&child.id, open_options()).await?;
            child.settle(&report).await.and(child.close().await)?;
        }
    }
    if unprotects && info.is_protected(snapshot) {
        unprotect(image, name).await?;
    }
    Ok(image.remove_snapshot(name).await?)
}

/// How many bytes of a clone its parent covers.
pub async fn overlap(image: &Image) -> Result<u64> {
    let info = image.reload().await?;
    let Some(parent) = image.pool().image_parent(&info).await? else { return Ok(0) };
    let snapshots = parent.pool.stored_image(&parent.id).await?.snapshots;
    let snapshot = snapshots.iter().find(|one| one.id == parent.snapshot.0);
    Ok(snapshot.map_or(info.size, |snapshot| snapshot.size.min(info.size)))
}

/// A clone in another pool has its own copy, so its user need not be able to read the parent.
pub async fn visible_parent(pool: &Pool, image: &ImageInfo) -> Result<Option<Relative>> {
    match pool.image_parent(image).await {
        Err(error) if error.code == ErrorCode::NotPermitted => {
            crate::warn_once(&format!("the parent of '{}' is not shown: {error}", image.name));
            Ok(None)
        }
        parent => Ok(parent?),
    }
}
