//! Images as devices of this machine: used while what serves them is killed, moved to another
//! owner, and as volumes.

use anyhow::Context as _;
use nacre_tests::claim::Claim;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::mounts::{Mount, can_mount};
use nacre_tests::tool::run;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// Of a device between two restarts of its daemon: each is seen to serve.
const REQUESTS_BETWEEN: u64 = 300;

/// A cluster, and this machine's node daemon with a folder of its own.
struct Machine {
    cluster: Cluster,
    node: PathBuf,
    /// The daemon that `image map` starts keeps its links in the default directory.
    _links: Claim,
}

impl Machine {
    fn up() -> anyhow::Result<Machine> {
        let _links = Claim::wait("/dev/nacre")?;
        let cluster = Cluster::up(&["--size", "2G"])?;
        cluster.nacre(&["pool", "create", "rbd"])?;
        cluster.nacre(&["image", "create", "rbd/db", "--size", "256M"])?;
        Ok(Machine { node: cluster.path("node"), cluster, _links })
    }

    fn arguments<'a>(&'a self, command: &[&'a str]) -> Vec<&'a str> {
        let folder = ["--dir", self.node.to_str().unwrap_or_default()];
        [&["image"], command, &folder].concat()
    }

    fn image(&self, command: &[&str]) -> anyhow::Result<String> {
        self.cluster.nacre(&self.arguments(command))
    }

    fn map(&self, image: &str) -> anyhow::Result<PathBuf> {
        Ok(self.image(&["map", image])?.trim().into())
    }

    fn mapped(&self) -> anyhow::Result<Value> {
        self.cluster.json(&self.arguments(&["showmapped"]))
    }

    /// What the daemon has said.
    fn log(&self) -> String {
        std::fs::read_to_string(self.node.join("serve.log")).unwrap_or_default()
    }

    /// Of the daemon and its keeper.
    fn processes(&self, what: &str) -> anyhow::Result<Vec<String>> {
        let folder = self.node.display();
        let found =
            Command::new("pgrep").args(["-f", &format!("node {what} --dir {folder}")]).output()?;
        Ok(String::from_utf8(found.stdout)?.split_whitespace().map(String::from).collect())
    }

    fn kill(&self, what: &str) -> anyhow::Result<()> {
        self.end(what, "-9")
    }

    fn end(&self, what: &str, signal: &str) -> anyhow::Result<()> {
        for process in self.processes(what)? {
            run(Command::new("kill").args([signal, &process]))?;
        }
        wait_for("the process to end", 20 * SECOND, || Ok(self.processes(what)?.is_empty()))
    }

    /// What a service manager does.
    fn start_again(&self) -> anyhow::Result<()> {
        let folder = self.node.to_str().unwrap_or_default();
        let log = std::fs::File::options().append(true).open(self.node.join("serve.log"))?;
        self.cluster
            .command(&["node", "serve", "--dir", folder])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for device in self.mapped().iter().flat_map(|list| list.as_array()).flatten() {
            let _ = self.image(&["unmap", device["name"].as_str().unwrap_or_default()]);
        }
        let _ = self.kill("serve");
        let _ = self.kill("keep");
    }
}

#[test]
fn a_mapped_image_outlives_its_daemon_and_follows_its_size() -> anyhow::Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let _alone = alone();
    let machine = Machine::up()?;
    let device = machine.map("rbd/db")?;
    assert_eq!(machine.map("rbd/db")?, device, "mapped twice is mapped once");
    assert_eq!(std::fs::read_link("/dev/nacre/rbd/db")?, device);
    says(&machine.cluster.nacre(&["image", "info", "rbd/db"])?, &["nacre node serve on "])?;
    // Nobody uses this one: it is not to be lost for that.
    machine.cluster.nacre(&["image", "create", "rbd/a", "--size", "16M"])?;
    machine.map("rbd/a")?;
    run(Command::new("mkfs.ext4").arg("-q").arg(&device))?;
    let mount = Mount::new(&device, &machine.cluster.path("mnt"))?;
    let file = machine.cluster.path("mnt/file");
    restart_under_load(&machine, &device, &file, 6)?;

    wait_for("the last daemon", 20 * SECOND, || Ok(machine.mapped().is_ok()))?;
    let good = |device: &Value| device["condition"] == "Good";
    wait_for("both devices", 20 * SECOND, || {
        Ok(machine
            .mapped()?
            .as_array()
            .is_some_and(|list| list.len() == 2 && list.iter().all(good)))
    })?;
    let refusal = ["in use by", "mnt"];
    machine.cluster.fails_saying(&machine.arguments(&["unmap", "rbd/db"]), &refusal)?;
    machine.cluster.nacre(&["image", "resize", "rbd/db", "--size", "512M"])?;
    wait_for("the device to follow the image's size", 10 * SECOND, || {
        Ok(machine.mapped()?[1]["bytes"] == 512 << 20)
    })
    .with_context(|| format!("{:#?}\n{}", machine.mapped(), machine.log()))?;
    mount.unmount()?;
    run(Command::new("e2fsck").arg("-fn").arg(&device))?;
    machine.image(&["unmap", "rbd/db"])?;
    assert!(!Path::new("/dev/nacre/rbd/db").exists());
    machine.cluster.nacre(&["image", "rm", "rbd/db", "--yes"])?;
    machine.cluster.assert_no_panic()
}

