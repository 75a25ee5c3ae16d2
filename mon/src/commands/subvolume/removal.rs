//! The trash, purges, and the release of records that nothing needs any more.
//!
//! A clone keeps its origin snapshot, and a snapshot keeps the record of its subvolume. A metadata
//! server deletes a purged subvolume's objects, and the OSDs trim what only its snapshots kept.

use super::create::check_name;
use super::serving::{add_entry, check_server, remove_entry};
use super::{
    access, check_closed, done, file_system_id, file_system_of, find, is_open, named, record,
};
use crate::commands::{Context, Done, Failure};
use crate::draft::Draft;
use crate::service::catalogue::{Edit, SnapshotKey, SnapshotStage, Stage, StoredSnapshot};
use nacre_admin::fs_tree::Purged;
use nacre_admin::subvolume::{Purge, Restore, Rm, Subvolume};
use nacre_admin::text::printable;
use nacre_types::{SnapId, mutant};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LogLevel;

/// Subvolumes whose objects are being deleted at once: clients come first.
const PURGES_MAX: usize = 4;
/// Subvolumes that expire in one batch.
const EXPIRIES_MAX: usize = 16;
const KEEP_SECONDS_MAX: u64 = 3650 * 86_400;
/// After the loss of a quorum, the trash is kept for at least a week: a restore may have been lost.
const KEEP_AFTER_RECOVERY_MS: u64 = 7 * 86_400_000;

pub(crate) fn rm(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Rm,
) -> Result<Done<Subvolume>, Failure> {
    if order.keep_seconds > KEEP_SECONDS_MAX {
        return Err(Failure::invalid("the trash keeps a subvolume for at most ten years"));
    }
    let id = find(draft, &order.fs, &order.name)?;
    check_closed(draft, id)?;
    let now_ms = draft.at_ms;
    if record(draft, id)?.stage() == Stage::Active {
        draft.edit_subvolume(id, |record| {
            record.set_stage(Stage::Trashed);
            record.removed_ms = Some(now_ms);
            record.expires_ms = Some(now_ms.saturating_add(order.keep_seconds * 1000));
            record.retain_snapshots = order.retain_snapshots;
        });
    }
    if order.keep_seconds == 0 { purge_now(draft, context, id) } else { done(draft, id) }
}

/// A subvolume by `@ID`, or the only one in the trash with that name.
fn find_removed(draft: &Draft<'_>, fs: &str, name: &str) -> Result<u32, Failure> {
    if name.starts_with('@') {
        return find(draft, fs, name);
    }
    let (found, name) =
        (named(draft, file_system_id(draft, fs)?, name, Stage::Trashed), printable(name, 256));
    match found[..] {
        [id] => Ok(id),
        [] => Err(Failure::not_found(format!(
            "no subvolume '{name}' is kept in the trash: see `nacre fs trash ls {fs}`"
        ))),
        _ => Err(Failure::invalid(format!(
            "{} subvolumes in the trash were named '{name}': give an ID from `nacre fs trash ls {fs}`",
            found.len()
        ))),
    }
}

pub(crate) fn restore(draft: &mut Draft<'_>, order: &Restore) -> Result<Done<Subvolume>, Failure> {
    let id = find_removed(draft, &order.fs, &order.name)?;
    let known = record(draft, id)?;
    let name = order.to.as_ref().unwrap_or(&known.name).clone();
    match known.stage() {
        Stage::Trashed => check_name(&name)?,
        Stage::Active if name == known.name => return done(draft, id),
        Stage::Active => return Err(not_in_trash(&known.name)),
        Stage::Purging | Stage::Retained => {
            let text = format!("subvolume '{}' was purged and cannot be restored", known.name);
            return Err(Failure::not_found(text));
        }
    }
    if !named(draft, known.fs, &name, Stage::Active).is_empty() {
        let text = format!("another subvolume is named '{name}': give a new name with --name");
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }
    draft.edit_subvolume(id, |record| {
        record.set_stage(Stage::Active);
        (record.name, record.removed_ms, record.expires_ms) = (name, None, None);
    });
    done(draft, id)
}

