//! The metadata in memory: rows of the objects that were read, and every change that is not in its
//! object yet.
//!
//! ```text
//!  change --> rows (what everybody sees)
//!        \--> growing --sealed--> sealed ... --written to its objects--> gone
//! ```
//!
//! Objects that lack nothing but what is here can be dropped from memory and read again: a read is
//! overlaid with the changes that wait.
//!
//! Of a chunk of inodes, listings may have read only some rows. Such an object counts as not loaded
//! for all others, and says nothing about the rows that it lacks.

mod name_counts;

use crate::place::{Place, key};
use bytes::Bytes;
use name_counts::NameCounts;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The omap of one object, by key.
pub type Rows = BTreeMap<Bytes, Bytes>;

/// What happened to an object since the last table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Changed {
    Rows(BTreeMap<Bytes, Option<Bytes>>),
    /// It is not needed any more, and never will be.
    Gone,
}

/// What happened to each object that changed while one table grew.
pub type Changes = BTreeMap<Place, Changed>;

#[derive(Debug, Default)]
struct Object {
    rows: Rows,
    /// When it was last looked at, on the table's clock.
    used: Cell<u64>,
    bytes: usize,
    is_partial: bool,
}

/// A server's cache of the metadata pool, with the changes that are not settled yet.
#[derive(Debug, Default)]
pub struct Table {
    objects: BTreeMap<Place, Object>,
    name_counts: NameCounts,
    growing: Changes,
    growing_bytes: usize,
    /// The recorded replies that only the growing table has. Most are removed within milliseconds,
    /// and then cost the OSDs nothing.
    new_answers: BTreeSet<Bytes>,
    sealed: VecDeque<(Changes, usize)>,
    settled_count: u64,
    bytes: usize,
    clock: Cell<u64>,
    /// Inodes whose last change is not durable: its batch, and the session that made it.
    undurable: BTreeMap<u64, (u64, u64)>,
}

/// What a row takes in memory besides its bytes, about.
const ROW_BYTES: usize = 100;

impl Table {
    /// The loaded inodes and extended attributes.
    pub fn inode_rows(&self) -> usize {
        let chunks = self.objects.range(Place::Inodes(0)..=Place::Inodes(u64::MAX));
        chunks.map(|(_, object)| object.rows.len()).sum()
    }

    /// The memory of the loaded objects.
    pub fn cache_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether an object's rows are in memory. Unlike `rows`, this does not count as a use.
    pub fn is_loaded(&self, place: Place) -> bool {
        self.objects.get(&place).is_some_and(|object| !object.is_partial)
    }

    /// The names in a directory's fragments, unless one of them is not counted. Asking does not keep
    /// them in the cache.
    pub fn name_count(&self, dir: u64, layers: u32) -> Option<u64> {
        let first = self.objects.get(&Place::Names { dir, layer: 0, fragment: 0 })?.rows.len();
        let above: Option<u64> = (1..=layers).map(|layer| self.name_counts.total(dir, layer)).sum();
        Some(first as u64 + above?)
    }

    /// Whether a fragment of the directory has read as empty, as a lost one does.
    pub fn has_empty_fragment(&self, dir: u64, layers: u32) -> bool {
        let first = self.objects.get(&Place::Names { dir, layer: 0, fragment: 0 });
        first.is_some_and(|first| first.rows.is_empty())
            || (1..=layers).any(|layer| self.name_counts.had_empty(dir, layer))
    }

    /// Whether the number of names in a fragment is known.
    pub fn is_counted(&self, place: Place) -> bool {
        match place {
            Place::Names { layer: 0, .. } => self.is_loaded(place),
            _ => self.name_counts.contains(place),
        }
    }

    /// Notes who changed an inode. A change of names or extended attributes changes the inode, too.
    pub fn changed_by(&mut self, ino: u64, batch: u64, session: u64) {
        self.undurable.insert(ino, (batch, session));
    }

    /// The batch that must be durable before a session may hear of an inode; 0 for none.
    pub fn visible_from(&self, ino: u64, session: u64) -> u64 {
        self.undurable.get(&ino).filter(|(_, by)| *by != session).map_or(0, |(batch, _)| *batch)
    }

    /// All up to this batch is durable.
    pub fn durable(&mut self, durable: u64) {
        self.undurable.retain(|_, (batch, _)| *batch > durable);
    }

