//! How many names the fragments of large directories have, also after they have left the cache.
//!
//! With these, a directory's entry count can be verified without reading an object twice.

use crate::place::Place;
use std::collections::BTreeMap;

/// Enough for a billion names. Beyond it, all counts are forgotten.
const FRAGMENTS_MAX: usize = 1 << 19;

/// The fragments above layer 0 that were read, by directory and layer.
#[derive(Debug, Default)]
pub(super) struct NameCounts {
    layers: BTreeMap<(u64, u32), Layer>,
    fragments: usize,
}

#[derive(Debug, Default)]
struct Layer {
    counts: BTreeMap<u64, u64>,
    total: u64,
    /// A fragment had no rows when it was first read.
    had_empty: bool,
}

impl NameCounts {
    /// Records how many rows an object has now.
    pub(super) fn set(&mut self, place: Place, rows: usize) {
        let Place::Names { dir, layer: layer @ 1.., fragment } = place else { return };
        if self.fragments >= FRAGMENTS_MAX {
            *self = NameCounts::default();
        }
        let layer = self.layers.entry((dir, layer)).or_default();
        let old = layer.counts.insert(fragment, rows as u64);
        layer.total = layer.total - old.unwrap_or(0) + rows as u64;
        layer.had_empty |= old.is_none() && rows == 0;
        self.fragments += usize::from(old.is_none());
    }

    /// Forgets the layer of an object that has ended, or has changed while it was not cached.
    pub(super) fn forget(&mut self, place: Place) {
        if let Place::Names { dir, layer, .. } = place {
            self.fragments -= self.layers.remove(&(dir, layer)).map_or(0, |one| one.counts.len());
        }
    }

    /// The names in a layer, unless one of its fragments is unknown.
    pub(super) fn total(&self, dir: u64, layer: u32) -> Option<u64> {
        let known = self.layers.get(&(dir, layer))?;
        (known.counts.len() as u64 == 1 << (3 * layer)).then_some(known.total)
    }

    pub(super) fn had_empty(&self, dir: u64, layer: u32) -> bool {
        self.layers.get(&(dir, layer)).is_some_and(|known| known.had_empty)
    }

    pub(super) fn contains(&self, place: Place) -> bool {
        let Place::Names { dir, layer, fragment } = place else { return false };
        self.layers.get(&(dir, layer)).is_some_and(|known| known.counts.contains_key(&fragment))
    }
}
