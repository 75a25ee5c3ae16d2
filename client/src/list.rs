//! Listing a pool's objects, PG by PG in hash order, across map changes.

use crate::objecter::Ask;
use crate::slot::Reply;
use crate::{ErrorCode, OpError, Pool, Result, concurrent};
use bytes::Bytes;
use nacre_types::{Epoch, ObjectId, PgId, stable_mod};
use nacre_wire::op::{LIST_ENTRIES_MAX, ListObjects, OsdOp};
use std::cell::Cell;

/// PGs that are listed at once where all are.
pub(crate) const PGS_AT_ONCE: usize = 32;

/// Where a listing goes on. The beginning by default.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListCursor {
    /// Everything up to this key has been listed.
    after: Vec<u8>,
}

impl ListCursor {
    /// Continues with the objects whose [`ObjectId::key`] is greater than `key`.
    pub fn after(key: Vec<u8>) -> ListCursor {
        ListCursor { after: key }
    }

    /// Everything up to this key has been listed.
    pub fn key(&self) -> &[u8] {
        &self.after
    }

    /// Which part of the pool has been listed, from 0 to 1.
    pub fn share(&self) -> f64 {
        match self.after.get(4..8) {
            Some(hash) => {
                f64::from(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
                    / 4_294_967_296.0
            }
            None => 0.0,
        }
    }
}

/// An object as a listing of its pool names it. The default namespace is the empty one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedObject {
    pub namespace: String,
    pub name: String,
}

/// What to list, and what to tell of it. All objects that exist, by name, if nothing is said.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Listing {
    pub(crate) all_namespaces: bool,
    /// Only this series.
    pub(crate) series: Option<String>,
    /// Only what was written or removed by somebody who knew of this snapshot, or of a newer one;
    /// also what is removed, as long as a snapshot needs it.
    pub(crate) changed_since: Option<u64>,
    /// Clones, too, and what each object occupies.
    pub(crate) usage: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ListPage {
    /// With the bytes of each, where asked for.
    pub(crate) objects: Vec<(ObjectId, u64)>,
    /// So many have bytes that nobody knows now.
    pub(crate) unknown: u32,
    next: Option<ListCursor>,
}

/// A PG's seed, and the pool's number of PGs. It stands for the same objects after a split.
pub(crate) type PoolPart = (u32, u32);

impl Pool {
    /// The next objects of the pool (those of this handle's namespace, or of all with
    /// `all_namespaces`) and where to go on; `None` at the end. A page may be empty before that.
    pub async fn list_page(
        &self,
        cursor: ListCursor,
        entries_max: u32,
        all_namespaces: bool,
    ) -> Result<(Vec<ListedObject>, Option<ListCursor>)> {
        let listing = Listing { all_namespaces, ..Listing::default() };
        let page = self.page(cursor, entries_max, &listing).await?;
        let named = |(object, _): (ObjectId, u64)| ListedObject {
            namespace: object.namespace,
            name: object.name,
        };
        Ok((page.objects.into_iter().map(named).collect(), page.next))
    }

    /// Like [`Pool::list_page`] in this namespace, for one object group if `series` names one.
    /// `with_removed` adds the objects that only snapshots still have.
    pub async fn list_series_page(
        &self,
        cursor: ListCursor,
        entries_max: u32,
        series: Option<&str>,
        with_removed: bool,
    ) -> Result<(Vec<String>, Option<ListCursor>)> {
        let (series, changed_since) = (series.map(String::from), with_removed.then_some(0));
        let listing = Listing { series, changed_since, ..Listing::default() };
        let page = self.page(cursor, entries_max, &listing).await?;
        Ok((page.objects.into_iter().map(|(object, _)| object.name).collect(), page.next))
    }

    async fn page(
        &self,
        cursor: ListCursor,
        entries_max: u32,
        listing: &Listing,
    ) -> Result<ListPage> {
        let map = self.cluster().osdmap().await?;
        let gone = || {
            OpError::new(
                ErrorCode::NotFound,
                format!("pool '{}' does not exist any more", self.name()),
            )
        };
        let pool = map.pool(self.id()).ok_or_else(gone)?;
        let Some(pg) = pg_of(&cursor.after, self.id().0, pool.pg_num) else {
            return Ok(ListPage::default());
        };
        let list = ListObjects {
            after: Bytes::from(cursor.after.clone()),
            entries_max,
            namespace: (!listing.all_namespaces).then(|| self.namespace().to_string()),
            series: listing.series.clone(),
            changed_since: listing.changed_since,
            usage: listing.usage,
        };
        let op = Box::new(OsdOp { list: Some(list), ..OsdOp::default() });
        let reply = self.cluster().call(Ask::Pg { pg, op }, self.timeout()).await?;
        let Reply::Operation { reply, epoch, .. } = reply else {
            return Err(OpError::new(ErrorCode::Internal, "the reply does not match the request"));
        };
        let code = ErrorCode::from_raw(reply.code);
        if code != ErrorCode::Ok {
            return Err(OpError::new(code, reply.message));
        }
        let list = reply.list.unwrap_or_default();
        let mut objects = Vec::with_capacity(list.objects.len());
        for (at, name) in list.objects.iter().enumerate() {
            let object =
                name.decode().map_err(|e| OpError::new(ErrorCode::Internal, e.to_string()))?;
            // What a PG that had not split yet has listed already may come again from its sibling.
            if object.key() > cursor.after && (listing.usage || object.snap.is_head()) {
                objects.push((object, list.bytes.get(at).copied().unwrap_or(0)));
            }
        }
        let after = if list.next.is_empty() {
            // The end of the PG as the OSD that answered knew it.
            let map = self.cluster().wait_for_map(Epoch(epoch)).await?;
            let pool = map.pool(self.id()).ok_or_else(gone)?;
            ObjectId::pg_key_range(pg, pool.pg_num).1
        } else {
            list.next.to_vec()
        };
        let more = pg_of(&after, self.id().0, 1).is_some();
        let next = more.then_some(ListCursor { after });
        Ok(ListPage { objects, unknown: list.unknown, next })
    }

