//! Tells a torn write at the end of a monitor's RocksDB log from damage before its end.
//!
//! RocksDB either drops everything behind a bad record, which undoes committed changes, or refuses
//! a last record that a power cut has left half written. A monitor syncs each write before the
//! next begins, so a bad record was durable exactly if another write begins behind it.
//!
//! The log consists of 32 KiB blocks of records: a masked CRC-32C of type and body, a length of 16
//! bits, a type, and the body. A write that crosses blocks is a first record, middle ones and a last.

use crc_fast::CrcAlgorithm;
use std::path::Path;

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// The types of a record that begins a write: full, and first.
const BEGINNINGS: [u8; 2] = [1, 2];
const CRC_MASK: u32 = 0xa282_ead8;

/// Fails if a log in this folder has lost a durable write. RocksDB reports what cannot be read.
pub(super) fn check(folder: &Path) -> Result<(), String> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path());
    for path in files.filter(|path| path.extension().is_some_and(|end| end == "log")) {
        if let Some(offset) = std::fs::read(&path).ok().and_then(|log| damage(&log)) {
            return Err(format!("the record at byte {offset} of {} is bad", path.display()));
        }
    }
    Ok(())
}

/// The end of the record at `offset`, if its checksum holds.
fn record_end(log: &[u8], offset: usize) -> Option<usize> {
    let &[a, b, c, d, low, high, _] = log.get(offset..)?.first_chunk::<HEADER_BYTES>()?;
    let end = offset + HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
    let covered = log.get(offset + HEADER_BYTES - 1..end)?;
    let crc = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, covered) as u32;
    (crc.rotate_right(15).wrapping_add(CRC_MASK) == u32::from_le_bytes([a, b, c, d])).then_some(end)
}

/// The offset of a bad record that is followed by another write.
fn damage(log: &[u8]) -> Option<usize> {
    let mut offset = 0;
    while let Some(end) = record_end(log, offset) {
        let is_padding = BLOCK_BYTES - end % BLOCK_BYTES < HEADER_BYTES;
        offset = if is_padding { end.next_multiple_of(BLOCK_BYTES) } else { end };
    }
    let begins_write = |at: usize| {
        let kind = log.get(at + HEADER_BYTES - 1);
        kind.is_some_and(|kind| BEGINNINGS.contains(kind)) && record_end(log, at).is_some()
    };
    (offset + 1..log.len()).any(begins_write).then_some(offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::MonStore;

    #[test]
    fn only_the_last_write_may_be_bad() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = MonStore::create(dir.path()).unwrap();
        let read = || {
            let mut files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
            std::fs::read(files.find(|path| path.to_string_lossy().ends_with(".log")).unwrap())
                .unwrap()
        };
        let mut last = 0;
        for length in [10, 40_000, 300, 70_000] {
            last = read().len();
            store.write([(b"key".to_vec(), Some(vec![7; length].into()))], true).unwrap();
        }
        let log = read();
        assert_eq!(damage(&log), None);
        for at in (0..HEADER_BYTES).chain((0..log.len()).step_by(997)).chain(last..last + 10) {
            let mut bad = log.clone();
            bad[at] ^= 1;
            assert_eq!(damage(&bad).is_some(), at < last, "a flipped bit at {at}");
            assert_eq!(damage(&log[..at]), None, "an end at {at}");
        }
    }
}
