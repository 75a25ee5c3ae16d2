//! Daemons whose directories are put back to an earlier moment, as by a snapshot of their machine.

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::page::{blocks, section};
use nacre_tests::tool::run;
use std::fs;
use std::process::Command;
use std::time::Duration;

const PAGE: &str = include_str!("../../docs/operations/restored-machines.md");
const TIMEOUT: Duration = Duration::from_secs(90);
const HOSTS: [[&str; 2]; 3] = [["mon.a", "osd.0"], ["mon.b", "osd.1"], ["mon.c", "osd.2"]];
const OBJECTS: u32 = 8;

/// A cluster with old objects and a credential, and with snapshots of these daemons.
fn with_snapshots(mons: &str, daemons: &[&str]) -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G", "--mons", mons])?;
    cluster.line("pool create rbd --pg-num 4")?;
    cluster.nacre(&["auth", "get", "client.gone", "--cap", "mon=allow *", "-o", "gone.nacre"])?;
    write(&cluster, "old")?;
    for daemon in daemons {
        cluster.signal(daemon, libc::SIGSTOP)?;
        let (from, to) = (cluster.dir().join(daemon), cluster.path(daemon));
        let copied = run(Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]));
        cluster.signal(daemon, libc::SIGCONT)?;
        copied?;
    }
    cluster.wait_clean(TIMEOUT)?;
    Ok(cluster)
}

fn write(cluster: &Cluster, content: &str) -> Result<()> {
    fs::write(cluster.path("content"), content)?;
    (0..OBJECTS).try_for_each(|at| cluster.line(&format!("object put rbd/o{at} content")).map(drop))
}

/// Makes the changes that the snapshots lack, and waits until the OSDs have copied the state.
fn change(cluster: &Cluster, osds: &[&str]) -> Result<()> {
    write(cluster, "new")?;
    cluster.line("auth rm client.gone")?;
    let copy = |osd: &&str| fs::read(cluster.dir().join(osd).join("recovery")).ok();
    // The first new copy may be from before the revocation.
    for backfills in [2, 3] {
        let before: Vec<_> = osds.iter().map(copy).collect();
        cluster.line(&format!("config set osd osd_max_backfills {backfills}"))?;
        wait_for("new copies", TIMEOUT, || {
            Ok(osds.iter().map(copy).zip(&before).all(|(a, b)| a != *b))
        })?;
    }
    Ok(())
}

fn kill(cluster: &Cluster, daemons: &[&str]) -> Result<()> {
    daemons.iter().try_for_each(|daemon| cluster.dev("kill", daemon))
}

fn restore(cluster: &Cluster, daemons: &[&str]) -> Result<()> {
    kill(cluster, daemons)?;
    for daemon in daemons {
        fs::remove_dir_all(cluster.dir().join(daemon))?;
        fs::rename(cluster.path(daemon), cluster.dir().join(daemon))?;
    }
    Ok(())
}

/// Starts daemons while `meanwhile` runs, because a start can wait for what that does.
fn start(cluster: &Cluster, daemons: &[&str], meanwhile: impl Fn() -> Result<()>) -> Result<()> {
    let mut monitors_first = daemons.to_vec();
    monitors_first.sort_unstable();
    let start = |daemon| cluster.command(&["dev", "start", daemon, "--dir", "cluster"]);
    let mut starts: Vec<Command> = monitors_first.into_iter().map(start).collect();
    let starting =
        std::thread::spawn(move || starts.iter_mut().try_for_each(|it| run(it).map(drop)));
    meanwhile().and(starting.join().expect("no panic"))
}

fn wait_health(cluster: &Cluster, words: &[&str]) -> Result<()> {
    wait_for("health", TIMEOUT, || {
        let said = cluster.command(&["health", "detail"]).output()?.stdout;
        says(&String::from_utf8(said)?, words).map(|()| true)
    })
}

