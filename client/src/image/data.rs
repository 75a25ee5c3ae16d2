//! The objects that hold an image's data, and what they are as long as nobody has written to them.

use super::header::{Fields, Header};
use super::layout::{Layout, data_name, data_number};
use super::numbers::Numbers;
use super::{Snapshot, blocks};
use crate::list::{ListPage, Listing, PGS_AT_ONCE, PoolPart};
use crate::{ErrorCode, Object, OpError, Pool, Result, concurrent};
use nacre_types::{ObjectId, SnapId, mutant};
use nacre_wire::op::Source;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

/// Of more possible objects than this, removal looks for those that exist instead of trying all.
/// That takes a request for each PG of the pool.
const TRY_OBJECTS_MAX: u64 = 64;
/// Objects under way at once where each costs little.
pub(super) const WORK_WINDOW: usize = 64;
/// The same in each of the PGs that are listed at once.
const PG_WINDOW: usize = WORK_WINDOW / PGS_AT_ONCE;

/// Cheap to clone. Stands for the header as it was when this was made.
#[derive(Clone)]
pub(super) struct Data {
    /// With the snapshot context, or at a snapshot.
    pool: Pool,
    id: Rc<str>,
    fields: Rc<Fields>,
    layout: Layout,
}

impl Data {
    /// Of the image as it is now.
    pub(super) fn of(pool: &Pool, id: &str, header: &Header) -> Result<Data> {
        let pool = pool.with_snap_context(header.snap_context());
        Ok(Data {
            pool,
            id: id.into(),
            fields: Rc::new(header.fields.clone()),
            layout: header.layout()?,
        })
    }

    /// Of the image as it was at a snapshot.
    pub(super) fn at(&self, header: &Header, snapshot: &Snapshot) -> Data {
        let pool = self
            .pool
            .with_snap_context(header.context_at(snapshot.id))
            .at_snap(SnapId(snapshot.id));
        Data { pool, ..self.clone() }
    }

    pub(super) fn object(&self, number: u64) -> Object {
        let object = self.own_object(number);
        if self.fields.sources.is_empty() {
            return object;
        }
        let (start, bytes) = (self.start(number), self.layout.object_bytes());
        let reaching = self.fields.sources.iter().filter(|source| source.end > start);
        let cut =
            |source: &Source| Source { end: (source.end - start).min(bytes), ..source.clone() };
        object.inheriting(reaching.map(cut).collect())
    }

    /// The object as far as the image has it itself.
    pub(super) fn own_object(&self, number: u64) -> Object {
        self.pool.object(data_name(self.fields.family(&self.id), number, &self.id))
    }

    /// Drops all data of an object. Where the image was cloned from another, the object stays,
    /// empty: without it, the other image's data would be seen there again.
    pub(super) async fn clear_object(&self, number: u64) -> Result<()> {
        match self.start(number) < self.fields.cloned_bytes && !mutant!(DiscardedRemoved) {
            true => self.object(number).truncate(0).await,
            false => blocks::remove_if_there(&self.own_object(number)).await,
        }
    }

    /// Makes an object what it counts as, so that it needs no other any more.
    pub(super) async fn settle_object(&self, number: u64) -> Result<()> {
        let missing =
            |error: OpError| if error.code == ErrorCode::NotFound { Ok(()) } else { Err(error) };
        self.object(number).settle().await.or_else(missing)
    }

    /// Removes objects as far as the image has them itself. `progress` is told the share that is
    /// done. Once `is_canceled`, the remaining objects stay.
    pub(super) async fn remove_own(
        &self,
        numbers: Range<u64>,
        progress: &dyn Fn(f64),
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let rolled_back = !self.fields.rollbacks.is_empty();
        let remove = |number: u64| async move {
            if is_canceled() {
                return Ok(());
            }
            if rolled_back {
                // What counts as removed since a rollback may yet be stored.
                self.settle_object(number).await?;
            }
            blocks::remove_if_there(&self.own_object(number)).await
        };
        let count = numbers.end.saturating_sub(numbers.start);
        if count <= TRY_OBJECTS_MAX {
            concurrent::all(numbers, WORK_WINDOW, remove).await?;
            progress(1.0);
            return Ok(());
        }
        // What counts as there since a rollback may be stored as removed.
        let listing = Listing {
            series: Some(self.id.to_string()),
            changed_since: rolled_back.then_some(0),
            ..Listing::default()
        };
        let (numbers, remove) = (&numbers, &remove);
        let remove_all = |page: ListPage| async move {
            let found = page.objects.iter().filter_map(|(object, _)| self.number(object));
            let found = found.filter(|number| numbers.contains(number));
            concurrent::all(found, PG_WINDOW, remove).await.map(drop)
        };
        self.pool.list_all(&listing, progress, remove_all).await
    }

    /// Objects that were written or removed by somebody who knew of a snapshot or of a newer one.
    pub(super) async fn changed_since(&self, snapshot: u64) -> Result<Numbers> {
        let numbers = RefCell::default();
        self.gather(&self.pool, &self.id, snapshot, None, &numbers).await?;
        Ok(numbers.into_inner())
    }

    /// All objects that may hold something, now or at a snapshot: those of the image itself and of
    /// what it was cloned from.
    pub(super) async fn all_stored(&self) -> Result<Numbers> {
        self.stored_in(None).await
    }

    /// The parts of the pool in which these objects would be stored.
    pub(super) async fn parts_of(&self, numbers: Range<u64>) -> Result<Vec<PoolPart>> {
        let map = self.pool.cluster().osdmap().await?;
        let pg_num = map.pool(self.pool.id()).map_or(1, |pool| pool.pg_num);
        let mut parts = BTreeSet::new();
        for number in numbers {
            parts.insert((self.own_object(number).id()?.pg(pg_num).seed, pg_num));
            if parts.len() == pg_num as usize {
                break;
            }
        }
        Ok(parts.into_iter().collect())
    }

    /// Like [`Data::all_stored`]. With `parts`, it lists only those.
    pub(super) async fn stored_in(&self, parts: Option<&[PoolPart]>) -> Result<Numbers> {
        let numbers = RefCell::default();
        // Farthest first: while others settle, objects only ever move towards this image.
        for source in self.fields.sources.iter().rev() {
            let pool = self.pool.with_namespace(&source.namespace);
            self.gather(&pool, &source.series, 0, parts, &numbers).await?;
        }
        self.gather(&self.pool, &self.id, 0, parts, &numbers).await?;
        Ok(numbers.into_inner())
    }

    async fn gather(
        &self,
        pool: &Pool,
        series: &str,
        since: u64,
        parts: Option<&[PoolPart]>,
        numbers: &RefCell<Numbers>,
    ) -> Result<()> {
        let (series, changed_since) = (Some(series.into()), Some(since));
        let listing = Listing { series, changed_since, ..Listing::default() };
        let add = |page: ListPage| {
            let mut numbers = numbers.borrow_mut();
            let found = page.objects.iter().filter_map(|(object, _)| self.number(object));
            found.for_each(|number| numbers.insert(number));
            std::future::ready(pool.check_listed(numbers.memory_bytes()))
        };
        match parts {
            Some(parts) => pool.list_parts(parts, &listing, &|_| (), add).await,
            None => pool.list_all(&listing, &|_| (), add).await,
        }
    }

    /// Which data object of the family it is; `None` for what is none.
    fn number(&self, object: &ObjectId) -> Option<u64> {
        data_number(self.fields.family(&self.id), &object.name)
    }

    fn start(&self, number: u64) -> u64 {
        number.saturating_mul(self.layout.object_bytes())
    }
}
