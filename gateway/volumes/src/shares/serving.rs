//! The life of one share: mounted or adopted, served, and unmounted or left to the next daemon.
//!
//! ```text
//!  Adopting --> Serving <--> Evicted
//!     |            `------------+--> Ended
//!     `--> Lost ----------------'
//! ```

use super::record::{Place, Record};
use super::table::{Table, failed};
use crate::fs_session::{FsSession, FsTarget, RETRY_PERIOD, serve};
use crate::volumes::refusal;
use anyhow::Context as _;
use nacre_admin::subvolume::by_id;
use nacre_client::fs::Errno;
use nacre_client::{ErrorCode, OpError};
use nacre_files::Served;
use nacre_fuse::protocol::ROOT;
use nacre_fuse::{Ended, Handoff, Invalidator, MountOptions, Notifier, mount, mount_minor};
use nacre_node::{Condition, Kind, Refusal, Share, ShareMount, aside};
use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

/// For each of the two write-backs of a daemon that stops. Its successor writes what is left.
const STOP_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(super) struct Wait {
    pub reason: String,
    since_ms: u64,
}

impl Wait {
    fn new(reason: impl Into<String>) -> Wait {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Wait { reason: reason.into(), since_ms: since.as_millis() as u64 }
    }
}

#[derive(Clone)]
pub(super) enum Phase {
    Adopting(Wait),
    Serving(Rc<Served>),
    Evicted(Wait),
    /// Nothing serves the mount, for this reason.
    Lost(String),
    Ended,
}

pub(super) struct Entry {
    pub place: Place,
    pub record: RefCell<Record>,
    pub phase: watch::Sender<Phase>,
}

impl Entry {
    pub fn new(place: Place, record: Record) -> Entry {
        let phase = Phase::Adopting(Wait::new("the node daemon is connecting to the cluster"));
        Entry { place, record: record.into(), phase: watch::Sender::new(phase) }
    }

    pub fn share(&self) -> Share {
        let condition = match self.phase.borrow().clone() {
            Phase::Serving(_) | Phase::Ended => Condition::Good,
            Phase::Adopting(Wait { reason, since_ms })
            | Phase::Evicted(Wait { reason, since_ms }) => Condition::Waiting { reason, since_ms },
            Phase::Lost(reason) => Condition::Lost { reason },
        };
        let Record { mount, minor, .. } = self.record.borrow().clone();
        Share { mount, number: (0, minor.unwrap_or(0)), condition }
    }

    /// Whether it is on its path. A daemon can be killed before it has recorded the number.
    pub fn is_mounted(&self) -> io::Result<bool> {
        let record = self.record.borrow();
        let is_own = |found| !record.is_detached && record.minor.is_none_or(|own| own == found);
        Ok(mount_minor(&record.mount.path)?.is_some_and(is_own))
    }

    /// The first phase that is `wanted`, or the present one when the time is up.
    pub async fn wait(&self, limit: Duration, wanted: impl FnMut(&Phase) -> bool) -> Phase {
        let _ = timeout(limit, self.phase.subscribe().wait_for(wanted)).await;
        self.phase.borrow().clone()
    }

    /// The phase after the adoption.
    pub async fn settled(&self, limit: Duration) -> Phase {
        self.wait(limit, |phase| !matches!(phase, Phase::Adopting(_))).await
    }
}

/// All that serving a mount takes.
struct Mounted {
    session: FsSession,
    served: Rc<Served>,
    handoff: Rc<Handoff>,
    device: OwnedFd,
}

impl Table {
    fn target(&self, mount: &ShareMount, id: Option<u32>) -> FsTarget {
        FsTarget {
            credentials: self.config.credentials.clone(),
            timeout: self.config.timeout,
            file_system: mount.file_system.clone(),
            subvolume: (!mount.subvolume.is_empty())
                .then(|| id.map_or_else(|| mount.subvolume.clone(), by_id)),
            place: format!("{}:{}", self.config.host, mount.path.display()),
            dirsync: mount.dirsync,
            write_behind: false,
        }
    }

    fn target_of(&self, entry: &Entry) -> FsTarget {
        let record = entry.record.borrow();
        self.target(&record.mount, Some(record.tree))
    }

