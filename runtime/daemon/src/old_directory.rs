//! Directories of release 869d5aa, which left them readable for other users.

use nacre_runtime::private::check_private;
use std::fs::Metadata;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

/// Makes a daemon's directory private if it looks as release 869d5aa left it: owned by this user,
/// not writable for all, and with a private keyring. A failure is left to [`check_private`].
pub fn make_private(dir: &Path) {
    let Ok(metadata) = std::fs::metadata(dir) else { return };
    let is_old = metadata.uid() == rustix::process::geteuid().as_raw()
        && metadata.mode() & 0o002 == 0
        && check_private(dir).is_err()
        && check_private(&dir.join("keyring.nacre")).is_ok();
    if is_old && tighten(dir, &metadata).is_ok() {
        tracing::warn!("{} was open to other users, and is private now", dir.display());
    }
}

/// Contents first, so that an interrupted attempt is repeated. Links and devices stay as they are.
fn tighten(path: &Path, metadata: &Metadata) -> std::io::Result<()> {
    if metadata.is_dir() {
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            tighten(&entry.path(), &entry.metadata()?)?;
        }
    } else if !metadata.is_file() {
        return Ok(());
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(metadata.mode() & 0o700))
}
