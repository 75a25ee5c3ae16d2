//! A table file in data blocks. It is written once, from start to end, and then only read.

use super::Tables;
use super::ledger::Lease;
use crate::disk::{AlignedBuffer, SharedDisk};
use nacre_types::checksum::{BLOCK, BLOCK_U64};
use std::fs::File;
use std::io::{self, Write as _};
use std::sync::Arc;

/// A writer gathers this much for one request to the disk.
const WRITE_BYTES: usize = 1 << 20;

/// A complete table. Its readers share it, so its blocks outlast the last of them.
pub(super) struct Table {
    pub(super) disk: Arc<SharedDisk>,
    pub(super) lease: Lease,
    pub(super) bytes: u64,
}

impl Table {
    /// Returns the number of bytes read, which is less than asked for only at the table's end.
    /// RocksDB verifies them with its own checksums.
    pub(super) fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.saturating_sub(offset).min(into.len() as u64);
        if length == 0 {
            return Ok(0);
        }

        let blocks = offset / BLOCK_U64..(offset + length).div_ceil(BLOCK_U64);
        let mut buffer = self.disk.buffer((blocks.end - blocks.start) as usize * BLOCK);
        for (at, part) in self.lease.pieces(blocks) {
            self.disk.read_at(at, &mut buffer.as_mut_slice()[part])?;
        }

        let (head, length) = ((offset % BLOCK_U64) as usize, length as usize);
        into[..length].copy_from_slice(&buffer.as_slice()[head..head + length]);
        Ok(length)
    }
}

/// A table that is being written. Nothing durable refers to its blocks before [`Writer::finish`],
/// so they are free again after a crash.
pub(super) struct Writer {
    tables: Arc<Tables>,
    number: u64,
    /// `None` once the table is finished, or a write has failed.
    place: Option<Place>,
    buffer: AlignedBuffer,
    buffered_bytes: usize,
    written_bytes: u64,
}

enum Place {
    Blocks(Lease),
    /// The table has outgrown the blocks that it could get, and has moved to the file system.
    File(File),
}

impl Writer {
    pub(super) fn new(tables: Arc<Tables>, number: u64, lease: Lease) -> Writer {
        let (buffer, place) = (tables.disk.buffer(WRITE_BYTES), Some(Place::Blocks(lease)));
        Writer { tables, number, place, buffer, buffered_bytes: 0, written_bytes: 0 }
    }

    pub(super) fn append(&mut self, mut data: &[u8]) -> io::Result<()> {
        let mut place = self.take_place()?;
        while !data.is_empty() {
            let room = &mut self.buffer.as_mut_slice()[self.buffered_bytes..];
            let (part, rest) = data.split_at(data.len().min(room.len()));
            room[..part.len()].copy_from_slice(part);
            self.buffered_bytes += part.len();
            data = rest;

            if self.buffered_bytes == WRITE_BYTES {
                self.write_buffer(&mut place)?;
            }
        }
        self.place = Some(place);
        Ok(())
    }

    /// Makes the table durable: first its data, and then the stub that refers to it.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let mut place = self.take_place()?;
        self.write_buffer(&mut place)?;
        let mut lease = match place {
            Place::Blocks(lease) => lease,
            // RocksDB syncs the folder, as for every other file that it creates.
            Place::File(file) => return file.sync_all(),
        };
        lease.truncate(self.written_bytes.div_ceil(BLOCK_U64));

        let disk = self.tables.disk.clone();
        disk.flush()?;
        self.tables.publish(self.number, Table { disk, lease, bytes: self.written_bytes })
    }

    fn take_place(&mut self) -> io::Result<Place> {
        self.place.take().ok_or_else(|| io::Error::other("the table is finished or has failed"))
    }

    fn write_buffer(&mut self, place: &mut Place) -> io::Result<()> {
        assert!(self.written_bytes.is_multiple_of(BLOCK_U64), "only the last block is partial");
        let end_bytes = self.written_bytes + self.buffered_bytes as u64;
        let blocks = self.written_bytes / BLOCK_U64..end_bytes.div_ceil(BLOCK_U64);

        // The first lease covers the expected size. A very large value exceeds that, and so does a
        // compaction that began before small tables were asked for. The store lends nothing while
        // it is full or waits for the index, and an error here would stop all of RocksDB's writes.
        if let Place::Blocks(lease) = place
            && blocks.end > lease.blocks()
            && !lease.grow(self.tables.lease_blocks())
        {
            *place = Place::File(self.copy_to_file(lease)?);
        }

        let buffer = self.buffer.as_mut_slice();
        match place {
            Place::Blocks(lease) => {
                buffer[self.buffered_bytes..self.buffered_bytes.next_multiple_of(BLOCK)].fill(0);
                for (at, part) in lease.pieces(blocks).filter(|(_, part)| !part.is_empty()) {
                    self.tables.disk.write_at(at, &buffer[part])?;
                }
            }
            Place::File(file) => file.write_all(&buffer[..self.buffered_bytes])?,
        }
        (self.written_bytes, self.buffered_bytes) = (end_bytes, 0);
        Ok(())
    }

    /// Creates the file that RocksDB has asked for, with what is written so far. RocksDB removes
    /// it like any other table that does not reach the manifest.
    fn copy_to_file(&self, lease: &Lease) -> io::Result<File> {
        const STEP: u64 = (WRITE_BYTES / BLOCK) as u64;
        assert!(self.written_bytes.is_multiple_of(WRITE_BYTES as u64), "whole buffers are written");
        let mut file = File::create(self.tables.path(self.number, "sst"))?;
        let mut buffer = self.tables.disk.buffer(WRITE_BYTES);

        for first in (0..self.written_bytes / BLOCK_U64).step_by(STEP as usize) {
            for (at, part) in lease.pieces(first..first + STEP) {
                self.tables.disk.read_at(at, &mut buffer.as_mut_slice()[part])?;
            }
            file.write_all(buffer.as_slice())?;
        }
        Ok(file)
    }
}
