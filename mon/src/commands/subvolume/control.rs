//! Snapshot limits, the read-only state, renaming, rollback and flattening.
//!
//! A server reads a subvolume's control when it opens it, so that changes only while it is closed.
//! A rollback or flattening is recorded here, and each server continues it before it serves.

use super::serving::{self, check_server};
use super::{
    access, check_active, check_closed, create, file_system_of, named, record, removal, snapshots,
    writers,
};
use crate::commands::{Context, Done, Failure, upgrade};
use crate::draft::Draft;
use crate::service::catalogue::{Edit, Stage, StoredControl};
use nacre_admin::fs_control::{
    Control, Controlled, Flatten, LimitSnapshots, Rename, Rewritten, Rollback, SetReadOnly,
};
use nacre_admin::fs_tree::{Get, Open};
use nacre_admin::subvolume::SNAPSHOTS_MAX;
use nacre_admin::text::printable;
use nacre_types::Feature;
use nacre_wire::ErrorCode;

const FAILURE_BYTES_MAX: usize = 300;

pub(crate) fn get(
    draft: &Draft<'_>,
    context: &Context<'_>,
    asked: &Get,
) -> Result<Controlled, Failure> {
    let (stored, mut control) = (draft.catalogue().control(asked.tree), Control::default());
    (control.read_only, control.rewrite) = (stored.read_only, stored.rewrite());
    (control.mkdir_snapshots_max, control.failure) = (stored.mkdir_snapshots_max, stored.failure);
    Ok(Controlled::new(serving::get(draft, context, asked)?, control))
}

pub(super) fn edit(draft: &mut Draft<'_>, tree: u32, change: impl FnOnce(&mut StoredControl)) {
    let mut control = draft.catalogue().control(tree);
    change(&mut control);
    if control != draft.catalogue().control(tree) {
        draft.edit_catalogue(tree, Edit::PutControl(control));
    }
}

/// Clients take `Busy` for an open subvolume, so this has another code.
pub(super) fn check_level(draft: &Draft<'_>) -> Result<(), Failure> {
    upgrade::require_finished(draft, Feature::SnapshotControl, "this command")
        .map_err(|failure| Failure::new(ErrorCode::NotSupported, failure.message))
}

fn control_of_subvolume(draft: &Draft<'_>, id: u32) -> Result<StoredControl, Failure> {
    check_level(draft)?;
    check_active(draft, id).map(|()| draft.catalogue().control(id))
}

fn check_idle(draft: &Draft<'_>, id: u32) -> Result<(), Failure> {
    let control = draft.catalogue().control(id);
    if control.rewrite().is_some() && control.failure.is_none() {
        return Err(Failure::invalid(format!(
            "subvolume '{}' is being rolled back or flattened: repeat this afterwards",
            record(draft, id)?.name
        )));
    }
    check_closed(draft, id)
}

pub(crate) fn limit(draft: &mut Draft<'_>, order: &LimitSnapshots) -> Result<Done, Failure> {
    check_level(draft)?;
    file_system_of(draft, order.tree)?;
    if order.max.is_some_and(|max| max as usize > SNAPSHOTS_MAX / 2) {
        return Err(Failure::invalid(format!("give a limit from 0 to {}", SNAPSHOTS_MAX / 2)));
    }
    edit(draft, order.tree, |control| control.mkdir_snapshots_max = order.max);
    Ok(Done::new(""))
}

/// Fails if an administrator's limit allows `mkdir` no further snapshot.
pub(super) fn check_limit(draft: &Draft<'_>, tree: u32) -> Result<(), Failure> {
    let catalogue = draft.catalogue();
    let limit = |tree| catalogue.control(tree).mkdir_snapshots_max;
    let taken = catalogue.snapshots(tree).filter(|one| !one.managed).count();
    match limit(tree).or(limit(catalogue.file_system_of(tree))) {
        Some(max) if taken >= max as usize => Err(Failure::new(
            if max == 0 { ErrorCode::NotPermitted } else { ErrorCode::TooLarge },
            format!("`nacre fs snapshot limit` allows {max} snapshots from mkdir"),
        )),
        _ => Ok(()),
    }
}

pub(crate) fn set_read_only(draft: &mut Draft<'_>, order: &SetReadOnly) -> Result<Done, Failure> {
    // A copy that was moved to the trash must be able to leave its mirror.
    let stored = draft.catalogue().control(order.tree);
    if !stored.read_only {
        control_of_subvolume(draft, order.tree)?;
    }
    if stored.read_only != order.read_only {
        check_idle(draft, order.tree)?;
        edit(draft, order.tree, |control| control.read_only = order.read_only);
        for entity in draft.entities() {
            writers::adjust(draft, &entity, order.tree)?;
        }
    }
    Ok(Done::new(""))
}

