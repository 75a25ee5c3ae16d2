//! Reads from the nearest replica, with and without Unix sockets.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::tool::run;
use std::os::unix::process::CommandExt as _;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_client_on_a_storage_host_reads_the_newest_data_also_when_that_hosts_osd_dies() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    // With one PG, each read that this OSD counts is a replica's.
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "1"])?;
    cluster.wait_clean(TIMEOUT)?;
    let replica = cluster.pgs()?.remove(0).acting[1];
    let (osd, host) = (format!("osd.{replica}"), format!("dev-{replica}"));
    let served = || {
        let counters = cluster.json(&["osd", "perf", &osd])?;
        counters["client"]["read_bytes"].as_u64().context("no read_bytes")
    };
    for (round, socket) in [(1_u32, "on"), (2, "off"), (3, "on")] {
        let content: Vec<u8> =
            (0..6 << 20).flat_map(|at: u32| (at * round).to_le_bytes()).collect();
        std::fs::write(cluster.path("in"), &content)?;
        let (image, out) = (format!("rbd/{round}"), format!("out{round}"));
        cluster.nacre(&["image", "import", "in", &image])?;
        if round == 3 {
            cluster.dev("kill", &osd)?;
        }
        let near = |words: &[&str]| {
            let location = match round {
                2 => ("NODE_NAME", format!("{host}.example.com")),
                _ => ("NACRE_CRUSH_LOCATION", format!("host={host}")),
            };
            run(cluster.command(words).envs([location, ("NACRE_LOCAL_SOCKET", socket.into())]))
        };
        let before = if round < 3 { served()? } else { 0 };
        wait_for("a read from the replica", TIMEOUT, || {
            near(&["image", "bench", &image, "--rw", "randread", "--seconds", "1"])?;
            Ok(round == 3 || served()? > before)
        })?;
        near(&["image", "export", &image, &out])?;
        ensure!(std::fs::read(cluster.path(&out))? == content, "round {round} differs");
    }
    let mut rbd = cluster.command(&["ls"]);
    let listed = rbd.arg0("rbd").env("CEPH_ARGS", "--crush_location=host=typo").output()?;
    ensure!(listed.status.success(), "an unknown bucket is refused");
    says(&String::from_utf8_lossy(&listed.stderr), &["host=typo", "near to no OSD"])?;
    for (name, value) in [("NACRE_CRUSH_LOCATION", "dev-1"), ("NACRE_LOCAL_SOCKET", "no")] {
        let refusal = cluster.command(&["status"]).env(name, value).output()?;
        ensure!(!refusal.status.success(), "{name}={value} is accepted");
        says(&String::from_utf8_lossy(&refusal.stderr), &[name, value, "set it to"])?;
    }
    Ok(())
}
