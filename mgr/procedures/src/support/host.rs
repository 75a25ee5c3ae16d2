//! The local part of a support bundle. It reads only the files named here: no keyring and no store.

use super::bundle::Sink;
use anyhow::{Context as _, ensure};
use nacre_admin::Answer as _;
use nacre_process::background::Folder;
use nacre_telemetry::crash::spool::{self, Spool};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Of a longer file, only the end is read.
const FILE_BYTES_MAX: u64 = 4 << 20;
const FILES: [(&str, &str); 8] = [
    ("kernel", "/proc/version"),
    ("os-release", "/etc/os-release"),
    ("uptime", "/proc/uptime"),
    ("load", "/proc/loadavg"),
    ("memory", "/proc/meminfo"),
    ("diskstats", "/proc/diskstats"),
    ("interfaces", "/proc/net/dev"),
    ("protocols", "/proc/net/snmp"),
];
const COMMANDS: [(&str, &[&str]); 3] = [
    // Lower levels include the kernel's command line, which can hold other software's secrets.
    ("kernel-log", &["dmesg", "--ctime", "--level=emerg,alert,crit,err,warn"]),
    ("disks", &["lsblk", "--output=NAME,SIZE,TYPE,ROTA,MODEL,MOUNTPOINT"]),
    // A mount blocks while its cluster is down.
    ("space", &["df", "--human-readable", "--local", "-x", "fuse.nacre", "-x", "fuseblk.nacre"]),
];

fn output_of(words: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("timeout").args(["--signal=KILL", "10"]).args(words).output();
    let output = output.context("cannot run `timeout`")?;
    let (line, errors) = (words.join(" "), String::from_utf8_lossy(&output.stderr));
    ensure!(
        output.status.success() || !output.stdout.is_empty(),
        "`{line}` failed ({}): {}",
        output.status,
        errors.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs `journalctl`, and fails if it prints nothing.
pub fn journal(filters: &[&str]) -> anyhow::Result<String> {
    let lines = output_of(&[&["journalctl", "--quiet", "--utc"], filters].concat())?;
    ensure!(!lines.is_empty(), "the journal has no such lines that this user may read");
    Ok(lines)
}

fn tail(path: &Path) -> anyhow::Result<String> {
    let read = || {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        let start = file.metadata()?.len().saturating_sub(FILE_BYTES_MAX);
        file.seek(SeekFrom::Start(start))?;
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        // A partial line could hold a secret without the label that identifies it.
        std::io::Result::Ok(match start {
            0 => text.into_owned(),
            _ => format!("(older lines omitted)\n{}", text.split_once('\n').unwrap_or_default().1),
        })
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

pub(super) fn system(sink: &Sink) -> anyhow::Result<()> {
    for (name, path) in FILES {
        sink.add(&format!("host/{name}.txt"), tail(Path::new(path)));
    }
    for (name, words) in COMMANDS {
        sink.add(&format!("host/{name}.txt"), output_of(words));
    }
    if Path::new("/run/systemd/system").exists() {
        // Includes the gateways.
        sink.add("host/journal.log", journal(&["--unit=nacre*", "--lines=20000"]));
    }
    Ok(())
}

pub(super) fn daemons(sink: &Sink, dir: PathBuf) -> anyhow::Result<()> {
    let folder = Folder(dir);
    let daemons = nacre_process::background::daemons(&folder)?;
    for daemon in &daemons {
        let unit = format!("--unit=nacre-{}", daemon.to_string().replacen('.', "@", 1));
        let file = folder.log(daemon);
        let log = if file.exists() { tail(&file) } else { journal(&[&unit, "--lines=10000"]) };
        sink.add(&format!("host/daemons/{daemon}.log"), log);
    }
    // Last, because these can be on a disk that hangs.
    for daemon in &daemons {
        let name = format!("host/daemons/{daemon}.toml");
        sink.announce(&name);
        sink.add(&name, tail(&folder.dir(daemon).join("settings.toml")));
    }
    Ok(())
}

pub(super) fn crashes(sink: &Sink, dir: &Path) -> anyhow::Result<()> {
    for (number, crash) in spool::of_host(dir)?.iter().flat_map(Spool::crashes).enumerate() {
        let id = crash.as_ref().map_or(number.to_string(), |crash| crash.report.crash_id.clone());
        sink.add(&format!("host/crashes/{id}.txt"), crash.map(|crash| crash.text()));
    }
    Ok(())
}
