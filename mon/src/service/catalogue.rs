//! The catalogue of subvolumes, and of the snapshots of all trees. It exists from level 2.
//!
//! A batch carries only the records that change. The catalogue is read by commands and sent to no
//! subscriber, so an idle subvolume costs clients and metadata servers nothing.

use nacre_admin::fs_control::Rewrite;
use nacre_admin::fs_tree::Source;
use nacre_admin::subvolume::{CLONE_DEPTH_MAX, Metadata};
use nacre_maps::FsMap;
use nacre_types::fnv1a64;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Subvolumes in any state. Commands scan them to find a name.
pub(crate) const SUBVOLUMES_MAX: usize = 10_000;
/// With the authmap and the osdmap, the catalogue must fit the one message of a recovery copy.
pub(crate) const CATALOGUE_BYTES_MAX: usize = 6 << 20;
/// All clients get the whole fsmap whenever a subvolume opens or closes.
pub(crate) const OPEN_MAX: usize = 2_000;
/// What a checkpoint adds to a record, at most.
const FRAMING_BYTES: usize = 24;

/// ```text
///  Active <--> Trashed --> Purging <--> Retained --nothing is left--> gone
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub(crate) enum Stage {
    Active = 0,
    Trashed = 1,
    Purging = 2,
    Retained = 3,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredSubvolume {
    /// The ID of its file system.
    #[prost(uint32, tag = "1")]
    pub fs: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(enumeration = "Stage", tag = "3")]
    pub stage: i32,
    #[prost(uint64, tag = "4")]
    pub size: u64,
    #[prost(uint32, tag = "5")]
    pub uid: u32,
    #[prost(uint32, tag = "6")]
    pub gid: u32,
    #[prost(uint32, tag = "7")]
    pub mode: u32,
    #[prost(uint32, tag = "8")]
    pub family: u32,
    #[prost(message, optional, tag = "9")]
    pub origin: Option<SnapshotKey>,
    /// Its last run. While it is open, the fsmap has the present one.
    #[prost(uint64, tag = "10")]
    pub run: u64,
    #[prost(uint64, tag = "11")]
    pub bytes_used: u64,
    #[prost(uint64, tag = "12")]
    pub files_used: u64,
    #[prost(uint64, tag = "13")]
    pub created_ms: u64,
    #[prost(uint64, optional, tag = "14")]
    pub removed_ms: Option<u64>,
    #[prost(uint64, optional, tag = "15")]
    pub expires_ms: Option<u64>,
    #[prost(bool, tag = "16")]
    pub retain_snapshots: bool,
    /// It may have objects that no purge has started to delete.
    #[prost(bool, tag = "17")]
    pub needs_purge: bool,
    /// A server has closed it in order: it has a root and no writer, and its usage is exact.
    #[prost(bool, tag = "18")]
    pub is_clean: bool,
    /// A scrub has found damage that is not repaired.
    #[prost(bool, tag = "19")]
    pub is_damaged: bool,
    /// The run and the number of the last resize by a server.
    #[prost(uint64, tag = "20")]
    pub resize_run: u64,
    #[prost(uint64, tag = "21")]
    pub resize_seq: u64,
    #[prost(btree_map = "string, string", tag = "22")]
    pub metadata: Metadata,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct SnapshotKey {
    #[prost(uint32, tag = "1")]
    pub tree: u32,
    /// The snapshot ID in the data pool.
    #[prost(uint64, tag = "2")]
    pub id: u64,
}

/// ```text
///  Pending --> Ready --> Hidden --no clone is left--> gone
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub(crate) enum SnapshotStage {
    Pending = 0,
    Ready = 1,
    Hidden = 2,
}

/// See [`nacre_admin::subvolume::Snapshot`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredSnapshot {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub metadata_snap: u64,
    #[prost(uint32, tag = "3")]
    pub number: u32,
    #[prost(uint64, tag = "4")]
    pub ino: u64,
    #[prost(string, tag = "5")]
    pub name: String,
    #[prost(enumeration = "SnapshotStage", tag = "6")]
    pub stage: i32,
    #[prost(uint64, tag = "7")]
    pub created_ms: u64,
    #[prost(bool, tag = "8")]
    pub managed: bool,
    #[prost(uint64, tag = "9")]
    pub size: u64,
    #[prost(uint64, tag = "10")]
    pub bytes_used: u64,
    #[prost(uint64, tag = "11")]
    pub files_used: u64,
    #[prost(btree_map = "string, string", tag = "12")]
    pub metadata: Metadata,
    #[prost(string, tag = "13")]
    pub token: String,
    #[prost(bytes = "vec", tag = "14")]
    pub root: Vec<u8>,
}

