//! What the osdmap knows of one pool.

use nacre_types::{Epoch, SnapId};
use std::collections::BTreeMap;

/// Most PGs in a pool: bounds the table every daemon computes.
pub const PG_NUM_MAX: u32 = 65_536;
/// Most namespaces of a pool that have snapshots: the osdmap lists them.
pub const SNAP_OWNERS_MAX: usize = 4096;
/// Most snapshots of a namespace other than the default one.
pub const OWNED_SNAPS_MAX: usize = 16_384;
/// Most snapshots of all those namespaces of a pool together.
pub const LISTED_SNAPS_MAX: usize = 131_072;

/// A replicated pool.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pool {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Copies wanted.
    #[prost(uint32, tag = "2")]
    pub size: u32,
    /// Copies without which no write is taken.
    #[prost(uint32, tag = "3")]
    pub min_size: u32,
    #[prost(uint32, tag = "4")]
    pub pg_num: u32,
    /// PGs that placement tells apart, at most `pg_num`.
    #[prost(uint32, tag = "5")]
    pub pgp_num: u32,
    #[prost(uint32, tag = "6")]
    pub rule: u32,
    #[prost(uint64, tag = "7")]
    pub created_ms: u64,
    /// Epoch the pool was made in: its PGs exist from there on.
    #[prost(uint64, tag = "8")]
    created: u64,
    #[prost(string, repeated, tag = "9")]
    pub applications: Vec<String>,
    #[prost(uint64, tag = "10")]
    pub quota_bytes_max: u64,
    #[prost(uint64, tag = "11")]
    pub quota_objects_max: u64,
    /// Newest self-managed snapshot handed out.
    #[prost(uint64, tag = "12")]
    snap_seq: u64,
    /// Snapshots that were removed, to be trimmed; ascending, never touching.
    #[prost(message, repeated, tag = "13")]
    pub removed_snaps: Vec<SnapRange>,
    /// Settings by Ceph's names (`nodelete`, `noscrub`, ...).
    #[prost(btree_map = "string, string", tag = "14")]
    pub options: BTreeMap<String, String>,
    /// Over its quota: writes get `QuotaExceeded`, deletes pass.
    #[prost(bool, tag = "15")]
    pub full: bool,
    /// All its PGs have been active: one that nobody has a copy of was lost, and is not begun anew
    /// unasked.
    #[prost(bool, tag = "16")]
    pub started: bool,
    /// PGs that are to be begun anew where nobody has a copy, by seed, and the epoch in which that
    /// was ordered.
    #[prost(btree_map = "uint32, uint64", tag = "17")]
    pub begun_anew: BTreeMap<u32, u64>,
    /// The snapshots that each namespace has. Those that none has are the default namespace's.
    #[prost(btree_map = "string, message", tag = "18")]
    snap_owners: BTreeMap<String, Snaps>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Snaps {
    #[prost(uint64, repeated, tag = "1")]
    ids: Vec<u64>,
}

/// Snapshots `start..start + length`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SnapRange {
    #[prost(uint64, tag = "1")]
    pub start: u64,
    #[prost(uint64, tag = "2")]
    pub length: u64,
}

/// What one epoch does to a pool's snapshots. A pool's record lists all of them, which is too much
/// to send with each.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapChanges {
    /// The namespace of each new snapshot, oldest first.
    #[prost(string, repeated, tag = "1")]
    created: Vec<String>,
    /// Removed after the new ones were made.
    #[prost(uint64, repeated, tag = "2")]
    removed: Vec<u64>,
}

impl Pool {
    /// The option with the pool's lease barrier and the wall time up to which its rises are booked, as `EPOCH MS`.
    #[doc(hidden)]
    pub const LEASE_BARRIER: &str = "lease_barrier";

    /// OSDs refuse writes to images that were sent with an older osdmap than this.
    #[doc(hidden)]
    pub fn lease_barrier(&self) -> Epoch {
        let epoch = self.options.get(Pool::LEASE_BARRIER).and_then(|it| it.split(' ').next());
        Epoch(epoch.and_then(|it| it.parse().ok()).unwrap_or(0))
    }

