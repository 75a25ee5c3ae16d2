//! Moves the scattered blocks of an object into one run, a window at a time, and may compress them.
//!
//! ```text
//!   find a window -> plan -> read it -> plan again -> write the copy, and switch all users of
//!                              |                      its blocks in one journal record
//!                              +-- a transaction on the object cancels the rewrite
//! ```
//!
//! No reader sees a change. Checksums are carried over, the object's clones go on sharing what they
//! shared, and the old blocks pass through the quarantine like any that a write frees.
//!
//! A block moves with the newest member of the family that maps it. So the blocks that only snapshots
//! still have are gathered too. Left behind, they would cut the head's old place into short runs.

mod compress;

use crate::apply::{Change, shard_count};
use crate::index::cache::Object;
use crate::index::keys::ShardKey;
use crate::index::onode::Onode;
use crate::index::references::{CHUNK_BLOCKS, References};
use crate::index::shard::SHARD_BLOCKS;
use crate::packed::{Algorithm, Unit, disk_blocks, is_packed};
use crate::store::Store;
use crate::write::locate;
use crate::{Kv, ObjectStore as _, StoreError};
use compress::Layout;
use nacre_types::checksum::{BLOCK, BLOCK_U64, crc32};
use nacre_types::{Feature, ObjectId, SnapId, buggify, mutant, reached};
use nacre_wire::{Data, Transaction};
use std::collections::BTreeMap;
use std::ops::Range;

/// A window is 1 MiB, which a hard disk reads in about the time of one seek.
const WINDOW_SHARDS: u32 = 4;
const WINDOW_BLOCKS: u64 = WINDOW_SHARDS as u64 * SHARD_BLOCKS as u64;
/// A window in more runs than this is scattered.
const RUNS_MAX: usize = 4;
/// One step and one record switch all users of a block. So one that more clones share stays.
const CLONES_MAX: usize = 256;

/// The simulator's objects are small and young, so it also has them rewritten without a gain.
const NEEDLESS: &str = "store: needless rewrites";

/// The window that is being read. Its blocks are logical ones.
#[derive(Debug)]
pub(crate) struct Rewrite {
    /// A head, or a clone.
    subject: ObjectId,
    blocks: Range<u64>,
    /// Those of them that are being read.
    read: Vec<u64>,
    needs_gain: bool,
    algorithm: Option<Algorithm>,
}

/// The object whose windows are being tried, and how many of them have to be tried again: there was no
/// room for them, or they were not read, or they have changed.
#[derive(Debug)]
pub(crate) struct Attempt {
    subject: ObjectId,
    open_windows: u32,
}

/// A logical block that can move, and the members of the family that map it.
struct Move {
    block: u64,
    from: u64,
    crc: u32,
    users: Vec<usize>,
    /// The number of their shards, which is that of the references that move.
    shards: u32,
}

/// What can move in a window, and what that would gain.
#[derive(Default)]
struct Plan {
    moves: Vec<Move>,
    /// The disk blocks that would become free.
    freed: u64,
    is_less_scattered: bool,
}

/// The subject and its older clones, taken out of the cache. The subject is the first.
type Family = Vec<(ObjectId, Box<Object>)>;

/// The number of separate reads that these disk blocks take. Holes are left out.
fn runs(addresses: impl IntoIterator<Item = u64>) -> usize {
    let (mut last, mut count) = (0..0, 0);
    for blocks in addresses.into_iter().filter(|&address| address != 0).map(disk_blocks) {
        count += usize::from(blocks != last && blocks.start != last.end);
        last = blocks;
    }
    count
}

impl<K: Kv> Store<K> {
    /// The bytes of the first window from `offset` on that is scattered, or that may compress.
    pub(crate) fn scattered_window(
        &self,
        id: &ObjectId,
        offset: u64,
        algorithm: Option<Algorithm>,
    ) -> Result<Option<Range<u64>>, StoreError> {
        let onode = self.with_onode(id, Onode::default(), Onode::clone)?;
        let size = onode.size;
        let runs_max = match id.snap.is_head() {
            _ if buggify(NEEDLESS) => 0,
            true => RUNS_MAX,
            false => 1,
        };
        let compresses = self.allowed(algorithm).is_some_and(|it| onode.compression != it as u32);
        if size <= if compresses { 1 } else { runs_max as u64 } * BLOCK_U64 {
            return Ok(None);
        }

        let newer = self.newer_member(id)?;
        let window_bytes = WINDOW_BLOCKS * BLOCK_U64;
        for window in offset.div_ceil(window_bytes)..size.div_ceil(window_bytes) {
            let first = window as u32 * WINDOW_SHARDS;
            let mut blocks = Vec::new();
            for index in first..(first + WINDOW_SHARDS).min(shard_count(size)) {
                let own = self.shard_copy(id, &onode, index)?.into_iter().flat_map(|it| it.blocks);
                match &newer {
                    None => blocks.extend(own),
                    Some((_, newer)) if newer.shard_key(index) == onode.shard_key(index) => {}
                    Some((newer_id, newer)) => {
                        let theirs = self.shard_copy(newer_id, newer, index)?;
                        let is_left = |&(at, address): &(usize, u64)| {
                            !is_packed(address)
                                && theirs.as_ref().is_none_or(|it| it.blocks[at] != address)
                        };
                        blocks.extend(own.enumerate().filter(is_left).map(|(_, address)| address));
                    }
                }
            }
            if compresses && compress::may_shrink(&blocks) || runs(blocks) > runs_max {
                return Ok(Some(window * window_bytes..size.min((window + 1) * window_bytes)));
            }
        }
        Ok(None)
    }

