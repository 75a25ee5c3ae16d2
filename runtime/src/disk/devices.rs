//! The block devices of this machine, as the kernel lists them, and who uses them.

use super::lock::{Refused, open_exclusive};
use nacre_os::mountinfo;
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

const SECTOR_BYTES: u64 = 512;
const ALL: &str = "/sys/class/block";

/// A disk, a partition, or something made of them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BlockDevice {
    /// As in /sys: `sda1`.
    name: String,
}

impl BlockDevice {
    /// All there are, partitions too.
    pub fn all() -> Vec<BlockDevice> {
        names(Path::new(ALL)).into_iter().map(|name| BlockDevice { name }).collect()
    }

    /// The one that a path leads to.
    pub fn at(path: &Path) -> Option<BlockDevice> {
        let real = path.canonicalize().ok()?;
        let kind = std::fs::metadata(&real).ok()?.file_type();
        let name = real.strip_prefix("/dev").ok()?.to_str()?.replace('/', "!");
        let device = BlockDevice { name };
        (kind.is_block_device() && device.folder().exists()).then_some(device)
    }

    pub(super) fn named(name: String) -> BlockDevice {
        BlockDevice { name }
    }

    /// The one that has this device number.
    pub(super) fn with_number(number: u64) -> Option<BlockDevice> {
        let (major, minor) = (rustix::fs::major(number), rustix::fs::minor(number));
        let folder = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
        Some(BlockDevice { name: folder.file_name()?.to_str()?.into() })
    }

    /// Whether the kernel refuses writes to it.
    pub fn is_read_only(&self) -> bool {
        self.attribute("ro").is_some_and(|value| value == "1")
    }

    /// Its node under `/dev`.
    pub fn path(&self) -> PathBuf {
        Path::new("/dev").join(self.name.replace('!', "/"))
    }

    fn folder(&self) -> PathBuf {
        Path::new(ALL).join(&self.name)
    }

    /// The contents of one of its files in `/sys`, unless that is missing or empty.
    pub fn attribute(&self, name: &str) -> Option<String> {
        let text = std::fs::read_to_string(self.folder().join(name)).ok()?;
        Some(text.trim().to_string()).filter(|text| !text.is_empty())
    }

    /// Its size as the kernel tells it; zero if that cannot be read.
    pub fn size_bytes(&self) -> u64 {
        self.attribute("size").and_then(|sectors| sectors.parse().ok()).unwrap_or(0) * SECTOR_BYTES
    }

    /// The model that the hardware names; `None` for partitions and devices that name none.
    pub fn model(&self) -> Option<String> {
        self.attribute("device/model")
    }

    /// Whether it keeps its data on something that turns.
    pub fn is_rotational(&self) -> bool {
        self.attribute("queue/rotational").is_some_and(|value| value == "1")
    }

    /// Hardware, or what a hypervisor shows as such: neither a partition nor made of other devices
    /// or files.
    pub fn is_disk(&self) -> bool {
        self.folder().join("device").exists() && !self.is_partition()
    }

    fn is_partition(&self) -> bool {
        self.folder().join("partition").exists()
    }

    /// The partitions that the kernel knows of on it.
    pub fn partitions(&self) -> Vec<BlockDevice> {
        let parts = names(&self.folder()).into_iter().map(|name| BlockDevice { name });
        parts.filter(BlockDevice::is_partition).collect()
    }

    /// Whether it may be a mapped image, a file in a Nacre file system, or made of one. Clients
    /// choose what such a device contains.
    pub fn may_be_image(&self) -> bool {
        let backing = self.attribute("loop/backing_file").map(PathBuf::from);
        ["nbd", "ublkb"].iter().any(|driver| self.name.starts_with(driver))
            || backing.is_some_and(|file| is_on_nacre(&file))
            || self.below().iter().any(BlockDevice::may_be_image)
    }

    /// The device of the file system that has this path.
    pub fn under(path: &Path) -> Option<BlockDevice> {
        BlockDevice::with_number(rustix::fs::stat(path).ok()?.st_dev)
    }

    /// The names of the disks of which each takes this device with it when it fails.
    pub fn physical_disks(&self) -> BTreeSet<String> {
        let is_redundant = |level: String| level.starts_with("raid") && level != "raid0";
        let is_leg = |part: &BlockDevice| {
            part.attribute("dm/name")
                .is_some_and(|it| it.contains("_rmeta_") || it.contains("_mimage_"))
        };
        match self.below() {
            below if below.iter().any(is_leg) => BTreeSet::new(),
            _ if self.attribute("md/level").is_some_and(is_redundant) => BTreeSet::new(),
            below if below.is_empty() => [self.name.clone()].into(),
            below => below.iter().flat_map(BlockDevice::physical_disks).collect(),
        }
    }