    /// The option that the monitors set while one of the pool's OSDs is full.
    pub const NO_SPACE: &str = "no_space";

    /// Whether a boolean option is set to true.
    pub fn has_option(&self, name: &str) -> bool {
        self.options.get(name).is_some_and(|value| value == "true")
    }

    /// The option with which each read waits for a reply from all acting OSDs.
    #[doc(hidden)]
    pub const CONFIRM_READS: &str = "confirm_reads";

    /// The option that turns compression on.
    #[doc(hidden)]
    pub const COMPRESSION_MODE: &str = "compression_mode";
    /// The option that chooses the algorithm.
    #[doc(hidden)]
    pub const COMPRESSION_ALGORITHM: &str = "compression_algorithm";

    /// The algorithm with which OSDs compress the pool's data: `lz4` or `zstd`.
    #[doc(hidden)]
    pub fn compression(&self) -> Option<&str> {
        Self::compression_in(&self.options)
    }

    /// The same, for a pool with these options.
    #[doc(hidden)]
    pub fn compression_in(options: &BTreeMap<String, String>) -> Option<&str> {
        let option = |name: &str| options.get(name).map(String::as_str);
        let is_on = matches!(option(Self::COMPRESSION_MODE), Some("aggressive" | "force"));
        is_on.then(|| option(Self::COMPRESSION_ALGORITHM).unwrap_or("lz4"))
    }

    /// An option in seconds, at most ten years. `None` if it is unset, or 0 as in Ceph.
    pub fn seconds_option(&self, name: &str) -> Option<u64> {
        let seconds: u64 = self.options.get(name)?.parse().ok()?;
        (seconds > 0).then_some(seconds.min(3650 * 86_400))
    }

    pub fn new(
        name: &str,
        size: u32,
        min_size: u32,
        pg_num: u32,
        rule: u32,
        created: Epoch,
    ) -> Pool {
        Pool {
            name: name.into(),
            size,
            min_size,
            pg_num,
            pgp_num: pg_num,
            rule,
            created: created.0,
            ..Pool::default()
        }
    }

    pub fn created(&self) -> Epoch {
        Epoch(self.created)
    }

    /// Whether an OSD may make the PG, empty, if nobody has a copy of it.
    pub fn may_begin(&self, seed: u32) -> bool {
        !self.started || self.begun_anew.contains_key(&seed)
    }

    pub fn snap_seq(&self) -> SnapId {
        SnapId(self.snap_seq)
    }

    /// Hands out the next snapshot id.
    pub fn create_snap(&mut self) -> SnapId {
        self.snap_seq += 1;
        SnapId(self.snap_seq)
    }

    /// The same for a namespace, which [`Pool::has_snap_room`].
    pub fn create_snap_in(&mut self, namespace: &str) -> SnapId {
        let snap = self.create_snap();
        if !namespace.is_empty() {
            self.snap_owners.entry(namespace.into()).or_default().ids.push(snap.0);
        }
        snap
    }

    /// Each named namespace that has snapshots, with their number.
    pub fn snap_counts(&self) -> impl Iterator<Item = (&str, usize)> {
        self.snap_owners.iter().map(|(namespace, snaps)| (namespace.as_str(), snaps.ids.len()))
    }

    /// Whether a namespace may have one more snapshot.
    pub fn has_snap_room(&self, namespace: &str) -> bool {
        let listed: usize = self.snap_owners.values().map(|snaps| snaps.ids.len()).sum();
        let has_own_room = match self.snap_owners.get(namespace) {
            Some(snaps) => snaps.ids.len() < OWNED_SNAPS_MAX,
            None => self.snap_owners.len() < SNAP_OWNERS_MAX,
        };
        namespace.is_empty() || (has_own_room && listed < LISTED_SNAPS_MAX)
    }

    /// The namespace that a snapshot was made for; `None` if there is no such snapshot.
    pub fn snap_owner(&self, snap: SnapId) -> Option<&str> {
        let exists = (1..=self.snap_seq).contains(&snap.0) && !self.snap_is_removed(snap);
        let owner = self.snap_owners.iter().find(|(_, snaps)| snaps.ids.contains(&snap.0));
        exists.then(|| owner.map_or("", |(namespace, _)| namespace))
    }

