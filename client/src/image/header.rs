//! The header object: what an image is, read as one and changed under its version.

use super::ImageInfo;
use super::families::Spread;
use super::layout::{Layout, header_name};
use super::metadata::{self, Metadata};
use super::mirror::Seal;
use super::protection::is_hidden;
use crate::{ErrorCode, Object, ObjectRequest, OpError, Pool, Response, Result, SnapContext};
use bytes::Bytes;
use nacre_types::EVersion;
use nacre_wire::op::{ObjectOpKind, Rollback, Source};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

const FIELDS_KEY: &str = "header";
const SNAP_PREFIX: &str = "snap.";
/// A feature that a client must know to open the image: clones and rollbacks.
const FEATURE_CLONES: u64 = 1;
/// Set only for the moment in which a move is decided: an older client could remove both images.
const FEATURE_MOVING: u64 = 2;
/// Set while a snapshot is protected: an older client would remove it.
const FEATURE_PROTECTION: u64 = 4;
/// Set on a mirrored image that is not the primary: an older client would write to it.
const FEATURE_SEALED: u64 = 8;
/// Set while a diff is applied: an older client would use the half-changed content.
const FEATURE_UNDO: u64 = 16;
const FEATURES_KNOWN: u64 =
    FEATURE_CLONES | FEATURE_MOVING | FEATURE_PROTECTION | FEATURE_SEALED | FEATURE_UNDO;
/// Most snapshots of an image: a write to an object that has seen none of them carries them all.
pub const SNAPSHOTS_MAX: usize = 4000;
/// How often a change is tried again when others change the header at the same time.
pub(super) const UPDATE_ATTEMPTS: usize = 100;

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Fields {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) size: u64,
    #[prost(uint32, tag = "3")]
    pub(super) order: u32,
    /// Set whenever it is written.
    #[prost(uint64, tag = "4")]
    pub(super) features: u64,
    /// Newest snapshot the image ever had.
    #[prost(uint64, tag = "5")]
    pub(super) snap_seq: u64,
    #[prost(uint64, tag = "6")]
    pub(super) created_ms: u64,
    /// Its removal has begun: it can only be removed further.
    #[prost(bool, tag = "7")]
    pub(super) removing: bool,
    /// It is being filled: nobody can open it until that is done.
    #[prost(bool, tag = "8")]
    pub(super) incomplete: bool,
    /// The first of a line of clones: data objects of all of them lie side by side. Empty: this
    /// one.
    #[prost(string, tag = "9")]
    pub(super) family: String,
    /// Images at a snapshot, the nearest first: an object that this image lacks is what the first
    /// of them has. They stay as they are until all of them go.
    #[prost(message, repeated, tag = "10")]
    pub(super) sources: Vec<Source>,
    /// Size of what this was cloned from.
    #[prost(uint64, tag = "11")]
    pub(super) cloned_bytes: u64,
    /// What this was cloned from, until that has been told that it is needed no more.
    #[prost(message, optional, tag = "12")]
    pub(super) parent: Option<Parent>,
    /// In force, oldest first.
    #[prost(message, repeated, tag = "13")]
    pub(super) rollbacks: Vec<Rollback>,
    /// Objects up to here may have to be settled before sources and rollbacks can go.
    #[prost(uint64, tag = "15")]
    pub(super) unsettled_bytes: u64,
    /// Removed: the name and the data are gone, clones need some snapshots.
    #[prost(bool, tag = "14")]
    pub(super) removed: bool,
    /// What programs note about the image.
    #[prost(btree_map = "string, string", tag = "16")]
    pub(super) metadata: Metadata,
    /// Not 0: writes wait, for a snapshot of several images. Names that attempt.
    #[prost(fixed64, tag = "17")]
    pub(super) hold: u64,
    /// The snapshot that it was cloned from, if it is in another family than that. It only informs.
    #[prost(message, optional, tag = "18")]
    pub(super) origin: Option<Parent>,
    #[prost(message, optional, tag = "19")]
    pub(super) seal: Option<Seal>,
    /// The snapshot from before a change that has not ended.
    #[prost(uint64, optional, tag = "20")]
    pub(super) undo: Option<u64>,
}

impl Fields {
    pub(super) fn family<'a>(&'a self, id: &'a str) -> &'a str {
        if self.family.is_empty() { id } else { &self.family }
    }
}

