//! Copies a data object to another name, with what it held at each snapshot.
//!
//! The states are replayed from the oldest on, each as one request that writes the difference. A
//! state that the copy already has is skipped, so an interrupted copy can be repeated.

use super::found;
use crate::image::header::Header;
use crate::{ObjectRequest, Pool, Result, SnapContext};
use bytes::Bytes;
use nacre_types::{BLOCK, SnapId};
use nacre_wire::op::{OBJECT_OPS_MAX, SnapList};
use std::ops::Range;

/// The context of a writer that knows the image's snapshots up to `seq`.
fn context_until(header: &Header, seq: u64) -> SnapContext {
    let mut context = header.snap_context();
    context.snaps.retain(|&snap| snap <= seq);
    SnapContext { seq, ..context }
}

/// The clone that serves a snapshot; `HEAD` for the head, and `None` if there is neither.
fn state_at(list: &SnapList, snap: SnapId) -> Option<SnapId> {
    let clone = list.clones.iter().find(|clone| clone.snaps.contains(&snap.0));
    clone.map(|clone| SnapId(clone.id)).or((snap.0 > list.seq).then_some(SnapId::HEAD))
}

/// Returns whether `from` exists, now or at a snapshot.
pub(super) async fn copy(pool: &Pool, header: &Header, from: &str, to: &str) -> Result<bool> {
    let Some(list) = found(pool.object(from).list_snaps().await)? else { return Ok(false) };
    let bytes = header.layout()?.object_bytes();
    let snaps = header.snap_context().snaps.into_iter().rev().map(SnapId);
    let mut before: Option<SnapId> = None;
    for snap in snaps.chain([SnapId::HEAD]) {
        let older = before.replace(snap);
        if older.is_some_and(|older| state_at(&list, older) == state_at(&list, snap)) {
            continue;
        }
        let read = async |name: &str| found(pool.at_snap(snap).object(name).read(0, bytes).await);
        let request = match (read(to).await?, read(from).await?) {
            (Some(_), None) => ObjectRequest::new().remove(),
            (has, wanted) => difference(&has.unwrap_or_default(), &wanted.unwrap_or_default()),
        };
        if !request.is_empty() {
            let context = context_until(header, older.map_or(0, |older| older.0));
            pool.with_snap_context(context).object(to).run(request).await?;
        }
    }
    Ok(true)
}

/// The most that a copy adds to the pool for good. Clones keep the blocks that they share with the
/// head, so removing the head of an object with clones may free nothing.
pub(super) async fn extra_bytes(pool: &Pool, name: &str) -> Result<u64> {
    let list = found(pool.object(name).list_snaps().await)?.unwrap_or_default();
    if list.clones.is_empty() {
        return Ok(0);
    }
    let own = list.clones.iter().map(|clone| {
        clone.size.saturating_sub(clone.overlap.iter().map(|shared| shared.length).sum())
    });
    // A quota counts each clone whole.
    Ok((list.size + own.sum::<u64>()).max(list.clones.iter().map(|clone| clone.size).sum()))
}

/// Removes the head without making a clone of it. Existing clones go with their snapshots.
pub(super) async fn remove(pool: &Pool, header: &Header, name: &str) -> Result<()> {
    match found(pool.object(name).list_snaps().await)? {
        Some(list) if list.head_exists => {
            let pool = pool.with_snap_context(context_until(header, list.seq));
            found(pool.object(name).remove().await).map(drop)
        }
        _ => Ok(()),
    }
}

/// The request that turns `has` into `wanted`. Both count as zeroes beyond their ends.
fn difference(has: &[u8], wanted: &[u8]) -> ObjectRequest {
    let length = has.len().max(wanted.len());
    let padded = |bytes: &[u8]| Bytes::from([bytes, &vec![0; length - bytes.len()]].concat());
    let (has, wanted) = (padded(has), padded(wanted));
    let mut unit = BLOCK;
    loop {
        let runs = changed_runs(&has, &wanted, unit);
        if runs.len() <= OBJECT_OPS_MAX {
            return runs.into_iter().fold(ObjectRequest::new(), |request, (run, is_zero)| {
                match is_zero {
                    true => request.zero(run.start as u64, run.len() as u64),
                    false => request.write(run.start as u64, wanted.slice(run)),
                }
            });
        }
        unit *= 2;
    }
}

/// The ranges of whole units that differ, each with whether it becomes all zeroes.
fn changed_runs(has: &[u8], wanted: &[u8], unit: usize) -> Vec<(Range<usize>, bool)> {
    let mut runs: Vec<(Range<usize>, bool)> = Vec::new();
    let units = has.chunks(unit).zip(wanted.chunks(unit)).enumerate();
    for (at, (_, new)) in units.filter(|(_, (old, new))| old != new) {
        let (start, is_zero) = (at * unit, new.iter().all(|&byte| byte == 0));
        match runs.last_mut() {
            Some((run, zero)) if run.end == start && *zero == is_zero => run.end += new.len(),
            _ => runs.push((start..start + new.len(), is_zero)),
        }
    }
    runs
}