    /// The next clone after this one, or the head. A clone without either compares with nothing.
    fn newer_member(&self, id: &ObjectId) -> Result<Option<(ObjectId, Onode)>, StoreError> {
        if id.snap.is_head() {
            return Ok(None);
        }
        let newer = self.list(&id.key(), false, &id.head().key(), 1)?.pop().unwrap_or(id.head());
        let onode = self.with_onode(&newer, Onode::default(), Onode::clone)?;
        Ok(Some((newer, onode)))
    }

    fn allowed(&self, algorithm: Option<Algorithm>) -> Option<Algorithm> {
        algorithm.filter(|_| self.superblock.level().has(Feature::Compression))
    }

    /// Starts to read a window, unless nothing would be gained.
    pub(crate) fn read_for_rewrite(
        &mut self,
        token: u64,
        subject: &ObjectId,
        bytes: Range<u64>,
        algorithm: Option<Algorithm>,
    ) -> Result<bool, StoreError> {
        // Whole blocks, because the last one's checksum also covers the zeroes after the end.
        let blocks = bytes.start / BLOCK_U64..bytes.end.div_ceil(BLOCK_U64);
        let mut rewrite = Rewrite {
            subject: subject.clone(),
            blocks,
            read: Vec::new(),
            needs_gain: !buggify(NEEDLESS),
            algorithm: self.allowed(algorithm),
        };
        let moving =
            |_: &mut _, _: &mut _, plan: Plan| Vec::from_iter(plan.moves.iter().map(|it| it.block));
        let planned = if self.failed { Ok(Vec::new()) } else { self.with_plan(&rewrite, moving) };

        self.rewrite = None;
        self.attempt.take_if(|attempt| attempt.subject != *subject);
        let attempt = self
            .attempt
            .get_or_insert_with(|| Attempt { subject: subject.clone(), open_windows: 0 });

        // A window that damage has kept from being planned is to be tried again after the repair.
        if !planned.as_ref().is_ok_and(Vec::is_empty) || !self.allocator.can_spare(WINDOW_BLOCKS) {
            attempt.open_windows += 1;
        }
        rewrite.read = planned?;
        if rewrite.read.is_empty() {
            return Ok(false);
        }

        let ranges = rewrite.read.iter().map(|block| block * BLOCK_U64..(block + 1) * BLOCK_U64);
        self.read_in_background(token, subject, &Vec::from_iter(ranges));
        self.rewrite = Some(rewrite);
        Ok(true)
    }

    /// Cancels the rewrite if the transaction may change what was read for it.
    #[inline]
    pub(crate) fn cancel_rewrite_by(&mut self, transaction: &Transaction) {
        let is_touched = |attempt: &&mut Attempt| transaction.objects().contains(&attempt.subject);
        if let Some(attempt) = self.attempt.as_mut().filter(is_touched) {
            attempt.open_windows = attempt.open_windows.saturating_add(1);
            self.rewrite.take_if(|_| !mutant!(RewriteUndoesWrite));
        }
    }

    /// The window that was read has moved, or would gain nothing from that.
    fn close_window(&mut self) {
        self.attempt.as_mut().expect("a rewrite is part of an attempt").open_windows -= 1;
    }

    /// Ends the attempt on an object, and returns whether no window has to be tried again.
    fn end_attempt(&mut self, subject: &ObjectId) -> bool {
        self.rewrite = None;
        self.attempt.take().is_none_or(|it| it.subject != *subject || it.open_windows == 0)
    }

