//! The two records that keep a second machine off a whole disk which both can reach.
//!
//! The [`Owner`] changes only when a machine claims or releases the disk. The [`Heartbeat`] is
//! written every second while the OSD runs. They have separate blocks, so that a heartbeat cannot
//! undo a claim. Each fits into one sector, and a damaged one counts as absent, like that of a disk
//! from an earlier release.

use super::error::Refusal;
use super::label::{decode_block, encode_block};
use super::{FileDisk, OpenDiskError};
use nacre_store::{DiskError, DiskSync as _};
use nacre_types::checksum::BLOCK;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

pub(crate) const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// An OSD counts as dead after so many periods without a heartbeat. One that was only paused stops
/// at its next heartbeat.
const SILENT_PERIODS: u32 = 5;
/// More would not fit into one sector.
const INSTANCES_MAX: usize = 16;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A block of the disk with one value.
pub(crate) trait Record: Serialize + DeserializeOwned {
    const OFFSET: u64;
    const MAGIC: &'static [u8; 8];

    fn try_read(disk: &mut FileDisk) -> Result<Option<Self>, OpenDiskError> {
        let block = disk.read_at(Self::OFFSET, BLOCK).map_err(std::io::Error::other);
        let block = block.map_err(|source| OpenDiskError::Open { path: disk.path.clone(), source });
        Ok(decode_block(Self::MAGIC, &block?))
    }

    /// For callers that decide nothing by an absent record.
    fn read(disk: &mut FileDisk) -> Option<Self> {
        Self::try_read(disk).ok().flatten()
    }

    /// Does not flush.
    fn write(&self, disk: &mut FileDisk) -> Result<(), DiskError> {
        disk.write_at(Self::OFFSET, &encode_block(Self::MAGIC, self))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// What the owner keeps beside its mount point. Empty once it has released the disk.
    pub id: String,
    /// The owner's host name, for messages.
    pub host: String,
    /// The [`FileDisk::attachment`] through which the index was last mounted.
    pub attachment: String,
}

impl Record for Owner {
    const OFFSET: u64 = 72 << 10;
    const MAGIC: &'static [u8; 8] = b"NACREOW1";
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// Only the running OSD raises it.
    pub count: u64,
    /// False after an orderly stop, which spares the next owner the wait.
    pub is_active: bool,
    /// The latest starts of the OSD. `boots.json` has them too, but after a crash it can be read
    /// only by replaying the file system's journal.
    pub instances: Vec<u64>,
}

impl Record for Heartbeat {
    const OFFSET: u64 = 76 << 10;
    const MAGIC: &'static [u8; 8] = b"NACREHB1";
}

impl Heartbeat {
    pub fn add_instances(&mut self, instances: &[u64]) {
        self.instances.retain(|known| !instances.contains(known));
        self.instances.extend(instances);
        self.instances.drain(..self.instances.len().saturating_sub(INSTANCES_MAX));
    }

    /// Marks the disk as in use or not, on behalf of an OSD that does not run.
    pub fn set_active(disk: &mut FileDisk, is_active: bool) -> Result<(), DiskError> {
        Heartbeat { is_active, ..Heartbeat::read(disk).unwrap_or_default() }.write(disk)
    }

    /// Writes the next heartbeat.
    pub fn advance(&mut self, disk: &mut FileDisk, is_active: bool) -> Result<(), DiskError> {
        (self.count, self.is_active) = (self.count + 1, is_active);
        self.write(disk)
    }
}

impl FileDisk {
    /// Opens a block device beside its OSD. The page cache would hide another machine's writes.
    pub(crate) fn share(path: &Path) -> Result<FileDisk, OpenDiskError> {
        let file = File::options().read(true).write(true).custom_flags(libc::O_DIRECT).open(path);
        let file = file.map_err(|source| OpenDiskError::Open { path: path.into(), source })?;
        Ok(FileDisk { file, ..FileDisk::look(path)? })
    }

    /// Names this device in this boot of this kernel, and so one cache of the disk. Unlike a host
    /// name or a machine ID, it differs between the clones of a system disk.
    pub(crate) fn attachment(&self) -> Result<String, OpenDiskError> {
        let failed = |source| OpenDiskError::Open { path: BOOT_ID.into(), source };
        let boot = std::fs::read_to_string(BOOT_ID).map_err(failed)?;
        let failed = |source| OpenDiskError::Open { path: self.path.clone(), source };
        Ok(format!("{}/{}", boot.trim(), self.file.metadata().map_err(failed)?.rdev()))
    }

    /// Refuses an encrypted disk whose heartbeat changes its ciphertext. Takes 5 s.
    pub(crate) fn check_no_encrypted_heartbeat(&mut self) -> Result<(), OpenDiskError> {
        let mut read = || {
            self.read_at(super::EncryptedLabel::HEADER_BYTES + Heartbeat::OFFSET, BLOCK)
                .ok()
                .map(|block| block.to_vec())
        };
        let first = read();
        std::thread::sleep(HEARTBEAT_PERIOD * SILENT_PERIODS);
        if read() == first {
            return Ok(());
        }
        let reason = "its OSD is running on a host that reaches the same disk. Nothing was changed";
        Err(Refusal::new(reason).of(&self.path))
    }

    /// Refuses a disk that is in use through another attachment. Takes 5 s if its last user there
    /// did not stop in order.
    pub(crate) fn check_no_heartbeat(&mut self) -> Result<(), OpenDiskError> {
        let (Some(owner), first) = (Owner::try_read(self)?, Heartbeat::try_read(self)?) else {
            return Ok(());
        };
        if owner.attachment == self.attachment()? || first.as_ref().is_some_and(|b| !b.is_active) {
            return Ok(());
        }
        for _ in 0..SILENT_PERIODS {
            std::thread::sleep(HEARTBEAT_PERIOD);
            if Heartbeat::try_read(self)? != first {
                let reason = format!(
                    "its OSD is running on {}, which reaches the same disk. Nothing was changed. \
                     Stop it there with `nacre device eject`, or power that machine off",
                    Owner::read(self).unwrap_or(owner).host
                );
                return Err(Refusal(reason).of(&self.path));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_keeps_the_latest_instances_within_one_sector() {
        let mut beat = Heartbeat { count: u64::MAX, ..Heartbeat::default() };
        (u64::MAX - 40..u64::MAX).for_each(|instance| beat.add_instances(&[u64::MAX, instance]));
        assert_eq!(beat.instances.len(), INSTANCES_MAX);
        assert!(beat.instances.ends_with(&[u64::MAX - 2, u64::MAX, u64::MAX - 1]));
        assert!(encode_block(Heartbeat::MAGIC, &beat)[512..].iter().all(|&byte| byte == b' '));
    }

    #[test]
    fn records_have_golden_bytes_and_a_damaged_one_is_absent() {
        let owner = Owner { id: "i".into(), host: "h".into(), attachment: "a".into() };
        let mut block = encode_block(Owner::MAGIC, &owner);
        assert_eq!(block[12..].trim_ascii(), br#"{"id":"i","host":"h","attachment":"a"}"#);
        let beat = encode_block(Heartbeat::MAGIC, &Heartbeat::default());
        assert_eq!(beat[12..].trim_ascii(), br#"{"count":0,"is_active":false,"instances":[]}"#);
        for at in 0..BLOCK {
            block[at] ^= 1;
            assert_eq!(decode_block::<Owner>(Owner::MAGIC, &block), None);
            block[at] ^= 1;
        }
        assert_eq!(decode_block(Owner::MAGIC, &block), Some(owner));
    }
}
