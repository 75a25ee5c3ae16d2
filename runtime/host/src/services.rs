//! Has the daemons of this machine run, now and after a boot: as systemd's services where it runs
//! and their folder is the usual one, else in the background.

use super::unit_files::{self, LOCAL_UNITS};
use crate::force_quorum;
use anyhow::{Context as _, ensure};
use nacre_admin::status::Fsid;
use nacre_client::{ErrorCode, OpError};
use nacre_console::Context;
use nacre_daemon::admission;
use nacre_process::background::{
    self, DaemonName, FOLDER, Folder, READY_TIMEOUT, REPORT_AFTER, Until, daemons,
};
use nacre_process::ready::UP;
use nacre_runtime::clock::Clock;
use nacre_runtime::driver::{block_on, connect, osd_identity, unmount_osd};
use nacre_runtime::tls::Credentials;
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const SYSTEMD: &str = "/run/systemd/system";
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// How long `host start` asks whether a daemon was removed. Without a quorum there is no reply.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long `host start` waits for a sealed monitor before it starts the other daemons.
const UNSEAL_PATIENCE: Duration = Duration::from_secs(5);

fn has_systemd(folder: &Folder) -> bool {
    Path::new(SYSTEMD).exists() && folder.0 == Path::new(FOLDER)
}

fn install_unit(kind: &str) -> anyhow::Result<()> {
    if unit_files::install(kind)? {
        systemctl(&["daemon-reload"])?;
    }
    Ok(())
}

/// Starts daemons and waits until they serve.
pub fn start(folder: &Folder, wanted: &[DaemonName]) -> anyhow::Result<()> {
    let is_locked = |daemon: &DaemonName| nacre_keys::seal::needs_passphrase(&folder.dir(daemon));
    let (locked, others): (Vec<_>, Vec<_>) = wanted.iter().cloned().partition(is_locked);
    for daemon in locked.into_iter().filter(|daemon| !is_running(folder, daemon)) {
        eprintln!("{daemon} waits for `nacre mon unlock --dir {}`", folder.dir(&daemon).display());
        start_until(folder, &[daemon], Until::Listening)?;
    }
    for daemon in others.iter().filter(|daemon| !is_running(folder, daemon)) {
        if let Err(error) = nacre_keys::seal::try_unseal(&folder.dir(daemon)) {
            eprintln!("{daemon} waits for the key of its seal: {error:#}");
        }
    }
    start_until(folder, &others, Until::Up)
}

pub fn start_until(folder: &Folder, wanted: &[DaemonName], until: Until) -> anyhow::Result<()> {
    if !has_systemd(folder) {
        let stopped: Vec<DaemonName> = wanted
            .iter()
            .filter(|daemon| background::running(folder, daemon).is_none())
            .cloned()
            .collect();
        return background::start_until(folder, &stopped, until);
    }
    for daemon in wanted {
        install_unit(daemon.kind())?;
        systemctl(&["enable", "--now", &unit_name(daemon)])?;
    }
    // systemctl does not make the links durable that enable a unit.
    for dir in [Path::new(LOCAL_UNITS).join("multi-user.target.wants"), LOCAL_UNITS.into()] {
        if let Ok(dir) = File::open(dir) {
            dir.sync_all()?;
        }
    }
    wanted.iter().filter(|_| until == Until::Up).try_for_each(wait_up)
}

/// A unit is active once its daemon listens. Its status tells when it takes part in the cluster.
fn wait_up(daemon: &DaemonName) -> anyhow::Result<()> {
    let (unit, began) = (unit_name(daemon), Instant::now());
    let mut is_reported = false;
    loop {
        let shown = systemctl(&["show", "--property=StatusText,ActiveState", &unit])?;
        let has = |line: &str| shown.lines().any(|shown| shown == line);
        ensure!(has("ActiveState=active"), "{daemon} has ended: see `journalctl -u {unit}`");
        if has(&format!("StatusText={UP}")) {
            return Ok(());
        }
        ensure!(
            began.elapsed() < READY_TIMEOUT,
            "{daemon} is not up after {} s: see `systemctl status {unit}`",
            READY_TIMEOUT.as_secs()
        );
        if !is_reported && began.elapsed() >= REPORT_AFTER {
            eprintln!("waiting for {daemon} to come up: see `systemctl status {unit}`");
            is_reported = true;
        }
        std::thread::sleep(POLL_PERIOD);
    }
}