    /// Writes what was read to one run. Returns the number of blocks that have moved.
    pub(crate) fn write_rewrite(&mut self, token: u64, data: &Data) -> Result<u64, StoreError> {
        let Some(rewrite) = self.rewrite.take().filter(|_| !self.failed) else {
            reached("rewrite: cancelled by a write");
            return Ok(0);
        };
        let bytes_of = |one: &Move| {
            let at = rewrite.read.binary_search(&one.block).expect("it was read") * BLOCK;
            &data.bytes[at..at + BLOCK]
        };

        let moved = self.with_plan(&rewrite, |store, family, mut plan| {
            // More can move now if a newer clone has gone. That is for the next walk.
            let moves = &mut plan.moves;
            if moves.iter().any(|one| rewrite.read.binary_search(&one.block).is_err()) {
                return Ok(0);
            }
            if mutant!(RewriteUndoesWrite) {
                moves.iter_mut().for_each(|one| one.crc = crc32(bytes_of(one)));
            }
            // Replay would take a record whose data fails its checksums for a torn one.
            if moves.is_empty() || moves.iter().any(|one| crc32(bytes_of(one)) != one.crc) {
                return Ok(0);
            }

            let layout = Layout::of(rewrite.algorithm, moves.iter().map(bytes_of));
            let is_smaller = layout.blocks() <= plan.freed - plan.freed.div_ceil(8);
            let is_better = plan.is_less_scattered && layout.blocks() <= plan.freed;
            if !is_smaller && !is_better && rewrite.needs_gain {
                store.close_window();
                return Ok(0);
            }
            let first = match rewrite.subject.snap.is_head() {
                true => store.allocator.run(layout.blocks()),
                false => store.allocator.run_for_clone(layout.blocks()),
            };
            let Some(first) = first else { return Ok(0) };
            store.close_window();

            if store.overlay.top().record_bytes() > store.record_bytes_max() {
                store.overlay.push_layer();
            }
            store.switch_users(family, moves, &layout.addresses(first))?;
            let crcs = layout.bytes.chunks(BLOCK).map(crc32).collect();
            store.write_run(first, layout.bytes.into(), crcs);

            let layer = store.overlay.top();
            layer.transactions += 1;
            layer.tokens.push(token);
            store.stats.transactions += 1;
            Ok(moves.len() as u64)
        })?;

        // Half a switch must not reach the journal.
        let moved = moved.inspect_err(|error: &StoreError| self.fail(error.clone()))?;
        self.maintain();
        Ok(moved)
    }

    fn switch_users(
        &mut self,
        family: &mut Family,
        moves: &[Move],
        addresses: &[u64],
    ) -> Result<(), StoreError> {
        // A chunk that lies within the new run was free, so it has no counts that could be read.
        let mut change = Change::default();
        if moves.iter().any(|one| one.shards > 1) || addresses.iter().copied().any(is_packed) {
            let first = disk_blocks(addresses[0]).start;
            let end = disk_blocks(addresses[addresses.len() - 1]).end;
            let chunks = first.div_ceil(CHUNK_BLOCKS)..end / CHUNK_BLOCKS;
            change.references.extend(chunks.map(|chunk| (chunk, References::new())));
        }

        for (one, &to) in moves.iter().zip(addresses) {
            let (index, at) = locate(one.block);
            // Only here does a shared shard change, in the cached copy of each of its users.
            for &user in &one.users {
                let object = &mut family[user].1;
                let shard = self.shard(object, index)?;
                (shard.blocks[at], shard.crcs[at]) = (to, one.crc);
                shard.shared |= u64::from(one.users.len() > 1) << at;
                object.dirty_shards.insert(index);
            }
            if one.users.len() > 1 {
                reached("rewrite: a shared block moves");
            }

            // The first reference to a plain block or to a unit is not counted.
            let unit = Unit::of(to);
            let is_first = unit.is_none_or(|(_, position)| position == 0);
            if is_first {
                change.blocks += disk_blocks(to).count() as i64;
                change.saved += unit.map_or(0, |(unit, _)| unit.saved_blocks());
            }
            if one.shards > u32::from(is_first) {
                *self.extra(&mut change, to)? += one.shards - u32::from(is_first);
            }

            let is_counted = one.shards > 1 || is_packed(one.from);
            for _ in 0..one.shards {
                self.release(&mut change, one.from, is_counted)?;
            }
        }
        self.block_usage.settle(&family[0].0, &mut change);
        self.finish(change);
        Ok(())
    }

    /// Runs `act` on what can move in a window, which is nothing if it is not worth the writing.
    fn with_plan<T>(
        &mut self,
        rewrite: &Rewrite,
        act: impl FnOnce(&mut Self, &mut Family, Plan) -> T,
    ) -> Result<T, StoreError> {
        let mut family = Family::new();
        let plan = self
            .load_family(&rewrite.subject, &mut family)
            .and_then(|()| self.plan_moves(rewrite, &mut family));
        let result = plan.map(|plan| act(self, &mut family, plan));
        family.into_iter().for_each(|(id, object)| self.close(&id, object));
        self.trim_caches();
        result
    }

