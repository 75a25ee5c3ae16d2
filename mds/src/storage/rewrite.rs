//! Rolls a subvolume back, or flattens it, while no machine serves it. A successor repeats either
//! from the start.
//!
//! The OSDs derive file data without copying it. Metadata is written row by row, because an OSD
//! cannot clone a large omap. Both end with an empty journal and no sessions.

use super::moved::MOVED;
use super::reader::{Reader, damaged, named_inode};
use super::salvage::raise_counters;
use super::{HEAD, HEAD_BYTES_MAX, Storage, found};
use crate::place::{Place, key};
use crate::record::{DATA_OBJECT_BYTES, HeadRecord, ROOT, data_prefix, is_file};
use crate::table::Rows;
use crate::view::decode_inode;
use futures_util::{StreamExt as _, stream};
use nacre_admin::subvolume::Snapshot;
use nacre_client::{Object, ObjectRequest, OpError};
use nacre_types::{Feature, SnapId};
use prost::Message as _;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// This object is empty during a rollback, and then has its marker.
const ROLLBACK: &str = "rollback";
/// A larger file may be mostly holes, so its objects are found by a listing.
const PROBED_BYTES_MAX: u64 = 1 << 30;
const PLACES_AT_ONCE: usize = 4;
const OBJECTS_AT_ONCE: usize = 16;

/// Runs all of `work`. It drops none after an error, so that no write stays in flight.
async fn run_all(
    work: impl Iterator<Item = impl Future<Output = Result<(), OpError>>>,
    at_once: usize,
) -> Result<(), OpError> {
    stream::iter(work)
        .buffer_unordered(at_once)
        .fold(Ok(()), |all, one| async move { all.and(one) })
        .await
}

/// Stores what an object inherits.
async fn adopt(object: Object) -> Result<(), OpError> {
    found(object.settle().await).map(drop)
}

impl Storage {
    fn rollback_state(&self) -> Object {
        self.metadata_naming.own(&self.metadata(), ROLLBACK)
    }

    /// Whether the subvolume may be partly rolled back, so that it must not be served.
    pub async fn is_rolling_back(&self) -> bool {
        found(self.rollback_state().stat().await)
            .map_or(true, |stat| stat.is_some_and(|stat| stat.size == 0))
    }

    pub async fn roll_back(&self, snapshot: &Snapshot, marker: u64) -> Result<(), OpError> {
        // Monitors that were rebuilt from an older copy can order a finished rollback again.
        let (state, done) = (self.rollback_state(), marker.to_be_bytes().to_vec());
        if found(state.read(0, HEAD_BYTES_MAX).await)?.is_some_and(|stored| stored == done) {
            return Ok(());
        }
        self.load_moved().await?;
        let mut target = Reader::open(self, SnapId(snapshot.metadata_snap)).await?;
        let root = named_inode(&target.rows_of(ROOT).await?, ROOT)?;
        root.filter(|_| target.main.contains_key(key::HASH_KEY)).ok_or_else(|| damaged(ROOT))?;
        let present = self.salvage().await?;
        // Newer snapshots have inodes with the numbers that were given out since.
        raise_counters(&mut target.main, &present.main);
        let places =
            RefCell::new(BTreeSet::from_iter(present.overridden().chain(target.overridden())));
        let add = |name: &str| places.borrow_mut().extend(Place::of_object(name));
        self.metadata_naming.list_changed(&self.metadata, snapshot.metadata_snap, &add).await?;

        state.run(ObjectRequest::new().create(false).truncate(0)).await?;
        self.data_naming.roll_back(&self.data(), snapshot.id, marker).await?;
        self.store_all(&target, places.into_inner(), false).await?;
        state.write_full(done).await
    }

    /// The files are the same after each step, so this can be abandoned.
    pub async fn flatten(&self) -> Result<(), OpError> {
        self.load_moved().await?;
        let present = Reader::open(self, SnapId::HEAD).await?;
        let places = RefCell::new(BTreeSet::from_iter(present.overridden()));
        let add = |name: &str| places.borrow_mut().extend(Place::of_object(name));
        self.metadata_naming.list_with_ancestors(&self.metadata, &add).await?;
        let places = places.into_inner();
        let mut large = BTreeSet::new();
        for &chunk in places.range(Place::Inodes(0)..=Place::Inodes(u64::MAX)) {
            self.adopt_data(&present.rows(chunk).await?, &mut large).await?;
        }
        self.adopt_listed(&large).await?;
        self.store_all(&present, places, true).await?;
        adopt(self.named(MOVED)).await?;
        self.data_naming.remove_markers(&self.data()).await?;
        self.metadata_naming.remove_markers(&self.metadata()).await
    }

