//! Disks of a host: what is free, what is not overwritten, and that an OSD finds its own.

use anyhow::{Context as _, ensure};
use nacre_admin::osd::Map;
use nacre_admin::status::Overview;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::daemon::{Daemon, daemon};
use nacre_tests::mounts::{LoopDevice, Mount, can_mount};
use nacre_tests::tool::run;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const BYTES: u64 = 1 << 30;

fn wait_up(cluster: &Cluster, osds: usize) -> anyhow::Result<()> {
    wait_for("the OSD", 30 * SECOND, || {
        Ok(cluster.told::<Overview>(&["status"])?.osdmap.num_up_osds == osds)
    })
}

#[test]
fn a_disk_is_given_to_an_osd_only_when_what_it_holds_was_named() -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    let backing = cluster.path("disk");
    File::create(&backing)?.set_len(BYTES)?;
    let device = LoopDevice::attach(&backing)?;
    let name = device.path().to_str().context("a device's name")?;
    let listed = |words: &[&str]| says(&cluster.nacre(&["device", "ls", name])?, words);
    listed(&[name, "1 GiB", "free"])?;

    run(Command::new("mkfs.ext4").args(["-q", "-L", "my backup", name]))?;
    let at = cluster.path("mounted");
    let mounted = Mount::new(device.path(), &at)?;
    fs::write(at.join("letters"), "precious")?;
    let place = ["--dir", "osd.1", "--host", "h1", "--address", "127.0.0.1:0"];
    let format =
        |wipe: &[&str]| cluster.command(&[&["osd", "format", name], &place[..], wipe].concat());
    // Not even by its name while somebody uses it.
    for wipe in [&[][..], &["--wipe", "ext4:my_backup"]] {
        says(&fails(&mut format(wipe))?, &["in use", "mounted at", at.to_str().context("UTF-8")?])?;
    }
    listed(&["used by", "mounted at"])?;
    mounted.unmount()?;
    let before = fs::read(device.path())?;
    listed(&["holds ext4:my_backup"])?;
    for wipe in [&[][..], &["--wipe", "ext4"], &["--wipe", "all"]] {
        says(&fails(&mut format(wipe))?, &[name, "ext4 \"my backup\"", "--wipe ext4:my_backup\n"])?;
    }
    let command = format!("nacre device wipe {name} ext4:my_backup\n");
    cluster.fails_saying(&["device", "wipe", name], &["ext4 \"my backup\"", &command])?;
    ensure!(fs::read(device.path())? == before, "the disk was changed");
    let osds = cluster.told::<Map>(&["osd", "dump"])?.osds.len();
    ensure!(osds == 1, "refusals have left {osds} OSDs in the map");

    run(&mut format(&["--wipe", "ext4:my_backup"]))?;
    let osd = Daemon::start("osd", &cluster.path("osd.1"))?;
    wait_up(&cluster, 2)?;
    cluster.fails_saying(&["device", "wipe", name, "nacre:osd.1"], &["in use"])?;
    drop(osd);
    // The disk of an earlier cluster.
    let fsid = cluster.told::<Overview>(&["status"])?.fsid;
    cluster.fails_saying(&["device", "wipe", name], &["osd.1", &fsid, "nacre:osd.1"])?;
    cluster.nacre(&["device", "wipe", name, "nacre:osd.1"])?;
    listed(&["free"])?;
    let place = ["--dir", "again", "--host", "h1", "--address", "127.0.0.1:0"];
    cluster.nacre(&[&["osd", "format", name], &place[..]].concat())?;
    Ok(())
}

/// Names of devices go to whoever is found first at boot.
#[test]
fn an_osd_finds_its_disk_under_another_name_and_touches_no_other() -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    let disks = ["disk.1", "disk.2"].map(|name| cluster.path(name));
    let mut devices = Vec::new();
    for (at, disk) in disks.iter().enumerate() {
        File::create(disk)?.set_len(BYTES)?;
        let device = LoopDevice::attach_as(at as u16, disk)?;
        let (name, dir) = (device.path().display().to_string(), format!("osd.{}", at + 1));
        let place = ["--dir", &dir, "--host", &dir, "--address", "127.0.0.1:0"];
        cluster.nacre(&[&["osd", "format", &name], &place[..]].concat())?;
        devices.push(device);
    }
    let names: Vec<_> = devices.iter().map(|device| device.path().to_path_buf()).collect();
    drop(devices);
    // Exchanged: each name leads to the other's store.
    let devices = [LoopDevice::attach_as(0, &disks[1])?, LoopDevice::attach_as(1, &disks[0])?];
    let start = |dir| Daemon::start("osd", &cluster.path(dir));
    let osds = [start("osd.1")?, start("osd.2")?];
    wait_up(&cluster, 3).with_context(|| osds[0].log() + &osds[1].log())?;
    for (dir, name) in [("osd.1", &names[1]), ("osd.2", &names[0])] {
        ensure!(fs::read_link(cluster.path(dir).join("data"))? == **name, "{dir} leads elsewhere");
    }
    drop(osds);
    run(&mut cluster.command(&["osd", "fsck", "osd.1"]))?;
    drop(devices);

    // Its disk is away, another one has the name: nothing is opened, and nothing written.
    let other = cluster.path("other");
    File::create(&other)?.set_len(BYTES)?;
    File::options().write(true).open(&other)?.write_all_at(b"precious", 1 << 20)?;
    let device = LoopDevice::attach_as(1, &other)?;
    let said = fails(&mut daemon("osd", &cluster.path("osd.1")));
    drop(device);
    says(&said?, &["data", "no Nacre store"])?;
    let mut expected = vec![0; BYTES as usize];
    expected[1 << 20..][..8].copy_from_slice(b"precious");
    ensure!(fs::read(&other)? == expected, "another disk was written to");
    Ok(())
}
