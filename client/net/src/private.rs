//! What has private keys in it is its owner's alone: files of mode 0600, directories of mode 0700.

use std::fs::Metadata;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Others than the owner have rights to a file or directory with keys in it.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path} holds private keys, and others than its owner may use it (mode {mode:04o}); type: {}",
    self.remedy()
)]
pub struct NotPrivate {
    pub path: PathBuf,
    pub mode: u32,
    directory: bool,
}

impl NotPrivate {
    /// The command that mends it.
    pub fn remedy(&self) -> String {
        let path = shell_word(&self.path);
        match self.directory {
            // What was copied without its modes is open at every level.
            true => format!("chmod -R go= {path}"),
            false => format!("chmod 600 {path}"),
        }
    }
}

/// Refuses a directory or file that others may use. One that cannot be looked at is for whoever
/// opens it to report.
pub fn check_private(path: &Path) -> Result<(), NotPrivate> {
    std::fs::metadata(path).map_or(Ok(()), |metadata| check_private_open(path, &metadata))
}

/// The same for what is open already.
pub(crate) fn check_private_open(path: &Path, metadata: &Metadata) -> Result<(), NotPrivate> {
    let mode = metadata.permissions().mode() & 0o7777;
    match mode & 0o077 {
        0 => Ok(()),
        _ => Err(NotPrivate { path: path.into(), mode, directory: metadata.is_dir() }),
    }
}

/// A path as one word of a command to copy.
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@%,=".contains(c);
    if !text.is_empty() && !text.starts_with('-') && text.chars().all(plain) {
        return text;
    }
    let quoted = text.replace('\'', r"'\''");
    if text.starts_with('-') { format!("'./{quoted}'") } else { format!("'{quoted}'") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn what_others_may_use_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("it's mine");
        std::fs::write(&path, "key").unwrap();
        for (mode, private) in
            [(0o600, true), (0o400, true), (0o640, false), (0o604, false), (0o610, false)]
        {
            std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
            assert_eq!(check_private(&path).is_ok(), private, "{mode:o}");
        }
        for path in [path.as_path(), folder.path()] {
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
            let refused = check_private(path).unwrap_err();
            assert!(
                refused.to_string().contains("0755")
                    && refused.to_string().ends_with(&refused.remedy())
            );
        }
    }
}
