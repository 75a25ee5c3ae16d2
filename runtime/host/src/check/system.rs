//! Checks of the kernel, the memory, the network and the system disk.

use super::Report;
use crate::MON_PORT;
use crate::machine::choose_address;
use nacre_admin::text::human_bytes;
use nacre_process::background::Folder;
use nacre_runtime::disk::io_uring_obstacle;
use nacre_runtime::host::system_program;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::path::Path;

/// What an OSD takes under load, with its queues full (docs/reference/hardware.md).
const OSD_MEMORY_BYTES: u64 = (400 + 1280) << 20;
/// With smaller socket buffers, bursts of large writes lose packets.
const UDP_BUFFER_BYTES: u64 = 4 << 20;
/// Room for a monitor's store and the logs.
const FREE_BYTES_MIN: u64 = 1 << 30;
/// `TMPFS_MAGIC` and `RAMFS_MAGIC` of <linux/magic.h>.
const VOLATILE_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];

pub(super) fn all(report: &mut Report, folder: &Folder, osds: usize) {
    directory(report, &folder.0);
    resources(report, osds);
    match io_uring_obstacle() {
        None => report.good("io_uring", "available"),
        Some(why) => report.doubtful(
            "io_uring",
            format!("not available ({why}): OSDs use threads, which takes more CPU"),
            "allow io_uring in the seccomp profile, and set kernel.io_uring_disabled=0",
        ),
    }
    udp_buffers(report);
    clock(report);
    let wipefs = system_program("wipefs").arg("--version").output();
    let wipefs = wipefs.map(|_| "available".into()).map_err(anyhow::Error::from);
    report.require("wipefs", wipefs, "install util-linux; no disk is formatted without it");
    let has_fuse = Path::new("/dev/fuse").exists();
    let finding =
        if has_fuse { "available" } else { "missing: file systems cannot be mounted here" };
    report.advise("FUSE", has_fuse, finding, "modprobe fuse");
}

/// `is_new`: the machine has no daemons yet, so a monitor's port must be free.
pub(super) fn address(report: &mut Report, given: Option<IpAddr>, is_new: bool) {
    let address = match choose_address(given, None) {
        Ok(address) => address,
        Err(error) if given.is_some() => {
            return report.bad("address", nacre_console::sentence(&error), "see `ip address`");
        }
        // `join` finds it by the route to the monitors.
        Err(_) => {
            return report.doubtful("address", "no default route", "give `init` an --address");
        }
    };
    let fix = "give an --address that other machines can reach";
    report.advise("address", !address.is_loopback(), address.to_string(), fix);
    if is_new {
        let own = (address, MON_PORT);
        let taken = UdpSocket::bind(own).map(drop).and_then(|()| TcpListener::bind(own)).err();
        let finding = taken.as_ref().map_or("free".into(), ToString::to_string);
        let fix = "a monitor needs it: `ss -lntup` shows the program to stop";
        report.advise(&format!("port {MON_PORT}"), taken.is_none(), finding, fix);
    }
}

fn directory(report: &mut Report, dir: &Path) {
    let check = format!("directory {}", dir.display());
    let place = dir.ancestors().find(|place| place.exists()).unwrap_or(Path::new("."));
    let stat = rustix::fs::access(place, rustix::fs::Access::WRITE_OK)
        .and_then(|()| rustix::fs::statfs(place));
    let stat = match stat {
        Ok(stat) => stat,
        Err(error) => return report.bad(&check, error.to_string(), "run as root, or give a --dir"),
    };
    let free = stat.f_bavail * stat.f_bsize as u64;
    if VOLATILE_FILE_SYSTEMS.contains(&(stat.f_type as u32)) {
        report.doubtful(&check, "it is in memory, and lost at a reboot", "put it on a disk");
    } else {
        let fix = format!("keep at least {} free", human_bytes(FREE_BYTES_MIN));
        report.advise(&check, free >= FREE_BYTES_MIN, format!("{} free", human_bytes(free)), &fix);
    }
}

fn resources(report: &mut Report, osds: usize) {
    let info = rustix::system::sysinfo();
    let limit = number("/sys/fs/cgroup/memory.max").unwrap_or(u64::MAX);
    let memory = (info.totalram * u64::from(info.mem_unit)).min(limit);
    let count = if osds == 1 { "1 OSD".into() } else { format!("{osds} OSDs") };
    let finding = format!("{} for {count}", human_bytes(memory));
    let fix = format!("provide {} for each OSD", human_bytes(OSD_MEMORY_BYTES));
    report.advise("memory", memory >= osds as u64 * OSD_MEMORY_BYTES, finding, &fix);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let fix = "provide one core for each OSD";
    report.advise("cores", cores >= osds, format!("{cores} for {count}"), fix);
    #[cfg(target_arch = "x86_64")]
    {
        let is_fast = is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq");
        let finding = match is_fast {
            true => "has AES-NI and PCLMULQDQ",
            false => "lacks AES-NI or PCLMULQDQ: encryption and checksums are slow",
        };
        report.advise("CPU", is_fast, finding, "give a virtual machine the CPU type of its host");
    }
}

fn udp_buffers(report: &mut Report) {
    let socket = UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, 0));
    let force = |socket| rustix::net::sockopt::set_socket_recv_buffer_size_force(socket, 1 << 20);
    if socket.is_ok_and(|socket| force(socket).is_ok()) {
        return report.good("UDP buffers", "this user may exceed the system's limits");
    }
    let limits = ["rmem_max", "wmem_max"].map(|name| number(&format!("/proc/sys/net/core/{name}")));
    // A network namespace may hide them.
    let [Some(receive), Some(send)] = limits else { return };
    let bytes = receive.min(send);
    let fix =
        format!("sysctl net.core.rmem_max={UDP_BUFFER_BYTES} net.core.wmem_max={UDP_BUFFER_BYTES}");
    let finding = format!("up to {}", human_bytes(bytes));
    report.advise("UDP buffers", bytes >= UDP_BUFFER_BYTES, finding, &fix);
}

#[allow(unsafe_code)]
fn clock(report: &mut Report) {
    // SAFETY: `timex` consists of integers. With `modes` 0, adjtimex only fills it in.
    let state = unsafe {
        let mut timex: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut timex)
    };
    let is_synchronized = state >= 0 && state != libc::TIME_ERROR;
    let finding = if is_synchronized { "synchronized" } else { "not synchronized" };
    let fix = "run chrony or systemd-timesyncd: certificates and S3 signatures need the right time";
    report.advise("clock", is_synchronized, finding, fix);
}

fn number(path: &str) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}
