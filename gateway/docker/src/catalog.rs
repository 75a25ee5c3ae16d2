//! The last known list of volumes, in memory and in a file that survives a reboot.
//!
//! Docker treats every error from `Get` as "no such volume" and creates an empty local volume of
//! that name. The catalog lets the plugin confirm a volume while the cluster is slow or down. It
//! never proves that a volume is absent: only the cluster can.

use crate::ledger::replace;
use nacre_node::{Joined, Refusal, Volume, Volumes, aside};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};
use tokio::time::{Instant, sleep, timeout};

/// How long a list may take in all is 50 ms: so long it waits for news.
const PATIENCE: Duration = Duration::from_millis(30);
/// How long the lookup of a cataloged volume waits for the cluster.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// After a lookup timed out, others use `SLOW_LOOKUP_TIMEOUT` for this long, so that inspecting
/// many volumes does not take a second for each.
const SLOW_PERIOD: Duration = Duration::from_secs(2);
const SLOW_LOOKUP_TIMEOUT: Duration = Duration::from_millis(20);
/// Pause after a failed lookup of a name that is not in the catalog.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
const PAGE_ENTRIES: usize = 1000;
/// An engine shows them all in one answer.
const VOLUMES_MAX: usize = 100_000;

/// This machine's copy of the list of volumes, from which engines are answered while the cluster is
/// slow or away.
pub struct Catalog {
    source: Arc<dyn Volumes>,
    known: Mutex<Known>,
    asking: Joined,
    file: PathBuf,
    /// The content of the file. Locked while the file is written.
    saved: Arc<tokio::sync::Mutex<Summaries>>,
}

/// What `Get` reports about a volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Summary {
    pub bytes: u64,
    pub holder: Option<String>,
}

type Summaries = BTreeMap<String, Summary>;

/// The result of a lookup.
pub enum Lookup {
    /// The cluster's reply; `None` if the volume does not exist.
    Current(Option<Summary>),
    /// The cluster did not reply in time; this is the catalog's entry, if it has one.
    Cached(Option<Summary>),
}

#[derive(Default)]
struct Known {
    volumes: Summaries,
    /// How often this machine made or removed a volume: a list that was asked for before is old.
    changes: u64,
    slow_until: Option<Instant>,
}

/// Each change of what is known is one assignment: no panic leaves it half done.
fn lock(known: &Mutex<Known>) -> MutexGuard<'_, Known> {
    known.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Summary {
    fn of(volume: &Volume) -> Summary {
        Summary { bytes: volume.bytes, holder: volume.holder.clone() }
    }
}

impl Catalog {
    /// Loads the catalog from `file`, without contacting the cluster. A missing or damaged file
    /// gives an empty catalog.
    pub fn open(source: Arc<dyn Volumes>, file: PathBuf) -> Arc<Catalog> {
        let volumes: Summaries = load(&file).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("ignoring the volume catalog {}: {error}", file.display());
            }
            Summaries::new()
        });
        Arc::new(Catalog {
            source,
            saved: Arc::new(volumes.clone().into()),
            known: Mutex::new(Known { volumes, ..Known::default() }),
            asking: Joined::new(PATIENCE),
            file,
        })
    }

    /// The names of all volumes: with the latest news if the cluster answers at once.
    pub async fn names(self: &Arc<Catalog>) -> Vec<String> {
        let catalog: Arc<Catalog> = self.clone();
        let refresh = async move |_| catalog.refresh().await;
        if let Err(refusal) = self.asking.run("", "listing volumes", refresh).await {
            tracing::debug!("the list of volumes is an old one: {refusal}");
        }
        lock(&self.known).volumes.keys().cloned().collect()
    }

    /// Looks a volume up. For one that is cataloged or `in_use`, this waits at most a second. For
    /// any other name it retries until the cluster replies: the caller sets the limit.
    pub async fn lookup(&self, name: &str, in_use: bool) -> Lookup {
        loop {
            let cached: Option<Summary> = lock(&self.known).volumes.get(name).cloned();
            if cached.is_some() || in_use {
                return self.lookup_briefly(name).await.unwrap_or(Lookup::Cached(cached));
            }
            match self.source.find_by_name(name).await {
                Ok(volume) => return self.record(name, volume).await,
                Err(refusal) => tracing::debug!("cannot look up volume '{name}': {refusal}"),
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    async fn lookup_briefly(&self, name: &str) -> Option<Lookup> {
        let slow: bool = lock(&self.known).slow_until.is_some_and(|end| Instant::now() < end);
        let limit: Duration = if slow { SLOW_LOOKUP_TIMEOUT } else { LOOKUP_TIMEOUT };
        match timeout(limit, self.source.find_by_name(name)).await {
            Ok(reply) => Some(self.record(name, reply.ok()?).await),
            Err(_) if slow => None,
            Err(_) => {
                lock(&self.known).slow_until = Some(Instant::now() + SLOW_PERIOD);
                None
            }
        }
    }

    async fn record(&self, name: &str, volume: Option<Volume>) -> Lookup {
        match &volume {
            Some(volume) => self.put(volume).await,
            None if lock(&self.known).volumes.contains_key(name) => self.remove(name).await,
            None => {}
        }
        Lookup::Current(volume.as_ref().map(Summary::of))
    }

    /// Notes a volume that was made or looked at.
    pub async fn put(&self, volume: &Volume) {
        {
            let mut known: MutexGuard<'_, Known> = lock(&self.known);
            if known.volumes.insert(volume.name.clone(), Summary::of(volume)).is_some() {
                return;
            }
            known.changes += 1;
        }
        self.save().await;
    }

    /// Notes that a volume was removed, so that no list that is still on its way brings it back.
    pub async fn remove(&self, name: &str) {
        {
            let mut known: MutexGuard<'_, Known> = lock(&self.known);
            known.changes += 1;
            known.volumes.remove(name);
        }
        self.save().await;
    }

    async fn refresh(&self) -> Result<(), Refusal> {
        let changes: u64 = lock(&self.known).changes;
        let mut volumes: Summaries = Summaries::new();
        let mut after: Option<String> = None;
        loop {
            let page = self.source.list(after.as_deref(), PAGE_ENTRIES).await?;
            volumes.extend(page.entries.iter().map(|one| (one.name.clone(), Summary::of(one))));
            after = page.next;
            if after.is_none() || volumes.len() >= VOLUMES_MAX {
                break;
            }
        }
        {
            let mut known: MutexGuard<'_, Known> = lock(&self.known);
            if known.changes == changes {
                known.volumes = volumes;
            }
        }
        self.save().await;
        Ok(())
    }

    /// Writes the file if it is out of date. After a failure the next refresh tries again.
    async fn save(&self) {
        let mut saved = self.saved.clone().lock_owned().await;
        let mut volumes: Summaries = lock(&self.known).volumes.clone();
        // The holder changes often, and is worthless after a restart.
        volumes.values_mut().for_each(|volume| volume.holder = None);
        if volumes == *saved {
            return;
        }
        let file: PathBuf = self.file.clone();
        let write = move || {
            let folder: &Path = file.parent().unwrap_or(&file);
            let written = fs::create_dir_all(folder).and_then(|()| replace(&file, &volumes));
            written.map_err(|error| Refusal::internal(&file.to_string_lossy(), error))?;
            *saved = volumes;
            Ok(())
        };
        if let Err(refusal) = aside(write).await {
            tracing::warn!("cannot save the volume catalog: {refusal}");
        }
    }
}

fn load(file: &Path) -> io::Result<Summaries> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}
