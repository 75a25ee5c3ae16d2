//! Volumes as mounted file systems of this machine.
//!
//! - A volume is formatted only if the cluster says that nothing was ever written to it, or if it
//!   holds nothing but an interrupted mkfs: the cluster and the device must both say so.
//! - No file system is mounted without its journal being replayed.
//! - A path is trusted only if the kernel's table of mounts and the volume's device agree, each
//!   asked at that moment. What else lies on the path goes first, every layer of it.
//! - Every call may be repeated, by several callers at once, and be cut short anywhere.
//! - Nobody waits longer than 10 s ([`Joined`]); the work goes on, and the next caller joins it.

mod bind;
mod file_system;
mod fsid;
mod offline_resize;
mod plaintext;
pub(crate) mod read_only;
mod replay;
mod share_options;
mod shared;
mod stage;
mod statistics;
mod superblock;
mod table;
mod users;
mod views;

pub use file_system::FileSystem;
pub use share_options::ShareOptions;
pub use shared::Attachment;
pub use statistics::Statistics;
pub use table::{Mount, Table};
pub(crate) use users::bound_node;
pub use users::{holders, listed, mounted_elsewhere, users};
pub use views::View;

use crate::aside::aside;
use crate::joined::{Joined, Step};
use crate::{
    Attach, Condition, Device, Devices, Kind, Passphrases, Refusal, Shares, Volumes, is_shared,
};
use plaintext::{Plaintext, unlocked};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

/// How long somebody waits who asks how full a file system is.
const STATISTICS_PATIENCE: Duration = Duration::from_secs(1);
/// What `mount` would take for another command than "mount this device here".
const OPTIONS_REFUSED: [&str; 6] = ["remount", "bind", "rbind", "move", "loop", "mand"];

/// How a volume is mounted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stage {
    pub attach: Attach,
    /// `None` takes what the volume has, and ext4 for a new one. Any other kind than the volume has
    /// is refused.
    pub file_system: Option<FileSystem>,
    /// For `mount -o`, such as `noatime`.
    pub options: Vec<String>,
}

/// The mounts of this machine's volumes. All doors share one, so that none works on a volume while
/// another one does.
pub struct Mounts {
    volumes: Arc<dyn Volumes>,
    devices: Arc<dyn Devices>,
    plaintext: Plaintext,
    shares: Option<Arc<dyn Shares>>,
    works: Joined,
    statistics: Joined,
}

impl Mounts {
    /// Mounts of the cluster's `volumes` over this machine's `devices`. Nothing is read here: each
    /// call asks the kernel what there is.
    pub fn new(volumes: Arc<dyn Volumes>, devices: Arc<dyn Devices>) -> Mounts {
        let statistics = Joined::new(STATISTICS_PATIENCE);
        let plaintext = Plaintext { volumes: volumes.clone(), below: devices, keys: None };
        let devices = Arc::new(plaintext.clone());
        Mounts { volumes, devices, plaintext, shares: None, works: Joined::default(), statistics }
    }

    /// Sets how long a caller waits for a work before it gets `Unavailable`; 9 s by default.
    pub fn with_timeout(mut self, timeout: Duration) -> Mounts {
        self.works.patience = timeout;
        self
    }

    /// The cluster's volumes that these mounts are made of.
    pub fn volumes(&self) -> &Arc<dyn Volumes> {
        &self.volumes
    }

    /// This machine's devices. Calls made through this do not wait for the works on a volume.
    pub fn devices(&self) -> &Arc<dyn Devices> {
        &self.devices
    }

    /// Attaches a volume as a raw device, for `bind_device`. `unstage` gives it back.
    pub async fn attach(&self, volume: &str, options: Attach) -> Result<Device, Refusal> {
        self.attach_with(volume, options, None).await
    }

    /// Like [`Mounts::attach`]. With `keys` the volume is encrypted, and the device its plaintext.
    pub async fn attach_with(
        &self,
        volume: &str,
        mut options: Attach,
        keys: Option<Passphrases>,
    ) -> Result<Device, Refusal> {
        let mut what = format!("attaching volume {volume}");
        if options.read_only {
            what += " for reading";
        }
        if options.shared {
            what += " with others";
        }
        let is_encrypted: bool = keys.is_some();
        let (volumes, devices) = (self.volumes.clone(), self.plaintext.with(keys, &mut options));
        let id: String = volume.to_owned();
        self.work(volume, &what, async move |_| {
            let mut there: Option<Device> = stage::attached(&*devices, &id).await?;
            if let Some(lost) = there.take_if(|one| matches!(one.condition, Condition::Lost { .. }))
            {
                read_only::remove(&lost).await?;
                devices.detach(&id).await?;
            }
            if !options.read_only && is_encrypted {
                let device: Device = devices.attach(&id, options).await?;
                // The volume is attached, so the caller must stage it again or unstage it.
                let retry = |refusal: Refusal| Refusal { kind: Kind::Unavailable, ..refusal };
                return volumes.note_formatting(&id, true).await.map(|()| device).map_err(retry);
            }
            if !options.read_only && there.is_none() {
                // What is written to a raw device is data, not an unfinished file system.
                volumes.note_formatting(&id, true).await?;
            }
            devices.attach(&id, options).await
        })
        .await
    }

