//! `nacre device`: the disks of this machine. Only `convert` and `encrypt` ask the cluster.

use crate::shared_disk::{SharedDisk, forget_partitions};
use crate::{convert, mounts};
use anyhow::Context as _;
use clap::Subcommand;
use nacre_admin::text::{Table, cell, human_bytes};
use nacre_console::{Context, output};
use nacre_keys::disk::{Encrypted, plaintext_of};
use nacre_runtime::disk::{BlockDevice, Contents, EncryptedLabel, FileDisk, Label, OpenDiskError};
use nacre_runtime::driver::{mount_points_of, unmount_osd};
use nacre_runtime::private::shell_word;
use serde_json::{Value, json};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub enum DeviceCommand {
    /// List this host's disks, and show whether each is free, in use or contains data.
    Ls {
        /// Devices to show. Partitions, logical volumes and loop devices appear only if named here.
        /// Default: all disks.
        devices: Vec<PathBuf>,
    },
    /// Wipe a disk, so that a new OSD can use it.
    ///
    /// This makes the disk's data inaccessible, but is not a secure erase.
    Wipe {
        /// Block device or file to wipe.
        device: PathBuf,
        /// Contents of the disk, as confirmation, such as `ext4:backup`. Omit it to see the value
        /// to give.
        what: Option<String>,
    },
    /// Undo the start of an erasure, so that the disk's OSD can start again.
    ///
    /// Restores the first superblock and the signature. Data that was overwritten stays damaged.
    Repair {
        /// Block device or file that is refused as half-erased.
        device: PathBuf,
    },
    /// Stop the OSD of a disk and remove it from this host, with its data intact.
    ///
    /// Use it before you move a whole disk, or after any disk has failed. The OSD stays in the cluster.
    Eject(mounts::EjectArgs),
    /// Mount the directories of this host's whole disks.
    ///
    /// Needs no monitor. `nacre host stop` unmounts them.
    Mount(mounts::MountArgs),
    /// Move an OSD's index and keys onto its own disk, by draining it and creating it again.
    ///
    /// Waits until other OSDs have all its data. After an interruption, repeat the command.
    Convert(convert::ConvertArgs),
    /// Encrypt this host's OSDs one at a time, by draining, erasing and creating each again.
    ///
    /// Hosts that run it at the same time take turns. After an interruption, repeat the command.
    Encrypt(convert::EncryptArgs),
}

impl DeviceCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            DeviceCommand::Ls { devices } => {
                let disks = match devices.is_empty() {
                    true => BlockDevice::all().into_iter().filter(BlockDevice::is_disk).collect(),
                    false => devices
                        .iter()
                        .map(|path| named(path))
                        .collect::<anyhow::Result<Vec<_>>>()?,
                };
                let disks: Vec<Value> =
                    disks.iter().filter(|disk| disk.size_bytes() > 0).map(describe).collect();
                output::print(context.format, &disks.into(), table);
                Ok(())
            }
            DeviceCommand::Wipe { device, what } => wipe(context, &device, what.as_deref()),
            DeviceCommand::Repair { device } => repair(context, &device),
            DeviceCommand::Eject(args) => mounts::eject(context, &args),
            DeviceCommand::Mount(args) => mounts::mount(context, &args),
            DeviceCommand::Convert(args) => convert::run(context, &args),
            DeviceCommand::Encrypt(args) => convert::encrypt(context, &args),
        }
    }
}

fn repair(context: &Context, device: &Path) -> anyhow::Result<()> {
    let is_restored = EncryptedLabel::restore(device)
        .with_context(|| format!("cannot open {}", device.display()))?;
    let osd = match EncryptedLabel::of(device).filter(|_| is_restored) {
        Some(label) => label.osd,
        None => FileDisk::open(&plaintext_of(device))?.repair()?,
    };
    output::print(context.format, &json!({"path": device, "osd": osd}), |_| {
        format!(
            "{} is the disk of osd.{osd} again. Check it with `nacre osd fsck` before you start it",
            device.display()
        )
    });
    Ok(())
}

fn named(path: &Path) -> anyhow::Result<BlockDevice> {
    std::fs::metadata(path).with_context(|| format!("cannot open {}", path.display()))?;
    BlockDevice::at(path).with_context(|| format!("{} is not a block device", path.display()))
}

fn describe(disk: &BlockDevice) -> Value {
    let path = disk.path();
    let used_by = disk.user();
    let contents = Contents::of(&path);
    let state = match (&used_by, &contents) {
        (Some(user), _) => format!("used by {user}"),
        (None, Ok(contents)) if contents.is_empty() => "free".into(),
        (None, Ok(contents)) => format!("holds {}", contents.name()),
        (None, Err(error)) => error.to_string(),
    };
    let inner = plaintext_of(&path);
    let (label, mounted_at) = (Label::of_ready(&inner), mount_points_of(&inner).into_iter().next());
    let state = match (&label, &mounted_at) {
        (Some(label), Some(dir)) => {
            format!("{state}, whole disk of osd.{} at {}", label.osd, dir.display())
        }
        (Some(_), None) => format!("{state}, whole disk"),
        (None, _) => state,
    };
    let whole_disk = label.map(|label| {
        json!({"osd": label.osd, "fsid": label.fsid, "index_bytes": label.index_bytes, "mounted_at": mounted_at})
    });
    let shared = SharedDisk::of(&path).ok().flatten().filter(|shared| shared.is_at(&path));
    let labels = shared.as_ref().map(SharedDisk::labels).unwrap_or_default();
    let state = match &shared {
        Some(shared) => {
            let osds: Vec<_> = labels.iter().map(|(_, one)| format!(", osd.{}", one.osd)).collect();
            format!("{state}, partitioned for {} OSDs{}", shared.count(), osds.concat())
        }
        None => state,
    };
    let shared_by = labels
        .iter()
        .map(|(path, label)| json!({"path": path, "osd": label.osd, "fsid": label.fsid}));
    let found = contents.iter().flat_map(|contents| &contents.found);
    json!({
        "path": path,
        "size_bytes": disk.size_bytes(),
        "model": disk.model(),
        "available": state == "free",
        "used_by": used_by,
        "holds": found.map(|content| content.about.as_str()).collect::<Vec<_>>(),
        "state": state,
        "whole_disk": whole_disk,
        "encrypted": Encrypted::at(&path).is_some(),
        "shared_by": shared_by.collect::<Vec<_>>(),
    })
}

