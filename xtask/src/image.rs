//! `cargo xtask image`: the container image of `deploy/kubernetes/`, made without Docker.
//!
//! It holds the `nacre` binary and the programs that it runs, with the libraries these load, from
//! Debian's packages as this machine's sources have them. The same packages and the same binary
//! give the same bytes. It runs on Debian and its kin, and needs no root.

mod archive;
mod debian;

use crate::release;
use anyhow::{Context as _, ensure};
use archive::{File, Files};
use debian::Packages;
use std::path::Path;
use std::process::{Command, ExitCode};

const USAGE: &str = "usage: cargo xtask image OUT.tar [--name NAME:TAG]";
/// As `driver.yaml` calls it, in the long form that containerd wants.
const NAME: &str = "docker.io/library/nacre:latest";
/// What the daemons run to make, check, grow and mount file systems and to look at disks; `cat`,
/// `ls` and `sh` are for who looks inside.
const PROGRAMS: &[&str] = &[
    "blkid",
    "btrfs",
    "cat",
    "cp",
    "e2fsck",
    "fusermount3",
    "losetup",
    "ls",
    "mkfs.btrfs",
    "mkfs.ext4",
    "mkfs.xfs",
    "mount",
    "resize2fs",
    "rmdir",
    "sh",
    "sync",
    "umount",
    "wipefs",
    "xfs_growfs",
    "xfs_logprint",
];
const PACKAGES: &[&str] = &[
    "base-files",
    "btrfs-progs",
    "coreutils",
    "dash",
    "e2fsprogs",
    "fuse3",
    "libstdc++6",
    "mount",
    "util-linux",
    "xfsprogs",
];
/// What is no program: settings, and the name of the system for scanners.
const OTHERS: &[&str] = &["etc/mke2fs.conf", "etc/os-release"];

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    let (out, name) = match words {
        [out] => (out, NAME),
        [out, "--name", name] => (out, *name),
        _ => anyhow::bail!(USAGE),
    };
    let binary = release::nacre()?;
    let work = tempfile::tempdir()?;
    eprintln!("downloading Debian's packages");
    let packages = Packages::download(PACKAGES, work.path())?;

    let nacre = stripped(&binary, work.path())?;
    let mut system = Files::new();
    for program in PROGRAMS {
        packages.take_program(program, &mut system)?;
    }
    for path in OTHERS {
        packages.take(path, &mut system)?;
    }
    packages.take_libraries(&nacre, &mut system).with_context(|| {
        format!("{} needs what no package has: build it with './x build'", binary.display())
    })?;
    packages.take_papers(&mut system)?;
    for folder in ["dev", "proc", "run", "sys"] {
        system.insert(folder.into(), File::Folder(0o755));
    }
    system.insert("tmp".into(), File::Folder(0o1777));
    for link in ["bin", "lib", "lib64", "sbin"] {
        system.insert(link.into(), File::Link(format!("usr/{link}")));
    }
    // A layer of its own: most upgrades bring nothing else.
    let program = Files::from([("usr/bin/nacre".into(), File::Content(nacre, 0o755))]);
    let digest = archive::write(Path::new(out), name, &packages.architecture, &[system, program])?;
    let megabytes = std::fs::metadata(out)?.len() / 1_000_000;
    println!("{out}: {name}, {megabytes} MB, {digest}");
    Ok(ExitCode::SUCCESS)
}

/// A binary without what only debuggers read; panics still name their functions.
fn stripped(binary: &Path, work: &Path) -> anyhow::Result<Vec<u8>> {
    let out = work.join("nacre");
    let status = Command::new("strip").arg("--strip-debug").arg("-o").args([&out, binary]).status();
    ensure!(status.context("cannot run strip")?.success(), "cannot strip {}", binary.display());
    Ok(std::fs::read(out)?)
}
