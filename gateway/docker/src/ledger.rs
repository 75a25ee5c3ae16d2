//! Who uses which volume, as engines said it: in memory, and in a file that is there again after
//! this process was killed.
//!
//! Each change is on disk before anybody hears of it. The file is replaced as a whole.

use nacre_node::{Kind, Refusal};
use nacre_os::file::Access;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Of one volume: an engine has one for each of its containers.
const USES_MAX: usize = 4096;
/// Of all: a machine has fewer devices.
const VOLUMES_MAX: usize = 4096;

/// The uses of one volume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Entry {
    /// The volume's id, once it is known.
    pub volume: Option<String>,
    /// The engine's name for each use, and when it began: in seconds since the machine started.
    pub uses: BTreeMap<String, u64>,
}

/// By the names of volumes.
pub type Entries = BTreeMap<String, Entry>;

/// The uses of this machine's volumes, by which the plugin knows when one can be unmounted.
pub struct Ledger {
    file: PathBuf,
    entries: Arc<Mutex<Entries>>,
}

fn seconds_since_boot() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    now.tv_sec.unsigned_abs()
}

impl Ledger {
    /// Reads the file. One that is damaged is put aside: what is in use, the kernel knows as well.
    pub fn open(file: &Path) -> io::Result<Ledger> {
        let entries = match fs::read(file) {
            Ok(text) => serde_json::from_slice(&text).or_else(|error| {
                let aside = file.with_extension("damaged");
                tracing::error!("{}: {error}; it is now {}", file.display(), aside.display());
                fs::rename(file, aside).map(|()| Entries::new())
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Entries::new(),
            Err(error) => return Err(error),
        };
        Ok(Ledger { file: file.to_owned(), entries: Arc::new(Mutex::new(entries)) })
    }

    /// A copy of all entries, also of volumes that have no use left and are yet to be unmounted.
    pub async fn entries(&self) -> Entries {
        self.entries.lock().await.clone()
    }

    /// A copy of one volume's entry; `None` if it has no use and is not waiting to be unmounted.
    pub async fn entry(&self, name: &str) -> Option<Entry> {
        self.entries.lock().await.get(name).cloned()
    }

    /// Adds a use. Whether it is new.
    pub async fn add(&self, name: &str, what: &str) -> Result<bool, Refusal> {
        let (name, what) = (name.to_owned(), what.to_owned());
        self.change(move |entries| {
            let full = |what| Refusal::new(Kind::OutOfRange, format!("this machine has {what}"));
            if !entries.contains_key(&name) && entries.len() >= VOLUMES_MAX {
                return Err(full(format!("{VOLUMES_MAX} volumes in use, which is the limit")));
            }
            let uses = &mut entries.entry(name.clone()).or_default().uses;
            if !uses.contains_key(&what) && uses.len() >= USES_MAX {
                return Err(full(format!("{USES_MAX} uses of '{name}', which is the limit")));
            }
            // A use that begins anew is young again.
            Ok(uses.insert(what, seconds_since_boot()).is_none())
        })
        .await
    }

    /// Notes which volume a name stands for.
    pub async fn identify(&self, name: &str, volume: &str) -> Result<(), Refusal> {
        let (name, volume) = (name.to_owned(), volume.to_owned());
        self.change(move |entries| {
            entries.entry(name).or_default().volume = Some(volume);
            Ok(())
        })
        .await
    }

    /// Takes a use away. Whether it was there.
    pub async fn remove(&self, name: &str, what: &str) -> Result<bool, Refusal> {
        if self.entry(name).await.is_none_or(|entry| !entry.uses.contains_key(what)) {
            return Ok(false);
        }
        let (name, what) = (name.to_owned(), what.to_owned());
        self.change(move |entries| {
            let entry = entries.get_mut(&name);
            Ok(entry.is_some_and(|entry| entry.uses.remove(&what).is_some()))
        })
        .await
    }

    /// Takes those uses of a volume away that are older than this.
    pub async fn remove_older(&self, name: &str, age: Duration) -> Result<(), Refusal> {
        let name = name.to_owned();
        self.change(move |entries| {
            if let Some(entry) = entries.get_mut(&name) {
                entry.uses.retain(|_, since| !is_older(*since, age));
            }
            Ok(())
        })
        .await
    }

    /// Forgets a volume that is unmounted, unless somebody wants it again.
    pub async fn forget(&self, name: &str) -> Result<(), Refusal> {
        let name = name.to_owned();
        self.change(move |entries| {
            if entries.get(&name).is_some_and(|entry| entry.uses.is_empty()) {
                entries.remove(&name);
            }
            Ok(())
        })
        .await
    }

    /// Changes the entries if the file takes the change.
    async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Entries) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let mut entries = self.entries.clone().lock_owned().await;
        let file = self.file.clone();
        // To its end, even if nobody waits for it any more.
        let changed = tokio::task::spawn_blocking(move || {
            let mut new = entries.clone();
            let answer = change(&mut new)?;
            new.retain(|_, entry| entry.volume.is_some() || !entry.uses.is_empty());
            if new != *entries {
                replace(&file, &new)
                    .map_err(|error| Refusal::internal(&file.to_string_lossy(), error))?;
                *entries = new;
            }
            Ok(answer)
        });
        changed.await.map_err(|error| {
            Refusal::internal("an update of the volume's uses was interrupted", error)
        })?
    }
}

