//! Backup and restore, with restic as the oracle.

mod drill;
mod faults;

use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::tool::{nacre, run};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(180);

/// A cluster with one OSD.
fn small_cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::up(&["--osds", "1", "--size", "2G"])?;
    for setting in
        ["mon_allow_pool_size_one true", "osd_pool_default_size 1", "osd_pool_default_pg_num 4"]
    {
        cluster.line(&format!("config set global {setting}"))?;
    }
    Ok(cluster)
}

/// A script in a directory that outlives the cluster.
fn shell(cluster: Option<&Cluster>, home: &Path, script: &str) -> Command {
    let mut command = Command::new("bash");
    let script = format!("nacre() {{ '{}' \"$@\"; }}\n{script}", nacre().display());
    command
        .args(["-exo", "pipefail", "-c", &script])
        .current_dir(home)
        .env_clear()
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("HOME", home)
        .env("PATH", "/usr/bin:/usr/sbin")
        .envs(cluster.map(|cluster| ("NACRE_CLUSTER", cluster.dir().join("admin.nacre"))));
    command
}

fn sh(cluster: &Cluster, home: &Path, script: &str) -> anyhow::Result<String> {
    run(&mut shell(Some(cluster), home, script))
}

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An S3 gateway and its URL.
fn gateway(cluster: &Cluster) -> anyhow::Result<(Running, String)> {
    let address = format!("127.0.0.1:{}", free_port()?);
    Ok((serve(cluster, &address, &["--allow-sse-c-without-tls"])?, format!("http://{address}")))
}

fn serve(cluster: &Cluster, address: &str, options: &[&str]) -> anyhow::Result<Running> {
    let mut command = cluster.command(&["s3", "serve", "--listen", address]);
    let child = Running(command.args(options).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    wait_for("the gateway", PATIENCE, || Ok(std::net::TcpStream::connect(address).is_ok()))?;
    Ok(child)
}

/// Waits until every job has succeeded once.
fn wait_for_jobs(cluster: &Cluster) -> anyhow::Result<()> {
    let mut jobs: Vec<nacre_admin::job::Job> = Vec::new();
    wait_for("the jobs", PATIENCE, || {
        jobs = cluster.told(&["job", "ls"])?;
        Ok(jobs.iter().all(|job| job.point_ms.is_some() || job.problem.is_some()))
    })?;
    anyhow::ensure!(jobs.len() == 2 && jobs.iter().all(|job| job.is_healthy()), "{jobs:?}");
    Ok(())
}