fn not_in_trash(name: &str) -> Failure {
    Failure::invalid(format!("subvolume '{name}' is not in the trash"))
}

pub(crate) fn purge(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Purge,
) -> Result<Done<Subvolume>, Failure> {
    let id = find_removed(draft, &order.fs, &order.name)?;
    match record(draft, id)? {
        known if known.stage() == Stage::Active => Err(not_in_trash(&known.name)),
        _ => purge_now(draft, context, id),
    }
}

fn purge_now(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    id: u32,
) -> Result<Done<Subvolume>, Failure> {
    begin_purge(draft, id);
    let reply = done(draft, id);
    schedule_purges(draft);
    context.memory.servers.assign(draft, context.now);
    reply
}

/// The point of no return for a subvolume in the trash.
fn begin_purge(draft: &mut Draft<'_>, id: u32) {
    let trashed = draft.catalogue().subvolume(id).filter(|one| one.stage() == Stage::Trashed);
    let Some(retains) = trashed.map(|record| record.retain_snapshots) else { return };
    draft.edit_subvolume(id, |record| {
        record.set_stage(Stage::Purging);
        record.expires_ms = None;
    });
    super::control::edit(draft, id, |control| *control = Default::default());
    access::revoke_all(draft, id);
    remove_snapshots(draft, id, |one| !(retains && super::snapshots::outlives_purge(one)));
}

/// Opens the next subvolumes whose objects are to be deleted.
fn schedule_purges(draft: &mut Draft<'_>) {
    let purging = draft.catalogue().subvolumes().filter(|(_, one)| one.stage() == Stage::Purging);
    let (running, waiting): (Vec<_>, Vec<_>) =
        purging.map(|(id, one)| (id, one.needs_purge)).partition(|&(id, _)| is_open(draft, id));
    let mut running = running.len();
    for (id, needs_purge) in waiting {
        if !needs_purge {
            end_purge(draft, id);
        } else if running < PURGES_MAX {
            add_entry(draft, id);
            // Snapshots can make the server leave objects behind, so a second purge follows them.
            let has_snapshots = draft.catalogue().snapshots(id).next().is_some();
            draft.edit_subvolume(id, |record| record.needs_purge = has_snapshots);
            running += 1;
        }
    }
}

fn end_purge(draft: &mut Draft<'_>, id: u32) {
    draft.edit_subvolume(id, |record| {
        record.set_stage(Stage::Retained);
        (record.bytes_used, record.files_used) = (0, 0);
    });
    release(draft, id);
}

pub(crate) fn purged(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Purged,
) -> Result<Done, Failure> {
    check_server(draft, context, order.tree, order.run)?;
    if record(draft, order.tree)?.stage() != Stage::Purging {
        return Err(Failure::invalid(format!("subvolume @{} is not being purged", order.tree)));
    }
    remove_entry(draft, order.tree);
    end_purge(draft, order.tree);
    schedule_purges(draft);
    context.memory.servers.assign(draft, context.now);
    Ok(Done::new(""))
}

/// Starts to purge what has expired in the trash.
pub(crate) fn expire(draft: &mut Draft<'_>) {
    let all = draft.catalogue().subvolumes();
    let expired = all.filter(|(_, one)| one.expires_ms.is_some_and(|at_ms| at_ms <= draft.at_ms));
    let expired: Vec<_> =
        expired.take(EXPIRIES_MAX).map(|(id, one)| (id, one.name.clone())).collect();
    for (id, name) in expired {
        let text = format!("subvolume '{name}' (@{id}) has expired in the trash and is purged");
        draft.log(LogLevel::Info, "mon", text);
        begin_purge(draft, id);
    }
    schedule_purges(draft);
}

