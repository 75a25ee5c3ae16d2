//! Commands on the subvolume catalogue. This file finds subvolumes and describes them.
//!
//! While a subvolume is open, only its metadata server knows its mounts, writers and usage. The
//! monitors then refuse what depends on those, in the same batch order in which they open it.

pub(super) mod access;
pub(super) mod control;
pub(super) mod create;
pub(crate) mod removal;
pub(super) mod serving;
pub(super) mod snapshots;
pub(super) mod writers;

use super::{Context, Done, Failure, fs};
use crate::draft::Draft;
use crate::service::catalogue::{CATALOGUE_BYTES_MAX, Stage, StoredSubvolume};
use nacre_admin::subvolume::{
    Info, Ls, Metadata, Origin, Page, Resize, SetMetadata, State, Subvolume, shrink_refusal,
    shrinks,
};
use nacre_admin::text::printable;
use nacre_maps::FileSystem;
use nacre_types::{Feature, mutant};
use nacre_wire::ErrorCode;

/// Entries of one listing. With the largest metadata they fit a reply.
const PAGE_ENTRIES: usize = 500;
const METADATA_BYTES_MAX: usize = 4 << 10;
const METADATA_KEYS_MAX: usize = 64;

/// The namespace of a tree's objects in both pools.
fn namespace(tree: u32) -> String {
    format!("fs{tree}")
}

fn check_level(draft: &Draft<'_>) -> Result<(), Failure> {
    if draft.has(Feature::Subvolumes) {
        return Ok(());
    }
    let text = "subvolumes, snapshots, quotas and ACLs need a finished upgrade: an administrator \
                must run `nacre upgrade finish`";
    Err(Failure::new(ErrorCode::NotSupported, text))
}

fn check_room(draft: &Draft<'_>) -> Result<(), Failure> {
    if draft.catalogue().bytes() < CATALOGUE_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "the records of all subvolumes and snapshots take {} MiB, which is the limit: remove some",
        CATALOGUE_BYTES_MAX >> 20
    );
    Err(Failure::new(ErrorCode::TooLarge, text))
}

fn metadata_bytes(metadata: &Metadata) -> usize {
    metadata.iter().map(|(key, value)| key.len() + value.len()).sum()
}

fn check_metadata(metadata: &Metadata) -> Result<(), Failure> {
    let has_control = |text: &String| text.contains(char::is_control);
    if metadata.len() > METADATA_KEYS_MAX
        || metadata_bytes(metadata) > METADATA_BYTES_MAX
        || metadata.keys().chain(metadata.values()).any(has_control)
    {
        return Err(Failure::invalid(format!(
            "metadata has at most {METADATA_KEYS_MAX} keys and {METADATA_BYTES_MAX} bytes, and no \
             control characters"
        )));
    }
    Ok(())
}

fn file_system_id(draft: &Draft<'_>, name: &str) -> Result<u32, Failure> {
    draft.fsmap().by_name(name).map(|(id, _)| id).ok_or_else(|| fs::no_file_system(name))
}

/// The file system that a tree is, or belongs to.
fn file_system_of<'a>(draft: &'a Draft<'_>, tree: u32) -> Result<&'a FileSystem, Failure> {
    let found = draft.fsmap().file_systems.get(&draft.catalogue().file_system_of(tree));
    found.ok_or_else(|| Failure::not_found(format!("there is no file system or subvolume @{tree}")))
}

fn data_pool_name<'a>(draft: &'a Draft<'_>, tree: u32) -> Result<&'a str, Failure> {
    Ok(draft.pool(file_system_of(draft, tree)?.data_pool).map_or("", |pool| &pool.name))
}

fn record<'a>(draft: &'a Draft<'_>, id: u32) -> Result<&'a StoredSubvolume, Failure> {
    let found = draft.catalogue().subvolume(id);
    found.ok_or_else(|| Failure::not_found(format!("there is no subvolume @{id}")))
}

/// The subvolumes of a file system with that name at that stage.
fn named(draft: &Draft<'_>, fs: u32, name: &str, stage: Stage) -> Vec<u32> {
    let all = draft.catalogue().subvolumes();
    let found = all.filter(|(_, one)| one.fs == fs && one.stage() == stage && one.name == name);
    found.map(|(id, _)| id).collect()
}

/// The active subvolume of that name, or any subvolume by `@ID`. An ID needs no file system.
fn find(draft: &Draft<'_>, fs: &str, name: &str) -> Result<u32, Failure> {
    let found = match name.strip_prefix('@').and_then(|digits| digits.parse().ok()) {
        Some(id) if fs.is_empty() => return record(draft, id).map(|_| id),
        Some(id) => (file_system_id(draft, fs)? == record(draft, id)?.fs).then_some(id),
        None => named(draft, file_system_id(draft, fs)?, name, Stage::Active).pop(),
    };
    found.ok_or_else(|| {
        Failure::not_found(format!(
            "file system '{fs}' has no subvolume '{}': `nacre fs subvolume ls {fs}` lists them",
            printable(name, 256)
        ))
    })
}

