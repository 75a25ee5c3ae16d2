//! This machine: its name, address, disks, and the directories of its daemons.

use super::disks::is_known;
use super::shared_disk::SharedDisk;
use super::{MachineArgs, encryption, sharing};
use anyhow::{Context as _, ensure};
use nacre_admin::text::human_bytes;
use nacre_console::output;
use nacre_daemon::recovery_files::erase_key;
use nacre_daemon::{Settings, admission};
use nacre_keys::disk::Encrypted;
use nacre_net::host::host_name;
use nacre_process::background::{DaemonName, Folder, daemons};
use nacre_runtime::disk::{
    BlockDevice, Contents, FileDisk, INDEX_BYTES_MIN, LOOP_CONTROL, Label, OpenDiskError,
    default_index_bytes,
};
use nacre_runtime::driver::{OsdIdentity, kv_dir, osd_identity, unmount_if_failed, unmount_osd};
use nacre_runtime::host::system_program;
use nacre_runtime::private::shell_word;
use nacre_runtime::tls::Credentials;
use rustix::fs::Mode;
use std::fs::File;
use std::io::IsTerminal as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Nobody is there: asking the way to it says which address this machine shows to others, and sends
/// nothing.
const SOMEWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);
/// The same for a machine that has only IPv6.
const SOMEWHERE_V6: SocketAddr =
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)), 9);

/// Below this the journal and the reserves leave no room for data.
pub const BYTES_MIN: u64 = 1 << 30;

/// A disk to take, and what may go that it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Disk {
    pub device: PathBuf,
    pub holds: Option<String>,
}

impl FromStr for Disk {
    type Err = String;

    fn from_str(text: &str) -> Result<Disk, String> {
        let (device, holds) = match text.split_once('=') {
            Some((device, holds)) => (device, Some(holds.to_string())),
            None => (text, None),
        };
        if device.is_empty() {
            Err("name a disk".into())
        } else {
            Ok(Disk { device: device.into(), holds })
        }
    }
}

impl Disk {
    /// Refuses a disk that cannot be formatted.
    pub fn check(&self) -> anyhow::Result<()> {
        self.check_contents()?;
        self.check_unused()
    }

    pub fn check_unused(&self) -> anyhow::Result<()> {
        let (name, device) = (self.device.display(), BlockDevice::at(&self.device));
        ensure!(!device.as_ref().is_some_and(BlockDevice::is_read_only), "{name} is read-only");
        Ok(FileDisk::open(&self.device).map(drop)?)
    }

    /// Whether the operator has named all that the disk holds, to have it overwritten.
    pub fn is_to_be_wiped(&self) -> bool {
        self.holds.is_some() && Contents::of(&self.device).ok().map(|all| all.name()) == self.holds
    }

    pub fn store(&self) -> Option<nacre_store::Superblock> {
        nacre_store::inspect(
            &mut FileDisk::look(&nacre_keys::disk::plaintext_of(&self.device)).ok()?,
        )
        .ok()
    }

    /// The OSD in the folder whose store is on this disk.
    pub fn user_in(&self, folder: &Folder) -> anyhow::Result<Option<OsdIdentity>> {
        let own = self.store().filter(|store| is_known(folder, store.osd, &store.osd_uuid));
        Ok(own.map(|store| osd_identity(&folder.dir(&DaemonName::Osd(store.osd)))).transpose()?)
    }

    /// Refuses a disk that is too small, or holds anything which was not named.
    pub fn check_contents(&self) -> anyhow::Result<()> {
        let (name, size) = (self.device.display(), self.size_bytes());
        ensure!(self.device.exists(), "there is no {name}: `nacre device ls` lists disks");
        ensure!(
            size >= BYTES_MIN,
            "{name} has {}: an OSD needs at least {}",
            human_bytes(size),
            human_bytes(BYTES_MIN)
        );
        let checked = Contents::of(&self.device)?.check(self.holds.as_deref());
        checked.map_err(|error| match error {
            OpenDiskError::Holds { path, contents, name } => anyhow::anyhow!(
                "{} holds {contents}; nothing was changed. To overwrite it, use --disk {}={name}",
                path.display(),
                shell_word(&path)
            ),
            other => other.into(),
        })
    }

