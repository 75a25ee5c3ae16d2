//! A disk with several OSDs: a GPT with equal partitions, each formatted as a whole disk.
//!
//! The partitions have Nacre's type and the name `nacre-ID`. That ID is also in the UUID of each
//! OSD, which tells the cluster that they fail together. The table is written before any OSD, so
//! an interrupted `join` leaves blank partitions that the next one formats.

use anyhow::{Context as _, ensure};
use nacre_runtime::disk::{BlockDevice, FileDisk, Label};
use nacre_runtime::host::system_program;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

const PARTITION_TYPE: &str = "6e616372-6500-4f53-9d44-3c1b7a52e8f6";
const NAME_PREFIX: &str = "nacre-";
const ID_DIGITS: usize = 20;
const MIB: u64 = 1 << 20;
/// Zeroed at each end of a new partition, where old data could look like a signature.
const ZEROED_BYTES: u64 = 8 * MIB;
/// How long udev or a search for disks may keep partitions busy.
const KERNEL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(100);

pub struct SharedDisk {
    pub device: BlockDevice,
    pub id: String,
    /// Start and length of each partition, in units of 512 bytes.
    extents: Vec<(u64, u64)>,
}

/// The size of each of `count` partitions. The first and last MiB hold the table.
pub fn partition_bytes(disk_bytes: u64, count: u8) -> u64 {
    (disk_bytes / MIB).saturating_sub(2) / u64::from(count) * MIB
}

fn random_hex() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

impl SharedDisk {
    /// The shared disk that `path` is, or is an OSD's partition of. Changes nothing.
    pub fn of(path: &Path) -> anyhow::Result<Option<SharedDisk>> {
        let Some(named) = BlockDevice::at(path) else { return Ok(None) };
        if named.attribute("partition").is_none() {
            return SharedDisk::read(named);
        }
        let parent = BlockDevice::all().into_iter().find(|disk| disk.partitions().contains(&named));
        let shared = parent.map(SharedDisk::read).transpose()?.flatten();
        Ok(shared.filter(|shared| shared.partitions().contains(&named.path())))
    }

    fn read(device: BlockDevice) -> anyhow::Result<Option<SharedDisk>> {
        if !has_gpt(&device.path()) {
            return Ok(None);
        }
        let listed = system_program("partx")
            .args(["--raw", "--noheadings", "--output", "START,SECTORS,TYPE,NAME", "-"])
            .arg(device.path())
            .output()
            .context("cannot run partx of the package util-linux")?;
        // It lists nothing for a damaged table, which then counts as foreign data.
        let text = String::from_utf8_lossy(&listed.stdout);
        let (ids, extents): (Vec<_>, Vec<_>) = text.lines().filter_map(parse_partition).unzip();
        Ok(ids.first().map(|id| SharedDisk { device, id: id.to_string(), extents }))
    }

    /// Partitions a disk. `wipe` must name all that it holds.
    pub fn create(path: &Path, wipe: Option<&str>, count: u8) -> anyhow::Result<SharedDisk> {
        let device = BlockDevice::at(path).context("it is not a block device")?;
        let mut exclusive = FileDisk::open(path)?;
        exclusive.clear(wipe)?;
        forget_partitions(&device)?;
        let bytes = partition_bytes(device.size_bytes(), count);
        let file = File::options().write(true).open(path)?;
        let (zeroes, id) = (vec![0; ZEROED_BYTES as usize], random_hex());
        let sector_bytes = u64::from(exclusive.geometry().sector_bytes);
        let mut script = String::from("label: gpt\n");
        for start in (0..u64::from(count)).map(|index| MIB + index * bytes) {
            file.write_all_at(&zeroes, start)?;
            file.write_all_at(&zeroes, start + bytes - ZEROED_BYTES)?;
            script += &format!(
                "start={}, size={}, type={PARTITION_TYPE}, name={NAME_PREFIX}{}\n",
                start / sector_bytes,
                bytes / sector_bytes,
                &id[..ID_DIGITS]
            );
        }
        file.sync_all()?;
        write_table(&device, &script)?;
        file.sync_all()?;
        drop((file, exclusive));
        // Where udev runs, it now removes the partitions and adds them again.
        let _ = system_program("udevadm").args(["settle", "--timeout=30"]).output();
        SharedDisk::read(device)?.context("its new partition table cannot be read")
    }

    pub fn count(&self) -> usize {
        self.extents.len()
    }

    /// Whether `path` is the disk itself, and not one partition.
    pub fn is_at(&self, path: &Path) -> bool {
        BlockDevice::at(path).as_ref() == Some(&self.device)
    }

