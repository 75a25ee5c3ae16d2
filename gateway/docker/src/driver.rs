//! The calls of the protocol, and what each does.
//!
//! | call | repeated, or wrong |
//! |---|---|
//! | Create | the same options again: fine. Others: refused with the difference |
//! | Mount | the same use again: the same path. The first use attaches and mounts, within 110 s |
//! | Unmount | a use that nobody knows: fine, and nothing happens. The last one unmounts |
//! | Path, Get | from the catalog if the cluster does not answer; other names wait for it |
//! | List | the last list if the cluster does not answer |
//! | Remove | a volume that is absent: fine. One in use: refused with the users |

use crate::catalog::{Catalog, Lookup, Summary};
use crate::ledger::{Entries, Entry, Ledger};
use crate::options::{self, Origin};
use crate::{Config, server::ServeError};
use nacre_node::mounts::{Attachment, ShareOptions, Stage, Table, listed};
use nacre_node::{
    Attach, Condition, Joined, Kind, Mounts, Refusal, Source, Step, Volume, Volumes, is_shared,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long any call waits. More than `Mounts` does, whose refusals say more.
const PATIENCE: Duration = Duration::from_millis(9_500);
/// How long `Mount` retries. Docker calls it once, also at boot, and waits 2 min: time enough for
/// the lease of a dead owner to expire. The last attempt may take `PATIENCE` more.
const MOUNT_RETRY_MAX: Duration = Duration::from_secs(105);
const MOUNT_RETRY_PERIOD: Duration = Duration::from_millis(500);
/// A volume's name is a folder's, and an image's.
const NAME_BYTES_MAX: usize = 200;
const USE_BYTES_MAX: usize = 256;
const SNAPSHOT_ENTRIES: usize = 1000;

/// What an engine sends with any call.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Asked {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    opts: Option<BTreeMap<String, String>>,
}

/// The volume plugin behind the socket: carries out the engines' calls, and counts who uses which
/// volume.
pub struct Driver {
    pub(crate) config: Config,
    /// Volumes under the names that Docker's users know.
    volumes: Arc<dyn Volumes>,
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) ledger: Ledger,
    pub(crate) catalog: Arc<Catalog>,
    /// By name: what is done to a volume.
    pub(crate) works: Joined,
}

impl Driver {
    /// Makes the folders that `config` names, and reads the ledger that a former process left. Asks
    /// nothing of the cluster.
    pub fn open(
        config: Config,
        volumes: Arc<dyn Volumes>,
        mounts: Arc<Mounts>,
    ) -> Result<Driver, ServeError> {
        let folder = |path: PathBuf, mode| {
            let made = DirBuilder::new().recursive(true).mode(mode).create(&path);
            made.and_then(|()| path.canonicalize())
                .map_err(|source| ServeError::File { path, source })
        };
        let parent = |path: &PathBuf| path.parent().unwrap_or(path).to_owned();
        folder(parent(&config.socket), 0o755)?;
        folder(parent(&config.ledger), 0o755)?;
        // Volumes may hold programs that run as root, and files that anybody may read.
        let config = Config { mounts: folder(config.mounts.clone(), 0o700)?, ..config };
        let ledger = Ledger::open(&config.ledger)
            .map_err(|source| ServeError::File { path: config.ledger.clone(), source })?;
        let catalog: Arc<Catalog> = Catalog::open(volumes.clone(), config.catalog());
        Ok(Driver { config, volumes, mounts, ledger, catalog, works: Joined::new(PATIENCE) })
    }

