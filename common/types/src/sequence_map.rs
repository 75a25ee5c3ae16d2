//! A map for keys that come from a counter.

use std::collections::VecDeque;

/// An ordered map for requests in flight, with the methods of a `BTreeMap`.
///
/// Keys are mostly added at the end and removed near the start, which takes a few instructions.
/// Elsewhere, a change moves the entries up to the nearer end, so keep the values small.
#[derive(Clone, Debug)]
pub struct SequenceMap<V> {
    entries: VecDeque<(u64, V)>,
}

impl<V> Default for SequenceMap<V> {
    fn default() -> SequenceMap<V> {
        SequenceMap { entries: VecDeque::new() }
    }
}

impl<V> SequenceMap<V> {
    /// Where the key is, or else where it belongs.
    #[inline(always)]
    fn position(&self, key: u64) -> Result<usize, usize> {
        match self.entries.back() {
            Some(&(last, _)) if key == last => Ok(self.entries.len().wrapping_sub(1)),
            Some(&(last, _)) if key < last => self.search(key, last),
            _ => Err(self.entries.len()),
        }
    }

    fn search(&self, key: u64, last: u64) -> Result<usize, usize> {
        // This is the position if no later key is missing.
        let at: usize = (self.entries.len() as u64 - 1).saturating_sub(last - key) as usize;
        if self.entries[at].0 == key {
            return Ok(at);
        }
        self.entries.binary_search_by_key(&key, |(key, _)| *key)
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn contains_key(&self, key: &u64) -> bool {
        self.position(*key).is_ok()
    }

    #[inline]
    pub fn get(&self, key: &u64) -> Option<&V> {
        Some(&self.entries.get(self.position(*key).ok()?)?.1)
    }

    #[inline]
    pub fn get_mut(&mut self, key: &u64) -> Option<&mut V> {
        let at: usize = self.position(*key).ok()?;
        Some(&mut self.entries.get_mut(at)?.1)
    }

    /// Sets the value of a key, and returns the stored value.
    #[inline]
    pub fn insert(&mut self, key: u64, value: V) -> &mut V {
        let found: Result<usize, usize> = self.position(key);
        match found {
            Ok(at) => self.entries[at].1 = value,
            Err(at) if at == self.entries.len() => self.entries.push_back((key, value)),
            Err(at) => self.entries.insert(at, (key, value)),
        }
        &mut self.entries[found.unwrap_or_else(|at| at)].1
    }

    #[inline]
    pub fn remove(&mut self, key: &u64) -> Option<V> {
        let entry: Option<(u64, V)> = match self.position(*key).ok()? {
            0 => self.entries.pop_front(),
            at => self.entries.remove(at),
        };
        entry.map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&u64, &V)> {
        self.entries.front().map(|(key, value)| (key, value))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&u64, &V)> {
        self.entries.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&u64, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &u64> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }
}

impl<V> std::ops::Index<&u64> for SequenceMap<V> {
    type Output = V;

    fn index(&self, key: &u64) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn it_agrees_with_a_btree_map() {
        let mut rng = crate::Rng::new(1);
        let (mut map, mut oracle) = (SequenceMap::default(), BTreeMap::new());
        for step in 0..50_000_u64 {
            let key = match rng.below(50) {
                0 => u64::MAX - rng.below(2),
                1 => rng.below(step + 1),
                _ => step / 4 + rng.below(24),
            };
            if rng.below(5) < 2 {
                assert_eq!(*map.insert(key, step), step);
                oracle.insert(key, step);
            } else {
                assert_eq!(map.remove(&key), oracle.remove(&key));
            }
            let near = key.wrapping_add(rng.below(3));
            assert_eq!(map.get(&near), oracle.get(&near));
            assert_eq!(map.first_key_value(), oracle.first_key_value());
            if step % 500 == 0 {
                assert!(map.iter().eq(&oracle));
                (map, oracle) = Default::default();
            }
        }
    }
}
