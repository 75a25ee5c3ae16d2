//! Clients of level 1 read, write and list while the PGs of their pools split.

use crate::load::{FileWriter, Gateway, TIMEOUT, verify_files};
use crate::mixed::{command, replace};
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::can_mount;
use nacre_tests::releases;
use nacre_tests::tool::{nacre, run};
use nacre_tests::writer::{Writer, verify};

#[test]
fn old_clients_work_through_splits_of_what_the_old_release_stored() -> Result<()> {
    let _alone = alone();
    let Some(old) = releases::of_level(1).filter(|_| can_mount()) else { return Ok(()) };
    let mut cluster = Cluster::of(old.program, &["--size", "1G", "--fs"])?;
    cluster.line("pool create rbd --pg-num 2")?;
    cluster.line("image create rbd/load --size 64M")?;
    cluster.line("pool create listed --pg-num 1")?;
    let content = cluster.path("content");
    std::fs::write(&content, "x")?;
    for number in 0..20 {
        cluster.line(&format!("object put listed/o{number} {}", content.display()))?;
    }
    let listing = cluster.line("object ls listed")?;
    assert_eq!(listing.lines().count(), 20);
    let socket = cluster.serve_nbd()?;
    let (mount, gateway) = (Mounted::new(&cluster, "old")?, Gateway::start(&cluster)?);
    let new = |line: &str| command(&cluster, &nacre(), line);
    replace(&cluster, ["mon", "osd", "mds"], &nacre(), &|| Ok(()))?;
    says(&fails(&mut new("pool set rbd pg_num 4"))?, &["upgrade finish"])?;
    wait_for("level 2", TIMEOUT, || run(&mut new("upgrade finish")).map(|_| true))?;

    let s3 = gateway.start_load()?;
    let writer = Writer::start(socket.clone(), "rbd/load", 16_384, 1, None);
    let files = FileWriter::start(mount.dir.clone());
    let progress = || writer.wait_writes(10, TIMEOUT).and_then(|()| files.wait_progress());
    progress()?;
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
    progress()?;

    let (known, (count, ended)) = (writer.stop(), files.stop());
    ended?;
    ensure!(known.errors.is_empty(), "{:?}", known.errors);
    gateway.stop_load(s3)?;
    verify(&socket, "rbd/load", &known)?;
    mount.unmount()?;
    verify_files(&Mounted::new(&cluster, "again")?.dir, count)?;
    cluster.assert_alive()
}
