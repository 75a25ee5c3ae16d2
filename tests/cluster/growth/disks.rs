//! Replacing and enlarging the disk of an OSD that was installed by hand.

use crate::growth::clients::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_admin::osd::Fullness;
use nacre_tests::cluster::{Cluster, alone, wait_for};
use nacre_tests::sample::noise;
use std::fs;

#[test]
fn a_formatted_disk_takes_over_a_replaced_osd_and_grows() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "3", "--size", "1G"])?;
    fs::write(cluster.path("sample"), noise(1, 1 << 20))?;
    cluster.line("pool create p --pg-num 4")?;
    cluster.line("object put p/o sample")?;
    let format = "osd format --replace osd.2 --dir cluster/osd.2 --address 127.0.0.1:0";
    cluster.line_fails("osd replace osd.2", &["is up"])?;
    cluster.line_fails(&format!("{format} --size 1G"), &["awaits no disk"])?;
    cluster.dev("stop", "osd.2")?;
    cluster.line("osd replace osd.2")?;
    cluster.line_fails("dev start osd.2 --dir cluster", &["this disk cannot rejoin"])?;
    fs::rename(cluster.path("cluster/osd.2"), cluster.path("old"))?;
    cluster.line_fails(&format!("{format} --size 1G --host other"), &["--host dev-2"])?;
    cluster.line_fails(&format!("{format} --size 1M --host dev-2"), &["too small"])?;
    cluster.line(&format!("{format} --size 256M --host dev-2"))?;
    cluster.dev("start", "osd.2")?;
    cluster.fails(&["--cluster", "old/keyring.nacre", "--timeout", "2", "osd", "tree"])?;
    cluster.line_fails("daemon osd --dir old", &["this disk cannot rejoin"])?;
    cluster.line("--cluster cluster/osd.2/keyring.nacre osd tree")?;
    cluster.wait_clean(TIMEOUT)?;

    cluster.dev("stop", "osd.2")?;
    fs::File::options().write(true).open(cluster.path("cluster/osd.2/data"))?.set_len(1 << 30)?;
    cluster.dev("start", "osd.2")?;
    wait_for("the new size", TIMEOUT, || {
        let osd = &cluster.told::<Fullness>(&["osd", "df"])?.nodes[2];
        ensure!(osd.kb > 900 << 10 && osd.kb_used >= 1024, "{osd:?}");
        ensure!(osd.crush_weight == 1.0 / 1024.0, "{osd:?}");
        Ok(true)
    })?;
    cluster.assert_no_panic()
}

#[test]
fn a_development_cluster_gains_an_osd() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    cluster.line_fails("dev start osd.1 --dir cluster", &["there is no osd.1"])?;
    cluster.line("osd format --dir cluster/osd.1 --size 1G --host dev-1 --address 127.0.0.1:0")?;
    cluster.dev("start", "osd.1")?;
    wait_for("osd.1", TIMEOUT, || Ok(cluster.json(&["status"])?["osdmap"]["num_up_osds"] == 2))?;
    cluster.dev("stop", "osd.1")
}
