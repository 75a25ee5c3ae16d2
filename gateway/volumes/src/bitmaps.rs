//! Dirty bitmaps: where a snapshot differs from each earlier one.
//!
//! QEMU asks for one extent at a time, so a comparison is kept between requests. That is right only
//! because neither snapshot changes.

use nacre_client::image::Changes;
use nacre_client::{ErrorCode, Image, OpError, Result};
use nacre_gateway::{Extent, ExtentState};
use std::collections::HashMap;
use std::ops::Range;
use tokio::sync::Mutex;

/// Changed ranges in one reply. The client asks again for the rest.
const RANGES_MAX: usize = 1024;

pub(crate) fn names(image: &Image) -> Vec<String> {
    let shown = image.snapshot().map_or(0, |snapshot| snapshot.id);
    image.snapshots().into_iter().filter(|it| it.id < shown).map(|it| it.name).collect()
}

/// The comparisons of one connection.
#[derive(Default)]
pub(crate) struct Bitmaps(Mutex<HashMap<String, Cursor>>);

struct Cursor {
    changes: Changes,
    /// The part of the image whose changes are all in `dirty`.
    known: Range<u64>,
    dirty: Vec<Range<u64>>,
}

impl Bitmaps {
    pub(crate) async fn extents(
        &self,
        image: &Image,
        name: String,
        offset: u64,
    ) -> Result<Vec<Extent>> {
        let mut cursors = self.0.lock().await;
        let mut cursor = match cursors.remove(&name) {
            Some(cursor) if cursor.known.start <= offset => cursor,
            _ => Cursor::new(image, &name, offset).await?,
        };
        while cursor.known.end <= offset {
            let (page, start) = (cursor.changes.next().await?, cursor.known.end);
            let end = match &page {
                Some(ranges) => ranges.last().map_or(start, |last| last.end.max(start)),
                None => u64::MAX,
            };
            (cursor.known, cursor.dirty) = (start..end, page.unwrap_or_default());
        }
        let extents = cursor.extents(offset);
        cursors.insert(name, cursor);
        Ok(extents)
    }
}

impl Cursor {
    async fn new(image: &Image, name: &str, offset: u64) -> Result<Cursor> {
        let changes = image.changed(Some(name)).await?.within(offset..image.size());
        if !names(image).iter().any(|earlier| earlier == name) {
            let text = format!("the snapshot '{name}' was replaced by a later one");
            return Err(OpError::new(ErrorCode::NotFound, text));
        }
        Ok(Cursor { changes, known: offset..offset, dirty: Vec::new() })
    }

    fn extents(&self, mut offset: u64) -> Vec<Extent> {
        let ahead = &self.dirty[self.dirty.partition_point(|range| range.end <= offset)..];
        let mut extents = Vec::new();
        let mut extend = |end: u64, state: ExtentState| {
            if end > offset {
                extents.push(Extent { length: end - offset, state });
                offset = end;
            }
        };
        for range in ahead.iter().take(RANGES_MAX) {
            extend(range.start, ExtentState::Hole);
            extend(range.end, ExtentState::Data);
        }
        if ahead.is_empty() {
            extend(self.changes.size(), ExtentState::Hole);
        }
        extents
    }
}
