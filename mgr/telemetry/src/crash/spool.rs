//! Crash reports on the local disk: `D/crash/ID.json`, renamed to `ID.posted` once the monitors have
//! it. `D` is a daemon's directory, or `GATEWAYS/FSID/ENTITY` for a gateway, which has none.

use anyhow::{Context as _, ensure};
use nacre_admin::crash::{Crash, REPORT_BYTES_MAX, Report};
use nacre_admin::redact::redact;
use nacre_net::tls::Credentials;
use nacre_os::file::{Access, replace};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const PENDING: &str = "json";
const POSTED: &str = "posted";
/// Beyond it the oldest is removed, a posted one first. The first of a crash loop stays, because
/// it may be the cause of the others.
const REPORTS_MAX: usize = 10;
/// Leaves room for JSON's quotes and indentation.
const FILE_BYTES_MAX: u64 = 8 * REPORT_BYTES_MAX as u64;

/// The reports below one directory `D`.
#[derive(Clone)]
pub struct Spool(pub PathBuf);

fn gateways_dir() -> PathBuf {
    let variable =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let home = variable("HOME").filter(|_| !rustix::process::geteuid().is_root());
    let own = home.map(|home| home.join(".local/state/nacre/gateways"));
    // Not in /var/crash, which every user can write to on Ubuntu.
    variable("NACRE_CRASH_DIR").or(own).unwrap_or_else(|| "/var/lib/nacre-crash".into())
}

/// The spools of `dir` and of the directories in it.
pub fn below(dir: &Path) -> io::Result<Vec<Spool>> {
    let dir = dir.canonicalize()?;
    let inner = fs::read_dir(&dir)?.flatten().map(|entry| entry.path());
    Ok(inner.filter(|path| path.is_dir()).chain([dir]).map(Spool).collect())
}

/// The spools of the daemons in `daemons_dir`, and of this user's gateways.
pub fn of_host(daemons_dir: &Path) -> anyhow::Result<Vec<Spool>> {
    let clusters = fs::read_dir(gateways_dir()).into_iter().flatten().flatten();
    let mut spools = Vec::new();
    for dir in clusters.map(|entry| entry.path()).chain([daemons_dir.into()]) {
        if dir.is_dir() {
            spools.extend(below(&dir).with_context(|| format!("cannot read {}", dir.display()))?);
        }
    }
    Ok(spools)
}

impl Spool {
    pub fn of_gateway(credentials: &Credentials) -> Spool {
        Spool(gateways_dir().join(&credentials.fsid).join(credentials.entity.to_string()))
    }

    fn dir(&self) -> PathBuf {
        self.0.join("crash")
    }

    /// Posted reports before pending ones, and each of them the oldest first.
    fn files(&self) -> anyhow::Result<Vec<PathBuf>> {
        let entries = match fs::read_dir(self.dir()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.with_context(|| format!("cannot read {}", self.dir().display()))?,
        };
        let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        files.retain(|file| file.is_file() && (is(file, PENDING) || is(file, POSTED)));
        files.sort_by_key(|file| (is(file, PENDING), file.clone()));
        Ok(files)
    }

    /// Stores or replaces a report durably, bounded and without secrets.
    pub fn write(&self, report: &Report) -> anyhow::Result<()> {
        let log = redact(&report.log.join("\n")).lines().map(String::from).collect();
        let report = Report { message: redact(&report.message), log, ..report.clone() }.bounded();
        let dir = self.dir();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        created.with_context(|| format!("cannot create {}", dir.display()))?;
        let file = dir.join(&report.crash_id).with_extension(PENDING);
        replace(&file, serde_json::to_string_pretty(&report)?.as_bytes(), Access::Private)
            .with_context(|| file.display().to_string())?;
        let files = self.files()?;
        let first = files.iter().find(|file| is(file, PENDING));
        for old in files.iter().rev().filter(|file| Some(*file) != first).skip(REPORTS_MAX - 1) {
            fs::remove_file(old).with_context(|| format!("cannot remove {}", old.display()))?;
        }
        Ok(())
    }

    /// The readable reports that the monitors do not have yet.
    pub fn pending(&self) -> Vec<Report> {
        let files = self.files().unwrap_or_default();
        files.iter().filter(|file| is(file, PENDING)).filter_map(|file| read(file).ok()).collect()
    }

    pub fn mark_posted(&self, report: &Report) -> io::Result<()> {
        let file = self.dir().join(&report.crash_id);
        fs::rename(file.with_extension(PENDING), file.with_extension(POSTED))
    }

    /// All reports, with the directory's name as their entity.
    pub fn crashes(&self) -> Vec<anyhow::Result<Crash>> {
        let name = self.0.file_name().unwrap_or_default().to_string_lossy();
        let crash = |report| Crash { entity_name: name.to_string(), archived: false, report };
        match self.files() {
            Ok(files) => files.iter().map(|file| read(file).map(crash)).collect(),
            Err(error) => vec![Err(error)],
        }
    }
}

fn is(file: &Path, state: &str) -> bool {
    file.extension().is_some_and(|extension| extension == state)
}

fn read(file: &Path) -> anyhow::Result<Report> {
    let parse = || {
        let report: Report =
            serde_json::from_reader(BufReader::new(File::open(file)?.take(FILE_BYTES_MAX)))?;
        let is_own = file.file_stem().is_some_and(|stem| stem == report.crash_id.as_str());
        ensure!(report.has_valid_id() && is_own, "its ID is invalid, or differs from its name");
        Ok(report.bounded())
    };
    parse().with_context(|| format!("cannot read the crash report {}", file.display()))
}