impl Entry {
    /// Whether any use is older than this.
    pub fn has_older(&self, age: Duration) -> bool {
        self.uses.values().any(|since| is_older(*since, age))
    }
}

/// Also if the machine has started since.
fn is_older(since: u64, age: Duration) -> bool {
    seconds_since_boot().checked_sub(since).is_none_or(|seconds| seconds >= age.as_secs())
}

/// Replaces a JSON file atomically and durably.
pub fn replace(file: &Path, entries: &impl Serialize) -> io::Result<()> {
    nacre_os::file::replace(file, &serde_json::to_vec_pretty(entries)?, Access::Umask)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn uses_are_there_again_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("uses.json");
        let ledger = Ledger::open(&file).unwrap();
        assert_eq!(ledger.add("db", "a").await, Ok(true));
        assert_eq!(ledger.add("db", "b").await, Ok(true));
        assert_eq!(ledger.add("db", "b").await, Ok(false));
        ledger.identify("db", "7").await.unwrap();
        assert_eq!(ledger.remove("db", "a").await, Ok(true));
        assert_eq!(ledger.remove("db", "a").await, Ok(false));
        assert_eq!(ledger.remove("other", "a").await, Ok(false));

        let ledger = Ledger::open(&file).unwrap();
        let entry = ledger.entry("db").await.unwrap();
        assert_eq!((entry.volume.as_deref(), entry.uses.len()), (Some("7"), 1));
        ledger.forget("db").await.unwrap();
        assert_eq!(ledger.entries().await.len(), 1, "it is in use");
        ledger.remove("db", "b").await.unwrap();
        ledger.forget("db").await.unwrap();
        assert_eq!(Ledger::open(&file).unwrap().entries().await, Entries::new());
    }

    #[tokio::test]
    async fn a_damaged_file_is_put_aside() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("uses.json");
        fs::write(&file, "{\"db\":").unwrap();
        let ledger = Ledger::open(&file).unwrap();
        ledger.add("db", "a").await.unwrap();
        assert_eq!(fs::read(folder.path().join("uses.damaged")).unwrap(), b"{\"db\":");
    }

    #[tokio::test]
    async fn a_use_that_cannot_be_noted_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let gone = folder.path().join("gone");
        fs::create_dir(&gone).unwrap();
        let ledger = Ledger::open(&gone.join("uses.json")).unwrap();
        fs::remove_dir(&gone).unwrap();
        assert!(ledger.add("db", "a").await.is_err());
        assert_eq!(ledger.entry("db").await, None);
    }

    #[test]
    fn uses_from_before_a_reboot_are_old() {
        let age = Duration::from_secs(60);
        assert!(is_older(u64::MAX, age));
        assert!(!is_older(seconds_since_boot(), age));
    }
}
