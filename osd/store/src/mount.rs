//! Starting a store: superblock, replay, free space.
//!
//! The journal's payload is written in place, key changes go to the index, and the mount ends with
//! a checkpoint that starts a new incarnation: an empty journal, whose former records can never
//! count again.

use crate::allocator::Allocator;
use crate::checkpoint::CheckpointState;
use crate::deferred::Deferred;
use crate::discard::Discards;
use crate::index::cache::Cache;
use crate::index::keys;
use crate::index::listings::Listings;
use crate::index::overlay::Overlay;
use crate::index::references::ReferenceCache;
use crate::index::state::{self, Applied, Checkpointed, Identity};
use crate::io::Io;
use crate::journal::doubt::Dropped;
use crate::journal::record::Record;
use crate::journal::replay::{Found, Walk};
use crate::journal::ring::Ring;
use crate::merge::Merges;
use crate::read::Reads;
use crate::store::{Journal, ReplayReport, Store, StoreConfig};
use crate::{DiskError, DiskSync, Kv, KvOp, OpenError, StoreStats, Superblock, space, superblock};
use bytes::Bytes;
use nacre_types::checksum::{BLOCK, BLOCK_U64};
use nacre_types::{Feature, mutant};
use std::collections::{BTreeMap, VecDeque};

/// Replayed data gathers up to here before it is written in place.
const REPLAY_BYTES_MAX: usize = 64 << 20;

/// No store lives long enough to count or write this far.
const STATE_MAX: u64 = 1 << 62;

impl<K: Kv> Store<K> {
    /// Opens a store, replaying what its journal holds. Refuses what is not this store, or not
    /// whole.
    pub fn mount(
        disk: &mut dyn DiskSync,
        mut kv: K,
        config: StoreConfig,
    ) -> Result<Store<K>, OpenError> {
        let superblock = superblock::inspect(disk)?;
        superblock.rewrite_stale_copy(disk)?;
        let replayed = recover(disk, &mut kv, &superblock)?;
        let applied: Applied = read_state(&kv, keys::APPLIED, "applied position")?;
        let checkpointed: Checkpointed = read_state(&kv, keys::CHECKPOINTED, "checkpoint")?;
        let reserved = read_identity(&kv, &superblock)?.reserved();
        let (stored, space_defect) = match space::load(&kv, &superblock, &reserved) {
            Ok(stored) => (stored, None),
            Err(defect) => (None, Some(defect.0)),
        };
        let space = stored.map_or_else(|| space::scan(&mut kv, &superblock, &reserved), Ok)?;
        let mut merges = Merges::default();
        for (id, number, block) in space.patched {
            merges.add(&id, number, block);
        }
        let granularity = disk.discard_granularity().filter(|_| config.discard);
        let discards = granularity.map(|bytes| Discards::new(bytes, config.discard_bytes_min));
        let journal = Journal {
            ring: Ring { offset: superblock.journal_offset, bytes: superblock.journal_bytes },
            nonce: superblock.nonce(),
            incarnation: checkpointed.incarnation,
            tail: checkpointed.position,
            head: checkpointed.position,
            in_flight: None,
            committed: (checkpointed.seq, checkpointed.position),
        };
        let mut store = Store {
            kv,
            raising: None,
            journal,
            overlay: Overlay::new(checkpointed.seq + 1),
            cache: Cache::new(config.cache_objects, config.cache_shards),
            listings: Listings::default(),
            references: ReferenceCache::new(config.cache_references),
            allocator: Allocator::new(space.free, space.total),
            omap_usage: space.omaps,
            block_usage: space.blocks,
            keeper: space.keeper,
            space_defect,
            reserved,
            deferred: Deferred::default(),
            checkpoint: CheckpointState::Idle,
            reclaiming: false,
            discards,
            reads: Reads::default(),
            fetches: 0,
            merges,
            rewrite: None,
            attempt: None,
            io: Io::default(),
            events: VecDeque::new(),
            stats: StoreStats::default(),
            next_number: applied.next_number,
            unflushed_number: applied.next_number,
            applied,
            failed: false,
            replayed,
            config,
            superblock,
        };
        store.claim_spilled()?;
        store.maintain();
        Ok(store)
    }
}

fn read_state<K: Kv, M: prost::Message + Default>(
    kv: &K,
    key: &[u8],
    what: &'static str,
) -> Result<M, OpenError> {
    let value = kv.get(key)?.ok_or(OpenError::IndexLost { what })?;
    state::decode(&value)
        .ok_or_else(|| OpenError::IndexCorrupt(format!("its {what} does not decode")))
}

/// Fails unless the index belongs to this device.
pub(crate) fn read_identity<K: Kv>(kv: &K, superblock: &Superblock) -> Result<Identity, OpenError> {
    let identity: Identity = read_state(kv, keys::IDENTITY, "identity")?;
    if identity.osd_uuid != superblock.osd_uuid {
        let (found, expected) = (identity.osd_uuid, superblock.osd_uuid.clone());
        return Err(OpenError::ForeignIndex { found, expected });
    }
    Ok(identity)
}