/// Removes the selected snapshots of a tree. Those that have clones are hidden instead.
pub(super) fn remove_snapshots(
    draft: &mut Draft<'_>,
    tree: u32,
    selects: impl Fn(&StoredSnapshot) -> bool,
) {
    let selected: Vec<_> =
        draft.catalogue().snapshots(tree).filter(|one| selects(one)).cloned().collect();
    for mut snapshot in selected {
        let has_clones = draft.catalogue().has_clones(SnapshotKey { tree, id: snapshot.id });
        if !has_clones || mutant!(ClonedSnapshotTrimmed) {
            trim(draft, tree, &snapshot);
        }
        if !has_clones {
            draft.edit_catalogue(tree, Edit::RemoveSnapshot(snapshot.id));
        } else if snapshot.stage() != SnapshotStage::Hidden {
            snapshot.set_stage(SnapshotStage::Hidden);
            snapshot.metadata.clear();
            draft.edit_catalogue(tree, Edit::PutSnapshot(snapshot));
        }
    }
    release(draft, tree);
}

/// Has the OSDs delete what only this snapshot needs.
fn trim(draft: &mut Draft<'_>, tree: u32, snapshot: &StoredSnapshot) {
    let Ok(fs) = file_system_of(draft, tree) else { return };
    for (pool, id) in [(fs.metadata_pool, snapshot.metadata_snap), (fs.data_pool, snapshot.id)] {
        if let Some(pool) = draft.pool_mut(pool) {
            pool.remove_snap(SnapId(id));
        }
    }
}

/// Forgets a purged subvolume once nothing of it is left, and the ancestors that only it kept.
fn release(draft: &mut Draft<'_>, id: u32) {
    let catalogue = draft.catalogue();
    let Some(record) = catalogue.subvolume(id) else { return };
    if record.stage() != Stage::Retained || catalogue.snapshots(id).next().is_some() {
        return;
    }
    if record.needs_purge {
        return draft.edit_subvolume(id, |record| record.set_stage(Stage::Purging));
    }
    let origin = record.origin;
    draft.edit_catalogue(id, Edit::RemoveTree(()));
    if let Some(key) = origin {
        release_snapshot(draft, key);
    }
}

pub(super) fn release_snapshot(draft: &mut Draft<'_>, key: SnapshotKey) {
    remove_snapshots(draft, key.tree, |one| {
        one.id == key.id && one.stage() == SnapshotStage::Hidden
    });
}

/// Drops the records of a file system that is being removed. Fails if it has active subvolumes.
pub(crate) fn remove_file_system(draft: &mut Draft<'_>, fs: u32) -> Result<(), Failure> {
    let (catalogue, name) = (draft.catalogue(), &file_system_of(draft, fs)?.name);
    if catalogue.subvolumes().any(|(_, one)| one.fs == fs && one.stage() == Stage::Active) {
        let text = format!(
            "file system '{name}' has subvolumes: remove them first; `nacre fs subvolume ls {name}` \
             lists them"
        );
        return Err(Failure::new(ErrorCode::NotEmpty, text));
    }
    let trees: Vec<u32> =
        catalogue.trees().filter(|&id| catalogue.file_system_of(id) == fs).collect();
    for tree in trees {
        draft.fsmap_mut().file_systems.remove(&tree);
        draft.edit_catalogue(tree, Edit::RemoveTree(()));
    }
    Ok(())
}

/// Makes a catalogue that may have missed changes safe to use with the newest osdmap.
pub(crate) fn after_lost_changes(draft: &mut Draft<'_>, runs_skipped: u64) {
    let keep_until_ms = draft.at_ms + KEEP_AFTER_RECOVERY_MS;
    let trees: Vec<u32> = draft.catalogue().trees().collect();
    for tree in trees {
        let (osdmap, fs) = (&draft.state.osdmap, file_system_of(draft, tree));
        let Ok(pool) = fs.map(|fs| osdmap.pool(fs.data_pool)) else {
            draft.edit_catalogue(tree, Edit::RemoveTree(()));
            continue;
        };
        draft.edit_subvolume(tree, |record| {
            record.run += runs_skipped;
            (record.needs_purge, record.is_clean) = (true, false);
            record.expires_ms = record.expires_ms.map(|at_ms| at_ms.max(keep_until_ms));
        });
        remove_snapshots(draft, tree, |one| {
            pool.is_none_or(|pool| pool.snap_is_removed(SnapId(one.id)))
        });
    }
}