fn is_healthy_with(cluster: &Cluster, content: &str) -> Result<()> {
    wait_health(cluster, &["HEALTH_OK"])?;
    cluster.wait_clean(TIMEOUT)?;
    for at in 0..OBJECTS {
        let found = cluster.line(&format!("object get rbd/o{at} -"))?;
        ensure!(found == content, "o{at} is '{found}'");
    }
    cluster.fails(&["--cluster", "gone.nacre", "status"])?;
    cluster.assert_alive()
}

fn follow(cluster: &Cluster, heading: &str) -> Result<()> {
    let lines = blocks(section(PAGE, heading), "").concat();
    lines.lines().try_for_each(|line| cluster.line(line.trim_start_matches("nacre ")).map(drop))
}

#[test]
fn a_restored_majority_is_rebuilt_from_the_host_that_runs() -> Result<()> {
    let (_alone, restored) = (alone(), HOSTS[1..].concat());
    let cluster = with_snapshots("3", &restored)?;
    change(&cluster, &["osd.0"])?;
    restore(&cluster, &restored)?;
    start(&cluster, &restored, || {
        wait_for("both to be noticed", TIMEOUT, || {
            says(&cluster.line("log")?, &["osd.1 has gone back", "osd.2 has gone back"])
                .map(|()| true)
        })
    })?;
    is_healthy_with(&cluster, "new")?;
    cluster.line_fails("history keep other", &["no monitor or OSD has shown another history"])
}

#[test]
fn a_fork_halts_the_cluster_until_the_intact_host_is_chosen() -> Result<()> {
    let (_alone, [intact, stale, restored]) = (alone(), HOSTS);
    let cluster = with_snapshots("3", &restored)?;
    kill(&cluster, &stale)?;
    change(&cluster, &["osd.0"])?;
    kill(&cluster, &intact)?;
    restore(&cluster, &restored)?;
    start(&cluster, &[stale, restored].concat(), || {
        wait_for("the other history", TIMEOUT, || write(&cluster, "fork").map(|()| true))
    })?;
    start(&cluster, &intact, || {
        wait_health(&cluster, &["HEALTH_ERR", "other history: mon.a", "other history: osd.0"])?;
        cluster.line_fails("--timeout 3 pool create new", &["MON_ROLLED_BACK"])?;
        cluster.line_fails("--timeout 3 object get rbd/o1 -", &["MON_ROLLED_BACK"])?;
        cluster.line_fails("history keep other", &["history of mon.a", "Nothing was changed"])?;
        follow(&cluster, "Choose a history")
    })?;
    is_healthy_with(&cluster, "new")
}

#[test]
fn a_restored_sole_monitor_takes_the_history_of_the_osds() -> Result<()> {
    let _alone = alone();
    let cluster = with_snapshots("1", &["mon.a"])?;
    cluster.line("pool create later --pg-num 1")?;
    change(&cluster, &HOSTS.map(|host| host[1]))?;
    restore(&cluster, &["mon.a"])?;
    start(&cluster, &["mon.a"], || wait_health(&cluster, &["other history: osd."]))?;
    let revoked = "--cluster gone.nacre history keep current --yes-i-really-mean-it";
    cluster.line_fails(revoked, &["client.gone is revoked"])?;
    follow(&cluster, "Choose a history")?;
    says(&cluster.line("pool ls")?, &["later"])?;
    is_healthy_with(&cluster, "new")
}

#[test]
fn pgs_wait_for_the_operator_if_all_replicas_were_restored() -> Result<()> {
    let (_alone, osds) = (alone(), HOSTS.map(|host| host[1]));
    let cluster = with_snapshots("1", &osds)?;
    change(&cluster, &osds)?;
    restore(&cluster, &osds)?;
    start(&cluster, &osds, || {
        wait_health(
            &cluster,
            &["OSD_ROLLED_BACK", "osd.0 has lost", "osd.1 has lost", "osd.2 has lost"],
        )
    })?;
    cluster.line_fails("--timeout 3 object get rbd/o1 -", &[])?;
    follow(&cluster, "When PGs wait")?;
    is_healthy_with(&cluster, "old")
}