/// Stops daemons until the next start or boot: metadata servers first, monitors last.
pub fn stop(folder: &Folder, daemons: &[DaemonName]) -> anyhow::Result<()> {
    if !has_systemd(folder) {
        return background::stop_all(folder, daemons);
    }
    for kind in ["mds", "osd", "mon"] {
        for daemon in daemons.iter().filter(|daemon| daemon.kind() == kind && has_unit(daemon)) {
            systemctl(&["stop", &unit_name(daemon)])?;
        }
    }
    Ok(())
}

/// A directory that `nacre device mount` has made may have no unit yet.
fn has_unit(daemon: &DaemonName) -> bool {
    systemctl(&["cat", &unit_name(daemon)]).is_ok()
}

/// Stops a daemon, also for later boots.
pub fn disable(folder: &Folder, daemon: &DaemonName) -> anyhow::Result<()> {
    match has_systemd(folder) {
        true if !has_unit(daemon) => Ok(()),
        true => systemctl(&["disable", "--now", &unit_name(daemon)]).map(drop),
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
        return start(folder, daemons);
    }
    daemons.iter().try_for_each(|daemon| install_unit(daemon.kind()))?;
    let units: Vec<String> = daemons.iter().map(unit_name).collect();
    let args: Vec<&str> = ["restart"].into_iter().chain(units.iter().map(String::as_str)).collect();
    systemctl(&args).map(drop)
}

fn systemctl(args: &[&str]) -> anyhow::Result<String> {
    let done = Command::new("systemctl").args(args).output().context("cannot run systemctl")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "systemctl {}: {}", args.join(" "), said.trim());
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// The folder, and the daemons that were named; all of the folder if none was.
fn select(dir: &Path, named: &[DaemonName]) -> anyhow::Result<(Folder, Vec<DaemonName>)> {
    let folder = dir.canonicalize().with_context(|| format!("cannot open {}", dir.display()));
    let folder = Folder(folder?);
    let mut all = daemons(&folder)?;
    if let Some(unknown) = named.iter().find(|daemon| !all.contains(daemon)) {
        let ejected = match unknown {
            DaemonName::Osd(_) => {
                ". If its disk was ejected, add it again with `nacre host add` and `nacre join TOKEN --disk DEVICE`"
            }
            _ => "",
        };
        anyhow::bail!(
            "{unknown} has no directory in {}: run this on its host{ejected}",
            dir.display()
        );
    }
    all.retain(|daemon| named.is_empty() || named.contains(daemon));
    Ok((folder, all))
}

/// Starts all daemons that can start, and then fails if one cannot.
pub fn start_all(context: &Context, dir: &Path, named: &[DaemonName]) -> anyhow::Result<()> {
    let (ref folder, all) = select(dir, named)?;
    ensure!(!all.is_empty(), "no daemon has its directory in {}", folder.0.display());
    let (mons, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|daemon| matches!(daemon, DaemonName::Mon(_)));
    let timeout = context.timeout.min(MEMBERSHIP_TIMEOUT);
    let is_sealed = mons.iter().any(|mon| nacre_keys::seal::is_sealed(&folder.dir(mon)));

    // This host's monitor goes first, because it may complete the quorum. A TPM or a key server that
    // hangs must not hold back the others, which may get their keys from other monitors.
    let failures: Vec<String> = std::thread::scope(|scope| {
        let (began, monitors) =
            (Instant::now(), scope.spawn(|| start_group(folder, mons, timeout)));
        while !(monitors.is_finished() || is_sealed && began.elapsed() >= UNSEAL_PATIENCE) {
            std::thread::sleep(POLL_PERIOD / 10);
        }

        let others = start_group(folder, others, timeout);
        [monitors.join().expect("starting the monitors does not panic"), others].concat()
    });
    ensure!(failures.is_empty(), failures.join("\n"));
    Ok(())
}