    fn keep(&self, entry: &Entry, state: BorrowedFd<'_>, device: BorrowedFd<'_>) {
        for (key, descriptor) in entry.place.keys().iter().zip([state, device]) {
            if let Err(error) = self.keeper.keep(key, descriptor) {
                tracing::warn!("the keeper does not have {key} yet: {error}");
            }
        }
    }

    /// Mounts a new share, and starts to serve it.
    pub async fn create(self: Rc<Table>, request: ShareMount) -> Result<Share, Refusal> {
        let handoff = Rc::new(Handoff::create().map_err(|error| failed(&request.path, error))?);
        if let Err(error) = self.keeper.write(handoff.as_fd(), &[]) {
            let text = format!(
                "shared volumes need a keeper of this release ({error}): restart 'nacre node \
                 keep' while the node daemon runs"
            );
            return Err(Refusal::new(Kind::Unavailable, text));
        }
        let session = self.target(&request, request.subvolume_id).attach().await;
        let session = session.map_err(|error| match error.downcast::<OpError>() {
            Ok(error) => refusal(error),
            Err(error) => Refusal::new(Kind::Unavailable, format!("{error:#}")),
        })?;
        let name = format!("{:x}", session.connection.cluster().client_id().number);
        let tree = session.files.id();
        let record = Record { mount: request, tree, minor: None, is_detached: false };
        let entry = self.add(Place(self.config.folder.join(name)), record);
        let (lock, device) = match mount_new(&entry, session.files.is_read_only()).await {
            Ok(mounted) => mounted,
            Err(refusal) => {
                self.give_up(&entry, &refusal.message);
                // A session that stays would keep the subvolume from being removed.
                let _ = timeout(self.config.timeout, session.files.unmount()).await;
                return Err(refusal);
            }
        };
        let served = Rc::new(Served::with_handoff(session.files.clone(), handoff.clone()));
        self.keep(&entry, handoff.as_fd(), device.as_fd());
        entry.phase.send_replace(Phase::Serving(served.clone()));
        let share = entry.share();
        spawn_local(async move {
            let _lock = lock;
            let result = self.serve(&entry, Mounted { session, served, handoff, device }).await;
            self.finish(&entry, result);
        });
        Ok(share)
    }

