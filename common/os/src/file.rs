//! Atomic file replacement: a reader sees the old content or the new content, never a mixture.
//!
//! The new content goes to `.NAME.RANDOM.new` in the same directory, which is then renamed to
//! `NAME`. Concurrent writers do not wait for each other, and the last rename wins. Each writer locks
//! its temporary file, so the next one can recognize and remove the file of a writer that was killed.
//!
//! A symbolic link at `NAME` is replaced, not followed: root writes into directories of other users.
//! To replace the link's target, pass the canonical path.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, OpenOptions, Permissions, TryLockError};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// How much of a file's name its temporary name repeats. The whole must fit in 255 bytes.
const NAME_BYTES_MAX: usize = 200;
const RANDOM_DIGITS: usize = 16;
const SUFFIX: &str = ".new";

/// The owner and mode of the new file. At no time does the temporary file allow more.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Mode 0600.
    Private,
    /// Mode 0666 less the umask, as [`File::create`] gives.
    Umask,
    /// This mode, whatever the umask is.
    Mode(u32),
    /// The owner, group and mode of this file, usually the one that is replaced.
    Like(&'a Metadata),
}

/// Creates or replaces a file atomically and durably. See [`Replacement::commit`] for errors.
pub fn replace(path: &Path, content: &[u8], access: Access<'_>) -> io::Result<()> {
    let mut new = Replacement::create(path, access)?;
    new.file.write_all(content)?;
    new.commit()
}

/// Like [`replace`], but does not wait for the disk. It is atomic if the process is killed, but a
/// power loss can leave the file empty. Use it for caches, and for state that a reboot makes obsolete.
pub fn replace_unsynced(path: &Path, content: &[u8], access: Access<'_>) -> io::Result<()> {
    let mut new = Replacement::create(path, access)?;
    new.file.write_all(content)?;
    fs::rename(&new.temporary, path)
}

/// A new version of a file that is being written. Dropping it leaves the old version in place.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
}

impl Replacement {
    /// Starts an empty new version of `path`, which need not exist.
    pub fn create(path: &Path, access: Access<'_>) -> io::Result<Replacement> {
        let prefix = temporary_prefix(path)?;
        remove_leftovers(path);
        let mode = if matches!(access, Access::Umask) { 0o666 } else { 0o600 };
        let new = loop {
            let mut name = prefix.clone();
            name.push(format!("{:0RANDOM_DIGITS$x}{SUFFIX}", RandomState::new().hash_one(())));
            let temporary = path.with_file_name(name);
            let file =
                OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
            let new = Replacement { file, temporary, path: path.into() };
            // Until the file is locked, another writer can take it for a leftover. If the file system
            // has no locks, no writer removes leftovers.
            let is_taken = matches!(new.file.try_lock(), Err(TryLockError::WouldBlock));
            if !is_taken && new.temporary.try_exists()? {
                break new;
            }
        };
        match access {
            Access::Private | Access::Umask => {}
            Access::Mode(mode) => new.file.set_permissions(Permissions::from_mode(mode))?,
            Access::Like(other) => {
                // The owner comes first, so that the mode never applies to the wrong group.
                fchown(&new.file, Some(other.uid()), Some(other.gid()))?;
                new.file.set_permissions(other.permissions())?;
            }
        }
        Ok(new)
    }

    /// The temporary file, open for writing.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Syncs the file, renames it and syncs the directory. After an error the old version is in
    /// place, unless only the last step failed: then the new one is, but may not be durable.
    pub fn commit(self) -> io::Result<()> {
        self.commit_if(|| Ok(true))
    }

    /// Like [`commit`](Self::commit), but discards the new version unless `is_wanted` returns true.
    /// That is called after the slow sync, immediately before the rename.
    pub fn commit_if(self, is_wanted: impl FnOnce() -> io::Result<bool>) -> io::Result<()> {
        self.file.sync_all()?;
        if !is_wanted()? {
            return Ok(());
        }
        fs::rename(&self.temporary, &self.path)?;
        match File::open(directory(&self.path)).and_then(|directory| directory.sync_all()) {
            // The directory is write-only, or its file system cannot sync directories. A sync of the
            // renamed file is the best that remains, and journaling file systems commit the rename.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EACCES | libc::EINVAL)) => {
                self.file.sync_all()
            }
            result => result,
        }
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // After the rename there is nothing to remove, because the name is never used again.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Removes the temporary files that killed writers of `path` have left, as far as it can. Every
/// replacement does this; call it before removing the directory.
pub fn remove_leftovers(path: &Path) {
    let Ok(prefix) = temporary_prefix(path) else { return };
    let is_temporary = |name: &[u8]| {
        let rest = name.strip_prefix(prefix.as_bytes());
        let random = rest.and_then(|rest| rest.strip_suffix(SUFFIX.as_bytes())).unwrap_or_default();
        random.len() == RANDOM_DIGITS && random.iter().all(u8::is_ascii_hexdigit)
    };
    // In a shared directory, another user can put a link or a FIFO under such a name.
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    for entry in fs::read_dir(directory(path)).into_iter().flatten().flatten() {
        if is_temporary(entry.file_name().as_bytes())
            && let Ok(file) = OpenOptions::new().read(true).custom_flags(flags).open(entry.path())
            && file.try_lock_shared().is_ok()
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn temporary_prefix(path: &Path) -> io::Result<OsString> {
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?.as_bytes();
    // Some file systems accept only UTF-8 names, so a character must not be split.
    let length = str::from_utf8(name)
        .map_or(name.len().min(NAME_BYTES_MAX), |name| name.floor_char_boundary(NAME_BYTES_MAX));
    Ok(OsStr::from_bytes(&[b".", &name[..length], b"."].concat()).into())
}

fn directory(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests;
