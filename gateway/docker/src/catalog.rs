//! The volumes there are, as the cluster said it last: lists must not wait for it.

use nacre_node::{Joined, Refusal, Volume, Volumes};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a list may take in all is 50 ms: so long it waits for news.
const PATIENCE: Duration = Duration::from_millis(30);
const PAGE_ENTRIES: usize = 1000;
/// An engine shows them all in one answer.
const VOLUMES_MAX: usize = 100_000;

/// This machine's copy of the list of volumes, from which engines are answered while the cluster is
/// slow or away.
pub struct Catalog {
    source: Arc<dyn Volumes>,
    known: Arc<Mutex<Known>>,
    asking: Joined,
}

#[derive(Default)]
struct Known {
    volumes: BTreeMap<String, Volume>,
    /// How often this machine made or removed a volume: a list that was asked for before is old.
    changes: u64,
}

/// Each change of what is known is one assignment: no panic leaves it half done.
fn lock(known: &Mutex<Known>) -> MutexGuard<'_, Known> {
    known.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Catalog {
    /// An empty catalog: `source` is first asked when somebody wants the names.
    pub fn new(source: Arc<dyn Volumes>) -> Catalog {
        Catalog { source, known: Arc::default(), asking: Joined::new(PATIENCE) }
    }

    /// The names of all volumes: with the latest news if the cluster answers at once.
    pub async fn names(&self) -> Vec<String> {
        let (source, known) = (self.source.clone(), self.known.clone());
        let refresh = async move |_| refresh(&*source, &known).await;
        if let Err(refusal) = self.asking.run("", "listing volumes", refresh).await {
            tracing::debug!("the list of volumes is an old one: {refusal}");
        }
        lock(&self.known).volumes.keys().cloned().collect()
    }

    /// A volume as it was last seen, without asking the cluster. `None` does not prove that there
    /// is none.
    pub fn get(&self, name: &str) -> Option<Volume> {
        lock(&self.known).volumes.get(name).cloned()
    }

    /// Notes a volume that was made or looked at.
    pub fn put(&self, volume: &Volume) {
        let mut known = lock(&self.known);
        known.changes += 1;
        known.volumes.insert(volume.name.clone(), volume.clone());
    }

    /// Notes that a volume was removed, so that no list that is still on its way brings it back.
    pub fn remove(&self, name: &str) {
        let mut known = lock(&self.known);
        known.changes += 1;
        known.volumes.remove(name);
    }
}

async fn refresh(source: &dyn Volumes, known: &Mutex<Known>) -> Result<(), Refusal> {
    let changes = lock(known).changes;
    let mut volumes = BTreeMap::new();
    let mut after = None;
    loop {
        let page = source.list(after.as_deref(), PAGE_ENTRIES).await?;
        volumes.extend(page.entries.into_iter().map(|volume| (volume.name.clone(), volume)));
        after = page.next;
        if after.is_none() || volumes.len() >= VOLUMES_MAX {
            break;
        }
    }
    let mut known = lock(known);
    if known.changes == changes {
        known.volumes = volumes;
    }
    Ok(())
}
