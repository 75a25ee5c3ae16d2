//! Clones: images that begin as what another was at a snapshot, and share its data.
//!
//! ```text
//!  parent   snapshots: 3 "monday", needed by C         C   sources: parent@3, parent's own sources
//!           0   1   2   3                                  0   1   2   3
//!           a   b       d                                      B            C reads a B - d
//! ```
//!
//! The snapshot knows its clones and stays as long as it has some, whoever removes it, or all of
//! its image. A clone that has settled all objects needs nobody. Each step leaves behind what is
//! right for readers; what was cut short is finished by whoever does it again.

use super::data::WORK_WINDOW;
use super::families::{self, Placement};
use super::header::{Fields, Header, Parent, SnapshotRecord};
use super::layout::header_name;
use super::{CreateOptions, Image, ImageInfo, Metadata, OpenOptions, check_name, directory};
use crate::{ErrorCode, OpError, Pool, Result, concurrent};
use nacre_types::SnapId;
use nacre_wire::op::{SOURCES_MAX, Source};
use std::cell::Cell;
use std::pin::Pin;

impl Pool {
    /// Makes an image that is what `parent` was at `snapshot`. It copies no data, except for one
    /// in 16 or more clones of a snapshot, which is a full copy so that they spread over the pool.
    pub async fn clone_image(&self, parent: &str, snapshot: &str, name: &str) -> Result<ImageInfo> {
        self.clone_image_with(parent, snapshot, name, Metadata::new()).await
    }

    /// The same, with metadata; the parent's are not taken along.
    pub async fn clone_image_with(
        &self,
        parent: &str,
        snapshot: &str,
        name: &str,
        metadata: Metadata,
    ) -> Result<ImageInfo> {
        check_name("image", parent)?;
        let (mut from, mut header) = directory::find(self, parent).await?;
        if header.fields.sources.len() >= SOURCES_MAX {
            // Content stays, so it may be done beside whoever uses the image.
            let image = self.open_image(parent, OpenOptions::default()).await?;
            let settled = image.settle(&|_| ()).await;
            image.close().await?;
            settled?;
            (from, header) = directory::find(self, parent).await?;
        }
        check_name("image", name)?;
        let origin = Parent { image: from, snapshot: header.snapshot(snapshot)?.id };
        if self.image_info(name).await.is_ok_and(|found| !found.incomplete) {
            // It is refused as any name that is taken, and must not use up a place in a family.
            return self.share(&origin, (self, &origin), name, metadata).await;
        }
        loop {
            let metadata = metadata.clone();
            match Box::pin(families::place(self, &origin, name)).await? {
                Placement::Share(parent) => {
                    match self.share(&parent, (self, &origin), name, metadata).await {
                        // The base was removed meanwhile.
                        Err(error) if error.code == ErrorCode::NotFound && parent != origin => {}
                        made => return made,
                    }
                }
                Placement::Copy { places } => {
                    let no_space = [ErrorCode::NoSpace, ErrorCode::QuotaExceeded];
                    let copy = self.start_family(&origin, name, places, metadata.clone());
                    return match Box::pin(copy).await {
                        Err(error) if no_space.contains(&error.code) => {
                            self.share(&origin, (self, &origin), name, metadata).await
                        }
                        made => made,
                    };
                }
            }
        }
    }

    /// Makes a clone that shares the data of `parent`, which is `origin` or a copy of it.
    pub(super) async fn share(
        &self,
        parent: &Parent,
        (origin_pool, origin): (&Pool, &Parent),
        name: &str,
        metadata: Metadata,
    ) -> Result<ImageInfo> {
        let is_there = |record: &SnapshotRecord| record.usable() || record.is_base();
        let (from, header) = (&parent.image, Header::read(self, &parent.image).await?);
        let found = header.snaps.get(&parent.snapshot).filter(|record| is_there(record));
        let found = found.ok_or_else(families::snapshot_removed)?;
        let rollbacks = found.rollbacks.clone();
        let namespace = self.namespace().to_string();
        let nearest = Source {
            series: from.clone(),
            namespace,
            snap: parent.snapshot,
            end: found.size,
            rollbacks,
        };
        let older = header.fields.sources.iter();
        let older =
            older.map(|source| Source { end: source.end.min(found.size), ..source.clone() });
        let fields = Fields {
            family: header.fields.family(from).into(),
            sources: std::iter::once(nearest).chain(older).collect(),
            cloned_bytes: found.size,
            unsettled_bytes: found.size,
            parent: Some(parent.clone()),
            origin: (parent != origin).then(|| origin.clone()),
            metadata,
            ..Fields::default()
        };
        let options = CreateOptions { size: found.size, order: header.fields.order };
        // Nobody else can open it before the snapshot knows it.
        let image = self.begin(name, options, fields, OpenOptions::default()).await?;
        // Under the new image's lease: once that is lost, somebody else may have removed it.
        let entered = Header::update(image.pool(), from, |header| {
            let record = header.snaps.get_mut(&parent.snapshot).filter(|record| is_there(record));
            record.ok_or_else(families::snapshot_removed)?.clones.push(image.id().into());
            Ok(())
        });
        let completed = async {
            entered.await?;
            origin_pool.image_labels(&origin.image).copy_to(&image.labels()).await?;
            image.complete().await
        };
        let completed = completed.await;
        self.finish_clone(image, name, completed).await
    }

    /// Closes a new clone, and removes it unless it was `completed`.
    pub(super) async fn finish_clone(
        &self,
        image: Image,
        name: &str,
        completed: Result<()>,
    ) -> Result<ImageInfo> {
        let info = image.info();
        image.close().await?;
        if let Err(error) = completed {
            // Where this fails too, an incomplete image of that name is left.
            let _ = self.abandon_image(name, &info.id, &OpenOptions::default()).await;
            return Err(error);
        }
        Ok(info)
    }
}

