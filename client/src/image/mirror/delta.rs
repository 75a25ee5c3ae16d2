//! Reads what differs between two states of an image, object by object.
//!
//! It needs only the right to read, and so nothing keeps the states from being removed meanwhile.
//! What was read counts only after [`Delta::verify`].

use super::Purpose;
use crate::image::header::Header;
use crate::image::{Changes, Image, OpenOptions, Snapshot};
use crate::{ErrorCode, ObjectRequest, OpError, Pool, Result, if_found};
use bytes::Bytes;
use std::ops::Range;

pub struct Delta {
    image: Image,
    changes: Changes,
    snapshots: Vec<u64>,
}

impl Delta {
    /// `from` defaults to an empty image, and `to` to the head. Either may be the older one.
    pub async fn new(
        pool: &Pool,
        id: &str,
        from: Option<&Snapshot>,
        to: Option<&Snapshot>,
    ) -> Result<Delta> {
        let (header, view) = (Header::read(pool, id).await?, (to.cloned(), Purpose::Mirroring));
        let options = OpenOptions::read_only();
        let image = Image::new((pool.clone(), id.into()), header, view, options, None)?;
        let snapshots = from.iter().chain(&to).map(|snapshot| snapshot.id).collect();
        Ok(Delta { changes: image.changed_from(from).await?, image, snapshots })
    }

    /// The objects that may differ, in ascending order.
    pub fn objects(&self, first: u64) -> impl Iterator<Item = u64> {
        let end = self.image.inner.layout.objects(self.image.size());
        self.changes.left.within(first.min(end)..end)
    }

    /// The ranges within one of [`Delta::objects`] that may differ.
    pub async fn ranges(&self, object: u64) -> Result<Vec<Range<u64>>> {
        let bytes = self.image.object_bytes();
        let limit = bytes.min(self.image.size() - object * bytes);
        let found = self.changes.look_at(object).await?;
        let within = found.iter().map(|(start, end)| start..end.min(limit));
        Ok(within.filter(|range| !range.is_empty()).collect())
    }

    /// Reads ranges of an object in one request. What a part lacks at its end is zero.
    pub async fn read(&self, object: u64, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let add = |all: ObjectRequest, at: &Range<u64>| all.read(at.start, at.end - at.start);
        let request = ranges.iter().fold(ObjectRequest::new(), add);
        let response = if_found(self.image.data().object(object).run(request).await)?;
        let part = |index| response.as_ref().map(|all| all.data(index)).unwrap_or_default();
        Ok((0..ranges.len()).map(part).collect())
    }

    /// `Canceled` unless both states still exist.
    pub async fn verify(&self) -> Result<()> {
        let header = Header::read(self.image.pool(), self.image.id()).await?;
        if self.snapshots.iter().all(|id| header.snaps.get(id).is_some_and(|one| one.usable())) {
            return header.must_stay();
        }
        let text = "the peer removed a snapshot while it was copied: the next attempt skips it";
        Err(OpError::new(ErrorCode::Canceled, text))
    }
}
