//! The manual's upgrade page, line by line, on three machines that serve block, file and S3 clients.

use crate::load::{FileWriter, Gateway, TIMEOUT, verify_files};
use anyhow::{Result, ensure};
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machine_mount::{CREDENTIALS, Mount};
use nacre_tests::machines::{Machines, lines_of};
use nacre_tests::mounts::can_mount;
use nacre_tests::node::Process;
use nacre_tests::releases::{self, Release};
use nacre_tests::tool::{nacre, run};
use nacre_tests::writer::{Writer, verify};
use nacre_types::Level;
use std::time::Duration;

const HOSTS: [&str; 3] = ["1", "2", "3"];

const WAIT_MAX: Duration = Duration::from_secs(2);
/// A mount's cached names time out within its lease of 3 s. The rest is for attaching.
const LEASE_AND_ATTACHMENT: Duration = Duration::from_millis(3_500);

const SERVERS: &str = "
    nacre mds create a --dir h1/mds.a --address 127.0.1.1:6900
    nacre mds create b --dir h2/mds.b --address 127.0.1.2:6900";

const DEFAULT_POOLS: &str = "nacre fs create files";

/// The old releases are built without optimization. Their OSDs then take 1.5 s to peer the 256 PGs of
/// the default pools, where a release build takes 0.2 s. With 88 PGs, they still take longer than that.
const SMALL_POOLS: &str = "
    nacre pool create s3 --pg-num 8 --application rgw
    nacre pool create files.meta --pg-num 8 --application cephfs
    nacre pool create files.data --pg-num 8 --application cephfs
    nacre fs create files --metadata-pool files.meta --data-pool files.data";

/// Follows the install page with the old release. 0.1.0 has no `nacre check`.
fn install(machines: &mut Machines) -> Result<()> {
    let lines = lines_of(include_str!("../../docs/operations/install.md"));
    for (host, line) in lines.filter(|(_, line)| !line.starts_with("nacre check")) {
        machines.types(host, line)?;
    }
    machines.types("1", SERVERS)?;
    machines.types("1", CREDENTIALS)?;
    for host in HOSTS {
        machines.types(
            host,
            &format!("nacre host stop --dir h{host}; nacre host start --dir h{host}"),
        )?;
    }
    wait_for("health", TIMEOUT, || Ok(machines.types("1", "nacre health")?.contains("HEALTH_OK")))
}

/// The longest that a request has waited.
struct Waits {
    files: Duration,
    others: Duration,
}

/// The options of a mount that caches no names, as none of 0.1.0 does.
fn without_cache(old: &Release) -> &'static str {
    if old.level > 1 { "--no-metadata-cache" } else { "" }
}

fn upgrade_under_load(old: &Release, pools: &str, mount_options: &str) -> Result<Waits> {
    let mut machines = Machines::new(&old.program, "127.0.1")?;
    install(&mut machines)?;
    std::os::unix::fs::symlink(nacre(), machines.path("nacre"))?;
    let socket = machines.path("nbd.sock");
    let mut serve =
        machines.shell("1", "exec nacre --cluster block.nacre nbd serve --unix nbd.sock");
    let _gateway = Process::start(&mut serve, &machines.path("nbd.log"))?;
    wait_for("the gateway", TIMEOUT, || {
        Ok(std::os::unix::net::UnixStream::connect(&socket).is_ok())
    })?;
    machines.types("1", pools)?;
    let mount = Mount::start_at(&mut machines, "mnt", mount_options, TIMEOUT)?;
    let uncached = Mount::start_at(&mut machines, "uncached", without_cache(old), TIMEOUT)?;
    let dirs = [mount.dir.join("first"), uncached.dir.join("second")];
    dirs.iter().try_for_each(std::fs::create_dir)?;
    let nacre_on_h1 =
        |args: &[&str]| machines.shell("1", &format!("exec nacre {}", args.join(" ")));
    let s3 = Gateway::of(machines.path(""), nacre_on_h1)?;
    let (objects, files) = (s3.start_load()?, dirs.clone().map(FileWriter::start));
    files.iter().try_for_each(FileWriter::wait_progress)?;
    let writer = Writer::start(socket.clone(), "rbd/vm1", 16_384, 4, None);
    writer.wait_writes(100, TIMEOUT)?;
    for (host, line) in lines_of(include_str!("../../docs/operations/upgrade.md")) {
        // These machines share one root. The suite `package` runs apt itself.
        let line = line.replace("apt install ./nacre.deb", "install -m 755 nacre /usr/bin/nacre");
        machines.types(host, &line)?;
        writer.wait_writes(10, TIMEOUT)?;
        files.iter().try_for_each(FileWriter::wait_progress)?;
    }
    let (known, [first, second]) = (writer.stop(), files.map(FileWriter::stop));
    let (files, others) = (first.1?.max(second.1?), [known.stall_max, s3.stop_load(objects)?]);
    println!("the longest block write and S3 request took {others:?}, and file {files:?}");
    verify_files(&dirs[0], first.0)?;
    verify_files(&dirs[1], second.0)?;
    machines.types("1", "nacre fs umount mnt; nacre fs umount uncached")?;
    ensure!(known.errors.is_empty(), "{:?}", known.errors);
    verify(&socket, "rbd/vm1", &known)?;
    says(&machines.types("1", "nacre versions")?, &[&format!("cluster level {}", Level::NEWEST)])?;
    for file in ["admin1.nacre", "h1/osd.0/keyring.nacre", "h2/mon.h2/keyring.nacre"] {
        let text = std::fs::read_to_string(machines.path(file))?;
        ensure!(text.matches("[[mon]]").count() == 3, "{file} does not list all monitors");
    }
    restarts_take_turns_and_wait_for_a_machine_that_is_down(&mut machines)?;
    Ok(Waits { files, others: others.into_iter().max().unwrap_or_default() })
}

