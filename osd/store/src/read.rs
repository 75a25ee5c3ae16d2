//! Reads: memory where the bytes are still there, one disk read per contiguous run elsewhere, every
//! block verified.
//!
//! A read sees exactly what was submitted before it. Blocks it reads from the disk are *busy* until
//! it ends: they are neither written back to nor given to somebody else.

use crate::index::shard::Patch;
use crate::io::{Io, Purpose};
use crate::packed::{UNIT_BLOCKS_MAX, Unit};
use crate::store::Store;
use crate::write::locate;
use crate::{DiskError, Kv, StoreError, StoreEvent};
use bytes::{Bytes, BytesMut};
use nacre_types::checksum::{BLOCK, BLOCK_U64, CRC_ZERO_BLOCK, crc32};
use nacre_types::{ObjectId, RangeSet, SequenceMap, mutant};
use nacre_wire::Data;
use std::cmp::Reverse;
use std::ops::Range;

/// A background read has so many requests under way. If it sent all runs of a scattered range at once,
/// a hard disk would keep clients waiting for seconds, and could be isolated as slow.
const BACKGROUND_REQUESTS: usize = 2;

static ZEROES: [u8; BLOCK] = [0; BLOCK];

#[derive(Debug)]
enum Source {
    Zeroes,
    Memory(Bytes),
    Disk {
        run: usize,
        at: usize,
    },
    /// `at` is the start of its unit in the run.
    Packed {
        run: usize,
        at: usize,
        address: u64,
    },
}

#[derive(Debug)]
struct Piece {
    block: u64,
    source: Source,
    crc: u32,
    patches: Vec<Patch>,
}

#[derive(Debug)]
struct Run {
    first: u64,
    count: u64,
    bytes: Option<Bytes>,
}

#[derive(Debug)]
struct Read {
    token: u64,
    id: ObjectId,
    offset: u64,
    length: usize,
    pieces: Vec<Piece>,
    runs: Vec<Run>,
    /// The runs that have not been requested yet, the next one last.
    queued: Vec<usize>,
    outstanding: usize,
    error: Option<DiskError>,
}

impl Read {
    fn request(&self, number: u64, run: usize, io: &mut Io) {
        let Run { first, count, .. } = self.runs[run];
        io.read(Purpose::Read { read: number, run }, first * BLOCK_U64, count as usize * BLOCK);
    }

    fn request_next(&mut self, number: u64, io: &mut Io) {
        if let Some(run) = self.queued.pop() {
            self.request(number, run, io);
        }
    }

    /// Has a unit read, unless it already is. Returns its run, and its offset there.
    fn cover(&mut self, unit: Unit) -> (usize, usize) {
        let end = unit.first + unit.stored;
        let fits = |run: &Run| run.first <= unit.first && end <= run.first + run.count;
        // Overwritten blocks may lie between two of one unit.
        let mut recent = self.runs.iter().enumerate().rev().take(UNIT_BLOCKS_MAX);
        let index =
            recent.find(|(_, run)| fits(run)).map(|(index, _)| index).unwrap_or_else(|| {
                match self.runs.last_mut() {
                    Some(run) if run.first + run.count == unit.first => run.count += unit.stored,
                    _ => self.runs.push(Run { first: unit.first, count: unit.stored, bytes: None }),
                }
                self.runs.len() - 1
            });
        (index, (unit.first - self.runs[index].first) as usize * BLOCK)
    }
}

/// Reads under way.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    reads: SequenceMap<Read>,
    next: u64,
    /// The last read before the write-back round under way.
    marked: u64,
}

impl Reads {
    /// A write-back round begins.
    pub fn mark(&mut self) {
        self.marked = self.next;
    }
}

impl<K: Kv> Store<K> {
    /// Disk blocks that reads under way still want as they are; `marked`: only of those older than
    /// the write-back round, as later ones find its blocks in memory.
    pub(crate) fn busy_blocks(&self, marked: bool) -> RangeSet {
        let mut busy = RangeSet::new();
        let last = if marked { self.reads.marked } else { u64::MAX };
        for (_, read) in self.reads.reads.iter().take_while(|(number, _)| **number <= last) {
            for run in &read.runs {
                busy.insert(run.first, run.first + run.count);
            }
        }
        self.merges.busy().for_each(|block| busy.insert(block, block + 1));
        busy
    }

