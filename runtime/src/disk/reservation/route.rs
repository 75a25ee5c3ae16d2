//! The commands for persistent reservations, on one path to a SCSI or NVMe disk.
#![allow(unsafe_code)]

use crate::disk::BlockDevice;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

/// A disk fails the first command after its reservations have changed, to announce that.
const ATTEMPTS: usize = 3;
const TIMEOUT_MS: u32 = 10_000;
const REPORT_BYTES: usize = 8192;

// From <linux/pr.h>. SCSI itself calls this type 7.
const IOC_PR_REGISTER: libc::Ioctl = 0x4018_70c8;
const IOC_PR_RESERVE: libc::Ioctl = 0x4010_70c9;
const IOC_PR_PREEMPT: libc::Ioctl = 0x4018_70cb;
const IOC_PR_CLEAR: libc::Ioctl = 0x4010_70cd;
const WRITE_EXCLUSIVE_ALL_REGISTRANTS: u32 = 5;

// From <scsi/sg.h> and <linux/nvme_ioctl.h>. Only recent kernels read the keys themselves.
const SG_IO: libc::Ioctl = 0x2285;
const SG_DXFER_FROM_DEV: i32 = -3;
const SG_INFO_CHECK: u32 = 1;
const PERSISTENT_RESERVE_IN: u8 = 0x5e;
const NVME_IOCTL_ID: libc::Ioctl = 0x4e40;
const NVME_IOCTL_IO_CMD: libc::Ioctl = 0xc048_4e43_u32 as libc::Ioctl;
const RESERVATION_REPORT: u8 = 0x0e;

/// The structures of <linux/pr.h>: one or two keys, then a type or flags, and padding.
#[repr(C)]
struct Request<const KEYS: usize>([u64; KEYS], [u32; 2]);

/// `struct sg_io_hdr`.
#[repr(C)]
#[derive(Default)]
struct ScsiCommand {
    interface: i32,
    direction: i32,
    command_bytes: u8,
    _sense_and_vectors: [u8; 3],
    data_bytes: u32,
    data: u64,
    command: u64,
    _sense: u64,
    timeout_ms: u32,
    _flags_and_statuses: [u32; 9],
    info: u32,
}

/// `struct nvme_passthru_cmd`.
#[repr(C)]
#[derive(Default)]
struct NvmeCommand {
    opcode: u8,
    _flags: [u8; 3],
    namespace: u32,
    _words_and_metadata: [u64; 2],
    data: u64,
    _metadata_bytes: u32,
    data_bytes: u32,
    words_from_10: [u32; 6],
    timeout_ms: u32,
    _result: u32,
}

const _: () = assert!(size_of::<ScsiCommand>() == 88 && size_of::<NvmeCommand>() == 72);
const _: () = assert!(size_of::<Request<1>>() == 16 && size_of::<Request<2>>() == 24);

pub(super) struct Route(File);

impl Route {
    /// The paths that work. A reservation covers a whole disk, so there are none for a partition or a
    /// logical volume. The device mapper is bypassed: it would pass a request on from a logical
    /// volume too, and it undoes a registration while any path has failed.
    pub fn all_to(device: &BlockDevice) -> Vec<Route> {
        let uuid: String = device.attribute("dm/uuid").unwrap_or_default();
        if uuid.starts_with("CRYPT-") || uuid.starts_with("mpath-") {
            return device.below().iter().flat_map(Route::all_to).collect();
        }

        // A command on a path that is being recovered would wait for that.
        let state: Option<String> = device.attribute("device/state");
        let works = device.is_disk() && state.is_none_or(|it| it == "running" || it == "live");

        // Opened for writing, it would make udev scan the disk again.
        Vec::from_iter(works.then(|| File::open(device.path()).ok()).flatten().map(Route))
    }

    /// # Safety
    ///
    /// `argument` is the structure of `request`, and its pointers are valid.
    unsafe fn call<T>(&self, request: libc::Ioctl, argument: &mut T) -> io::Result<()> {
        // SAFETY: the caller vouches for it.
        match unsafe { libc::ioctl(self.0.as_raw_fd(), request, std::ptr::from_mut(argument)) } {
            0 => Ok(()),
            ..0 => Err(io::Error::last_os_error()),
            status => Err(io::Error::other(format!("the disk replies with status {status:#x}"))),
        }
    }

    fn send<const KEYS: usize>(
        &self,
        request: libc::Ioctl,
        keys: [u64; KEYS],
        kind: u32,
    ) -> io::Result<()> {
        assert_eq!(size_of::<Request<KEYS>>(), (request >> 16 & 0xff) as usize);
        // SAFETY: the request reads as many bytes as its number says, and they contain no pointer.
        repeat(|| unsafe { self.call(request, &mut Request(keys, [kind, 0])) })
    }

