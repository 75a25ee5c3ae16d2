//! A region of a whole disk as a loop device, for its index file system.
//!
//! The loop device uses direct I/O and passes flushes on to the disk. The kernel detaches it when
//! its last user is gone, so a killed process leaves nothing behind.
#![allow(unsafe_code)]

use super::{BlockDevice, FileDisk, Label};
use nacre_os::mountinfo::{self, Mount};
use rustix::mount::{self, FsMountFlags, FsOpenFlags, MountAttrFlags};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Its presence shows that the kernel has loop devices.
pub const LOOP_CONTROL: &str = "/dev/loop-control";
/// Stands in the place of the file name, and tells these loop devices from all others.
const TAG: &[u8] = b"nacre-index\0";
/// What a fence leaves of a region. That is less than a block, so every request fails.
const FENCED_BYTES: u64 = 512;
/// How long to compete with other processes for a free loop device.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(20);
/// How long udev may keep a loop device open after its file system was unmounted.
const DETACH_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_PERIOD: Duration = Duration::from_millis(20);

// From <linux/loop.h>.
const LOOP_SET_STATUS64: libc::Ioctl = 0x4c04;
const LOOP_GET_STATUS64: libc::Ioctl = 0x4c05;
const LOOP_CONFIGURE: libc::Ioctl = 0x4c0a;
const LOOP_CTL_GET_FREE: libc::Ioctl = 0x4c82;
const FLAG_READ_ONLY: u32 = 1;
const FLAG_AUTOCLEAR: u32 = 4;
const FLAG_DIRECT_IO: u32 = 16;

/// `struct loop_info64`.
#[repr(C)]
struct LoopInfo {
    _device_and_inode: [u64; 2],
    backing_device: u64,
    offset: u64,
    size_limit: u64,
    _number_and_encryption: [u32; 3],
    flags: u32,
    name: [u8; 64],
    _unused: [u64; 14],
}

/// `struct loop_config`.
#[repr(C)]
struct LoopConfig {
    fd: u32,
    block_size: u32,
    info: LoopInfo,
    _reserved: [u64; 8],
}

const _: () = assert!(size_of::<LoopInfo>() == 232 && size_of::<LoopConfig>() == 304);

impl LoopInfo {
    const EMPTY: LoopInfo = LoopInfo {
        _device_and_inode: [0; 2],
        backing_device: 0,
        offset: 0,
        size_limit: 0,
        _number_and_encryption: [0; 3],
        flags: 0,
        name: [0; 64],
        _unused: [0; 14],
    };
}

/// An attached region. It stays attached while this value exists, or while it is mounted.
pub(crate) struct Region {
    device: BlockDevice,
    file: File,
    /// Device number of the disk.
    backing_device: u64,
}

impl Region {
    /// Attaches the index region of a disk. If it is attached already, perhaps in another mount
    /// namespace, that loop device is returned: two of them would corrupt the file system. The
    /// exclusive `disk` keeps other processes from doing the same meanwhile.
    pub(crate) fn attach(disk: &FileDisk, label: &Label) -> io::Result<Region> {
        let backing_device = disk.file.metadata()?.rdev();
        Region::retry(|| match Region::find(backing_device, label)? {
            Some(region) => Ok(region),
            None => Region::configure(disk, label, 0),
        })
    }

    /// Mounts the index through a read-only loop device, without replaying its journal. The mount
    /// has no mount point, and ends when the result is closed.
    pub(crate) fn preview(disk: &FileDisk, label: &Label) -> io::Result<OwnedFd> {
        let region = Region::retry(|| Region::configure(disk, label, FLAG_READ_ONLY))?;
        let ext4 = mount::fsopen("ext4", FsOpenFlags::FSOPEN_CLOEXEC)?;
        mount::fsconfig_set_string(&ext4, "source", region.path())?;
        mount::fsconfig_set_flag(&ext4, "ro")?;
        mount::fsconfig_set_flag(&ext4, "noload")?;
        mount::fsconfig_create(&ext4)?;
        Ok(mount::fsmount(&ext4, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::MOUNT_ATTR_RDONLY)?)
    }

    fn retry<T>(attach: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let deadline = Instant::now() + ATTACH_TIMEOUT;
        loop {
            // Another process took the free device, or it is just being detached.
            let is_passing =
                |error: &io::Error| matches!(error.raw_os_error(), Some(libc::EBUSY | libc::ENXIO));
            match attach() {
                Err(error) if is_passing(&error) && Instant::now() < deadline => {
                    std::thread::sleep(POLL_PERIOD);
                }
                result => return result,
            }
        }
    }

    /// The loop device that has the index region of this disk.
    pub(crate) fn of(disk: &FileDisk, label: &Label) -> io::Result<Option<Region>> {
        Region::retry(|| Region::find(disk.file.metadata()?.rdev(), label))
    }

    /// The loop device that can write to the index region of the disk with this device number.
    pub(crate) fn find(backing_device: u64, label: &Label) -> io::Result<Option<Region>> {
        let offset = Some(label.index_offset.to_string());
        for device in BlockDevice::all() {
            if device.attribute("loop/offset") == offset && !device.is_read_only() {
                let (file, info) = open(&device)?;
                if (info.backing_device, info.offset) == (backing_device, label.index_offset)
                    && info.size_limit != FENCED_BYTES
                {
                    return Ok(Some(Region { device, file, backing_device }));
                }
            }
        }
        Ok(None)
    }