/// See [`nacre_admin::fs_control::Control`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredControl {
    #[prost(bool, tag = "1")]
    pub read_only: bool,
    #[prost(uint32, optional, tag = "2")]
    pub mkdir_snapshots_max: Option<u32>,
    #[prost(uint64, optional, tag = "3")]
    pub rollback_to: Option<u64>,
    #[prost(uint64, tag = "4")]
    pub rollback_marker: u64,
    /// It stays after the rollback, so that a delayed duplicate discards no later writes.
    #[prost(fixed64, optional, tag = "5")]
    pub rollback_token: Option<u64>,
    #[prost(bool, tag = "6")]
    pub is_flattening: bool,
    #[prost(string, optional, tag = "7")]
    pub failure: Option<String>,
    /// The tenants that may write again once it is no longer read-only.
    #[prost(string, repeated, tag = "15")]
    pub writers: Vec<String>,
}

impl StoredControl {
    pub fn rewrite(&self) -> Option<Rewrite> {
        let rollback = |snapshot| Rewrite::Rollback { snapshot, marker: self.rollback_marker };
        self.rollback_to.map(rollback).or(self.is_flattening.then_some(Rewrite::Flatten))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CatalogueChange {
    #[prost(uint32, tag = "1")]
    pub tree: u32,
    #[prost(oneof = "Edit", tags = "2, 3, 4, 5, 6, 7")]
    pub edit: Option<Edit>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Edit {
    #[prost(message, tag = "2")]
    PutSubvolume(StoredSubvolume),
    #[prost(message, tag = "3")]
    PutSnapshot(StoredSnapshot),
    #[prost(uint64, tag = "4")]
    RemoveSnapshot(u64),
    /// The snapshot number that was given out last.
    #[prost(uint32, tag = "5")]
    LastNumber(u32),
    /// Removes all records of the tree.
    #[prost(message, tag = "6")]
    RemoveTree(()),
    /// Level 3.
    #[prost(message, tag = "7")]
    PutControl(StoredControl),
}

/// Fails for changes of a later release.
pub(crate) fn check_known(changes: &[CatalogueChange]) -> Result<(), String> {
    let is_known = |change: &CatalogueChange| match &change.edit {
        Some(Edit::PutSubvolume(record)) => Stage::try_from(record.stage).is_ok(),
        Some(Edit::PutSnapshot(record)) => SnapshotStage::try_from(record.stage).is_ok(),
        other => other.is_some(),
    };
    match changes.iter().all(is_known) {
        true => Ok(()),
        false => Err("a change of the subvolume catalogue is of an unknown kind".into()),
    }
}

#[derive(Clone, PartialEq, Debug, Default)]
struct TreeRecords {
    subvolume: Option<StoredSubvolume>,
    snapshots: BTreeMap<u64, StoredSnapshot>,
    last_number: u32,
    control: Option<StoredControl>,
}

/// Sums over all records.
#[derive(Clone, PartialEq, Debug, Default)]
struct Totals {
    bytes: usize,
    digest: u64,
}

impl Totals {
    fn replace<M: Message>(&mut self, old: Option<&M>, new: Option<&M>) {
        if let Some(bytes) = old.map(M::encode_to_vec) {
            self.bytes -= bytes.len() + FRAMING_BYTES;
            self.digest = self.digest.wrapping_sub(fnv1a64(&bytes));
        }
        if let Some(bytes) = new.map(M::encode_to_vec) {
            self.bytes += bytes.len() + FRAMING_BYTES;
            self.digest = self.digest.wrapping_add(fnv1a64(&bytes));
        }
    }

    fn replace_subvolume(&mut self, old: Option<&StoredSubvolume>, new: Option<&StoredSubvolume>) {
        // The longest encoding of a usage.
        let masked = |record: &StoredSubvolume| StoredSubvolume {
            bytes_used: u64::MAX,
            files_used: u64::MAX,
            ..record.clone()
        };
        self.replace(old.map(masked).as_ref(), new.map(masked).as_ref());
    }
}

/// A clone shares the records of every tree until that tree changes.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Catalogue {
    trees: BTreeMap<u32, Arc<TreeRecords>>,
    totals: Totals,
}

impl Catalogue {
    pub fn apply(&mut self, CatalogueChange { tree, edit }: CatalogueChange) {
        let Some(edit) = edit else { return };
        let (records, totals) =
            (Arc::make_mut(self.trees.entry(tree).or_default()), &mut self.totals);
        match edit {
            Edit::PutSubvolume(record) => {
                totals.replace_subvolume(records.subvolume.as_ref(), Some(&record));
                records.subvolume = Some(record);
            }
            Edit::PutSnapshot(record) => {
                totals.replace(records.snapshots.get(&record.id), Some(&record));
                records.snapshots.insert(record.id, record);
            }
            Edit::RemoveSnapshot(id) => {
                totals.replace(records.snapshots.remove(&id).as_ref(), None)
            }
            Edit::LastNumber(number) => records.last_number = number,
            Edit::PutControl(record) => {
                totals.replace(records.control.as_ref(), Some(&record));
                records.control = Some(record);
            }
            Edit::RemoveTree(()) => {
                totals.replace(records.control.as_ref(), None);
                totals.replace_subvolume(records.subvolume.as_ref(), None);
                records.snapshots.values().for_each(|record| totals.replace(Some(record), None));
                self.trees.remove(&tree);
            }
        }
    }

    /// The changes that build this catalogue from an empty one.
    pub fn to_changes(&self) -> Vec<CatalogueChange> {
        let mut changes = Vec::new();
        for (&tree, records) in &self.trees {
            let subvolume = records.subvolume.iter().cloned().map(Edit::PutSubvolume);
            let snapshots = records.snapshots.values().cloned().map(Edit::PutSnapshot);
            let edits = subvolume.chain(snapshots).chain([Edit::LastNumber(records.last_number)]);
            let edits = edits.chain(records.control.clone().map(Edit::PutControl));
            changes.extend(edits.map(|edit| CatalogueChange { tree, edit: Some(edit) }));
        }
        changes
    }

    /// About its size in a checkpoint.
    pub fn bytes(&self) -> usize {
        self.totals.bytes
    }

    /// Changes with everything but the usage of subvolumes. 0 while the catalogue is empty.
    pub fn digest(&self) -> u64 {
        self.totals.digest
    }

    /// The IDs of all trees that have a record.
    pub fn trees(&self) -> impl Iterator<Item = u32> {
        self.trees.keys().copied()
    }

    pub fn subvolume(&self, id: u32) -> Option<&StoredSubvolume> {
        self.trees.get(&id)?.subvolume.as_ref()
    }

    /// In the order of their IDs.
    pub fn subvolumes(&self) -> impl Iterator<Item = (u32, &StoredSubvolume)> {
        self.trees.iter().filter_map(|(&id, records)| Some((id, records.subvolume.as_ref()?)))
    }

    /// The ID of the file system that a tree is, or belongs to.
    pub fn file_system_of(&self, tree: u32) -> u32 {
        self.subvolume(tree).map_or(tree, |record| record.fs)
    }

    pub fn snapshot(&self, key: SnapshotKey) -> Option<&StoredSnapshot> {
        self.trees.get(&key.tree)?.snapshots.get(&key.id)
    }

    /// Oldest first.
    pub fn snapshots(&self, tree: u32) -> impl Iterator<Item = &StoredSnapshot> {
        self.trees.get(&tree).into_iter().flat_map(|records| records.snapshots.values())
    }

    pub fn control(&self, tree: u32) -> StoredControl {
        self.trees.get(&tree).and_then(|records| records.control.clone()).unwrap_or_default()
    }

    pub fn last_number(&self, tree: u32) -> u32 {
        self.trees.get(&tree).map_or(0, |records| records.last_number)
    }

    pub fn has_clones(&self, key: SnapshotKey) -> bool {
        self.subvolumes().any(|(_, record)| record.origin == Some(key))
    }

    /// The ancestors of a subvolume, nearest first.
    pub fn sources(&self, id: u32) -> Vec<Source> {
        let source_of = |id: u32| {
            let key = self.subvolume(id)?.origin?;
            let metadata_snap = self.snapshot(key)?.metadata_snap;
            Some(Source { tree: key.tree, metadata_snap, data_snap: key.id })
        };
        let sources = std::iter::successors(source_of(id), |source| source_of(source.tree));
        sources.take(CLONE_DEPTH_MAX).collect()
    }

    /// Panics where it contradicts itself or the fsmap.
    pub fn check(&self, map: &FsMap) {
        for (id, record) in self.subvolumes() {
            assert!(id <= map.last_id && map.file_systems.contains_key(&record.fs));
            let has_origin = record.origin.is_none_or(|key| self.snapshot(key).is_some());
            assert!(has_origin, "the origin of the clone {id} exists");
            let is_needed = self.snapshots(id).next().is_some();
            assert!(record.stage() != Stage::Retained || is_needed, "{id} is retained in vain");
        }
        for (&id, _) in map.file_systems.iter().filter(|(_, fs)| fs.is_subvolume()) {
            let stage = self.subvolume(id).map(StoredSubvolume::stage);
            assert!(matches!(stage, Some(Stage::Active | Stage::Purging)), "{id} may be open");
        }
    }
}
