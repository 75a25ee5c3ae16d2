//! `nacre device mount` and `nacre device eject`: which whole disks a machine has. They ask no
//! cluster.

use super::disks::{free_port, is_known, osds_on, relocate, whole_disks};
use super::machine::{check_name, choose_address, lock_folder, move_aside, remove_recovery_key};
use super::shared_disk::SharedDisk;
use super::{FolderArgs, encryption, services};
use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_console::{Context, output};
use nacre_daemon::{Settings, admission};
use nacre_keys::disk::{Encrypted, plaintext_of};
use nacre_maps::shared_disk;
use nacre_net::host::host_name;
use nacre_process::background::{DaemonName, Folder, Until, daemons};
use nacre_runtime::disk::{FileDisk, Label};
use nacre_runtime::driver::{
    UnmountedOsd, create_mount_point, find_whole_disk, osd_identity, owner_of, unmount_if_failed,
};
use nacre_runtime::private::shell_word;
use nacre_runtime::reserve::release_if_full;
use nacre_types::OsdId;
use serde_json::json;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct MountArgs {
    /// Whole disks to mount and take over, in addition to those of this host's OSDs. Default: those
    /// that `nacre device ls` shows, unless they belong to a host of another name.
    devices: Vec<PathBuf>,
    /// Also start the OSDs, without waiting for a monitor. While the cluster has a quorum, use
    /// `nacre join` instead, which checks the disks against it.
    #[arg(long)]
    start: bool,
    /// IP address for OSDs that come from another host or address. Default: the source address of
    /// this host's default route.
    #[arg(long, value_name = "IP", requires = "start", value_parser = crate::address::parse_ip)]
    address: Option<IpAddr>,
    /// Host name for those OSDs. Default: that of this host's other OSDs, or else its host name.
    #[arg(long, requires = "start")]
    name: Option<String>,
    /// File with the recovery key, which unlocks encrypted disks without a monitor.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    folder: FolderArgs,
}

#[derive(Args)]
pub struct EjectArgs {
    /// Block device, or the name of its OSD, such as osd.3. All OSDs of the disk are ejected.
    disk: String,
    #[command(flatten)]
    folder: FolderArgs,
}

fn labels_of(device: &Path) -> anyhow::Result<Vec<(PathBuf, Label)>> {
    FileDisk::look(device)?;
    let labels = osds_on(device)?;
    ensure!(
        !labels.is_empty() || Encrypted::at(device).is_none(),
        "{} is encrypted: give the recovery key with --key FILE, or use `nacre join`",
        device.display()
    );
    ensure!(
        !labels.is_empty(),
        "{} is not a whole disk: it does not hold an OSD with its index",
        device.display()
    );
    Ok(labels)
}

/// Makes the directories of this machine's OSDs available, without a monitor, and returns the OSDs.
/// `devices` are whole disks that the folder may not know yet; by default, all of the hardware.
/// An OSD whose disk cannot be mounted is reported and left out.
pub fn mount_all(folder: &Folder, devices: &[PathBuf]) -> anyhow::Result<Vec<u32>> {
    let mut disks = Vec::new();
    for device in devices {
        let mut labels = labels_of(device)?;
        labels.retain(|label| !disks.contains(label));
        disks.append(&mut labels);
    }
    let named: Vec<u32> = disks.iter().map(|(_, label)| label.osd).collect();
    if devices.is_empty() {
        disks = whole_disks();
    }
    disks.retain(|(_, label)| !is_known(folder, label.osd, &label.uuid));
    disks.retain(|(device, _)| !devices.is_empty() || may_take_unasked(device));
    // A monitor's directory may be damaged.
    let known = daemons(folder)?.into_iter().find_map(|one| osd_identity(&folder.dir(&one)).ok());
    let own = known.map(|identity| identity.fsid);
    for (index, (device, label)) in disks.iter().enumerate() {
        let (name, osd) = (device.display(), DaemonName::Osd(label.osd));
        let fsid = own.as_ref().unwrap_or(&disks[0].1.fsid);
        ensure!(
            label.fsid == *fsid,
            "{name} holds {osd} of cluster {}, and others here are of cluster {fsid}. Nothing was \
             mounted: name the disks to mount",
            label.fsid
        );
        find_whole_disk(label.osd, &label.uuid, Some(device))?;
        ensure!(
            !folder.dir(&osd).exists()
                && disks[..index].iter().all(|(_, one)| one.osd != label.osd),
            "{name} holds an {osd}, and this machine has another {osd}. Nothing was mounted: name \
             the disks to mount"
        );
    }
    for (device, label) in &disks {
        create_mount_point(&folder.dir(&DaemonName::Osd(label.osd)), device, label)?;
    }
    let mut osds = Vec::new();
    for daemon in daemons(folder)? {
        let DaemonName::Osd(id) = daemon else { continue };
        let (dir, is_new) = (folder.dir(&daemon), disks.iter().any(|(_, label)| label.osd == id));
        let is_taken = is_new || named.contains(&id);
        match if is_taken { take(&dir) } else { admission::mount(&dir, false).map(drop) } {
            Ok(()) => osds.push(id),
            Err(error) => {
                eprintln!("warning: {daemon} is not mounted: {}", nacre_console::sentence(&error));
                if is_new && admission::refused_status(&error).is_some() {
                    encryption::release(&dir)?;
                }
            }
        }
    }
    Ok(osds)
}

