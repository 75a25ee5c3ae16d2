//! The first minutes with an installed binary: the quick start, the demo and shell completion.

use anyhow::{Context as _, ensure};
use nacre_tests::cluster::{Cluster, alive, alone, says, wait_for};
use nacre_tests::mounts::can_mount;
use nacre_tests::node::unmount_below;
use nacre_tests::page::type_page;
use nacre_tests::tool::{installed, nacre, run};
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::process::{Command, Stdio};
use std::time::Duration;

const UP: &[&str] = &["dev", "up", "--demo", "--dir", "cluster"];
const DOWN: &[&str] = &["dev", "down", "--dir", "cluster"];

/// Dropping it removes the mounts.
struct Demo(Cluster);

impl Demo {
    fn up(s3_port: u16) -> anyhow::Result<Demo> {
        Cluster::up(&["--demo", "--size", "1G", "--s3-port", &s3_port.to_string()]).map(Demo)
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        unmount_below(&self.0.path(""));
    }
}

fn pids(cluster: &Cluster) -> anyhow::Result<Vec<i32>> {
    cluster.daemons()?.iter().map(|name| cluster.pid(name)).collect()
}

fn kill(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let pid = cluster.pid(name)?;
    cluster.signal(name, libc::SIGKILL)?;
    wait_for("the process to end", Duration::from_secs(60), || Ok(!alive(pid)))
}

#[test]
fn every_command_of_the_quick_start_works() -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let Demo(cluster) = &Demo::up(0)?;
    let (names, started) = (cluster.daemons()?, pids(cluster)?);
    let output: String = type_page(cluster, include_str!("../../docs/quickstart.md"))?;
    says(
        &output,
        &[
            "/login?code=",
            "read 1048576/1048576 bytes",
            "hello from the first mount",
            "3893 numbers.txt",
            "OSD_DOWN",
            "<-- the cause",
            "all, as the client saw it",
        ],
    )?;
    ensure!(!started.into_iter().any(alive), "'dev down' left a process");
    for log in names.iter().map(|name| cluster.log(name)) {
        ensure!(!log.contains("panicked at"), "{log}");
    }
    Ok(())
}

#[test]
fn the_demo_avoids_a_taken_port_and_restores_only_what_is_missing() -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() || !installed("curl") {
        return Ok(());
    }
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let Demo(cluster) = &Demo::up(taken.local_addr()?.port())?;
    let path = |name: &str| cluster.dir().join(name);
    let read = |name: &str| fs::read_to_string(path(name));
    let (variables, started) = (read("s3.env")?, pids(cluster)?);
    ensure!(!variables.contains(&format!("{} ", taken.local_addr()?)));
    fs::write(path("files/kept"), "content")?;
    File::open(path("files/kept"))?.sync_all()?;

    let output = cluster.nacre(UP)?;
    ensure!(pids(cluster)? == started && read("s3.env")? == variables);
    let link = read("dashboard.url")?;
    let (_, secret) = link.trim().split_once("code=").context("no login code")?;
    ensure!(!output.contains(secret) && !cluster.log("dashboard").contains(secret));
    for file in ["s3.env", "dashboard.url"] {
        ensure!(path(file).metadata()?.mode() & 0o077 == 0, "others can read {file}");
    }

    for name in ["nbd", "s3", "files", "dashboard"] {
        kill(cluster, name)?;
    }
    // A process ID that another program has by now.
    fs::copy(path("pids/mon.a"), path("pids/dashboard"))?;
    let demo = cluster.json(UP)?;
    ensure!(demo["skipped"] == serde_json::json!({}), "{demo}");
    cluster.assert_alive()?;
    ensure!(read("s3.env")?.lines().last() == variables.lines().last(), "the key has changed");
    ensure!(read("files/kept")? == "content");
    let field = |name: &str| demo[name].as_str().context("a field is missing");
    says(&run(Command::new("nbdinfo").arg("--size").arg(field("nbd_uri")?))?, &["1073741824"])?;
    let get = |url: &str| run(Command::new("curl").args(["-sSL", "--noproxy", "*", "-b", "", url]));
    says(&get(&format!("{}/absent", field("s3_endpoint")?))?, &["<Error>"])?;
    says(&get(&format!("{}/", field("s3_console")?))?, &["console.js"])?;
    says(&get(read("dashboard.url")?.trim())?, &["Overview"])?;
    cluster.dev("stop", "osd.1")?;
    wait_for("the dashboard to advise 'dev start'", Duration::from_secs(60), || {
        let page = get(read("dashboard.url")?.trim())?;
        Ok(page.contains("nacre dev start osd.1") && !page.contains("nacre host start"))
    })?;
    cluster.dev("start", "osd.1")?;

    cluster.line("config set global mon_allow_pool_delete true")?;
    cluster.line("pool rm s3 s3 --yes-i-really-really-mean-it")?;
    cluster.nacre(UP)?;
    let keys = cluster.json(&["s3", "key", "ls"])?;
    says(&read("s3.env")?, &[keys[0]["access_key"].as_str().context("no new key")?])?;

    kill(cluster, "nbd")?;
    fs::remove_file(path("nbd.sock"))?;
    fs::write(path("nbd.sock"), "not a socket")?;
    let demo = cluster.json(UP)?;
    ensure!(demo["skipped"]["image"].is_string() && demo["s3_endpoint"].is_string(), "{demo}");

    kill(cluster, "files")?;
    cluster.nacre(DOWN)?;
    ensure!(cluster.daemons()?.is_empty() && !path("files").try_exists()?);
    Ok(())
}