/// A snapshot of an image, by ids.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Parent {
    #[prost(string, tag = "1")]
    pub image: String,
    #[prost(uint64, tag = "2")]
    pub snapshot: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct SnapshotRecord {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) size: u64,
    #[prost(uint64, tag = "3")]
    pub(super) created_ms: u64,
    /// Its removal has begun.
    #[prost(bool, tag = "4")]
    pub(super) removing: bool,
    /// Removed as far as anybody can see; clones or a rollback need its data.
    #[prost(bool, tag = "5")]
    pub(super) removed: bool,
    /// Ids of the images that were cloned from it and still need it.
    #[prost(string, repeated, tag = "6")]
    pub(super) clones: Vec<String>,
    /// In force when it was taken.
    #[prost(message, repeated, tag = "7")]
    pub(super) rollbacks: Vec<Rollback>,
    /// Writes keep it, but some writer may not know of it yet: nobody sees it.
    #[prost(bool, tag = "8")]
    pub(super) pending: bool,
    /// From level 2, once it has had a clone. An older client may drop it, which loses no data.
    #[prost(message, optional, tag = "9")]
    pub(super) spread: Option<Spread>,
}

impl SnapshotRecord {
    pub(super) fn usable(&self) -> bool {
        !self.removing && !self.removed && !self.pending
    }
}

/// A snapshot of an image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    pub id: u64,
    pub name: String,
    pub size: u64,
    pub created_ms: u64,
    /// Ids of images that were cloned from it and share its data.
    pub clones: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) fields: Fields,
    /// By id, those being removed included.
    pub(super) snaps: BTreeMap<u64, SnapshotRecord>,
    pub(super) version: EVersion,
}

impl Header {
    pub(super) fn new(fields: Fields) -> Header {
        Header { fields, snaps: BTreeMap::new(), version: EVersion::ZERO }
    }

    /// Reads it; `NotFound` if there is none.
    pub(super) async fn read(pool: &Pool, id: &str) -> Result<Header> {
        Header::read_from(&pool.object(header_name(id)), id).await
    }

    /// The read of its fields, and what finds the newest snapshot in the reply.
    pub(super) fn newest_snapshot_query() -> (ObjectOpKind, fn(&Response) -> Option<u64>) {
        let read = ObjectRequest::new().omap_get([FIELDS_KEY]).ops.pop().and_then(|op| op.kind);
        let newest = |response: &Response| {
            let (_, fields) = response.pairs(0).ok()?.0.pop()?;
            Some(Fields::decode(fields).ok()?.snap_seq)
        };
        (read.expect("the request has one operation"), newest)
    }

    pub(super) async fn read_from(object: &Object, id: &str) -> Result<Header> {
        loop {
            if let Some(header) = Header::read_once(object, id).await? {
                return Ok(header);
            }
        }
    }

    /// `None` if it changed between two pages of its snapshots.
    async fn read_once(object: &Object, id: &str) -> Result<Option<Header>> {
        let request = ObjectRequest::new().omap_get([FIELDS_KEY]).omap_list("", SNAP_PREFIX, 0);
        let response = object.run(request).await?;
        let damaged = |what: &str| {
            OpError::new(ErrorCode::Io, format!("the header of image id {id} is damaged: {what}"))
        };
        let (pairs, _) = response.pairs(0)?;
        if pairs.is_empty() && response.pairs(1)?.0.is_empty() {
            // What a lock on a removed header leaves.
            return Err(OpError::new(ErrorCode::NotFound, format!("there is no image id {id}")));
        }
        let fields = pairs.first().ok_or_else(|| damaged("it has no fields"))?;
        let fields =
            Fields::decode(&fields.1[..]).map_err(|_| damaged("its fields do not decode"))?;
        if fields.features & !FEATURES_KNOWN != 0 {
            let text = format!(
                "image {} uses features that this version does not know ({:#x}): upgrade the client",
                fields.name,
                fields.features & !FEATURES_KNOWN
            );
            return Err(OpError::new(ErrorCode::NotSupported, text));
        }
        let (mut pairs, mut more) = response.pairs(1)?;
        let mut bytes = 0;
        object.pool().count_listed(&mut bytes, &pairs)?;
        while let Some((last, _)) = pairs.last().filter(|_| more) {
            let page = object.run(ObjectRequest::new().omap_list(last, SNAP_PREFIX, 0)).await?;
            if page.version() != response.version() {
                return Ok(None);
            }
            let (rest, yet_more) = page.pairs(0)?;
            object.pool().count_listed(&mut bytes, &rest)?;
            more = yet_more && !rest.is_empty();
            pairs.extend(rest);
        }
        let mut snaps = BTreeMap::new();
        for (key, value) in pairs {
            let number =
                key.strip_prefix(SNAP_PREFIX.as_bytes()).and_then(|n| std::str::from_utf8(n).ok());
            let number = number.and_then(|n| u64::from_str_radix(n, 16).ok());
            let record = SnapshotRecord::decode(&value[..]).ok();
            let (number, record) =
                number.zip(record).ok_or_else(|| damaged("a snapshot does not decode"))?;
            snaps.insert(number, record);
        }
        Ok(Some(Header { fields, snaps, version: response.version() }))
    }