    pub fn class(&self) -> &'static str {
        let shared = SharedDisk::of(&self.device).ok().flatten().map(|shared| shared.device);
        let turns = shared
            .or_else(|| BlockDevice::at(&self.device))
            .is_some_and(|device| device.is_rotational());
        if turns { "hdd" } else { "ssd" }
    }

    pub fn size_bytes(&self) -> u64 {
        let file = || std::fs::metadata(&self.device).map_or(0, |metadata| metadata.len());
        BlockDevice::at(&self.device).map_or_else(file, |device| device.size_bytes())
    }
}

/// Where new OSDs keep their index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexPlace {
    /// On their own disk if that is a block device, with this size or the default.
    Disk(Option<u64>),
    Directory,
}

impl IndexPlace {
    /// The size of the index on a disk; `None` if it is kept in the OSD's directory.
    pub fn bytes_on(self, disk: &Disk) -> anyhow::Result<Option<u64>> {
        let IndexPlace::Disk(given) = self else { return Ok(None) };
        let (name, capacity) = (disk.device.display(), disk.size_bytes());
        if BlockDevice::at(&disk.device).is_none() {
            ensure!(given.is_none(), "--index-size needs a block device, and {name} is none");
            return Ok(None);
        }
        if let Err(error) = check_whole_disk_support() {
            return given.map_or(Ok(None), |_| Err(error.context("--index-size cannot be used")));
        }
        self.bytes_within(&name.to_string(), capacity)
    }

    /// The same for a block device of this capacity, which need not exist yet.
    pub fn bytes_within(self, name: &str, capacity: u64) -> anyhow::Result<Option<u64>> {
        let IndexPlace::Disk(given) = self else { return Ok(None) };
        let bytes = given.unwrap_or_else(|| default_index_bytes(capacity));
        ensure!(
            Label::divide(capacity, bytes).is_some(),
            "an index of {} does not suit {name}: give an --index-size from {} to half of its {}",
            human_bytes(bytes),
            human_bytes(INDEX_BYTES_MIN),
            human_bytes(capacity)
        );
        Ok(Some(bytes))
    }
}

/// Fails if this machine cannot format and mount a whole disk.
pub fn check_whole_disk_support() -> anyhow::Result<()> {
    const CAP_SYS_ADMIN: u64 = 1 << 21;
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let capabilities = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ensure!(
        capabilities.unwrap_or(0) & CAP_SYS_ADMIN != 0,
        "mounting the index of a disk needs root with CAP_SYS_ADMIN"
    );
    File::open(LOOP_CONTROL).with_context(|| format!("cannot open {LOOP_CONTROL}"))?;
    let mkfs = system_program("mkfs.ext4").arg("-V").output();
    mkfs.map(drop).context("cannot run mkfs.ext4 of the package e2fsprogs")
}

pub fn check_name(name: &str) -> anyhow::Result<()> {
    let is_valid = format!("mon.{name}").parse::<nacre_types::EntityName>().is_ok()
        && format!("mon.{name}").parse::<DaemonName>().is_ok();
    // Every CRUSH map has the root `default`, and calls its devices `osd.N`.
    let is_reserved = matches!(name, "localhost" | "default") || name.starts_with("osd.");
    ensure!(
        is_valid && !is_reserved,
        "'{name}' is not usable as a unique host name: give another --name, of letters, digits, \
         '-', '_' and '.'. It must be short, and not 'localhost', 'default' or 'osd.*'"
    );
    Ok(())
}

/// The address that was given, else the one by which this machine reaches `towards`.
pub fn choose_address(
    given: Option<IpAddr>,
    towards: Option<SocketAddr>,
) -> anyhow::Result<IpAddr> {
    let address = match (given, towards) {
        (Some(address), _) => address,
        (None, Some(towards)) => own_address(towards)?,
        (None, None) => own_address(SOMEWHERE).or_else(|_| own_address(SOMEWHERE_V6))?,
    };
    ensure!(
        !address.is_unspecified(),
        "{address} is a wildcard: give an --address of this machine"
    );
    UdpSocket::bind((address, 0))
        .with_context(|| format!("{address} is not an address of this machine"))?;
    Ok(address)
}

/// Creates the folder if necessary, and keeps other commands out of it while the file is open.
pub fn lock_folder(dir: &Path) -> anyhow::Result<(Folder, File)> {
    // Keys lie below it.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let dir = dir.canonicalize()?;
    let lock = File::create(dir.join("lock"))
        .with_context(|| format!("cannot write in {}", dir.display()))?;
    lock.try_lock().with_context(|| format!("another nacre command is using {}", dir.display()))?;
    // An interrupted format leaves its disk mounted there.
    unmount_osd(&dir.join("new"))?;
    Ok((Folder(dir), lock))
}

