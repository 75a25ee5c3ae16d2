//! Rows as a log in the memory file.
//!
//! A record is a table (1 byte), two numbers (8 each), a length (4) and the value, little-endian.
//! A commit appends records and then rewrites the header. A signal can cut a write short only
//! between pages, so the header is never torn.

use super::RowKey;
use bytes::{Buf as _, BufMut as _, Bytes};
use rustix::fs::{FallocateFlags, fallocate};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;

const MAGIC: u64 = u64::from_le_bytes(*b"NACREMNT");
/// Covers the layout and the rows of all tables. Raise it for a change that an earlier release
/// must not ignore, and go on reading the earlier formats.
const FORMAT: u64 = 1;
/// In place of the format, after a commit has failed.
const INCOMPLETE: u64 = 0;
pub(super) const FIRST_OFFSET: u64 = 2 << 20;
const HEAD_BYTES: usize = 21;
/// In place of a length.
const REMOVED: u32 = u32::MAX;
/// The log is compacted when it is this much longer than twice its rows.
const SLACK_BYTES: u64 = 4 << 20;

pub(super) struct Log {
    file: Rc<File>,
    span: Range<u64>,
    /// The offset and length of each row's record.
    index: BTreeMap<RowKey, (u64, usize)>,
    live_bytes: u64,
    staged: Vec<u8>,
    has_failed: bool,
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the saved state of the mount is incomplete")
}

impl Log {
    fn at(file: Rc<File>, start: u64) -> Log {
        let (index, live_bytes, staged, has_failed) = Default::default();
        Log { file, span: start..start, index, live_bytes, staged, has_failed }
    }

    pub(super) fn create(file: Rc<File>) -> io::Result<Log> {
        file.set_len(FIRST_OFFSET)?;
        let log = Log::at(file, FIRST_OFFSET);
        log.write_header(FORMAT)?;
        Ok(log)
    }

    pub(super) fn open(file: Rc<File>) -> io::Result<Log> {
        let mut header = [[0; 8]; 4];
        file.read_exact_at(header.as_flattened_mut(), 0)?;
        let [magic, format, start, end] = header.map(u64::from_le_bytes);
        if magic == MAGIC && format > FORMAT {
            let text = format!("a later release saved this mount (format {format}): run that one");
            return Err(io::Error::new(ErrorKind::Unsupported, text));
        }
        let is_in_file = FIRST_OFFSET <= start && start <= end && end <= file.metadata()?.len();
        if magic != MAGIC || format == INCOMPLETE || !is_in_file {
            return Err(damaged());
        }
        let mut log = Log::at(file, start);
        log.index_records(&log.read(start, (end - start) as usize)?)?;
        Ok(log)
    }

    pub(super) fn stage(&mut self, (table, first, second): RowKey, value: Option<&[u8]>) {
        self.staged.put_u8(table);
        self.staged.put_u64_le(first);
        self.staged.put_u64_le(second);
        self.staged.put_u32_le(value.map_or(REMOVED, |value| value.len() as u32));
        self.staged.put_slice(value.unwrap_or_default());
    }

    pub(super) fn commit(&mut self) {
        let mut staged = std::mem::take(&mut self.staged);
        if !staged.is_empty()
            && !self.has_failed
            && let Err(error) = self.append(&staged)
        {
            tracing::error!(%error, "cannot save a mount's state: it will not survive a restart");
            self.has_failed = true;
            self.write_header(INCOMPLETE).expect("the header's page exists");
        }
        staged.clear();
        self.staged = staged;
    }

    pub(super) fn keys(&self, table: u8) -> impl Iterator<Item = RowKey> {
        self.index.range((table, 0, 0)..=(table, u64::MAX, u64::MAX)).map(|(key, _)| *key)
    }

