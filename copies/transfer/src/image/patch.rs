//! `import-diff`: changes an image as a whole, or not at all.
//!
//! A failure rolls the image back. If the process is killed, the next client to open it does so.

use super::receive::{apply, create};
use super::{NamedImage as _, at_snapshot, following, pieces};
use crate::formats::{Records, Step, is_zero};
use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::LocalBoxFuture;
use nacre_client::{Cluster, ErrorCode, Image, OpError, if_found};
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_write;
use std::path::Path;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const READERS_WAIT: Duration = Duration::from_secs(2);

/// Applies a diff to an image that the caller owns, whatever it contains, as Ceph does.
pub fn import_diff<'a>(file: &'a Path, image: &'a Image) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut records = Records::of_diff(file)?;
        let step = records.next_step().await?;
        check_snapshots(image, &step).await?;
        apply_or_undo(image, &step, &mut records).await
    })
}

/// Applies a diff only to the state that it starts from. A first diff creates an absent image.
pub(super) async fn import_checked(cluster: &Cluster, file: &Path, spec: &ImageSpec) -> Result<()> {
    let pool = spec.pool(cluster).await?;
    let mut records = Records::of_diff(file)?;
    let step = &records.next_step().await?;
    let found = if_found(pool.image_info(&spec.image).await)?;
    if step.from.is_none() && found.is_none_or(|info| info.incomplete) {
        let never = Box::pin(std::future::pending());
        let fill = async |image: &Image| apply(image, step, &mut records, never).await;
        let created = create(&pool, &spec.image, step.size, None, Default::default(), fill);
        return Box::pin(created).await.map(drop);
    }
    let patch = async |image: &Image| {
        let work = async {
            image.check_no_readers(READERS_WAIT).await?;
            check_snapshots(image, step).await?;
            check_content(image, step, spec).await?;
            apply_or_undo(image, step, &mut records).await
        };
        following(image, Box::pin(work)).await
    };
    spec.with(cluster, to_write("image import-diff"), patch).await
}

async fn check_snapshots(image: &Image, step: &Step) -> Result<()> {
    let info = image.reload().await?;
    let name = format!("{}/{}", image.pool().path(), info.name);
    if let Some(from) = step.from.as_ref().filter(|from| info.snapshot(from).is_err()) {
        bail!("{name} lacks the diff's start snapshot {from:?}: import the earlier diffs first");
    }
    if let Some(to) = step.to.as_ref().filter(|to| info.snapshot(to).is_ok()) {
        let text = format!("{name} already has the diff's end snapshot {to:?}");
        bail!(OpError::new(ErrorCode::AlreadyExists, text));
    }
    Ok(())
}

/// A diff on top of other content gives a disk that never existed.
async fn check_content(image: &Image, step: &Step, spec: &ImageSpec) -> Result<()> {
    match &step.from {
        Some(from) => ensure!(
            equals_snapshot(image, from).await?,
            "{spec} has changed since the diff's start snapshot: to discard those changes, run \
             `nacre image snap rollback {spec}@{from}`"
        ),
        None => ensure!(
            equals(image, None).await?,
            "{spec} contains data, but the diff starts at an empty image: name a new image"
        ),
    }
    Ok(())
}

async fn equals_snapshot(image: &Image, name: &str) -> Result<bool> {
    let compare =
        async |old: &Image| Ok(old.size() == image.size() && equals(image, Some(old)).await?);
    at_snapshot(image, image.info().snapshot(name)?, compare).await
}

/// Compares with a snapshot, or with zeroes. After a rollback, changed ranges can be equal.
async fn equals(image: &Image, old: Option<&Image>) -> Result<bool> {
    let since = old.and_then(Image::snapshot).map(|snapshot| snapshot.name.as_str());
    let mut changes = image.changed(since).await?;
    while let Some(ranges) = changes.next().await? {
        for (offset, length) in pieces(ranges) {
            let data = image.read(offset, length).await?;
            let is_equal = match old {
                Some(old) => old.read(offset, length).await? == data,
                None => is_zero(&data),
            };
            if !is_equal {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

async fn apply_or_undo(image: &Image, step: &Step, records: &mut Records) -> Result<()> {
    let (first, second) = (signals(1)?, signals(2)?);
    let advice = "what was applied is undone when the image is next opened";
    let work = async {
        let applied = async {
            image.begin_change().await?;
            apply(image, step, records, first).await?;
            anyhow::Ok(image.commit_change().await?)
        };
        let Err(error) = applied.await else { return Ok(()) };
        if !image.undo_change().await.with_context(|| format!("{error:#}; {advice}"))? {
            return Err(error);
        }
        // This frees what was rolled back, but would also flatten a clone.
        if image.info().parent.is_none() {
            let _ = image.settle(&|_| ()).await;
        }
        Err(error.context("the image is unchanged"))
    };
    tokio::select! {
        result = Box::pin(work) => result,
        () = second => bail!("{advice}"),
    }
}

/// Completes once the process has been told `count` times to stop.
fn signals(count: usize) -> Result<LocalBoxFuture<'static, ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(Box::pin(async move {
        for _ in 0..count {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        }
    }))
}
