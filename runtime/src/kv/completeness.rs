//! Checks that a database has all its files, without changing or creating any.
//!
//! RocksDB's own opening does not do: it creates the folder and some files before it fails, and it
//! looks at only the first 16 table files.

use super::spill::Tables;
use nacre_store::KvError;
use rocksdb::{DB, ErrorKind, Options};
use std::io;
use std::path::Path;

/// Why a database cannot be opened.
pub(super) enum Defect {
    /// The store has lost something.
    Damage(String),
    /// The store may be intact, as when a permission is lacking.
    Unreadable(String),
}

impl Defect {
    /// `remedy` says what to do about damage.
    pub(super) fn explain(self, folder: &Path, remedy: &str) -> KvError {
        let folder = folder.display();
        KvError(match self {
            Defect::Damage(what) => {
                format!("{folder}: {what}. The store is damaged, and was not changed. {remedy}")
            }
            Defect::Unreadable(why) => format!("{folder}: {why}"),
        })
    }

    pub(super) fn of_file(name: &str, error: &io::Error) -> Defect {
        match error.kind() {
            io::ErrorKind::NotFound => Defect::Damage(format!("{name} is missing")),
            _ => Defect::Unreadable(format!("{name}: {error}")),
        }
    }
}

impl From<rocksdb::Error> for Defect {
    fn from(error: rocksdb::Error) -> Defect {
        match error.kind() {
            ErrorKind::Corruption => Defect::Damage(error.into_string()),
            _ => Defect::Unreadable(error.into_string()),
        }
    }
}

/// Opens a database read-only if it has its manifest and all its table files, in the
/// folder or among the `spilled` ones.
pub(super) fn inspect(
    folder: &Path,
    options: &Options,
    spilled: Option<&Tables>,
) -> Result<DB, Defect> {
    std::fs::metadata(folder).map_err(|error| Defect::of_file("the directory", &error))?;
    let current = std::fs::read(folder.join("CURRENT"))
        .map_err(|error| Defect::of_file("CURRENT", &error))?;
    require_file(folder, String::from_utf8_lossy(&current).trim_end(), 1)?;
    let db = DB::open_for_read_only(options, folder, false)?;
    for table in db.live_files()? {
        let (name, bytes) = (table.name.trim_start_matches('/'), table.size as u64);
        match spilled.and_then(|tables| tables.length_of(name)) {
            None => require_file(folder, name, bytes)?,
            Some(found) if found == bytes => {}
            Some(found) => {
                return Err(Defect::Damage(format!(
                    "the stub of {name} has {found} of {bytes} bytes"
                )));
            }
        }
    }
    Ok(db)
}

pub(super) fn require_file(folder: &Path, name: &str, bytes_min: u64) -> Result<(), Defect> {
    match std::fs::metadata(folder.join(name)) {
        Ok(file) if file.len() >= bytes_min => Ok(()),
        Ok(file) => Err(Defect::Damage(format!("{name} was truncated to {} bytes", file.len()))),
        Err(error) => Err(Defect::of_file(name, &error)),
    }
}

/// Whether a folder has a database, or data of one, which creating another would delete.
pub(super) fn has_database(folder: &Path) -> bool {
    let mut files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    files.any(|file| {
        file.file_name() == "CURRENT"
            || file
                .path()
                .extension()
                .is_some_and(|end| end == "sst" || end == "stub" || end == "log")
    })
}
