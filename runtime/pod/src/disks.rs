//! Which block devices of a node count as disks, what each holds, and erasing an OSD's disk.

use anyhow::{Context as _, ensure};
use nacre_admin::text::human_bytes;
use nacre_host::device::erase_index;
use nacre_host::machine::BYTES_MIN;
use nacre_operator::report::DiskState;
use nacre_runtime::disk::{BlockDevice, Contents, EncryptedLabel, FileDisk, Label};
use rustix::fs::{FallocateFlags, fallocate};
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const BY_ID: &str = "/dev/disk/by-id";
const BY_PATH: &str = "/dev/disk/by-path";

/// The disks, each with its links, the most stable one first. Opens no device.
///
/// Mapped images are left out: a new volume is blank too. A loop device counts only with a link in
/// `/dev/disk/by-id`, which udev does not create. Partitions, logical volumes and multipath devices
/// are included, and each of `named` is a link of the device that it leads to.
pub fn all(named: &[String]) -> BTreeMap<BlockDevice, Vec<String>> {
    let mut disks: BTreeMap<_, Vec<String>> =
        BlockDevice::all().into_iter().map(|device| (device, Vec::new())).collect();
    for entry in [BY_ID, BY_PATH].into_iter().flat_map(std::fs::read_dir).flatten().flatten() {
        let path = entry.path();
        if let Some(links) = BlockDevice::at(&path).and_then(|device| disks.get_mut(&device)) {
            // LVM's link names the contents, not the device.
            links.extend(path.to_str().filter(|link| !link.contains("/lvm-pv-")).map(String::from));
        }
    }
    for name in named {
        if let Some(links) = at(name).and_then(|device| disks.get_mut(&device))
            && name.starts_with('/')
            && !links.contains(name)
        {
            links.push(name.clone());
        }
    }
    disks.retain(|device, links| {
        let is_worldwide = |link: &str| link.contains("/wwn-") || link.contains("/nvme-eui.");
        links.sort_by_key(|link| {
            (!is_worldwide(link), !link.starts_with("/dev/disk/"), link.clone())
        });
        let is_linked_loop = links.iter().any(|link| link.starts_with(BY_ID))
            && device.attribute("loop/offset").is_some();
        (device.is_disk() || is_linked_loop || is_part(device))
            && device.path().exists()
            && device.size_bytes() > 0
            && !device.may_be_image()
            && !device.path().to_string_lossy().starts_with("/dev/rbd")
    });
    disks
}

/// The device of a kernel name or a path.
pub fn at(name: &str) -> Option<BlockDevice> {
    BlockDevice::at(&Path::new("/dev").join(name))
}

/// Whether it is made of disks. Such a device is used only if the spec names it.
pub fn is_part(device: &BlockDevice) -> bool {
    let kinds = ["LVM-", "mpath-", "part"];
    device.attribute("partition").is_some()
        || device
            .attribute("dm/uuid")
            .is_some_and(|id| kinds.iter().any(|kind| id.starts_with(kind)))
}

/// Reads only the labels, so that no other user of the device notices.
pub fn has_osd(device: &BlockDevice) -> bool {
    EncryptedLabel::of(&device.path()).is_some()
        || Label::of(&device.path()).is_ok_and(|it| it.is_some())
}

/// The path of the device whose major and minor number are in `file`.
pub fn of_claim(file: &Path) -> anyhow::Result<PathBuf> {
    let number =
        std::fs::read_to_string(file).context("the pod has not found its claim's device")?;
    let mut all = BlockDevice::all().into_iter();
    let device = all.find(|device| device.attribute("dev").as_deref() == Some(number.trim()));
    let device =
        device.with_context(|| format!("this node has no block device {}", number.trim()))?;
    ensure!(
        !device.may_be_image(),
        "the claim is a volume of Nacre itself: use another StorageClass"
    );
    Ok(device.path())
}

