//! Counts a tree that has no totals, or wrong ones, by giving each name its back-link.
//!
//! Directories are visited by inode number, so a rename cannot hide one. The position is stored
//! with each step, and a name that a request adds meanwhile is counted by that request.

use super::account;
use crate::place::{CHUNK_INODES, Place, key};
use crate::record::{CountRecord, ROOT, is_directory};
use crate::view::{Step, Stop, View, decode_inode};
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::collections::BTreeSet;

/// Names in one step.
const STEP_NAMES: usize = 256;

/// Whether the totals cover the whole tree.
pub fn is_counted(view: &mut View<'_>) -> bool {
    view.count().is_some_and(|count| count.is_done())
}

/// Discards all totals, and has the tree counted again.
pub fn recount(view: &mut View<'_>) {
    // The time keeps generations apart even if the record of the last one is lost.
    let generation = (view.now as u64 / 1_000_000_000).max(view.generation().unwrap_or(0) + 1);
    let next = view.row(Place::Main, &key::NEXT_INODE.into()).ok().flatten();
    let end_ino = next.as_deref().and_then(key::number).unwrap_or(ROOT + 1);
    store(view, CountRecord { generation, next_ino: ROOT, after: 0, end_ino });
}

fn store(view: &mut View<'_>, count: CountRecord) {
    view.set(Place::Main, key::COUNT.into(), Some(count.encode_to_vec().into()));
}

/// Takes one step, and returns the number of names in it. What is damaged stays uncounted.
pub fn count_some(view: &mut View<'_>, unreadable: &BTreeSet<Place>) -> Step<usize> {
    let Some(mut count) = view.count() else { return Ok(0) };
    let chunk = Place::of_inode(count.next_ino);
    let mut dir = None;
    if !unreadable.contains(&chunk) {
        let rows = view.rows(chunk)?.range(key::inode(count.next_ino)..);
        dir = rows.filter(|(key, _)| key.len() == 8).find_map(|(key, row)| {
            decode_inode(key::number(key)?, row.clone()).filter(is_directory)
        });
    }
    let mut names = 0;
    (count.next_ino, count.after) = match dir {
        None => ((count.next_ino + 1).next_multiple_of(CHUNK_INODES), 0),
        Some(dir) => {
            let after = if dir.ino == count.next_ino { count.after } else { 0 };
            let mut last = None;
            match count_names(view, &dir, after, unreadable) {
                Ok(page) => (names, last) = page,
                Err(Stop::Load(places)) if !places.iter().any(|one| unreadable.contains(one)) => {
                    return Err(Stop::Load(places));
                }
                Err(_) => view.outcome.rows.clear(),
            }
            last.map_or((dir.ino + 1, 0), |last| (dir.ino, last))
        }
    };
    store(view, count);
    Ok(names)
}

/// Returns the number of names, and the position of the last one if more follow.
fn count_names(
    view: &mut View<'_>,
    dir: &FsInode,
    after: u64,
    unreadable: &BTreeSet<Place>,
) -> Step<(usize, Option<u64>)> {
    if dir.entries == 0 {
        return Ok((0, None));
    }
    let (mut names, more) = view.list(dir, after, STEP_NAMES)?;
    let last = names.last().map(|(position, ..)| *position).filter(|_| more);
    names.retain(|(.., record)| !unreadable.contains(&Place::of_inode(record.ino)));
    view.need(names.iter().map(|(.., record)| Place::of_inode(record.ino)))?;
    for (_, name, record) in &names {
        if let Ok(Some(_)) = view.find_inode(record.ino) {
            view.set_back_link(record.ino, dir.ino, name, true);
        }
    }
    account(view).map(|()| (names.len(), last))
}