/// Brings device and index to the end of the journal, and leaves the journal empty.
pub(crate) fn recover<K: Kv>(
    disk: &mut dyn DiskSync,
    kv: &mut K,
    superblock: &Superblock,
) -> Result<ReplayReport, OpenError> {
    read_identity(kv, superblock)?;
    let applied: Applied = read_state(kv, keys::APPLIED, "applied position")?;
    let from: Checkpointed = read_state(kv, keys::CHECKPOINTED, "checkpoint")?;
    let sane =
        |seq, position| seq <= STATE_MAX && position <= STATE_MAX && position % BLOCK_U64 == 0;
    if !sane(from.seq, from.position)
        || !sane(applied.seq, applied.position)
        || applied.next_number > STATE_MAX
    {
        return Err(OpenError::IndexCorrupt(format!(
            "its positions make no sense: {from:?}, {applied:?}"
        )));
    }
    // A daemon that died may have left records in the device's cache. The index must not know of
    // one that a power cut, or a flush that fails, can still take away.
    disk.flush()?;
    let mut walk = Walk {
        disk,
        ring: Ring { offset: superblock.journal_offset, bytes: superblock.journal_bytes },
        nonce: superblock.nonce(),
        incarnation: from.incarnation,
        position: from.position,
        seq: from.seq + 1,
        tail: from.position,
    };
    let mut replay =
        Replay { kv, applied, pending: BTreeMap::new(), report: ReplayReport::default() };
    let mut end = (from.seq, from.position);
    let mut last: Option<Found> = None;
    let stopped = loop {
        match walk.step()? {
            Ok(found) => {
                if let Some(committed) = last.replace(found) {
                    end = replay.accept(walk.disk, superblock, committed)?;
                }
            }
            Err(reason) => break reason,
        }
    };
    let corrupt = |seq, position, reason| OpenError::JournalCorrupt { seq, position, reason };
    if let Some(seq) = walk.later_record()? {
        let reason = format!("{stopped}; record {seq} is there");
        return Err(corrupt(walk.seq, walk.position, reason));
    }
    replay.report.stopped = stopped;
    let mut dropped = Dropped::Nothing;
    if let Some(found) = last.filter(|_| !mutant!(ReplayStopsEarly)) {
        let committed = found.record.header.stamp.seq <= applied.seq;
        let whole = match found.damaged.first() {
            _ if committed || mutant!(ReplayUnchecked) => Ok(()),
            Some(at) => Err(format!(
                "its data for block {} has a wrong checksum",
                found.record.payload[*at].0
            )),
            None => walk.direct_matches(&found.record)?,
        };
        match whole {
            Ok(()) => end = replay.accept(walk.disk, superblock, found)?,
            Err(reason) => {
                (replay.report.stopped, dropped) = (reason, Dropped::Changes(found.record.ops));
            }
        }
    }
    if walk.is_at_damaged_head()? {
        dropped = Dropped::Unknown;
    }
    replay.report.dropped = !matches!(dropped, Dropped::Nothing);
    if end.0 < applied.seq {
        let reason =
            format!("{}; the index has records up to {}", replay.report.stopped, applied.seq);
        return Err(corrupt(end.0 + 1, end.1, reason));
    }
    replay.write_back(walk.disk)?;
    walk.disk.flush()?;
    let Replay { kv, report, .. } = replay;
    let checkpointed =
        Checkpointed { seq: end.0, position: end.1, incarnation: from.incarnation + 1 };
    let value = state::encode(&checkpointed);
    let mut ops = vec![KvOp::Put { key: keys::CHECKPOINTED.to_vec(), value }];
    // The checkpoint hides the dropped record from later mounts, so the marks go with it.
    if superblock.level().has(Feature::DoubtfulLogs) {
        ops.extend(dropped.marks(kv)?);
    }
    kv.write(ops)?;
    kv.flush_sync()?;
    Ok(report)
}

struct Replay<'a, K> {
    kv: &'a mut K,
    applied: Applied,
    /// The newest bytes of blocks to be written in place.
    pending: BTreeMap<u64, Bytes>,
    report: ReplayReport,
}

impl<K: Kv> Replay<'_, K> {
    /// Takes a committed record; returns its number and the position after it.
    fn accept(
        &mut self,
        disk: &mut dyn DiskSync,
        superblock: &Superblock,
        found: Found,
    ) -> Result<(u64, u64), OpenError> {
        let Found { record: Record { header, payload, mut ops, .. }, payload: bytes, damaged } =
            found;
        let blocks = superblock.data_offset / BLOCK_U64
            ..superblock.data_offset / BLOCK_U64 + superblock.data_blocks;
        for (at, (block, _)) in payload.into_iter().enumerate() {
            if !blocks.contains(&block) {
                let what =
                    format!("record {} writes block {block}, outside the data", header.stamp.seq);
                return Err(OpenError::IndexCorrupt(what));
            }
            if damaged.contains(&at) {
                // In place lies either what this was (written back before) or something whose
                // checksum betrays it.
                self.report.damaged_blocks += 1;
                continue;
            }
            self.pending.insert(block, bytes.slice(at * BLOCK..(at + 1) * BLOCK));
        }
        let (seq, position) = (header.stamp.seq, header.stamp.position + header.total_bytes());
        if mutant!(OmapLostInReplay) {
            ops.retain(|op| match op {
                KvOp::Delete { key } | KvOp::DeleteRange { first: key, .. } => {
                    !key.starts_with(keys::OMAPS.0)
                }
                KvOp::Put { .. } => true,
            });
        }
        if seq > self.applied.seq {
            let applied = Applied { seq, position, next_number: header.next_number };
            ops.push(KvOp::Put { key: keys::APPLIED.to_vec(), value: state::encode(&applied) });
            self.kv.write(ops)?;
        }
        self.report.records += 1;
        self.report.transactions += u64::from(header.transactions);
        self.report.bytes += header.total_bytes();
        if self.pending.len() * BLOCK > REPLAY_BYTES_MAX {
            self.write_back(disk)?;
        }
        Ok((seq, position))
    }

    fn write_back(&mut self, disk: &mut dyn DiskSync) -> Result<(), DiskError> {
        for (block, bytes) in std::mem::take(&mut self.pending) {
            disk.write_at(block * BLOCK_U64, &bytes)?;
        }
        Ok(())
    }
}