/// Reads what a disk holds. It blocks if the disk does not respond. `is_own_volume` says that it is
/// the claim of this pod.
pub fn probe(device: &BlockDevice, is_own_volume: bool) -> DiskState {
    try_probe(device, is_own_volume)
        .unwrap_or_else(|error| DiskState::Unusable(nacre_console::sentence(&error)))
}

fn try_probe(device: &BlockDevice, is_own_volume: bool) -> anyhow::Result<DiskState> {
    let (path, holders) = (device.path(), device.holders());
    if holders.iter().all(|holder| holder.contains("(nacre-osd."))
        && let Some(EncryptedLabel { fsid, osd, disk, ready, .. }) = EncryptedLabel::of(&path)
        && (ready || Contents::of(&path)?.is_empty())
    {
        return Ok(DiskState::Osd { fsid, id: osd, uuid: disk, ready });
    }
    if !holders.is_empty() {
        return Ok(DiskState::InUse(format!("it is part of {}", holders.join(", "))));
    }
    ensure!(device.size_bytes() >= BYTES_MIN, "an OSD needs at least {}", human_bytes(BYTES_MIN));
    // The label of an interrupted format can survive a later use of the disk.
    if let Some(Label { fsid, osd, uuid, ready, .. }) = Label::of(&path)?
        && (ready || Contents::of(&path)?.is_empty())
    {
        return Ok(DiskState::Osd { fsid, id: osd, uuid, ready });
    }
    // The node's mounts and processes are not visible in a pod, but their claim on the disk is.
    let claim = File::options().read(true).custom_flags(libc::O_EXCL).open(&path).map(drop);
    if claim.is_err_and(|error| error.raw_os_error() == Some(libc::EBUSY)) {
        return Ok(DiskState::InUse("it is mounted, or in use by another program".into()));
    }
    if !is_own_volume && is_raw_volume(device) {
        return Ok(DiskState::InUse("it is a raw block volume of a pod".into()));
    }
    ensure!(!device.is_read_only(), "it is read-only");
    ensure!(device.attribute("removable").as_deref() != Some("1"), "it is a removable medium");
    let contents = Contents::of(&path)?;
    if contents.is_empty() {
        return Ok(DiskState::Blank);
    }
    Ok(DiskState::HasData(format!(
        "it holds {contents}. To erase and use it, run `nacre device wipe {} {}` in this node's \
         agent pod",
        path.display(),
        contents.name()
    )))
}

/// The kubelet holds each raw block volume by a loop device, and not exclusively.
fn is_raw_volume(device: &BlockDevice) -> bool {
    BlockDevice::all().iter().any(|other| {
        other.attribute("loop/backing_file").is_some_and(|path| path.contains("/volumeDevices/"))
            && other.loop_backing().as_ref() == Some(device)
    })
}

/// Makes a disk of the cluster `fsid` blank. Fails while its OSD runs. The label goes last, so that
/// an interrupted attempt is repeated.
pub fn destroy(path: &Path, fsid: &str) -> anyhow::Result<()> {
    if let Some(label) = EncryptedLabel::of(path).filter(|label| label.fsid == fsid) {
        nacre_keys::disk::Encrypted::lock_at(path)?;
        return Ok(
            FileDisk::open(path)?.clear(Some(&format!("crypto_LUKS:nacre-osd.{}", label.osd)))?
        );
    }
    let mut disk = FileDisk::open(path)?;
    let Some(label) = Label::of(path)?.filter(|label| label.fsid == fsid) else { return Ok(()) };
    let expected = format!("nacre:osd.{}", label.osd);
    Contents::of(path)?.check(Some(&expected))?;
    tracing::info!("erasing osd.{} on {}", label.osd, path.display());
    disk.follow_reservation()?;
    // The index contains keys. A device accepts this request only if it then returns zeroes.
    let zero = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let file = File::options().write(true).open(path)?;
    fallocate(file, zero, label.index_offset, label.index_bytes)
        .or_else(|_| erase_index(path, &label))
        .with_context(|| format!("cannot erase the index on {}", path.display()))?;
    Ok(disk.clear(Some(&expected))?)
}
