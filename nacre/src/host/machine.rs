//! This machine: its name, address, disks, and the directories of its daemons.

use super::MachineArgs;
use crate::background::{DaemonName, Folder};
use crate::daemon::{Settings, host_name};
use crate::output;
use anyhow::{Context as _, ensure};
use nacre_admin::text::human_bytes;
use nacre_runtime::disk::{BlockDevice, Contents, OpenDiskError};
use nacre_runtime::private::shell_word;
use nacre_runtime::tls::Credentials;
use rustix::fs::Mode;
use std::fs::File;
use std::io::IsTerminal as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Nobody is there: asking the way to it says which address this machine shows to others, and sends
/// nothing.
const SOMEWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);

/// Below this the journal and the reserves leave no room for data.
const BYTES_MIN: u64 = 1 << 30;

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
    /// Refuses a disk that holds anything which was not named.
    fn check(&self) -> anyhow::Result<()> {
        let (name, size) = (self.device.display(), self.size_bytes());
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
        let turns = BlockDevice::at(&self.device).is_some_and(|device| device.is_rotational());
        if turns { "hdd" } else { "ssd" }
    }

    pub fn size_bytes(&self) -> u64 {
        let file = || std::fs::metadata(&self.device).map_or(0, |metadata| metadata.len());
        BlockDevice::at(&self.device).map_or_else(file, |device| device.size_bytes())
    }
}

/// The disks that no OSD in the folder uses. An interrupted attempt may have formatted some.
fn without_osd(folder: &Folder, disks: &[Disk]) -> anyhow::Result<Vec<Disk>> {
    let own: Vec<PathBuf> = daemons(folder)?
        .iter()
        .filter_map(|daemon| folder.dir(daemon).join("data").canonicalize().ok())
        .collect();
    let is_own = |disk: &Disk| disk.device.canonicalize().is_ok_and(|path| own.contains(&path));
    Ok(disks.iter().filter(|disk| !is_own(disk)).cloned().collect())
}

pub struct Machine {
    pub name: String,
    pub address: IpAddr,
    pub folder: Folder,
    disks: Vec<Disk>,
    _lock: File,
}

impl Machine {
    /// As the arguments say; `towards`: somebody it must be reached by.
    pub fn of(args: &MachineArgs, towards: Option<SocketAddr>) -> anyhow::Result<Machine> {
        // Keys lie below it.
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        std::fs::create_dir_all(&args.dir)
            .with_context(|| format!("cannot create {}", args.dir.display()))?;
        let dir = args.dir.canonicalize()?;
        let lock = File::create(dir.join("lock"))
            .with_context(|| format!("cannot write in {}", dir.display()))?;
        lock.try_lock()
            .with_context(|| format!("another nacre command is using {}", dir.display()))?;
        let name = args.name.clone().unwrap_or_else(host_name);
        ensure!(
            name != "localhost" && format!("mon.{name}").parse::<nacre_types::EntityName>().is_ok(),
            "'{name}' is not usable as a unique host name: give a --name of letters, digits, \
             '-', '_' and '.'"
        );
        let address = match args.address {
            Some(address) => address,
            None => own_address(towards.unwrap_or(SOMEWHERE))?,
        };
        UdpSocket::bind((address, 0))
            .with_context(|| format!("{address} is not an address of this machine"))?;
        let folder = Folder(dir);
        let disks = args.disks.clone();
        for disk in without_osd(&folder, &disks)? {
            ensure!(
                disk.device.exists(),
                "there is no {}: `nacre device ls` lists disks",
                disk.device.display()
            );
            // Refused before anything is made: a machine without its disk is of no use.
            disk.check()?;
        }
        Ok(Machine { name, address, folder, disks, _lock: lock })
    }

    /// The daemons there are here, with their credentials.
    pub fn members(&self) -> anyhow::Result<Vec<(DaemonName, Credentials)>> {
        let daemons = daemons(&self.folder)?.into_iter();
        let member = |daemon: DaemonName| {
            let credentials = Credentials::load(&self.folder.dir(&daemon).join("keyring.nacre"))?;
            Ok((daemon, credentials))
        };
        daemons.map(member).collect()
    }

    /// A path in the folder for a directory to be made; what was left there is removed.
    pub fn fresh(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.folder.0.join(name);
        if path.exists() {
            std::fs::remove_dir_all(&path)
                .with_context(|| format!("cannot remove {}", path.display()))?;
        }
        Ok(path)
    }

    /// Puts the directory of a daemon that the cluster has removed out of the way. Its data stays.
    pub fn set_aside(&self, daemon: &DaemonName) -> anyhow::Result<()> {
        let dir = self.folder.dir(daemon);
        let seconds = std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
        let aside = self.folder.0.join(format!("removed-{daemon}-{seconds}"));
        eprintln!(
            "{daemon} was removed from the cluster: its directory is {} now",
            aside.display()
        );
        std::fs::rename(&dir, &aside).with_context(|| format!("cannot rename {}", dir.display()))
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
            return without_osd(&self.folder, &self.disks);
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

    /// The first port from `first` on that no daemon here has.
    pub fn free_port(&self, first: u16) -> anyhow::Result<u16> {
        let settings = daemons(&self.folder)?
            .into_iter()
            .map(|daemon| Settings::load(&self.folder.dir(&daemon)));
        let taken: Vec<u16> =
            settings.map(|settings| Ok(settings?.listen.port())).collect::<anyhow::Result<_>>()?;
        let is_free =
            |port: &u16| !taken.contains(port) && UdpSocket::bind((self.address, *port)).is_ok();
        (first..first + 1000).find(is_free).context("no port is free")
    }
}

/// The daemons whose directories are complete.
pub fn daemons(folder: &Folder) -> anyhow::Result<Vec<DaemonName>> {
    let entries = std::fs::read_dir(&folder.0)
        .with_context(|| format!("cannot read {}", folder.0.display()))?;
    let mut daemons = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().into_string().ok().and_then(|name| name.parse().ok());
        daemons.extend(name.filter(|_| entry.path().is_dir()));
    }
    daemons.sort();
    Ok(daemons)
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
