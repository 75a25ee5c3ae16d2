//! Disks that hold their OSD's index and keys: moved, copied, converted, filled and cut off.

mod converting;
mod encrypted;
mod full;
mod growing;
mod moving;
mod owners;
mod pods;
mod search;
mod sharing;

use anyhow::{Result, ensure};
use nacre_tests::cluster::{fails, says, wait_for};
use nacre_tests::machines::Machines;
use nacre_tests::mounts::{LoopDevice, can_mount};
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};
use std::env::temp_dir;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(180);

/// Gives this thread and what it starts a mount namespace of their own. Otherwise a namespace that
/// another test program creates would keep copies of the mounts here, and with them their disks.
#[allow(unsafe_code)]
fn isolate_mounts() -> Result<()> {
    // SAFETY: no memory is involved, and the file descriptors stay shared.
    ensure!(unsafe { libc::unshare(libc::CLONE_NEWNS) } == 0, std::io::Error::last_os_error());
    // System calls, because programs would keep the other tests' devices busy for much longer.
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    // Nor does this namespace keep the mounts of others. One that is gone with its parent fails.
    let (table, temporary) = (std::fs::read_to_string("/proc/thread-self/mounts")?, temp_dir());
    for point in table.lines().rev().filter_map(|line| line.split(' ').nth(1).map(Path::new)) {
        if point.starts_with(&temporary) && point != temporary {
            let _ = unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
        }
    }
    Ok(())
}

/// Three machines with loop devices. `$a` in a line is the device of the file `a`.
struct Site {
    /// Before the devices: it stops the daemons and unmounts their disks.
    machines: Machines,
    devices: Vec<(String, LoopDevice)>,
}

impl Site {
    /// `None` where loop devices cannot be used.
    fn new(subnet: &str, disks: &[&str]) -> Result<Option<Site>> {
        if !can_mount() {
            return Ok(None);
        }
        isolate_mounts()?;
        let mut site = Site { machines: Machines::new(&nacre(), subnet)?, devices: Vec::new() };
        for name in disks {
            File::create(site.path(name))?.set_len(1 << 30)?;
            site.plug(name)?;
        }
        std::fs::write(site.path("sample"), noise(1, 3 << 20))?;
        Ok(Some(site))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.machines.path(name)
    }

    fn plug(&mut self, name: &str) -> Result<()> {
        self.devices.push((name.into(), LoopDevice::attach(&self.path(name))?));
        Ok(())
    }

    /// Waits until the kernel no longer shows the disk.
    fn unplug(&mut self, name: &str) -> Result<()> {
        self.devices.retain(|(own, _)| own != name);
        wait_for("the loop device to go", TIMEOUT, || {
            Ok(run(&mut self.shell("1", &format!("losetup --associated {name}")))?.is_empty())
        })
    }

    fn shell(&self, host: &str, line: &str) -> Command {
        let mut shell = self.machines.shell(host, line);
        shell.envs(self.devices.iter().map(|(name, device)| (name, device.path())));
        shell
    }

    fn run(&self, host: &str, line: &str) -> Result<String> {
        run(&mut self.shell(host, line))
    }

    fn refuses(&self, host: &str, line: &str, words: &[&str]) -> Result<()> {
        says(&fails(&mut self.shell(host, line))?, words)
    }

    /// Fails if `act` writes to a device.
    fn unchanged(&self, device: &str, act: impl FnOnce() -> Result<()>) -> Result<()> {
        // The 7th counter of a device is that of its written sectors.
        let line =
            format!("sync ${device}; awk '{{ print $7 }}' /sys/block/${{{device}##*/}}/stat");
        let before = self.run("1", &line)?;
        act()?;
        ensure!(self.run("1", &line)? == before, "the disk {device} was written to");
        Ok(())
    }

    fn new_token(&mut self) -> Result<()> {
        self.machines.types("1", "nacre host add").map(drop)
    }

    fn join(&mut self, host: &str, options: &str) -> Result<String> {
        self.new_token()?;
        self.run(host, &format!("nacre join TOKEN {options}"))
    }

    /// Creates the pool `p`, and writes an object with data and an omap value.
    fn fill(&self, pool_options: &str) -> Result<()> {
        self.run("1", "nacre config set global mon_allow_pool_size_one true")?;
        self.run("1", &format!("nacre pool create p --pg-num 8 {pool_options}"))?;
        self.run("1", "nacre object put p/o sample && nacre object omap set p/o key precious")?;
        Ok(())
    }

    fn verify(&self) -> Result<()> {
        self.run("1", "nacre --timeout 180 object get p/o - | cmp - sample")?;
        says(&self.run("1", "nacre object omap get p/o key")?, &["precious"])
    }

    fn wait_clean(&self) -> Result<()> {
        wait_for("clean PGs", TIMEOUT, || {
            let pgs: serde_json::Value =
                serde_json::from_str(&self.run("1", "nacre pg ls --json")?)?;
            let is_clean = |pg: &serde_json::Value| pg["state"] == "active+clean";
            ensure!(pgs.as_array().is_some_and(|pgs| pgs.iter().all(is_clean)), "{pgs}");
            Ok(true)
        })
    }

    /// Stops a machine's daemons without warning, and drops its mounts as a reboot would.
    fn cut_power(&self, host: &str) -> Result<()> {
        self.machines.power_off(host)?;
        self.run(host, &format!("nacre host stop --dir h{host}")).map(drop)
    }
}
