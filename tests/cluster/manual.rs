//! Runs the command blocks of the operations pages that no other test runs.

use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::files::{Mounted, with_files};
use nacre_tests::node::Process;
use nacre_tests::page::{blocks, type_page};
use nacre_tests::tool::{nacre, run};
use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

fn cluster_with(pool: &str) -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", pool, "--pg-num", "4"])?;
    cluster.wait_clean(TIMEOUT)?;
    Ok(cluster)
}

#[test]
fn maintenance_and_troubleshooting() -> Result<()> {
    let _alone = alone();
    let cluster = cluster_with("first")?;
    let pages = [
        include_str!("../../docs/operations/maintenance.md"),
        include_str!("../../docs/operations/troubleshooting.md"),
    ];
    says(&type_page(&cluster, &pages.concat())?, &["pool 'rbd' removed", "client.web is removed"])?;
    says(&cluster.nacre(&["health"])?, &["noout"])?;
    says(&fs::read_to_string(cluster.path("map.txt"))?, &["choose_total_tries 200", "rule fast"])
}

#[test]
fn images() -> Result<()> {
    let _alone = alone();
    let cluster = cluster_with("rbd")?;
    for image in ["rbd/db", "rbd/log"] {
        cluster.nacre(&["image", "import", "/etc/passwd", image])?;
    }
    type_page(&cluster, include_str!("../../docs/operations/images.md"))?;
    cluster.nacre(&["image", "export", "fast/test", "copy"])?;
    assert!(fs::read(cluster.path("copy"))?.starts_with(&fs::read("/etc/passwd")?));
    says(&cluster.nacre(&["image", "ls", "rbd/web"])?, &["db"])
}

#[test]
fn s3_gateways() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let port = free_port()?;
    let page = include_str!("../../docs/operations/s3.md").replace(":7443", &format!(":{port}"));
    // The page starts the gateway in the background, where the shell would not notice a failure.
    let wait = format!("until (: </dev/tcp/127.0.0.1/{port}); do kill -0 $!; sleep 0.2; done");
    let printed = type_page(&cluster, &format!("{page}```\n{wait}\n```"))?;
    says(&printed, &["100 GiB", "looked at 0 buckets", "version 2 of key 'backups'"])?;
    says(&fs::read_to_string(cluster.path("ca.crt"))?, &["BEGIN CERTIFICATE"])
}

#[test]
fn file_system_clients() -> Result<()> {
    with_files(|cluster| {
        let mount = Mounted::new(cluster, "web")?;
        fs::write(mount.path("file"), "data")?;
        let page = include_str!("../../docs/operations/filesystem-clients.md");
        let shown = blocks(page, "console").concat();
        let typed: Vec<&str> = shown.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
        let printed = type_page(cluster, &format!("```\n{}\n```", typed.join("\n")))?;
        says(&printed, &["LAST HEARD", "evicted client 1 (client.web at"])
    })
}

/// Its three hosts are loopback addresses, and each has a directory for `/var/lib/nacre`.
#[test]
fn manual_install() -> Result<()> {
    let _alone = alone();
    let folder = tempfile::tempdir()?;
    let page = include_str!("../../docs/operations/install-manual.md");
    let [bootstrap, mon, admin, osd, mds] = blocks(page, "")[..] else {
        anyhow::bail!("the page has other blocks than this test expects");
    };
    std::os::unix::fs::symlink(nacre(), folder.path().join("nacre"))?;
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", &line.replace("10.0.0.", "127.0.21.")]).current_dir(folder.path());
        command.env_clear().env("HOME", folder.path());
        command.env("PATH", format!("{}:/usr/bin:/usr/sbin", folder.path().display()));
        command
    };
    let mut daemons = Vec::new();
    let mut type_on = |host: u8, block: &str| -> Result<()> {
        let name = char::from(b'a' + host - 1);
        for line in block.lines() {
            let line = line
                .replace("/var/lib/nacre", &format!("h{host}"))
                .replace("/dev/nvme1n1", &format!("h{host}.disk"))
                .replace("mon.a", &format!("mon.{name}"))
                .replace("--address 10.0.0.1", &format!("--address 10.0.0.{host}"))
                .replace("osd format", &format!("osd format --host h{host}"));
            if line.starts_with("nacre daemon") {
                daemons
                    .push(Process(shell(&format!("exec {line}")).stderr(Stdio::null()).spawn()?));
            } else {
                run(&mut shell(&line))?;
            }
        }
        Ok(())
    };
    type_on(1, bootstrap)?;
    for host in 1..=3 {
        type_on(
            host,
            "mkdir /var/lib/nacre\nmv cluster/mon.a /var/lib/nacre\ntruncate -s 1G /dev/nvme1n1",
        )?;
        type_on(host, mon)?;
    }
    type_on(1, admin)?;
    type_on(1, "cp -p cluster/admin.nacre .")?;
    (1..=3).try_for_each(|host| type_on(host, osd))?;
    type_on(1, mds)?;
    wait_for("the OSDs", TIMEOUT, || Ok(run(&mut shell("nacre status"))?.contains("3 up")))?;
    run(&mut shell("nacre pool create p --pg-num 4; nacre object put p/o /etc/passwd"))?;
    run(&mut shell("nacre object get p/o - | cmp - /etc/passwd"))?;
    wait_for("the MDS", TIMEOUT, || Ok(run(&mut shell("nacre versions"))?.contains("mds.a")))
}
