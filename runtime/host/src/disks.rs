//! The disks of `init` and `join`: each is formatted, or taken over with the OSD that it holds.

use super::machine::{Disk, IndexPlace, Machine, check_whole_disk_support, fresh};
use super::shared_disk::SharedDisk;
use super::{OSD_PORT, encryption, services, sharing};
use crate::osd_local::{FormatSpec, format_osd, format_whole_disk};
use crate::osd_replacement;
use anyhow::{Context as _, bail, ensure};
use nacre_admin::keys::disk_id;
use nacre_admin::status::Versions;
use nacre_admin::text::human_bytes;
use nacre_admin::{mon, osd};
use nacre_console::Context;
use nacre_daemon::{Lineage, Settings, admission, mark_moved};
use nacre_keys::disk::{Encrypted, plaintext_of};
use nacre_process::background::{DaemonName, Folder, daemons};
use nacre_runtime::disk::{BlockDevice, Contents, EncryptedLabel, FileDisk, Label};
use nacre_runtime::driver::{
    UnmountedOsd, create_mount_point, find_whole_disk, mount_points_of, osd_identity, unmount_osd,
};
use nacre_runtime::private::shell_word;
use nacre_runtime::reserve::release_if_full;
use nacre_runtime::tls::{Credentials, MonAddress};
use nacre_types::{Feature, Level};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the cluster gets to notice that the previous host of a disk is gone.
const DOWN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(250);

/// What is to be done with each disk. Making the plan changes no disk.
pub struct Plan {
    format: Vec<Disk>,
    take_over: Vec<(Disk, Label)>,
    allows_whole_disks: bool,
    encrypts: bool,
}

pub fn allows_whole_disks(context: &Context) -> anyhow::Result<bool> {
    Ok(Level::new(context.ask(&Versions {})?.level.into()).has(Feature::WholeDisks))
}

/// A host with an earlier release could not write to a disk that has been reserved.
pub fn allows_reservations(versions: nacre_admin::status::AllRunning) -> bool {
    Level::new(versions.level.into()).has(Feature::DiskReservations)
}

/// Whether this machine has a directory for the OSD with this store.
pub fn is_known(folder: &Folder, osd: u32, uuid: &str) -> bool {
    osd_identity(&folder.dir(&DaemonName::Osd(osd))).is_ok_and(|own| own.uuid == uuid)
}

