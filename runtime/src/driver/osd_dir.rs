//! The directory of one OSD: made once, opened by one process at a time.
//!
//! ```text
//! osd.toml         who it is; written last, so that what has it is complete
//! data             its disk: a file, or a symbolic link to a block device
//! kv/              its index (RocksDB)
//! keyring.nacre    its credentials, put there by whoever adds the OSD to the cluster
//! settings.toml    what its daemon must know before it can ask the cluster
//! formatting       there while it is being made
//! lock             held by the process that uses it
//! ```

use super::directory::{self, DirLock, DirectoryError};
use super::whole_disk;
use crate::disk::{FileDisk, OpenDiskError, create_file, search_free};
use crate::kv::{KvConfig, KvFlushes, RocksKv};
use nacre_store::{FormatError, FormatOptions, KvError, OpenError, Store, StoreConfig, Superblock};
use nacre_types::OsdId;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// The layout of a directory that is apart from its disk.
const VERSION: u32 = 1;
/// The layout of a directory that is on its disk, and the newest that this version opens.
pub(super) const WHOLE_DISK_VERSION: u32 = 2;
pub(super) const IDENTITY_FILE: &str = "osd.toml";
/// May be there before the OSD is.
const KEYRING_FILE: &str = "keyring.nacre";
const SETTINGS_FILE: &str = "settings.toml";
const FORMATTING_FILE: &str = "formatting";

/// Who an OSD is: the content of `osd.toml`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OsdIdentity {
    pub version: u32,
    /// The cluster it belongs to.
    pub fsid: String,
    pub osd: u32,
    /// Names its store for ever.
    pub uuid: String,
    /// The block device behind `data` when it was formatted, if it is no file of the directory. It
    /// may have another name now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<PathBuf>,
}

impl OsdIdentity {
    /// Whether the directory is a file system on the OSD's disk.
    pub fn is_whole_disk(&self) -> bool {
        self.version == WHOLE_DISK_VERSION
    }
}

/// What a new OSD is to be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FormatOsd {
    pub fsid: String,
    pub osd: OsdId,
    pub uuid: String,
    /// A block device (or an existing file) to use, or none to make a file of `bytes` in the
    /// directory.
    pub device: Option<PathBuf>,
    /// What the device holds and may lose, as [`Contents::name`](crate::disk::Contents::name) names
    /// it.
    pub wipe: Option<String>,
    pub bytes: u64,
    pub journal_bytes: u64,
    /// Whether the device is told that it need not keep what it held.
    pub discard: bool,
}

/// Why an OSD's directory cannot be made or opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenOsdError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(
        "{path} holds no OSD: there is no {IDENTITY_FILE}; check the path, or create one with `nacre osd format`"
    )]
    NotAnOsd { path: PathBuf },
    #[error("{path} is partly formatted: formatting was interrupted; run `nacre osd format` again")]
    HalfFormatted { path: PathBuf },
    #[error(
        "{path} has layout {found}, this version knows up to {WHOLE_DISK_VERSION}; start the newer version that wrote it"
    )]
    NewerFormat { path: PathBuf, found: u32 },
    #[error("{path}: {reason}")]
    Invalid { path: PathBuf, reason: String },
    #[error(
        "{path} belongs to cluster {found}, not to {expected}; give it the credentials of its cluster, or another directory"
    )]
    OtherCluster { path: PathBuf, found: String, expected: String },
    #[error("{path} holds osd.{found}, not osd.{expected}")]
    OtherOsd { path: PathBuf, found: u32, expected: u32 },
    #[error(
        "{path}: the disk belongs to the store {disk}, the directory to {directory}; was a device exchanged?"
    )]
    OtherDisk { path: PathBuf, disk: String, directory: String },
    #[error(
        "{path}: the store {uuid} is on several disks: {found}; is one a copy? Take the others out of this machine"
    )]
    SeveralDisks { path: PathBuf, uuid: String, found: String },
    #[error(
        "no disk of this machine holds osd.{osd} ({uuid}): connect it. If it has failed or was moved, run `nacre device eject osd.{osd}`"
    )]
    DiskMissing { osd: u32, uuid: String },
    #[error("{path} already holds osd.{osd} of cluster {fsid}; choose an empty directory")]
    AlreadyFormatted { path: PathBuf, osd: u32, fsid: String },
    #[error("{path} is not empty; choose an empty directory")]
    NotEmpty { path: PathBuf },
    #[error(transparent)]
    Disk(#[from] OpenDiskError),
    #[error(transparent)]
    Kv(#[from] KvError),
    #[error("{path}: {source}")]
    Format { path: PathBuf, source: FormatError },
    #[error("{path}: {source}")]
    Store { path: PathBuf, source: OpenError },
}

/// An OSD's directory, locked, with its store mounted.
pub struct OpenedOsd {
    pub lock: DirLock,
    pub identity: OsdIdentity,
    pub superblock: Superblock,
    pub disk: FileDisk,
    pub store: Store<RocksKv>,
    pub flushes: KvFlushes,
}

/// Makes an OSD's directory. What an interrupted attempt has left is made anew.
pub fn format_osd(
    dir: &Path,
    options: &FormatOsd,
    kv: &KvConfig,
) -> Result<OsdIdentity, OpenOsdError> {
    let _lock = DirLock::create(dir)?;
    match read_identity(dir) {
        Ok(old) => {
            return Err(OpenOsdError::AlreadyFormatted {
                path: dir.into(),
                osd: old.osd,
                fsid: old.fsid,
            });
        }
        Err(OpenOsdError::HalfFormatted { .. }) => clear_half_formatted(dir)?,
        Err(OpenOsdError::NotAnOsd { .. }) => {
            if !directory::is_empty(dir, &[KEYRING_FILE, SETTINGS_FILE])? {
                return Err(OpenOsdError::NotEmpty { path: dir.into() });
            }
        }
        Err(other) => return Err(other),
    }
    // Its key will lie there.
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700))
        .map_err(DirectoryError::io(dir))?;
    directory::replace_file(&dir.join(FORMATTING_FILE), "")?;
    let data = dir.join("data");
    let device = match &options.device {
        Some(device) => {
            let device = std::fs::canonicalize(device).map_err(DirectoryError::io(device))?;
            symlink(&device, &data).map_err(DirectoryError::io(&data))?;
            Some(device)
        }
        None => {
            create_file(&data, options.bytes)?;
            None
        }
    };
    let mut disk = FileDisk::open(&data)?;
    if device.is_some() {
        disk.clear(options.wipe.as_deref())?;
    }
    write_store(dir, &mut disk, options, kv)?;
    if device.is_some() {
        sign(&mut disk, options.osd.0);
    }
    let identity = OsdIdentity {
        version: VERSION,
        fsid: options.fsid.clone(),
        osd: options.osd.0,
        uuid: options.uuid.clone(),
        device,
    };
    write_identity(dir, &identity)?;
    std::fs::remove_file(dir.join(FORMATTING_FILE)).map_err(DirectoryError::io(dir))?;
    directory::sync_dir(dir)?;
    Ok(identity)
}