    pub(super) fn rows(&self, table: u8) -> Vec<(RowKey, Bytes)> {
        let row = |key| {
            let (offset, length) = self.index[&key];
            let record = self.read(offset, length).expect("what is indexed is in memory");
            (key, Bytes::from(record).slice(HEAD_BYTES..))
        };
        self.keys(table).map(row).collect()
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    fn write_header(&self, format: u64) -> io::Result<()> {
        let header = [MAGIC, format, self.span.start, self.span.end].map(u64::to_le_bytes);
        self.file.write_all_at(header.as_flattened(), 0)
    }

    fn append(&mut self, records: &[u8]) -> io::Result<()> {
        self.file.write_all_at(records, self.span.end)?;
        self.index_records(records)?;
        match self.span.end - self.span.start > 2 * self.live_bytes + SLACK_BYTES {
            true => self.compact(),
            false => self.write_header(FORMAT),
        }
    }

    /// Takes in the records that lie at the end of the log.
    fn index_records(&mut self, mut records: &[u8]) -> io::Result<()> {
        while !records.is_empty() {
            let mut head = records.get(..HEAD_BYTES).ok_or_else(damaged)?;
            let key = (head.get_u8(), head.get_u64_le(), head.get_u64_le());
            let value_bytes = Some(head.get_u32_le()).filter(|&length| length != REMOVED);
            let length = HEAD_BYTES + value_bytes.unwrap_or(0) as usize;
            records = records.get(length..).ok_or_else(damaged)?;
            self.live_bytes -= self.index.remove(&key).map_or(0, |(_, length)| length as u64);
            if value_bytes.is_some() {
                self.index.insert(key, (self.span.end, length));
                self.live_bytes += length as u64;
            }
            self.span.end += length as u64;
        }
        Ok(())
    }

    /// Copies the rows to the end of the log, and frees all before them.
    fn compact(&mut self) -> io::Result<()> {
        self.span.start = self.span.end;
        let mut record = Vec::new();
        for (offset, length) in self.index.values_mut() {
            record.resize(*length, 0);
            self.file.read_exact_at(&mut record, *offset)?;
            self.file.write_all_at(&record, self.span.end)?;
            *offset = self.span.end;
            self.span.end += *length as u64;
        }
        self.write_header(FORMAT)?;
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(&*self.file, hole, FIRST_OFFSET, self.span.start - FIRST_OFFSET)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rustix::fs::{MemfdFlags, memfd_create};
    use std::os::unix::fs::MetadataExt as _;

    fn empty() -> Log {
        Log::create(Rc::new(memfd_create("log", MemfdFlags::CLOEXEC).unwrap().into())).unwrap()
    }

    #[test]
    fn a_successor_finds_what_was_committed_in_bounded_memory() {
        let (mut log, mut model) = (empty(), BTreeMap::new());
        for step in 0..200_u64 {
            let (key, gone) = ((9, step % 7, 0), (9, step * 3 % 11, 0));
            let value = Bytes::from(vec![step as u8; step as usize * 2000]);
            log.stage(key, Some(&value));
            log.stage(gone, None);
            log.commit();
            model.insert(key, value);
            model.remove(&gone);
            // Killed between the records and the header.
            log.stage(key, Some(b"uncommitted"));
            log.file.write_all_at(&log.staged, log.span.end).unwrap();
            log = Log::open(log.file).unwrap();
            assert!(log.rows(9) == Vec::from_iter(model.clone()), "step {step}");
            assert!(log.file.metadata().unwrap().blocks() * 512 < 16 << 20);
        }
    }

    #[test]
    fn the_format_is_fixed_and_others_are_refused() {
        let mut log = empty();
        log.stage((9, 1, 2), Some(b"a"));
        log.commit();
        let header = b"NACREMNT\x01\0\0\0\0\0\0\0\0\0\x20\0\0\0\0\0\x16\0\x20\0\0\0\0\0";
        assert_eq!(log.read(0, 32).unwrap(), header);
        let record = b"\x09\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0a";
        assert_eq!(log.read(FIRST_OFFSET, 22).unwrap(), record);
        for (format, kind) in [(2, ErrorKind::Unsupported), (INCOMPLETE, ErrorKind::InvalidData)] {
            log.write_header(format).unwrap();
            assert_eq!(Log::open(log.file.clone()).err().map(|error| error.kind()), Some(kind));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_records_are_taken_whole_or_refused(bytes: Vec<u8>) {
            let mut log = empty();
            let is_taken = log.index_records(&bytes).is_ok();
            prop_assert_eq!(is_taken, log.span.end - FIRST_OFFSET == bytes.len() as u64);
        }
    }
}