/// A path in the folder for a directory to be made; what was left there is removed.
pub fn fresh(folder: &Folder, name: &str) -> anyhow::Result<PathBuf> {
    let path = folder.0.join(name);
    if path.exists() {
        std::fs::remove_dir_all(&path)
            .with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(path)
}

/// Removes the key that opens the monitors' sealed state from an OSD that leaves this machine. The
/// disk may have failed, so an error is only reported.
pub fn remove_recovery_key(dir: &Path) {
    if nacre_keys::unlock::credential_file(dir).exists() {
        return;
    }
    let remove = || {
        admission::mount(dir, false)?;
        match erase_key(dir) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            removed => removed.and_then(|()| File::open(dir)?.sync_all())?,
        }
        anyhow::Ok(())
    };
    if remove().is_err() {
        eprintln!(
            "warning: {} is out of reach, and may hold the cluster's recovery key: erase or destroy \
             the disk before it leaves your control",
            dir.display()
        );
    }
}

/// Renames a daemon's directory, so that the daemon is no longer started. Returns the new path.
pub fn move_aside(folder: &Folder, daemon: &DaemonName, prefix: &str) -> anyhow::Result<PathBuf> {
    let seconds = std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
    let (dir, aside) = (folder.dir(daemon), folder.0.join(format!("{prefix}-{daemon}-{seconds}")));
    std::fs::rename(&dir, &aside).with_context(|| format!("cannot rename {}", dir.display()))?;
    File::open(&folder.0)?.sync_all()?;
    Ok(aside)
}

/// The daemons in the folder, each with the ID of its cluster. Fails if one's files are not valid.
pub fn members(folder: &Folder) -> anyhow::Result<Vec<(DaemonName, String)>> {
    let member = |daemon: DaemonName| {
        let dir = folder.dir(&daemon);
        if matches!(daemon, DaemonName::Osd(_)) {
            unmount_if_failed(&dir)?;
            let identity = osd_identity(&dir)?;
            // The other files of a whole disk are out of reach while it is not mounted.
            if identity.is_whole_disk() && !kv_dir(&dir).exists() {
                return Ok((daemon, identity.fsid));
            }
        }
        Settings::load(&dir)?;
        Ok((daemon, Credentials::load(&dir.join("keyring.nacre"))?.fsid))
    };
    daemons(folder)?.into_iter().map(member).collect()
}

pub struct Machine {
    pub name: String,
    pub address: IpAddr,
    pub folder: Folder,
    pub index: IndexPlace,
    pub osds_per_disk: u8,
    pub encrypt: Option<bool>,
    pub place: super::place::Place,
    disks: Vec<Disk>,
    _lock: File,
}

impl Machine {
    /// As the arguments say; `towards`: somebody it must be reached by.
    pub fn of(args: &MachineArgs, towards: Option<SocketAddr>) -> anyhow::Result<Machine> {
        let name = args.name.clone().unwrap_or_else(host_name);
        check_name(&name)?;
        let address = choose_address(args.address, towards)?;
        args.place.check_address(address)?;
        let (folder, lock) = lock_folder(&args.dir)?;
        let (disks, index) = (sharing::expand(&args.disks, args.osds_per_disk)?, args.index());
        let osds_per_disk = args.osds_per_disk.unwrap_or(1);
        let machine = Machine {
            name,
            address,
            folder,
            index,
            osds_per_disk,
            place: args.place.clone(),
            encrypt: args.encrypt,
            disks,
            _lock: lock,
        };
        // Refused before anything is made: a machine without its disk is of no use.
        for (at, disk) in machine.disks.iter().enumerate() {
            let is_same =
                |other: &Disk| other.device.canonicalize().ok() == disk.device.canonicalize().ok();
            let is_encrypted = Encrypted::at(&disk.device).is_some();
            if !is_encrypted {
                // An interrupted format leaves its mapping.
                Encrypted::lock_at(&disk.device)?;
            }
            // Whether an OSD on the disk is kept depends on what the cluster says.
            match (disk.user_in(&machine.folder)?, Label::of_ready(&disk.device)) {
                _ if is_encrypted => {}
                (Some(_), _) => {}
                (None, Some(_)) => disk.check_unused()?,
                (None, None) if disk.holds.is_none() && disk.store().is_some() => {
                    disk.check_unused()?
                }
                (None, None) => {
                    disk.check()?;
                    sharing::check_disk(disk, osds_per_disk, index)?;
                }
            }
            ensure!(
                !machine.disks[..at].iter().any(is_same),
                "{} is named twice",
                disk.device.display()
            );
            index.bytes_on(disk)?;
        }
        if args.encrypt == Some(true) {
            ensure!(
                !machine.disks.is_empty() || std::io::stdin().is_terminal(),
                "--encrypt needs a --disk"
            );
            encryption::check(&machine.disks, index)?;
        }
        Ok(machine)
    }