    /// Reads the ranges as one. They must meet each other at the borders of blocks.
    pub(crate) fn start_read(
        &mut self,
        token: u64,
        id: &ObjectId,
        ranges: &[Range<u64>],
        is_background: bool,
    ) {
        if self.failed {
            return;
        }
        self.stats.reads += 1;
        match self.plan(token, id, ranges) {
            Err(error) => self.events.push_back(StoreEvent::ReadDone { token, result: Err(error) }),
            Ok(read) if read.runs.is_empty() => self.finish_read(read),
            Ok(mut read) => {
                self.reads.next += 1;
                let number = self.reads.next;
                self.stats.read_bytes +=
                    read.runs.iter().map(|run| run.count * BLOCK_U64).sum::<u64>();
                if is_background {
                    // In the order of the disk, so that its head passes once.
                    read.queued = Vec::from_iter(0..read.runs.len());
                    read.queued.sort_by_key(|&at| Reverse(read.runs[at].first));
                    (0..BACKGROUND_REQUESTS).for_each(|_| read.request_next(number, &mut self.io));
                } else {
                    (0..read.runs.len()).for_each(|at| read.request(number, at, &mut self.io));
                }
                self.reads.reads.insert(number, read);
            }
        }
        self.trim_caches();
    }

    fn plan(
        &mut self,
        token: u64,
        id: &ObjectId,
        ranges: &[Range<u64>],
    ) -> Result<Read, StoreError> {
        let mut object = self.load(id)?;
        if object.onode.is_none() {
            self.cache.put(id, object);
            return Err(StoreError::NotFound { object: id.to_string() });
        }
        let mut read = Read {
            token,
            id: id.clone(),
            offset: ranges[0].start,
            length: ranges.iter().map(|range| range.end - range.start).sum::<u64>() as usize,
            pieces: Vec::new(),
            runs: Vec::new(),
            queued: Vec::new(),
            outstanding: 0,
            error: None,
        };
        let is_border =
            |pair: &[Range<u64>]| (pair[0].end | pair[1].start).is_multiple_of(BLOCK_U64);
        assert!(ranges.windows(2).all(is_border), "only the ends of a read are partial blocks");

        read.pieces.reserve(read.length.div_ceil(BLOCK) + 1);
        let wanted = ranges.iter().filter(|range| !range.is_empty());
        for block in wanted.flat_map(|it| it.start / BLOCK_U64..it.end.div_ceil(BLOCK_U64)) {
            let (index, at) = locate(block);
            let shard = self.shard(&mut object, index)?;
            let (disk_block, crc) = (shard.blocks[at], shard.crcs[at]);
            let patches = match shard.patches.is_empty() {
                true => Vec::new(),
                false => shard.patches_of(at).cloned().collect(),
            };
            // A mount that does not scan the extent maps knows nothing of older patches. A clone
            // keeps its own, because a merge would give each clone a block of its own.
            if !patches.is_empty() && id.snap.is_head() {
                self.merges.add(id, object.onode.as_ref().map_or(0, |o| o.number), block);
            }
            let source = if disk_block == 0 {
                Source::Zeroes
            } else if let Some(bytes) = self.in_memory(disk_block) {
                Source::Memory(bytes)
            } else if let Some((unit, _)) = Unit::of(disk_block) {
                let (run, at) = read.cover(unit);
                Source::Packed { run, at, address: disk_block }
            } else {
                match read.runs.last_mut() {
                    Some(run)
                        if run.first + run.count == disk_block
                            && matches!(
                                read.pieces.last(),
                                Some(Piece {
                                    source: Source::Disk { .. } | Source::Packed { .. },
                                    ..
                                })
                            ) =>
                    {
                        run.count += 1;
                    }
                    _ => read.runs.push(Run { first: disk_block, count: 1, bytes: None }),
                }
                let run = read.runs.len() - 1;
                Source::Disk { run, at: (read.runs[run].count - 1) as usize * BLOCK }
            };
            let crc = if disk_block == 0 { CRC_ZERO_BLOCK } else { crc };
            read.pieces.push(Piece { block, source, crc, patches });
        }
        read.outstanding = read.runs.len();
        self.cache.put(id, object);
        Ok(read)
    }

