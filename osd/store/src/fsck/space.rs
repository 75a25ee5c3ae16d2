//! Compares the stored free space, the sums and the index's own blocks with the extent maps.

use super::FsckError;
use crate::index::keys;
use crate::space::{self, Space};
use crate::{Kv, KvError, KvOp, Spill, Superblock};
use std::ops::Range;

/// Wrong rows lose their marker, so that the next mount rebuilds them.
pub(super) fn check<K: Kv>(
    kv: &mut K,
    superblock: &Superblock,
    reserved: &Range<u64>,
) -> Result<Vec<FsckError>, KvError> {
    // The other checks have named what makes a scan fail.
    let Ok(truth) = space::scan(kv, superblock, reserved) else { return Ok(Vec::new()) };
    let mut errors = Vec::new();

    let stored = space::load(kv, superblock, reserved);
    let defect = stored.map_or_else(|error| Some(error.0), |stored| difference(&stored?, &truth));
    if let Some(defect) = defect {
        kv.write(vec![KvOp::Delete { key: keys::SPACE_MARKER.to_vec() }])?;
        kv.flush_sync()?;
        errors.push(KvError(format!("{defect}. The next start rebuilds that map")).into());
    }

    let mut free = truth.free;
    for (first, count) in kv.spill().map(Spill::claim).unwrap_or_default() {
        if free.set(first..first.saturating_add(count), false) != count {
            let text = format!("its file in {count} blocks from {first} overlaps other data");
            errors.push(KvError(text).into());
        }
    }
    Ok(errors)
}

fn difference(stored: &Space, truth: &Space) -> Option<String> {
    // Without the ends, a map that only lacks its last runs would look equal.
    let [ours, true_ones] = [stored, truth].map(|it| it.free.iter().chain([(u64::MAX, u64::MAX)]));
    if let Some((ours, true_one)) = ours.zip(true_ones).find(|(a, b)| a != b) {
        let block =
            if ours.0 == true_one.0 { ours.1.min(true_one.1) } else { ours.0.min(true_one.0) };
        return Some(format!("its map of free space is wrong about block {block}"));
    }
    let saved = |space: &Space| space.blocks.saved.values().sum::<i64>();
    (stored.omaps.bytes != truth.omaps.bytes || saved(stored) != saved(truth))
        .then(|| "the sums in its map of free space are wrong".into())
}
