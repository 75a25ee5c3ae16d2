//! Reads the kinds of VMDK that are one file: `monolithicSparse`, and OVA's `streamOptimized`.

use super::disk_file::{CONVERT, DiskFile};
use super::{RECORD_BYTES, check_magic};
use anyhow::{Result, ensure};
use flate2::bufread::ZlibDecoder;

pub const MAGIC: &[u8] = b"KDMV";
const SECTOR_BYTES: u64 = 512;
/// The flags for compressed grains and for markers, which come together.
const STREAM: u64 = 3 << 16;
/// Entries up to this one mean zeroes.
const ZERO_ENTRY: u64 = 1;
const MARKER_BYTES: u64 = 12;

struct Header {
    size: u64,
    grain_bytes: u64,
    table_entries: u64,
    directory_offset: u64,
    is_compressed: bool,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// A count of sectors, in bytes.
fn sectors(bytes: &[u8]) -> u64 {
    number(bytes).saturating_mul(SECTOR_BYTES)
}

pub fn decode(mut file: DiskFile<'_>) -> Result<()> {
    let header = Header::read(&file)?;
    let Header { size, grain_bytes, table_entries, .. } = header;
    let table_span = table_entries * grain_bytes;
    let directory = file.read_table(header.directory_offset, size.div_ceil(table_span) * 4)?;
    file.begin(size)?;
    let is_stored = |(_, entry): &(u64, &[u8])| number(entry) > ZERO_ENTRY;
    let starts = (0..size).step_by(table_span as usize);
    for (start, entry) in starts.zip(directory.chunks(4)).filter(is_stored) {
        let table = file.read_table(sectors(entry), table_entries * 4)?;
        let offsets = (start..size).step_by(grain_bytes as usize);
        for (offset, entry) in offsets.zip(table.chunks(4)).filter(is_stored) {
            header.copy(&mut file, offset, sectors(entry))?;
        }
    }
    file.end()
}

impl Header {
    fn read(file: &DiskFile<'_>) -> Result<Header> {
        check_magic(&file.read_up_to(0, 16)?, MAGIC, "a VMDK file that contains its data")?;
        let mut bytes = file.read(0, SECTOR_BYTES)?;
        check_descriptor(&file.read(sectors(&bytes[28..36]), sectors(&bytes[36..44]))?)?;
        // A writer that cannot seek repeats the header at the end, with the directory's place.
        if number(&bytes[56..64]) == u64::MAX {
            bytes = file.read(file.length.saturating_sub(2 * SECTOR_BYTES), SECTOR_BYTES)?;
            ensure!(bytes.starts_with(MAGIC), "it is truncated or damaged: it has no footer");
        }
        let (version, flags) = (number(&bytes[4..8]), number(&bytes[8..12]) & STREAM);
        ensure!(
            matches!((version, flags, number(&bytes[77..79])), (1..=3, 0, 0) | (1..=3, STREAM, 1)),
            "its version or compression is not supported: {CONVERT}"
        );
        let header = Header {
            size: sectors(&bytes[12..20]),
            grain_bytes: sectors(&bytes[20..28]),
            table_entries: number(&bytes[44..48]),
            directory_offset: sectors(&bytes[56..64]),
            is_compressed: flags != 0,
        };
        let is_valid = RECORD_BYTES.is_multiple_of(header.grain_bytes)
            && (1..=512).contains(&header.table_entries)
            && header.directory_offset > 0;
        ensure!(is_valid, "it is damaged: its header is invalid");
        Ok(header)
    }

    fn copy(&self, file: &mut DiskFile<'_>, offset: u64, at: u64) -> Result<()> {
        let length = self.grain_bytes.min(self.size - offset);
        if !self.is_compressed {
            let data = file.read(at, length)?;
            return file.block(offset, &data);
        }
        let marker = file.read(at, MARKER_BYTES)?;
        ensure!(sectors(&marker[..8]) == offset, "it is damaged: the grain at {at} is misplaced");
        let data = file.read(at + MARKER_BYTES, number(&marker[8..]))?;
        file.compressed_block(offset, length, ZlibDecoder::new(&data[..]))
    }
}

/// Refuses a file that is only a part of a disk.
fn check_descriptor(bytes: &[u8]) -> Result<()> {
    let text = String::from_utf8_lossy(bytes).to_ascii_lowercase().replace([' ', '\t', '"'], "");
    let lines = text.split('\0').next().unwrap_or_default().lines();
    let value = |key: &str| lines.clone().find_map(|line| line.strip_prefix(key));
    ensure!(
        value("parentcid=").is_none_or(|id| id == "ffffffff")
            && value("parentfilenamehint=").is_none_or(str::is_empty),
        "it names a backing file, which Nacre never opens: {CONVERT}"
    );
    let is_extent =
        |line: &&str| ["rw", "rdonly", "noaccess"].iter().any(|it| line.starts_with(it));
    ensure!(
        matches!(value("createtype="), Some("monolithicsparse" | "streamoptimized"))
            && lines.clone().filter(is_extent).count() == 1,
        "its disk has extents in other files, which Nacre never opens: {CONVERT}"
    );
    Ok(())
}
