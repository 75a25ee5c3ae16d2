//! Writes an image as one of Ceph's streams. A stream that fails lacks its end, so no import takes
//! it for a whole one.

use super::{NamedImage as _, PIECES_AT_ONCE, at_snapshot, following, pieces};
use crate::files::Output;
use crate::formats::rbd::{self, Version};
use crate::formats::{Properties, Step, is_zero};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use nacre_ceph::images::features;
use nacre_client::image::{Segment, Snapshot};
use nacre_client::{Cluster, Image};
use nacre_console::output::progress;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_read;
use std::path::Path;
use tokio::sync::mpsc;

#[derive(Clone, Copy)]
pub enum Stream<'a> {
    /// The changes since a snapshot, or all data.
    Diff(Option<&'a str>),
    /// Export format 2.
    WithSnapshots,
}

pub fn export<'a>(
    cluster: &'a Cluster,
    spec: &'a ImageSpec,
    stream: Stream<'a>,
    file: &'a Path,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(spec.with(cluster, to_read("image export"), async move |image: &Image| {
        let mut output = Output::create(file, 0)?;
        let (queue, mut queued) = mpsc::channel::<Bytes>(PIECES_AT_ONCE);
        // A pipe can block for minutes, during which the client must reply to the cluster.
        let writer = tokio::task::spawn_blocking(move || {
            while let Some(bytes) = queued.blocking_recv() {
                output.write(&bytes)?;
            }
            anyhow::Ok(output)
        });
        // A mirrored copy is opened at a snapshot that the user has not named.
        let to = image.snapshot().filter(|_| spec.snapshot.is_some());
        let sent = following(image, Box::pin(Sender { queue, file }.run(image, stream, to))).await;
        let output = writer.await??;
        sent.and_then(|()| output.finish())
    }))
}

struct Sender<'a> {
    queue: mpsc::Sender<Bytes>,
    file: &'a Path,
}

impl Sender<'_> {
    async fn run(self, image: &Image, stream: Stream<'_>, to: Option<&Snapshot>) -> Result<()> {
        let Stream::Diff(from) = stream else { return self.image(image).await };
        let info = image.info();
        let from = from.map(|name| info.snapshot(name)).transpose()?;
        if let Some((from, to)) = from.zip(image.snapshot()) {
            ensure!(from.id <= to.id, "the start snapshot '{}' is the newer one", from.name);
        }
        self.diff(Version::One, image, from, to).await
    }

    async fn put(&self, bytes: impl Into<Bytes>) -> Result<()> {
        self.queue.send(bytes.into()).await.ok().context("the output is closed")
    }

    async fn image(&self, image: &Image) -> Result<()> {
        let (info, last) = (image.info(), image.snapshot().map_or(u64::MAX, |last| last.id));
        let mut snapshots = info.snapshots;
        let is_temporary = |name: &str| {
            let number = name.strip_prefix(".move.").filter(|number| number.len() == 16);
            number.is_some_and(|it| u64::from_str_radix(it, 16).is_ok())
        };
        snapshots.retain(|one| one.id <= last && !one.is_of_group() && !is_temporary(&one.name));
        let properties = Properties {
            order: Some(info.order),
            features: Some(features::of(&info.metadata)),
            labels: image.labels().all().await?,
        };
        self.put(rbd::begin_image(&properties, snapshots.len() as u64 + 1)).await?;
        let mut from = None;
        for to in &snapshots {
            let send = async |state: &Image| self.diff(Version::Two, state, from, Some(to)).await;
            at_snapshot(image, to, send).await?;
            from = Some(to);
        }
        self.diff(Version::Two, image, from, None).await
    }

    async fn diff(
        &self,
        version: Version,
        state: &Image,
        from: Option<&Snapshot>,
        to: Option<&Snapshot>,
    ) -> Result<()> {
        let mut changes = state.changed(from.map(|from| from.name.as_str())).await?;
        let info = state.info();
        if let Some(from) = from {
            ensure!(info.snapshot(&from.name)?.id == from.id, "a snapshot was replaced: try again");
        }
        let step = Step {
            from: from.map(|from| from.name.clone()),
            to: to.map(|to| to.name.clone()),
            is_protected: to.is_some_and(|to| info.is_protected(to)),
            size: changes.size(),
        };
        self.put(version.begin(&step)).await?;
        let bar = progress::bytes_to(self.file, step.size, "export");
        while let Some(ranges) = changes.next().await? {
            let reads = stream::iter(pieces(ranges)).map(|(offset, length)| async move {
                state.read_segments(offset, length).await.map(|segments| (offset, segments))
            });
            let mut reads = reads.buffered(PIECES_AT_ONCE);
            while let Some((mut offset, segments)) = reads.try_next().await? {
                for segment in segments {
                    offset += self.segment(version, offset, segment).await?;
                }
                bar.set_position(offset);
            }
        }
        self.put(version.end()).await
    }

    /// Returns the segment's length.
    async fn segment(&self, version: Version, offset: u64, segment: Segment) -> Result<u64> {
        let (length, data) = match segment {
            Segment::Data(data) => (data.len() as u64, data),
            Segment::Zero(length) => (length, Bytes::new()),
        };
        if is_zero(&data) {
            self.put(version.zero(offset, length)).await?;
        } else {
            self.put(version.write(offset, length)).await?;
            self.put(data).await?;
        }
        Ok(length)
    }
}