/// Writes an empty store to `disk`, with its index in `dir`.
pub(super) fn write_store(
    dir: &Path,
    disk: &mut FileDisk,
    options: &FormatOsd,
    kv: &KvConfig,
) -> Result<(), OpenOsdError> {
    let (mut index, _flushes) = RocksKv::create(&kv_dir(dir), kv)?;
    let store = FormatOptions {
        fsid: options.fsid.clone(),
        osd_uuid: options.uuid.clone(),
        osd: options.osd,
        journal_bytes: options.journal_bytes,
        discard: options.discard,
    };
    nacre_store::format(disk, &mut index, store)
        .map_err(|source| OpenOsdError::Format { path: dir.join("data"), source })
}

/// An OSD works without its signature, and its next start tries again.
pub(super) fn sign(disk: &mut FileDisk, osd: u32) {
    if let Err(error) = disk.sign(osd) {
        tracing::warn!("{}: cannot write its signature: {error}", disk.path().display());
    }
}

pub(super) fn write_identity(dir: &Path, identity: &OsdIdentity) -> Result<(), OpenOsdError> {
    let path = dir.join(IDENTITY_FILE);
    let text = toml::to_string(identity)
        .map_err(|error| OpenOsdError::Invalid { path: path.clone(), reason: error.to_string() })?;
    Ok(directory::replace_file(&path, &text)?)
}

/// Locks the directory and mounts the store. `expected` is what the caller's credentials say:
/// cluster and OSD.
pub fn open_osd(
    dir: &Path,
    expected: Option<(&str, OsdId)>,
    kv: &KvConfig,
    store: StoreConfig,
) -> Result<OpenedOsd, OpenOsdError> {
    let lock = DirLock::take(dir)?;
    let identity = read_identity(dir)?;
    let path = dir.to_path_buf();
    if let Some((fsid, osd)) = expected {
        if identity.fsid != fsid {
            return Err(OpenOsdError::OtherCluster {
                path,
                found: identity.fsid,
                expected: fsid.into(),
            });
        }
        if identity.osd != osd.0 {
            return Err(OpenOsdError::OtherOsd { path, found: identity.osd, expected: osd.0 });
        }
    }
    let data = dir.join("data");
    let mut disk = open_disk(dir, &identity)?;
    let failed = |source| OpenOsdError::Store { path: data.clone(), source };
    let superblock = nacre_store::inspect(&mut disk).map_err(failed)?;
    if superblock.fsid != identity.fsid {
        let (found, expected) = (superblock.fsid, identity.fsid);
        return Err(OpenOsdError::OtherCluster { path: data, found, expected });
    }
    if superblock.osd_uuid != identity.uuid {
        let (disk, directory) = (superblock.osd_uuid, identity.uuid);
        return Err(OpenOsdError::OtherDisk { path: data, disk, directory });
    }
    let (mut index, flushes) = RocksKv::open_on(&disk, &kv_dir(dir), kv)?;
    let reserved = crate::disk::Label::read(&mut disk).map(|label| label.index_region());
    // Without its label, a whole disk would grow over its index.
    if reserved.is_some() == identity.is_whole_disk()
        && nacre_store::grow(&mut disk, &mut index, reserved).map_err(failed)?
    {
        tracing::info!("{} has grown: the store now uses the new space", data.display());
    }
    let store = Store::mount(&mut disk, index, store).map_err(failed)?;
    if identity.device.is_some() {
        sign(&mut disk, identity.osd);
    }
    let superblock = store.superblock().clone();
    Ok(OpenedOsd { lock, identity, superblock, disk, store, flushes })
}

