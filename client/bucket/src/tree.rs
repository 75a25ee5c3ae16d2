//! A tree: an ordered map over range objects, `NAME.0` and others. Each call names its key, and a
//! range that does not answer for it says which one is nearer. So what is known here of where
//! ranges begin is a hint, and never wrong for long.

mod count;
mod handover;
mod list;
mod split;

pub use list::Page;

use crate::chores::{Chore, Chores};
use crate::error::found;
use crate::{Error, Result};
use bytes::Bytes;
use nacre_client::{ErrorCode, Object, Pool};
use nacre_index::{ChargedPut, CreateRange, Header, Put, Reason, Request, StatRange, Stored};
use nacre_types::Instant;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

/// So often one call may be sent to another range. Each hop leads nearer, unless ranges move.
const HOPS_MAX: usize = 64;
/// After so many hops it is faster to read where the ranges begin.
const HOPS_TO_MAP: usize = 8;
/// Who waits for a move asks again after so long, then after twice as long, and so on.
const MOVE_PAUSE: Duration = Duration::from_millis(20);
/// Most moves end sooner, so a call first retries this often, after a shorter pause.
const QUICK_RETRIES: usize = 8;
const QUICK_PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub(crate) struct Tree {
    inner: Rc<Inner>,
}

struct Inner {
    pool: Pool,
    name: String,
    /// Ranges by their first keys, but for the first range.
    known: RefCell<BTreeMap<Bytes, u64>>,
    /// Those that stand in the tree's map.
    mapped: RefCell<BTreeSet<u64>>,
    has_map: Cell<bool>,
    openings: handover::Openings,
    /// Ranges that were found to hold a single key, and when.
    single_key: RefCell<BTreeMap<u64, Instant>>,
    chores: Chores,
}

impl Tree {
    /// A handle of the tree of that name, which knows no range yet but the first. Nothing is read
    /// or made; splits that fall due go to `chores`.
    pub fn new(pool: &Pool, name: String, chores: &Chores) -> Tree {
        let (pool, chores) = (pool.clone(), chores.clone());
        let (known, mapped, has_map, openings, single_key) = Default::default();
        Tree {
            inner: Rc::new(Inner {
                pool,
                name,
                known,
                mapped,
                has_map,
                openings,
                single_key,
                chores,
            }),
        }
    }

    /// What the names of the tree's objects begin with, such as `users` or `b-ID`.
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    pub fn pool(&self) -> &Pool {
        &self.inner.pool
    }

    /// The object of a range, `NAME.NUMBER` with the number in hex, whether it exists or not.
    pub fn range(&self, range: u64) -> Object {
        self.inner.pool.object(format!("{}.{range:x}", self.inner.name))
    }

    fn map(&self) -> Object {
        self.inner.pool.object(format!("{}.map", self.inner.name))
    }

    /// Makes the first range, if it is not there.
    pub async fn create(&self, of_upload: bool) -> Result<()> {
        self.call(0, CreateRange { of_upload }).await.map(drop)
    }

    /// The same, also on a full cluster if there is nothing to make.
    pub async fn ensure(&self) -> Result<()> {
        match self.header(0).await {
            Err(error) if error.is(Reason::NoRange) => self.create(false).await,
            result => result.map(drop),
        }
    }

    /// Asks one range, whatever it answers for.
    pub async fn call<R: Request>(&self, range: u64, request: R) -> Result<R::Answer> {
        Ok(self.range(range).index(request).await??)
    }

    /// Reads what a range says of itself, such as its bounds. Refused with `NoRange` if it is not
    /// there.
    pub async fn header(&self, range: u64) -> Result<Header> {
        self.call(range, StatRange {}).await
    }

    /// Asks the range that answers for a key.
    pub async fn ask<R: Request + Clone>(&self, key: &[u8], request: R) -> Result<R::Answer> {
        self.ask_range(key, request).await.map(|(_, answer)| answer)
    }

