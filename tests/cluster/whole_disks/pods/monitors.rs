//! Monitors: seeds, lost and foreign directories, and replacing them under other pods.

use super::node::{FSID, Node, OTHER_FSID};
use crate::whole_disks::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_admin::mon::{Add, QuorumStatus};
use nacre_tests::cluster::{says, wait_for};

#[test]
fn a_monitor_never_starts_from_its_seed_twice() -> Result<()> {
    let Some(node) = Node::new("127.0.70")? else { return Ok(()) };
    node.sh(&format!("mkdir -p data/partial-{FSID}/store"))?;
    let first = node.bootstrap()?;
    node.issue("client.remembered", "")?;
    node.mon("a", 2)?.wait_log("another pod is running mon.a")?;
    drop(first);

    node.seed(OTHER_FSID, "z", 3)?;
    node.mon("z", 3)?.wait_log(&format!("mon.a of another cluster, {FSID}"))?;

    // The same pod, whose Secret still shows the seed; then a new pod, without it.
    node.sh("mv data/mon.a lost")?;
    let same = node.mon("a", 1)?;
    same.wait_log("mon.a has lost its directory")?;
    same.stop()?;
    node.sh("rm -r mon.a/seed.json run.1")?;
    let new = node.mon("a", 1)?;
    new.wait_log("mon.a has lost its directory")?;
    assert_eq!(node.sh("ls data")?.trim(), "lock");

    says(&node.sh("mv lost data/mon.a; nacre auth ls")?, &["client.remembered"])?;
    new.stop()
}

#[test]
fn pods_find_monitors_that_were_replaced_while_they_were_away() -> Result<()> {
    let Some(node) = Node::new("127.0.71")? else { return Ok(()) };
    let (_disk, first) = (node.plug("disk", 20)?, node.bootstrap()?);
    node.register_osd()?;
    node.osd("disk", 10)?.wait_ready()?;
    node.issue("client.admin", "")?;
    let toolbox = node.start(11, "toolbox --secret-dir client.admin --run-dir run.11")?;

    let mut later = Vec::new();
    for (name, host) in [("b", 2), ("c", 3)] {
        node.issue(&format!("mon.{name}"), "--cap 'mon=allow *' --cap 'osd=allow *'")?;
        node.sh(&format!("echo '\"Join\"' > mon.{name}/seed.json"))?;
        let pod = node.mon(name, host)?;
        pod.wait_log("is not in the monmap")?;
        let add = Add { name: name.into(), address: node.address(host) };
        wait_for("the previous monitor to join", TIMEOUT, || node.ask(&add).map(|_| true))?;
        later.push(pod);
    }
    wait_for("three voters", TIMEOUT, || {
        let quorum = node.ask(&QuorumStatus {})?;
        ensure!(quorum.quorum.len() == 3 && quorum.learners.is_empty(), "{quorum:?}");
        Ok(true)
    })?;
    node.sh("nacre mon stat")?;
    first.stop()?;

    node.issue("osd.0", "")?;
    node.issue("client.admin", "")?;
    node.osd("disk", 12)?.wait_ready()?;
    let refreshed = format!("grep {} run.11/keyring.nacre", node.address(3));
    wait_for("the toolbox's monitors", TIMEOUT, || node.sh(&refreshed).map(|_| true))?;
    says(&node.sh("nacre --cluster run.11/keyring.nacre mon stat")?, &["3 mons"])?;
    toolbox.stop()
}