    /// The rows of an object, if it is in memory.
    pub fn rows(&self, place: Place) -> Option<&Rows> {
        self.objects
            .get(&place)
            .filter(|object| !object.is_partial)
            .map(|object| self.touch(object))
    }

    /// The rows of an object that are in memory, which may not be all of them.
    pub fn cached(&self, place: Place) -> Option<&Rows> {
        self.objects.get(&place).map(|object| self.touch(object))
    }

    fn touch<'a>(&self, object: &'a Object) -> &'a Rows {
        self.clock.set(self.clock.get() + 1);
        object.used.set(self.clock.get());
        &object.rows
    }

    /// The objects in memory.
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.objects.keys().copied().filter(|&place| self.is_loaded(place))
    }

    /// Whether the removal of an object is not settled yet.
    pub fn is_ending(&self, place: Place) -> bool {
        let mut all = self.sealed.iter().map(|(changes, _)| changes).chain([&self.growing]);
        all.any(|changes| changes.get(&place) == Some(&Changed::Gone))
    }

    /// How many sealed tables have been written to their objects.
    pub fn settled_count(&self) -> u64 {
        self.settled_count
    }

    /// What was read of an object, with the changes that are not settled.
    pub fn overlay(&self, place: Place, read: impl IntoIterator<Item = (Bytes, Bytes)>) -> Rows {
        let mut rows: Rows = read.into_iter().collect();
        for changes in self.sealed.iter().map(|(changes, _)| changes).chain([&self.growing]) {
            match changes.get(&place) {
                Some(Changed::Gone) => rows.clear(),
                Some(Changed::Rows(changed)) => {
                    for (key, value) in changed {
                        match value {
                            Some(value) => rows.insert(key.clone(), value.clone()),
                            None => rows.remove(key),
                        };
                    }
                }
                None => {}
            }
        }
        rows
    }

    /// Takes what was read of an object; changes that wait go on top.
    pub fn loaded(&mut self, place: Place, read: impl IntoIterator<Item = (Bytes, Bytes)>) {
        let rows = self.overlay(place, read);
        self.name_counts.set(place, rows.len());
        self.keep(place, rows, false);
    }

    /// Takes some rows of an object. False if one is absent: only the whole object can show that.
    pub fn loaded_keys(&mut self, place: Place, keys: &[Bytes], read: Vec<(Bytes, Bytes)>) -> bool {
        if self.is_loaded(place) {
            return true;
        }
        let mut read = self.overlay(place, read);
        let mut rows = self.cached(place).cloned().unwrap_or_default();
        for key in keys {
            let Some(value) = read.remove(key) else { return false };
            // A slice would keep the whole receive buffer.
            rows.insert(key.clone(), Bytes::copy_from_slice(&value));
        }
        self.keep(place, rows, true);
        true
    }

    fn keep(&mut self, place: Place, rows: Rows, is_partial: bool) {
        let bytes = rows.iter().map(|(key, value)| row_bytes(key, value)).sum();
        let object = Object { rows, used: self.clock.clone(), bytes, is_partial };
        self.bytes += bytes;
        if let Some(old) = self.objects.insert(place, object) {
            self.bytes -= old.bytes;
        }
    }

    /// An object that is known to have no rows yet.
    pub fn begin(&mut self, place: Place) {
        if !self.is_loaded(place) {
            self.loaded(place, []);
        }
    }

    /// Sets a row, or with `None` removes it, whether its object is in memory or not.
    pub fn change(&mut self, place: Place, key: Bytes, value: Option<Bytes>) {
        let mut is_absent: bool = false;
        if let Some(object) = self.objects.get_mut(&place) {
            let new = value.as_ref().map_or(0, |value| row_bytes(&key, value));
            let old = match &value {
                Some(value) => object.rows.insert(key.clone(), value.clone()),
                None => object.rows.remove(&key),
            };
            is_absent = old.is_none();
            let old = old.map_or(0, |old| row_bytes(&key, &old));
            object.bytes = object.bytes + new - old;
            self.bytes = self.bytes + new - old;
            self.name_counts.set(place, object.rows.len());
        } else {
            self.name_counts.forget(place);
        }
        let size = row_bytes(&key, value.as_ref().unwrap_or(&Bytes::new()));
        let is_answer: bool = place == Place::Main && key.first() == Some(&key::ANSWERS);
        match self.growing.entry(place).or_insert_with(|| Changed::Rows(BTreeMap::new())) {
            Changed::Rows(rows)
                if is_answer && value.is_none() && self.new_answers.remove(&key) =>
            {
                let old: Bytes = rows.remove(&key).flatten().unwrap_or_default();
                self.growing_bytes -= row_bytes(&key, &old);
            }
            Changed::Rows(rows) => {
                if is_answer && is_absent && value.is_some() && !rows.contains_key(&key) {
                    self.new_answers.insert(key.clone());
                }
                let old = rows.insert(key.clone(), value);
                let old = old.map_or(0, |old| row_bytes(&key, &old.unwrap_or_default()));
                self.growing_bytes = self.growing_bytes + size - old;
            }
            Changed::Gone => {}
        }
    }

    /// Nobody needs the object any more.
    pub fn end(&mut self, place: Place) {
        if let Some(object) = self.objects.remove(&place) {
            self.bytes -= object.bytes;
        }
        self.name_counts.forget(place);
        self.growing.insert(place, Changed::Gone);
        self.growing_bytes += ROW_BYTES;
    }

    /// About how much memory the changes since the last `seal` take.
    pub fn growing_bytes(&self) -> usize {
        self.growing_bytes
    }

    /// Changes that are not in their objects yet.
    pub fn unsettled_bytes(&self) -> usize {
        self.growing_bytes + self.sealed.iter().map(|(_, bytes)| bytes).sum::<usize>()
    }

    /// Whether anything has changed since the last `seal`.
    pub fn has_changes(&self) -> bool {
        !self.growing.is_empty()
    }

    /// Closes the growing table; what changes from now on is the next one's.
    pub fn seal(&mut self) {
        self.new_answers.clear();
        let bytes = std::mem::take(&mut self.growing_bytes);
        self.sealed.push_back((std::mem::take(&mut self.growing), bytes));
    }

    /// The oldest sealed table.
    pub fn oldest(&self) -> Option<&Changes> {
        self.sealed.front().map(|(changes, _)| changes)
    }

    /// The oldest sealed table lies in its objects.
    pub fn settled(&mut self) {
        self.sealed.pop_front();
        self.settled_count += 1;
    }

    /// Counts looks at objects.
    pub fn clock(&self) -> u64 {
        self.clock.get()
    }

    /// Drops what was not used for longest, down to `bytes_max`. What was used from `since` on
    /// stays: somebody who waits for another object needs it as well.
    pub fn shrink(&mut self, bytes_max: usize, since: u64) {
        if self.bytes <= bytes_max {
            return;
        }
        let mut oldest: Vec<(u64, Place)> = self
            .objects
            .iter()
            .filter(|(place, object)| {
                object.used.get() < since
                    && !matches!(place, Place::Main | Place::Purge(_) | Place::Inodes(0))
            })
            .map(|(&place, object)| (object.used.get(), place))
            .collect();
        oldest.sort_unstable();
        for (_, place) in oldest {
            // A tenth more, so that it is not done for each object.
            if self.bytes <= bytes_max / 10 * 9 {
                return;
            }
            if let Some(object) = self.objects.remove(&place) {
                self.bytes -= object.bytes;
            }
        }
    }
}

fn row_bytes(key: &Bytes, value: &Bytes) -> usize {
    key.len() + value.len() + ROW_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_removed_from_its_object_only_if_it_can_be_there() {
        let [stored, sealed, brief] = [1, 2, 3].map(|seq| key::answer(7, seq));
        let value = || Some(Bytes::from_static(b"reply"));
        let mut table = Table::default();
        table.loaded(Place::Main, [(stored.clone(), value().unwrap())]);
        table.change(Place::Main, sealed.clone(), value());
        table.seal();
        table.settled();
        // A successor replays the journal over objects that may have its rows already.
        for key in [&stored, &brief] {
            table.change(Place::Main, key.clone(), value());
        }
        for key in [&stored, &sealed, &brief] {
            table.change(Place::Main, key.clone(), None);
        }
        assert_eq!(table.growing_bytes(), 2 * row_bytes(&stored, &Bytes::new()));
        table.seal();
        let removed = Changed::Rows([(stored, None), (sealed, None)].into());
        assert_eq!(table.oldest().unwrap()[&Place::Main], removed);
    }
}