    /// The same, and tells which range it is.
    pub async fn ask_range<R: Request + Clone>(
        &self,
        key: &[u8],
        request: R,
    ) -> Result<(u64, R::Answer)> {
        let (mut range, mut waits) = (self.nearest(key), 0);
        // The map may name a range that was merged long ago. Going back to it would never end.
        let mut redirected = Vec::new();
        let (mut quick_retries, mut has_assisted) = (0, false);
        for hop in 1..=HOPS_MAX + QUICK_RETRIES {
            let refused = match self.range(range).index(request.clone()).await? {
                Ok(answer) => return Ok((range, answer)),
                Err(refused) => refused,
            };
            range = match Reason::try_from(refused.reason) {
                Ok(Reason::Elsewhere) => {
                    redirected.push(range);
                    if !self.inner.has_map.replace(true) || hop % HOPS_TO_MAP == 0 {
                        self.load_map().await?;
                        let nearest = self.nearest(key);
                        if nearest != 0 && !redirected.contains(&nearest) {
                            range = nearest;
                            continue;
                        }
                    }
                    self.follow(range, refused.range).await?
                }
                Ok(Reason::NoRange) if range != 0 => {
                    self.inner.known.borrow_mut().retain(|_, known| *known != range);
                    self.nearest(key)
                }
                Ok(Reason::Filling) if !has_assisted => {
                    has_assisted = true;
                    // A client that may only read fails here, and waits for the mover.
                    match self.open(range, refused.range).await {
                        Err(Error::Cluster(error)) if error.code == ErrorCode::NotPermitted => {
                            range
                        }
                        next => next?,
                    }
                }
                Ok(Reason::Filling | Reason::Moving) if quick_retries < QUICK_RETRIES => {
                    quick_retries += 1;
                    self.pool().cluster().sleep(QUICK_PAUSE).await;
                    range
                }
                Ok(reason @ (Reason::Filling | Reason::Moving)) => {
                    waits += 1;
                    self.pool().cluster().sleep(MOVE_PAUSE * waits).await;
                    let is_late = reason == Reason::Filling && waits > 1;
                    if is_late { self.open(range, refused.range).await? } else { range }
                }
                _ => return Err(refused.into()),
            };
        }
        Err(Error::busy(&format!("tree {}", self.name())))
    }

    /// Puts an object, and has its range split if that is due.
    pub async fn put(&self, put: Put) -> Result<Stored> {
        self.store(&put.key.clone(), put).await
    }

    /// The same for a put that was charged to quotas.
    pub async fn put_charged(&self, put: ChargedPut) -> Result<Stored> {
        self.store(&put.put.key.clone(), put).await
    }

    async fn store(
        &self,
        key: &[u8],
        put: impl Request<Answer = Stored> + Clone,
    ) -> Result<Stored> {
        let (range, stored) = self.ask_range(key, put).await?;
        if stored.crowded && !self.had_single_key(range) {
            self.inner.chores.add(Chore::Split(self.clone(), range));
        }
        Ok(stored)
    }

    /// The last range known to begin before a key.
    fn nearest(&self, key: &[u8]) -> u64 {
        let known = self.inner.known.borrow();
        known
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(key)))
            .next_back()
            .map_or(0, |(_, range)| *range)
    }

    /// Goes where a range points that does not have the key.
    async fn follow(&self, from: u64, hint: u64) -> Result<u64> {
        if hint == 0 {
            return Ok(0);
        }
        if let Some(header) = self.learn(hint).await? {
            // A range that was merged into one before it has no keys any more.
            let is_merged = |low: &Bytes, known: u64| known == from && *low > header.low;
            self.inner.known.borrow_mut().retain(|low, known| !is_merged(low, *known));
        }
        Ok(hint)
    }

    /// Remembers where a range begins.
    async fn learn(&self, range: u64) -> Result<Option<Header>> {
        let header = match self.header(range).await {
            Err(error) if error.is(Reason::NoRange) => return Ok(None),
            result => result?,
        };
        if !header.low.is_empty() && header.low != header.high {
            self.inner.known.borrow_mut().insert(header.low.clone(), range);
        }
        Ok(Some(header))
    }

    async fn load_map(&self) -> Result<()> {
        let rows = found(self.map().omap("r").await)?.unwrap_or_default();
        let mut known = self.inner.known.borrow_mut();
        for (low, range) in rows {
            if let Ok(range) = range[..].try_into().map(u64::from_be_bytes) {
                known.insert(low.slice(1..), range);
                self.inner.mapped.borrow_mut().insert(range);
            }
        }
        Ok(())
    }

    /// Writes down where a range begins, unless that is known to be there.
    pub async fn note_in_map(&self, range: u64, header: &Header) -> Result<()> {
        let is_there = self.inner.mapped.borrow().contains(&range);
        if header.low.is_empty() || header.low == header.high || is_there {
            return Ok(());
        }
        let row = [b"r", &header.low[..]].concat();
        let number = Bytes::copy_from_slice(&range.to_be_bytes());
        self.map().omap_set([(row, number)]).await?;
        self.inner.known.borrow_mut().insert(header.low.clone(), range);
        self.inner.mapped.borrow_mut().insert(range);
        Ok(())
    }

    /// Forgets where a range began that has no keys any more.
    async fn forget(&self, range: u64, low: &Bytes) -> Result<()> {
        self.inner.known.borrow_mut().retain(|_, known| *known != range);
        self.inner.mapped.borrow_mut().remove(&range);
        Ok(found(self.map().omap_remove([[b"r", &low[..]].concat()]).await).map(drop)?)
    }

    /// Removes `NAME.map`, the hints of where ranges begin. It is no error if there is none.
    pub async fn remove_map(&self) -> Result<()> {
        Ok(found(self.map().remove().await).map(drop)?)
    }
}