    /// The subject, and then the newest of its older clones. A block's users follow each other, so
    /// these are all the users of what was written after the clones that are left out.
    pub(crate) fn family_of(&self, subject: &ObjectId) -> Result<Vec<ObjectId>, StoreError> {
        let oldest = subject.at(SnapId(0)).key();
        let mut ids = self.list(&oldest, true, &subject.key(), usize::MAX)?;
        ids.drain(..ids.len().saturating_sub(CLONES_MAX));
        ids.insert(0, subject.clone());
        Ok(ids)
    }

    fn load_family(&mut self, subject: &ObjectId, family: &mut Family) -> Result<(), StoreError> {
        for id in self.family_of(subject)? {
            let object = self.load(&id)?;
            family.push((id, object));
        }
        Ok(())
    }

    /// The members that use each shard at a position. A shard with other users too is left out.
    fn whole_groups(&self, family: &Family, index: u32) -> Result<Vec<Vec<usize>>, StoreError> {
        let mut groups: BTreeMap<ShardKey, Vec<usize>> = BTreeMap::new();
        for (member, (_, object)) in family.iter().enumerate() {
            if let Some(key) = object.onode.as_ref().and_then(|onode| onode.shard_key(index)) {
                groups.entry(key).or_default().push(member);
            }
        }

        let mut whole = Vec::new();
        for (key, members) in groups {
            let has_family = family[members[0]].1.onode.as_ref().is_some_and(|it| it.family != 0);
            if !has_family || members.len() as u64 == 1 + self.others(key)? {
                whole.push(members);
            }
        }
        Ok(whole)
    }

    fn plan_moves(&self, rewrite: &Rewrite, family: &mut Family) -> Result<Plan, StoreError> {
        let (mut moves, mut before, mut after) = (Vec::new(), Vec::new(), Vec::new());
        // It only caches the reference counts, and is dropped.
        let mut counts = Change::default();
        let (mut unmoved, mut freed) = (BTreeMap::new(), 0);
        let (mut groups, mut groups_index) = (Vec::new(), None);
        let is_head = rewrite.subject.snap.is_head();
        for block in rewrite.blocks.clone() {
            let (index, at) = locate(block);
            let shard = self.shard(&mut family[0].1, index)?;
            let (from, crc) = (shard.blocks[at], shard.crcs[at]);
            if from == 0 {
                continue;
            }
            // A unit keeps its other users by its count, so any number of its references may move.
            let references = match shard.is_shared(at) {
                true => 1 + *self.extra(&mut counts, from)?,
                false => 1,
            };

            if groups_index != Some(index) {
                (groups, groups_index) = (self.whole_groups(family, index)?, Some(index));
            }
            let (mut users, mut shards, mut is_patched) = (Vec::new(), 0, false);
            for group in &groups {
                if shards == references {
                    break;
                }
                let shard = self.shard(&mut family[group[0]].1, index)?;
                if shard.blocks[at] == from {
                    is_patched |= shard.patches_of(at).next().is_some();
                    users.extend(group);
                    shards += 1;
                }
            }

            // A block stays if a newer member or another object maps it too, or if a merge is to read it.
            before.push(from);
            let is_whole = match is_packed(from) {
                true => is_head && rewrite.algorithm.is_some() && users.contains(&0),
                false => shards == references || mutant!(RewriteMissesUser) && shards > 0,
            };
            if is_whole && !is_patched {
                let left = unmoved.entry(disk_blocks(from).start).or_insert(references);
                *left = left.saturating_sub(shards);
                freed += if *left == 0 { disk_blocks(from).count() as u64 } else { 0 };
                after.push((1 << 60) + moves.len() as u64);
                moves.push(Move { block, from, crc, users, shards });
            } else {
                after.push(from);
            }
        }

        let shards = family.iter().flat_map(|(_, object)| {
            object.shards.range(locate(rewrite.blocks.start).0..).take(WINDOW_SHARDS as usize)
        });
        let record_bytes: usize = shards.map(|(_, shard)| shard.encode().len()).sum();
        let sources: Vec<u64> = moves.iter().map(|one| one.from).collect();
        let is_less_scattered = match is_head {
            true => 2 * runs(after) <= runs(before),
            false => runs(sources.iter().copied()) > 1,
        };
        let may_shrink = rewrite.algorithm.is_some() && compress::may_shrink(&sources);

        // Compression frees space, so it goes on where the disk has no more to spare for order.
        let count = moves.len() as u64;
        let is_worthwhile = record_bytes as u64 <= self.record_bytes_max()
            && ((is_less_scattered || !rewrite.needs_gain) && self.allocator.can_lend(count)
                || may_shrink && self.allocator.can_spare(count));
        Ok(if is_worthwhile { Plan { moves, freed, is_less_scattered } } else { Plan::default() })
    }
}
