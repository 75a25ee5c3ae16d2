//! RBD's `diff_iterate`, which is also QEMU's block status.
//!
//! QEMU asks about gigabytes, and stops at the first change between data and hole. So the first
//! pages are small, and only a caller that goes on pays for a listing of the image's objects.

use crate::{Error, Result};
use nacre_client::Image;
use nacre_client::image::{Changes, ImageExtent};
use std::ops::Range;

/// The objects in each of the first pages.
const FIRST_PAGES: [u64; 3] = [4, 128, 2048];

/// What to compare.
#[derive(Clone, Default)]
pub struct Question {
    pub range: Range<u64>,
    /// Without a snapshot, all data is reported.
    pub since: Option<String>,
    pub includes_parent: bool,
    pub whole_objects: bool,
}

/// A comparison under way.
pub struct Diff {
    image: Image,
    /// Its range is what has not been reported yet.
    question: Question,
    first_pages: &'static [u64],
    changes: Option<Changes>,
}

impl Diff {
    pub fn new(image: &Image, mut question: Question) -> Result<Diff> {
        if let Some(name) = &question.since {
            let since = image.info().snapshot(name)?.id;
            if image.snapshot().is_some_and(|shown| shown.id < since) {
                return Err(Error::invalid(format!("snapshot '{name}' is the newer one")));
            }
        }
        question.range.end = question.range.end.min(image.size());
        let is_plain = question.since.is_none() && question.includes_parent;
        let first_pages: &[u64] = if is_plain { &FIRST_PAGES } else { &[] };
        Ok(Diff { image: image.clone(), question, first_pages, changes: None })
    }

    /// The next extents, in ascending order and cut at objects. Those that are not `allocated` have
    /// been discarded since the snapshot. A page may be empty before the end.
    pub async fn next(&mut self) -> Result<Option<Vec<ImageExtent>>> {
        let (left, bytes) = (self.question.range.clone(), self.image.object_bytes());
        let mut page = Vec::new();
        if left.is_empty() {
            return Ok(None);
        } else if let Some(objects) = self.first_pages.split_off_first() {
            let end = left.end.min((left.start / bytes + objects) * bytes);
            for extent in self.extents(left.start..end).await?.iter().filter(|it| it.allocated) {
                self.add(&mut page, extent.offset..extent.offset + extent.length, true);
            }
            self.question.range.start = end;
            return Ok(Some(page));
        }
        let changes = match &mut self.changes {
            Some(changes) => changes,
            None => {
                let all = self.image.changed(self.question.since.as_deref()).await?.within(left);
                self.changes.insert(if self.question.includes_parent {
                    all
                } else {
                    all.without_inherited()
                })
            }
        };
        let Some(ranges) = changes.next().await? else { return Ok(None) };
        ranges.into_iter().for_each(|range| self.add(&mut page, range, true));
        if self.question.since.is_none() {
            return Ok(Some(page));
        }
        let mut exact = Vec::new();
        for changed in page.chunk_by(|one, other| one.offset / bytes == other.offset / bytes) {
            let last = changed[changed.len() - 1];
            let stored = self.extents(changed[0].offset..last.offset + last.length).await?;
            for (one, other) in
                changed.iter().flat_map(|one| stored.iter().map(move |it| (one, it)))
            {
                let end = (one.offset + one.length).min(other.offset + other.length);
                self.add(&mut exact, one.offset.max(other.offset)..end, other.allocated);
            }
        }
        Ok(Some(exact))
    }

    /// Like [`Diff::next`], through another opening. An owner's knows which objects exist.
    pub async fn next_through(&mut self, image: &Image) -> Result<Option<Vec<ImageExtent>>> {
        let shown = |image: &Image| (image.id().to_owned(), image.snapshot().map(|one| one.id));
        if shown(image) != shown(&self.image) {
            return Err(Error::new(libc::ESTALE, "the image was moved while it was compared"));
        }
        if self.first_pages.is_empty() {
            return self.next().await;
        }
        // That opening may be closed before the next page.
        let own = std::mem::replace(&mut self.image, image.clone());
        let page = self.next().await;
        self.image = own;
        page
    }

    async fn extents(&self, mut range: Range<u64>) -> Result<Vec<ImageExtent>> {
        let mut all = Vec::new();
        while !range.is_empty() {
            all.extend(self.image.extents(range.start, range.end - range.start).await?);
            range.start = all.last().map_or(range.end, |last| last.offset + last.length);
        }
        Ok(all)
    }

    fn add(&self, page: &mut Vec<ImageExtent>, range: Range<u64>, allocated: bool) {
        let (asked, bytes) = (&self.question.range, self.image.object_bytes());
        let (mut at, end) = (range.start.max(asked.start), range.end.min(asked.end));
        while at < end {
            let object = at / bytes * bytes;
            let (offset, stop) = match self.question.whole_objects {
                true => (object.max(asked.start), (object + bytes).min(asked.end)),
                false => (at, (object + bytes).min(end)),
            };
            match page.last_mut() {
                Some(last) if last.offset == offset => last.allocated |= allocated,
                _ => page.push(ImageExtent { offset, length: stop - offset, allocated }),
            }
            at = stop;
        }
    }
}