fn table(disks: &Value) -> String {
    let mut table = Table::new(&["DEVICE", "SIZE", "MODEL", "STATE"]);
    for disk in disks.as_array().into_iter().flatten() {
        let size = human_bytes(disk["size_bytes"].as_u64().unwrap_or(0));
        table.row([cell(&disk["path"]), size, cell(&disk["model"]), cell(&disk["state"])]);
    }
    table.render()
}

pub fn erase_index(device: &Path, label: &Label) -> std::io::Result<()> {
    let file = std::fs::File::options().write(true).open(device)?;
    let (zeroes, bar) = (vec![0; 1 << 20], output::progress::bytes(label.index_bytes, "wipe"));
    for at in (0..label.index_bytes).step_by(zeroes.len()) {
        let length = (label.index_bytes - at).min(zeroes.len() as u64);
        file.write_all_at(&zeroes[..length as usize], label.index_offset + at)?;
        bar.inc(length);
    }
    file.sync_all()
}

fn explain_refusal(device: &Path, contents: &Contents, error: OpenDiskError) -> anyhow::Error {
    let warning = match ["nacre:", "nacre-osd."].iter().any(|own| contents.name().contains(own)) {
        true => {
            " If `nacre osd tree` still lists that OSD, the disk may have the last copy of data."
        }
        false => "",
    };
    match error {
        OpenDiskError::Holds { contents, name, .. } => anyhow::anyhow!(
            "{} holds {contents}; nothing was changed.{warning} To wipe it, run: nacre device wipe {} \
             {name}",
            device.display(),
            shell_word(device)
        ),
        other => other.into(),
    }
}

/// Fails while the OSD of an encrypted device runs.
fn lock(device: &Path) -> anyhow::Result<()> {
    mount_points_of(&plaintext_of(device)).iter().try_for_each(|dir| unmount_osd(dir))?;
    Encrypted::lock_at(device)
}

/// Returns what the device held.
fn wipe_device(device: &Path, what: Option<&str>) -> anyhow::Result<Contents> {
    if EncryptedLabel::of(device).is_some() {
        let contents = Contents::of(device)?;
        contents.check(what).map_err(|error| explain_refusal(device, &contents, error))?;
        lock(device)?;
    }
    let mut disk = FileDisk::open(device)?;
    let contents = Contents::of(device)?;
    let label = Label::of_ready(device);
    let refused = contents.check(what);
    if refused.is_ok() {
        mount_points_of(device).iter().try_for_each(|dir| unmount_osd(dir))?;
    }
    let cleared = refused.and_then(|()| disk.clear(what));
    cleared.map_err(|error| explain_refusal(device, &contents, error))?;
    if let Some(label) = label {
        eprintln!("overwriting the index, which contains keys. Stored data is not erased");
        erase_index(device, &label).map_err(|error| {
            anyhow::anyhow!("{} still contains keys, so destroy it: {error}", device.display())
        })?;
    }
    Ok(contents)
}

/// The table goes last, so that an interrupted command can be repeated.
fn wipe_shared(shared: &SharedDisk, what: Option<&str>) -> anyhow::Result<Contents> {
    let (path, partitions) = (shared.device.path(), shared.attach()?);
    if Contents::of(&path)?.check(what).is_ok() {
        partitions
            .iter()
            .filter(|it| EncryptedLabel::of(it).is_some())
            .try_for_each(|it| lock(it))?;
    }
    if let Some(holder) = shared.device.user() {
        return Err(OpenDiskError::InUse { path, holder }.into());
    }
    let contents = Contents::of(&path)?;
    contents.check(what).map_err(|error| explain_refusal(&path, &contents, error))?;
    for device in partitions.iter().chain([&path]) {
        wipe_device(device, Some(&Contents::of(device)?.name()))?;
    }
    forget_partitions(&shared.device)?;
    Ok(contents)
}

fn wipe(context: &Context, device: &Path, what: Option<&str>) -> anyhow::Result<()> {
    let contents = match SharedDisk::of(device)?.filter(|shared| shared.is_at(device)) {
        Some(shared) => wipe_shared(&shared, what)?,
        None => wipe_device(device, what)?,
    };
    let gone: Vec<&str> = contents.found.iter().map(|content| content.about.as_str()).collect();
    output::print(context.format, &json!({"path": device, "wiped": gone}), |_| {
        match contents.is_empty() {
            true => format!("{} is empty already", device.display()),
            false => format!("{} is wiped; it held {contents}", device.display()),
        }
    });
    Ok(())
}
