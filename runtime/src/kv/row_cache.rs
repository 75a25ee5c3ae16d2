//! Values that were recently read from RocksDB. Every S3 request reads the same few rows, and a
//! lookup in RocksDB is expensive even when its blocks are in memory.
//!
//! **Invariant:** the cache is empty while the database changes, so it is never stale.

use bytes::Bytes;
use nacre_store::KvError;
use std::collections::HashMap;

/// The cache is emptied when it would have more.
const BYTES_MAX: usize = 2 << 20;
/// Enough for an S3 object that is stored in the index.
const VALUE_BYTES_MAX: usize = 32 << 10;
/// What a row counts beside its key and value.
const ENTRY_BYTES: usize = 160;

#[derive(Default)]
pub(super) struct RowCache {
    rows: HashMap<Box<[u8]>, Bytes>,
    bytes: usize,
    is_flushing: bool,
}

impl RowCache {
    pub fn get_or_read(
        &mut self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, KvError>,
    ) -> Result<Option<Bytes>, KvError> {
        if let Some(value) = self.rows.get(key) {
            return Ok(Some(value.clone()));
        }
        let Some(value) = read()? else { return Ok(None) };
        if !self.is_flushing && value.len() <= VALUE_BYTES_MAX {
            let bytes = key.len() + value.len() + ENTRY_BYTES;
            if self.bytes + bytes > BYTES_MAX {
                self.clear();
            }
            self.bytes += bytes;
            self.rows.insert(key.into(), value.clone());
        }
        Ok(Some(value))
    }

    pub fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    /// During a flush, another thread changes the database.
    pub fn set_flushing(&mut self, is_flushing: bool) {
        self.clear();
        self.is_flushing = is_flushing;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_hit(cache: &mut RowCache, key: u32, bytes: usize) -> bool {
        let mut is_hit = true;
        let read = || {
            is_hit = false;
            Ok(Some(vec![0; bytes].into()))
        };
        assert_eq!(cache.get_or_read(&key.to_be_bytes(), read).unwrap().unwrap().len(), bytes);
        is_hit
    }

    #[test]
    fn it_stays_within_its_bound_and_keeps_nothing_during_a_flush() {
        let mut cache = RowCache::default();
        for key in 0..300 {
            assert_eq!([(); 2].map(|()| is_hit(&mut cache, key, 16 << 10)), [false, true]);
            assert!(cache.rows.values().map(Bytes::len).sum::<usize>() <= BYTES_MAX);
        }
        assert_eq!([(); 2].map(|()| is_hit(&mut cache, 300, 1 << 20)), [false, false]);
        for is_flushing in [true, false] {
            cache.set_flushing(is_flushing);
            assert_eq!([(); 2].map(|()| is_hit(&mut cache, 299, 1)), [false, !is_flushing]);
        }
    }
}
