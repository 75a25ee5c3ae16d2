//! Counts the reads of this OSD's disk whose checksum failed, across restarts.

use super::Osd;
use crate::token::Purpose;
use nacre_store::{OSD_META, ObjectStore, StoreError};
use nacre_types::Feature;
use nacre_wire::Transaction;

const KEY: &[u8] = b"checksum-errors";

#[derive(Debug)]
pub(crate) struct DiskErrors {
    /// Since an administrator last cleared it.
    count: u64,
    /// How many of the errors that the store has met since it was opened are in `count`.
    counted: u64,
}

impl DiskErrors {
    pub fn load(store: &impl ObjectStore) -> Result<DiskErrors, StoreError> {
        let stored = store.meta_get(OSD_META, KEY)?.and_then(|raw| raw[..].try_into().ok());
        Ok(DiskErrors { count: stored.map_or(0, u64::from_be_bytes), counted: 0 })
    }
}

impl<S: ObjectStore> Osd<S> {
    /// Adds the store's new errors, and returns the count.
    pub(super) fn count_disk_errors(&mut self) -> u64 {
        let (met, errors) = (self.core.store.stats().checksum_errors, &mut self.core.disk_errors);
        let new = met - std::mem::replace(&mut errors.counted, met);
        let count = errors.count + new;
        self.set_disk_errors(count);
        count
    }

    pub(super) fn clear_disk_errors(&mut self) -> u64 {
        let count = self.count_disk_errors();
        self.set_disk_errors(0);
        count
    }

    fn set_disk_errors(&mut self, count: u64) {
        let core = &mut self.core;
        let is_new = std::mem::replace(&mut core.disk_errors.count, count) != count;
        if is_new && core.maps.current().has(Feature::StoredDiskErrors) {
            let mut t = Transaction::new(OSD_META);
            t.meta_set(KEY, count.to_be_bytes().to_vec());
            core.store.submit(core.tokens.issue(Purpose::Nothing), t);
        }
    }
}