impl Image {
    /// Gives the image what it shares with others or was rolled back to, so that it depends on
    /// nothing else. Its content stays, and it can be used meanwhile. `progress` is told the share
    /// that is done.
    pub async fn settle(&self, progress: &dyn Fn(f64)) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let fields = self.inner.state.borrow().header.fields.clone();
        let is_clone = fields.parent.is_some() || fields.origin.is_some();
        if fields.sources.is_empty() && fields.rollbacks.is_empty() && !is_clone {
            // The last step of a settling that was cut short.
            return self.finish_removals().await;
        }
        let newest = fields.rollbacks.last().map_or(0, |rollback| rollback.number);
        let objects = self.inner.layout.objects(fields.unsettled_bytes);
        // What neither the image nor a source has counts as nothing, and needs nobody for that.
        let stored = self.data().all_stored().await?;
        let (count, done) = (stored.len(), &Cell::new(0_u64));
        let settle = |number: u64| async move {
            self.ready().await?;
            let _pass = self.inner.writes.enter().await;
            self.retrying(async || self.data().settle_object(number).await).await?;
            done.set(done.get() + 1);
            progress(done.get() as f64 / count as f64);
            Ok(())
        };
        concurrent::all(stored.take_while(|&number| number < objects), WORK_WINDOW, settle).await?;
        let (pool, id) = (&self.inner.pool, &self.inner.id);
        forget_rollbacks(pool, &fields).await?;
        let header = Header::update(pool, id, |header| {
            let fields = &mut header.fields;
            fields.sources.clear();
            fields.origin = None;
            fields.rollbacks.retain(|one| one.number > newest);
            if fields.rollbacks.is_empty() {
                fields.unsettled_bytes = 0;
            }
            // No parent in another pool would ever close this image's base.
            let closes_base = fields.metadata.remove(super::lineage::ORIGIN).is_some();
            for record in header.snaps.values_mut() {
                if closes_base && record.is_base() {
                    record.spread = None;
                }
                record.rollbacks.retain(|one| one.number > newest);
            }
            header.drop_unneeded();
            Ok(())
        });
        self.set_header(header.await?)?;
        finish_removals(pool, id).await?;
        release_parent(pool, id).await?;
        self.refresh().await?;
        self.tell_others().await
    }
}

pub(super) async fn forget_snap(pool: &Pool, snap: u64) -> Result<()> {
    match pool.remove_snap(SnapId(snap)).await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(()),
        result => result,
    }
}

/// Gives the numbers of rollbacks back, in case those were cut short before they could.
pub(super) async fn forget_rollbacks(pool: &Pool, fields: &Fields) -> Result<()> {
    let map = pool.cluster().osdmap().await?;
    for number in fields.rollbacks.iter().map(|rollback| rollback.number) {
        if !map.pool(pool.id()).is_some_and(|pool| pool.snap_is_removed(SnapId(number))) {
            forget_snap(pool, number).await?;
        }
    }
    Ok(())
}

/// Ends the removals of snapshots that have begun.
pub(super) async fn finish_removals(pool: &Pool, id: &str) -> Result<Header> {
    let header = Header::read(pool, id).await?;
    let removing = header.snaps.iter().filter(|(_, record)| record.removing);
    let removing: Vec<u64> = removing.map(|(&snap, _)| snap).collect();
    if removing.is_empty() {
        return Ok(header);
    }
    for &snap in &removing {
        forget_snap(pool, snap).await?;
    }
    Header::update(pool, id, |header| {
        header.snaps.retain(|snap, _| !removing.contains(snap));
        Ok(())
    })
    .await
}

/// Tells what an image was cloned from that it is needed no more. What was only kept for that goes,
/// also up the line.
pub(super) fn release_parent<'a>(
    pool: &'a Pool,
    id: &'a str,
) -> Pin<Box<dyn Future<Output = Result<()>> + 'a>> {
    let missing = |error: &OpError| error.code == ErrorCode::NotFound;
    Box::pin(async move {
        let fields = match Header::read(pool, id).await {
            Err(error) if missing(&error) => return Ok(()),
            header => header?.fields,
        };
        let Some(parent) = &fields.parent else { return Ok(()) };
        let released = Header::update(pool, &parent.image, |header| {
            if let Some(record) = header.snaps.get_mut(&parent.snapshot) {
                let leaves = fields.removing
                    && !record.is_base()
                    && record.clones.iter().any(|clone| clone == id);
                if let Some(spread) = record.spread.as_mut().filter(|_| leaves) {
                    spread.members = spread.members.saturating_sub(1);
                }
                record.clones.retain(|clone| clone != id);
            }
            header.drop_unneeded();
            Ok(())
        });
        match released.await {
            Err(error) if missing(&error) => {}
            Err(error) => return Err(error),
            Ok(_) => {
                let left = finish_removals(pool, &parent.image).await?;
                if left.fields.removed && left.snaps.is_empty() {
                    remove_header(pool, &parent.image).await?;
                }
            }
        }
        let forgotten = Header::update(pool, id, |header| {
            header.fields.parent = None;
            Ok(())
        });
        forgotten.await.map(drop)
    })
}

/// The last of an image.
pub(super) async fn remove_header(pool: &Pool, id: &str) -> Result<()> {
    release_parent(pool, id).await?;
    // One that an interrupted migration has left would bring the image back.
    super::blocks::remove_if_there(&super::migrate::old_header(pool, id)).await?;
    match pool.object(header_name(id)).remove().await {
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => Ok(()),
    }
}
