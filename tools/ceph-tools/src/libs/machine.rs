//! Switches the loader and the three programs of this machine.
//!
//! The loader's file is written first and removed last, so either command can be repeated after an
//! interruption. No file of Ceph is deleted or changed.

use super::{LIBRARIES, apparmor};
use crate::program::PROGRAMS;
use anyhow::{Context as _, ensure};
use nacre_os::file::{self, Access};
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The loader prefers the directory that is listed first.
const LOADER_FILE: &str = "/etc/ld.so.conf.d/00-nacre-ceph.conf";
const DIVERT: &str = "/usr/bin/dpkg-divert";

fn run(program: &str, words: &[&str]) -> anyhow::Result<String> {
    let output = std::process::Command::new(program).args(words).env("PATH", SYSTEM_PATH).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into())
}

pub fn read_if_present(path: &str) -> anyhow::Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {path}")),
    }
}

pub fn write(path: &str, text: &str) -> anyhow::Result<()> {
    let created = Path::new(path).parent().map_or(Ok(()), fs::create_dir_all);
    created
        .and_then(|()| file::replace(Path::new(path), text.as_bytes(), Access::Mode(0o644)))
        .with_context(|| format!("cannot write {path}"))
}

/// The file that the loader takes for each library.
pub fn loader_cache() -> anyhow::Result<BTreeMap<String, String>> {
    let entry = |line: &str| {
        Some((line.split_whitespace().next()?.into(), line.split_once(" => ")?.1.into()))
    };
    Ok(run("ldconfig", &["-p"])?.lines().rev().filter_map(entry).collect())
}

/// The directory that is enabled.
pub fn enabled() -> anyhow::Result<Option<PathBuf>> {
    Ok(read_if_present(LOADER_FILE)?.map(|text| text.trim().into()))
}

/// Proxmox runs `/usr/bin/rbd`. Only a diversion keeps an upgrade of Ceph from replacing a link there.
fn link_of(program: &str) -> (String, Option<String>) {
    match Path::new(DIVERT).exists() {
        true => (format!("/usr/bin/{program}"), Some(format!("/usr/bin/{program}.ceph"))),
        false => (format!("/usr/local/bin/{program}"), None),
    }
}

/// Root will run what is in the directory, and every user must be able to load it.
fn check_trusted(directory: &Path) -> anyhow::Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    ensure!(
        directory.to_string_lossy().chars().all(is_plain),
        "{} has special characters: move the libraries",
        directory.display()
    );
    for entry in directory.read_dir()? {
        let entry = entry?.path();
        for path in entry
            .canonicalize()
            .with_context(|| entry.display().to_string())?
            .ancestors()
            .chain(directory.ancestors())
        {
            let found = path.metadata()?;
            let is_sticky = found.is_dir() && found.mode() & 0o1000 != 0 && path != directory;
            ensure!(
                found.uid() == 0
                    && (found.mode() & 0o022 == 0 || is_sticky)
                    && found.mode() & 0o005 != 0,
                "{} must be readable by all users and writable only by root: install the package \
                 nacre-ceph-libs, or use `nacre ceph-libs run`",
                path.display()
            );
        }
    }
    Ok(())
}

pub fn enable(directory: &Path) -> anyhow::Result<()> {
    check_trusted(directory)?;
    match enabled()? {
        Some(old) if old == directory => switch(directory),
        Some(old) => {
            anyhow::bail!("{} is enabled: run `nacre ceph-libs disable` first", old.display())
        }
        None => switch(directory).map_err(|error| match disable() {
            Ok(()) => error,
            Err(_) => {
                error.context("the machine is partly switched, run `nacre ceph-libs disable`")
            }
        }),
    }
}

fn switch(directory: &Path) -> anyhow::Result<()> {
    write(LOADER_FILE, &format!("{}\n", directory.display()))?;
    run("ldconfig", &[])?;
    let cache = loader_cache()?;
    for name in LIBRARIES {
        ensure!(
            cache.get(name).is_some_and(|path| Path::new(path).starts_with(directory)),
            "the loader prefers another {name}: /etc/ld.so.conf must include {LOADER_FILE} first"
        );
    }
    for program in PROGRAMS {
        let ((link, diverted), target) = (link_of(program.name), directory.join(program.name));
        if let Some(diverted) = diverted {
            run(DIVERT, &["--local", "--rename", "--divert", &diverted, "--add", &link])?;
        }
        if !fs::read_link(&link).is_ok_and(|it| it == target) {
            symlink(target, &link).with_context(|| format!("cannot create {link}"))?;
        }
    }
    apparmor::allow(directory)
}

pub fn disable() -> anyhow::Result<()> {
    if let Some(directory) = enabled()? {
        apparmor::revoke()?;
        for program in PROGRAMS {
            let (link, diverted) = link_of(program.name);
            if fs::read_link(&link).is_ok_and(|it| it == directory.join(program.name)) {
                fs::remove_file(&link).with_context(|| format!("cannot remove {link}"))?;
            }
            if let Some(diverted) = diverted
                && run(DIVERT, &["--truename", &link])?.trim() == diverted
            {
                run(DIVERT, &["--local", "--rename", "--remove", &link])?;
            }
        }
        fs::remove_file(LOADER_FILE).with_context(|| format!("cannot remove {LOADER_FILE}"))?;
    }
    run("ldconfig", &[]).map(drop)
}
