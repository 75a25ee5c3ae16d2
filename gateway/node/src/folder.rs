//! Volumes that are sparse files in a folder, and devices that are loop devices over them: for
//! tests of whatever stands on [`Volumes`] and [`Devices`]. Needs root.
//!
//! It keeps the promises of both traits, with real devices and real file systems, and survives
//! being opened anew. What it lacks is all that a cluster is for: copies, checksums, other
//! machines. A snapshot of a volume that is being written is not of one moment.
//!
//! ```text
//! next              number of the next volume or snapshot
//! volumes/N.json    what is known of a volume, written last; volumes/N.img: what it holds
//! snapshots/N.json  the same for snapshots
//! silent            while this file exists, no call is answered, as if the cluster were gone
//! ```

mod loops;
mod record;
mod volumes;

use crate::program::run;
use crate::{Kind, Refusal};
use record::{Shelf, SnapshotRecord, VolumeRecord};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::sync::{Mutex, MutexGuard};

/// How often somebody who waits looks whether the folder answers again.
const SILENCE_LOOK: Duration = Duration::from_millis(20);

/// A folder of volumes. One process at a time may have it open.
pub struct Folder {
    path: PathBuf,
    state: Mutex<State>,
}

struct State {
    volumes: Shelf<VolumeRecord>,
    snapshots: Shelf<SnapshotRecord>,
}

impl Folder {
    /// Opens a folder, or makes one.
    pub fn open(path: &Path) -> io::Result<Folder> {
        fs::create_dir_all(path)?;
        let path = path.canonicalize()?;
        let state = State {
            volumes: Shelf::open(path.join("volumes"))?,
            snapshots: Shelf::open(path.join("snapshots"))?,
        };
        Ok(Folder { path, state: Mutex::new(state) })
    }

    /// Unmounts and detaches whatever is left of a folder's volumes, in use or not: for the end of
    /// a test, however it went.
    pub fn clear(path: &Path) {
        loops::clear(path);
    }

    /// What a call to the cluster begins with.
    async fn state(&self) -> MutexGuard<'_, State> {
        while self.path.join("silent").exists() {
            tokio::time::sleep(SILENCE_LOOK).await;
        }
        self.state.lock().await
    }

    /// A number that nothing had before: whoever remembers a removed volume must not find another.
    fn number(&self) -> Result<String, Refusal> {
        let file = self.path.join("next");
        let next = match fs::read_to_string(&file) {
            Ok(text) => text.trim().parse::<u64>().map_err(|error| broken(&file, error))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => 1,
            Err(error) => return Err(broken(&file, error)),
        };
        record::replace(&file, (next + 1).to_string().as_bytes())
            .map_err(|error| broken(&file, error))?;
        // Numbers sort like text.
        Ok(format!("{next:010}"))
    }
}

/// Copies what a volume or snapshot holds, without the holes.
async fn copy(from: &Path, to: &Path) -> Result<(), Refusal> {
    let how = ["--reflink=auto", "--sparse=always"];
    let paths = [from, to].map(Path::as_os_str);
    run("cp", how.map(AsRef::as_ref).into_iter().chain(paths)).await?.success().map(drop)
}

fn broken(file: &Path, error: impl std::fmt::Display) -> Refusal {
    Refusal::internal(&file.to_string_lossy(), error)
}

fn missing(what: &str, id: &str) -> Refusal {
    Refusal::new(Kind::NotFound, format!("there is no {what} '{id}'"))
}

#[cfg(test)]
mod tests;
