//! Makes an OSD's disk known to other tools, and notices when one of them has taken it.
//!
//! libblkid has no type for Nacre, and a partition table would need the sector that the store's
//! superblock has. So the disk gets the header of OCFS version 1, with the label `nacre-osd.N`. No
//! Linux driver mounts that format, and its header is at 8 KiB, which no release uses.

use super::contents::signatures;
use super::error::Refusal;
use super::{Contents, FileDisk, Label, OpenDiskError};
use crate::private::shell_word;
use nacre_store::{DiskError, DiskSync as _, inspect};
use nacre_types::checksum::{BLOCK, BLOCK_U64};
use std::io;

/// How the name of this signature begins in [`Contents`].
pub(super) const NAME_PREFIX: &str = "ocfs:nacre-osd.";
const OFFSET: u64 = 8 << 10;
const MAGIC: &[u8] = b"OracleCFS";
/// Where libblkid reads the label and its length in this block.
const LABEL_AT: usize = 560;
const LABEL_LENGTH_AT: usize = 624;
const SUPERBLOCK_MAGIC: &[u8] = b"NACRESB\n";
const SECOND_SUPERBLOCK: u64 = 64 << 10;
/// The entries of an MBR. Partitioning tools may keep the bytes before them as boot code.
const PARTITION_ENTRIES: std::ops::Range<usize> = 446..512;

fn encode(osd: u32) -> Vec<u8> {
    let (mut block, label) = (vec![0; BLOCK], format!("nacre-osd.{osd}"));
    block[..MAGIC.len()].copy_from_slice(MAGIC);
    block[LABEL_AT..][..label.len()].copy_from_slice(label.as_bytes());
    block[LABEL_LENGTH_AT] = label.len() as u8;
    block
}

fn is_superblock(block: &[u8]) -> bool {
    block.starts_with(SUPERBLOCK_MAGIC) && block[PARTITION_ENTRIES].iter().all(|&byte| byte == 0)
}

impl FileDisk {
    /// Refuses the disk of `osd` if another tool has written to it, or has begun to erase it. The
    /// second copies of the superblock and the label survive both.
    pub fn check_intact(&mut self, osd: u32) -> Result<(), OpenDiskError> {
        self.check_not_reused(osd)?;
        let is_erased = |block: &[u8]| {
            let (magic, rest) = block.split_at(MAGIC.len());
            magic.iter().all(|&byte| byte == 0) && rest == &encode(osd)[MAGIC.len()..]
        };
        // A block that cannot be read is what the second copies are for.
        let damage = if self.read_at(0, BLOCK).is_ok_and(|block| !is_superblock(&block)) {
            "its first block was overwritten"
        } else if self.read_at(OFFSET, BLOCK).is_ok_and(|block| is_erased(&block)) {
            "its signature was removed, as by `wipefs`"
        } else {
            return Ok(());
        };
        let device = self.shell_name();
        let reason = format!(
            "it is a half-erased disk of osd.{osd}: {damage}. Nothing was changed. To finish erasing \
             it, run `nacre device wipe {device}`. If its data is needed, run `nacre device repair \
             {device}`"
        );
        Err(Refusal(reason).of(&self.path))
    }

    fn check_not_reused(&mut self, osd: u32) -> Result<(), OpenDiskError> {
        // The first release did not wipe a disk, so old signatures may remain between the
        // superblocks. Behind them, clients' data can look like any signature.
        let was_wiped = self.is_signed(osd) || Label::read(self).is_some();
        let end = if was_wiped { SECOND_SUPERBLOCK + BLOCK_U64 } else { BLOCK_U64 };
        let found = signatures(&self.path, end)?.into_iter();
        let found = found.filter(|content| !content.name.starts_with(NAME_PREFIX)).collect();
        let contents = Contents { path: self.path.clone(), found };
        if contents.is_empty() {
            return Ok(());
        }
        let reason = format!(
            "it was the disk of osd.{osd}, and now holds {contents}. Nothing was changed. If the disk \
             has a new use, run `nacre device eject osd.{osd}`. If that was a mistake, remove the \
             new signatures with `wipefs`, and run `nacre device repair {}`",
            self.shell_name()
        );
        Err(Refusal(reason).of(&self.path))
    }

    /// Restores the first superblock and the signature of a half-erased disk, and returns its OSD.
    pub fn repair(&mut self) -> Result<u32, OpenDiskError> {
        let path = self.path.clone();
        let failed = |source| OpenDiskError::Open { path: path.clone(), source };
        let osd = inspect(self).map_err(io::Error::other).map_err(failed)?.osd;
        self.check_not_reused(osd)?;
        self.check_no_heartbeat()?;
        self.follow_reservation()?;
        let mut restore = || {
            let second = self.read_at(SECOND_SUPERBLOCK, BLOCK)?;
            if !self.read_at(0, BLOCK).is_ok_and(|first| is_superblock(&first))
                && is_superblock(&second)
            {
                self.write_at(0, &second)?;
                self.flush()?;
            }
            self.sign(osd)
        };
        restore().map_err(io::Error::other).map_err(failed)?;
        self.check_intact(osd).map(|()| osd)
    }

    /// Writes the signature, unless the disk has it.
    pub(crate) fn sign(&mut self, osd: u32) -> Result<(), DiskError> {
        if self.is_signed(osd) {
            return Ok(());
        }
        if Label::read(self).is_none() {
            self.write_at(BLOCK_U64, &vec![0; SECOND_SUPERBLOCK as usize - BLOCK])?;
            self.flush()?;
        }
        self.write_at(OFFSET, &encode(osd))?;
        self.flush()
    }

    fn is_signed(&mut self, osd: u32) -> bool {
        self.read_at(OFFSET, BLOCK).is_ok_and(|block| block == encode(osd))
    }

    /// The device's own path, for a command that an error suggests.
    pub(crate) fn shell_name(&self) -> String {
        shell_word(&self.path.canonicalize().unwrap_or_else(|_| self.path.clone()))
    }
}
