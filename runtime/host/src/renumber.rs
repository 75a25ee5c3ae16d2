//! `nacre host renumber`: replaces IP addresses in this machine's settings and credential files.

use super::machine::{choose_address, lock_folder, members};
use super::{FolderArgs, services};
use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_console::{ADMIN, Context, output};
use nacre_daemon::Settings;
use nacre_os::file::{Access, replace};
use nacre_process::background::{DaemonName, FOLDER, Until};
use nacre_runtime::driver::{OpenOsdError, mount_osd};
use nacre_runtime::tls::Credentials;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct RenumberArgs {
    /// Old and new address of this host, and of each monitor's host that has changed.
    #[arg(required = true, value_name = "OLD_IP=NEW_IP", value_parser = pair)]
    changes: Vec<(IpAddr, IpAddr)>,
    #[command(flatten)]
    folder: FolderArgs,
}

fn pair(text: &str) -> Result<(IpAddr, IpAddr), String> {
    let parsed = || {
        let (old, new) = text.split_once('=')?;
        Some((old.parse().ok()?, new.parse().ok().filter(|new: &IpAddr| !new.is_unspecified())?))
    };
    parsed().ok_or_else(|| "write two IP addresses, such as 10.0.0.1=10.1.0.1".into())
}

impl RenumberArgs {
    fn new_address(&self, address: SocketAddr) -> SocketAddr {
        let change = self.changes.iter().find(|(old, _)| *old == address.ip());
        change.map_or(address, |(_, new)| SocketAddr::new(*new, address.port()))
    }

    /// Changes each quoted `IP:PORT`, and keeps all other text.
    fn new_text(&self, text: &str) -> String {
        let piece = |piece: &str| match piece.parse() {
            Ok(address) if self.new_address(address) != address => {
                self.new_address(address).to_string()
            }
            _ => piece.to_string(),
        };
        let between = |text: &str| text.split('\'').map(piece).collect::<Vec<_>>().join("'");
        text.split('"').map(between).collect::<Vec<_>>().join("\"")
    }
}

pub fn run(context: &Context, args: &RenumberArgs) -> anyhow::Result<()> {
    for (at, (old, new)) in args.changes.iter().enumerate() {
        ensure!(args.changes[..at].iter().all(|(other, _)| other != old), "{old} is named twice");
        ensure!(
            old == new || args.changes.iter().all(|(other, _)| other != new),
            "{new} is both an old and a new address, so this command could not be repeated after \
             an interruption. Go through a free address in two steps"
        );
    }
    let (folder, _lock) = lock_folder(&args.folder.dir)?;
    let members = members(&folder)?;
    ensure!(
        !members.is_empty() || args.folder.dir == Path::new(FOLDER),
        "no daemon has its directory in {}, so nothing was changed. On a machine without daemons, \
         leave --dir out",
        folder.0.display()
    );
    let credentials = credential_files(context, members.first().map(|(_, fsid)| fsid.as_str()));
    ensure!(
        !members.is_empty() || !credentials.is_empty(),
        "there is nothing to change: no daemon has its directory in {}, and no credential file is \
         beside {ADMIN} or named with --cluster",
        folder.0.display()
    );
    let (mut daemons, mut files, mut locked) = (Vec::new(), Vec::new(), Vec::new());
    for (daemon, _) in members {
        let dir = folder.dir(&daemon);
        if matches!(daemon, DaemonName::Osd(_)) {
            let unlocker = nacre_keys::unlock::credential_file(&dir);
            files.extend(unlocker.exists().then_some(unlocker));
            if let Err(error) = nacre_keys::unlock::unlock(&dir) {
                eprintln!("{error:#}");
                locked.extend(nacre_keys::unlock::awaits_monitors(&error).then_some(daemon));
                continue;
            }
            match mount_osd(&dir) {
                Err(missing @ OpenOsdError::DiskMissing { .. }) => {
                    eprintln!("{missing}");
                    continue;
                }
                Err(OpenOsdError::Disk(refused)) if refused.is_refusal() => {
                    eprintln!("{refused}");
                    continue;
                }
                mounted => mounted?,
            };
        }
        let listen = args.new_address(Settings::load(&dir)?.listen).ip();
        if !listen.is_unspecified() {
            choose_address(Some(listen), None).with_context(|| {
                format!("nothing was changed, because {daemon} could not listen")
            })?;
        }
        files.extend(["keyring.nacre", "settings.toml"].map(|name| dir.join(name)));
        daemons.push(daemon);
    }
    files.extend(credentials);
    services::stop(&folder, &locked)?;
    services::stop(&folder, &daemons)?;
    let mut changed = Vec::new();
    for file in files {
        if rewrite(args, &file).with_context(|| format!("cannot rewrite {}", file.display()))? {
            changed.push(file);
        }
    }
    services::start_until(&folder, &daemons, Until::Listening)?;
    ensure!(
        locked.is_empty(),
        "all but the encrypted OSDs have changed: repeat this once the monitors have a quorum"
    );
    let names: Vec<String> = daemons.iter().map(ToString::to_string).collect();
    output::print(context.format, &json!({"changed": changed, "started": names}), |_| {
        let started = if names.is_empty() { "no daemon".into() } else { names.join(", ") };
        format!("Changed {} files, and started {started}.", changed.len())
    });
    Ok(())
}

/// This cluster's files beside the administrator's, and the one that was named. On a machine without
/// daemons, those of any cluster.
pub(crate) fn credential_files(context: &Context, fsid: Option<&str>) -> Vec<PathBuf> {
    let entries = Path::new(ADMIN).parent().and_then(|dir| std::fs::read_dir(dir).ok());
    let files = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let files = files.chain(context.cluster.clone()).filter_map(|file| file.canonicalize().ok());
    let is_own = |file: &PathBuf| {
        Credentials::load(file).is_ok_and(|own| fsid.is_none_or(|fsid| own.fsid == fsid))
    };
    // An interrupted attempt may have left these temporary files.
    let is_left =
        |file: &PathBuf| file.extension().is_some_and(|end| end == "renumbered" || end == "new");
    files.filter(|file| file.is_file() && !is_left(file)).filter(is_own).collect()
}

/// Keeps the file's owner and mode. Returns whether it had an old address.
fn rewrite(args: &RenumberArgs, file: &Path) -> anyhow::Result<bool> {
    let (old, metadata) = (std::fs::read_to_string(file)?, std::fs::metadata(file)?);
    let new = args.new_text(&old);
    if new != old {
        replace(file, new.as_bytes(), Access::Like(&metadata))?;
    }
    Ok(new != old)
}
