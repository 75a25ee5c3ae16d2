//! Failures that health must not keep to itself.

use crate::maintenance::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use std::fs;

#[test]
fn two_of_three_osds_that_die_together_are_marked_down() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    cluster.nacre(&["config", "set", "mon", "mon_osd_report_timeout", "3600"])?;
    cluster.wait_clean(TIMEOUT)?;
    ["osd.1", "osd.2"].iter().try_for_each(|osd| cluster.signal(osd, libc::SIGKILL))?;
    wait_for("both to be down", TIMEOUT, || {
        says(&cluster.nacre(&["health", "detail"])?, &["2 osds down", "PG_AVAILABILITY"])
            .map(|()| true)
    })
}

#[test]
fn a_recovery_copy_that_is_missing_returns_and_one_that_cannot_be_written_is_reported() -> Result<()>
{
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let copy = cluster.path("cluster/osd.1/recovery");
    // A file cannot be renamed over a directory.
    let obstruct = || fs::remove_file(&copy).and_then(|()| fs::create_dir(&copy));
    wait_for("the copy", TIMEOUT, || Ok(obstruct().is_ok()))?;
    let health = || cluster.nacre(&["health", "detail"]);
    wait_for("the finding", TIMEOUT, || {
        says(&health()?, &["RECOVERY_COPY_STALE", "osd.1 on dev-1: cannot write"]).map(|()| true)
    })?;
    fs::remove_dir(&copy)?;
    wait_for("the finding to go", TIMEOUT, || Ok(!health()?.contains("RECOVERY_COPY_STALE")))?;
    ensure!(copy.is_file());
    Ok(())
}
