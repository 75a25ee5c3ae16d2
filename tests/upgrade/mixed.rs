//! Daemons of a release and of this build side by side, under the load of old clients.

use crate::clients::Clients;
use crate::load::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::mounts::can_mount;
use nacre_tests::node::{NodeDaemon, Process, is_root};
use nacre_tests::releases::{self, Release};
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use nacre_types::{Feature, Level};
use std::fs;
use std::path::Path;
use std::process::Command;

const ORDERS: [[&str; 3]; 6] = [
    ["mon", "osd", "mds"],
    ["osd", "mon", "mds"],
    ["mds", "osd", "mon"],
    ["mon", "mds", "osd"],
    ["osd", "mds", "mon"],
    ["mds", "mon", "osd"],
];

/// A command of `program`, which may be another one than the cluster's.
pub fn command(cluster: &Cluster, program: &Path, line: &str) -> Command {
    let mut command = Command::new(program);
    command.args(line.split(' ')).env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"));
    command.current_dir(cluster.path(""));
    command
}

fn start(cluster: &Cluster, program: &Path, daemon: &str) -> Command {
    command(cluster, program, &format!("dev start {daemon} --dir cluster"))
}

/// Kills every daemon in turn, and starts it again as `program`.
pub fn replace(
    cluster: &Cluster,
    order: [&str; 3],
    program: &Path,
    progress: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let daemons = cluster.daemons()?;
    for kind in order {
        for daemon in daemons.iter().filter(|daemon| daemon.starts_with(kind)) {
            cluster.dev("kill", daemon)?;
            run(&mut start(cluster, program, daemon))?;
            progress()?;
            cluster.wait_clean(TIMEOUT)?;
        }
    }
    Ok(())
}

fn old_clients_work_through(orders: &[[&str; 3]]) -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    releases::for_each_compatible(|old| upgrade_downgrade_and_finish(old, orders))
}

fn upgrade_downgrade_and_finish(old: &Release, orders: &[[&str; 3]]) -> Result<()> {
    let (new, newest) = (nacre(), Level::NEWEST);
    let mut cluster = Cluster::of(old.program.clone(), &["--size", "1G", "--mons", "3", "--fs"])?;
    let clients = Clients::connect(&mut cluster, 8, 8)?;
    let (cluster, load) = (clients.cluster(), clients.start_load()?);
    let progress = || load.wait_progress();
    let refusal = |line: &str| fails(&mut command(cluster, &new, line));
    let lacks_plans = !Level::new(old.level.into()).has(Feature::Plans);
    for &order in orders {
        replace(cluster, order, &new, &progress)?;
        replace(cluster, order, &old.program, &progress)?;
        if old.is_below_newest_level() {
            says(&refusal("upgrade finish")?, &[&format!("level {}", old.level), "install"])?;
        }
    }
    if lacks_plans {
        says(&refusal("osd out 0 --plan")?, &["too old"])?;
    }
    replace(cluster, ["mon", "none", "none"], &new, &progress)?;
    if lacks_plans {
        says(&refusal("osd out 0 --plan")?, &["upgrade finish"])?;
        assert_eq!(cluster.json(&["osd", "dump"])?["osds"][0]["in"], 1);
    }
    if old.is_below_newest_level() {
        let version = run(Command::new(&old.program).arg("--version"))?;
        let runs = format!("osd.0 runs {}", version.split_whitespace().nth(1).unwrap_or("?"));
        let install = format!("install {}", newest.release());
        says(&refusal("upgrade finish")?, &[&runs, "mds.a", &install])?;
    }
    replace(cluster, ["osd", "mds", "none"], &new, &progress)?;
    says(&run(&mut command(cluster, &new, "upgrade finish"))?, &[&format!("level {newest}")])?;
    // A release of the same level can return after `finish`.
    let last = if old.is_below_newest_level() { &new } else { &old.program };
    replace(cluster, ORDERS[2], last, &progress)?;
    let require = format!("upgrade require-clients {newest}");
    if old.is_below_newest_level() {
        let mut refused = String::new();
        wait_for("the monitors to know their clients", TIMEOUT, || {
            refused = refusal(&require)?;
            Ok(!refused.contains("has just started"))
        })?;
        says(&refused, &["older clients are connected", "client.old"])?;
    } else {
        wait_for("the monitors to know their clients", TIMEOUT, || {
            run(&mut command(cluster, &new, &require)).map(|_| true)
        })?;
        progress()?;
    }
    load.verify()
}

