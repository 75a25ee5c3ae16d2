//! `cargo xtask image`: the container image of the operator and the driver, made without Docker.
//!
//! It holds the `nacre` binary and the programs that it runs, with the libraries these load, from
//! the packages of one pinned Debian release. The same packages and the same binary give the same
//! bytes. It runs on Debian and its kin, and needs no root.

mod archive;
mod debian;

use crate::release;
use anyhow::{Context as _, ensure};
use archive::{File, Files};
use debian::{Packages, RELEASE};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

const USAGE: &str = "usage: cargo xtask image OUT.tar [--name NAME:TAG]";
/// As `driver.yaml` calls it, in the long form that containerd wants.
const NAME: &str = concat!("docker.io/library/nacre:", env!("CARGO_PKG_VERSION"));
const LIBRARY: &str = "libnacre_libceph.so";
/// What the daemons run to make, check, grow and mount file systems and to look at disks.
const PROGRAMS: &[&str] = &[
    "blkid",
    "btrfs",
    "cat",
    "cp",
    "cryptsetup",
    "e2fsck",
    "fusermount3",
    "losetup",
    "mkfs.btrfs",
    "mkfs.ext4",
    "mkfs.xfs",
    "mount",
    "partx",
    "resize2fs",
    "rmdir",
    "sh",
    "sync",
    "umount",
    "unshare",
    "wipefs",
    "xfs_growfs",
    "xfs_logprint",
];
/// For a shell in the toolbox. `kubectl cp` needs `tar`.
const SHELL_PROGRAMS: &str = "bash chmod cut date dd df du echo env false findmnt grep head id \
    install jq ln ls lsblk mkdir mktemp mv rm sed seq sha256sum sleep sort stat tail tar tee test \
    timeout touch tr true uname wc";
const PACKAGES: &[&str] = &[
    "base-files",
    "bash",
    "btrfs-progs",
    "ca-certificates",
    "coreutils",
    "cryptsetup-bin",
    "dash",
    "e2fsprogs",
    "fuse3",
    "grep",
    "jq",
    "libstdc++6",
    "mount",
    "ncurses-base",
    "nfs-ganesha-ceph",
    "nfs-ganesha-rados-grace",
    "sed",
    "tar",
    "util-linux",
    "xfsprogs",
];
/// What is no program: settings, and the name of the system for scanners.
const OTHERS: &[&str] = &["etc/mke2fs.conf", "etc/os-release", "usr/lib/terminfo/x/xterm"];
const ACCOUNTS: [(&str, &str); 2] = [
    ("etc/passwd", "root:x:0:0::/root:/bin/bash\nnacre:x:65532:65532::/tmp:/bin/bash\n"),
    ("etc/group", "root:x:0:\nnacre:x:65532:\n"),
];

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    let (out, name) = match words {
        [out] => (out, NAME),
        [out, "--name", name] => (out, *name),
        _ => anyhow::bail!(USAGE),
    };
    ensure!(!out.starts_with('-'), USAGE);
    let binary = release::nacre()?;
    let work = tempfile::tempdir()?;
    eprintln!("downloading packages of Debian {RELEASE}");
    let packages = Packages::download(PACKAGES, work.path())?;

    let nacre = stripped(&binary, work.path())?;
    let mut system = Files::new();
    for program in PROGRAMS.iter().copied().chain(SHELL_PROGRAMS.split_whitespace()) {
        packages.take_program(program, &mut system)?;
    }
    for path in OTHERS {
        packages.take(path, &mut system)?;
    }
    for (path, text) in ACCOUNTS {
        system.insert(path.into(), File::Content(text.into(), 0o644));
    }
    packages.take_libraries(&nacre, &mut system).with_context(|| {
        format!("{} does not run on Debian {RELEASE}: build it on that release", binary.display())
    })?;
    packages.take_ganesha(&mut system)?;
    packages.take_roots(&mut system)?;
    packages.take_papers(&mut system)?;
    for folder in ["dev", "proc", "root", "run", "sys"] {
        system.insert(folder.into(), File::Folder(0o755));
    }
    system.insert("tmp".into(), File::Folder(0o1777));
    for link in ["bin", "lib", "lib64", "sbin"] {
        system.insert(link.into(), File::Link(format!("usr/{link}")));
    }
    // A layer of its own: most upgrades bring nothing else.
    let mut program = Files::from([("usr/bin/nacre".into(), File::Content(nacre, 0o755))]);
    program.extend(
        ["ceph", "rados", "rbd"]
            .map(|name| (format!("usr/bin/{name}"), File::Link("nacre".into()))),
    );
    program.extend(ceph_libraries(&binary, work.path())?);
    program.insert("usr/share/doc/nacre/libraries".into(), File::Content(notices()?, 0o644));
    let digest = archive::write(Path::new(out), name, &packages.architecture, &[system, program])?;
    let megabytes = std::fs::metadata(out)?.len() / 1_000_000;
    println!("{out}: {name}, {megabytes} MB, {digest}");
    Ok(ExitCode::SUCCESS)
}

