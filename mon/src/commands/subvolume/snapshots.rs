//! The snapshots of trees. A server takes one in two steps, between which its writers adopt it.
//! A closed subvolume has no writer, so the monitors take its snapshots in one.

use super::serving::{check_server, require_level};
use super::{
    PAGE_ENTRIES, access, check_closed, check_metadata, check_room, file_system_id, file_system_of,
    find, find_active, needs_server, record, removal,
};
use crate::commands::{Context, Done, Failure};
use crate::draft::Draft;
use crate::service::catalogue::{
    CATALOGUE_BYTES_MAX, Catalogue, Edit, SnapshotKey, SnapshotStage, StoredSnapshot,
};
use nacre_admin::fs_control::RenameSnapshot;
use nacre_admin::fs_tree::{BeginSnapshot, CommitSnapshot, DropSnapshot, RequireLevel};
use nacre_admin::subvolume::{
    CreateSnapshot, LsSnapshots, RmSnapshot, SNAPSHOT_NUMBER_MAX, SNAPSHOTS_MAX, Snapshot,
    SnapshotPage, SnapshotState,
};
use nacre_admin::text::printable;
use nacre_types::PoolId;
use nacre_wire::ErrorCode;

/// The inode of every tree's root directory.
const ROOT: u64 = 1;
/// A snapshot's name is a directory entry.
const NAME_BYTES_MAX: usize = 255;
/// A snapshot's token, or its encoded inode.
const OPAQUE_BYTES_MAX: usize = 512;
/// `mkdir` leaves the last quarter of the catalogue to subvolumes and managed snapshots.
const MKDIR_BYTES_MAX: usize = CATALOGUE_BYTES_MAX / 4 * 3;
/// The names that schedules, volume drivers, backups and mirrors give snapshots are predictable.
/// A tenant could block them by taking them first.
const RESERVED_PREFIXES: [&str; 4] = [SCHEDULE_PREFIX, "cloning-to-", BACKUP_PREFIX, MIRROR_PREFIX];
const SCHEDULE_PREFIX: &str = "scheduled-";
const BACKUP_PREFIX: &str = ".backup.";
const MIRROR_PREFIX: &str = ".mirror.";
const SPLIT_BRAIN_PREFIX: &str = "split-brain-";

/// A job's snapshot ends in a number. A manager's may have the same prefix.
fn is_point(name: &str, prefix: &str) -> bool {
    let number = name.strip_prefix(prefix).and_then(|rest| rest.rsplit('.').next());
    number.is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
}

pub(super) fn is_of_backup(one: &StoredSnapshot) -> bool {
    one.managed && is_point(&one.name, BACKUP_PREFIX)
}

/// Whether a removal may retain a snapshot. No user would clone or remove the others.
pub(super) fn outlives_purge(one: &StoredSnapshot) -> bool {
    let is_of_job = is_of_backup(one) || is_point(&one.name, MIRROR_PREFIX);
    one.managed && one.ino == ROOT && !is_of_job
}

/// The ready snapshots of a tree's root.
pub(super) fn of_root(catalogue: &Catalogue, tree: u32) -> impl Iterator<Item = &StoredSnapshot> {
    catalogue.snapshots(tree).filter(|one| one.ino == ROOT && one.stage() == SnapshotStage::Ready)
}

pub(super) fn describe(tree: u32, record: &StoredSnapshot) -> Snapshot {
    Snapshot {
        tree,
        id: record.id,
        metadata_snap: record.metadata_snap,
        number: record.number,
        ino: record.ino,
        name: record.name.clone(),
        state: match record.stage() {
            SnapshotStage::Pending => SnapshotState::Pending,
            SnapshotStage::Ready => SnapshotState::Ready,
            SnapshotStage::Hidden => SnapshotState::Hidden,
        },
        created_ms: record.created_ms,
        managed: record.managed,
        size: record.size,
        bytes_used: record.bytes_used,
        files_used: record.files_used,
        metadata: record.metadata.clone(),
        token: record.token.clone(),
        root: record.root.clone(),
    }
}

/// Whether a snapshot ID of a pool belongs to a tree.
pub(crate) fn is_listed(draft: &Draft<'_>, pool: PoolId, snap: u64) -> bool {
    let catalogue = draft.catalogue();
    let uses_pool = |fs: &nacre_maps::FileSystem| [fs.metadata_pool, fs.data_pool].contains(&pool);
    catalogue.trees().any(|tree| match file_system_of(draft, tree) {
        Ok(fs) if uses_pool(fs) => catalogue
            .snapshots(tree)
            .any(|one| snap == if pool == fs.data_pool { one.id } else { one.metadata_snap }),
        _ => false,
    })
}