    /// Attaches a volume and mounts it on a folder, which is made if only it is missing. A new
    /// volume gets a file system; one that has grown, or was made from a smaller one, gets its
    /// file system grown.
    pub async fn stage(
        &self,
        volume: &str,
        target: &Path,
        wanted: Stage,
    ) -> Result<Device, Refusal> {
        self.stage_with(volume, target, wanted, None).await
    }

    /// Like [`Mounts::stage`]. With `keys` the volume is encrypted.
    pub async fn stage_with(
        &self,
        volume: &str,
        target: &Path,
        mut wanted: Stage,
        keys: Option<Passphrases>,
    ) -> Result<Device, Refusal> {
        check_options(&wanted.options)?;
        let mut what = format!("mounting volume {volume} on {}", target.display());
        if let Some(kind) = wanted.file_system {
            what += &format!(" as {kind}");
        }
        if wanted.attach.read_only {
            what += " for reading";
        }
        if wanted.attach.shared {
            what += " with others";
        }
        if !wanted.options.is_empty() {
            what += &format!(" with {}", wanted.options.join(","));
        }
        let (volumes, devices) =
            (self.volumes.clone(), self.plaintext.with(keys, &mut wanted.attach));
        let (id, target) = (volume.to_owned(), target.to_owned());
        self.work(volume, &what, async move |step| {
            stage::stage((&*volumes, &*devices), &id, &target, &wanted, &step).await
        })
        .await
    }

    /// Unmounts all that lies on a path, then gives the volume's device back. `InUse` names the
    /// processes that are in the way. A path where nothing is mounted, or that is missing, is fine.
    pub async fn unstage(&self, volume: &str, target: &Path) -> Result<(), Refusal> {
        if is_shared(volume) {
            return self.unstage_shared(volume, target).await;
        }
        let what = format!("unmounting volume {volume} from {}", target.display());
        let devices = self.devices.clone();
        let (id, target) = (volume.to_owned(), target.to_owned());
        self.work(volume, &what, async move |step| {
            if let Some(target) = resolve(&target).await? {
                stage::unmount(&target, &step).await?;
            }
            step.is("detaching its device");
            if let Some(device) = stage::attached(&*devices, &id).await? {
                read_only::remove(&device).await?;
            }
            devices.detach(&id).await
        })
        .await
    }

    /// Shows the files of a volume that is mounted on `staged` at a further folder as well, which
    /// is made if only it is missing.
    pub async fn bind(
        &self,
        volume: &str,
        staged: &Path,
        target: &Path,
        read_only: bool,
    ) -> Result<(), Refusal> {
        let device = self.device(volume).await?;
        let how = if read_only { " for reading" } else { "" };
        let (from, to) = (staged.display(), target.display());
        let what = format!("binding volume {volume} from {from} to {to}{how}");
        let (staged, target) = (staged.to_owned(), target.to_owned());
        self.work(volume, &what, async move |step| {
            bind::files(&device, &staged, &target, read_only, &step).await
        })
        .await
    }

    /// Shows an attached volume's device at a file, which is made if only it is missing.
    pub async fn bind_device(&self, volume: &str, target: &Path) -> Result<(), Refusal> {
        let device = self.device(volume).await?;
        let what = format!("binding the device of volume {volume} to {}", target.display());
        let target = target.to_owned();
        self.work(volume, &what, async move |step| bind::device(&device.path, &target, &step).await)
            .await
    }

    /// Like `bind_device`, but the file takes no writes, even if the volume is attached for
    /// writing.
    pub async fn bind_device_read_only(&self, volume: &str, target: &Path) -> Result<(), Refusal> {
        let device: Device = self.device(volume).await?;
        let what: String =
            format!("binding the device of volume {volume} to {} for reading", target.display());
        let target: PathBuf = target.to_owned();
        self.work(volume, &what, async move |step| {
            bind::device(&read_only::node(&device).await?, &target, &step).await
        })
        .await
    }

    /// Undoes `bind` and `bind_device`, and removes the folder or file.
    pub async fn unbind(&self, volume: &str, target: &Path) -> Result<(), Refusal> {
        let what = format!("unmounting volume {volume} from {}", target.display());
        let target = target.to_owned();
        self.work(volume, &what, async move |step| {
            let Some(target) = resolve(&target).await? else { return Ok(()) };
            stage::unmount(&target, &step).await?;
            aside(move || remove_empty(&target)).await
        })
        .await
    }

    /// Makes a device as large as its volume is now, and then the file system that is mounted on
    /// `target`, if there is one.
    pub async fn grow(&self, volume: &str, target: Option<&Path>) -> Result<Device, Refusal> {
        let what = match target {
            Some(target) => format!("growing volume {volume} on {}", target.display()),
            None => format!("growing the device of volume {volume}"),
        };
        let devices = self.devices.clone();
        let (id, target) = (volume.to_owned(), target.map(Path::to_owned));
        self.work(volume, &what, async move |step| {
            step.is("growing its device");
            let device = devices.grow(&id).await?;
            read_only::grow(&device).await?;
            if let Some(target) = target {
                step.is("growing its file system");
                stage::grow(&device, &target).await?;
            }
            Ok(device)
        })
        .await
    }

