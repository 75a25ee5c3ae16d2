//! What images occupy: the account that OSDs give of their objects, added up.
//!
//! An image costs a request for each PG of its pool and another for each thousand or so of its
//! objects; all images of a pool together cost what the pool holds.

use super::header::Header;
use super::{Image, Snapshot, WINDOW, check_name, directory};
use crate::list::{ListPage, Listing};
use crate::{ErrorCode, Pool, Result, concurrent};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Allocated bytes on each of the pool's copies. Blocks that an image shares with others of its
/// family, or with what it was before a rollback, count for each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ImageUsage {
    pub image: String,
    /// What the image could hold.
    pub size: u64,
    /// For the image as it is now.
    pub bytes: u64,
    /// For snapshots beside that, oldest first. What several need counts for the newest of them: a
    /// snapshot and all older ones free together what they have here.
    pub snapshots: Vec<(Snapshot, u64)>,
    /// For snapshots that were removed: clones or a rollback need them, or they are about to go.
    pub removed: u64,
    /// So many objects are not counted, as their primary OSDs are still to recover them.
    pub unknown_objects: u64,
}

impl ImageUsage {
    pub fn total(&self) -> u64 {
        self.snapshots.iter().map(|(_, bytes)| bytes).sum::<u64>() + self.bytes + self.removed
    }

    fn new(header: &Header, tally: Tally) -> ImageUsage {
        let Tally { bytes, mut snapshots } = tally;
        let used = |snapshot: Snapshot| {
            let bytes = snapshots.remove(&snapshot.id).unwrap_or(0);
            (snapshot, bytes)
        };
        let used = header.snapshots().into_iter().map(used).collect();
        ImageUsage {
            image: header.fields.name.clone(),
            size: header.fields.size,
            bytes,
            snapshots: used,
            removed: snapshots.into_values().sum(),
            unknown_objects: 0,
        }
    }
}

/// Bytes of one series.
#[derive(Default)]
struct Tally {
    bytes: u64,
    snapshots: BTreeMap<u64, u64>,
}

/// Of one series or all, by id; and how many objects are missing in it.
async fn tally(
    pool: &Pool,
    series: Option<&str>,
    progress: &dyn Fn(f64),
) -> Result<(BTreeMap<String, Tally>, u64)> {
    let all: RefCell<(BTreeMap<String, Tally>, u64)> = RefCell::default();
    let listing = Listing { series: series.map(String::from), usage: true, ..Listing::default() };
    let add = |page: ListPage| {
        let (tallies, unknown) = &mut *all.borrow_mut();
        *unknown += u64::from(page.unknown);
        for (object, bytes) in page.objects {
            let Some(series) = object.series() else { continue };
            if !tallies.contains_key(series) {
                tallies.insert(series.into(), Tally::default());
            }
            let Some(tally) = tallies.get_mut(series) else { continue };
            match object.snap.is_head() {
                true => tally.bytes += bytes,
                false => *tally.snapshots.entry(object.snap.0).or_default() += bytes,
            }
        }
        std::future::ready(Ok(()))
    };
    pool.list_all(&listing, progress, add).await?;
    Ok(all.into_inner())
}

async fn usage(
    pool: &Pool,
    id: &str,
    header: &Header,
    progress: &dyn Fn(f64),
) -> Result<ImageUsage> {
    let (mut tallies, unknown_objects) = tally(pool, Some(id), progress).await?;
    let found = ImageUsage::new(header, tallies.remove(id).unwrap_or_default());
    Ok(ImageUsage { unknown_objects, ..found })
}

impl Pool {
    /// What an image occupies, without opening it. `progress` is told the share that is counted.
    pub async fn image_usage(&self, name: &str, progress: &dyn Fn(f64)) -> Result<ImageUsage> {
        check_name("image", name)?;
        let (id, header) = directory::find(self, name).await?;
        usage(self, &id, &header, progress).await
    }

    /// The same for an image in the trash, by its id.
    pub async fn trashed_usage(&self, id: &str) -> Result<ImageUsage> {
        usage(self, id, &Header::read(self, id).await?, &|_| ()).await
    }

    /// What each image of the pool occupies, by name, and how many objects, of whichever image, are
    /// not counted.
    pub async fn images_usage(&self, progress: &dyn Fn(f64)) -> Result<(Vec<ImageUsage>, u64)> {
        let (tallies, unknown) = tally(self, None, progress).await?;
        let tallies = &RefCell::new(tallies);
        let of = |(name, id): (String, String)| async move {
            match super::migrate::read_header(self, &id).await {
                Ok(header) => {
                    let tally = tallies.borrow_mut().remove(&id).unwrap_or_default();
                    Ok(Some(ImageUsage { image: name, ..ImageUsage::new(&header, tally) }))
                }
                // Somebody may remove it in between.
                Err(error) if error.code == ErrorCode::NotFound => Ok(None),
                Err(error) => Err(error),
            }
        };
        let found = concurrent::all(directory::list(self).await?, WINDOW, of).await?;
        Ok((found.into_iter().flatten().collect(), unknown))
    }
}

impl Image {
    /// What the image occupies, with its snapshots.
    pub async fn usage(&self) -> Result<ImageUsage> {
        self.ready().await?;
        let header = self.inner.state.borrow().header.clone();
        usage(&self.inner.pool, &self.inner.id, &header, &|_| ()).await
    }
}