impl Plan {
    /// Refuses the whole command if one disk cannot be used.
    pub fn new(context: &Context, machine: &Machine) -> anyhow::Result<Plan> {
        let (fsid, osds) = (context.credentials()?.fsid, context.ask(&osd::Dump::default())?.osds);
        let is_member = |uuid: &str| osds.iter().any(|osd| osd.uuid == uuid);
        let allows_whole_disks = allows_whole_disks(context)?;
        ensure!(
            allows_whole_disks || !matches!(machine.index, IndexPlace::Disk(Some(_))),
            "--index-size has no effect before `nacre upgrade finish`: until then, new OSDs keep \
             their index in their directory"
        );
        machine.place.check(context, &machine.name)?;
        let encrypts = encryption::is_wanted(context, machine.encrypt)?;
        let mut plan =
            Plan { format: Vec::new(), take_over: Vec::new(), allows_whole_disks, encrypts };
        for disk in machine.disks()? {
            ensure!(
                machine.encrypt != Some(true)
                    || Encrypted::at(&disk.device).is_some()
                    || disk.store().is_none_or(|it| !is_member(&it.osd_uuid)),
                "{} holds an OSD that is not encrypted. Nothing was changed: leave out --encrypt, and \
                 then run `nacre device encrypt`",
                disk.device.display()
            );
            let disk = encryption::unlock_member(context, &disk, &osds)?.unwrap_or(disk);
            let own = disk.user_in(&machine.folder)?.filter(|own| is_member(&own.uuid));
            let is_running = |osd| services::is_running(&machine.folder, &DaemonName::Osd(osd));
            let label = Label::of_ready(&disk.device);
            let uuid =
                own.as_ref().map(|own| &own.uuid).or(label.as_ref().map(|label| &label.uuid));
            if let Some(osd) = osds.iter().find(|osd| Some(&osd.uuid) == uuid && osd.up_from > 0) {
                let stays = own.as_ref().is_some_and(|own| label.is_none() || is_running(own.osd));
                let dir = machine.folder.dir(&DaemonName::Osd(osd.osd));
                machine.place.check_member(osd, stays.then_some(&dir))?;
            }
            match (label, own) {
                (None, Some(_)) => {}
                (Some(label), Some(_)) if is_running(label.osd) => {}
                (Some(label), own) if own.is_some() || !disk.is_to_be_wiped() => {
                    check_takeover(context, &disk, &label, &fsid)?;
                    plan.take_over.push((disk, label));
                }
                // Numbers are reused, so the confirmation may have been meant for an earlier OSD.
                (Some(label), _) if is_member(&label.uuid) => bail!(
                    "{0} holds osd.{1}, which is a member of this cluster and may have the last copy \
                     of data. Nothing was changed. To take it over, give --disk {0}. To overwrite \
                     it, run `nacre osd rm osd.{1}` first",
                    shell_word(&disk.device),
                    label.osd
                ),
                (None, None)
                    if let Some(id) = Label::erased_osd(&disk.device)
                        && Contents::of(&disk.device)?.is_empty()
                        && osds.iter().any(|it| {
                            it.osd == id
                                && it.up == 0
                                && it.up_from > 0
                                && !osd_replacement::awaits_disk(it)
                        }) =>
                {
                    bail!(
                        "{} is half-erased: it still has an index of osd.{id}, which is down. Nothing \
                         was changed. To give up that OSD's data, run `nacre osd replace osd.{id}` first. \
                         If the disk is from another cluster, erase it with `blkdiscard --zeroout`",
                        shell_word(&disk.device)
                    )
                }
                // The daemon of a removed OSD may still hold the disk; it is stopped first.
                _ if disk.user_in(&machine.folder)?.is_some() => {
                    disk.check_contents()?;
                    plan.format.push(disk);
                }
                _ => {
                    check_not_member(&machine.folder, &disk, &osds)?;
                    disk.check()?;
                    plan.format.push(disk);
                }
            }
        }
        if encrypts && !plan.format.is_empty() {
            let why = "the disks must be encrypted, unless you give --encrypt=false";
            encryption::check(&plan.format, machine.index).context(why)?;
        }
        let mut is_shared = false;
        for disk in &plan.format {
            is_shared |= sharing::check_disk(disk, machine.osds_per_disk, machine.index)?;
        }
        if is_shared {
            sharing::check_cluster(context, &machine.name)?;
        }
        Ok(plan)
    }

    /// The OSDs that come with their disks.
    pub fn incoming(&self) -> Vec<u32> {
        self.take_over.iter().map(|(_, label)| label.osd).collect()
    }

    /// Takes over and formats the disks, one after the other, and starts their OSDs.
    pub fn run(&self, context: &Context, machine: &Machine) -> anyhow::Result<Vec<String>> {
        let mut osds = Vec::new();
        for (disk, label) in &self.take_over {
            let osd = take_over(context, machine, &disk.device, label)
                .with_context(|| format!("cannot take over {}", disk.device.display()))?;
            let below = nacre_keys::disk::Encrypted::unlocked(&label.uuid).map(|it| it.path());
            eprintln!(
                "{osd} is taken over with its data on {}",
                below.as_ref().unwrap_or(&disk.device).display()
            );
            osds.push(osd.to_string());
        }
        for disk in &self.format {
            for part in partition(disk, machine.osds_per_disk)? {
                osds.push(self.format(context, machine, &part)?.to_string());
            }
        }
        Ok(osds)
    }

