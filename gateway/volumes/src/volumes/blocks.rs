//! The allocated and the changed blocks of volumes' snapshots.

use super::catalogue::{Catalogue, Result, invalid, parts};
use super::making::CONTENT;
use super::refusal;
use nacre_client::image::{Changes, Parent};
use nacre_client::{Pool, if_found};
use nacre_node::{BlockPages, Kind, Refusal, Snapshot, is_shared};
use std::ops::Range;
use tokio::sync::mpsc;

/// Where the data of a volume's snapshot is.
struct Stored {
    snapshot: Snapshot,
    pool: Pool,
    header_bytes: u64,
    content: Parent,
    /// The same state in the volume's own image, unless the snapshot's image was flattened.
    origin: Option<Parent>,
}

impl Catalogue {
    async fn stored(&self, id: &str) -> Result<Stored> {
        if is_shared(id) {
            return invalid(format!("{id} is of a shared volume, which has no blocks"));
        }
        let (snapshot, found) = (self.find_snapshot(id).await?, self.locate(id).await?);
        let (name, header_bytes) = (parts(id).1, found.header_bytes());
        let number = found.image.snapshot(name.unwrap_or(CONTENT)).map_err(refusal)?.id;
        let content = Parent { image: found.image.id, snapshot: number };
        let origin = if name.is_some() { Some(content.clone()) } else { found.image.parent };
        Ok(Stored { snapshot, pool: found.pool, header_bytes, content, origin })
    }

    pub(super) async fn blocks(
        &self,
        id: &str,
        base: Option<&str>,
        start: u64,
    ) -> Result<(u64, BlockPages)> {
        let target = self.stored(id).await?;
        let (size, Parent { image, snapshot }) = (target.snapshot.bytes, &target.content);
        if start > size {
            let text = format!("the offset {start} is beyond the snapshot's {size} bytes");
            return Err(Refusal::new(Kind::OutOfRange, text));
        }
        let changes = match base {
            Some(base) => between(&self.stored(base).await?, &target).await?,
            None => {
                Some(target.pool.snapshot_changes(image, None, *snapshot).await.map_err(refusal)?)
            }
        };
        Ok((size, pages(changes, start..size, target.header_bytes)))
    }
}

/// `None` if the two no longer share their history.
async fn between(base: &Stored, target: &Stored) -> Result<Option<Changes>> {
    if base.snapshot.volume != target.snapshot.volume {
        return invalid("the two snapshots are of different volumes".into());
    }
    let origins = base.origin.as_ref().zip(target.origin.as_ref());
    let Some((from, to)) = origins.filter(|(from, to)| from.image == to.image) else {
        return Ok(None);
    };
    if from.snapshot > to.snapshot {
        return invalid("the base snapshot is the newer one".into());
    }
    let changes = target.pool.snapshot_changes(&to.image, Some(from.snapshot), to.snapshot);
    if_found(changes.await).map_err(refusal)
}

/// Without `changes`, all of the range may differ. Offsets count from the end of the header.
fn pages(changes: Option<Changes>, range: Range<u64>, header_bytes: u64) -> BlockPages {
    let range = range.start + header_bytes..range.end + header_bytes;
    let (sender, receiver) = mpsc::channel(1);
    tokio::task::spawn_local(async move {
        let mut changes = changes.map(|changes| changes.within(range.clone()));
        let mut all = Some(vec![range.clone()]);
        loop {
            let mut page = match &mut changes {
                Some(changes) => changes.next().await.map_err(refusal),
                None => Ok(all.take()),
            };
            if let Ok(Some(ranges)) = &mut page {
                ranges.iter_mut().for_each(|one| one.start = one.start.max(range.start));
                ranges.retain(|one| !one.is_empty());
                ranges
                    .iter_mut()
                    .for_each(|one| *one = one.start - header_bytes..one.end - header_bytes);
            }
            let is_last = !matches!(page, Ok(Some(_)));
            if sender.send(page).await.is_err() || is_last {
                return;
            }
        }
    });
    receiver
}