/// The licenses and copyright notices of the libraries in the binary.
fn notices() -> anyhow::Result<Vec<u8>> {
    let mut command = Command::new(crate::root().join("deploy/libraries"));
    let output = command.arg("nacre").stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "cannot list the libraries' licenses");
    Ok(output.stdout)
}

/// Nacre's own `librados` and `libcephfs`, for Ganesha. They are built with the binary.
fn ceph_libraries(binary: &Path, work: &Path) -> anyhow::Result<Files> {
    if std::env::var_os("NACRE_BIN").is_none() {
        release::build_target("nacre-libceph", &["--lib"], LIBRARY)?;
    }
    let library = binary.with_file_name(LIBRARY);
    if !library.exists() {
        // The image of an earlier release has no NFS server.
        let has_nfs =
            Command::new(binary).args(["pod", "nfs", "--help"]).output()?.status.success();
        ensure!(
            !has_nfs,
            "NFS servers need {}: build the package nacre-libceph, or unset NACRE_BIN",
            library.display()
        );
        return Ok(Files::new());
    }
    let (small, folder) = (work.join("library"), work.join("ceph"));
    std::fs::write(&small, stripped(&library, work)?)?;
    let mut link = Command::new(crate::root().join("gateway/libceph/link"));
    let status = link.arg(small).arg("/usr/bin/nacre").arg(&folder).status()?;
    ensure!(status.success(), "cannot link Ceph's libraries");
    let read = |name: &str| {
        let file = File::Content(std::fs::read(folder.join(name))?, 0o644);
        Ok((format!("usr/lib/nacre/ceph/{name}"), file))
    };
    debian::REPLACED.into_iter().chain(["libnacre_ceph.so"]).map(read).collect()
}

/// A binary without what only debuggers read; panics still name their functions.
fn stripped(binary: &Path, work: &Path) -> anyhow::Result<Vec<u8>> {
    let out = work.join("nacre");
    let status = Command::new("strip").arg("--strip-debug").arg("-o").args([&out, binary]).status();
    ensure!(status.context("cannot run strip")?.success(), "cannot strip {}", binary.display());
    Ok(std::fs::read(out)?)
}

#[cfg(test)]
mod tests {
    use super::archive::{ENTRYPOINT, ENVIRONMENT};

    #[test]
    fn the_dockerfile_has_the_settings_of_this_image() {
        let (build, image) = include_str!("../../Dockerfile").split_once("FROM scratch\n").unwrap();
        let settings: Vec<&str> = image.lines().filter(|line| !line.starts_with("COPY ")).collect();
        let expected = [format!("ENV {ENVIRONMENT}"), format!("ENTRYPOINT [{ENTRYPOINT:?}]")];
        assert_eq!(settings, expected);
        let builder = format!("rust:{}-{} ", env!("CARGO_PKG_RUST_VERSION"), super::RELEASE);
        assert!(build.contains(&builder), "the Dockerfile must build on {builder}");
    }

    #[test]
    fn the_manifest_names_this_version_and_real_sidecar_images() {
        let manifest: &str = include_str!("../../deploy/kubernetes/driver.yaml");
        let images = manifest.lines().filter_map(|line| line.trim().strip_prefix("image: "));
        let ours: Vec<&str> =
            images.filter(|image| !image.starts_with("registry.k8s.io/sig-storage/")).collect();
        assert_eq!(ours, [super::NAME.trim_start_matches("docker.io/library/"); 3]);
    }
}