pub(crate) fn ls(
    draft: &Draft<'_>,
    context: &Context<'_>,
    asked: &LsSnapshots,
) -> Result<SnapshotPage, Failure> {
    let catalogue = draft.catalogue();
    let trees: Vec<u32> = if let Some(name) = &asked.name {
        let id = find(draft, &asked.fs, name)?;
        access::check_reader(draft, context.entity, id)?;
        vec![id]
    } else {
        let fs = file_system_id(draft, &asked.fs)?;
        let ids = catalogue.subvolumes().filter(|(_, one)| one.fs == fs).map(|(id, _)| id);
        ids.filter(|&id| access::may_read(draft, context.entity, id)).collect()
    };
    let mut found: Vec<(u32, &StoredSnapshot)> = trees
        .into_iter()
        .flat_map(|tree| of_root(catalogue, tree).map(move |one| (tree, one)))
        .filter(|(_, one)| Some(one.id) > asked.after)
        .filter(|(_, one)| asked.snapshot.as_ref().is_none_or(|name| *name == one.name))
        .collect();
    found.sort_unstable_by_key(|(_, one)| one.id);
    let next = (found.len() > PAGE_ENTRIES).then(|| found[PAGE_ENTRIES - 1].1.id);
    let page = found.into_iter().take(PAGE_ENTRIES);
    let for_users =
        |(tree, one)| Snapshot { token: String::new(), root: Vec::new(), ..describe(tree, one) };
    Ok(SnapshotPage { snapshots: page.map(for_users).collect(), next })
}

fn check_name(name: &str) -> Result<(), Failure> {
    let is_illegal = |c: char| c == '/' || c.is_control();
    if matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || name.contains(is_illegal) {
        return Err(Failure::invalid(format!(
            "'{}' is not a valid snapshot name: use 1 to {NAME_BYTES_MAX} bytes, without '/' and \
             control characters",
            printable(name, 80)
        )));
    }
    Ok(())
}

fn check_unreserved(name: &str) -> Result<(), Failure> {
    let Some(prefix) = RESERVED_PREFIXES.iter().find(|prefix| name.starts_with(**prefix)) else {
        return Ok(());
    };
    Err(Failure::invalid(format!("snapshot names that start with '{prefix}' are reserved")))
}

