//! Chooses the key at which a range splits. Any key but the first is correct; the choice only
//! decides how much is copied, and so how long writers can be delayed.

use crate::keys::{self, Kind};
use crate::record::Version;
use crate::rows::Row;
use bytes::Bytes;
use prost::Message as _;
use std::collections::BTreeMap;

/// A scan after this key skips the content of small objects, whose size their versions state.
pub(crate) const AFTER_CONTENT: Bytes = Bytes::from_static(&[Kind::Data as u8 + 1]);
/// The most recently written keys, which show where a range grows.
const RECENT_KEYS: usize = 64;

#[derive(Clone, Copy, Default, Debug)]
struct Weight {
    bytes: usize,
    newest_order: u64,
}

/// The size and age of each key of a range.
#[derive(Clone, Default, Debug)]
pub(crate) struct Weights(BTreeMap<Bytes, Weight>);

impl Weights {
    /// Counts a row that follows [`AFTER_CONTENT`].
    pub fn add(&mut self, row: &Row) {
        let key = keys::split(&row.key).map(|(key, _)| key).unwrap_or_default();
        let weight = self.0.entry(key.clone()).or_default();
        weight.bytes += row.key.len() + row.value.len();
        if matches!(Kind::of(&row.key), Some(Kind::Object | Kind::Version))
            && let Ok(version) = Version::decode(row.value.clone())
        {
            weight.newest_order = weight.newest_order.max(version.order);
            if version.small_bytes > 0 {
                weight.bytes +=
                    keys::data(&key, version.order).len() + version.small_bytes as usize;
            }
        }
    }

    /// The first key to move: of the last tenth if the range grows there, else of the second half.
    /// `None` for a single key.
    pub fn split_point(&self) -> Option<Bytes> {
        let tail = self.after_tenths(9)?;
        let mut by_age: Vec<_> =
            self.0.iter().map(|(key, weight)| (weight.newest_order, key >= tail)).collect();
        by_age.sort_unstable();
        let recent = by_age.iter().rev().take(RECENT_KEYS);
        let in_tail = recent.filter(|(_, is_in_tail)| *is_in_tail).count();
        if in_tail >= RECENT_KEYS * 3 / 4 { Some(tail) } else { self.after_tenths(5) }.cloned()
    }

    /// The key with that share of the bytes before it, or the last one; never the first.
    fn after_tenths(&self, tenths: usize) -> Option<&Bytes> {
        let share = self.0.values().map(|weight| weight.bytes).sum::<usize>() * tenths / 10;
        let (mut before, mut found) = (0, None);
        for (previous, key) in self.0.values().zip(self.0.keys().skip(1)) {
            before += previous.bytes;
            found = Some(key);
            if before >= share {
                break;
            }
        }
        found
    }
}
