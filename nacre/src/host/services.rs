//! Has the daemons of this machine run, now and after a boot: as systemd's services where it runs
//! and their folder is the usual one, else in the background.

use super::machine::daemons;
use crate::background::{self, DaemonName, Folder};
use anyhow::{Context as _, ensure};
use std::path::Path;
use std::process::Command;

const SYSTEMD: &str = "/run/systemd/system";
const UNITS: &str = "/etc/systemd/system";
pub const FOLDER: &str = "/var/lib/nacre";

fn has_systemd(folder: &Folder) -> bool {
    Path::new(SYSTEMD).exists() && folder.0 == Path::new(FOLDER)
}

fn unit(kind: &str, folder: &Folder) -> anyhow::Result<String> {
    let program = std::env::current_exe()?;
    Ok(format!(
        "[Unit]\n\
         Description=Nacre {kind} %i\n\
         After=network-online.target\n\
         Wants=network-online.target remote-fs-pre.target\n\
         Before=remote-fs-pre.target\n\
         StartLimitIntervalSec=0\n\n\
         [Service]\n\
         Type=notify\n\
         ExecStart={} daemon {kind} --dir {}/{kind}.%i\n\
         Restart=on-failure\n\
         RestartSec=5\n\
         LimitNOFILE=65536\n\n\
         [Install]\n\
         WantedBy=multi-user.target\n",
        program.display(),
        folder.0.display()
    ))
}

/// Starts daemons and waits until they serve.
pub fn start(folder: &Folder, wanted: &[DaemonName]) -> anyhow::Result<()> {
    if !has_systemd(folder) {
        let stopped: Vec<DaemonName> = wanted
            .iter()
            .filter(|daemon| background::running(folder, daemon).is_none())
            .cloned()
            .collect();
        return background::start(folder, &stopped);
    }
    for daemon in wanted {
        let kind = daemon.kind();
        let path = Path::new(UNITS).join(format!("nacre-{kind}@.service"));
        if !path.exists() {
            std::fs::write(&path, unit(kind, folder)?)
                .with_context(|| format!("cannot write {}", path.display()))?;
            systemctl(&["daemon-reload"])?;
        }
        systemctl(&["enable", "--now", &unit_name(daemon)])?;
    }
    Ok(())
}

/// Stops a daemon, also for later boots.
pub fn disable(folder: &Folder, daemon: &DaemonName) -> anyhow::Result<()> {
    match has_systemd(folder) {
        true => systemctl(&["disable", "--now", &unit_name(daemon)]),
        false => background::stop_all(folder, std::slice::from_ref(daemon)),
    }
}

fn unit_name(daemon: &DaemonName) -> String {
    format!("nacre-{}", daemon.to_string().replacen('.', "@", 1))
}

pub fn is_running(folder: &Folder, daemon: &DaemonName) -> bool {
    match has_systemd(folder) {
        true => systemctl(&["is-active", &unit_name(daemon)]).is_ok(),
        false => background::running(folder, daemon).is_some(),
    }
}

/// Stops daemons in order, and starts them again with the installed binary.
pub fn restart(folder: &Folder, daemons: &[DaemonName]) -> anyhow::Result<()> {
    if !has_systemd(folder) {
        background::stop_all(folder, daemons)?;
        return background::start(folder, daemons);
    }
    let units: Vec<String> = daemons.iter().map(unit_name).collect();
    let args: Vec<&str> = ["restart"].into_iter().chain(units.iter().map(String::as_str)).collect();
    systemctl(&args)
}

fn systemctl(args: &[&str]) -> anyhow::Result<()> {
    let done = Command::new("systemctl").args(args).output().context("cannot run systemctl")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "systemctl {}: {}", args.join(" "), said.trim());
    Ok(())
}

/// The folder of daemons that no service manager runs.
fn in_background(dir: &Path) -> anyhow::Result<Folder> {
    let folder =
        dir.canonicalize().with_context(|| format!("cannot open {}", dir.display())).map(Folder)?;
    let units: Vec<String> = daemons(&folder)?.iter().map(unit_name).collect();
    ensure!(
        !has_systemd(&folder),
        "systemd manages the daemons here: use systemctl with the units {}",
        units.join(" ")
    );
    Ok(folder)
}

pub fn start_all(dir: &Path) -> anyhow::Result<()> {
    let folder = &in_background(dir)?;
    let (mons, others): (Vec<_>, Vec<_>) =
        daemons(folder)?.into_iter().partition(|daemon| matches!(daemon, DaemonName::Mon(_)));
    ensure!(
        !mons.is_empty() || !others.is_empty(),
        "no daemon has its directory in {}",
        folder.0.display()
    );
    start(folder, &mons)?;
    start(folder, &others)
}

pub fn stop_all(dir: &Path) -> anyhow::Result<()> {
    let folder = &in_background(dir)?;
    background::stop_all(folder, &daemons(folder)?)
}