/// What 100 crashes and upgrades of the daemon do to whoever writes:
///
/// ```text
/// cargo test --release -p nacre-tests --test block -- --ignored --nocapture volumes::
/// ```
#[test]
#[ignore = "takes minutes, and counts only on a machine that does nothing else"]
fn a_hundred_restarts_are_short_pauses() -> anyhow::Result<()> {
    anyhow::ensure!(can_mount(), "this machine cannot mount");
    let _alone = alone();
    let machine = Machine::up()?;
    let device = machine.map("rbd/db")?;
    run(Command::new("mkfs.ext4").arg("-q").arg(&device))?;
    let mount = Mount::new(&device, &machine.cluster.path("mnt"))?;
    let file = machine.cluster.path("mnt/file");
    let longest = restart_under_load(&machine, &device, &file, 100)?;
    println!("100 restarts, no error; the longest that a request took: {longest:?}");
    mount.unmount()?;
    run(Command::new("e2fsck").arg("-fn").arg(&device))?;
    anyhow::ensure!(longest <= 2 * SECOND, "a request took {longest:?}");
    machine.cluster.assert_no_panic()
}

/// Kills and stops the daemon in turn, and now and then the keeper, while a file is written and
/// verified. How long the slowest request took.
fn restart_under_load(
    machine: &Machine,
    device: &Path,
    file: &Path,
    times: usize,
) -> anyhow::Result<Duration> {
    let mut fio = nacre_tests::fio::verifying()
        .args("--size=4M --ioengine=libaio --direct=1 --bs=32k --iodepth=8".split(' '))
        .args(["--output-format=json", "--filename"])
        .arg(file)
        .current_dir(machine.cluster.dir())
        .stdout(Stdio::piped())
        .spawn()?;
    // What comes after an error is of no interest: fio has ended then, and says why below.
    let mut go_on = || {
        let enough = served(device)? + REQUESTS_BETWEEN;
        wait_for("requests to be served", 20 * SECOND, || {
            Ok(served(device)? >= enough || fio.try_wait()?.is_some())
        })
    };
    for restart in 0..times {
        go_on()?;
        machine.end("serve", if restart % 2 == 0 { "-9" } else { "-TERM" })?;
        machine.start_again()?;
        // Also both in turn: whoever is left keeps the device.
        if restart % 10 == 2 {
            wait_for("the daemon", 20 * SECOND, || Ok(machine.mapped().is_ok()))?;
            let back = || machine.log().matches("the keeper is back").count();
            let before = back();
            machine.kill("keep")?;
            start_keeper(machine)?;
            // Until then the daemon alone has the devices.
            wait_for("the keeper", 20 * SECOND, || Ok(back() > before))?;
        }
    }
    go_on()?;
    if fio.try_wait()?.is_none() {
        run(Command::new("kill").args(["-INT", &fio.id().to_string()]))?;
    }
    let output = fio.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stdout);
    // It says first that it was interrupted.
    let told: Value = serde_json::from_str(&said[said.find('{').unwrap_or_default()..])
        .with_context(|| format!("fio said: {said}"))?;
    let job = &told["jobs"][0];
    anyhow::ensure!(job["error"] == 0, "{}\n{}", said.lines().next().unwrap_or(""), machine.log());
    anyhow::ensure!(job["read"]["io_bytes"].as_u64() > Some(0), "fio has verified nothing");
    let slowest = ["read", "write"].map(|kind| job[kind]["lat_ns"]["max"].as_u64());
    let slowest = slowest.into_iter().flatten().max().context("fio tells no latency")?;
    Ok(Duration::from_nanos(slowest))
}

/// Requests that a device has completed since it was made.
fn served(device: &Path) -> anyhow::Result<u64> {
    let name = device.file_name().context("a device has a name")?.to_string_lossy();
    let counts = std::fs::read_to_string(format!("/sys/block/{name}/stat"))?;
    let counts: Vec<u64> = counts.split_whitespace().map_while(|n| n.parse().ok()).collect();
    Ok(counts.first().zip(counts.get(4)).map(|(reads, writes)| reads + writes).unwrap_or_default())
}

fn start_keeper(machine: &Machine) -> anyhow::Result<()> {
    let folder = machine.node.to_str().unwrap_or_default();
    machine.cluster.command(&["node", "keep", "--dir", folder]).stdin(Stdio::null()).spawn()?;
    Ok(())
}

#[test]
fn a_device_that_another_machine_took_over_fails_and_never_mixes() -> anyhow::Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let _alone = alone();
    let machine = Machine::up()?;
    let device = machine.map("rbd/db")?;
    run(Command::new("dd").arg("if=/dev/zero").arg(format!("of={}", device.display())).args([
        "bs=1M",
        "count=4",
        "oflag=direct",
    ]))?;
    machine.kill("serve")?;
    // Anybody may have it now, who says so.
    machine.cluster.nacre(&["image", "take-over", "rbd/db", "--yes"])?;
    machine.start_again()?;
    wait_for("the device to be lost", 30 * SECOND, || {
        Ok(machine.mapped().is_ok_and(|list| list[0]["condition"]["Lost"].is_object()))
    })?;
    let write = Command::new("dd")
        .args(["if=/dev/zero", "bs=4k", "count=1", "oflag=direct"])
        .arg(format!("of={}", device.display()))
        .output()?;
    says(&String::from_utf8_lossy(&write.stderr), &["Input/output error"])?;
    machine.image(&["unmap", "rbd/db"])?;
    // Mapped anew it is whole.
    let device = machine.map("rbd/db")?;
    run(Command::new("dd")
        .args(["of=/dev/null", "bs=1M"])
        .arg(format!("if={}", device.display())))?;
    Ok(())
}
