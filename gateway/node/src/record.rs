//! What the node daemon remembers of a device, for the one that comes after it.
//!
//! A record is written before anything of the device is made and goes when all of it is gone. It
//! lies where a reboot clears, as devices end with a reboot, too.

use crate::Attach;
use crate::kernel::BlockDevice;
use nacre_os::file::{Access, remove_leftovers, replace_unsynced};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const RECORD: &str = "device.json";
/// The file that the volume is mounted over.
const FILE: &str = "disk";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The volume's id.
    pub(crate) volume: String,
    /// What people call it.
    pub(crate) name: String,
    pub(crate) options: Attach,
    /// See `Disk::snapshot_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot_id: Option<u64>,
    /// Once it has been made.
    #[serde(default)]
    pub(crate) device: Option<BlockDevice>,
}

/// The folder of one device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place(PathBuf);

impl Place {
    /// Volumes' ids may hold anything; a folder's name holds letters, digits, `-` and `_`, and
    /// `%XX` for the rest.
    pub(crate) fn of(folder: &Path, volume: &str) -> Place {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let escaped = volume.bytes().map(|byte| match plain(byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        });
        Place(folder.join(escaped.collect::<String>()))
    }

    /// Also what the keeper knows the descriptor by.
    pub(crate) fn key(&self) -> String {
        self.0.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.0.join(FILE)
    }

    /// All there are, with their records. What does not read as one is left alone, and logged.
    pub(crate) fn all(folder: &Path) -> io::Result<Vec<(Place, Record)>> {
        let mut all = Vec::new();
        for entry in fs::read_dir(folder)? {
            let place = Place(entry?.path());
            match place.read() {
                Ok(record) => all.push((place, record)),
                // Made, but not written to; or nothing of ours.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) if error.kind() == ErrorKind::NotADirectory => {}
                Err(error) => tracing::error!(place = %place.0.display(), %error, "is no record"),
            }
        }
        Ok(all)
    }

    fn read(&self) -> io::Result<Record> {
        Ok(serde_json::from_slice(&fs::read(self.0.join(RECORD))?)?)
    }

    /// Makes the file to mount over, and the record.
    pub(crate) fn write(&self, record: &Record) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        // One that is there is not opened: it may be a volume that nobody serves.
        match fs::File::create_new(self.file()) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => self.save(record),
        }
    }

    /// Replaces the record as a whole.
    pub(crate) fn save(&self, record: &Record) -> io::Result<()> {
        replace_unsynced(&self.0.join(RECORD), &serde_json::to_vec_pretty(record)?, Access::Umask)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        remove_leftovers(&self.0.join(RECORD));
        // `new` is the temporary file of earlier releases.
        // The record goes last: while it is there, somebody finishes this.
        for name in ["new", FILE, RECORD] {
            match fs::remove_file(self.0.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        match fs::remove_dir(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
