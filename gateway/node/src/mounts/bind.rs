//! A volume at further paths: its files at a folder, or the device itself at a file.

use super::file_system::path;
use super::stage::unmount;
use super::table::{Mount, Table};
use super::{Place, place, resolve};
use crate::joined::Step;
use crate::program::run;
use crate::{Device, Kind, Refusal};
use std::path::Path;

/// Shows the files of the volume that is mounted on `staged`.
pub(super) async fn files(
    device: &Device,
    staged: &Path,
    target: &Path,
    read_only: bool,
    step: &Step,
) -> Result<(), Refusal> {
    let staged = resolve(staged).await?.unwrap_or_else(|| staged.to_owned());
    Table::read()?.expect(&staged, device)?;
    show(&staged, &place(target, Place::Folder).await?, read_only, step).await
}

/// Shows a device's node.
pub(super) async fn device(node: &Path, target: &Path, step: &Step) -> Result<(), Refusal> {
    show(node, &place(target, Place::File).await?, false, step).await
}

async fn show(source: &Path, target: &Path, read_only: bool, step: &Step) -> Result<(), Refusal> {
    let table = Table::read()?;
    let refuse = |why| {
        let message = format!("cannot bind {} to {}: {why}", source.display(), target.display());
        Err(Refusal::new(Kind::Internal, message))
    };
    let Some(on) = table.containing(source) else { return refuse("it is not on any mount") };
    let below = source.strip_prefix(&on.target).unwrap_or(source);
    let root = if below.as_os_str().is_empty() { on.root.clone() } else { on.root.join(below) };
    let same = |mount: &Mount| {
        let as_asked = mount.read_only() == (read_only || on.read_only());
        as_asked && mount.number == on.number && mount.root == root
    };
    if table.top(target).is_some_and(same) {
        return Ok(());
    }
    // Another volume's, or one that was cut short before it was for reading only.
    unmount(target, step).await?;
    step.is("binding it");
    let mut options = "bind".to_owned();
    if read_only {
        // A mount that is made read-only loses all options that are not given again.
        let kept = on.options.split(',').filter(|option| !matches!(*option, "rw" | "ro"));
        options = kept.fold(options + ",ro", |options, option| options + "," + option);
    }
    // Without `-c`, mount takes a node in /dev/mapper for /dev/dm-N.
    run("mount", ["-c", "-o", &options, path(source)?, path(target)?]).await?.success()?;
    if Table::read()?.top(target).is_some_and(same) {
        return Ok(());
    }
    unmount(target, step).await?;
    refuse("the mount table shows something else")
}