    /// Answers a call; `None` if there is none of that name.
    pub async fn call(
        self: &Arc<Driver>,
        call: &str,
        body: &[u8],
    ) -> Option<Result<Value, Refusal>> {
        let asked =
            if body.is_empty() { Ok(Asked::default()) } else { serde_json::from_slice(body) };
        let asked = match asked {
            Ok(asked) => asked,
            Err(error) => {
                let message = format!("'{call}' has an invalid request body: {error}");
                return Some(Err(Refusal::new(Kind::Invalid, message)));
            }
        };
        let name = asked.name.as_str();
        Some(match call {
            "Plugin.Activate" => Ok(json!({ "Implements": ["VolumeDriver"] })),
            "VolumeDriver.Capabilities" => Ok(json!({ "Capabilities": { "Scope": "global" } })),
            "VolumeDriver.Create" => self.create(name, asked.opts.unwrap_or_default()).await,
            "VolumeDriver.Mount" => self.mount(name, &asked.id).await,
            "VolumeDriver.Unmount" => self.unmount(name, &asked.id).await,
            "VolumeDriver.Path" => self.path(name).await,
            "VolumeDriver.Get" => self.get(name).await,
            "VolumeDriver.List" => self.list().await,
            "VolumeDriver.Remove" => self.remove(name).await,
            _ => return None,
        })
    }

    async fn create(
        self: &Arc<Driver>,
        name: &str,
        options: BTreeMap<String, String>,
    ) -> Result<Value, Refusal> {
        check_name(name)?;
        let mut wishes = options::parse(name, options.clone())?;
        let (driver, any_options) = (self.clone(), options.is_empty());
        let work = async move |step: Step| {
            // Docker also calls this when `Get` failed. The volume may exist in any pool, and a
            // second one of that name would hide it.
            step.is("asking the cluster");
            if let Some(found) = driver.volumes.find_by_name(&wishes.volume.name).await? {
                driver.catalog.put(&found).await;
                if any_options {
                    return Ok(());
                }
                if found.parameters != wishes.volume.parameters {
                    let Volume { name, parameters, .. } = found;
                    let message: String = format!(
                        "there is a volume '{name}' already, and its parameters are {parameters:?}"
                    );
                    return Err(Refusal::new(Kind::Exists, message));
                }
            }
            if let Some(origin) = wishes.from {
                step.is("looking up its source");
                wishes.volume.source = Some(driver.source(&origin).await?);
            }
            step.is("asking the cluster");
            let volume = driver.volumes.create(wishes.volume).await?;
            driver.catalog.put(&volume).await;
            Ok(())
        };
        let what = format!("creating volume '{name}' with {options:?}");
        self.works.run(name, &what, work).await?;
        Ok(json!({}))
    }