    /// Refuses disks that hold an OSD, which cannot belong to a new cluster.
    pub fn check_disks_are_free(&self) -> anyhow::Result<()> {
        self.disks.iter().try_for_each(Disk::check)
    }

    /// The labels of the named disks that hold an OSD.
    pub fn labels(&self) -> Vec<Label> {
        self.disks
            .iter()
            .filter_map(|disk| Label::of_ready(&nacre_keys::disk::plaintext_of(&disk.device)))
            .collect()
    }

    /// Puts the directory of a daemon that the cluster has removed out of the way. Its data stays.
    pub fn set_aside(&self, daemon: &DaemonName) -> anyhow::Result<()> {
        let dir = self.folder.dir(daemon);
        if matches!(daemon, DaemonName::Osd(_)) {
            remove_recovery_key(&dir);
        }
        if osd_identity(&dir).is_ok_and(|identity| identity.is_whole_disk()) {
            eprintln!(
                "{daemon} was removed from the cluster: this machine no longer starts its old disk"
            );
            return encryption::release(&dir);
        }
        let aside = move_aside(&self.folder, daemon, "removed")?;
        eprintln!(
            "{daemon} was removed from the cluster: its directory is {} now",
            aside.display()
        );
        Ok(())
    }

    /// A directory is complete: it gets its daemon's name.
    pub fn keep(&self, new: &Path, daemon: &DaemonName) -> anyhow::Result<()> {
        let dir = self.folder.dir(daemon);
        std::fs::rename(new, &dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(File::open(&self.folder.0)?.sync_all()?)
    }

    /// The disks that were named; else those that are free, if the person at the terminal says so.
    pub fn disks(&self) -> anyhow::Result<Vec<Disk>> {
        if !self.disks.is_empty() || !std::io::stdin().is_terminal() {
            return Ok(self.disks.clone());
        }
        let free = |disk: &BlockDevice| {
            let empty = Contents::of(&disk.path()).is_ok_and(|contents| contents.is_empty());
            disk.is_disk() && disk.size_bytes() > 0 && disk.user().is_none() && empty
        };
        let mut disks = Vec::new();
        for disk in BlockDevice::all().into_iter().filter(free) {
            let (path, size) = (disk.path(), human_bytes(disk.size_bytes()));
            let model = disk.model().unwrap_or_default();
            if output::confirm(&format!("Keep data on {} ({size} {model})?", path.display()), false)
                .is_ok()
            {
                disks.push(Disk { device: path, holds: None });
            }
        }
        Ok(disks)
    }
}

fn own_address(towards: SocketAddr) -> anyhow::Result<IpAddr> {
    let any: IpAddr = if towards.is_ipv6() { "::".parse()? } else { Ipv4Addr::UNSPECIFIED.into() };
    let way = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(towards)?;
        socket.local_addr()
    };
    let address = way().map(|address| address.ip());
    address.context("cannot determine this machine's IP address: give --address")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_are_named_with_what_may_go() {
        let disk = |text: &str| text.parse::<Disk>().unwrap();
        assert_eq!(disk("/dev/sdb"), Disk { device: "/dev/sdb".into(), holds: None });
        assert_eq!(
            disk("/dev/sdb=ext4:old"),
            Disk { device: "/dev/sdb".into(), holds: Some("ext4:old".into()) }
        );
        assert!("".parse::<Disk>().is_err());
    }

    #[test]
    fn the_way_to_a_neighbour_shows_our_address() {
        assert_eq!(
            own_address("127.0.0.9:1".parse().unwrap()).unwrap(),
            IpAddr::from([127, 0, 0, 1])
        );
    }
}