#[test]
fn a_development_cluster_resumes_without_its_removed_osd() -> anyhow::Result<()> {
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.line("device eject osd.1 --dir cluster")?;
    cluster.line("osd rm osd.1 --yes-i-really-mean-it")?;
    cluster.nacre(DOWN)?;
    let log = cluster.path("status.log");
    let mut status = cluster.command(&["status", "--timeout", "120"]);
    let mut status = status.stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?;
    wait_for("advice to start the cluster", Duration::from_secs(60), || {
        Ok(fs::read_to_string(&log)?.contains("nacre dev up"))
    })?;
    cluster.line("dev up --dir cluster")?;
    ensure!(status.wait()?.success(), "'status' did not wait for the cluster");
    ensure!(cluster.daemons()? == ["mon.a", "osd.0", "osd.2"]);
    Ok(())
}

#[test]
fn a_revoked_osd_returns_with_the_command_that_was_printed() -> anyhow::Result<()> {
    let cluster = Cluster::up(&["--size", "1G", "--osds", "1"])?;
    let advice = cluster.line("auth rm osd.0")?;
    says(&advice, &["keep its disk"])?;
    cluster.nacre(DOWN)?;
    cluster.line_fails("dev up --dir cluster", &["partly started", "revoked"])?;
    let command = advice.split('`').nth(1).and_then(|line| line.strip_prefix("nacre "));
    cluster.line(&command.context("no command")?.replace("OSD_DIRECTORY", "cluster/osd.0"))?;
    cluster.dev_up(&[])?;
    cluster.assert_alive()
}

/// What bash offers for the last word of a line.
fn complete(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    const SCRIPT: &str = r#"source <(nacre completions bash)
        [[ $(complete -p nacre) =~ -F\ ([^ ]+) ]]
        COMP_WORDS=(nacre "$@") COMP_CWORD=$# COMP_TYPE=9
        "${BASH_REMATCH[1]}" nacre "${!#}"
        echo -n "${COMPREPLY[*]}""#;
    run(Command::new("bash")
        .args(["-c", SCRIPT, "bash", "--cluster", "cluster/admin.nacre"])
        .args(line.split(' '))
        .env("PATH", format!("{}:/usr/bin", cluster.path("").display()))
        .current_dir(cluster.path("")))
}

#[test]
fn bash_completes_commands_and_the_names_of_a_cluster() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    symlink(nacre(), cluster.path("nacre"))?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "1"])?;
    for image in ["rbd/vm1", "rbd/vm$(id)", "rbd/other"] {
        cluster.nacre(&["image", "create", image, "--size", "1M"])?;
    }
    for (line, expected) in [
        ("ima", "image"),
        ("dev up --dem", "--demo"),
        ("pool get r", "rbd"),
        ("pg ls --pool r", "rbd"),
        ("image info r", "rbd/"),
        ("image info rbd/v", "rbd/vm1"),
        ("image export rbd/o", "rbd/other"),
        ("image info absent/", ""),
        ("osd out o", "osd.0 osd.1 osd.2"),
    ] {
        assert_eq!(complete(&cluster, &format!("--timeout 60 {line}"))?, expected, "{line}");
    }
    cluster.nacre(DOWN)?;
    assert_eq!(complete(&cluster, "pool get r")?, "");
    Ok(())
}
