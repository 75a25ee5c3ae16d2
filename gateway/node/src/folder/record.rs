//! What a folder notes of its volumes and snapshots: a JSON file beside each file of data.

use super::broken;
use crate::{Content, Page, Refusal, Snapshot, Source, Volume};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct VolumeRecord {
    pub name: String,
    pub bytes: u64,
    pub wishes: Wishes,
    #[serde(default)]
    pub changeable: BTreeMap<String, String>,
    pub holds: Holds,
    /// Who attached it, and whether others may too. The device itself says whether there is one.
    pub attached: Option<Attached>,
}

/// What was asked for when the volume was made.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wishes {
    pub bytes_min: u64,
    pub bytes_max: Option<u64>,
    pub snapshot: Option<String>,
    pub volume: Option<String>,
    pub parameters: BTreeMap<String, String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Attached {
    pub shared: bool,
    pub purpose: String,
}

/// As last seen: what is untouched here may have been written to since.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Holds {
    Nothing,
    Unfinished,
    Data,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SnapshotRecord {
    pub name: String,
    pub volume: String,
    pub bytes: u64,
    pub created_ms: u64,
    pub holds: Holds,
}

impl From<Holds> for Content {
    fn from(holds: Holds) -> Content {
        match holds {
            Holds::Nothing => Content::Blank,
            Holds::Unfinished => Content::Formatting,
            Holds::Data => Content::Data,
        }
    }
}

impl VolumeRecord {
    /// What the volume was made from; `None` if it began blank.
    pub fn source(&self) -> Option<Source> {
        let snapshot = self.wishes.snapshot.clone().map(Source::Snapshot);
        snapshot.or_else(|| self.wishes.volume.clone().map(Source::Volume))
    }

    /// The volume as callers see it. `holder` says in words who has it attached for writing.
    pub fn shown(&self, id: &str, holder: Option<String>) -> Volume {
        Volume {
            id: id.into(),
            name: self.name.clone(),
            bytes: self.bytes,
            source: self.source(),
            parameters: self.wishes.parameters.clone(),
            holder,
            node: None,
        }
    }
}

impl SnapshotRecord {
    /// The snapshot as callers see it. It is of no group: a folder has none.
    pub fn shown(&self, id: &str) -> Snapshot {
        Snapshot {
            id: id.into(),
            name: self.name.clone(),
            volume: self.volume.clone(),
            bytes: self.bytes,
            created_ms: self.created_ms,
            group: None,
        }
    }
}

/// All records of one kind, by id.
pub(super) struct Shelf<R> {
    folder: PathBuf,
    pub records: BTreeMap<String, R>,
}

impl<R: Serialize + DeserializeOwned> Shelf<R> {
    /// Reads the records, and removes data that has none: its making or removal was cut short.
    pub fn open(folder: PathBuf) -> io::Result<Shelf<R>> {
        fs::create_dir_all(&folder)?;
        let mut shelf = Shelf { folder, records: BTreeMap::new() };
        let paths = fs::read_dir(&shelf.folder)?.map(|entry| Ok(entry?.path()));
        let (records, data): (Vec<_>, Vec<_>) = paths
            .collect::<io::Result<Vec<PathBuf>>>()?
            .into_iter()
            .partition(|path| path.extension().is_some_and(|extension| extension == "json"));
        for path in records {
            let record = serde_json::from_slice(&fs::read(&path)?)?;
            let id = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            shelf.records.insert(id, record);
        }
        for path in data {
            let id = path.file_stem().unwrap_or_default().to_string_lossy();
            if !shelf.records.contains_key(&*id) {
                fs::remove_file(&path)?;
            }
        }
        Ok(shelf)
    }

    /// Where a volume's or snapshot's data lies.
    pub fn data(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.img"))
    }

    fn file(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.json"))
    }

    /// Adds or replaces a record: in its file first, and in memory only if that worked.
    pub fn put(&mut self, id: &str, record: R) -> Result<&R, Refusal> {
        let file = self.file(id);
        let text = serde_json::to_vec_pretty(&record).map_err(|error| broken(&file, error))?;
        replace(&file, &text).map_err(|error| broken(&file, error))?;
        self.records.insert(id.into(), record);
        Ok(&self.records[id])
    }

    /// Removes a record's file and then its data. An unknown id counts as removed.
    pub fn remove(&mut self, id: &str) -> Result<(), Refusal> {
        if self.records.contains_key(id) {
            for file in [self.file(id), self.data(id)] {
                match fs::remove_file(&file) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(broken(&file, error));
                    }
                    _ => {}
                }
            }
            self.records.remove(id);
        }
        Ok(())
    }

    /// Records after an id, in the order in which they were made.
    pub fn page<T>(
        &self,
        after: Option<&str>,
        entries_max: usize,
        shown: impl Fn(&str, &R) -> Option<T>,
    ) -> Page<T> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.records.range::<str, _>((start, Bound::Unbounded));
        let mut found = rest.filter_map(|(id, record)| Some((id, shown(id, record)?)));
        let mut page = Page { entries: Vec::new(), next: None };
        let mut last = None;
        for (id, entry) in found.by_ref().take(entries_max.max(1)) {
            last = Some(id.clone());
            page.entries.push(entry);
        }
        page.next = found.next().and(last);
        page
    }
}

/// Replaces a file as a whole.
pub(super) fn replace(file: &Path, text: &[u8]) -> io::Result<()> {
    let new = file.with_extension("new");
    fs::write(&new, text)?;
    fs::rename(&new, file)
}
