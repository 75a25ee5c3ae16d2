//! Credentials that are revoked and issued again.

use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone};

#[test]
fn a_revoked_file_stays_revoked_when_its_name_is_used_again() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rw pool=rbd"];
    let issue = |file: &str| {
        cluster.nacre(&[&["auth", "get", "client.web", "-o", file][..], &caps].concat())
    };
    issue("leaked")?;
    cluster.nacre(&["auth", "rm", "client.web"])?;
    issue("new")?;
    issue("second")?;
    for _ in 0..2 {
        let put = |file| ["--cluster", file, "object", "put", "rbd/o", "/etc/passwd"];
        cluster.fails_saying(&put("leaked"), &["revoked"])?;
        cluster.nacre(&put("new"))?;
        cluster.nacre(&put("second"))?;
        cluster.kill_everything()?;
        cluster.dev_up(&[])?;
    }
    Ok(())
}

#[test]
fn a_daemon_runs_on_with_a_certificate_that_was_issued_again() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    for daemon in ["mon.a", "osd.0"] {
        cluster.nacre(&[
            "auth",
            "get",
            daemon,
            "-o",
            &format!("cluster/{daemon}/keyring.nacre"),
        ])?;
        cluster.dev("stop", daemon)?;
        cluster.dev("start", daemon)?;
    }
    cluster.wait_clean(crate::maintenance::TIMEOUT)
}
