//! Reads the current state of a qcow2 file of version 2 or 3.

use super::check_magic;
use super::disk_file::{CONVERT, DiskFile};
use anyhow::{Result, bail, ensure};
use flate2::bufread::DeflateDecoder;

pub const MAGIC: &[u8] = b"QFI\xfb";
const ZSTD: u64 = 1;

// These are the incompatible features. A dirty file only has wrong reference counts.
const DIRTY: u64 = 1;
const CORRUPT: u64 = 1 << 1;
const DATA_FILE: u64 = 1 << 2;
const NOT_DEFLATE: u64 = 1 << 3;
const SUBCLUSTERS: u64 = 1 << 4;

// These are the parts of a table's entry.
const ZERO: u64 = 1;
const COMPRESSED: u64 = 1 << 62;
const COPIED: u64 = 1 << 63;

struct Header {
    cluster_bytes: u64,
    size: u64,
    l1_entries: u64,
    l1_offset: u64,
    features: u64,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))
}

pub fn decode(mut file: DiskFile<'_>) -> Result<()> {
    let header = Header::read(&file)?;
    let Header { cluster_bytes, size, .. } = header;
    let entry_bytes = if header.features & SUBCLUSTERS == 0 { 8 } else { 16 };
    let table_span = cluster_bytes / entry_bytes * cluster_bytes;
    let tables = size.div_ceil(table_span);
    ensure!(tables <= header.l1_entries, "it is damaged: its tables do not cover its size");
    ensure!(size > 0, "its disk has the size 0");
    let l1 = file.read_table(header.cluster(header.l1_offset)?, tables * 8)?;
    file.begin(size)?;
    for (start, entry) in (0..size).step_by(table_span as usize).zip(l1.chunks(8)) {
        if number(entry) == 0 {
            continue;
        }
        let l2 = file.read_table(header.cluster(number(entry))?, cluster_bytes)?;
        let offsets = (start..size).step_by(cluster_bytes as usize);
        for (offset, entry) in offsets.zip(l2.chunks(entry_bytes as usize)) {
            header.copy(&mut file, offset, number(&entry[..8]), number(&entry[8..]))?;
        }
    }
    file.end()
}

impl Header {
    fn read(file: &DiskFile<'_>) -> Result<Header> {
        check_magic(&file.read_up_to(0, 16)?, MAGIC, "a qcow2 file")?;
        let bytes = file.read(0, 112)?;
        let field = |at: usize, length: usize| number(&bytes[at..at + length]);
        let features = match field(4, 4) {
            2 => 0,
            3 => field(72, 8),
            version => bail!("qcow version {version} is not supported: {CONVERT}"),
        };
        ensure!(field(8, 8) == 0, "it names a backing file, which Nacre never opens: {CONVERT}");
        ensure!(
            features & DATA_FILE == 0,
            "it names an external data file, which Nacre never opens: {CONVERT}"
        );
        ensure!(field(32, 4) == 0, "it is encrypted: {CONVERT}");
        ensure!(features & CORRUPT == 0, "QEMU has marked it as corrupt: run `qemu-img check`");
        ensure!(
            features & NOT_DEFLATE == 0 || field(104, 1) == ZSTD,
            "it has an unknown compression: {CONVERT}"
        );
        ensure!(
            features & !(DIRTY | NOT_DEFLATE | SUBCLUSTERS) == 0,
            "it has unknown features: {CONVERT}"
        );
        ensure!((9..=21).contains(&field(20, 4)), "it is damaged: its cluster size is invalid");
        if field(60, 4) > 0 {
            eprintln!("warning: the file's internal snapshots are not imported");
        }
        Ok(Header {
            cluster_bytes: 1 << field(20, 4),
            size: field(24, 8),
            l1_entries: field(36, 4),
            l1_offset: field(40, 8),
            features,
        })
    }

    /// The place in the file that an entry points to.
    fn cluster(&self, entry: u64) -> Result<u64> {
        let at = entry & !COPIED;
        let is_valid = at != 0 && at.is_multiple_of(self.cluster_bytes);
        ensure!(is_valid, "it is damaged: {entry:#x} does not point to a cluster");
        Ok(at)
    }

    /// The low half of `bitmap` says which of 32 subclusters are stored, and the high one which
    /// are zero.
    fn copy(&self, file: &mut DiskFile<'_>, offset: u64, entry: u64, bitmap: u64) -> Result<()> {
        let length = self.cluster_bytes.min(self.size - offset);
        if entry & COMPRESSED != 0 {
            let offset_bits = 70 - self.cluster_bytes.ilog2();
            let at = entry & ((1 << offset_bits) - 1);
            let sectors = ((entry & (COMPRESSED - 1)) >> offset_bits) + 1;
            let data = file.read_up_to(at, sectors * 512 - at % 512)?;
            if self.features & NOT_DEFLATE != 0 {
                let decoder = zstd::stream::read::Decoder::with_buffer(&data[..])?.single_frame();
                return file.compressed_block(offset, length, decoder);
            }
            return file.compressed_block(offset, length, DeflateDecoder::new(&data[..]));
        }
        ensure!(bitmap & (bitmap >> 32) == 0, "it is damaged: a subcluster is stored and zero");
        let (part_bytes, stored) = match self.features & SUBCLUSTERS {
            0 => (self.cluster_bytes, u64::from(entry & !COPIED != 0 && entry & ZERO == 0)),
            _ => (self.cluster_bytes / 32, bitmap),
        };
        for part in (0..length.div_ceil(part_bytes)).filter(|part| (stored >> part) & 1 == 1) {
            let skip = part * part_bytes;
            let data = file.read(self.cluster(entry)? + skip, part_bytes.min(length - skip))?;
            file.block(offset + skip, &data)?;
        }
        Ok(())
    }
}