    /// How full the file system on a path is. One that does not answer within a second is
    /// `Unavailable`.
    pub async fn statistics(&self, path: &Path) -> Result<Statistics, Refusal> {
        let what = format!("reading the usage of {}", path.display());
        let key = path.to_string_lossy();
        if let Some(share) = self.share_shown_at(path).await? {
            let shares = self.shares()?;
            let ask = async move |_| shares.statistics(&share.mount.path).await;
            return self.statistics.run(&key, &what, ask).await;
        }
        let path = path.to_owned();
        let ask = async move |_| aside(move || statistics::of(&path)).await;
        self.statistics.run(&key, &what, ask).await
    }

    async fn device(&self, volume: &str) -> Result<Device, Refusal> {
        let devices = self.devices.list().await?;
        devices
            .into_iter()
            .find(|device| device.volume == volume)
            .ok_or_else(|| {
                Refusal::new(
                    Kind::NotFound,
                    format!("volume {volume} is not attached to this machine"),
                )
            })
            .and_then(unlocked)
    }

    /// Does a work of which there is one at a time for each volume. If it takes long, the refusal
    /// says what the volume's device waits for.
    async fn work<T, F>(
        &self,
        volume: &str,
        what: &str,
        work: impl FnOnce(Step) -> F,
    ) -> Result<T, Refusal>
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let mut done = self.works.run(volume, what, work).await;
        if let Err(Refusal { kind: Kind::Unavailable, message }) = &mut done
            && let Ok(device) = self.device(volume).await
            && let Condition::Waiting { reason, .. } = device.condition
        {
            *message += &format!("; the device waits: {reason}");
        }
        done
    }
}

fn check_options(options: &[String]) -> Result<(), Refusal> {
    for option in options.iter().flat_map(|options| options.split(',')) {
        let word = option.split('=').next().unwrap_or_default();
        let odd = |c: char| c.is_control() || c.is_whitespace();
        if word.is_empty() || option.contains(odd) || OPTIONS_REFUSED.contains(&word) {
            let message = format!("'{option}' is not a supported mount option");
            return Err(Refusal::new(Kind::Invalid, message));
        }
    }
    Ok(())
}

/// A path as the table of mounts has it: no links. `None` if the folder that it is in is missing.
/// What the path itself leads to is not looked at: it may be a mount that does not answer.
async fn resolve(path: &Path) -> Result<Option<PathBuf>, Refusal> {
    let (Some(folder), Some(name), true) = (path.parent(), path.file_name(), path.is_absolute())
    else {
        let message = format!("'{}' is not an absolute path", path.display());
        return Err(Refusal::new(Kind::Invalid, message));
    };
    let (folder, name) = (folder.to_owned(), name.to_owned());
    aside(move || match fs::canonicalize(&folder) {
        Ok(folder) => Ok(Some(folder.join(name))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Refusal::internal(&folder.to_string_lossy(), error)),
    })
    .await
}

/// What a mount needs below it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Folder,
    File,
}

/// Resolves a path and, if nothing is mounted there, makes what is missing.
async fn place(path: &Path, kind: Place) -> Result<PathBuf, Refusal> {
    let Some(path) = resolve(path).await? else {
        let message =
            format!("the parent directory of {} does not exist: create it", path.display());
        return Err(Refusal::new(Kind::NotFound, message));
    };
    if Table::read()?.top(&path).is_some() {
        return Ok(path);
    }
    aside(move || {
        let made = match kind {
            Place::Folder => fs::create_dir(&path),
            Place::File => fs::File::create_new(&path).map(drop),
        };
        match made {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(Refusal::internal(&format!("cannot make {}", path.display()), error));
            }
            _ => {}
        }
        let there = fs::symlink_metadata(&path).map(|meta| meta.file_type());
        let (fits, wanted) = match kind {
            Place::Folder => (there.is_ok_and(|there| there.is_dir()), "folder"),
            Place::File => (there.is_ok_and(|there| there.is_file()), "plain file"),
        };
        if !fits {
            let message = format!("{} exists and is not a {wanted}: remove it", path.display());
            return Err(Refusal::new(Kind::Invalid, message));
        }
        Ok(path)
    })
    .await
}

/// Removes what `place` made. Files that somebody left there stay.
fn remove_empty(path: &Path) -> Result<(), Refusal> {
    let removed = match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => fs::remove_dir(path),
        Ok(meta) if meta.is_file() && meta.len() == 0 => fs::remove_file(path),
        Ok(_) => Err(io::ErrorKind::DirectoryNotEmpty.into()),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
            tracing::warn!("{} was not removed: it contains other files", path.display());
            Ok(())
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Refusal::internal(&format!("cannot remove {}", path.display()), error))
        }
        _ => Ok(()),
    }
}