    /// Makes it: `AlreadyExists` if the id is taken.
    pub(super) async fn create(&self, pool: &Pool, id: &str) -> Result<()> {
        metadata::check(&self.fields.metadata)?;
        let request = ObjectRequest::new().create(true).omap_set([self.fields_pair()]);
        pool.object(header_name(id)).run(request).await.map(drop)
    }

    /// The request that stores it with all its snapshots.
    pub(super) fn writing_whole(&self) -> ObjectRequest {
        let snaps = self.snaps.iter().map(|(&id, record)| (snap_key(id), record.encode_to_vec()));
        ObjectRequest::new().omap_set([self.fields_pair()]).omap_set(snaps)
    }

    /// The request after which release 869d5aa refuses this header, which that release wrote.
    pub(super) fn closing_to_old_clients(&self) -> ObjectRequest {
        let fields = Fields { features: FEATURE_CLONES, ..self.fields.clone() }.encode_to_vec();
        ObjectRequest::new().assert_version(self.version).omap_set([(FIELDS_KEY, fields)])
    }

    fn fields_pair(&self) -> (&'static str, Bytes) {
        let fields = &self.fields;
        let needs_clones = !fields.family.is_empty() || !fields.rollbacks.is_empty();
        let bit = |feature: u64, is_set: bool| if is_set { feature } else { 0 };
        let features = bit(FEATURE_CLONES, needs_clones)
            | bit(FEATURE_SEALED, fields.seal.is_some())
            | bit(FEATURE_UNDO, fields.undo.is_some())
            | bit(FEATURE_MOVING, super::relocate::is_undecided(fields))
            | bit(FEATURE_PROTECTION, self.protected().next().is_some());
        (FIELDS_KEY, Fields { features, ..fields.clone() }.encode_to_vec().into())
    }

    /// Changes it as `change` says, reading anew and trying again while others change it too.
    pub(super) async fn update(
        pool: &Pool,
        id: &str,
        mut change: impl FnMut(&mut Header) -> Result<()>,
    ) -> Result<Header> {
        for attempt in 0..UPDATE_ATTEMPTS {
            super::backoff::before_attempt(pool.cluster(), attempt).await;
            let before = Header::read(pool, id).await?;
            let mut after = before.clone();
            change(&mut after)?;
            if after == before {
                return Ok(after);
            }
            match after.write(pool, id, &before).await {
                Err(error) if error.code == ErrorCode::Canceled => continue,
                Err(error) => return Err(error),
                Ok(version) => return Ok(Header { version, ..after }),
            }
        }
        let text = format!("the header of image id {id} is being changed concurrently: try again");
        Err(OpError::new(ErrorCode::Busy, text))
    }

    async fn write(&self, pool: &Pool, id: &str, before: &Header) -> Result<EVersion> {
        self.must_have_room(0)?;
        metadata::check(&self.fields.metadata)?;
        let changed = self.snaps.iter().filter(|(id, record)| before.snaps.get(id) != Some(record));
        let changed =
            changed.map(|(&id, record)| (snap_key(id), Bytes::from(record.encode_to_vec())));
        let gone =
            before.snaps.keys().filter(|id| !self.snaps.contains_key(id)).map(|&id| snap_key(id));
        let (fields_key, fields) = self.fields_pair();
        let request = ObjectRequest::new()
            .assert_version(before.version)
            .omap_set(changed.chain([(fields_key.to_string(), fields)]))
            .omap_remove(gone);
        Ok(pool.object(header_name(id)).run(request).await?.version())
    }

    /// `TooLarge` if so many more snapshots would pass the limit.
    pub(super) fn must_have_room(&self, more: usize) -> Result<()> {
        if self.snaps.len() + more <= SNAPSHOTS_MAX {
            return Ok(());
        }
        let text = format!("an image has at most {SNAPSHOTS_MAX} snapshots: remove some first");
        Err(OpError::new(ErrorCode::TooLarge, text))
    }

