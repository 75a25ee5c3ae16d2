//! Stores how far a deep scrub has come, so that its primary goes on from there after a restart.
//!
//! The cursor is the key `c` of the PG's metadata. It counts only until a scrub ends or the PG splits,
//! so nothing has to remove it.

use crate::pg::state::scrub::Run;
use crate::pg::{Pg, PgContext};
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{Feature, Instant, OsdId, mutant, reached};
use nacre_wire::Transaction;
use prost::Message as _;
use std::time::Duration;

const KEY: &[u8] = b"c";
/// A restart repeats about so much work. Storing the cursor after each chunk would cost a flush.
const PERIOD: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, prost::Message)]
struct Cursor {
    #[prost(bytes = "bytes", tag = "1")]
    mark: Bytes,
    #[prost(uint64, tag = "2")]
    objects: u64,
    #[prost(uint32, repeated, tag = "3")]
    members: Vec<u32>,
    #[prost(uint64, tag = "4")]
    follows_ms: u64,
    #[prost(uint32, tag = "5")]
    pg_num: u32,
    #[prost(bool, tag = "6")]
    is_ordered: bool,
    #[prost(bool, tag = "7")]
    is_recheck: bool,
}

impl Pg {
    /// Called after each chunk but the last.
    pub(super) fn store_scrub_cursor(&mut self, ctx: &mut PgContext<'_>) {
        let is_ordered = self.scrub.is_ordered();
        let Some(run) = self.scrub.run_mut().filter(|run| run.deep && !run.repair) else { return };
        // Errors count only when a scrub ends, so one that resumes must find them again.
        let has_errors = run.errors > 0 && !mutant!(ScrubResumesPastError);
        if has_errors || ctx.now < run.store_at || !ctx.map.has(Feature::ResumableScrub) {
            return;
        }

        // A scrub that ends within one period stores nothing.
        if std::mem::replace(&mut run.store_at, ctx.now + PERIOD) == Instant::ZERO {
            return;
        }
        let cursor = Cursor {
            mark: run.mark.clone(),
            objects: run.objects,
            members: run.members.iter().map(|osd| osd.0).collect(),
            follows_ms: run.follows_ms,
            pg_num: self.pg_num,
            is_ordered,
            is_recheck: run.is_recheck,
        };
        self.write_cursor(ctx, &cursor);
    }

    /// A deep scrub that an administrator has requested can wait for hours, and must outlast a
    /// restart too. Its cursor is at the PG's beginning.
    pub(super) fn store_scrub_order(&self, ctx: &mut PgContext<'_>) {
        let kind = self.scrub.asked().or(self.scrub.run().map(|run| (run.deep, run.repair)));
        let awaits_shards = self.coding.wants_deep_survey && self.coding.is_deep_ordered;
        if (kind == Some((true, false)) || awaits_shards) && ctx.map.has(Feature::ResumableScrub) {
            let (follows_ms, pg_num) = (self.info.history.last_scrub_ms, self.pg_num);
            let cursor = Cursor { follows_ms, pg_num, is_ordered: true, ..Cursor::default() };
            self.write_cursor(ctx, &cursor);
        }
    }

    /// The shards have been read too. That changes nothing which would void the cursor by itself.
    pub(crate) fn end_scrub_order(&self, ctx: &mut PgContext<'_>) {
        if !self.scrub.is_busy() && ctx.map.has(Feature::ResumableScrub) {
            self.write_cursor(ctx, &Cursor::default());
        }
    }

    fn write_cursor(&self, ctx: &mut PgContext<'_>, cursor: &Cursor) {
        let mut t = Transaction::new(self.id);
        t.meta_set(KEY, cursor.encode_to_vec());
        ctx.submit_unwatched(t);
    }

    /// Called when the PG has been loaded. Without a usable cursor, a scrub starts from the beginning.
    pub(crate) fn load_scrub_cursor(&mut self, store: &dyn ObjectStore) -> Result<(), StoreError> {
        let stored = store.meta_get(self.id, KEY)?.and_then(|raw| Cursor::decode(raw).ok());
        let current = (self.info.history.last_scrub_ms, self.pg_num);
        let Some(cursor) = stored.filter(|it| (it.follows_ms, it.pg_num) == current) else {
            return Ok(());
        };

        reached("scrub: a cursor is loaded");
        let run = Run {
            id: 0,
            deep: true,
            repair: false,
            is_recheck: cursor.is_recheck,
            members: cursor.members.into_iter().map(OsdId).collect(),
            mark: cursor.mark,
            chunk: None,
            errors: 0,
            repaired: 0,
            objects: cursor.objects,
            follows_ms: cursor.follows_ms,
            store_at: Instant::ZERO,
        };
        self.scrub.restore(run, cursor.is_ordered);
        Ok(())
    }
}

#[test]
fn the_format_is_fixed() {
    let (mark, members) = (Bytes::from("m"), vec![3, 4]);
    let (is_ordered, is_recheck) = (true, true);
    let cursor =
        Cursor { mark, objects: 2, members, follows_ms: 5, pg_num: 6, is_ordered, is_recheck };
    assert_eq!(
        cursor.encode_to_vec(),
        b"\x0a\x01m\x10\x02\x1a\x02\x03\x04\x20\x05\x28\x06\x30\x01\x38\x01"
    );
}
