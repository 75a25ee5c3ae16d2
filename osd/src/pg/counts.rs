//! How many objects and bytes a copy has, and the recount after a split or a cancelled removal.
//!
//! A recount walks the copy in key order while writes go on. It is kept in memory: the key `e` says
//! that the stored counts are estimates, and a restart begins the recount again.

use super::{Pg, PgContext, State};
use crate::log::persist;
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::ObjectId;
use nacre_wire::Transaction;

pub(super) const ESTIMATED: &[u8] = b"e";

/// The exact counts of the objects up to `last`, or of all once it is done.
#[derive(Debug, Default)]
pub(crate) struct Recount {
    last: Option<ObjectId>,
    is_done: bool,
    objects: u64,
    bytes: u64,
}

impl Pg {
    /// Counts a change of an object's size on this disk; `None` means that it does not exist.
    pub(crate) fn count(&mut self, object: &ObjectId, was: Option<u64>, is: Option<u64>) {
        let adjust = |objects: &mut u64, bytes: &mut u64| {
            *objects = (*objects + u64::from(is.is_some())).saturating_sub(was.is_some().into());
            *bytes = bytes.saturating_add(is.unwrap_or(0)).saturating_sub(was.unwrap_or(0));
        };
        adjust(&mut self.info.objects, &mut self.info.bytes);
        if let Some(recount) = &mut self.recount
            && (recount.is_done || Some(object) <= recount.last.as_ref())
        {
            adjust(&mut recount.objects, &mut recount.bytes);
        }
    }

    /// Whether the counts in `info` are estimates.
    pub fn has_estimated_counts(&self) -> bool {
        self.recount.is_some() && *self.state() != State::Removing
    }

    pub(crate) fn begin_recount(&mut self, t: &mut Transaction) {
        self.recount = Some(Recount::default());
        t.meta_set(ESTIMATED, Bytes::new());
    }

    /// Counts up to `objects_max` more objects, and returns how many. Fewer means that it is done.
    pub(crate) fn continue_recount(
        &mut self,
        store: &dyn ObjectStore,
        objects_max: usize,
    ) -> Result<usize, StoreError> {
        let Some(recount) = self.recount.as_mut().filter(|recount| !recount.is_done) else {
            return Ok(0);
        };
        let (first, end) = ObjectId::pg_key_range(self.id, self.pg_num);
        let after = recount.last.as_ref().map_or(first, ObjectId::key);
        let objects = store.list(&after, recount.last.is_none(), &end, objects_max)?;
        let count = objects.len();
        for object in objects {
            let size = match store.stat(&object) {
                // Scrub reports a damaged onode. It must not stop the OSD at every start.
                Err(StoreError::Corrupt(_)) => 0,
                stat => stat?.map_or(0, |stat| stat.size),
            };
            recount.objects += 1;
            recount.bytes = recount.bytes.saturating_add(size);
            recount.last = Some(object);
        }
        recount.is_done = count < objects_max;
        Ok(count)
    }

    /// Replaces the estimate with the result of a recount that is done.
    pub(crate) fn finish_recount(&mut self, ctx: &mut PgContext<'_>) {
        let Some(recount) = self.recount.take_if(|recount| recount.is_done) else { return };
        (self.info.objects, self.info.bytes) = (recount.objects, recount.bytes);
        let mut t = Transaction::new(self.id);
        persist::counts(&mut t, recount.objects, recount.bytes);
        t.meta_remove(vec![Bytes::from_static(ESTIMATED)]);
        ctx.submit_unwatched(t);
        ctx.requests.report.insert(self.id);
    }
}
