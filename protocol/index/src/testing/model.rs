//! See the module above.

use std::collections::BTreeMap;

/// A version as the model sees it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Entry {
    /// Whatever tells it from all others.
    pub id: u64,
    pub null: bool,
    pub marker: bool,
}

/// All versions of all keys, the newest first. A key without versions is not there.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Model {
    pub keys: BTreeMap<Vec<u8>, Vec<Entry>>,
}

/// What a deletion comes to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expected {
    NotFound,
    Removed,
    RemovedMarker,
    Marked,
}

impl Model {
    fn versions(&self, key: &[u8]) -> &[Entry] {
        self.keys.get(key).map_or(&[], Vec::as_slice)
    }

    /// The object a plain read finds.
    pub fn object(&self, key: &[u8]) -> Option<&Entry> {
        self.versions(key).first().filter(|entry| !entry.marker)
    }

    fn push(&mut self, key: &[u8], entry: Entry) {
        let versions = self.keys.entry(key.to_vec()).or_default();
        if entry.null {
            versions.retain(|old| !old.null);
        }
        versions.insert(0, entry);
    }

    /// `null`: the bucket does not keep versions now.
    pub fn put(&mut self, key: &[u8], id: u64, null: bool) {
        self.push(key, Entry { id, null, marker: false });
    }

    /// Deletes a key as a whole. `off`: the bucket never kept versions, as far as the caller knows.
    pub fn delete(&mut self, key: &[u8], id: u64, null: bool, off: bool) -> Expected {
        if off {
            match self.versions(key) {
                [] => return Expected::NotFound,
                [newest, ..] if newest.marker => return Expected::NotFound,
                [only] if only.null => {
                    self.keys.remove(key);
                    return Expected::Removed;
                }
                _ => {}
            }
        }
        self.push(key, Entry { id, null, marker: true });
        Expected::Marked
    }

    /// Deletes one version for good.
    pub fn delete_version(&mut self, key: &[u8], id: u64) -> Expected {
        let Some(versions) = self.keys.get_mut(key) else { return Expected::NotFound };
        let Some(at) = versions.iter().position(|entry| entry.id == id) else {
            return Expected::NotFound;
        };
        let gone = versions.remove(at);
        if versions.is_empty() {
            self.keys.remove(key);
        }
        if gone.marker { Expected::RemovedMarker } else { Expected::Removed }
    }

    /// Keys with an object, in order: with a delimiter, common prefixes in their place.
    pub fn list(&self, prefix: &[u8], delimiter: &[u8]) -> Vec<(Vec<u8>, Option<u64>)> {
        let mut names: Vec<(Vec<u8>, Option<u64>)> = Vec::new();
        for key in self.keys.keys().filter(|key| key.starts_with(prefix)) {
            let Some(object) = self.object(key) else { continue };
            match common_prefix(key, prefix, delimiter) {
                None => names.push((key.clone(), Some(object.id))),
                Some(common) if names.last().is_some_and(|(name, _)| name == common) => {}
                Some(common) => names.push((common.to_vec(), None)),
            }
        }
        names
    }
}

/// What a key is shown as part of.
pub fn common_prefix<'a>(key: &'a [u8], prefix: &[u8], delimiter: &[u8]) -> Option<&'a [u8]> {
    if delimiter.is_empty() {
        return None;
    }
    (prefix.len() + delimiter.len()..=key.len())
        .map(|end| &key[..end])
        .find(|part| part.ends_with(delimiter))
}
