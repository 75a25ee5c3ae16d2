//! Work on all objects of a tree in one pool. For a subvolume it reads the OSDs' index of object
//! groups, and for a file system's own tree the names of the whole pool.

use super::{Naming, marker_series, namespace, unless_absent};
use crate::list::{ListPage, Listing};
use crate::{Pool, Result, SnapContext, concurrent};
use futures_util::future::{FutureExt as _, LocalBoxFuture, ready};
use nacre_types::TAG_END;
use nacre_wire::op::Rollback;

/// Requests in flight for each PG that is being listed.
const REQUESTS_PER_PG: usize = 2;

/// Visits the stored names of what was written or removed since a snapshot.
async fn visit<'a>(
    pool: &Pool,
    series: Option<String>,
    since: u64,
    each: &dyn Fn(String) -> LocalBoxFuture<'a, Result<()>>,
) -> Result<()> {
    let listing = Listing { series, changed_since: Some(since), ..Listing::default() };
    let visit_page = |page: ListPage| async move {
        let names = page.objects.into_iter().map(|(object, _)| object.name);
        concurrent::all(names, REQUESTS_PER_PG, each).await.map(drop)
    };
    pool.list_all(&listing, &|_| (), visit_page).await
}

impl Naming {
    /// The object group of a subvolume.
    pub(in crate::fs) fn series(&self) -> Option<String> {
        self.0.as_ref().map(|tagged| namespace(tagged.tree))
    }

    async fn list(
        &self,
        pool: &Pool,
        series: Option<String>,
        since: u64,
        each: &dyn Fn(&str),
    ) -> Result<()> {
        let prefix = self.0.as_ref().map_or("", |tagged| &tagged.prefix);
        let report = |stored: String| {
            let plain = stored.split(TAG_END).next().and_then(|tag| tag.strip_prefix(prefix));
            plain.into_iter().for_each(each);
            ready(Ok(())).boxed_local()
        };
        visit(pool, series, since, &report).await
    }

    /// Reports the plain names of the objects that may have changed since a snapshot of the pool.
    pub async fn list_changed(&self, pool: &Pool, since: u64, each: &dyn Fn(&str)) -> Result<()> {
        self.list(pool, self.series(), since, each).await
    }

    /// Reports the plain names that the tree and its ancestors have, now or at any snapshot.
    pub async fn list_with_ancestors(&self, pool: &Pool, each: &dyn Fn(&str)) -> Result<()> {
        for ancestor in self.ancestors() {
            self.list(&pool.with_namespace(&ancestor), Some(ancestor), 0, each).await?;
        }
        self.list_changed(pool, 0, each).await
    }

    /// Returns all objects to the snapshot `to`, and preserves the snapshots of `pool`'s context.
    /// `marker` is a newer ID than those. No other client may write meanwhile.
    pub async fn roll_back(&self, pool: &Pool, to: u64, marker: u64) -> Result<()> {
        let rollbacks = vec![Rollback { number: marker, to }];
        let snaps = pool.snap_context().snaps.clone();
        let pool = &pool.with_snap_context(SnapContext { seq: marker, snaps, rollbacks });
        let settle = |name: String| {
            async move { unless_absent(pool.object(name).settle().await) }.boxed_local()
        };
        visit(pool, self.series(), to, &settle).await?;
        let Some(clone) = self.of_clone() else { return Ok(()) };
        visit(pool, Some(marker_series(clone.tree)), to, &settle).await
    }

    /// Removes the copy markers of a clone that has stored all that it inherited.
    pub async fn remove_markers(&self, pool: &Pool) -> Result<()> {
        let Some(clone) = self.of_clone() else { return Ok(()) };
        let remove = |name: String| {
            async move { unless_absent(pool.object(name).remove().await) }.boxed_local()
        };
        visit(pool, Some(marker_series(clone.tree)), 0, &remove).await
    }
}
