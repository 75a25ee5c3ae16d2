//! Removing monitors right after one has failed.

use crate::growth::clients::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_admin::mon::Mons;
use nacre_tests::cluster::{Cluster, alone, wait_for};

/// Kills a follower once all three vote. Returns the names of the other follower, and of that one.
fn kill_follower(cluster: &Cluster) -> Result<(&'static str, &'static str)> {
    let stat = || cluster.json(&["mon", "stat"]);
    wait_for(
        "three voters",
        TIMEOUT,
        || Ok(stat()?["quorum"].as_array().map(Vec::len) == Some(3)),
    )?;
    let leader = stat()?["leader"].clone();
    let followers: Vec<&str> = ["a", "b", "c"].into_iter().filter(|name| leader != *name).collect();
    let [running, killed] = followers[..] else { anyhow::bail!("the leader is {leader}") };
    cluster.dev("kill", &format!("mon.{killed}"))?;
    Ok((running, killed))
}

#[test]
fn a_removal_right_after_a_failure_keeps_the_quorum() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "1", "--mons", "3", "--size", "1G"])?;
    let (running, killed) = kill_follower(&cluster)?;
    cluster.line_fails(&format!("mon rm {running}"), &["there would be no quorum"])?;
    cluster.dev("start", &format!("mon.{killed}"))?;

    let (running, killed) = kill_follower(&cluster)?;
    cluster.line(&format!("mon rm {running} {killed}"))?;
    ensure!(cluster.told::<Mons>(&["mon", "dump"])?.mons.len() == 1);
    cluster.line("osd set noout").map(drop)
}