    fn format(
        &self,
        context: &Context,
        machine: &Machine,
        disk: &Disk,
    ) -> anyhow::Result<DaemonName> {
        let new = fresh(&machine.folder, "new")?;
        let mut osds = context.ask(&osd::Dump::default())?.osds;
        let port = free_port(&machine.folder, machine.address, &osds, None)?;
        let listen = SocketAddr::new(machine.address, port);
        let mut settings = Settings { host: Some(machine.name.clone()), ..Settings::new(listen) };
        machine.place.apply(&machine.folder, &mut settings)?;
        let spec = FormatSpec {
            device: Some(disk.device.clone()),
            wipe: disk.holds.clone(),
            size_bytes: None,
            settings: Settings { device_class: Some(disk.class().into()), ..settings },
        };
        mount_points_of(&disk.device).iter().try_for_each(|dir| unmount_osd(dir))?;
        // Until a replacement boots, the osdmap shows its number as vacant.
        osds.retain(|osd| !is_known(&machine.folder, osd.osd, &osd.uuid));
        let replaced = osd_replacement::vacancy(context, &osds, &spec.settings)?;
        let index_bytes = machine.index.bytes_on(disk)?;
        let (osd, index) = match index_bytes.filter(|_| self.allows_whole_disks) {
            Some(bytes) => {
                let order = osd::New {
                    id: replaced.map(Into::into),
                    ..registration(disk, if self.encrypts { &osds } else { &[] })?
                };
                let label = format_whole_disk(context, &new, &spec, bytes, &order, self.encrypts)?;
                let osd = DaemonName::Osd(label.osd);
                add_mount_point(&machine.folder.dir(&osd), &disk.device, &label)?;
                let state = if self.encrypts { "encrypted, " } else { "" };
                (osd, format!("{state}including {} for its index", human_bytes(label.index_bytes)))
            }
            None => {
                ensure!(!self.encrypts, "only a whole disk can be encrypted");
                let osd = DaemonName::Osd(format_osd(context, &new, &spec, replaced)?.0);
                machine.keep(&new, &osd)?;
                let place = format!("and its index in {}", machine.folder.dir(&osd).display());
                (osd, place)
            }
        };
        services::start(&machine.folder, std::slice::from_ref(&osd))?;
        let (device, size) = (disk.device.display(), human_bytes(disk.size_bytes()));
        eprintln!("{osd} keeps its data on {device}, {size}, {index}");
        if machine.index != IndexPlace::Directory
            && BlockDevice::at(&disk.device).is_some()
            && let Err(error) = check_whole_disk_support()
        {
            eprintln!("{osd} is lost if that directory is. It is not a whole disk: {error:#}");
        } else if index_bytes.is_some() && !self.allows_whole_disks {
            eprintln!(
                "Release 0.1.0 cannot start a disk that holds its own index. After `nacre upgrade \
                 finish`, run `nacre device convert {}`",
                shell_word(&disk.device)
            );
        }
        Ok(osd)
    }
}

/// Makes a new whole disk one of this host's, unless it is already.
pub fn add_mount_point(dir: &Path, device: &Path, label: &Label) -> anyhow::Result<()> {
    let plaintext = plaintext_of(device);
    if !osd_identity(dir).is_ok_and(|own| own.uuid == label.uuid) {
        create_mount_point(dir, &plaintext, label)?;
    }
    if plaintext != device {
        admission::mount(dir, false)?;
        nacre_keys::unlock::bind(dir)?;
    }
    Ok(())
}

/// The device of each OSD that `disk` is to hold.
fn partition(disk: &Disk, count: u8) -> anyhow::Result<Vec<Disk>> {
    if count == 1 || SharedDisk::of(&disk.device)?.is_some() {
        return Ok(vec![disk.clone()]);
    }
    mount_points_of(&disk.device).iter().try_for_each(|dir| unmount_osd(dir))?;
    let shared = SharedDisk::create(&disk.device, disk.holds.as_deref(), count)
        .with_context(|| format!("cannot partition {}", disk.device.display()))?;
    Ok(shared.attach()?.into_iter().map(|device| Disk { device, holds: None }).collect())
}

/// A format that was interrupted continues as the same OSD.
fn registration(disk: &Disk, osds: &[osd::Osd]) -> anyhow::Result<osd::New> {
    let begun = Label::of(&disk.device).ok().flatten().filter(|label| !label.ready);
    let begun = begun.map(|label| label.uuid).or_else(|| {
        let id = EncryptedLabel::of(&disk.device).filter(|label| !label.ready)?.disk;
        let mut unused = osds.iter().filter(|osd| osd.up_from == 0);
        unused.find(|osd| disk_id(&osd.uuid) == id).map(|osd| osd.uuid.clone())
    });
    let uuid = match SharedDisk::of(&disk.device)? {
        Some(shared) => begun.filter(|uuid| shared.owns(uuid)).unwrap_or_else(|| shared.new_uuid()),
        None => begun.unwrap_or_else(|| uuid::Uuid::new_v4().to_string()),
    };
    Ok(osd::New { uuid, id: None })
}