fn restarts_take_turns_and_wait_for_a_machine_that_is_down(machines: &mut Machines) -> Result<()> {
    std::thread::scope(|scope| {
        let shells = HOSTS.map(|host| machines.shell(host, "nacre host restart"));
        let all = shells.map(|mut shell| scope.spawn(move || run(&mut shell)));
        all.into_iter().try_for_each(|thread| thread.join().expect("no panic").map(drop))
    })?;
    let (log, mut down) = (machines.types("1", "nacre log 1000")?, 0);
    let since = log.split_once("upgrade finish").map_or("", |(_, since)| since);
    ensure!(since.matches(" goes down").count() == 3, "not every OSD was restarted:\n{log}");
    for line in since.lines() {
        down += i32::from(line.contains(" goes down")) - i32::from(line.contains(" is up at"));
        ensure!(down <= 1, "two OSDs were down at once:\n{log}");
    }
    machines.types("3", "nacre host stop --dir h3")?;
    let mut by_hand = machines.shell("3", "exec nacre daemon osd --dir $PWD/h3/osd.2");
    let by_hand = Process::start(&mut by_hand, &machines.path("osd.log"))?;
    wait_for("the OSD", TIMEOUT, || {
        let log = std::fs::read_to_string(machines.path("osd.log"))?;
        Ok(log.contains("ready"))
    })?;
    says(&fails(&mut machines.shell("3", "nacre host restart"))?, &["osd.2 was not started by"])?;
    drop(by_hand);
    wait_for("it to be down", TIMEOUT, || {
        Ok(machines.types("1", "nacre health")?.contains("OSD_DOWN"))
    })?;
    let pid = std::fs::read(machines.path("h1/pids/mon.h1"))?;
    says(
        &fails(&mut machines.shell("1", "nacre host restart --wait 2"))?,
        &["gave up", "lack a copy"],
    )?;
    assert_eq!(std::fs::read(machines.path("h1/pids/mon.h1"))?, pid);
    Ok(())
}

#[test]
fn the_upgrade_page_works_and_no_client_sees_an_error() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    releases::for_each_compatible(|old| upgrade_under_load(old, DEFAULT_POOLS, "").map(drop))
}

#[test]
#[ignore = "a measurement: needs the release binary and an idle machine"]
fn no_request_waits_for_more_than_two_seconds_or_a_mounts_lease() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    releases::for_each_compatible(|old| {
        let Waits { files, others } = upgrade_under_load(old, SMALL_POOLS, without_cache(old))?;
        ensure!(files.max(others) <= WAIT_MAX, "a request waited for {:?}", files.max(others));

        // A mount must expire its cached names before it attaches to another metadata server, which
        // serves no mount until then. It is the old release's, so no later one can shorten this wait.
        if old.level > 1 {
            let Waits { files, others } = upgrade_under_load(old, SMALL_POOLS, "")?;
            ensure!(others <= WAIT_MAX, "a request waited for {others:?}");
            ensure!(files <= LEASE_AND_ATTACHMENT, "a file waited for {files:?}");
        }
        Ok(())
    })
}

/// Each binary reads the join tokens, credentials, settings and stores that the other one wrote.
#[test]
fn machines_of_two_releases_join_each_other() -> Result<()> {
    let _alone = alone();
    releases::for_each_compatible(join_each_other)
}

fn join_each_other(old: &Release) -> Result<()> {
    let mut machines = Machines::new(&old.program, "127.0.2")?;
    std::os::unix::fs::symlink(nacre(), machines.path("new"))?;
    std::os::unix::fs::symlink(&old.program, machines.path("old"))?;
    let install = |name: &str| format!("ln -sf ../{name} /usr/bin/nacre");
    machines.types("1", "nacre init --disk /dev/nvme1n1; nacre host add")?;
    machines.types("2", &format!("{}; nacre join TOKEN --disk /dev/nvme1n1", install("new")))?;
    machines.types("2", "nacre host add")?;
    machines.types("3", "nacre join TOKEN --disk /dev/nvme1n1")?;
    let downgrade =
        format!("nacre host stop --dir h2; {}; nacre host start --dir h2", install("old"));
    machines.types("2", &downgrade)?;
    machines.types("2", "nacre pool create rbd; nacre object put rbd/o /etc/passwd")?;
    wait_for("health", TIMEOUT, || Ok(machines.types("1", "nacre health")?.contains("HEALTH_OK")))
}

#[test]
fn a_machine_with_the_only_copy_restarts_only_by_force() -> Result<()> {
    let _alone = alone();
    let mut machines = Machines::new(&nacre(), "127.0.3")?;
    machines.types(
        "1",
        "nacre init --disk /dev/nvme1n1; nacre pool create one --size 2 --min-size 1",
    )?;
    machines.types("1", "nacre object put one/o /etc/passwd")?;
    let pid = |machines: &Machines| std::fs::read(machines.path("h1/pids/osd.0"));
    let before = pid(&machines)?;
    says(
        &fails(&mut machines.shell("1", "nacre host restart"))?,
        &["no copy to spare", "--force"],
    )?;
    assert_eq!(pid(&machines)?, before);
    machines
        .types("1", "nacre host restart --force; nacre object get one/o - | cmp - /etc/passwd")?;
    assert_ne!(pid(&machines)?, before);
    Ok(())
}
