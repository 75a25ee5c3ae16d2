//! New subvolumes, empty or cloned. Either is one record: no object is written until it is opened.

use super::{
    check_level, check_metadata, check_room, done, file_system_id, find, named, record, snapshots,
};
use crate::commands::{Done, Failure};
use crate::draft::Draft;
use crate::service::catalogue::{Edit, SUBVOLUMES_MAX, SnapshotKey, Stage, StoredSubvolume};
use nacre_admin::subvolume::{CLONE_DEPTH_MAX, CloneSnapshot, Create, FAMILY_MAX, Subvolume};
use nacre_admin::text::printable;
use nacre_wire::ErrorCode;

const NAME_BYTES_MAX: usize = 220;
const MODE_DEFAULT: u32 = 0o755;
const MODE_MAX: u32 = 0o7777;

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-%~".contains(c);
    if matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || !name.chars().all(is_legal)
    {
        return Err(Failure::invalid(format!(
            "'{}' is not a valid subvolume name: use 1 to {NAME_BYTES_MAX} letters, digits, '.', \
             '_', '-', '%' and '~'",
            printable(name, 80)
        )));
    }
    Ok(())
}

pub(crate) fn create(draft: &mut Draft<'_>, order: &Create) -> Result<Done<Subvolume>, Failure> {
    check_level(draft)?;
    let new = StoredSubvolume {
        fs: file_system_id(draft, &order.fs)?,
        name: order.name.clone(),
        size: order.size,
        uid: order.uid.unwrap_or(0),
        gid: order.gid.unwrap_or(0),
        mode: order.mode.unwrap_or(MODE_DEFAULT),
        metadata: order.metadata.clone(),
        ..StoredSubvolume::default()
    };
    if new.mode > MODE_MAX {
        return Err(Failure::invalid(format!("mode {:o} is above {MODE_MAX:o}", new.mode)));
    }
    if new.uid == u32::MAX || new.gid == u32::MAX {
        return Err(Failure::invalid(format!("{} is not a valid user or group ID", u32::MAX)));
    }
    add(draft, new)
}

pub(crate) fn clone(
    draft: &mut Draft<'_>,
    order: &CloneSnapshot,
) -> Result<Done<Subvolume>, Failure> {
    let tree = find(draft, &order.fs, &order.name)?;
    let source = record(draft, tree)?;
    let found = snapshots::of_root(draft.catalogue(), tree).find(|one| one.name == order.snapshot);
    let snapshot = found.ok_or_else(|| {
        let (name, snapshot) = (&source.name, printable(&order.snapshot, 256));
        Failure::not_found(format!("subvolume '{name}' has no snapshot '{snapshot}' of its root"))
    })?;
    if let Some(size) = order.size.filter(|size| (1..snapshot.bytes_used).contains(size)) {
        return Err(Failure::invalid(format!(
            "a clone of {size} bytes cannot contain snapshot '{}', which uses {} bytes",
            snapshot.name, snapshot.bytes_used
        )));
    }
    let new = StoredSubvolume {
        fs: source.fs,
        name: order.target.clone(),
        size: order.size.unwrap_or(snapshot.size),
        uid: source.uid,
        gid: source.gid,
        mode: source.mode,
        family: source.family,
        origin: Some(SnapshotKey { tree, id: snapshot.id }),
        // The clone replays the journals of its source, so its own must come after them.
        run: draft.fsmap().file_systems.get(&tree).map_or(source.run, |open| open.run),
        bytes_used: snapshot.bytes_used,
        files_used: snapshot.files_used,
        metadata: order.metadata.clone(),
        ..StoredSubvolume::default()
    };
    add(draft, new)
}

fn add(draft: &mut Draft<'_>, mut new: StoredSubvolume) -> Result<Done<Subvolume>, Failure> {
    check_name(&new.name)?;
    check_metadata(&new.metadata)?;
    if let Some(id) = named(draft, new.fs, &new.name, Stage::Active).pop() {
        let settings = |one: &StoredSubvolume| (one.size, one.uid, one.gid, one.mode, one.origin);
        if settings(record(draft, id)?) == settings(&new) {
            return done(draft, id);
        }
        let text = format!(
            "subvolume '{}' already exists with another size, owner, mode or origin: see \
             `nacre fs subvolume info`",
            new.name
        );
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }
    check_room(draft)?;
    check_limits(draft, &new).map_err(|text| Failure::new(ErrorCode::TooLarge, text))?;
    let id = crate::commands::fs::next_id(draft)?;
    if new.origin.is_none() {
        new.family = id;
    }
    new.created_ms = draft.at_ms;
    draft.edit_catalogue(id, Edit::PutSubvolume(new));
    done(draft, id)
}

fn check_limits(draft: &Draft<'_>, new: &StoredSubvolume) -> Result<(), String> {
    let catalogue = draft.catalogue();
    if catalogue.subvolumes().count() >= SUBVOLUMES_MAX {
        return Err(format!(
            "there are {SUBVOLUMES_MAX} subvolumes, which is the limit: remove some, or purge the trash"
        ));
    }
    let Some(origin) = new.origin else { return Ok(()) };
    let advice = "copy the files into a new subvolume, and clone that";
    if catalogue.sources(origin.tree).len() >= CLONE_DEPTH_MAX {
        return Err(format!(
            "a clone has at most {CLONE_DEPTH_MAX} ancestors: flatten one with `nacre fs subvolume \
             flatten`, or {advice}"
        ));
    }
    if catalogue.subvolumes().filter(|(_, one)| one.family == new.family).count() >= FAMILY_MAX {
        return Err(format!(
            "a subvolume and all its clones number at most {FAMILY_MAX}, with those in the trash: \
             purge some, or {advice}"
        ));
    }
    Ok(())
}
