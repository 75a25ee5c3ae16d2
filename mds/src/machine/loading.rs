//! Reading objects into the table, for the requests that wait for them.

use super::quotas::COUNT;
use super::requests::{ATTACH, CUT};
use super::size_recovery::RECOVERY;
use super::unknown_sizes::Failure;
use super::{Loading, Mds, Purpose, Wait};
use crate::event::{Effect, Task};
use crate::place::{CHUNK_INODES, Place, key};
use bytes::Bytes;
use nacre_types::Outbox;
use std::collections::BTreeMap;

/// Once listings have wanted so many inodes of a chunk, all of it is read.
const LISTED_INODES_MAX: usize = CHUNK_INODES as usize / 4;

impl Mds {
    /// Reads all rows of an object.
    pub(super) fn load(&mut self, place: Place, out: &mut Outbox<Effect>) {
        self.load_keys(place, None, out);
    }

    /// Reads the inodes of a listing. Those of an old directory lie in many chunks, a few in each.
    pub(super) fn load_inodes(&mut self, inodes: &[u64], out: &mut Outbox<Effect>) {
        let mut chunks: BTreeMap<Place, Vec<Bytes>> = BTreeMap::new();
        for &ino in inodes {
            chunks.entry(Place::of_inode(ino)).or_default().push(key::inode(ino));
        }
        for (place, keys) in chunks {
            let wanted = keys.len() + self.table.cached(place).map_or(0, BTreeMap::len);
            self.load_keys(place, (wanted < LISTED_INODES_MAX).then_some(keys), out);
        }
    }

    fn load_keys(&mut self, place: Place, keys: Option<Vec<Bytes>>, out: &mut Outbox<Effect>) {
        if let Some(loading) = self.loading.get_mut(&place) {
            // Whoever wants all rows counts on them when the wait ends, so the read is repeated.
            if keys.is_none() && loading.keys.take().is_some() {
                loading.changed = true;
            }
            return;
        }
        self.loading.insert(place, Loading { keys, changed: false, since: self.step_began });
        self.start_task(Purpose::Load(place), Task::Load(place), out);
    }

    /// The only rows that a `Task::Load` has to bring. It may bring others too.
    pub(crate) fn wanted_keys(&self, task: u64) -> Option<&[Bytes]> {
        let Some(Purpose::Load(place)) = self.tasks.get(&task) else { return None };
        self.loading.get(place)?.keys.as_deref()
    }

    pub(super) fn loaded(
        &mut self,
        place: Place,
        rows: Vec<(Bytes, Bytes)>,
        out: &mut Outbox<Effect>,
    ) {
        let Some(mut loading) = self.loading.remove(&place) else { return };
        if !loading.changed {
            match loading.keys.take() {
                None => self.table.loaded(place, rows),
                Some(keys) => loading.changed = !self.table.loaded_keys(place, &keys, rows),
            }
        }

        if loading.changed {
            self.loading.insert(place, Loading { changed: false, ..loading });
            return self.start_task(Purpose::Load(place), Task::Load(place), out);
        }
        self.wake(Wait::Load(place));
    }

    /// An object cannot be read: whoever wants it is told so.
    pub(super) fn damaged(&mut self, place: Place, out: &mut Outbox<Effect>) {
        self.loading.remove(&place);
        for request in self.waits.remove(&Wait::Load(place)).into_iter().flatten() {
            match request {
                (CUT, ino) => self.not_cut(ino),
                (RECOVERY, job) => self.end_recovery(job, Err(Failure::Metadata), out),
                (COUNT, _) => self.quotas.counting.skip(place),
                (id, ATTACH) => self.disclaim(id, place, out),
                request => self.refuse_for_damage(request),
            }
        }
    }
}
