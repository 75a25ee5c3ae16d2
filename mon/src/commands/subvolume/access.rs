//! Who may read and manage subvolumes, and the caps of tenants.

use super::{data_pool_name, file_system_id, find, find_active, namespace, record, writers};
use crate::commands::{Done, Failure, auth};
use crate::draft::Draft;
use nacre_admin::Change;
use nacre_admin::fs_tree::Source;
use nacre_admin::subvolume::{
    Authorize, CloneSnapshot, Create, CreateSnapshot, Deauthorize, Purge, Resize, Restore, Rm,
    RmSnapshot, SetMetadata,
};
use nacre_admin::table::LaterChange;
use nacre_maps::{Access, AuthEntry, Caps};
use nacre_types::EntityName;
use nacre_wire::ErrorCode;

pub(super) fn may_read(draft: &Draft<'_>, entity: &EntityName, tree: u32) -> bool {
    let auth = &draft.state.auth;
    data_pool_name(draft, tree).is_ok_and(|pool| {
        auth.manages_subvolumes(entity, pool)
            || auth.allow_object(entity, Access::READ, pool, &namespace(tree))
    })
}

pub(super) fn check_reader(
    draft: &Draft<'_>,
    entity: &EntityName,
    tree: u32,
) -> Result<(), Failure> {
    let pool = data_pool_name(draft, tree)?;
    if may_read(draft, entity, tree) {
        return Ok(());
    }
    let text = match draft.catalogue().subvolume(tree) {
        Some(_) => format!(
            "{entity} is not authorized for this subvolume: an administrator grants access with \
             `nacre fs subvolume authorize`"
        ),
        None => format!(
            "{entity} lacks the cap 'osd=allow rw pool={pool}' ('allow r' for a read-only mount): \
             an administrator grants it with `nacre auth caps {entity}`"
        ),
    };
    Err(Failure::new(ErrorCode::NotPermitted, text))
}

/// Whether this is a catalogue command that the entity may send without `mon=allow rw`.
pub(crate) fn permits(
    draft: &Draft<'_>,
    entity: &EntityName,
    order: &Change,
) -> Result<bool, Failure> {
    match order {
        Change::SubvolumeCreate(Create { fs, name, .. })
        | Change::SubvolumeClone(CloneSnapshot { fs, name, .. })
        | Change::SubvolumeResize(Resize { fs, name, .. })
        | Change::SubvolumeSetMetadata(SetMetadata { fs, name, .. })
        | Change::SubvolumeRm(Rm { fs, name, .. })
        | Change::SubvolumeRestore(Restore { fs, name, .. })
        | Change::SubvolumePurge(Purge { fs, name })
        | Change::SubvolumeSnapshot(CreateSnapshot { fs, name, .. })
        | Change::SubvolumeRmSnapshot(RmSnapshot { fs, name, .. }) => {
            let tree =
                if fs.is_empty() { find(draft, fs, name) } else { file_system_id(draft, fs) };
            check_manager(draft, entity, tree?).map(|()| true)
        }
        Change::TreeOpen(order) => check_reader(draft, entity, order.tree).map(|()| true),
        // Each of these checks that the sender serves the tree.
        Change::TreeUpdate(_)
        | Change::TreeSetSize(_)
        | Change::TreePurged(_)
        | Change::TreeRequireLevel(_)
        | Change::TreeBeginSnapshot(_)
        | Change::TreeCommitSnapshot(_)
        | Change::TreeDropSnapshot(_) => Ok(matches!(entity, EntityName::Mds(_))),
        _ => Ok(false),
    }
}

/// The same for the commands that were added after 0.2.0.
pub(crate) fn permits_later(
    draft: &Draft<'_>,
    entity: &EntityName,
    order: &LaterChange,
) -> Result<bool, Failure> {
    let tree = match order {
        LaterChange::TreeLimitSnapshots(order) => order.tree,
        LaterChange::TreeSetReadOnly(order) => order.tree,
        LaterChange::TreeRename(order) => order.tree,
        LaterChange::TreeRollback(order) => order.tree,
        LaterChange::TreeFlatten(order) => order.tree,
        LaterChange::TreeRewritten(_) | LaterChange::TreeRenameSnapshot(_) => {
            return Ok(matches!(entity, EntityName::Mds(_)));
        }
        _ => return Ok(false),
    };
    check_manager(draft, entity, tree).map(|()| true)
}

fn check_manager(draft: &Draft<'_>, entity: &EntityName, tree: u32) -> Result<(), Failure> {
    let pool = data_pool_name(draft, tree)?;
    if draft.state.auth.manages_subvolumes(entity, pool) {
        return Ok(());
    }
    let text = nacre_admin::subvolume::manager_refusal(entity, pool);
    Err(Failure::new(ErrorCode::NotPermitted, text))
}

