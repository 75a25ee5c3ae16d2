//! A node's data directory. It belongs to the cluster whose monitors are in it.
//!
//! ```text
//! mon.NAME/        a complete monitor
//! partial-FSID/    one that is being created or removed
//! ```

use nacre_host::machine::{fresh, lock_folder};
use nacre_operator::render::KEYRING_KEY;
use nacre_operator::report::DataDir;
use nacre_process::background::{DaemonName, Folder, daemons};
use nacre_runtime::driver::DirLock;
use nacre_runtime::tls::Credentials;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The name and cluster of each monitor in `folder`.
pub fn monitors(folder: &Folder) -> anyhow::Result<Vec<(String, String)>> {
    let mut monitors = Vec::new();
    for daemon in daemons(folder)? {
        let keyring = folder.dir(&daemon).join(KEYRING_KEY);
        if let DaemonName::Mon(name) = daemon
            && keyring.try_exists()?
        {
            monitors.push((name, Credentials::load(&keyring)?.fsid));
        }
    }
    Ok(monitors)
}

pub fn describe(dir: &Path) -> anyhow::Result<DataDir> {
    let (monitors, clusters): (_, Vec<_>) = monitors(&Folder(dir.into()))?.into_iter().unzip();
    Ok(DataDir { fsid: clusters.into_iter().next(), monitors })
}

/// Removes the cluster's incomplete directory, and returns its path. The folder must be locked.
pub fn clear_partial(folder: &Folder, fsid: &str) -> anyhow::Result<PathBuf> {
    fresh(folder, &format!("partial-{fsid}"))
}

/// Removes the monitors and boot records of one cluster, and nothing else. Fails while a monitor runs.
pub fn destroy(dir: &Path, fsid: &str) -> anyhow::Result<()> {
    let (folder, _lock) = lock_folder(dir)?;
    for (name, _) in monitors(&folder)?.into_iter().filter(|(_, owner)| owner == fsid) {
        let dir = folder.dir(&DaemonName::Mon(name));
        let _stopped = DirLock::take(&dir)?;
        std::fs::rename(&dir, clear_partial(&folder, fsid)?)?;
        tracing::info!("removing {}", dir.display());
    }
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(&format!(".{fsid}.boot")) {
            std::fs::remove_file(path)?;
        }
    }
    clear_partial(&folder, fsid)?;
    Ok(File::open(&folder.0)?.sync_all()?)
}