pub(crate) fn rename(draft: &mut Draft<'_>, order: &Rename) -> Result<Done, Failure> {
    let (id, name) = (order.tree, &order.name);
    check_active(draft, id)?;
    create::check_name(name)?;
    match named(draft, record(draft, id)?.fs, name, Stage::Active).pop() {
        Some(other) if other != id => {
            let text = format!("another subvolume is named '{name}': choose another name");
            return Err(Failure::new(ErrorCode::AlreadyExists, text));
        }
        Some(_) => {}
        None => check_idle(draft, id)?,
    }
    draft.edit_subvolume(id, |record| record.name.clone_from(name));
    Ok(Done::new(""))
}

/// Opens a closed subvolume for a rewrite, which a full pool would stop halfway.
fn begin(draft: &mut Draft<'_>, context: &Context<'_>, tree: u32) -> Result<(), Failure> {
    let fs = file_system_of(draft, tree)?;
    if [fs.metadata_pool, fs.data_pool].iter().any(|&pool| draft.state.osdmap.lacks_space(pool)) {
        let text = "a pool of the file system is full: free some space first";
        return Err(Failure::new(ErrorCode::NoSpace, text));
    }
    check_idle(draft, tree)?;
    serving::open(draft, context, &Open { tree }).map(drop)
}

pub(crate) fn rollback(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Rollback,
) -> Result<Done, Failure> {
    let (id, control) = (order.tree, control_of_subvolume(draft, order.tree)?);
    let is_running = control.rollback_to == Some(order.snapshot) && control.failure.is_none();
    if control.rollback_token == Some(order.token) || is_running {
        return Ok(Done::new(""));
    }
    let name = &record(draft, id)?.name;
    if control.read_only != order.read_only {
        let (code, state) = match control.read_only {
            true => (ErrorCode::ReadOnly, "a mirror's copy: promote it first"),
            false => (ErrorCode::Canceled, "no longer a mirror's copy"),
        };
        return Err(Failure::new(code, format!("subvolume '{name}' is {state}")));
    }
    if !snapshots::of_root(draft.catalogue(), id).any(|one| one.id == order.snapshot) {
        let text = format!("subvolume '{name}' has no snapshot {} of its root", order.snapshot);
        return Err(Failure::not_found(text));
    }
    begin(draft, context, id)?;
    let pool = file_system_of(draft, id)?.data_pool;
    let pool = draft.pool_mut(pool).ok_or_else(|| Failure::not_found("the data pool is gone"))?;
    // The marker only orders the rollback among snapshots, and preserves nothing.
    let marker = pool.create_snap();
    pool.remove_snap(marker);
    edit(draft, id, |control| {
        (control.rollback_to, control.rollback_marker) = (Some(order.snapshot), marker.0);
        (control.rollback_token, control.failure) = (Some(order.token), None);
    });
    Ok(Done::new(""))
}

pub(crate) fn flatten(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Flatten,
) -> Result<Done, Failure> {
    let (id, control) = (order.tree, control_of_subvolume(draft, order.tree)?);
    if record(draft, id)?.origin.is_none() || control.is_flattening {
        return Ok(Done::new(""));
    }
    // They only save the next backup from reading all files. A refusal below undoes this.
    removal::remove_snapshots(draft, id, snapshots::is_of_backup);
    if draft.catalogue().snapshots(id).next().is_some() {
        return Err(Failure::invalid(format!(
            "subvolume '{}' has snapshots, which need its ancestors: remove those that `nacre fs \
             snapshot ls` lists, and flatten their clones first",
            record(draft, id)?.name
        )));
    }
    begin(draft, context, id)?;
    edit(draft, id, |control| (control.is_flattening, control.failure) = (true, None));
    Ok(Done::new(""))
}

pub(crate) fn rewritten(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Rewritten,
) -> Result<Done, Failure> {
    let (id, control) = (order.tree, draft.catalogue().control(order.tree));
    check_server(draft, context, id, order.run)?;
    if control.rewrite().is_none() {
        return Ok(Done::new(""));
    }
    edit(draft, id, |control| {
        control.failure = order.failure.as_ref().map(|why| printable(why, FAILURE_BYTES_MAX));
        if !order.continues {
            (control.rollback_to, control.is_flattening) = (None, false);
        }
    });
    let is_flat = control.is_flattening && order.failure.is_none();
    if let Some(origin) = record(draft, id)?.origin.filter(|_| is_flat) {
        let sources = draft.catalogue().sources(id);
        draft.edit_subvolume(id, |record| record.origin = None);
        access::revoke_sources(draft, id, &sources)?;
        removal::release_snapshot(draft, origin);
    }
    Ok(Done::new(""))
}