    pub fn is_registered(&self, key: u64) -> bool {
        self.send(IOC_PR_REGISTER, [key, key], 0).is_ok()
    }

    pub fn register(&self, key: u64) -> io::Result<()> {
        self.send(IOC_PR_REGISTER, [0, key], 0)
            .or_else(|error| self.is_registered(key).then_some(()).ok_or(error))
    }

    pub fn reserve(&self, key: u64) -> io::Result<()> {
        self.send(IOC_PR_RESERVE, [key], WRITE_EXCLUSIVE_ALL_REGISTRANTS)
    }

    /// Removes all other registrants, which is what the key 0 means for this type of reservation.
    /// It does not abort the commands that the disk has accepted already: their host has been silent
    /// for seconds, and that request can deadlock Linux's SCSI target.
    pub fn preempt_others(&self, key: u64) -> io::Result<()> {
        self.send(IOC_PR_PREEMPT, [key, 0], WRITE_EXCLUSIVE_ALL_REGISTRANTS)
    }

    /// Removes the reservation and all registrants.
    pub fn clear(&self, key: u64) -> io::Result<()> {
        self.send(IOC_PR_CLEAR, [key], 0)
    }

    /// The key of each registrant.
    pub fn keys(&self) -> io::Result<Vec<u64>> {
        // SAFETY: NVME_IOCTL_ID takes no argument.
        match u32::try_from(unsafe { libc::ioctl(self.0.as_raw_fd(), NVME_IOCTL_ID) }) {
            // The report has the form of the host's ID, and the disk refuses the other one.
            Ok(namespace) => {
                self.nvme_keys(namespace, true).or_else(|_| self.nvme_keys(namespace, false))
            }
            Err(_) => repeat(|| self.scsi_keys()),
        }
    }

    /// SPC-4, "READ KEYS service action".
    fn scsi_keys(&self) -> io::Result<Vec<u64>> {
        let mut report: Vec<u8> = vec![0; REPORT_BYTES];
        let [high, low] = (REPORT_BYTES as u16).to_be_bytes();
        let bytes: [u8; 10] = [PERSISTENT_RESERVE_IN, 0, 0, 0, 0, 0, 0, high, low, 0];
        let mut command = ScsiCommand {
            interface: b'S'.into(),
            direction: SG_DXFER_FROM_DEV,
            command_bytes: bytes.len() as u8,
            data_bytes: REPORT_BYTES as u32,
            data: report.as_mut_ptr() as u64,
            command: bytes.as_ptr() as u64,
            timeout_ms: TIMEOUT_MS,
            ..ScsiCommand::default()
        };

        // SAFETY: both buffers outlive the call, and have the stated lengths.
        unsafe { self.call(SG_IO, &mut command) }?;
        if command.info & SG_INFO_CHECK != 0 {
            return Err(io::Error::other("the disk has no reservations"));
        }

        let length = u32::from_be_bytes([report[4], report[5], report[6], report[7]]) as usize;
        let keys = report[8..].as_chunks::<8>().0.iter().take(length / 8);
        Ok(keys.map(|key| u64::from_be_bytes(*key)).collect())
    }

    /// NVM Express Base Specification, "Reservation Report command".
    fn nvme_keys(&self, namespace: u32, is_extended: bool) -> io::Result<Vec<u64>> {
        let mut report: Vec<u8> = vec![0; REPORT_BYTES];
        let mut command = NvmeCommand {
            opcode: RESERVATION_REPORT,
            namespace,
            data: report.as_mut_ptr() as u64,
            data_bytes: REPORT_BYTES as u32,
            words_from_10: [REPORT_BYTES as u32 / 4 - 1, is_extended.into(), 0, 0, 0, 0],
            timeout_ms: TIMEOUT_MS,
            ..NvmeCommand::default()
        };

        // SAFETY: the buffer outlives the call, and has the stated length.
        unsafe { self.call(NVME_IOCTL_IO_CMD, &mut command) }?;

        // The header is as long as an entry.
        let (entry_bytes, key_at) = if is_extended { (64, 8) } else { (24, 16) };
        let count = usize::from(u16::from_le_bytes([report[5], report[6]]));
        let entries = report.chunks_exact(entry_bytes).skip(1).take(count);
        Ok(entries
            .filter_map(|it| Some(u64::from_le_bytes(*it[key_at..].first_chunk()?)))
            .collect())
    }
}

fn repeat<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    (1..ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()))
}