fn take(dir: &Path) -> anyhow::Result<()> {
    Ok(UnmountedOsd::find(dir)?.map_or(Ok(()), UnmountedOsd::claim)?)
}

/// On a SAN, a host also sees the disks of others. A reinstalled one has kept its name.
fn may_take_unasked(device: &Path) -> bool {
    let Some(owner) = owner_of(device).filter(|owner| *owner != host_name()) else { return true };
    eprintln!("{} belongs to {owner}: name it to take it over", device.display());
    false
}

/// Starts OSDs whose directories are available, and waits only until they listen. One whose address
/// this machine lacks gets the machine's `name` and `address`, or their defaults. If an `address` is
/// given, so does every one that has another.
fn start_without_monitors(
    folder: &Folder,
    osds: &[u32],
    name: Option<&str>,
    address: Option<IpAddr>,
) -> anyhow::Result<()> {
    let is_foreign = |settings: &Settings| {
        let old = settings.listen.ip();
        UdpSocket::bind((old, 0)).is_err() || address.is_some_and(|address| address != old)
    };
    let staying_host = |daemon: DaemonName| {
        let settings = Settings::load(&folder.dir(&daemon)).ok()?;
        let stays = services::is_running(folder, &daemon) || !is_foreign(&settings);
        settings.host.filter(|_| stays && matches!(daemon, DaemonName::Osd(_)))
    };
    let own: Vec<String> = daemons(folder)?.into_iter().filter_map(staying_host).collect();
    let name = name.map(String::from).or_else(|| own.first().cloned()).unwrap_or_else(host_name);
    for &id in osds.iter().filter(|&&id| !services::is_running(folder, &DaemonName::Osd(id))) {
        let dir = folder.dir(&DaemonName::Osd(id));
        let settings = Settings::load(&dir)?;
        if is_foreign(&settings) {
            check_name(&name)?;
            ensure!(
                own.is_empty() || own.contains(&name),
                "this machine has joined as '{0}', and under two names it would count as two failure \
                 domains. No OSD was started: repeat the command with --name {0}",
                own.first().unwrap_or(&name)
            );
            let ip = choose_address(address, None)?;
            release_if_full(&dir);
            relocate(
                &dir,
                settings,
                &name,
                SocketAddr::new(ip, free_port(folder, ip, &[], Some(id))?),
            )?;
        }
    }
    let daemons: Vec<DaemonName> = osds.iter().copied().map(DaemonName::Osd).collect();
    services::start_until(folder, &daemons, Until::Listening)
}

pub fn mount(context: &Context, args: &MountArgs) -> anyhow::Result<()> {
    let (folder, _lock) = lock_folder(&args.folder.dir)?;
    if let Some(file) = &args.key {
        encryption::recover_all(&folder, &args.devices, &encryption::read_keys(file)?)?;
    }
    let osds = mount_all(&folder, &args.devices)?;
    ensure!(!osds.is_empty(), "no disk with an OSD could be mounted: see `nacre device ls`");
    if args.start {
        start_without_monitors(&folder, &osds, args.name.as_deref(), args.address)?;
    }
    let dirs: Vec<PathBuf> = osds.iter().map(|&id| folder.dir(&DaemonName::Osd(id))).collect();
    output::print(context.format, &json!({"directories": dirs}), |_| {
        dirs.iter().map(|dir| format!("{}\n", dir.display())).collect()
    });
    Ok(())
}

