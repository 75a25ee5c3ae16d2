//! Copies of an image in any pool, with or without its snapshots. They take time by data.

use super::header::Fields;
use super::layout::Piece;
use super::relocate::is_temporary;
use super::{CreateOptions, Image, ImageInfo, Metadata, OpenOptions, Snapshot, protection};
use crate::{ErrorCode, OpError, Pool, Result, concurrent};
use std::cell::Cell;

const COPY_WINDOW: usize = 8;

/// How to make a copy.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// Also copy the snapshots, up to the one that the source is opened at.
    pub deep: bool,
    /// See [`CreateOptions::order`]. The default is the source's.
    pub order: Option<u32>,
    pub metadata: Metadata,
    /// Who makes the copy.
    pub open: OpenOptions,
}

/// A target that passes through the states of a source, from the oldest to the newest.
pub(super) struct Replay<'a> {
    pub(super) source: &'a Image,
    pub(super) target: &'a Image,
    /// What the target holds now.
    pub(super) reached: Option<Snapshot>,
    pub(super) progress: &'a dyn Fn(f64),
}

impl Replay<'_> {
    /// Makes the target what `state` shows. Returns the bytes that were written.
    pub(super) async fn reach(&mut self, state: &Image) -> Result<u64> {
        state.refresh().await?;
        if self.target.size() != state.size() {
            Box::pin(self.target.resize(state.size())).await?;
        }
        let since = std::mem::replace(&mut self.reached, state.snapshot().cloned());
        Box::pin(self.target.copy_changes(state, since.as_ref(), self.progress)).await
    }

    pub(super) async fn reach_snapshot(&mut self, snapshot: &Snapshot) -> Result<u64> {
        let state = self.source.pool().open_snapshot(self.source.id(), snapshot).await?;
        let written = self.reach(&state).await;
        state.close().await.and(written)
    }

    /// Gives the target's snapshots the times and the protection of their originals.
    pub(super) async fn describe_snapshots(&self, source: &ImageInfo) -> Result<()> {
        let describe = &mut |header: &mut super::Header| {
            for (&id, record) in header.snaps.iter_mut().filter(|(_, record)| record.usable()) {
                let original = source.snapshot(&record.name)?;
                record.created_ms = original.created_ms;
                if source.is_protected(original) {
                    header.fields.metadata.insert(protection::key(id), String::new());
                }
            }
            Ok(())
        };
        self.target.change(describe).await
    }
}

impl Image {
    /// Creates the image `name` with the content and labels of this opening. Nobody can open it
    /// until it is whole. If the image is being written, the copy is of no single moment: open a
    /// snapshot instead. `progress` receives the completed fraction of each snapshot in turn.
    pub async fn copy_to(
        &self,
        pool: &Pool,
        name: &str,
        options: CopyOptions,
        progress: &dyn Fn(f64),
    ) -> Result<ImageInfo> {
        let info = self.reload().await?;
        let create = CreateOptions { size: info.size, order: options.order.unwrap_or(info.order) };
        let fields = Fields { metadata: options.metadata, ..Fields::default() };
        let target = Box::pin(pool.begin(name, create, fields, options.open)).await?;
        let fill = async {
            let mut replay = Replay { source: self, target: &target, reached: None, progress };
            let last = self.snapshot().map_or(u64::MAX, |snapshot| snapshot.id);
            let is_copied = |one: &&Snapshot| {
                options.deep && one.id <= last && !one.is_of_group() && !is_temporary(one)
            };
            for snapshot in info.snapshots.iter().filter(is_copied) {
                replay.reach_snapshot(snapshot).await?;
                target.create_snapshot(&snapshot.name).await?;
            }
            replay.reach(self).await?;
            replay.describe_snapshots(&info).await?;
            self.labels().copy_to(&target.labels()).await?;
            target.complete().await
        };
        let filled = Box::pin(fill).await;
        Box::pin(pool.finish_clone(target, name, filled)).await
    }

    /// Overwrites the start of this image with all of `source`.
    pub async fn copy_from(&self, source: &Image, progress: &dyn Fn(f64)) -> Result<()> {
        if source.id() == self.id() {
            let text = "an image cannot be copied onto itself";
            return Err(OpError::new(ErrorCode::InvalidArgument, text));
        }
        self.discard(0, source.size()).await?;
        self.copy_changes(source, None, progress).await?;
        source.labels().copy_to(&self.labels()).await
    }

    /// This image must hold what `source` held at `since`, or nothing. Returns the bytes written.
    pub(super) async fn copy_changes(
        &self,
        source: &Image,
        since: Option<&Snapshot>,
        progress: &dyn Fn(f64),
    ) -> Result<u64> {
        let written = &Cell::new(0);
        let copy = |piece: Piece| async move {
            let offset = piece.object * source.object_bytes() + piece.offset;
            let extents = match since {
                Some(_) => source.extents(offset, piece.length).await?,
                None => vec![super::ImageExtent { offset, length: piece.length, allocated: true }],
            };
            for super::ImageExtent { offset, length, allocated } in extents {
                if allocated {
                    self.write(offset, source.read(offset, length).await?).await?;
                    written.update(|bytes| bytes + length);
                } else {
                    self.discard(offset, length).await?;
                }
            }
            Ok::<(), OpError>(())
        };
        let mut changes = source.changed_from(since).await?;
        while let Some(ranges) = changes.next().await? {
            let layout = source.inner.layout;
            let pieces = ranges.iter().flat_map(|at| layout.pieces(at.start, at.end - at.start));
            concurrent::all(pieces, COPY_WINDOW, copy).await?;
            progress(changes.share());
        }
        Ok(written.get())
    }
}