    /// Goes by inodes, because the ancestors also have the files that the clone has deleted.
    /// For `large` files it only adds the prefixes of their objects.
    async fn adopt_data(&self, chunk: &Rows, large: &mut BTreeSet<String>) -> Result<(), OpError> {
        let mut inodes = Vec::new();
        for (key, row) in chunk {
            if let Ok(ino) = key[..].try_into().map(u64::from_be_bytes) {
                inodes.push(decode_inode(ino, row.clone()).ok_or_else(|| damaged(ino))?);
            }
        }
        let sparse = inodes.extract_if(.., |file| file.size.max(file.limit) > PROBED_BYTES_MAX);
        large.extend(sparse.map(|file| data_prefix(file.ino, file.generation)));
        let objects = inodes.into_iter().filter(is_file).flat_map(|file| {
            let content = self.content(file.ino, file.generation);
            let count = file.size.max(file.limit).div_ceil(DATA_OBJECT_BYTES);
            (0..count).map(move |index| content.object(index))
        });
        run_all(objects.map(adopt), OBJECTS_AT_ONCE).await
    }

    async fn adopt_listed(&self, prefixes: &BTreeSet<String>) -> Result<(), OpError> {
        if prefixes.is_empty() {
            return Ok(());
        }
        let (pool, names) = (self.data(), RefCell::new(BTreeSet::<String>::new()));
        let add = |name: &str| {
            if prefixes.contains(name.trim_end_matches(|c: char| c != '.')) {
                names.borrow_mut().insert(name.into());
            }
        };
        self.data_naming.list_with_ancestors(&pool, &add).await?;
        let objects = names.take().into_iter().map(|name| self.data_naming.object(&pool, &name));
        run_all(objects.map(adopt), OBJECTS_AT_ONCE).await
    }

    async fn store_all(
        &self,
        source: &Reader<'_>,
        mut places: BTreeSet<Place>,
        adopts: bool,
    ) -> Result<(), OpError> {
        places.remove(&Place::Main);
        let store =
            |place| async move { self.store(place, source.rows(place).await?, adopts).await };
        run_all(places.into_iter().map(store), PLACES_AT_ONCE).await?;
        let mut main = source.main.clone();
        main.retain(|key, _| !key::is_of_session(key));
        self.store(Place::Main, main, adopts).await?;
        self.drop_journal().await
    }

    /// Gives a place exactly these rows. With `adopts`, it then inherits none of them.
    async fn store(&self, place: Place, rows: Rows, adopts: bool) -> Result<(), OpError> {
        let stored = Rows::from_iter(found(self.object(place).omap("").await)?.unwrap_or_default());
        if rows.is_empty() {
            return self.remove_rows(place).await;
        }
        let removed = stored.keys().filter(|key| !rows.contains_key(*key));
        let mut changes: Vec<_> = removed.map(|key| (key.clone(), None)).collect();
        for (key, value) in rows {
            // Any change of an inherited object copies all its rows.
            if stored.get(&key) != Some(&value) || adopts && changes.is_empty() {
                changes.push((key, Some(value)));
            }
        }
        self.save_rows(place, &changes).await
    }

    /// Finds the segments by a listing, because the head that names them may be damaged.
    async fn drop_journal(&self) -> Result<(), OpError> {
        let format = self.cluster.osdmap().await?.level().max(Feature::SnapshotControl.level());
        let head = HeadRecord { format: format.get(), journals: Vec::new() }.encode_to_vec();
        self.change(HEAD, ObjectRequest::new().write_full(head)).await?;
        let (pool, segments) = (self.metadata(), RefCell::new(BTreeSet::<String>::new()));
        let add = |name: &str| {
            if name.starts_with("journal.") {
                segments.borrow_mut().insert(name.into());
            }
        };
        self.metadata_naming.list_changed(&pool, 0, &add).await?;
        for name in segments.take() {
            found(self.metadata_naming.own(&pool, &name).remove().await)?;
        }
        Ok(())
    }
}