    /// Continues a share of the previous daemon, from its memory file and `/dev/fuse`.
    pub async fn adopt(self: Rc<Table>, entry: Rc<Entry>, kept: Option<(OwnedFd, OwnedFd)>) {
        let adopted = async {
            let _lock = entry.place.lock().await?;
            let (state, device) = kept.context("the node daemon and its keeper were both down")?;
            self.keep(&entry, state.as_fd(), device.as_fd());
            let handoff = match Handoff::open(state, device.as_fd()) {
                // Nothing is lost if that release is started again.
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    tracing::error!(volume = entry.share().mount.volume, "{error}");
                    entry.phase.send_replace(Phase::Adopting(Wait::new(error.to_string())));
                    std::future::pending().await
                }
                opened => Rc::new(opened?),
            };
            let mut session = self.reopen(&entry).await?;
            let served = Rc::new(Served::take_over(session.files.clone(), handoff.clone())?);
            session.start();
            self.serve(&entry, Mounted { session, served, handoff, device }).await
        };
        self.finish(&entry, adopted.await);
    }

    /// Waits for the cluster. Fails only if the subvolume is gone.
    async fn reopen(&self, entry: &Entry) -> anyhow::Result<FsSession> {
        let target = self.target_of(entry);
        let is_gone = |error: &OpError| error.code == ErrorCode::NotFound;
        loop {
            match target.open().await {
                Err(error) if !error.downcast_ref().is_some_and(is_gone) => {
                    tracing::warn!(mount = target.place, "cannot be taken over yet: {error:#}");
                    sleep(RETRY_PERIOD).await;
                }
                Ok(session) if session.files.id() != entry.record.borrow().tree => {
                    anyhow::bail!("its file system was removed")
                }
                result => return result,
            }
        }
    }

    /// An invalidation can wait, unkillably, for a request that this daemon has to serve. So the
    /// keeper does it: a killed daemon must be able to exit, or no successor is started.
    fn notifier(&self, device: &OwnedFd) -> io::Result<Notifier> {
        let (keeper, device) = (self.keeper.clone(), device.try_clone()?);
        Ok(Notifier::with_writer(move |message| {
            let directly = |_| rustix::io::write(&device, message).map(drop).map_err(Into::into);
            let written = keeper.write(device.as_fd(), message).unwrap_or_else(directly);
            written.or_else(|error| nacre_fuse::fail_if_mounted(device.as_fd(), error))
        }))
    }

    /// Returns when the mount is gone.
    async fn serve(&self, entry: &Entry, mounted: Mounted) -> anyhow::Result<()> {
        let Mounted { mut session, served, handoff, device } = mounted;
        let (target, pages) = (self.target_of(entry), served.page_cache(self.notifier(&device)?));
        session.files.set_page_cache(pages.clone());
        if let Some(kernel) = Invalidator::new(device.as_fd(), self.notifier(&device)?, ROOT)? {
            served.cache_metadata(kernel);
        }
        // An eviction is handled below, like any other.
        let _ = session.files.recover().await;
        let mut is_stopping = self.is_stopping.subscribe();
        let stop = async {
            let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
            let _ = timeout(STOP_WAIT, served.files().release_files()).await;
        };
        let resuming = async {
            loop {
                entry.phase.send_replace(Phase::Serving(served.clone()));
                session.evicted().await;
                let wait = Wait::new("this host was evicted: files that were open return EIO");
                entry.phase.send_replace(Phase::Evicted(wait));
                session = target.attach_again(session.files.id()).await;
                session.files.set_page_cache(pages.clone());
                served.resume(session.files.clone());
            }
        };
        let ended = tokio::select! {
            ended = serve(device, served.clone(), Some(handoff), Box::pin(stop)) => ended,
            never = resuming => never,
        };
        if matches!(ended, Ok(Ended::Stopped)) {
            let _ = timeout(STOP_WAIT, session.files.suspend()).await;
            drop(is_stopping);
            // Dropping `served` would close the files that the next daemon needs.
            return std::future::pending().await;
        }
        drop(is_stopping);
        if let Err(Errno(errno)) = session.files.unmount().await {
            let error = io::Error::from_raw_os_error(errno as i32);
            tracing::error!(mount = target.place, "written data was lost: {error}");
        }
        spawn_local(session.connection.shutdown());
        Ok(ended.map(drop)?)
    }

    fn finish(&self, entry: &Entry, result: anyhow::Result<()>) {
        match result {
            // An administrator can abort a FUSE connection, which leaves its mount.
            Ok(()) => self.give_up(entry, "its FUSE connection was aborted"),
            Err(error) => self.give_up(entry, &format!("{error:#}")),
        }
    }

    /// Stops serving a share. If its mount is still there, calls on it fail from now on.
    fn give_up(&self, entry: &Entry, why: &str) {
        if entry.is_mounted().is_ok_and(|is_mounted| !is_mounted) {
            return self.remove(entry);
        }
        let reason = format!("{why}: restart the containers that use this volume");
        tracing::error!(volume = entry.share().mount.volume, "{reason}");
        self.release_descriptors(entry);
        entry.phase.send_replace(Phase::Lost(reason));
    }
}

/// Records and mounts a share. Returns its lock and `/dev/fuse`.
async fn mount_new(entry: &Entry, is_read_only: bool) -> Result<(File, OwnedFd), Refusal> {
    let request = entry.share().mount;
    let refuse = |error| failed(&request.path, error);
    entry.place.save(&entry.record.borrow()).map_err(refuse)?;
    let lock = entry.place.lock().await.map_err(refuse)?;
    let options = MountOptions {
        source: format!("{}/{}", request.file_system, request.subvolume),
        read_only: request.read_only || is_read_only,
        allow_other: true,
        no_suid: request.no_suid,
        no_devices: request.no_devices,
        no_programs: request.no_programs,
        ..MountOptions::default()
    };
    let path = request.path.clone();
    let device =
        aside(move || mount(&path, &options).map_err(|error| failed(&path, error))).await?;
    entry.record.borrow_mut().minor = mount_minor(&request.path).map_err(refuse)?;
    entry.place.save(&entry.record.borrow()).map_err(refuse)?;
    Ok((lock, device))
}
