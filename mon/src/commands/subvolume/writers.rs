//! Tenants write file data straight to the OSDs, so only their caps can protect a mirror's copy.
//!
//! While a subvolume is read-only, their grants are too. Its control lists those that get the
//! right to write back.

use super::{control, data_pool_name, namespace};
use crate::commands::Failure;
use crate::draft::Draft;
use nacre_maps::Access;
use nacre_types::EntityName;

/// Withholds an entity's right to write a read-only subvolume, or returns it for a writable one.
pub(super) fn adjust(draft: &mut Draft<'_>, entity: &EntityName, id: u32) -> Result<(), Failure> {
    let (pool, namespace) = (data_pool_name(draft, id)?.to_string(), namespace(id));
    let Some(mut entry) = draft.auth(entity).cloned() else { return Ok(()) };
    let Some(caps) = entry.caps.get_mut("osd").filter(|caps| caps.names(&pool, &namespace)) else {
        return Ok(());
    };
    let (stored, name) = (draft.catalogue().control(id), entity.to_string());
    let is_writer = caps.allow(Access { write: true, ..Access::READ }, &pool, &namespace);
    if !(stored.read_only && is_writer || stored.writers.contains(&name)) {
        return Ok(());
    }
    let execute = caps.allow(Access { execute: true, ..Access::READ }, &pool, &namespace);
    caps.grant(Access { read: true, write: !stored.read_only, execute }, &pool, &namespace, None);
    draft.set_auth(entity.clone(), Some(entry));
    control::edit(draft, id, |control| {
        control.writers.retain(|writer| *writer != name);
        control.writers.extend(stored.read_only.then_some(name));
    });
    Ok(())
}

/// An administrator has replaced the entity's grant, and a promotion must not undo that.
pub(super) fn forget(draft: &mut Draft<'_>, entity: &EntityName, id: u32) {
    let name = entity.to_string();
    control::edit(draft, id, |control| control.writers.retain(|writer| *writer != name));
}

/// Follows a replacement of all its grants. One for a copy is shown as read-only, so repeating it
/// that way changes nothing.
pub(crate) fn reset(draft: &mut Draft<'_>, entity: &EntityName) -> Result<(), Failure> {
    let catalogue = draft.catalogue();
    let copies: Vec<u32> =
        catalogue.trees().filter(|&id| catalogue.control(id).read_only).collect();
    for id in copies {
        let (pool, namespace) = (data_pool_name(draft, id)?, namespace(id));
        let caps = draft.auth(entity).and_then(|entry| entry.caps.get("osd"));
        if !caps.is_some_and(|caps| caps.names(pool, &namespace)) {
            forget(draft, entity, id);
        }
        adjust(draft, entity, id)?;
    }
    Ok(())
}