    /// The partitions that the kernel shows exactly as the table has them.
    pub fn partitions(&self) -> Vec<PathBuf> {
        let known = self.device.partitions();
        let extent = |part: &BlockDevice| {
            Some((part.attribute("start")?.parse().ok()?, part.attribute("size")?.parse().ok()?))
        };
        let find = |own: &(u64, u64)| known.iter().find(|part| extent(part) == Some(*own));
        let paths = self.extents.iter().filter_map(find).map(BlockDevice::path);
        paths.filter(|path| path.exists()).collect()
    }

    /// Returns all partitions, after telling the kernel of those that it lacks.
    pub fn attach(&self) -> anyhow::Result<Vec<PathBuf>> {
        tell_kernel(&self.device, "--add", || {
            Some(self.partitions()).filter(|found| found.len() == self.count())
        })
    }

    /// The partitions that hold an OSD.
    pub fn labels(&self) -> Vec<(PathBuf, Label)> {
        let labelled = |path: PathBuf| Label::of_ready(&path).map(|label| (path, label));
        self.partitions()
            .iter()
            .map(|path| nacre_keys::disk::plaintext_of(path))
            .filter_map(labelled)
            .collect()
    }

    /// Whether the OSD with this UUID belongs on this disk.
    pub fn owns(&self, uuid: &str) -> bool {
        nacre_maps::shared_disk(uuid) == Some(&self.id)
    }

    /// The UUID for a new OSD on this disk.
    pub fn new_uuid(&self) -> String {
        nacre_maps::shared_uuid(&self.id, &random_hex())
    }
}

/// Refuses an ordinary OSD on a partition beside an OSD that shares its disk: the cluster would
/// count two disks. The kernel may still show the partitions of a damaged table.
pub fn check_no_siblings(path: &Path) -> anyhow::Result<()> {
    let Some(named) = BlockDevice::at(path) else { return Ok(()) };
    let mut disks = BlockDevice::all().into_iter().map(|disk| disk.partitions());
    let partitions = disks.find(|parts| parts.contains(&named)).unwrap_or_default();
    let others = partitions.iter().filter(|part| **part != named);
    for label in
        others.filter_map(|part| Label::of_ready(&nacre_keys::disk::plaintext_of(&part.path())))
    {
        ensure!(
            nacre_maps::shared_disk(&label.uuid).is_none(),
            "{} shares a disk with osd.{}, but the partition table is damaged or was edited. \
             Restore the table, or replace the disk",
            path.display(),
            label.osd
        );
    }
    Ok(())
}

/// Removes the partitions of an erased table from the kernel.
pub fn forget_partitions(device: &BlockDevice) -> anyhow::Result<()> {
    tell_kernel(device, "--delete", || device.partitions().is_empty().then_some(()))
}

fn tell_kernel<T>(
    device: &BlockDevice,
    action: &str,
    result: impl Fn() -> Option<T>,
) -> anyhow::Result<T> {
    let (deadline, mut errors) = (Instant::now() + KERNEL_TIMEOUT, Vec::new());
    loop {
        if let Some(result) = result() {
            return Ok(result);
        }
        ensure!(
            Instant::now() < deadline,
            "the kernel's partitions of {} differ from its partition table: reboot, and repeat the \
             command. {}",
            device.path().display(),
            String::from_utf8_lossy(&errors).trim()
        );
        let output = system_program("partx").args([action, "-"]).arg(device.path()).output();
        errors = output.context("cannot run partx of the package util-linux")?.stderr;
        std::thread::sleep(POLL_PERIOD);
    }
}

/// The header is in the second sector, of 512 or 4096 bytes.
fn has_gpt(path: &Path) -> bool {
    let mut start = [0; 8192];
    File::open(path).and_then(|file| file.read_exact_at(&mut start, 0)).is_ok()
        && [512, 4096].into_iter().any(|at| start[at..].starts_with(b"EFI PART"))
}

/// The disk's ID and the extent, from a line of `partx`.
fn parse_partition(line: &str) -> Option<(&str, (u64, u64))> {
    let [start, length, PARTITION_TYPE, name] = line.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let id = name.strip_prefix(NAME_PREFIX)?;
    let is_valid = id.len() == ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then_some((id, (start.parse().ok()?, length.parse().ok()?)))
}

fn write_table(device: &BlockDevice, script: &str) -> anyhow::Result<()> {
    let mut sfdisk = system_program("sfdisk")
        .args(["--quiet", "--no-reread", "--no-tell-kernel"])
        .arg(device.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run sfdisk of the package fdisk")?;
    let written = sfdisk.stdin.take().context("sfdisk has no input")?.write_all(script.as_bytes());
    let output = sfdisk.wait_with_output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(written?)
}
