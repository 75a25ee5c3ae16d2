//! What an encrypted OSD's device shows without its key.
//!
//! It is a LUKS2 device that contains a whole disk. The header's subsystem names the cluster, and its
//! label the OSD. While it is being formatted, the header has another magic, and counts as empty.

use super::FileDisk;
use nacre_store::DiskSync as _;
use nacre_types::checksum::BLOCK;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The magic and the offset of each copy of the header (LUKS2 On-Disk Format, section 2.1).
const COPIES: [(&[u8], u64); 3] = [
    (b"LUKS\xba\xbe\0\x02", 0),
    (EncryptedLabel::UNFINISHED, 0),
    (b"SKUL\xba\xbe\0\x02", 16 << 10),
];
const LABEL: std::ops::Range<usize> = 24..72;
const UUID: std::ops::Range<usize> = 168..208;
const SUBSYSTEM: std::ops::Range<usize> = 208..256;

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct EncryptedLabel {
    pub fsid: String,
    pub osd: u32,
    /// The header's UUID, which is derived from the OSD's.
    pub disk: String,
    /// False while the disk is being formatted. Such a disk has never held data.
    pub ready: bool,
}

impl EncryptedLabel {
    /// The magic of a disk that is being formatted.
    pub const UNFINISHED: &[u8] = b"NACREEN1";

    /// The data begins this far into the device.
    pub const HEADER_BYTES: u64 = 8 << 20;

    /// Puts back the magics that `wipefs` has erased. Returns false if there were none.
    pub fn restore(path: &Path) -> std::io::Result<bool> {
        let (file, mut block, mut is_restored) = (File::open(path)?, [0; SUBSYSTEM.end], false);
        for (magic, offset) in [COPIES[0], COPIES[2]] {
            if file.read_exact_at(&mut block, offset).is_ok()
                && block.starts_with(b"\0\0\0\0\0\0\0\x02")
                && block[LABEL].starts_with(b"nacre-osd.")
            {
                let file = File::options().write(true).open(path)?;
                file.write_all_at(magic, offset)?;
                file.sync_all()?;
                is_restored = true;
            }
        }
        Ok(is_restored)
    }

    /// `None` for any other device, and for one that cannot be read.
    pub fn of(path: &Path) -> Option<EncryptedLabel> {
        let mut disk = FileDisk::look(path).ok()?;
        COPIES.into_iter().find_map(|(magic, offset)| {
            let block =
                disk.read_at(offset, BLOCK).ok().filter(|block| block.starts_with(magic))?;
            let text = |range| str::from_utf8(&block[range]).ok()?.split('\0').next();
            Some(EncryptedLabel {
                fsid: text(SUBSYSTEM)?.strip_prefix("nacre:")?.into(),
                osd: text(LABEL)?.strip_prefix("nacre-osd.")?.parse().ok()?,
                disk: text(UUID)?.into(),
                ready: magic != EncryptedLabel::UNFINISHED,
            })
        })
    }
}