    /// Hands all pages of a listing to `take`, of many PGs at once. `progress` is told the share of
    /// the pool that has been listed.
    pub(crate) async fn list_all<F: Future<Output = Result<()>>>(
        &self,
        listing: &Listing,
        progress: &dyn Fn(f64),
        take: impl Fn(ListPage) -> F,
    ) -> Result<()> {
        let map = self.cluster().osdmap().await?;
        let pg_num = map.pool(self.id()).map_or(1, |pool| pool.pg_num);
        let parts = Vec::from_iter((0..pg_num).map(|seed| (seed, pg_num)));
        self.list_parts(&parts, listing, progress, take).await
    }

    /// Like [`Pool::list_all`], for some parts of the pool. The PGs of the others may be down.
    pub(crate) async fn list_parts<F: Future<Output = Result<()>>>(
        &self,
        parts: &[PoolPart],
        listing: &Listing,
        progress: &dyn Fn(f64),
        take: impl Fn(ListPage) -> F,
    ) -> Result<()> {
        let (done, take) = (&Cell::new(0), &take);
        let list = |(seed, pg_num): PoolPart| async move {
            // A part of the pool, whichever PGs hold it by the time it is listed.
            let (first, end) = ObjectId::pg_key_range(PgId::new(self.id(), seed), pg_num);
            let mut cursor = Some(ListCursor { after: first });
            while let Some(at) = cursor.filter(|at| at.after < end) {
                let mut page = self.page(at, LIST_ENTRIES_MAX, listing).await?;
                page.objects.retain(|(object, _)| object.key() < end);
                cursor = page.next.take();
                take(page).await?;
            }
            done.set(done.get() + 1);
            progress(f64::from(done.get()) / parts.len() as f64);
            Ok(())
        };
        concurrent::all(parts.iter().copied(), PGS_AT_ONCE, list).await.map(drop)
    }

    /// Returns when the PG's primary knows the osdmap that is here: an OSD keeps every request
    /// until it has the map that the request was sent under.
    pub(crate) async fn reach(&self, pg: PgId) -> Result<()> {
        let map = self.cluster().osdmap().await?;
        let Some(pool) = map.pool(self.id()) else { return Ok(()) };
        let after = Bytes::from(ObjectId::pg_key_range(pg, pool.pg_num).0);
        let namespace = Some(self.namespace().to_string());
        let list = ListObjects { after, entries_max: 1, namespace, ..ListObjects::default() };
        let op = Box::new(OsdOp { list: Some(list), ..OsdOp::default() });
        let reply = self.cluster().call(Ask::Pg { pg, op }, self.timeout()).await?;
        match reply {
            Reply::Operation { reply, .. } if reply.code != ErrorCode::Ok as i32 => {
                Err(OpError::new(ErrorCode::from_raw(reply.code), reply.message))
            }
            _ => Ok(()),
        }
    }

    /// All objects of the pool, in this handle's namespace, whose name starts with `prefix`.
    pub async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>> {
        self.list_with_progress(prefix, &|_| ()).await
    }

    /// Like [`Pool::list`]. `progress` receives the fraction of the pool that has been listed.
    pub async fn list_with_progress(
        &self,
        prefix: &str,
        progress: &dyn Fn(f64),
    ) -> Result<Vec<ListedObject>> {
        let mut all = Vec::new();
        let mut cursor = Some(ListCursor::default());
        while let Some(at) = cursor {
            let (page, next) = self.list_page(at, 1000, false).await?;
            all.extend(page.into_iter().filter(|object| object.name.starts_with(prefix)));
            progress(next.as_ref().map_or(1.0, ListCursor::share));
            cursor = next;
        }
        Ok(all)
    }
}

/// The PG that holds the keys right after `after`; `None` beyond the pool's end.
fn pg_of(after: &[u8], pool: u32, pg_num: u32) -> Option<PgId> {
    let mut place = [0; 8];
    let known = after.len().min(8);
    place[..known].copy_from_slice(&after[..known]);
    let place = u64::from_be_bytes(place);
    let first = u64::from(pool) << 32;
    let reversed = match after.is_empty() {
        true => 0,
        false => u32::try_from(place.checked_sub(first)?).ok()?,
    };
    let mask = pg_num.next_power_of_two() - 1;
    let seed = stable_mod(reversed.reverse_bits(), pg_num, mask);
    Some(PgId::new(nacre_types::PoolId(pool), seed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::PoolId;

    #[test]
    fn ranges_follow_each_other_through_the_whole_pool() {
        for pg_num in [1, 2, 3, 5, 8, 12, 16, 31] {
            let (mut after, mut seen) = (Vec::new(), Vec::new());
            while let Some(pg) = pg_of(&after, 7, pg_num) {
                seen.push(pg.seed);
                let (first, end) = ObjectId::pg_key_range(pg, pg_num);
                assert!(after.is_empty() || after == first, "{pg_num}: no gap");
                after = end;
            }
            seen.sort();
            assert_eq!(seen, (0..pg_num).collect::<Vec<_>>());
            assert_eq!(after, ObjectId::pg_key_range(PgId::new(PoolId(8), 0), 1).0);
        }
    }
}