fn check_opaque(bytes: &[u8]) -> Result<(), Failure> {
    if bytes.len() > OPAQUE_BYTES_MAX {
        return Err(Failure::invalid(format!(
            "a token or an inode has at most {OPAQUE_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// The number of a tree's next snapshot, if it may have another.
fn next_number(catalogue: &Catalogue, tree: u32, managed: bool) -> Result<u32, Failure> {
    let all = || catalogue.snapshots(tree);
    let has_room = all().count() < SNAPSHOTS_MAX
        && (managed || all().filter(|one| !one.managed).count() < SNAPSHOTS_MAX / 2);
    let last = catalogue.last_number(tree);
    let mut numbers = (last.saturating_add(1)..=SNAPSHOT_NUMBER_MAX).chain(1..=last);
    let free = numbers.find(|&number| all().all(|one| one.number != number));
    free.filter(|_| has_room).ok_or_else(|| {
        let text = format!(
            "a subvolume or file system has at most {SNAPSHOTS_MAX} snapshots, and half as many \
             from mkdir: remove some"
        );
        Failure::new(ErrorCode::TooLarge, text)
    })
}

fn check_room_for(draft: &Draft<'_>, snapshot: &StoredSnapshot) -> Result<(), Failure> {
    check_room(draft)?;
    if !snapshot.managed && draft.catalogue().bytes() >= MKDIR_BYTES_MAX {
        let text = "the records of all subvolumes and snapshots take three quarters of their \
                    space, and mkdir may not use the rest: remove some snapshots";
        return Err(Failure::new(ErrorCode::TooLarge, text));
    }
    Ok(())
}

/// Completes and stores `new`. If the same command has done that before, returns its snapshot.
fn add(
    draft: &mut Draft<'_>,
    tree: u32,
    mut new: StoredSnapshot,
) -> Result<Done<Snapshot>, Failure> {
    check_name(&new.name)?;
    check_metadata(&new.metadata)?;
    let has_name = |one: &&StoredSnapshot| {
        one.ino == new.ino && one.name == new.name && one.stage() != SnapshotStage::Hidden
    };
    if let Some(known) = draft.catalogue().snapshots(tree).find(has_name) {
        if (known.stage, known.managed) == (new.stage, new.managed) {
            return Ok(Done::new("").with(describe(tree, known)));
        }
        let text = format!("a snapshot '{}' already exists: choose another name", new.name);
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }
    let is_of_mirror =
        is_point(&new.name, MIRROR_PREFIX) || new.name.starts_with(SPLIT_BRAIN_PREFIX);
    if draft.catalogue().control(tree).read_only && !is_of_mirror {
        let text = "a mirror's copy can be half written: take the snapshot on its primary";
        return Err(Failure::new(ErrorCode::ReadOnly, text));
    }
    check_room_for(draft, &new)?;
    if !new.managed {
        super::control::check_limit(draft, tree)?;
    }
    new.number = next_number(draft.catalogue(), tree, new.managed)?;
    let fs = file_system_of(draft, tree)?;
    for (pool, id) in [(fs.metadata_pool, &mut new.metadata_snap), (fs.data_pool, &mut new.id)] {
        let gone = || Failure::not_found(format!("there is no pool {pool}"));
        *id = draft.pool_mut(pool).ok_or_else(gone)?.create_snap().0;
    }
    new.created_ms = draft.at_ms;
    draft.edit_catalogue(tree, Edit::LastNumber(new.number));
    Ok(store(draft, tree, new))
}

fn store(draft: &mut Draft<'_>, tree: u32, mut record: StoredSnapshot) -> Done<Snapshot> {
    record.size = draft.catalogue().subvolume(tree).map_or(0, |subvolume| subvolume.size);
    let described = describe(tree, &record);
    draft.edit_catalogue(tree, Edit::PutSnapshot(record));
    Done::new("").with(described)
}

pub(crate) fn create(
    draft: &mut Draft<'_>,
    order: &CreateSnapshot,
) -> Result<Done<Snapshot>, Failure> {
    let id = find_active(draft, &order.fs, &order.name)?;
    check_name(&order.snapshot)?;
    let subvolume = record(draft, id)?;
    if !subvolume.is_clean {
        return Err(needs_server(&subvolume.name));
    }
    let new = StoredSnapshot {
        ino: ROOT,
        name: order.snapshot.clone(),
        stage: SnapshotStage::Ready.into(),
        managed: true,
        bytes_used: subvolume.bytes_used,
        files_used: subvolume.files_used,
        metadata: order.metadata.clone(),
        ..StoredSnapshot::default()
    };
    add(draft, id, new)
}

pub(crate) fn rm(draft: &mut Draft<'_>, order: &RmSnapshot) -> Result<Done, Failure> {
    let id = find(draft, &order.fs, &order.name)?;
    if draft.catalogue().control(id).rollback_to == Some(order.id) {
        return Err(Failure::invalid("the subvolume is being rolled back to this snapshot"));
    }
    check_closed(draft, id)?;
    removal::remove_snapshots(draft, id, |one| one.id == order.id);
    Ok(Done::new(""))
}

pub(crate) fn begin(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &BeginSnapshot,
) -> Result<Done<Snapshot>, Failure> {
    if !order.managed {
        check_unreserved(&order.name)?;
    }
    check_opaque(order.token.as_bytes())?;
    require_level(draft, context, &RequireLevel { tree: order.tree, run: order.run })?;
    let new = StoredSnapshot {
        ino: order.ino,
        name: order.name.clone(),
        stage: SnapshotStage::Pending.into(),
        managed: order.managed,
        token: order.token.clone(),
        metadata: order.metadata.clone(),
        ..StoredSnapshot::default()
    };
    add(draft, order.tree, new)
}

pub(crate) fn commit(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &CommitSnapshot,
) -> Result<Done<Snapshot>, Failure> {
    let CommitSnapshot { tree, run, id, bytes_used, files_used, root } = order.clone();
    check_opaque(&root)?;
    check_server(draft, context, tree, run)?;
    let found = draft.catalogue().snapshot(SnapshotKey { tree, id });
    let known = found.ok_or_else(|| Failure::not_found(format!("snapshot {id} was removed")))?;
    if known.stage() != SnapshotStage::Pending {
        return Ok(Done::new("").with(describe(tree, known)));
    }
    let stage = SnapshotStage::Ready.into();
    let ready = StoredSnapshot { stage, bytes_used, files_used, root, ..known.clone() };
    Ok(store(draft, tree, ready))
}

pub(crate) fn rename(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &RenameSnapshot,
) -> Result<Done, Failure> {
    let (tree, id, to) = (order.tree, order.id, &order.to);
    check_server(draft, context, tree, order.run)?;
    super::control::check_level(draft)?;
    check_name(to)?;
    check_unreserved(to)?;
    let visible =
        || draft.catalogue().snapshots(tree).filter(|one| one.stage() != SnapshotStage::Hidden);
    let found = visible().find(|one| one.id == id && (one.name == order.from || one.name == *to));
    let known = found.ok_or_else(|| Failure::not_found(format!("snapshot {id} was removed")))?;
    // A scheduled snapshot may be renamed, which keeps it from expiring.
    let is_of_job =
        check_unreserved(&known.name).is_err() && !known.name.starts_with(SCHEDULE_PREFIX);
    if is_of_job || !known.metadata.is_empty() {
        let text =
            "a backup, mirror or volume driver finds this snapshot by its name: take another";
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    if visible().any(|one| one.id != id && one.ino == known.ino && one.name == *to) {
        let text = format!("a snapshot '{to}' already exists: choose another name");
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }
    if to.len() > known.name.len() {
        check_room_for(draft, known)?;
    }
    let renamed = StoredSnapshot { name: to.clone(), ..known.clone() };
    draft.edit_catalogue(tree, Edit::PutSnapshot(renamed));
    Ok(Done::new(""))
}

pub(crate) fn discard(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &DropSnapshot,
) -> Result<Done, Failure> {
    check_server(draft, context, order.tree, order.run)?;
    removal::remove_snapshots(draft, order.tree, |one| one.id == order.id);
    Ok(Done::new(""))
}
