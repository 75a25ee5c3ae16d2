//! The clients of a file system as an operator sees them: listed, evicted, and named in health.
//! Every mount uses the credential that the manual prescribes.

use anyhow::{Context as _, Result, ensure};
use nacre_admin::fs_clients::{Client, Clients};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::mounts::can_mount;
use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
const WEB: &str = "web.nacre";

/// A child process that is killed when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Mount {
    dir: PathBuf,
    process: Process,
}

impl Mount {
    fn new(cluster: &Cluster, credential: &str, name: &str) -> Result<Mount> {
        let (dir, log) = (cluster.path(name), cluster.path(&format!("{name}.log")));
        fs::create_dir_all(&dir)?;
        let output = File::create(&log)?;
        let mut command = cluster.command(&["--cluster", credential, "fs", "mount", "files"]);
        command.arg(&dir).arg("--foreground").stdin(Stdio::null());
        let process = Process(command.stdout(output.try_clone()?).stderr(output).spawn()?);
        let mount = Mount { dir, process };
        wait_for("the mount", TIMEOUT, || {
            Ok(fs::read_to_string(&log)?.lines().any(|line| line.starts_with("mounted")))
        })?;
        Ok(mount)
    }

    fn listed(&self, list: &Clients) -> Result<Client> {
        let dir = self.dir.to_string_lossy();
        let found = list.clients.iter().find(|client| client.mount.ends_with(&*dir));
        found.cloned().with_context(|| format!("{dir} is not in {list:?}"))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = self.process.0.kill();
        let _ = Command::new("umount").args(["-i", "-c", "--lazy"]).arg(&self.dir).output();
    }
}

fn credential(cluster: &Cluster, name: &str, osd: &str) -> Result<()> {
    let (entity, file) = (format!("client.{name}"), format!("{name}.nacre"));
    let osd = format!("osd={osd}");
    cluster.nacre(&["auth", "get", &entity, "--cap", "mon=allow r", "--cap", &osd, "-o", &file])?;
    Ok(())
}

fn cluster() -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G", "--fs"])?;
    credential(&cluster, "web", "allow rw pool=files.data")?;
    Ok(cluster)
}

fn list(cluster: &Cluster) -> Result<Clients> {
    cluster.told(&["fs", "client", "ls"])
}

/// Waits until `nacre health detail` has all of these words.
fn health_says(cluster: &Cluster, words: &[&str]) -> Result<()> {
    wait_for("a health check", TIMEOUT, || says(&health(cluster)?, words).map(|()| true))
}

fn health(cluster: &Cluster) -> Result<String> {
    let output = cluster.command(&["health", "detail", "--json"]).output()?;
    ensure!(!output.stdout.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn active_server(cluster: &Cluster) -> Result<String> {
    let status = cluster.json(&["fs", "status", "files"])?;
    Ok(format!("mds.{}", status["filesystems"][0]["mds"].as_str().context("no server")?))
}

#[test]
fn an_administrator_finds_the_holder_of_a_lock_and_evicts_it() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = cluster()?;
    let (one, two) = (Mount::new(&cluster, WEB, "one")?, Mount::new(&cluster, WEB, "two")?);
    fs::create_dir(one.dir.join("db"))?;
    let lock = File::create(one.dir.join("db/lock"))?;
    flock(&lock, FlockOperation::LockExclusive)?;
    let mut waiter =
        Process(Command::new("flock").arg(two.dir.join("db/lock")).arg("true").spawn()?);
    wait_for("a waiting lock", TIMEOUT, || Ok(list(&cluster)?.locks.len() == 2))?;
    let mut data = File::create(one.dir.join("db/data"))?;
    data.write_all(b"buffered")?;

    // A refused mount leaves no session.
    cluster.fails_saying(&["fs", "mount", "files", "one"], &["already"])?;
    let listed = list(&cluster)?;
    assert_eq!(listed.clients.len(), 2);
    let (holder, other) = (one.listed(&listed)?, two.listed(&listed)?);
    assert_eq!((holder.entity.as_str(), holder.read_only), ("client.web", false));
    assert!(holder.writing.iter().any(|file| file.path.as_deref() == Some("/db/data")));
    let locks: Vec<(u64, bool, Option<&str>)> =
        listed.locks.iter().map(|l| (l.client, l.waiting, l.file.path.as_deref())).collect();
    assert_eq!(locks, [(holder.id, false, Some("/db/lock")), (other.id, true, Some("/db/lock"))]);
    let table = cluster.nacre(&["--cluster", WEB, "fs", "client", "ls", "files"])?;
    says(&table, &["client.web", "/db/data", "flock write", "waiting"])?;

    let id = holder.id.to_string();
    cluster.fails_saying(
        &["--cluster", WEB, "fs", "client", "evict", "files", &id],
        &["mon=allow rw"],
    )?;
    cluster.fails_saying(&["fs", "client", "evict", "files", "999"], &["no client 999"])?;
    cluster.fails_saying(&["fs", "client", "ls", "nothing"], &["no file system 'nothing'"])?;
    assert!(waiter.0.try_wait()?.is_none());
    cluster.nacre(&["fs", "client", "evict", "files", &id])?;
    wait_for("the lock to pass on", TIMEOUT, || Ok(waiter.0.try_wait()?.is_some()))?;
    assert!(waiter.0.wait()?.success());
    assert!(list(&cluster)?.clients.iter().all(|client| client.id != holder.id));
    says(&cluster.nacre(&["osd", "blocklist", "ls"])?, &[&holder.instance])?;
    assert!(data.write_all(b"late").and_then(|()| data.sync_all()).is_err());

    health_says(&cluster, &["FS_DATA_LOST", "client.web", "/one", "/db/data"])?;
    cluster.dev("kill", &active_server(&cluster)?)?;
    health_says(&cluster, &["MDS_INSUFFICIENT_STANDBY", "FS_DATA_LOST", "/db/data"])?;
    assert_eq!(two.listed(&list(&cluster)?)?.id, other.id);
    cluster.fails_saying(&["--cluster", WEB, "fs", "client", "clear-losses"], &["allow rw"])?;
    cluster.nacre(&["fs", "client", "clear-losses"])?;
    assert!(!health(&cluster)?.contains("FS_DATA_LOST"));
    cluster.assert_no_panic()
}

#[test]
fn a_dead_mount_is_evicted_and_the_servers_go_on() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = cluster()?;
    let (mut one, two) = (Mount::new(&cluster, WEB, "one")?, Mount::new(&cluster, WEB, "two")?);
    let mut file = File::create(one.dir.join("log"))?;
    file.write_all(b"synced")?;
    file.sync_all()?;
    one.process.0.kill()?;
    let mut reader =
        Process(Command::new("grep").args(["-q", "synced"]).arg(two.dir.join("log")).spawn()?);
    wait_for("the eviction", TIMEOUT, || Ok(reader.0.try_wait()?.is_some()))?;
    assert!(reader.0.wait()?.success());
    health_says(&cluster, &["FS_DATA_LOST", "lost writes to /log"])?;
    cluster.assert_alive()
}