    /// Fails once the image's removal has begun.
    pub(super) fn must_stay(&self) -> Result<()> {
        if !self.fields.removing {
            return Ok(());
        }
        let text =
            format!("image '{}' is partly removed: remove it again to finish", self.fields.name);
        Err(OpError::new(ErrorCode::Busy, text))
    }

    pub(super) fn layout(&self) -> Result<Layout> {
        Layout::new(self.fields.order)
    }

    /// Snapshots that can be used, oldest first.
    pub(super) fn snapshots(&self) -> Vec<Snapshot> {
        self.snapshots_and_points().into_iter().filter(|one| !is_hidden(&one.name)).collect()
    }

    pub(super) fn snapshots_and_points(&self) -> Vec<Snapshot> {
        let usable = self.snaps.iter().filter(|(_, record)| record.usable());
        let snapshot = |(&id, record): (&u64, &SnapshotRecord)| Snapshot {
            id,
            name: record.name.clone(),
            size: record.size,
            created_ms: record.created_ms,
            clones: record.clones.clone(),
        };
        usable.map(snapshot).collect()
    }

    pub(super) fn snapshot(&self, name: &str) -> Result<Snapshot> {
        self.snapshots_and_points().into_iter().find(|one| one.name == name).ok_or_else(|| {
            let text = format!("image {} has no snapshot '{name}'", self.fields.name);
            OpError::new(ErrorCode::NotFound, text)
        })
    }

    pub(super) fn snap_context(&self) -> SnapContext {
        let snaps: Vec<u64> = self
            .snaps
            .iter()
            .rev()
            .filter(|(_, record)| !record.removing)
            .map(|(&id, _)| id)
            .collect();
        SnapContext { seq: self.fields.snap_seq, snaps, rollbacks: self.fields.rollbacks.clone() }
    }

    /// For reads at a snapshot.
    pub(super) fn context_at(&self, snapshot: u64) -> SnapContext {
        let rollbacks = self.snaps.get(&snapshot).map(|record| record.rollbacks.clone());
        SnapContext { rollbacks: rollbacks.unwrap_or_default(), ..SnapContext::default() }
    }

    /// Begins the removal of pending snapshots that nobody is going to complete.
    pub(super) fn drop_pending(&mut self, is_given_up: impl Fn(u64, &SnapshotRecord) -> bool) {
        for (&id, record) in self.snaps.iter_mut().filter(|(_, record)| record.pending) {
            record.removed |= is_given_up(id, record);
        }
        self.drop_unneeded();
    }

    /// Whether the removal of some snapshot has begun and not ended.
    pub(super) fn has_removals(&self) -> bool {
        self.snaps.values().any(|record| record.removing)
    }

    /// `AlreadyExists` if there is a snapshot of that name.
    pub(super) fn must_lack_snapshot(&self, name: &str) -> Result<()> {
        if !self.snaps.values().any(|record| record.name == name && record.usable()) {
            return Ok(());
        }
        let text = format!("image {} has a snapshot '{name}' already", self.fields.name);
        Err(OpError::new(ErrorCode::AlreadyExists, text))
    }

    /// Begins the removal of snapshots that were only kept for others, and are needed no more.
    pub(super) fn drop_unneeded(&mut self) {
        let mut needed: BTreeSet<u64> = self.fields.rollbacks.iter().map(|one| one.to).collect();
        // Rollbacks lead to older snapshots.
        for (id, record) in self.snaps.iter_mut().rev() {
            let is_used =
                !record.clones.is_empty() || (record.awaits_clones() && !self.fields.removing);
            record.removing |= record.removed && !is_used && !needed.contains(id);
            if !record.removing {
                needed.extend(record.rollbacks.iter().map(|one| one.to));
            }
        }
    }

    pub(super) fn info(&self, id: &str) -> ImageInfo {
        let layout = self.layout().ok();
        ImageInfo {
            name: self.fields.name.clone(),
            id: id.into(),
            size: self.fields.size,
            order: self.fields.order,
            object_bytes: layout.map_or(0, |layout| layout.object_bytes()),
            objects: layout.map_or(0, |layout| layout.objects(self.fields.size)),
            created_ms: self.fields.created_ms,
            snapshots: self.snapshots(),
            incomplete: self.fields.incomplete
                || self.fields.seal.as_ref().is_some_and(|seal| seal.point.is_none()),
            removing: self.fields.removing,
            family: self.fields.family(id).into(),
            parent: self.fields.origin.clone().or_else(|| self.fields.parent.clone()),
            metadata: self.fields.metadata.clone(),
        }
    }
}

fn snap_key(id: u64) -> String {
    format!("{SNAP_PREFIX}{id:016x}")
}
