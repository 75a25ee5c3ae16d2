//! Compares a cached object with the stored one. All other objects reach the checks from storage.

use super::checker::valid_inode;
use super::{Check, Checker, Kind};
use crate::place::Place;
use crate::record::NameRecord;
use crate::table::Rows;
use crate::view::Step;
use bytes::Bytes;

/// What one repair writes, so that it fits into a journal batch.
const REPAIR_BYTES: usize = 128 << 10;

/// A row that is not stored as it is cached.
#[derive(Clone, Debug)]
pub struct Difference {
    key: Bytes,
    cached: Option<Bytes>,
    wanted: Option<Bytes>,
}

/// The checks that reconcile the two. `stored` includes the changes that are only in the journal.
pub fn compare(place: Place, cached: &Rows, stored: &Rows) -> Vec<Check> {
    let changed = cached.iter().filter(|(key, value)| stored.get(*key) != Some(value));
    let added = stored.iter().filter(|(key, _)| !cached.contains_key(*key));
    let (mut checks, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (key, _) in changed.chain(added) {
        let wanted = choose(place, key, cached.get(key), stored.get(key)).cloned();
        bytes += key.len() + wanted.as_ref().map_or(0, Bytes::len) + 24;
        rows.push(Difference { key: key.clone(), cached: cached.get(key).cloned(), wanted });
        if bytes >= REPAIR_BYTES {
            checks.push(Check::Stored(place, std::mem::take(&mut rows)));
            bytes = 0;
        }
    }
    checks.extend((!rows.is_empty()).then_some(Check::Stored(place, rows)));
    checks
}

/// The cache wins if it has a valid row. Otherwise it may have been filled while the object was
/// damaged, so the stored row is kept for the later phases to judge.
fn choose<'a>(
    place: Place,
    key: &[u8],
    cached: Option<&'a Bytes>,
    stored: Option<&'a Bytes>,
) -> Option<&'a Bytes> {
    let is_valid = match (place, key.try_into().map(u64::from_be_bytes)) {
        (Place::Inodes(_), Ok(ino)) => cached.is_some_and(|row| valid_inode(ino, row).is_some()),
        (Place::Inodes(_), Err(_)) => cached.is_some(),
        (Place::Names { .. }, _) => cached.is_some_and(|row| NameRecord::decode(row).is_some()),
        // A purge row from nowhere would remove data.
        _ => true,
    };
    if is_valid { cached } else { stored }
}

impl Checker<'_, '_> {
    pub(super) fn restore(&mut self, place: Place, rows: &[Difference]) -> Step<()> {
        let (count, object) = (rows.len(), place.object_name());
        self.report(
            Kind::StoredDiffers,
            0,
            format!("{object} differs from the cache in {count} rows"),
        );
        for row in rows {
            let present = self.view.row(place, &row.key)?;
            let value = if present == row.cached { row.wanted.clone() } else { present };
            self.view.set(place, row.key.clone(), value);
        }
        Ok(())
    }
}