fn release_if_failed(folder: &Folder, osd: &DaemonName) -> anyhow::Result<()> {
    if unmount_if_failed(&folder.dir(osd)).is_err() {
        // Its OSD has not ended yet.
        services::stop(folder, std::slice::from_ref(osd))?;
        unmount_if_failed(&folder.dir(osd))?;
    }
    Ok(())
}

/// This host's OSDs on the shared disk with this ID, which may have failed.
fn osds_sharing(folder: &Folder, disk: &str) -> anyhow::Result<Vec<u32>> {
    let mut found = Vec::new();
    for daemon in daemons(folder)? {
        let DaemonName::Osd(id) = daemon else { continue };
        let dir = folder.dir(&daemon);
        if osd_identity(&dir).is_err() {
            release_if_failed(folder, &daemon)?;
        }
        if shared_disk(&osd_identity(&dir)?.uuid) == Some(disk) {
            found.push(id);
        }
    }
    Ok(found)
}

/// The `named` OSD goes last, so that an interrupted command can be repeated.
fn eject_shared(context: &Context, folder: &Folder, disk: &str, named: u32) -> anyhow::Result<()> {
    let mut ids = osds_sharing(folder, disk)?;
    let names: Vec<String> = ids.iter().map(|&id| OsdId(id).to_string()).collect();
    ids.sort_by_key(|&id| id == named);
    for osd in ids.into_iter().map(DaemonName::Osd) {
        services::disable(folder, &osd)?;
        remove_recovery_key(&folder.dir(&osd));
        encryption::release(&folder.dir(&osd))?;
    }
    let json = json!({"ejected": OsdId(named).to_string(), "directory": null, "osds": names});
    output::print(context.format, &json, |_| {
        format!(
            "The disk of {} is stopped, and can be unplugged. To start it on any host, run there: \
             nacre join TOKEN --disk DEVICE",
            names.join(", ")
        )
    });
    Ok(())
}

pub fn eject(context: &Context, args: &EjectArgs) -> anyhow::Result<()> {
    let (folder, _lock) = lock_folder(&args.folder.dir)?;
    let (id, uuid) = match (args.disk.parse::<OsdId>(), SharedDisk::of(Path::new(&args.disk))?) {
        (Ok(id), _) => (id.0, None),
        (Err(_), Some(shared)) => {
            let first = osds_sharing(&folder, &shared.id)?.first().copied();
            let unknown = || format!("no OSD of {} uses {}", folder.0.display(), args.disk);
            (first.with_context(unknown)?, None)
        }
        (Err(_), None) => {
            let store =
                nacre_store::inspect(&mut FileDisk::look(&plaintext_of(Path::new(&args.disk)))?);
            let store = store.with_context(|| format!("name the OSD instead of {}", args.disk))?;
            (store.osd, Some(store.osd_uuid))
        }
    };
    let osd = DaemonName::Osd(id);
    let dir = folder.dir(&osd);
    if context.cluster.is_some()
        && let Ok(own) = nacre_runtime::tls::Credentials::load(&dir.join("keyring.nacre"))
    {
        let advice = "Give the other OSD's --dir, or leave out --cluster and $NACRE_CLUSTER";
        context.check_cluster(&own.fsid, &dir.display().to_string(), advice)?;
    }
    release_if_failed(&folder, &osd)?;
    ensure!(
        dir.exists() && uuid.is_none_or(|uuid| is_known(&folder, id, &uuid)),
        "{} is not among the OSDs of {}",
        args.disk,
        folder.0.display()
    );
    let identity = osd_identity(&dir)?;
    if let Some(disk) = shared_disk(&identity.uuid) {
        return eject_shared(context, &folder, disk, id);
    }
    let is_whole_disk = identity.is_whole_disk();
    services::disable(&folder, &osd)?;
    remove_recovery_key(&dir);
    let kept = match is_whole_disk {
        true => encryption::release(&dir).map(|()| None)?,
        false => Some(move_aside(&folder, &osd, "ejected")?),
    };
    output::print(context.format, &json!({"ejected": osd.to_string(), "directory": kept}), |_| {
        let next = match &kept {
            None => "To start it on any host, run there: nacre join TOKEN --disk DEVICE".into(),
            Some(kept) => format!(
                "It is not a whole disk, so its data cannot move with the disk: its index is in {0}. \
                 To start it here again, run: {1}",
                shell_word(kept),
                super::disks::restore_command(&folder, &osd, kept)
            ),
        };
        format!("{osd} is stopped, and its disk can be unplugged. {next}")
    });
    Ok(())
}
