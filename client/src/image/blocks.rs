//! What is stored and what is not: discarding, zeroing, and the map of allocated ranges.

use super::layout::Piece;
use super::{Image, ImageExtent, WINDOW};
use crate::{ErrorCode, Object, OpError, Result, concurrent};

/// Objects that one call of `extents` looks at: the caller asks on from where it ended.
const EXTENT_OBJECTS_MAX: usize = 2048;
/// Up to so many objects are asked without finding out first which of them exist.
pub(super) const PROBED_OBJECTS_MAX: u64 = 64;
/// Objects under way at once while discarding: most requests only find that nothing is there.
const DISCARD_WINDOW: usize = 64;

impl Image {
    /// Drops a range: it reads as zeroes and takes no space where whole objects go.
    pub async fn discard(&self, offset: u64, length: u64) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let _pass = self.begin_write().await?;
        self.check_range(offset, length)?;
        self.clear(offset, length).await
    }

    /// Makes a range read as zeroes. Costs nothing to speak of where nothing is stored.
    pub async fn write_zeroes(&self, offset: u64, length: u64) -> Result<()> {
        self.discard(offset, length).await
    }

    /// Clears a range, through the open gate.
    pub(super) async fn clear(&self, offset: u64, length: u64) -> Result<()> {
        self.clear_with_progress(offset, length, |_| (), &|| false).await
    }

    /// `progress` receives the bytes of the range for which requests have been started.
    pub(super) async fn clear_with_progress(
        &self,
        offset: u64,
        length: u64,
        progress: impl Fn(u64),
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        self.retrying(async || self.clear_pieces(offset, length, &progress, is_canceled).await)
            .await
    }

    async fn clear_pieces(
        &self,
        offset: u64,
        length: u64,
        progress: &dyn Fn(u64),
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let data = &self.data();
        let (size, bytes) = (self.size(), self.object_bytes());
        let clear = |piece: Piece| {
            // The image's last object is whole up to the image's end.
            let end = piece.object * bytes + piece.offset + piece.length;
            progress(end - offset);
            let to_end = piece.offset + piece.length == bytes || end == size;
            async move {
                match (piece.offset, to_end) {
                    (0, true) => data.clear_object(piece.object).await,
                    (offset, true) => data.object(piece.object).truncate(offset).await,
                    (offset, false) => data.object(piece.object).zero(offset, piece.length).await,
                }
            }
        };
        let pieces = self.inner.layout.pieces(offset, length).take_while(|_| !is_canceled());
        concurrent::all(pieces, DISCARD_WINDOW, clear).await.map(drop)
    }

    /// Which parts of a range are stored. Covers the range from `offset` on without gaps, but may
    /// end before `offset + length` where that spans very many objects.
    pub async fn extents(&self, offset: u64, length: u64) -> Result<Vec<ImageExtent>> {
        self.ready().await?;
        self.check_range(offset, length)?;
        let (bytes, mut end) = (self.object_bytes(), offset + length);
        let objects = offset / bytes..end.div_ceil(bytes);
        let mut numbers: Vec<u64> = match objects.end - objects.start {
            ..=PROBED_OBJECTS_MAX => objects.collect(),
            _ => Box::pin(self.candidates(objects, EXTENT_OBJECTS_MAX + 1)).await?,
        };
        if numbers.len() > EXTENT_OBJECTS_MAX {
            end = numbers.remove(EXTENT_OBJECTS_MAX) * bytes;
        }
        let pieces = numbers.into_iter().flat_map(|number| {
            let start = offset.max(number * bytes);
            self.inner.layout.pieces(start, end.min((number + 1) * bytes) - start)
        });
        let data = self.data();
        let map = |piece: Piece| {
            let object = data.object(piece.object);
            async move {
                match object.extents(piece.offset, piece.length).await {
                    Ok(extents) => Ok((piece, extents)),
                    Err(error) if error.code == ErrorCode::NotFound => Ok((piece, Vec::new())),
                    Err(error) => Err(error),
                }
            }
        };
        let parts = concurrent::all(pieces, WINDOW, map).await?;
        self.confirm_read().await?;
        let (mut all, mut at) = (Extents::default(), offset);
        for (piece, extents) in parts {
            let base = piece.object * self.object_bytes();
            let end = base + piece.offset + piece.length;
            for (offset, length) in extents {
                let start = base.saturating_add(offset).clamp(at, end);
                let stop = base.saturating_add(offset).saturating_add(length).clamp(start, end);
                all.push(at, start, false);
                all.push(start, stop, true);
                at = stop;
            }
        }
        all.push(at, end, false);
        Ok(all.extents)
    }
}

#[derive(Default)]
struct Extents {
    extents: Vec<ImageExtent>,
}

impl Extents {
    fn push(&mut self, start: u64, end: u64, allocated: bool) {
        match self.extents.last_mut() {
            _ if start >= end => {}
            Some(last) if last.allocated == allocated => last.length += end - start,
            _ => self.extents.push(ImageExtent { offset: start, length: end - start, allocated }),
        }
    }
}

/// Removes an object. Asks first: a removal that fails would still be recorded by the OSDs, a
/// question is not.
pub(super) async fn remove_if_there(object: &Object) -> Result<()> {
    let missing =
        |error: OpError| if error.code == ErrorCode::NotFound { Ok(()) } else { Err(error) };
    match object.stat().await {
        Ok(_) => object.remove().await.or_else(missing),
        Err(error) => missing(error),
    }
}