    pub fn snap_is_removed(&self, snap: SnapId) -> bool {
        self.next_unremoved(snap.0) != snap.0
    }

    /// The first id from `id` on that is not marked removed.
    fn next_unremoved(&self, id: u64) -> u64 {
        let before = self.removed_snaps.partition_point(|range| range.start <= id);
        let range = self.removed_snaps[..before].last();
        range.map_or(id, |range| id.max(range.start.saturating_add(range.length)))
    }

    /// Marks a snapshot removed. False if it never existed or already is.
    pub fn remove_snap(&mut self, snap: SnapId) -> bool {
        if self.snap_owner(snap).is_none() {
            return false;
        }
        self.snap_owners.retain(|_, snaps| {
            snaps.ids.retain(|id| *id != snap.0);
            !snaps.ids.is_empty()
        });
        let at = self.removed_snaps.partition_point(|range| range.start < snap.0);
        self.removed_snaps.insert(at, SnapRange { start: snap.0, length: 1 });
        let mut merged: Vec<SnapRange> = Vec::with_capacity(self.removed_snaps.len());
        for &range in &self.removed_snaps {
            match merged.last_mut() {
                Some(last) if last.start.saturating_add(last.length) == range.start => {
                    last.length = last.length.saturating_add(range.length)
                }
                _ => merged.push(range),
            }
        }
        self.removed_snaps = merged;
        true
    }

    /// What makes this of `before`; `None` if more than its snapshots has changed.
    pub(crate) fn snap_changes_since(&self, before: &Pool) -> Option<SnapChanges> {
        let owner = |id| self.snap_owner(SnapId(id)).unwrap_or_default().to_string();
        let created = (before.snap_seq + 1..=self.snap_seq).map(owner).collect();
        let mut removed = Vec::new();
        for range in &self.removed_snaps {
            let mut id = before.next_unremoved(range.start);
            while id < range.start + range.length {
                removed.push(id);
                id = before.next_unremoved(id + 1);
            }
        }
        let (changes, mut changed) = (SnapChanges { created, removed }, before.clone());
        let is_all = changed.change_snaps(&changes) && changed == *self;
        (is_all && changes != SnapChanges::default()).then_some(changes)
    }

    /// False if they do not fit: a snapshot to remove is not there, or no id is left.
    pub(crate) fn change_snaps(&mut self, changes: &SnapChanges) -> bool {
        if self.snap_seq.saturating_add(changes.created.len() as u64) == SnapId::HEAD.0 {
            return false;
        }
        for namespace in &changes.created {
            self.create_snap_in(namespace);
        }
        changes.removed.iter().all(|&id| self.remove_snap(SnapId(id)))
    }

    /// Whether decoding produced something that placement can work with.
    pub(crate) fn is_sane(&self) -> bool {
        (1..=PG_NUM_MAX).contains(&self.pg_num)
            && (1..=self.pg_num).contains(&self.pgp_num)
            && (1..=16).contains(&self.size)
    }

    pub(crate) fn same_placement(&self, other: &Pool) -> bool {
        (self.size, self.pg_num, self.pgp_num, self.rule)
            == (other.size, other.pg_num, other.pgp_num, other.rule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[test]
    fn the_list_of_owned_snapshots_is_bounded_and_stored() {
        for (owners, each, refused) in [
            (1, OWNED_SNAPS_MAX, "0"),
            (SNAP_OWNERS_MAX, 1, "new"),
            (16, LISTED_SNAPS_MAX / 16, "0"),
        ] {
            let mut pool = Pool::default();
            for at in 0..owners * each {
                pool.create_snap_in(&(at % owners).to_string());
            }
            let mut pool = Pool::decode(&*pool.encode_to_vec()).unwrap();
            assert!(!pool.has_snap_room(refused) && pool.has_snap_room(""), "{owners}");
            assert!(pool.remove_snap(SnapId(1)) && pool.has_snap_room(refused), "{owners}");
        }
    }
}