/// Refuses the data disk of a member whose index is elsewhere. Release 0.1.0 overwrote such a disk
/// if it was named, so that is refused only after `device eject` on this machine.
fn check_not_member(folder: &Folder, disk: &Disk, osds: &[osd::Osd]) -> anyhow::Result<()> {
    let store = disk.store().map(|store| store.osd_uuid);
    let mut booted = osds.iter().filter(|osd| osd.up_from > 0);
    let Some(member) = booted.find(|osd| store.as_ref() == Some(&osd.uuid)) else { return Ok(()) };
    let osd = DaemonName::Osd(member.osd);
    let mut dirs = std::fs::read_dir(&folder.0)?.flatten().map(|entry| entry.path());
    let way_back = match dirs.find(|dir| osd_identity(dir).is_ok_and(|own| own.uuid == member.uuid))
    {
        Some(kept) => format!("To start it again, run: {}", restore_command(folder, &osd, &kept)),
        None if disk.is_to_be_wiped() => return Ok(()),
        None => format!("It can only start with its directory, which was on {}", member.host),
    };
    bail!(
        "{} holds {osd}, which is a member of this cluster and may have the last copy of data. It is \
         not a whole disk. Nothing was changed. To overwrite it, run `nacre osd rm {osd}` first. {way_back}",
        shell_word(&disk.device)
    )
}

/// The shell command that starts an OSD whose directory was moved to `kept`.
pub fn restore_command(folder: &Folder, osd: &DaemonName, kept: &Path) -> String {
    let [kept, dir, folder] = [kept, &folder.dir(osd), &folder.0].map(shell_word);
    format!("mv {kept} {dir} && nacre host start {osd} --dir {folder}")
}

fn check_takeover(context: &Context, disk: &Disk, label: &Label, fsid: &str) -> anyhow::Result<()> {
    let (device, osd) = (disk.device.display(), label.osd);
    let wipe = format!(
        "Nothing was changed. To overwrite it, repeat the command with --disk {}={}",
        shell_word(&disk.device),
        Contents::of(&disk.device)?.name()
    );
    ensure!(
        label.fsid == fsid,
        "{device} holds osd.{osd} of another cluster, {}; this is cluster {fsid}. {wipe}",
        label.fsid
    );
    let deadline = Instant::now() + DOWN_TIMEOUT;
    loop {
        let osds = context.ask(&osd::Dump::default())?.osds;
        let Some(entry) = osds.iter().find(|entry| entry.uuid == label.uuid) else {
            bail!("{device} holds osd.{osd}, which was removed from the cluster. {wipe}");
        };
        disk.check_unused()?;
        find_whole_disk(osd, &label.uuid, Some(&disk.device))?;
        FileDisk::look(&disk.device)?.check_intact(osd)?;
        if entry.up == 0 {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "{device} holds osd.{osd}, which is up on {} at {}: is this disk a copy? Nothing was \
             changed. If that daemon has stopped, run `nacre osd down osd.{osd}` and repeat the \
             command",
            entry.host,
            entry.public_addr
        );
        std::thread::sleep(POLL_PERIOD);
    }
}

/// Gives the OSD of a whole disk this machine's name and address, and starts it.
fn take_over(
    context: &Context,
    machine: &Machine,
    device: &Path,
    label: &Label,
) -> anyhow::Result<DaemonName> {
    let osd = DaemonName::Osd(label.osd);
    let dir = machine.folder.dir(&osd);
    let was_known = is_known(&machine.folder, label.osd, &label.uuid);
    if was_known {
        // systemd may be restarting it with its old address.
        services::stop(&machine.folder, std::slice::from_ref(&osd))?;
    } else {
        create_mount_point(&dir, device, label)?;
    }
    if let Err(error) = configure(context, machine, &dir, label) {
        if !was_known && let Err(left) = encryption::release(&dir) {
            eprintln!("{left}");
        }
        return Err(error);
    }
    services::start(&machine.folder, std::slice::from_ref(&osd))?;
    Ok(osd)
}

