//! Jobs under the leading monitor.

use anyhow::Context as _;
use nacre_admin::job::Job;
use nacre_tests::cluster::{Cluster, says, wait_for};
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);

fn job_when(cluster: &Cluster, what: &str, is_met: impl Fn(&Job) -> bool) -> anyhow::Result<Job> {
    let mut found = None;
    wait_for(what, PATIENCE, || {
        let all: Vec<Job> = cluster.told(&["job", "ls"])?;
        found = all.into_iter().find(|job| job.rules.id.name == "db" && is_met(job));
        Ok(found.is_some())
    })?;
    found.context("no job")
}

#[test]
fn a_failed_job_shows_in_health_and_the_next_leader_repeats_it() -> anyhow::Result<()> {
    let cluster = Cluster::up(&["--mons", "3", "--size", "1G"])?;
    let [vault, away, password] = ["vault", "away", "password"].map(|name| cluster.path(name));
    fs::write(&password, "a long enough password")?;
    for line in [
        "pool create vms --pg-num 1",
        "image create vms/db --size 4M",
        &format!(
            "backup repo add vault {} --password-file {}",
            vault.display(),
            password.display()
        ),
        "backup schedule vault image:vms/db --name db --every 52w --keep 2",
    ] {
        cluster.line(line)?;
    }
    let first = job_when(&cluster, "a backup", |job| job.point_ms.is_some())?;
    wait_for("a verification", PATIENCE, || Ok(cluster.line("status")?.contains("verify is")))?;

    fs::rename(&vault, &away)?;
    cluster.line("job start backup/db")?;
    let failed = job_when(&cluster, "a failure", |job| job.problem.is_some())?;
    assert_eq!(failed.point_ms, first.point_ms);
    let status = cluster.json(&["status"])?;
    says(&status["health"].to_string(), &["BACKUP_FAILED"])?;

    let leader = status["quorum_leader_name"].as_str().context("no leader")?;
    cluster.signal(&format!("mon.{leader}"), libc::SIGKILL)?;
    fs::rename(&away, &vault)?;
    let second = job_when(&cluster, "another backup", Job::is_healthy)?;
    assert!(second.point_ms > first.point_ms);
    cluster.assert_no_panic()
}