    async fn source(&self, origin: &Origin) -> Result<Source, Refusal> {
        let volume = self.find(&origin.volume).await?;
        let Some(wanted) = &origin.snapshot else { return Ok(Source::Volume(volume.id)) };
        let mut after = None;
        loop {
            let page = self.volumes.snapshots(Some(&volume.id), after.as_deref(), SNAPSHOT_ENTRIES);
            let page = page.await?;
            if let Some(found) = page.entries.into_iter().find(|found| found.name == *wanted) {
                return Ok(Source::Snapshot(found.id));
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        // One that was taken by hand.
        match self.volumes.find_snapshot(&format!("{}@{wanted}", volume.id)).await {
            Ok(found) => Ok(Source::Snapshot(found.id)),
            Err(refusal) if refusal.kind == Kind::NotFound => {
                let message = format!("volume '{}' has no snapshot '{wanted}'", origin.volume);
                Err(Refusal::new(Kind::NotFound, message))
            }
            Err(refusal) => Err(refusal),
        }
    }

    async fn find(&self, name: &str) -> Result<Volume, Refusal> {
        self.volumes
            .find_by_name(name)
            .await?
            .ok_or_else(|| Refusal::new(Kind::NotFound, format!("there is no volume '{name}'")))
    }

    async fn mount(self: &Arc<Driver>, name: &str, id: &str) -> Result<Value, Refusal> {
        check_name(name)?;
        if id.is_empty() || id.len() > USE_BYTES_MAX {
            let message = format!("a mount request needs an ID of 1 to {USE_BYTES_MAX} bytes");
            return Err(Refusal::new(Kind::Invalid, message));
        }
        // Noted first: whoever unmounts the volume meanwhile sees that it is wanted.
        let new = self.ledger.add(name, id).await?;
        let staged: Result<(), Refusal> = self.stage_with_retries(name, id).await;
        if staged.is_err() && new {
            self.ledger.remove(name, id).await?;
        }
        staged?;
        Ok(json!({ "Mountpoint": self.place(name) }))
    }

    /// Retries while the cluster is slow or another machine holds the volume.
    async fn stage_with_retries(self: &Arc<Driver>, name: &str, id: &str) -> Result<(), Refusal> {
        let what: String = format!("mounting volume '{name}'");
        let deadline: Instant = Instant::now() + MOUNT_RETRY_MAX;
        loop {
            let (driver, volume) = (self.clone(), name.to_owned());
            let stage = async move |step| driver.stage(&volume, &step).await;
            let staged: Result<(), Refusal> = self.works.run(name, &what, stage).await;
            // Renew the use: one that is old and that no container shows is dropped.
            self.ledger.add(name, id).await?;
            match staged {
                Err(Refusal { kind: Kind::Unavailable | Kind::InUse, .. })
                    if Instant::now() < deadline =>
                {
                    sleep(MOUNT_RETRY_PERIOD).await;
                }
                staged => return staged,
            }
        }
    }

    async fn stage(&self, name: &str, step: &Step) -> Result<(), Refusal> {
        let lost = |device: &Attachment| matches!(device.condition, Condition::Lost { .. });
        if self.mounted(name).await?.is_some_and(|device| !lost(&device)) {
            return Ok(());
        }
        step.is("looking it up in the cluster");
        let volume = self.find(name).await?;
        self.ledger.identify(name, &volume.id).await?;
        if is_shared(&volume.id) {
            step.is("mounting it");
            let place = self.place(name);
            return self.mounts.stage_shared(&volume.id, &place, ShareOptions::default()).await;
        }
        let wanted = Stage {
            attach: Attach { purpose: format!("Docker volume {name}"), ..Attach::default() },
            file_system: volume.parameters.get("fstype").map(|kind| kind.parse()).transpose()?,
            options: Vec::new(),
        };
        step.is("attaching and mounting it");
        self.mounts.stage(&volume.id, &self.place(name), wanted).await.map(drop)
    }

    /// Always succeeds once the use is gone: an engine that hears otherwise takes the volume for
    /// mounted, and its next container for served. What cannot be unmounted now is tried again.
    async fn unmount(self: &Arc<Driver>, name: &str, id: &str) -> Result<Value, Refusal> {
        if self.ledger.remove(name, id).await?
            && let Err(refusal) = self.release(name).await
        {
            tracing::warn!("volume '{name}' is no longer in use, but remains attached: {refusal}");
        }
        Ok(json!({}))
    }

    async fn remove(self: &Arc<Driver>, name: &str) -> Result<Value, Refusal> {
        check_name(name)?;
        let (driver, volume) = (self.clone(), name.to_owned());
        let work = async move |step: Step| {
            if let Some(entry) = driver.release_now(&volume, &step).await? {
                return Err(driver.in_use(&volume, entry).await);
            }
            step.is("asking the cluster");
            if let Some(found) = driver.volumes.find_by_name(&volume).await? {
                if driver.volumes.has_deletion_policy(&found.id).await? {
                    let message: String = format!(
                        "volume '{volume}' belongs to Kubernetes: delete its claim there instead"
                    );
                    return Err(Refusal::new(Kind::Invalid, message));
                }
                driver.volumes.remove(&found.id).await?;
            }
            driver.catalog.remove(&volume).await;
            Ok(())
        };
        self.works.run(name, &format!("removing volume '{name}'"), work).await?;
        Ok(json!({}))
    }

    async fn in_use(&self, name: &str, entry: Entry) -> Refusal {
        let entries = Entries::from([(name.to_owned(), entry)]);
        let users = self.shown_elsewhere(&entries).await.unwrap_or_default().remove(name);
        let users = users.map_or("a container that is starting".to_owned(), |users| listed(&users));
        let message = format!("volume '{name}' is in use by {users}: stop its containers first");
        Refusal::new(Kind::InUse, message)
    }

    async fn path(&self, name: &str) -> Result<Value, Refusal> {
        if self.mounted(name).await?.is_some() {
            return Ok(json!({ "Mountpoint": self.place(name) }));
        }
        self.get(name).await.map(|_| json!({ "Mountpoint": "" }))
    }

    /// Fails only if the volume does not exist, or cannot.
    async fn get(&self, name: &str) -> Result<Value, Refusal> {
        check_name(name)?;
        let entry = self.ledger.entry(name).await;
        let place = self.place(name);
        let mounted: Option<Attachment> = self.mounted(name).await.unwrap_or_default();
        // A use alone proves nothing: it is noted before the volume is looked up.
        let entry = entry.filter(|entry| entry.volume.is_some());
        let entry = entry.filter(|entry| !entry.uses.is_empty() || mounted.is_some());
        let lookup = self.catalog.lookup(name, entry.is_some());
        let space = async { self.mounts.statistics(mounted.as_ref().map(|_| &place)?).await.ok() };
        let (lookup, space) = tokio::join!(lookup, space);
        let (volume, answered): (Option<Summary>, bool) = match lookup {
            Lookup::Current(None) if entry.is_none() => {
                return Err(Refusal::new(Kind::NotFound, format!("there is no volume '{name}'")));
            }
            Lookup::Current(volume) => (volume, true),
            Lookup::Cached(volume) => (volume, false),
        };
        let mut status = json!({ "uses": entry.map_or(0, |entry| entry.uses.len()) });
        if let Some(volume) = volume {
            status["size_bytes"] = volume.bytes.into();
            status["holder"] = volume.holder.into();
        }
        if let Some(space) = space {
            status["used_bytes"] = space.bytes_used.into();
        }
        status["health"] = match mounted.as_ref().map(|device| &device.condition) {
            Some(Condition::Waiting { reason, .. }) => format!("waits: {reason}").into(),
            Some(Condition::Lost { reason }) => format!("lost: {reason}").into(),
            Some(Condition::Good) | None if answered => "good".into(),
            Some(Condition::Good) | None => "the cluster does not answer".into(),
        };
        Ok(json!({ "Volume": {
            "Name": name,
            "Mountpoint": mounted.map(|_| place).unwrap_or_default(),
            "Status": status,
        }}))
    }

    async fn list(&self) -> Result<Value, Refusal> {
        let mut names = self.catalog.names().await;
        let entries = self.ledger.entries().await.into_iter();
        names.extend(entries.filter(|(_, entry)| !entry.uses.is_empty()).map(|(name, _)| name));
        names.sort();
        names.dedup();
        let table = Table::read()?;
        let volumes = names.into_iter().map(|name| {
            let place = self.place(&name);
            let place = table.top(&place).map(|_| place).unwrap_or_default();
            json!({ "Name": name, "Mountpoint": place })
        });
        Ok(json!({ "Volumes": volumes.collect::<Vec<_>>() }))
    }

    /// Where a volume is mounted, when it is.
    pub(crate) fn place(&self, name: &str) -> PathBuf {
        self.config.mounts.join(name)
    }

    /// The device of a volume that is mounted in its place, as kernel, devices and ledger agree
    /// now.
    async fn mounted(&self, name: &str) -> Result<Option<Attachment>, Refusal> {
        let volume = self.ledger.entry(name).await.and_then(|entry| entry.volume);
        let Some(volume) = volume else { return Ok(None) };
        let attachments = self.mounts.attachments().await?;
        let table = Table::read()?;
        let Some(top) = table.top(&self.place(name)) else { return Ok(None) };
        Ok(attachments.into_iter().find(|one| one.volume == volume && top.shows(one.number)))
    }
}

fn check_name(name: &str) -> Result<(), Refusal> {
    let fits = |(at, c): (usize, char)| {
        c.is_ascii_alphanumeric() || (at > 0 && matches!(c, '_' | '.' | '-'))
    };
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.char_indices().all(fits) {
        let message = format!(
            "'{}' is not a valid volume name: use letters, digits, '_', '.' and '-', at most \
             {NAME_BYTES_MAX}",
            name.escape_debug().take(NAME_BYTES_MAX).collect::<String>()
        );
        return Err(Refusal::new(Kind::Invalid, message));
    }
    Ok(())
}