    /// The region that is mounted at `dir`. `None` for any other directory or mount point.
    pub(crate) fn mounted_at(dir: &Path) -> Option<Region> {
        let number = std::fs::metadata(dir).ok()?.dev();
        if number == std::fs::metadata(dir.canonicalize().ok()?.parent()?).ok()?.dev() {
            return None;
        }
        let device = BlockDevice::with_number(number)?;
        device.attribute("loop/offset")?;
        let (file, info) = open(&device).ok()?;
        let backing_device = info.backing_device;
        info.name.starts_with(TAG).then_some(Region { device, file, backing_device })
    }

    fn configure(disk: &FileDisk, label: &Label, flags: u32) -> io::Result<Region> {
        let backing_device = disk.file.metadata()?.rdev();
        // Not the exclusive file, which the loop device would keep from the OSD.
        let own = format!("/proc/self/fd/{}", disk.file.as_raw_fd());
        let backing =
            OpenOptions::new().read(true).write(true).custom_flags(libc::O_DIRECT).open(own)?;
        let control = File::open(LOOP_CONTROL)?;
        // SAFETY: LOOP_CTL_GET_FREE takes no argument.
        let number = checked(unsafe { libc::ioctl(control.as_raw_fd(), LOOP_CTL_GET_FREE) })?;
        let device = BlockDevice::named(format!("loop{number}"));
        let file = OpenOptions::new().read(true).write(true).open(device.path())?;
        let mut info = LoopInfo {
            offset: label.index_offset,
            size_limit: label.index_bytes,
            flags: flags | FLAG_AUTOCLEAR | FLAG_DIRECT_IO,
            ..LoopInfo::EMPTY
        };
        info.name[..TAG.len()].copy_from_slice(TAG);
        let fd = backing.as_raw_fd().unsigned_abs();
        let config = LoopConfig { fd, block_size: 4096, info, _reserved: [0; 8] };
        // SAFETY: LOOP_CONFIGURE reads one `struct loop_config`, which `config` is.
        checked(unsafe { libc::ioctl(file.as_raw_fd(), LOOP_CONFIGURE, &raw const config) })?;
        // A kernel may refuse to mount a device that is open for writing.
        let file = File::open(device.path())?;
        Ok(Region { device, file, backing_device })
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.device.path()
    }

    /// Cuts it off from the disk for good, so that its file system can be unmounted without a write.
    /// The kernel first writes the metadata that is dirty at this moment.
    pub(crate) fn fence(&self) -> io::Result<()> {
        let (file, info) = open(&self.device)?;
        let info = LoopInfo { size_limit: FENCED_BYTES, ..info };
        // SAFETY: LOOP_SET_STATUS64 reads one `struct loop_info64`, which `info` is.
        checked(unsafe { libc::ioctl(file.as_raw_fd(), LOOP_SET_STATUS64, &raw const info) })
            .map(drop)
    }

    /// Fences the regions of all disks that `is_chosen` selects, wherever they are mounted.
    pub(crate) fn fence_all(is_chosen: impl Fn(&BlockDevice) -> bool) -> io::Result<()> {
        let loops =
            BlockDevice::all().into_iter().filter(|it| it.attribute("loop/offset").is_some());
        for device in loops {
            // It may have been detached meanwhile.
            let Ok((file, info)) = open(&device) else { continue };
            let region = Region { device, file, backing_device: info.backing_device };
            if info.name.starts_with(TAG) && region.disk().as_ref().is_some_and(&is_chosen) {
                region.fence()?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.device.size_bytes() == FENCED_BYTES
    }

    /// The disk that it is part of, unless that was unplugged.
    pub(crate) fn disk(&self) -> Option<BlockDevice> {
        BlockDevice::with_number(self.backing_device)
    }

    /// Where it is mounted in this mount namespace.
    pub(crate) fn mount_points(&self) -> Vec<PathBuf> {
        let own = self.device.attribute("dev");
        let is_own =
            |Mount { device: (major, minor), .. }: &Mount| own == Some(format!("{major}:{minor}"));
        let mounts = mountinfo::read().unwrap_or_default();
        mounts.into_iter().filter(is_own).map(|mount| mount.target).collect()
    }

    /// Closes it, and gives the kernel a moment to detach it. Another mount can prevent that.
    pub(crate) fn release(self) {
        let Region { device, file, .. } = self;
        let backing = || ["loop/backing_file", "loop/offset"].map(|name| device.attribute(name));
        let (before, deadline) = (backing(), Instant::now() + DETACH_TIMEOUT);
        drop(file);
        while backing() == before && Instant::now() < deadline {
            std::thread::sleep(POLL_PERIOD);
        }
    }
}

impl BlockDevice {
    /// For a loop device: the block device that it is attached to, by whatever path.
    pub fn loop_backing(&self) -> Option<BlockDevice> {
        BlockDevice::with_number(open(self).ok()?.1.backing_device)
    }
}

fn open(device: &BlockDevice) -> io::Result<(File, LoopInfo)> {
    let (file, mut info) = (File::open(device.path())?, LoopInfo::EMPTY);
    // SAFETY: LOOP_GET_STATUS64 writes one `struct loop_info64`, which `info` is.
    checked(unsafe { libc::ioctl(file.as_raw_fd(), LOOP_GET_STATUS64, &raw mut info) })?;
    Ok((file, info))
}

fn checked(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