/// Who lives in a directory, without touching anything.
pub fn osd_identity(dir: &Path) -> Result<OsdIdentity, OpenOsdError> {
    if !dir.is_dir() {
        return Err(DirectoryError::Missing { path: dir.into() }.into());
    }
    read_identity(dir)
}

/// Opens the disk of an OSD. Devices change their names from one boot to the next: where `data`
/// does not lead to the store, the device that has it is looked for, and linked.
pub fn open_disk(dir: &Path, identity: &OsdIdentity) -> Result<FileDisk, OpenOsdError> {
    if identity.is_whole_disk() {
        return whole_disk::open_store(dir, identity);
    }
    let data = dir.join("data");
    if identity.device.is_some() && !has_store(&data, identity) {
        let wanted = identity.clone();
        match search_free(identity.device.as_deref(), move |path| has_store(path, &wanted))
            .as_slice()
        {
            // Opening it says what is wrong with the old name.
            [] => {}
            [device] => link_disk(dir, device)?,
            several => return Err(several_disks(data, &identity.uuid, several)),
        }
    }
    if data.try_exists().is_ok_and(|exists| !exists) {
        let reason = "this OSD's disk is missing, and nothing was changed. Connect it or put the \
            file back. If it is lost, run `nacre device eject`, then `nacre osd replace`";
        return Err(OpenOsdError::Invalid { path: data, reason: reason.into() });
    }
    let mut disk = FileDisk::open(&data)?;
    if identity.device.is_some() && has_store(&data, identity) {
        disk.check_intact(identity.osd)?;
    }
    Ok(disk)
}

pub(super) fn several_disks(path: PathBuf, uuid: &str, disks: &[PathBuf]) -> OpenOsdError {
    let found: Vec<String> = disks.iter().map(|path| path.display().to_string()).collect();
    OpenOsdError::SeveralDisks { path, uuid: uuid.into(), found: found.join(", ") }
}

fn has_store(path: &Path, identity: &OsdIdentity) -> bool {
    let store = FileDisk::look(path).ok().and_then(|mut disk| nacre_store::inspect(&mut disk).ok());
    store.is_some_and(|store| store.fsid == identity.fsid && store.osd_uuid == identity.uuid)
}

/// Leads `data` to another device; after a crash to the old one or the new one.
pub(super) fn link_disk(dir: &Path, device: &Path) -> Result<(), DirectoryError> {
    let (data, new) = (dir.join("data"), dir.join("data.new"));
    let _ = std::fs::remove_file(&new);
    symlink(device, &new)
        .and_then(|()| std::fs::rename(&new, &data))
        .map_err(DirectoryError::io(&data))?;
    directory::sync_dir(dir)?;
    tracing::info!(
        "{} leads to {} now: the device has a new name",
        data.display(),
        device.display()
    );
    Ok(())
}

/// The index's directory, for fsck.
pub fn kv_dir(dir: &Path) -> PathBuf {
    dir.join("kv")
}

fn read_identity(dir: &Path) -> Result<OsdIdentity, OpenOsdError> {
    let path = dir.join(IDENTITY_FILE);
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let path = dir.to_path_buf();
            return Err(match dir.join(FORMATTING_FILE).exists() {
                true => OpenOsdError::HalfFormatted { path },
                false => OpenOsdError::NotAnOsd { path },
            });
        }
        Err(source) => return Err(DirectoryError::Io { path, source }.into()),
    };
    // The version first: a newer layout may have fields that are unknown here.
    #[derive(Deserialize)]
    struct Version {
        version: u32,
    }
    let invalid = |error: toml::de::Error| OpenOsdError::Invalid {
        path: path.clone(),
        reason: error.to_string(),
    };
    let Version { version } = toml::from_str(&text).map_err(invalid)?;
    if version > WHOLE_DISK_VERSION {
        return Err(OpenOsdError::NewerFormat { path: dir.into(), found: version });
    }
    toml::from_str(&text).map_err(invalid)
}

/// Removes what an interrupted format has made. A device is left as it is: the store formats over a
/// half formatted one and refuses a complete one.
fn clear_half_formatted(dir: &Path) -> Result<(), OpenOsdError> {
    let absent = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let data = dir.join("data");
    match std::fs::remove_file(&data) {
        Err(error) if !absent(&error) => {
            return Err(DirectoryError::Io { path: data, source: error }.into());
        }
        _ => {}
    }
    let kv = kv_dir(dir);
    match std::fs::remove_dir_all(&kv) {
        Err(error) if !absent(&error) => Err(DirectoryError::Io { path: kv, source: error }.into()),
        _ => Ok(()),
    }
}