#[test]
fn a_file_system_that_fails_is_reported_and_stops_no_other() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = cluster()?;
    let server = active_server(&cluster)?;
    cluster.dev("kill", if server == "mds.a" { "mds.b" } else { "mds.a" })?;
    health_says(&cluster, &["MDS_INSUFFICIENT_STANDBY"])?;
    let mount = Mount::new(&cluster, WEB, "one")?;
    let set_caps =
        |osd: &str| cluster.nacre(&["auth", "caps", &server, "--cap", "mon=allow r", "--cap", osd]);
    // First it cannot read the second file system, then it cannot write it.
    let own = "osd=allow * pool=files.meta, allow * pool=files.data";
    set_caps(own)?;
    cluster.nacre(&["fs", "create", "second"])?;
    health_says(&cluster, &["FS_FAILED", "'second' cannot be served"])?;
    set_caps(&format!("{own}, allow r"))?;
    fs::write(mount.dir.join("file"), "goes on")?;
    File::open(mount.dir.join("file"))?.sync_all()?;
    set_caps("osd=allow *")?;
    wait_for("the recovery", TIMEOUT, || Ok(!health(&cluster)?.contains("FS_FAILED")))?;
    cluster.nacre(&["fs", "client", "ls", "second"])?;
    ensure!(nacre_tests::cluster::alive(cluster.pid(&server)?), "{}", cluster.log(&server));
    Ok(())
}

#[test]
fn caps_decide_who_mounts_and_who_locks() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = cluster()?;
    credential(&cluster, "reader", "allow r pool=files.data")?;
    credential(&cluster, "other", "allow rw pool=other")?;
    let (writer, reader) =
        (Mount::new(&cluster, WEB, "rw")?, Mount::new(&cluster, "reader.nacre", "ro")?);
    fs::write(writer.dir.join("old"), "content")?;
    renameat_with(CWD, writer.dir.join("old"), CWD, writer.dir.join("new"), RenameFlags::WHITEOUT)?;
    for mount in [&writer, &reader] {
        let whiteout = fs::symlink_metadata(mount.dir.join("old"))?;
        assert!(whiteout.file_type().is_char_device() && whiteout.rdev() == 0);
    }
    let file = File::open(reader.dir.join("new"))?;
    assert!(flock(&file, FlockOperation::NonBlockingLockExclusive).is_err());
    flock(&file, FlockOperation::NonBlockingLockShared)?;
    assert!(reader.listed(&list(&cluster)?)?.read_only);

    let other = |args: &[&str]| {
        fails(&mut cluster.command(&[&["--cluster", "other.nacre", "fs"], args].concat()))
    };
    says(&other(&["client", "ls"])?, &["osd=allow r pool=files.data"])?;
    fs::create_dir(cluster.path("none"))?;
    says(&other(&["mount", "files", "none", "--foreground"])?, &["osd=allow rw pool=files.data"])
}
