//! `--all-subvolumes`: one directory with a mount of each subvolume.
//!
//! Each subvolume has its own inode numbers and metadata server, so it stays a mount of its own.
//! No empty mount point is left, which a backup would take for an empty subvolume.

use super::{MountArgs, UmountArgs, is_dead, parse_entry_name};
use anyhow::{Context as _, Result, ensure};
use nacre_client::Cluster;
use nacre_client::fs::Subvolumes;
use nacre_console::Context;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The Nacre mounts directly below a canonical path.
fn mounts_in(dir: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut all = nacre_os::mountinfo::read()?;
    all.retain(|one| one.file_system.ends_with(".nacre") && one.target.parent() == Some(dir));
    Ok(all.into_iter().map(|one| one.target).collect())
}

/// Prints each failure, so that one subvolume does not hold up the others.
fn report(results: impl Iterator<Item = Result<()>>) -> Result<()> {
    let mut failures = 0;
    for error in results.filter_map(Result::err) {
        eprintln!("nacre: {error:#}");
        failures += 1;
    }
    ensure!(failures == 0, "this failed for {failures} of the subvolumes, and the others are done");
    Ok(())
}

pub fn mount(args: &MountArgs, context: &Context) -> Result<()> {
    ensure!(!args.foreground, "--all-subvolumes starts several processes: omit --foreground");
    let mut all = context.with_cluster(async |cluster: Cluster| {
        Ok(Subvolumes::new(&cluster, &args.name).list().await?)
    })?;
    all.retain(|one| !one.is_being_restored());
    ensure!(!all.is_empty(), "'{}' has no subvolume that this credential may read", args.name);
    let top = args.dir.canonicalize()?;
    let mounted = mounts_in(&top)?;
    let mount_one = |name: &str| -> Result<()> {
        let dir = top.join(parse_entry_name(name).map_err(anyhow::Error::msg)?);
        if !mounted.contains(&dir) {
            fs::create_dir_all(&dir)?;
            let is_free = !dir.is_symlink() && dir.read_dir()?.next().is_none();
            ensure!(is_free, "{} is not an empty directory: move it away", dir.display());
        } else if !fs::File::open(&dir).is_err_and(|error| is_dead(&error)) {
            return Ok(());
        }
        args.start(Some(name)).inspect_err(|_| drop(fs::remove_dir(&dir)))
    };
    report(all.iter().map(|one| mount_one(&one.name).with_context(|| one.name.clone())))
}

pub fn unmount(args: &UmountArgs) -> Result<()> {
    let shown = args.dir.display();
    let top = args.dir.canonicalize().with_context(|| format!("cannot open {shown}"))?;
    let mounted = mounts_in(&top)?;
    ensure!(!mounted.is_empty(), "no subvolume is mounted in {shown}");
    report(mounted.into_iter().map(|dir| {
        let result = UmountArgs { dir: dir.clone(), all_subvolumes: false, ..*args }.run();
        let _ = fs::remove_dir(&dir);
        result.with_context(|| dir.display().to_string())
    }))
}
