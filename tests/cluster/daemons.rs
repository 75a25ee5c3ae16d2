//! Daemons on a host: what they live through, what they refuse to start with, and what they tell
//! who started them.

use anyhow::{Context as _, ensure};
use nacre_admin::status::Overview;
use nacre_tests::cluster::{Cluster, alive, alone, fails, says, send_signal, wait_for};
use nacre_tests::daemon::daemon;
use nacre_tests::nbd::NbdClient;
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use std::fs;
use std::io::Read as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const IMAGE: &str = "rbd/img";
const SECOND: Duration = Duration::from_secs(1);

/// A process with pipes for its output, killed when it is dropped.
struct Piped(Child);

impl Piped {
    fn start(command: &mut Command) -> anyhow::Result<Piped> {
        let command = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok(Piped(command.spawn()?))
    }

    /// Reads the first it says, then goes away.
    fn stop_reading(&mut self) -> anyhow::Result<()> {
        drop(self.0.stdout.take());
        let mut log = self.0.stderr.take().context("nobody reads it any more")?;
        log.read_exact(&mut [0]).context("it says nothing")
    }

    /// Leaves room for one page of what is never read.
    #[allow(unsafe_code)]
    fn narrow(&self) -> anyhow::Result<()> {
        let log = self.0.stderr.as_ref().context("nobody reads it")?;
        // SAFETY: no memory is involved.
        let bytes = unsafe { libc::fcntl(log.as_raw_fd(), libc::F_SETPIPE_SZ, 4096) };
        ensure!(bytes == 4096, "the pipe has {bytes} bytes");
        Ok(())
    }

    fn is_alive(&self) -> bool {
        alive(self.0.id() as i32)
    }