fn check_active(draft: &Draft<'_>, id: u32) -> Result<(), Failure> {
    let record = record(draft, id)?;
    if record.stage() == Stage::Active {
        return Ok(());
    }
    let (name, fs) = (&record.name, &file_system_of(draft, id)?.name);
    Err(Failure::not_found(format!("subvolume '{name}' was removed: see `nacre fs trash ls {fs}`")))
}

fn find_active(draft: &Draft<'_>, fs: &str, name: &str) -> Result<u32, Failure> {
    let id = find(draft, fs, name)?;
    check_active(draft, id).map(|()| id)
}

fn is_open(draft: &Draft<'_>, id: u32) -> bool {
    draft.fsmap().file_systems.contains_key(&id)
}

fn needs_server(name: &str) -> Failure {
    let text = format!("this needs the metadata server of '{name}': use `nacre fs subvolume`");
    Failure::new(ErrorCode::Busy, text)
}

fn check_closed(draft: &Draft<'_>, id: u32) -> Result<(), Failure> {
    let record = record(draft, id)?;
    match record.stage() == Stage::Active && is_open(draft, id) {
        true => Err(needs_server(&record.name)),
        false => Ok(()),
    }
}

fn describe(draft: &Draft<'_>, id: u32) -> Result<Subvolume, Failure> {
    let (catalogue, record) = (draft.catalogue(), record(draft, id)?);
    let origin = record.origin.and_then(|key| {
        Some(Origin {
            subvolume_id: key.tree,
            subvolume: catalogue.subvolume(key.tree)?.name.clone(),
            snapshot_id: key.id,
            snapshot: catalogue.snapshot(key)?.name.clone(),
        })
    });
    Ok(Subvolume {
        id,
        filesystem: file_system_of(draft, id)?.name.clone(),
        name: record.name.clone(),
        state: match record.stage() {
            Stage::Active => State::Active,
            Stage::Trashed => State::Trashed,
            Stage::Purging => State::Purging,
            Stage::Retained => State::Retained,
        },
        size: record.size,
        bytes_used: record.bytes_used,
        files_used: record.files_used,
        created_ms: record.created_ms,
        removed_ms: record.removed_ms,
        expires_ms: record.expires_ms,
        open: record.stage() == Stage::Active && is_open(draft, id),
        mds: draft.fsmap().server_of(id).map(|(name, _)| name.into()),
        data_pool: data_pool_name(draft, id)?.into(),
        pool_namespace: namespace(id),
        snapshots: snapshots::of_root(catalogue, id).count() as u64,
        origin,
        metadata: record.metadata.clone(),
    })
}

/// The reply of a change: the subvolume as it is now.
fn done(draft: &Draft<'_>, id: u32) -> Result<Done<Subvolume>, Failure> {
    Ok(Done::new("").with(describe(draft, id)?))
}

pub(super) fn info(
    draft: &Draft<'_>,
    context: &Context<'_>,
    asked: &Info,
) -> Result<Subvolume, Failure> {
    let id = find(draft, &asked.fs, &asked.name)?;
    access::check_reader(draft, context.entity, id)?;
    describe(draft, id)
}

pub(super) fn ls(draft: &Draft<'_>, context: &Context<'_>, asked: &Ls) -> Result<Page, Failure> {
    let fs = file_system_id(draft, &asked.fs)?;
    let mut listed = draft.catalogue().subvolumes().filter(|&(id, record)| {
        record.fs == fs
            && Some(id) > asked.after
            && (record.stage() != Stage::Active) == asked.removed
            && access::may_read(draft, context.entity, id)
    });
    let page = listed.by_ref().take(PAGE_ENTRIES).map(|(id, _)| describe(draft, id));
    let subvolumes = page.collect::<Result<Vec<_>, _>>()?;
    let next = listed.next().and(subvolumes.last()).map(|last| last.id);
    Ok(Page { subvolumes, next })
}

pub(super) fn resize(draft: &mut Draft<'_>, order: &Resize) -> Result<Done<Subvolume>, Failure> {
    let id = find_active(draft, &order.fs, &order.name)?;
    check_closed(draft, id)?;
    let record = record(draft, id)?;
    if shrinks(record.size, order.size) {
        if order.no_shrink {
            return done(draft, id);
        }
        if order.size < record.bytes_used && !mutant!(ShrinkUnchecked) {
            let text = shrink_refusal(&record.name, order.size, record.bytes_used, 0);
            return Err(Failure::invalid(text));
        }
    }
    draft.edit_subvolume(id, |record| record.size = order.size);
    done(draft, id)
}

pub(super) fn set_metadata(
    draft: &mut Draft<'_>,
    order: &SetMetadata,
) -> Result<Done<Subvolume>, Failure> {
    let id = find(draft, &order.fs, &order.name)?;
    let before = &record(draft, id)?.metadata;
    let mut metadata = before.clone();
    for (key, value) in &order.metadata {
        match value.is_empty() {
            true => metadata.remove(key),
            false => metadata.insert(key.clone(), value.clone()),
        };
    }
    check_metadata(&metadata)?;
    if metadata_bytes(&metadata) > metadata_bytes(before) {
        check_room(draft)?;
    }
    draft.edit_subvolume(id, |record| record.metadata = metadata);
    done(draft, id)
}