pub(crate) fn authorize(draft: &mut Draft<'_>, order: &Authorize) -> Result<Done, Failure> {
    let (id, entity) = (find_active(draft, &order.fs, &order.name)?, &order.entity.0);
    if !matches!(entity, EntityName::Client(_)) {
        return Err(Failure::invalid(format!("{entity} is not a client: give client.NAME")));
    }
    let new = || AuthEntry { created_ms: draft.at_ms, ..AuthEntry::default() };
    let mut entry = draft.auth(entity).cloned().unwrap_or_else(new);
    entry.caps.entry("mon".into()).or_insert_with(Caps::read_only);
    let (caps, pool) = (entry.caps.entry("osd".into()).or_default(), data_pool_name(draft, id)?);
    caps.revoke(pool, &namespace(id), None);
    check_not_wider(caps, entity, pool, id)?;
    caps.grant(Access { write: !order.read_only, ..Access::READ }, pool, &namespace(id), None);
    grant_sources(draft, caps, pool, id);
    auth::store(draft, entity, entry)?;
    writers::forget(draft, entity, id);
    writers::adjust(draft, entity, id)?;
    draft.edit_subvolume(id, |record| record.needs_purge = true);
    let access = if order.read_only { "read" } else { "read and write" };
    Ok(Done::new(format!("{entity} may {access} subvolume '{}'", record(draft, id)?.name)))
}

pub(crate) fn deauthorize(draft: &mut Draft<'_>, order: &Deauthorize) -> Result<Done, Failure> {
    let (id, entity) = (find(draft, &order.fs, &order.name)?, &order.entity.0);
    let pool = data_pool_name(draft, id)?.to_string();
    revoke(draft, entity, &pool, id);
    let entry = draft.auth(entity).ok_or_else(|| auth::no_entity(entity))?;
    if let Some(caps) = entry.caps.get("osd") {
        check_not_wider(caps, entity, &pool, id)?;
    }
    Ok(Done::new(format!("{entity} has no access to subvolume '{}'", record(draft, id)?.name)))
}

/// Fails if a grant that does not name the subvolume reaches it, and would defeat the command.
fn check_not_wider(caps: &Caps, entity: &EntityName, pool: &str, id: u32) -> Result<(), Failure> {
    if [Access::READ, Access::WRITE].iter().any(|&one| caps.allow(one, pool, &namespace(id))) {
        return Err(Failure::invalid(format!(
            "{entity} has wider access to pool '{pool}', which includes this subvolume: name \
             another client, or narrow its caps with `nacre auth caps`"
        )));
    }
    Ok(())
}

fn grant_sources(draft: &Draft<'_>, caps: &mut Caps, pool: &str, id: u32) {
    for source in draft.catalogue().sources(id) {
        caps.grant(Access::READ, pool, &namespace(source.tree), Some(source.data_snap));
    }
}

/// Removes an entity's grant for a subvolume, and for the sources that it no longer needs.
fn revoke(draft: &mut Draft<'_>, entity: &EntityName, pool: &str, id: u32) {
    let names = |caps: &Caps, id| caps.names(pool, &namespace(id));
    let Some(entry) = draft.auth(entity) else { return };
    let Some(before) = entry.caps.get("osd").filter(|caps| names(caps, id)) else { return };
    let (mut caps, catalogue) = (before.clone(), draft.catalogue());
    caps.revoke(pool, &namespace(id), None);
    revoke_unneeded(draft, &mut caps, pool, &catalogue.sources(id));
    let mut entry = entry.clone();
    match caps.is_empty() {
        true => entry.caps.remove("osd"),
        false => entry.caps.insert("osd".into(), caps),
    };
    draft.set_auth(entity.clone(), Some(entry));
    writers::forget(draft, entity, id);
}

/// Takes a subvolume out of the caps of all entities.
pub(super) fn revoke_all(draft: &mut Draft<'_>, id: u32) {
    let Ok(pool) = data_pool_name(draft, id).map(String::from) else { return };
    for entity in draft.entities() {
        revoke(draft, &entity, &pool, id);
    }
}

/// Removes the grants for those of `sources` that no clone in the caps needs.
fn revoke_unneeded(draft: &Draft<'_>, caps: &mut Caps, pool: &str, sources: &[Source]) {
    let catalogue = draft.catalogue();
    let kept = catalogue
        .subvolumes()
        .filter(|(id, one)| one.origin.is_some() && caps.names(pool, &namespace(*id)));
    let needed: Vec<_> = kept.flat_map(|(id, _)| catalogue.sources(id)).collect();
    for source in sources.iter().filter(|source| !needed.contains(source)) {
        caps.revoke(pool, &namespace(source.tree), Some(source.data_snap));
    }
}

/// Takes the former ancestors of a flattened subvolume out of its tenants' caps.
pub(super) fn revoke_sources(
    draft: &mut Draft<'_>,
    id: u32,
    sources: &[Source],
) -> Result<(), Failure> {
    let pool = data_pool_name(draft, id)?.to_string();
    for entity in draft.entities() {
        let Some(mut entry) = draft.auth(&entity).cloned() else { continue };
        if let Some(caps) =
            entry.caps.get_mut("osd").filter(|caps| caps.names(&pool, &namespace(id)))
        {
            revoke_unneeded(draft, caps, &pool, sources);
            draft.set_auth(entity, Some(entry));
        }
    }
    Ok(())
}
