//! Opening and closing subvolumes, and the commands of the server that has a tree.
//!
//! An open subvolume has an entry in the fsmap, and fails over like a file system. Only its server
//! closes it, after its last write has completed, so closing needs no fence.

use super::{
    access, check_active, check_level, data_pool_name, file_system_of, is_open, record, removal,
    snapshots,
};
use crate::commands::{Context, Done, Failure, s3};
use crate::draft::Draft;
use crate::service::catalogue::{Edit, OPEN_MAX, SnapshotStage, Stage};
use nacre_admin::fs_tree::{Get, Layout, Open, Opened, RequireLevel, SetSize, Tree, Update};
use nacre_admin::subvolume::{Metadata, Snapshot, by_id};
use nacre_maps::FileSystem;
use nacre_types::EntityName;
use nacre_wire::ErrorCode;

/// Fails unless the sender has the tree under that run.
pub(super) fn check_server(
    draft: &Draft<'_>,
    context: &Context<'_>,
    tree: u32,
    run: u64,
) -> Result<(), Failure> {
    check_level(draft)?;
    let entry = draft.fsmap().file_systems.get(&tree).filter(|entry| entry.run == run);
    match (entry.and_then(|entry| entry.server.as_ref()), context.entity) {
        (Some(server), EntityName::Mds(name)) if server.name == *name => Ok(()),
        (_, entity) => {
            let text = format!("{entity} does not serve tree {tree} in run {run}");
            Err(Failure::new(ErrorCode::Fenced, text))
        }
    }
}

pub(crate) fn get(draft: &Draft<'_>, context: &Context<'_>, asked: &Get) -> Result<Tree, Failure> {
    let (id, catalogue) = (asked.tree, draft.catalogue());
    access::check_reader(draft, context.entity, id)?;
    let subvolume = catalogue.subvolume(id).map(|record| Layout {
        family: record.family,
        sources: catalogue.sources(id),
        size: record.size,
        uid: record.uid,
        gid: record.gid,
        mode: record.mode,
        purging: record.stage() == Stage::Purging,
    });
    let brief = |one| Snapshot { metadata: Metadata::new(), ..snapshots::describe(id, one) };
    let fs = file_system_of(draft, id)?;
    Ok(Tree {
        id,
        metadata_pool: fs.metadata_pool.0,
        data_pool: fs.data_pool.0,
        subvolume,
        snapshots: catalogue.snapshots(id).map(brief).collect(),
        osdmap_epoch: draft.state.osdmap.epoch().0,
    })
}

pub(crate) fn open(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Open,
) -> Result<Done<Opened>, Failure> {
    let id = order.tree;
    file_system_of(draft, id)?;
    if draft.catalogue().subvolume(id).is_some() {
        check_active(draft, id)?;
    }
    // A mount would keep the ancestors that it reads next.
    if is_open(draft, id) && draft.catalogue().control(id).is_flattening {
        let text = "the subvolume is being flattened: repeat this afterwards";
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    if !is_open(draft, id) {
        if draft.fsmap().open_subvolumes() >= OPEN_MAX {
            let text = format!("{OPEN_MAX} subvolumes are open, which is the limit: unmount some");
            return Err(Failure::new(ErrorCode::TooLarge, text));
        }
        add_entry(draft, id);
        context.memory.servers.assign(draft, context.now);
    }
    Ok(Done::new("").with(Opened { fsmap_epoch: draft.fsmap().epoch.0 }))
}

/// Adds a subvolume to the fsmap, without a server.
pub(super) fn add_entry(draft: &mut Draft<'_>, id: u32) {
    let (Ok(record), Ok(fs)) = (record(draft, id), file_system_of(draft, id)) else { return };
    // The name of a removed subvolume may be in use again.
    let name = if record.stage() == Stage::Active { record.name.clone() } else { by_id(id) };
    let entry = FileSystem {
        name: format!("{}/{name}", fs.name),
        run: record.run,
        server: None,
        // This epoch has the fences of all its former servers and evicted clients.
        fenced_in: draft.state.osdmap.epoch(),
        ..fs.clone()
    };
    draft.fsmap_mut().file_systems.insert(id, entry);
    draft.edit_subvolume(id, |record| (record.needs_purge, record.is_clean) = (true, false));
}

pub(super) fn remove_entry(draft: &mut Draft<'_>, id: u32) {
    if let Some(entry) = draft.fsmap_mut().file_systems.remove(&id) {
        draft.edit_subvolume(id, |record| record.run = entry.run);
    }
}

pub(crate) fn update(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Update,
) -> Result<Done, Failure> {
    let id = order.tree;
    check_server(draft, context, id, order.run)?;
    check_active(draft, id)?;
    if let Some(usage) = order.bytes_used.zip(order.files_used) {
        draft.edit_subvolume(id, |record| {
            (record.bytes_used, record.files_used) = usage;
            (record.is_clean, record.is_damaged) = (order.close, order.damaged);
        });
    }
    if order.close {
        remove_entry(draft, id);
        removal::remove_snapshots(draft, id, |one| one.stage() == SnapshotStage::Pending);
    }
    Ok(Done::new(""))
}

pub(crate) fn set_size(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &SetSize,
) -> Result<Done, Failure> {
    check_server(draft, context, order.tree, order.run)?;
    check_active(draft, order.tree)?;
    draft.edit_subvolume(order.tree, |record| {
        if (order.run, order.seq) > (record.resize_run, record.resize_seq) {
            (record.size, record.resize_run, record.resize_seq) =
                (order.size, order.run, order.seq);
        }
    });
    Ok(Done::new(""))
}

pub(crate) fn require_level(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &RequireLevel,
) -> Result<Done, Failure> {
    check_server(draft, context, order.tree, order.run)?;
    // The server of a subvolume refuses level 1 clients itself.
    if draft.catalogue().subvolume(order.tree).is_none() {
        let pool = data_pool_name(draft, order.tree)?.into();
        s3::require_level(draft, context, &nacre_admin::s3::RequireLevel { pool })?;
        // A record of the tree keeps an administrator from lowering the level again.
        if !draft.catalogue().trees().any(|tree| tree == order.tree) {
            draft.edit_catalogue(order.tree, Edit::LastNumber(0));
        }
    }
    Ok(Done::new(""))
}
