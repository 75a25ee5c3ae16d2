//! The shares of one reactor, and the calls that add and remove them.

use super::SharesConfig;
use super::record::{Place, Record};
use super::serving::{Entry, Phase};
use nacre_fuse::protocol::{Errno, ROOT};
use nacre_fuse::{FileSystem as _, Unmount, mount_minor, unmount};
use nacre_gateway::reactors::{Assignment, Placement};
use nacre_node::keeper::Keeper;
use nacre_node::mounts::Statistics;
use nacre_node::{Kind, Refusal, Share, ShareMount, aside};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Each takes two of the keeper's 10,000 descriptors, and its own connections.
const SHARES_MAX: usize = 1000;
/// How long an unmount waits for the session to end. It does not end while bind mounts remain.
const END_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Table {
    pub config: SharesConfig,
    pub keeper: Keeper,
    pub is_stopping: watch::Sender<bool>,
    /// By mount path, for all reactors.
    placement: Placement,
    entries: RefCell<BTreeMap<Place, (Rc<Entry>, Assignment)>>,
    /// The paths with a call in progress.
    busy: RefCell<BTreeSet<PathBuf>>,
}

pub(super) fn failed(path: &Path, error: io::Error) -> Refusal {
    let path = path.display();
    match error.kind() {
        ErrorKind::ResourceBusy => {
            let text = format!("{path} is in use: 'fuser -m' lists the processes");
            Refusal::new(Kind::InUse, text)
        }
        _ => Refusal::internal(&path.to_string(), error),
    }
}

/// The same for all spellings of a path that compare equal.
pub(super) fn key(path: &Path) -> PathBuf {
    path.components().collect()
}

impl Table {
    pub fn new(config: SharesConfig, keeper: Keeper, placement: Placement) -> Rc<Table> {
        let (is_stopping, entries, busy) = Default::default();
        Rc::new(Table { config, keeper, is_stopping, placement, entries, busy })
    }

    /// The caller must have the path's assignment to this reactor.
    pub fn add(&self, place: Place, record: Record) -> Rc<Entry> {
        let assignment = self.placement.assign(key(&record.mount.path));
        let entry = Rc::new(Entry::new(place.clone(), record));
        self.entries.borrow_mut().insert(place, (entry.clone(), assignment));
        entry
    }

    /// Has the keeper close a share's descriptors.
    pub fn release_descriptors(&self, entry: &Entry) {
        for key in entry.place.keys() {
            if let Err(error) = self.keeper.forget(&key) {
                tracing::warn!("cannot take {key} back from the keeper: {error}");
            }
        }
    }

    /// Forgets a share whose mount is gone.
    pub fn remove(&self, entry: &Entry) {
        self.release_descriptors(entry);
        entry.place.remove();
        self.entries.borrow_mut().remove(&entry.place);
        entry.phase.send_replace(Phase::Ended);
    }

    fn attached(&self) -> Vec<Rc<Entry>> {
        let entries = self.entries.borrow();
        let all = entries.values().map(|(entry, _)| entry);
        all.filter(|entry| !entry.record.borrow().is_detached).cloned().collect()
    }

    fn find(&self, path: &Path) -> Option<Rc<Entry>> {
        self.attached().into_iter().find(|entry| entry.record.borrow().mount.path == path)
    }

    pub fn list(&self) -> Vec<Share> {
        self.attached().iter().map(|entry| entry.share()).collect()
    }

    /// Runs one call for a path at a time. Calls are never cancelled.
    async fn exclusively<T>(
        &self,
        path: &Path,
        call: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        if !self.busy.borrow_mut().insert(path.into()) {
            let text = format!("{} is being mounted or unmounted: try again", path.display());
            return Err(Refusal::new(Kind::Unavailable, text));
        }
        let result = call.await;
        self.busy.borrow_mut().remove(path);
        result
    }

