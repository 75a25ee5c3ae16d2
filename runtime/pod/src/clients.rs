//! The pods that store nothing on their node: metadata servers, S3 gateways and the toolbox.

use super::environment::{Address, REFRESH_PERIOD, Volumes};
use super::process;
use clap::Args;
use nacre_admin::status::Fsid;
use nacre_console::Context;
use nacre_daemon::Settings;
use rustix::process::{WaitOptions, wait};
use std::path::PathBuf;
use std::process::Command;

#[derive(Args)]
pub struct MdsArgs {
    /// Name of the node.
    #[arg(long, env = "NODE_NAME")]
    node: String,
    #[command(flatten)]
    address: Address,
    #[command(flatten)]
    probe: process::Probe,
    #[command(flatten)]
    volumes: Volumes,
}

impl MdsArgs {
    pub fn run(self) -> anyhow::Result<()> {
        let (run_dir, address) = (&self.volumes.run_dir, self.address.socket());
        let dir = run_dir.join("mds");
        std::fs::create_dir_all(&dir)?;
        self.volumes.follow_credentials(&dir)?;
        Settings { host: Some(self.node), ..Settings::new(address) }.save(&dir)?;
        self.probe.supervise(process::daemon("mds", &dir)?, run_dir, address)
    }
}

#[derive(Args)]
pub struct S3Args {
    /// Serve HTTPS with tls.crt and tls.key from this directory, or with both from its file `cert`.
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<PathBuf>,
    /// Serve the console on this port.
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,
    #[command(flatten)]
    address: Address,
    #[command(flatten)]
    volumes: Volumes,
    /// Options for `nacre s3 serve`.
    #[arg(last = true)]
    options: Vec<String>,
}

impl S3Args {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let run_dir = &self.volumes.run_dir;
        process::retry(|| self.volumes.ask(context, &Fsid {}));
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["s3", "serve", "--listen", &self.address.with_loopback().to_string()])
            .args(&self.options)
            .env("NACRE_CLUSTER", self.volumes.follow_credentials(run_dir)?)
            .env("NACRE_CRASH_DIR", run_dir);
        if let Some(port) = self.console_port {
            let address = std::net::SocketAddr::new(self.address.with_loopback().ip(), port);
            command.arg(format!("--console={address}"));
        }
        if let Some(dir) = &self.tls_dir {
            let is_combined = dir.join("cert").exists() && !dir.join("tls.crt").exists();
            let [chain, key] = if is_combined { ["cert"; 2] } else { ["tls.crt", "tls.key"] };
            command.arg("--tls-cert").arg(dir.join(chain)).arg("--tls-key").arg(dir.join(key));
        }
        process::supervise(command)
    }
}

/// Nothing in a toolbox stays connected, so it learns of new monitors from its Secret.
pub fn toolbox(volumes: &Volumes) -> ! {
    process::retry(|| volumes.follow_credentials(&volumes.run_dir));
    loop {
        // Process 1 inherits what a shell leaves behind.
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        std::thread::sleep(REFRESH_PERIOD);
    }
}