    pub(crate) fn read_done(&mut self, number: u64, run: usize, result: Result<Bytes, DiskError>) {
        let Some(read) = self.reads.reads.get_mut(&number) else { return };
        read.outstanding -= 1;
        read.request_next(number, &mut self.io);
        match result {
            Ok(bytes) if bytes.len() as u64 == read.runs[run].count * BLOCK_U64 => {
                read.runs[run].bytes = Some(bytes);
            }
            Ok(bytes) => {
                let offset = read.runs[run].first * BLOCK_U64;
                let reason = format!("{} bytes came", bytes.len());
                read.error = Some(DiskError::Io { offset, reason });
            }
            Err(error) => read.error = Some(error),
        }
        if read.outstanding > 0 {
            return;
        }
        if let Some(read) = self.reads.reads.remove(&number) {
            self.finish_read(read);
        }
        self.read_ended();
    }

    fn finish_read(&mut self, read: Read) {
        let result = match read.error {
            Some(error) => Err(StoreError::Disk(error)),
            None => assemble(&read),
        };
        if matches!(result, Err(StoreError::Checksum { .. })) {
            self.stats.checksum_errors += 1;
        }
        self.events.push_back(StoreEvent::ReadDone { token: read.token, result });
    }
}

/// Verifies every block and cuts what was asked for out of them.
fn assemble(read: &Read) -> Result<Data, StoreError> {
    let head = (read.offset % BLOCK_U64) as usize;
    let end = head + read.length;
    let mut crcs = Vec::with_capacity(read.pieces.len());
    // One run from the disk without patches is handed on as it came.
    let plain = read.runs.len() == 1
        && read.runs[0].count as usize == read.pieces.len()
        && read
            .pieces
            .iter()
            .all(|p| p.patches.is_empty() && !matches!(p.source, Source::Packed { .. }));
    let mut out = BytesMut::with_capacity(if plain { 0 } else { read.length });
    let mut single = None;
    let mut unpacked: Option<(Unit, Bytes)> = None;
    for (at, piece) in read.pieces.iter().enumerate() {
        let bad = || StoreError::Checksum { object: read.id.to_string(), block: piece.block };
        let from = if at == 0 { head } else { 0 };
        let to = (end - at * BLOCK).min(BLOCK);
        let bytes = match &piece.source {
            Source::Zeroes => Bytes::from_static(&ZEROES),
            Source::Memory(bytes) => bytes.clone(),
            Source::Disk { run, at } => {
                let bytes = read.runs[*run].bytes.as_ref().expect("all runs have come");
                bytes.slice(*at..*at + BLOCK)
            }
            Source::Packed { run, at, address } => {
                let (unit, position) = Unit::of(*address).expect("it is packed");
                let all = match unpacked.take().filter(|last| last.0 == unit) {
                    Some((_, all)) => all,
                    None => {
                        let bytes = read.runs[*run].bytes.as_ref().expect("all runs have come");
                        unit.unpack(&bytes[*at..*at + unit.stored as usize * BLOCK])
                            .ok_or_else(bad)?
                    }
                };
                unpacked.insert((unit, all)).1.slice(position * BLOCK..(position + 1) * BLOCK)
            }
        };
        let from_disk = matches!(piece.source, Source::Disk { .. })
            || matches!(piece.source, Source::Packed { .. }) && !mutant!(UnpackedUnchecked);
        let changed = !piece.patches.is_empty();
        let partial = from != 0 || to != BLOCK;
        // Memory was verified before it got here, but a fresh checksum must not bless what has
        // rotted since.
        if (from_disk || changed || partial)
            && crc32(&bytes) != piece.crc
            && !mutant!(ReadUnchecked)
        {
            return Err(bad());
        }
        let (bytes, crc) = if changed {
            let mut content = bytes.to_vec();
            for patch in &piece.patches {
                if !patch.apply(&mut content) {
                    return Err(bad());
                }
            }
            let crc = crc32(&content);
            (Bytes::from(content), crc)
        } else {
            (bytes, piece.crc)
        };
        crcs.push(if partial { crc32(&bytes[from..to]) } else { crc });
        if read.pieces.len() == 1 {
            single = Some(bytes.slice(from..to));
        } else if !plain {
            out.extend_from_slice(&bytes[from..to]);
        }
    }
    let bytes = match single {
        Some(bytes) => bytes,
        None if plain => read.runs[0].bytes.as_ref().expect("all runs have come").slice(head..end),
        None => out.freeze(),
    };
    Ok(Data { bytes, crcs })
}