    pub async fn mount(self: Rc<Table>, request: ShareMount) -> Result<Share, Refusal> {
        let path = &request.path;
        let mounted = async {
            if let Some(entry) = self.find(path) {
                let is_lost = matches!(entry.settled(self.config.timeout).await, Phase::Lost(_));
                if is_lost || !entry.is_mounted().map_err(|error| failed(path, error))? {
                    self.detach(&entry).await?;
                } else if entry.record.borrow().mount == request {
                    return Ok(entry.share());
                }
            }
            if mount_minor(path).map_err(|error| failed(path, error))?.is_some() {
                let text = format!(
                    "{} has another volume or other options: unmount it first",
                    path.display()
                );
                return Err(Refusal::new(Kind::Exists, text));
            }
            if self.entries.borrow().len() >= SHARES_MAX || self.placement.assigned() > SHARES_MAX {
                let text = format!("this host has {SHARES_MAX} shared volumes: unmount some");
                return Err(Refusal::new(Kind::OutOfRange, text));
            }
            self.clone().create(request.clone()).await
        };
        self.exclusively(path, mounted).await
    }

    pub async fn unmount(&self, path: &Path) -> Result<(), Refusal> {
        let Some(entry) = self.find(path) else { return Ok(()) };
        self.exclusively(path, self.detach(&entry)).await
    }

    async fn detach(&self, entry: &Entry) -> Result<(), Refusal> {
        let ShareMount { path, volume, .. } = entry.share().mount;
        let unwritten = |why: &str| {
            Refusal::new(Kind::Unavailable, format!("{volume} may have unwritten data: {why}"))
        };
        let how = match entry.settled(self.config.timeout).await {
            Phase::Ended => return Ok(()),
            Phase::Adopting(wait) => return Err(unwritten(&wait.reason)),
            Phase::Lost(_) => Unmount::Force,
            Phase::Evicted(_) => Unmount::Unused,
            Phase::Serving(served) => {
                match timeout(self.config.timeout, served.files().sync_all()).await {
                    Err(_) => return Err(unwritten("the cluster does not respond")),
                    Ok(Err(errno))
                        if errno.0 == Errno::NOSPC.code()
                            && served.files().data_pool().is_full() =>
                    {
                        return Err(unwritten("its pool is full: free some space"));
                    }
                    // A loss is logged when the session ends. Keeping the mount would not undo it.
                    Ok(_) => Unmount::Unused,
                }
            }
        };
        if entry.is_mounted().map_err(|error| failed(&path, error))? {
            let path = path.clone();
            aside(move || unmount(&path, how).map_err(|error| failed(&path, error))).await?;
        }
        if how == Unmount::Force {
            self.remove(entry);
        }
        if !matches!(
            entry.wait(END_WAIT, |phase| matches!(phase, Phase::Ended)).await,
            Phase::Ended
        ) {
            entry.record.borrow_mut().is_detached = true;
            entry.place.save(&entry.record.borrow()).map_err(|error| failed(&path, error))?;
        }
        Ok(())
    }

    pub async fn statistics(&self, path: &Path) -> Result<Statistics, Refusal> {
        let refuse = |kind, what: &str| Refusal::new(kind, format!("{}: {what}", path.display()));
        let entry = self.find(path).ok_or_else(|| refuse(Kind::NotFound, "not a shared volume"))?;
        let unavailable = || refuse(Kind::Unavailable, "no contact with its metadata server");
        let Phase::Serving(served) = entry.settled(self.config.timeout).await else {
            return Err(unavailable());
        };
        let Ok(Ok(space)) = timeout(self.config.timeout, served.statfs(ROOT)).await else {
            return Err(unavailable());
        };
        let bytes = |blocks: u64| blocks.saturating_mul(space.block_bytes.into());
        Ok(Statistics {
            bytes_total: bytes(space.blocks),
            bytes_used: bytes(space.blocks.saturating_sub(space.blocks_free)),
            bytes_available: bytes(space.blocks_available),
            files_total: space.files,
            files_used: space.files.saturating_sub(space.files_free),
            read_only: entry.record.borrow().mount.read_only || served.files().is_read_only(),
        })
    }

    /// Returns when no share is served any more. Exiting earlier loses nothing either.
    pub async fn stop(&self) {
        self.is_stopping.send_replace(true);
        self.is_stopping.closed().await;
    }
}
