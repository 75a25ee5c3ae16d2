//! Links below `/dev/nacre` by which people find a volume's device: `/dev/nacre/POOL/IMAGE`.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::sync::Mutex;

/// Each change takes several system calls, and reactors share directories and pass names on.
static CHANGING: Mutex<()> = Mutex::new(());

/// Where a volume's link is. `None` for a name that would lead elsewhere.
fn place(folder: &Path, name: &str) -> Option<PathBuf> {
    let name = Path::new(name);
    let plain = name.components().all(|part| matches!(part, Component::Normal(_)));
    (plain && name.file_name().is_some()).then(|| folder.join(name))
}

pub(crate) fn link(folder: &Path, name: &str, device: &Path) -> io::Result<()> {
    let path = place(folder, name).ok_or_else(|| io::Error::other("no name for a file"))?;
    let _changing = CHANGING.lock();
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
        for folder in [folder, parent] {
            // Names are no secret; what this process makes is root's alone otherwise.
            fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
        }
    }
    // One that a reboot or a crash left leads nowhere.
    let _ = fs::remove_file(&path);
    symlink(device, path)
}

/// Takes a link away, if it still leads to that device.
pub(crate) fn unlink(folder: &Path, name: &str, device: &Path) {
    let Some(path) = place(folder, name) else { return };
    let _changing = CHANGING.lock();
    if fs::read_link(&path).is_ok_and(|target| target == device) {
        let _ = fs::remove_file(&path);
        // The pool's folder, if that was its last.
        if let Some(parent) = path.parent().filter(|parent| *parent != folder) {
            let _ = fs::remove_dir(parent);
        }
    }
}