/// Starts those daemons that can start, and returns what has failed.
fn start_group(folder: &Folder, mut group: Vec<DaemonName>, timeout: Duration) -> Vec<String> {
    let (mut failures, mut can_ask) = (Vec::new(), true);
    group.retain(|daemon| {
        let checked = check_start(folder, daemon, timeout, &mut can_ask);
        let failure =
            |error| format!("{daemon} is not started: {}", nacre_console::sentence(&error));
        checked.map_err(|error| failures.push(failure(error))).is_ok()
    });

    failures.extend(start(folder, &group).err().map(|error| nacre_console::sentence(&error)));
    failures
}

/// Fails if the daemon's disk is absent or refused, or the cluster has removed the daemon. Clears
/// `can_ask` if no monitor replies.
fn check_start(
    folder: &Folder,
    daemon: &DaemonName,
    timeout: Duration,
    can_ask: &mut bool,
) -> anyhow::Result<()> {
    if is_running(folder, daemon) {
        return Ok(());
    }
    let dir = folder.dir(daemon);
    if matches!(daemon, DaemonName::Osd(_)) {
        match admission::mount(&dir, *can_ask) {
            // The daemon waits for its key.
            Err(error) if nacre_keys::unlock::awaits_monitors(&error) => return Ok(()),
            mounted => mounted?,
        };
    }
    // The daemon reports a damaged file, and repairs the modes that an old release has left.
    let Ok(mut own) = Credentials::load(&dir.join("keyring.nacre")) else { return Ok(()) };
    let now = (Clock::start().wall_ms() / 1000).cast_signed();
    if own.expires_at().is_some_and(|end| end < now) {
        // A monitor renews its own.
        ensure!(
            matches!(daemon, DaemonName::Mon(_)),
            "its certificate has expired. If this host's clock is right, run `nacre auth get \
             {daemon} -o {daemon}.nacre`, move that file to {}, and start it again",
            dir.join("keyring.nacre").display()
        );
        return Ok(());
    }
    own.monitors.retain(|mon| *daemon != DaemonName::Mon(mon.name.clone()));
    if !*can_ask || own.monitors.is_empty() || own.is_sealed() {
        return Ok(());
    }
    match ask_as(own.clone(), &Fsid {}, timeout).map_err(anyhow::Error::downcast::<OpError>) {
        Err(Ok(OpError { code: ErrorCode::NotPermitted, message, .. })) => {
            if matches!(daemon, DaemonName::Mon(_)) {
                match force_quorum::record_removal(&dir, own) {
                    Ok(true) => {}
                    Ok(false) => return Ok(()),
                    Err(error) => {
                        eprintln!("warning: cannot record the removal of {daemon}: {error:#}");
                    }
                }
            }
            anyhow::bail!(
                "{message}. To add this machine again, run `nacre join` with a token from `nacre host add`. \
                 If it has missed a new CA, run `nacre ca renew` instead"
            )
        }
        reply => *can_ask = reply.is_ok(),
    }
    Ok(())
}

/// Asks the monitors that these credentials list.
pub fn ask_as<C: nacre_admin::Command>(
    credentials: Credentials,
    command: &C,
    timeout: Duration,
) -> anyhow::Result<C::Answer> {
    block_on(async {
        let connection = connect(credentials, timeout).await?;
        let reply = connection.cluster().ask(command).await;
        connection.shutdown().await;
        Ok(reply?)
    })?
}

pub fn stop_all(dir: &Path, named: &[DaemonName]) -> anyhow::Result<()> {
    let (ref folder, all) = select(dir, named)?;
    stop(folder, &all)?;
    let dirs = all
        .iter()
        .map(|daemon| folder.dir(daemon))
        .chain(named.is_empty().then(|| folder.0.join("new")));
    let release = |dir: std::path::PathBuf| {
        unmount_osd(&dir)?;
        osd_identity(&dir).map_or(Ok(()), |osd| nacre_keys::disk::lock(&osd.uuid))
    };
    Vec::from_iter(dirs.map(release)).into_iter().collect()
}
