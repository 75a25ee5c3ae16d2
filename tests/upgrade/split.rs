//! Clients of level 1 read, write and list while the PGs of their pools split.

use crate::clients::Clients;
use crate::load::TIMEOUT;
use crate::mixed::{command, replace};
use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::mounts::can_mount;
use nacre_tests::releases;
use nacre_tests::tool::{nacre, run};

#[test]
#[ignore = "needs a release of level 1"]
fn old_clients_work_through_splits_of_what_the_old_release_stored() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let old = releases::of_level(1)?;
    let mut cluster = Cluster::of(old.program, &["--size", "1G", "--fs"])?;
    let clients = Clients::connect(&mut cluster, 2, 64)?;
    let cluster = clients.cluster();
    cluster.line("pool create listed --pg-num 1")?;
    let content = cluster.path("content");
    std::fs::write(&content, "x")?;
    for number in 0..20 {
        cluster.line(&format!("object put listed/o{number} {}", content.display()))?;
    }
    let listing = cluster.line("object ls listed")?;
    assert_eq!(listing.lines().count(), 20);
    let new = |line: &str| command(cluster, &nacre(), line);
    replace(cluster, ["mon", "osd", "mds"], &nacre(), &|| Ok(()))?;
    says(&fails(&mut new("pool set rbd pg_num 4"))?, &["upgrade finish"])?;
    wait_for("the new level", TIMEOUT, || run(&mut new("upgrade finish")).map(|_| true))?;

    let load = clients.start_load()?;
    load.wait_progress()?;
    let mut pgs = 0;
    for pool in cluster.json(&["osd", "dump"])?["pools"].as_array().into_iter().flatten() {
        let name = pool["pool_name"].as_str().unwrap_or_default();
        let pg_num = pool["pg_num"].as_u64().unwrap_or_default() + 11;
        run(&mut new(&format!("pool set {name} pg_num {pg_num}")))?;
        pgs += pg_num as usize;
    }
    wait_for("the splits", TIMEOUT, || {
        assert_eq!(cluster.line("object ls listed").unwrap(), listing);
        Ok(cluster.pgs()?.len() == pgs)
    })?;
    cluster.wait_clean(TIMEOUT)?;
    load.wait_progress()?;
    load.verify()
}