fn configure(
    context: &Context,
    machine: &Machine,
    dir: &Path,
    label: &Label,
) -> anyhow::Result<()> {
    let unmounted = UnmountedOsd::find(dir)?;
    let osds = context.ask(&osd::Dump::default())?.osds;
    let entry = osds.iter().find(|entry| entry.uuid == label.uuid).context("it was removed")?;
    if let Some(disk) = unmounted {
        if let Some(preview) = disk.preview() {
            admission::check_latest(&disk, dir, &preview.path(), entry)?;
        }
        if let Some(warning) = disk.take_over(allows_reservations(context.ask(&Versions {})?))? {
            eprintln!("warning: {warning}");
        }
    }
    Lineage::load(dir)?.check_entry(entry)?;
    let (settings, keyring) = (Settings::load(dir)?, dir.join("keyring.nacre"));
    let credentials = Credentials::load(&keyring)?;
    release_if_full(dir);
    // The monitors may have been replaced while the disk was away.
    let mons = context.ask(&mon::Dump {})?.mons.into_iter();
    let monitors = mons.map(|mon| MonAddress { name: mon.name, address: mon.addr }).collect();
    Credentials { monitors, ..credentials }.save(&keyring)?;
    let port = free_port(&machine.folder, machine.address, &osds, Some(label.osd))?;
    relocate(dir, settings, &machine.name, SocketAddr::new(machine.address, port))?;
    let mut settings = Settings::load(dir)?;
    machine.place.apply(&machine.folder, &mut settings)?;
    settings.save(dir)?;
    nacre_keys::unlock::bind(dir)
}

/// Gives the OSD in `dir` a host and an address.
pub fn relocate(
    dir: &Path,
    mut settings: Settings,
    host: &str,
    listen: SocketAddr,
) -> anyhow::Result<()> {
    let has_moved = settings.host.as_deref() != Some(host);
    if has_moved {
        mark_moved(dir)?;
        settings.host = Some(host.into());
        settings.location.clear();
        settings.cluster_address = None;
    }
    if has_moved || settings.listen != listen {
        settings.advertise = None;
    }
    settings.listen = listen;
    settings.save(dir)
}

/// The first free port for a new OSD, or for the OSD `own`. The settings of a disk that is not
/// mounted cannot be read, but `osds`, from the osdmap, has its last address.
pub fn free_port(
    folder: &Folder,
    ip: IpAddr,
    osds: &[osd::Osd],
    own: Option<u32>,
) -> anyhow::Result<u16> {
    let others = osds.iter().filter(|osd| Some(osd.osd) != own);
    let mut taken: Vec<SocketAddr> =
        others.filter_map(|osd| osd.public_addr.parse().ok()).collect();
    taken.retain(|address| address.ip() == ip);
    for daemon in daemons(folder)? {
        if own.is_none_or(|own| daemon != DaemonName::Osd(own)) {
            taken.extend(Settings::load(&folder.dir(&daemon)).ok().map(|own| own.listen));
        }
    }
    let is_free = |port: &u16| {
        taken.iter().all(|address| address.port() != *port)
            && UdpSocket::bind((ip, *port)).is_ok()
            && std::net::TcpListener::bind((ip, *port)).is_ok()
    };
    (OSD_PORT..OSD_PORT + 1000).find(is_free).context("no port is free")
}

/// The whole disks among this machine's hardware, with their labels.
pub fn whole_disks() -> Vec<(PathBuf, Label)> {
    let disks = BlockDevice::all().into_iter();
    let disks = disks.filter(|disk| {
        disk.is_disk() && (disk.holders().is_empty() || Encrypted::at(&disk.path()).is_some())
    });
    let found = disks.filter_map(|disk| {
        osds_on(&disk.path()).inspect_err(|error| eprintln!("warning: {error:#}")).ok()
    });
    found.flatten().collect()
}

/// The device and label of each OSD on a whole or shared disk.
pub fn osds_on(device: &Path) -> anyhow::Result<Vec<(PathBuf, Label)>> {
    match SharedDisk::of(device)? {
        Some(shared) => shared.attach().map(|_| shared.labels()),
        None => {
            let device = plaintext_of(device);
            Ok(Vec::from_iter(Label::of_ready(&device).map(|label| (device, label))))
        }
    }
}
