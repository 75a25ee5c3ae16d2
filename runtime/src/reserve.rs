//! A file that keeps space in a daemon's directory, so that it can work on a full file system.
//!
//! A start writes to RocksDB, and so does every deletion. The file is released when the database
//! needs its space, and created again once there is plenty.

use crate::disk::create_file;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE: &str = "reserve";
/// The reserve takes at most one part in so many of the file system.
const SHARE: u64 = 16;
/// The reserve is created while so many times its size is free.
const HEADROOM: u64 = 4;
const CHECK_PERIOD: Duration = Duration::from_secs(5);
/// A file system is low on space with less free than this, or than 60 % of its size. An OSD refuses
/// writes only with less.
const LOW_BYTES: u64 = 5 << 30;

/// Total and free bytes.
fn space(dir: &Path) -> Option<(u64, u64)> {
    let stat = rustix::fs::statvfs(dir).ok()?;
    Some((stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize))
}

pub(crate) fn is_low(dir: &Path) -> bool {
    space(dir).is_some_and(|(total, free)| free < LOW_BYTES.min(total / 5 * 3))
}

/// Removes the reserve of a directory if less than its size is free.
pub fn release_if_full(dir: &Path) {
    let size = std::fs::metadata(dir.join(FILE)).map_or(0, |reserve| reserve.len());
    release_for(dir, size);
}

/// Removes the reserve if less than `bytes` are free.
pub(crate) fn release_for(dir: &Path, bytes: u64) {
    let is_short = space(dir).is_some_and(|(_, free)| free < bytes);
    if is_short && std::fs::remove_file(dir.join(FILE)).is_ok() {
        // Freed blocks become usable when the file system has committed the removal.
        let _ = std::fs::File::open(dir).and_then(|dir| dir.sync_all());
        tracing::warn!(
            "the file system of {} is full, and its reserve is released: free space there now",
            dir.display()
        );
    }
}

/// From now on, creates a reserve of up to `wanted_bytes` whenever it is missing and there is room.
pub fn keep(dir: PathBuf, wanted_bytes: u64) -> std::io::Result<()> {
    let create = move || {
        let Some((total, free)) = space(&dir) else { return };
        let (path, bytes) = (dir.join(FILE), wanted_bytes.min(total / SHARE));
        // A crash can leave an empty one.
        let exists = std::fs::metadata(&path).is_ok_and(|file| file.len() > 0);
        if !exists && free >= HEADROOM * bytes {
            let _ = std::fs::remove_file(&path);
            // After a failure, the next round tries again.
            let _ = create_file(&path, bytes);
        }
    };
    create();
    let repeat = move || {
        loop {
            std::thread::sleep(CHECK_PERIOD);
            create();
        }
    };
    std::thread::Builder::new().name("reserve".into()).spawn(repeat).map(drop)
}