    /// It stops in order, though it cannot even say so.
    fn stop(mut self) -> anyhow::Result<()> {
        send_signal(self.0.id() as i32, libc::SIGTERM)?;
        wait_for("the process to end", 30 * SECOND, || Ok(!self.is_alive()))?;
        let status = self.0.wait()?;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

impl Drop for Piped {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn with_image() -> anyhow::Result<Cluster> {
    let cluster = Cluster::up(&["--size", "2G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    cluster.nacre(&["image", "create", IMAGE, "--size", "64M"])?;
    Ok(cluster)
}

#[test]
fn whoever_reads_may_go_away_and_everything_goes_on() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = with_image()?;
    let mut processes = Vec::new();
    for (kind, name) in [("mon", "mon.a"), ("osd", "osd.0")] {
        cluster.dev("stop", name)?;
        processes.push((name, Piped::start(&mut daemon(kind, &cluster.dir().join(name)))?));
    }
    for name in ["deaf", "slow"] {
        let gateway = Piped::start(&mut cluster.command(&["nbd", "serve", "--unix", name]))?;
        wait_for("the gateway", 30 * SECOND, || Ok(cluster.path(name).exists()))?;
        processes.push((name, gateway));
    }
    for (name, process) in &mut processes {
        // One log is held, but never read.
        if *name == "slow" { process.narrow() } else { process.stop_reading() }?;
    }
    let all_alive = || -> anyhow::Result<()> {
        let dead = processes.iter().find(|(_, process)| !process.is_alive());
        ensure!(dead.is_none(), "{} is dead", dead.map_or("", |(name, _)| name));
        Ok(())
    };
    // Each connection is worth two lines of the log.
    for (round, socket) in (0..40).flat_map(|round| [(round, "deaf"), (round, "slow")]) {
        let mut client = NbdClient::connect(&cluster.path(socket), IMAGE, 30 * SECOND)?;
        client.write(0, &noise(round, 1 << 20))?;
        ensure!(
            client.read(0, 1 << 20)? == noise(round, 1 << 20),
            "what was written is not read back"
        );
        client.die_reading(8, 1 << 20)?;
        all_alive()?;
    }
    // An OSD has something to say to that.
    cluster.nacre(&["osd", "down", "osd.0"])?;
    wait_for("osd.0 to return", 30 * SECOND, || {
        all_alive()?;
        Ok(cluster.told::<Overview>(&["status"])?.osdmap.num_up_osds == 3)
    })?;
    cluster.wait_clean(60 * SECOND)?;
    processes.into_iter().rev().try_for_each(|(name, process)| process.stop().context(name))
}

#[test]
fn a_command_ends_silently_with_its_reader() -> anyhow::Result<()> {
    let mut help = Command::new(nacre());
    let mut child =
        help.args(["crush", "--help"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    drop(child.stdout.take());
    let mut said = String::new();
    child.stderr.take().context("no stderr")?.read_to_string(&mut said)?;
    child.wait()?;
    ensure!(said.is_empty(), "{said}");
    Ok(())
}

fn set_mode(path: &Path, mode: u32) -> anyhow::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .with_context(|| path.display().to_string())
}

#[test]
fn private_keys_are_their_owners_alone() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "2G"])?;
    for dir in ["mon.a", "mon.a/store", "osd.0"].map(|name| cluster.dir().join(name)) {
        let inside = fs::read_dir(&dir)?
            .map(|entry| Ok(entry?.path()))
            .collect::<anyhow::Result<Vec<_>>>()?;
        for path in inside.iter().chain([&dir]).filter(|path| !path.ends_with("data")) {
            let mode = fs::metadata(path)?.permissions().mode();
            ensure!(mode & 0o077 == 0, "{} has mode {mode:o}", path.display());
        }
    }
    // Whatever is wrong is refused with the command that mends it.
    let mend = |command: &mut Command, path: &Path, remedy: &str| -> anyhow::Result<()> {
        let remedy = format!("{remedy} {}", path.display());
        says(&fails(command)?, &["private keys", &format!("type: {remedy}\n")])?;
        run(Command::new("sh").args(["-c", &remedy]))?;
        Ok(())
    };
    for (kind, name) in [("osd", "osd.0"), ("mon", "mon.a")] {
        cluster.dev("stop", name)?;
        let dir = cluster.dir().join(name);
        set_mode(&dir, 0o755)?;
        set_mode(&dir.join("keyring.nacre"), 0o644)?;
        mend(&mut daemon(kind, &dir), &dir, "chmod -R go=")?;
        set_mode(&dir.join("keyring.nacre"), 0o640)?;
        mend(&mut daemon(kind, &dir), &dir.join("keyring.nacre"), "chmod 600")?;
    }
    cluster.dev("start", "mon.a")?;
    cluster.dev("start", "osd.0")?;
    let admin = cluster.dir().join("admin.nacre");
    set_mode(&admin, 0o644)?;
    mend(&mut cluster.command(&["status"]), &admin, "chmod 600")?;
    cluster.nacre(&["status"])?;
    Ok(())
}

#[test]
fn the_credential_file_is_found_where_it_usually_is() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    let home = cluster.path("home");
    let status = || {
        let mut command = Command::new(nacre());
        command.arg("status").env_remove("NACRE_CLUSTER").env("HOME", &home);
        command
    };
    let own = home.join(".config/nacre/admin.nacre");
    if !Path::new("/etc/nacre/admin.nacre").exists() {
        let places = [
            "--cluster",
            "$NACRE_CLUSTER",
            own.to_str().context("UTF-8")?,
            "/etc/nacre/admin.nacre",
        ];
        says(&fails(&mut status())?, &[&places[..], &["nacre auth get", "nacre dev up"]].concat())?;
    }
    fs::create_dir_all(home.join(".config/nacre"))?;
    fs::copy(cluster.dir().join("admin.nacre"), &own)?;
    run(&mut status())?;
    // What is named goes first.
    says(&fails(status().args(["--cluster", "other.nacre"]))?, &["other.nacre"])
}

#[test]
fn an_osd_is_ready_without_a_quorum_and_says_what_it_waits_for() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = with_image()?;
    cluster.dev("stop", "osd.0")?;
    cluster.dev("stop", "mon.a")?;
    let path = cluster.path("notify");
    let notify = UnixDatagram::bind(&path)?;
    notify.set_read_timeout(Some(SECOND))?;
    let mut osd = daemon("osd", &cluster.dir().join("osd.0"));
    let osd = Piped::start(osd.env("NOTIFY_SOCKET", &path))?;
    let mut told = String::new();
    let mut wait_told = |line: &str| {
        wait_for(line, 30 * SECOND, || {
            let mut buffer = [0; 4096];
            if let Ok(length) = notify.recv(&mut buffer) {
                told += &format!("{}\n", String::from_utf8_lossy(&buffer[..length]).trim_end());
            }
            Ok(told.lines().any(|told| told == line))
        })
        .with_context(|| told.clone())?;
        Ok::<_, anyhow::Error>(told.clone())
    };
    let told = wait_told("READY=1")?;
    says(&told, &["EXTEND_TIMEOUT_USEC=", "STATUS=listening, and waiting"])?;
    ensure!(!told.contains("STATUS=up"), "without a monitor: {told}");
    cluster.dev("start", "mon.a")?;
    wait_told("STATUS=up")?;
    ensure!(osd.is_alive(), "it has ended");
    Ok(())
}

#[test]
fn a_cluster_that_is_up_serves_every_pg() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = with_image()?;
    for _ in 0..3 {
        run(Command::new(nacre()).args(["dev", "down", "--dir"]).arg(cluster.dir()))?;
        cluster.dev_up(&[])?;
        let states = cluster.pg_states()?;
        let active =
            states.iter().filter(|state| state.split('+').any(|word| word == "active")).count();
        ensure!(active > 0 && active == states.len(), "only {active} PGs are active: {states:?}");
    }
    Ok(())
}
