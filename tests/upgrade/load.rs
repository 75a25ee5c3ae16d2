//! Verifying clients of S3 and of the file system.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::node::Process;
use nacre_tests::tool::run;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

pub use nacre_tests::file_writer::{FileWriter, verify_files};

pub const TIMEOUT: Duration = Duration::from_secs(120);

pub struct Gateway {
    _process: Process,
    endpoint: String,
    folder: PathBuf,
}

impl Gateway {
    /// Starts the cluster's present program as an S3 gateway.
    pub fn start(cluster: &Cluster) -> Result<Gateway> {
        Gateway::of(cluster.path(""), |args| cluster.command(args))
    }

    /// Keeps its files in `folder`. The first one there creates the account.
    pub fn of(folder: PathBuf, nacre: impl Fn(&[&str]) -> Command) -> Result<Gateway> {
        let (account, log) = (folder.join("account.json"), folder.join("s3.log"));
        if !account.exists() {
            fs::write(&account, run(&mut nacre(&["s3", "user", "create", "alice", "--json"]))?)?;
        }
        fs::write(&log, "")?;
        let process =
            Process::start(&mut nacre(&["s3", "serve", "--listen", "127.0.0.1:0"]), &log)?;
        let mut gateway = Gateway { _process: process, endpoint: String::new(), folder };
        wait_for("the S3 gateway", TIMEOUT, || {
            let log = fs::read_to_string(&log)?;
            let address = log.split_once("http://").and_then(|(_, rest)| rest.split_once('\n'));
            gateway.endpoint = format!("http://{}", address.context("no address yet")?.0.trim());
            Ok(true)
        })?;
        Ok(gateway)
    }

    /// An action of `s3.py`.
    pub fn client(&self, action: &str) -> Result<Command> {
        let account: serde_json::Value =
            serde_json::from_slice(&fs::read(self.folder.join("account.json"))?)?;
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", include_str!("s3.py"), action, &self.endpoint]);
        command.args(["access_key", "secret_key"].map(|key| account[key].as_str().unwrap_or("")));
        command.env_clear().env("AWS_EC2_METADATA_DISABLED", "true").env("LANG", "C.UTF-8");
        command.env("HOME", &self.folder).current_dir(&self.folder);
        Ok(command)
    }

    /// Starts a client that writes and reads until [`Gateway::stop_load`].
    pub fn start_load(&self) -> Result<Process> {
        let load = Process::start(&mut self.client("load")?, &self.folder.join("load.log"))?;
        wait_for("the S3 client", TIMEOUT, || Ok(self.folder.join("started").exists()))?;
        Ok(load)
    }

    /// Returns how long the longest request took.
    pub fn stop_load(&self, mut load: Process) -> Result<Duration> {
        fs::write(self.folder.join("stop"), "")?;
        let status = load.0.wait()?;
        ensure!(status.success(), "{}", fs::read_to_string(self.folder.join("load.log"))?);
        Ok(Duration::from_secs_f64(fs::read_to_string(self.folder.join("longest"))?.parse()?))
    }
}
