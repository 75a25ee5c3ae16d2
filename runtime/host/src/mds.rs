//! `nacre mds`: metadata servers, which file systems need beside the OSDs.

use anyhow::Context as _;
use clap::Subcommand;
use nacre_console::{Context, auth, output};
use nacre_daemon::Settings;
use nacre_net::host::host_name;
use nacre_types::EntityName;
use rustix::fs::Mode;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub enum MdsCommand {
    /// Create a metadata server's directory and credential.
    ///
    /// Start the server with `nacre daemon mds`. Create two on different hosts, so that one is a
    /// standby.
    Create {
        /// Server name, such as `a` for mds.a.
        name: String,
        /// Directory to create. Copy it to the server's host if that is another one.
        #[arg(long, value_name = "D")]
        dir: PathBuf,
        /// Address to listen on, which clients must be able to reach. Port 0 picks a free port.
        #[arg(long, value_name = "IP:PORT", value_parser = crate::address::parse_endpoint)]
        address: SocketAddr,
        /// Name of the host that runs the server. Default: this host's name.
        #[arg(long)]
        host: Option<String>,
    },
}

impl MdsCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let MdsCommand::Create { name, dir, address, host } = self;
        anyhow::ensure!(
            !address.ip().is_unspecified(),
            "{address} is a wildcard address: give --address with an IP of the server's host"
        );
        let host = Some(host.unwrap_or_else(host_name));
        create(context, &name, &dir, &Settings { host, ..Settings::new(address) })?;
        output::print(context.format, &json!({"mds": name, "dir": dir}), |_| {
            format!(
                "mds.{name} is created; start it with: nacre daemon mds --dir {}",
                dir.display()
            )
        });
        Ok(())
    }
}

/// Makes the key of a metadata server, and its directory.
pub fn create(
    context: &Context,
    name: &str,
    dir: &Path,
    settings: &Settings,
) -> anyhow::Result<()> {
    anyhow::ensure!(!dir.exists(), "{} exists already", dir.display());
    let entity: EntityName = format!("mds.{name}").parse()?;
    let credentials = auth::issue(context, &entity, caps())?;
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    settings.save(dir)?;
    // Last: a directory with credentials is complete.
    credentials.save(&dir.join("keyring.nacre"))?;
    Ok(std::fs::File::open(dir.join(".."))?.sync_all()?)
}

/// It reads and writes the pools of whatever file system it is given. That it may send beacons and
/// shut out clients of file systems, the monitors know by its kind.
fn caps() -> BTreeMap<String, String> {
    [("mon", "allow r"), ("osd", "allow *")].map(|(by, cap)| (by.into(), cap.into())).into()
}
