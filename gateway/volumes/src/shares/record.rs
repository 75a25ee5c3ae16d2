//! The directory of one share. Its record is written before the mount and removed after it, and the
//! daemon that serves the share has the directory locked.

use nacre_node::ShareMount;
use nacre_os::file::{Access, replace_unsynced};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The keeper knows the descriptors of shares by names with this prefix. No device has such a name.
pub(super) const KEY_PREFIX: &str = "share.";
const RECORD: &str = "share.json";
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// The next release reads it: new fields need defaults.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub mount: ShareMount,
    /// The id of the subvolume.
    pub tree: u32,
    /// The mount's minor device number, once it exists.
    pub minor: Option<u32>,
    /// It was unmounted from its path, and is served only for remaining bind mounts.
    pub is_detached: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(pub PathBuf);

impl Place {
    /// All that have a record. One that cannot be read is logged and left alone.
    pub fn all(folder: &Path) -> io::Result<Vec<(Place, Record)>> {
        fs::create_dir_all(folder)?;
        let mut all = Vec::new();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            match fs::read(path.join(RECORD)).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
                Ok(record) => all.push((Place(path), record)),
                // A daemon was killed while it created or removed the directory.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Place(path).remove(),
                Err(error) => tracing::error!("cannot read the share {}: {error}", path.display()),
            }
        }
        Ok(all)
    }

    /// The names of the memory file and of `/dev/fuse` at the keeper.
    pub fn keys(&self) -> [String; 2] {
        let name = self.0.file_name().unwrap_or_default().to_string_lossy();
        ["state", "fuse"].map(|what| format!("{KEY_PREFIX}{name}.{what}"))
    }

    pub fn save(&self, record: &Record) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        replace_unsynced(&self.0.join(RECORD), &serde_json::to_vec_pretty(record)?, Access::Umask)
    }

    /// Waits until the previous daemon has exited.
    pub async fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.0)?;
        loop {
            match directory.try_lock() {
                Ok(()) => return Ok(directory),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_RETRY).await,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    pub fn remove(&self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!("cannot remove {}: {error}", self.0.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_is_read() {
        let json = r#"{"mount": {"volume": "v", "file_system": "files", "subvolume": "a",
            "subvolume_id": null, "path": "/a", "read_only": false, "dirsync": false,
            "no_suid": true, "no_devices": true, "no_programs": false},
            "tree": 7, "minor": 52, "is_detached": false}"#;
        let record: Record = serde_json::from_str(json).unwrap();
        assert_eq!((record.tree, record.minor, &*record.mount.subvolume), (7, Some(52), "a"));
        assert_eq!(Place("/run/1f".into()).keys(), ["share.1f.state", "share.1f.fuse"]);
    }
}