#[test]
fn old_clients_work_through_an_upgrade_a_downgrade_and_finish() -> Result<()> {
    old_clients_work_through(&ORDERS[1..2])
}

#[test]
#[ignore = "long"]
fn old_clients_work_through_upgrades_in_every_order() -> Result<()> {
    old_clients_work_through(&ORDERS)
}

#[test]
#[ignore = "needs a release of level 1"]
fn what_is_too_old_is_refused_with_what_to_install() -> Result<()> {
    let _alone = alone();
    let old = releases::of_level(1)?;
    let mut cluster = Cluster::of(old.program.clone(), &["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "8"])?;
    fs::write(cluster.path("raw"), noise(1, 100))?;
    cluster.dev("stop", "osd.2")?;
    cluster.use_program(nacre());
    for daemon in ["mon.a", "osd.0", "osd.1"] {
        cluster.dev("stop", daemon)?;
        cluster.dev("start", daemon)?;
    }
    says(&cluster.nacre(&["upgrade", "finish"])?, &[&format!("level {}", Level::NEWEST), "osd.2"])?;
    let install = format!("install {}", Level::NEWEST.release());
    let mut late = command(&cluster, &old.program, "daemon osd --dir cluster/osd.2");
    let late = Process::start(&mut late, &cluster.path("late.log"))?;
    wait_for("health to name it", TIMEOUT, || {
        let words = ["DAEMON_BELOW_LEVEL", "osd.2 knows level 1", &install];
        says(&cluster.nacre(&["health", "detail"])?, &words).map(|()| true)
    })?;
    assert_eq!(cluster.json(&["osd", "dump"])?["osds"][2]["up"], 0);
    wait_for("explain to name the cause", TIMEOUT, || {
        let said = cluster.command(&["explain", "osd", "2"]).output()?.stdout;
        says(&String::from_utf8(said)?, &["too old", &install]).map(|()| true)
    })?;
    drop(late);
    cluster.dev("start", "osd.2")?;
    cluster.wait_clean(TIMEOUT)?;

    let put = || command(&cluster, &old.program, "object put rbd/o raw");
    for scope in [&["--pool", "rbd"][..], &[]] {
        let require =
            |level| cluster.nacre(&[&["upgrade", "require-clients", level], scope].concat());
        run(&mut put())?;
        wait_for("the old client to be gone", TIMEOUT, || require("2").map(|_| true))?;
        says(&fails(&mut put())?, &["requires level 2", "upgrade it to Nacre 0.2.0"])?;
        cluster.nacre(&["object", "put", "rbd/o", "raw"])?;
        require("1")?;
    }
    cluster.assert_alive()
}

#[test]
fn a_device_stays_through_finish_and_a_new_node_daemon_takes_it_from_the_old_keeper() -> Result<()>
{
    let _alone = alone();
    if !is_root() {
        return Ok(());
    }
    releases::for_each_compatible(keep_a_device)
}

fn keep_a_device(old: &Release) -> Result<()> {
    let mut cluster = Cluster::of(old.program.clone(), &["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "8"])?;
    cluster.nacre(&["image", "create", "rbd/disk", "--size", "8M"])?;
    let (root, admin) = (cluster.path("host"), cluster.dir().join("admin.nacre"));
    let mut node = NodeDaemon::of(old.program.clone(), &root, &admin, &[])?;
    let device = node.map("rbd/disk")?;
    let write = |block: u64| {
        fs::write(root.join("block"), noise(block + 1, 4096))?;
        let (to, at) = (format!("of={}", device.display()), format!("seek={block}"));
        let dd = ["if=block", &to, &at, "bs=4k", "oflag=direct", "conv=nocreat,fsync"];
        run(Command::new("dd").args(dd).current_dir(&root))
    };
    write(0)?;
    cluster.use_program(nacre());
    replace(&cluster, ORDERS[0], &nacre(), &|| write(0).map(drop))?;
    cluster.nacre(&["upgrade", "finish"])?;
    write(1)?;
    node.stop()?;
    node.use_program(nacre());
    node.restart()?;
    write(2)?;
    node.unmap("rbd/disk")?;
    cluster.nacre(&["image", "export", "rbd/disk", "copy"])?;
    let expected: Vec<u8> = (1..=3).flat_map(|seed| noise(seed, 4096)).collect();
    ensure!(fs::read(cluster.path("copy"))?.starts_with(&expected), "the image differs");
    Ok(())
}
