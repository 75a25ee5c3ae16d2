//! Two files that keep space in a daemon's directory, so that it can work on a full file system.
//!
//! A start writes to RocksDB, and so does every deletion. The working reserve is released when the
//! database needs its space, and created again once there is plenty. Only a start releases the other.

use crate::disk::create_file;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE: &str = "reserve";
const START_FILE: &str = "reserve-start";
/// Less is not enough to open a database.
const START_BYTES_MIN: u64 = 256 << 10;
/// The reserve takes at most one part in so many of the file system.
const SHARE: u64 = 16;
/// The reserve is created while so many times its size is free.
const HEADROOM: u64 = 4;
const CHECK_PERIOD: Duration = Duration::from_secs(5);
/// A file system is low on space with less free than this, or than 75 % of its size. Health warns
/// only with less.
const LOW_BYTES: u64 = 5 << 30;

/// Total and free bytes.
pub(crate) fn space(dir: &Path) -> Option<(u64, u64)> {
    let stat = rustix::fs::statvfs(dir).ok()?;
    Some((stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize))
}

pub(crate) fn is_low(dir: &Path) -> bool {
    space(dir).is_some_and(|(total, free)| free < LOW_BYTES.min(total / 4 * 3))
}

pub(crate) fn is_short(dir: &Path, bytes: u64) -> bool {
    space(dir).is_some_and(|(_, free)| free < bytes)
}

fn size(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |file| file.len())
}

/// For a daemon that starts: removes both reserves of a directory if less than their size is free.
pub fn release_if_full(dir: &Path) {
    let bytes = size(&dir.join(FILE)) + size(&dir.join(START_FILE));
    if is_short(dir, bytes) {
        release(dir, FILE);
        release(dir, START_FILE);
    }
}

/// For a daemon that runs: removes the working reserve if less than `bytes` are free.
pub(crate) fn release_for(dir: &Path, bytes: u64) {
    if is_short(dir, bytes) {
        release(dir, FILE);
    }
}

fn release(dir: &Path, name: &str) {
    let path = dir.join(name);
    if std::fs::remove_file(&path).is_ok() {
        // Freed blocks become usable when the file system has committed the removal.
        let _ = std::fs::File::open(dir).and_then(|dir| dir.sync_all());
        tracing::warn!(
            "the file system is full, and {} is released: free space there now",
            path.display()
        );
    }
}

/// Creates what is missing of the reserves, as far as there is room. After a failure, the next round
/// tries again.
fn replenish(dir: &Path, wanted_bytes: u64) {
    let Some((total, free)) = space(dir) else { return };
    let bytes = wanted_bytes.min(total / SHARE);
    let create = |name: &str, bytes: u64| {
        let _ = std::fs::remove_file(dir.join(name));
        let _ = create_file(&dir.join(name), bytes);
    };
    // A smaller one is better than none. It grows when there is room for twice its size.
    let start_bytes = (bytes / 2).min(free / 2);
    if start_bytes >= START_BYTES_MIN.max(2 * size(&dir.join(START_FILE))) {
        create(START_FILE, start_bytes);
    }
    // A crash can leave an empty one.
    if size(&dir.join(FILE)) == 0 && free >= HEADROOM * bytes {
        create(FILE, bytes);
    }
}

/// From now on, keeps a working reserve of up to `wanted_bytes`, and half as much for the next start.
pub fn keep(dir: PathBuf, wanted_bytes: u64) -> std::io::Result<()> {
    replenish(&dir, wanted_bytes);
    let repeat = move || {
        loop {
            std::thread::sleep(CHECK_PERIOD);
            replenish(&dir, wanted_bytes);
        }
    };
    std::thread::Builder::new().name("reserve".into()).spawn(repeat).map(drop)
}
