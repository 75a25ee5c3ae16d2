//! Listing all snapshots of a file system, and printing the differences between two.

use nacre_admin::fs_snapshots::Listed;
use nacre_admin::subvolume::{SnapshotState, State, by_id};
use nacre_client::fs::layout::{ROOT, is_directory};
use nacre_client::fs::tree::{Change, ChangeKind, Tree};
use nacre_client::fs::{Subvolumes, subvolume};
use nacre_client::{Cluster, ErrorCode, Result};
use nacre_console::output::Format;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufWriter, Write as _};

/// The snapshots of one subvolume, or of a file system and all its subvolumes, with the trash.
pub async fn list(
    cluster: &Cluster,
    fs: &str,
    only: Option<&str>,
    measures: bool,
) -> Result<Vec<Listed>> {
    let first = Tree::find(cluster, fs, only).await?;
    let mut all = list_tree(cluster, &first, only, measures).await?;
    if only.is_none() {
        let subvolumes = Subvolumes::new(cluster, fs);
        for one in [subvolumes.list().await?, subvolumes.list_removed().await?].concat() {
            let name = if one.state == State::Active { one.name } else { by_id(one.id) };
            match list_tree(cluster, &Tree::of_id(cluster, one.id), Some(&name), measures).await {
                Err(error) if error.code == ErrorCode::NotFound => {}
                listed => all.extend(listed?),
            }
        }
    }
    Ok(all)
}

async fn list_tree(
    cluster: &Cluster,
    tree: &Tree,
    name: Option<&str>,
    measures: bool,
) -> Result<Vec<Listed>> {
    let mut all = subvolume::tree(cluster, tree.id()).await?.snapshots;
    all.retain(|one| one.state != SnapshotState::Pending);
    // An administrator needs this list most when a server is down or a pool is full.
    let dirs = Vec::from_iter(all.iter().map(|one| one.ino));
    let paths = tree.paths(&dirs).await.unwrap_or_else(|error| {
        eprintln!("warning: some paths are unknown: {error}");
        BTreeMap::from([(ROOT, "/".into())])
    });
    let kept = if measures && !all.is_empty() { Some(tree.kept_bytes().await?) } else { None };
    let listed = all.into_iter().map(|one| {
        let mut row = Listed::default();
        (row.id, row.name, row.subvolume) = (one.id, one.name, name.map(String::from));
        (row.ino, row.path) = (one.ino, paths.get(&one.ino).cloned());
        (row.created_ms, row.managed) = (one.created_ms, one.managed);
        row.removed = one.state == SnapshotState::Hidden;
        row.kept_bytes = kept.as_ref().map(|kept| kept.get(&one.id).copied().unwrap_or(0));
        row
    });
    Ok(listed.collect())
}

/// Prints what differs below a directory between two of its snapshots, as it arrives.
pub async fn print_diff(
    tree: &Tree,
    dir: u64,
    from: &str,
    to: &str,
    format: Format,
) -> anyhow::Result<()> {
    let mut diff = tree.diff(&tree.snapshot(dir, from).await?, &tree.snapshot(dir, to).await?);
    let (mut out, mut is_first) = (BufWriter::new(std::io::stdout()), true);
    while let Some(page) = diff.next().await? {
        for change in page.iter().filter(|one| one.ino == dir || one.ancestors.contains(&dir)) {
            let separator = if std::mem::take(&mut is_first) { '[' } else { ',' };
            match format {
                Format::Json => write!(out, "{separator}\n{}", to_json(change))?,
                Format::Human => writeln!(out, "{}", to_line(change))?,
            }
        }
        out.flush()?;
    }
    if matches!(format, Format::Json) {
        writeln!(out, "{}]", if is_first { "[" } else { "\n" })?;
    }
    Ok(out.flush()?)
}

fn kind_of(change: &Change) -> (char, &'static str) {
    match change.kind() {
        ChangeKind::Added if change.before.is_some() => ('>', "linked"),
        ChangeKind::Removed if change.after.is_some() => ('<', "unlinked"),
        ChangeKind::Added => ('+', "created"),
        ChangeKind::Removed => ('-', "removed"),
        _ => ('M', "modified"),
    }
}

fn is_of_directory(change: &Change) -> bool {
    change.after.as_ref().or(change.before.as_ref()).is_some_and(is_directory)
}

fn to_line(change: &Change) -> String {
    let mut line = format!("{} ", kind_of(change).0);
    for chunk in change.path.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() || c == '\\' { line.extend(c.escape_default()) } else { line.push(c) }
        }
        line += &chunk.invalid().escape_ascii().to_string();
    }
    if is_of_directory(change) && change.ino != ROOT { line + "/" } else { line }
}

fn to_json(change: &Change) -> Value {
    json!({
        "change": kind_of(change).1,
        "path": String::from_utf8_lossy(&change.path),
        "path_bytes": str::from_utf8(&change.path).is_err().then_some(&change.path[..]),
        "ino": change.ino,
        "directory": is_of_directory(change),
        "data_changed": change.data_changed,
        "xattrs_changed": change.xattrs_changed,
    })
}
