//! What qcow2 and VMDK share: a file with tables that point to the blocks of a disk.

use super::{Emit, Properties, RECORD_BYTES, Record, Step, is_zero};
use anyhow::{Context as _, Result, ensure};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt as _;
use std::time::SystemTime;

pub const CONVERT: &str = "if you trust the file, convert it with `qemu-img convert -O raw` first";
/// QEMU has the same limit for the first table of a qcow2 file.
const READ_BYTES_MAX: u64 = 32 << 20;

pub struct DiskFile<'a> {
    file: File,
    pub length: u64,
    modified: SystemTime,
    table_bytes: u64,
    emit: Emit<'a>,
    /// Adjacent blocks that will be one record, and their offset in the disk.
    pending: (u64, Vec<u8>),
}

impl<'a> DiskFile<'a> {
    pub fn new(file: File, length: Option<u64>, emit: Emit<'a>) -> Result<DiskFile<'a>> {
        let length = length.context("it is empty or a pipe, and this format needs a file")?;
        let modified = file.metadata()?.modified()?;
        Ok(DiskFile { file, length, modified, table_bytes: 0, emit, pending: (0, Vec::new()) })
    }

    /// QEMU reads zeroes beyond the end of a file, which would hide an interrupted download.
    pub fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        ensure!(
            offset.saturating_add(length) <= self.length,
            "it is truncated or damaged: it has {} bytes, but refers to {length} at {offset}",
            self.length
        );
        ensure!(length <= READ_BYTES_MAX, "it is damaged: one of its parts has {length} bytes");
        let mut data = vec![0; length as usize];
        self.file.read_exact_at(&mut data, offset)?;
        Ok(data)
    }

    /// Reads less if the file ends before, but at least one byte.
    pub fn read_up_to(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        self.read(offset, length.min(self.length.saturating_sub(offset)).max(1))
    }

    /// A small file that names one table millions of times would take days.
    pub fn read_table(&mut self, offset: u64, length: u64) -> Result<Vec<u8>> {
        let table = self.read(offset, length)?;
        self.table_bytes += length;
        ensure!(self.table_bytes <= self.length, "it is damaged: its tables overlap");
        Ok(table)
    }

    pub fn begin(&mut self, size: u64) -> Result<()> {
        ensure!((1..=i64::MAX as u64).contains(&size), "its disk has the invalid size {size}");
        (self.emit)(Record::Properties(Properties::default()))?;
        (self.emit)(Record::Begin(Step { size, ..Step::default() }))
    }

    /// Each block comes once, and does not cross a multiple of [`RECORD_BYTES`].
    pub fn block(&mut self, offset: u64, data: &[u8]) -> Result<()> {
        if is_zero(data) {
            return Ok(());
        }
        let end = self.pending.0 + self.pending.1.len() as u64;
        if offset != end || offset.is_multiple_of(RECORD_BYTES) {
            self.flush()?;
            self.pending.0 = offset;
        }
        self.pending.1.extend_from_slice(data);
        Ok(())
    }

    pub fn compressed_block(&mut self, offset: u64, length: u64, from: impl Read) -> Result<()> {
        let mut data = Vec::new();
        // A decompressor verifies its checksum only when it is asked for more than it has.
        let read = from.take(length + 1).read_to_end(&mut data);
        ensure!(
            read.is_ok_and(|read| read as u64 >= length),
            "it is truncated or damaged: the disk's block at {offset} cannot be decompressed"
        );
        self.block(offset, &data[..length as usize])
    }

    fn flush(&mut self) -> Result<()> {
        let (offset, data) = std::mem::take(&mut self.pending);
        if data.is_empty() { Ok(()) } else { (self.emit)(Record::Write { offset, data }) }
    }

    pub fn end(mut self) -> Result<()> {
        // Clusters are reused, so the old tables may have led to other blocks.
        let is_unchanged = self.file.metadata()?.modified()? == self.modified;
        ensure!(is_unchanged, "it changed while it was read: stop its virtual machine first");
        self.flush()?;
        (self.emit)(Record::End)
    }
}