    /// The devices that it is made of.
    pub fn below(&self) -> Vec<BlockDevice> {
        let whole = || {
            let folder = self.folder().canonicalize().ok().filter(|_| self.is_partition())?;
            Some(folder.parent()?.file_name()?.to_str()?.to_string())
        };
        let below = names(&self.folder().join("slaves")).into_iter().chain(whole());
        below.map(BlockDevice::named).collect()
    }

    /// Whether its storage is still there. A mapped device outlives the disks below it.
    #[doc(hidden)]
    pub fn is_attached(&self) -> bool {
        let Some(uuid) = self.attribute("dm/uuid") else { return self.folder().exists() };
        let below: Vec<BlockDevice> = self.below();
        match uuid.starts_with("mpath-") {
            true => below.iter().any(BlockDevice::is_attached),
            false => !below.is_empty() && below.iter().all(BlockDevice::is_attached),
        }
    }

    /// Devices made of this one: volumes, arrays, encrypted disks.
    pub fn holders(&self) -> Vec<String> {
        let named = |name: String| match (BlockDevice { name: name.clone() }).attribute("dm/name") {
            Some(volume) => format!("{name} ({volume})"),
            None => name,
        };
        names(&self.folder().join("holders")).into_iter().map(named).collect()
    }

    /// Who uses it or one of its partitions, if anybody does.
    pub fn user(&self) -> Option<String> {
        let open = || OpenOptions::new().read(true).custom_flags(libc::O_EXCL).open(self.path());
        self.system_use().or_else(|| match open_exclusive(&self.path(), open) {
            Err(Refused::Held { by }) => Some(by),
            _ => None,
        })
    }

    /// What the system itself uses it for: mounts, swap space, other devices. Says which partition
    /// it is about.
    pub(super) fn system_use(&self) -> Option<String> {
        let parts = self.partitions();
        std::iter::once(self).chain(&parts).find_map(|part| {
            let used = part.mounted_or_held()?;
            Some(if part == self { used } else { format!("{used} (on {})", part.path().display()) })
        })
    }

    fn mounted_or_held(&self) -> Option<String> {
        let own = self.path();
        let is_own = |source: &Path| {
            source.is_absolute() && source.canonicalize().is_ok_and(|source| source == own)
        };
        let mounts = mountinfo::read().unwrap_or_default();
        if let Some(mount) = mounts.iter().find(|mount| is_own(&mount.source)) {
            return Some(format!("a file system mounted at {}", mount.target.display()));
        }
        let swaps = std::fs::read_to_string("/proc/swaps").unwrap_or_default();
        let mut sources = swaps.lines().filter_map(|line| line.split_whitespace().next());
        if sources.any(|source| is_own(Path::new(source))) {
            return Some("the system, as swap space".into());
        }
        let holders = self.holders();
        (!holders.is_empty()).then(|| holders.join(", "))
    }
}

/// Judges by the table of mounts, because a look at the file could wait for the cluster.
fn is_on_nacre(file: &Path) -> bool {
    // The table lacks the mounts of other namespaces. A mapped image is at devices/VOLUME_ID/disk.
    let text = file.to_string_lossy();
    if let ["disk", id, "devices", ..] = text.rsplit('/').collect::<Vec<_>>()[..]
        && id.contains("%3A")
    {
        return true;
    }
    mountinfo::read().unwrap_or_default().iter().any(|mount| {
        file.starts_with(&mount.target)
            && matches!(&*mount.file_system, "fuse.nacre" | "fuseblk.nacre")
    })
}

/// The loop device that a file lies under, if any does.
pub(super) fn loop_device_of(file: &Path) -> Option<BlockDevice> {
    let real = file.canonicalize().ok()?;
    BlockDevice::all().into_iter().find(|device| {
        let backing = device.attribute("loop/backing_file");
        backing.is_some_and(|backing| Path::new(&backing) == real)
    })
}

/// Has the kernel forget the partitions of a table that is gone. It does so only for whoever has
/// the device to himself.
#[allow(unsafe_code)]
pub(super) fn read_partitions_again(device: &File) {
    use rustix::ioctl::{NoArg, ioctl, opcode};
    /// BLKRRPART of <linux/fs.h>.
    const OPCODE: rustix::ioctl::Opcode = opcode::none(0x12, 95);
    // SAFETY: BLKRRPART takes no argument and touches no memory of ours.
    let done = unsafe { ioctl(device, NoArg::<OPCODE>::new()) };
    // Refused by devices that have no partitions.
    let _ = done;
}

fn names(folder: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_is_mapped_in_another_mount_namespace_is_recognized() {
        assert!(is_on_nacre(Path::new("/elsewhere/devices/1%3A454f1d86%3A1%3A588afff1/disk")));
        assert!(!is_on_nacre(Path::new("/elsewhere/devices/first/disk")));
    }
}
