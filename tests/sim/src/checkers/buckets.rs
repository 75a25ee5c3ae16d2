//! What must be true of a bucket once all is healed: everything can be read, the rows of all ranges
//! are in order, and when everything was deleted nothing is left (s3 B4).

use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::run::{POOL, admin};
use crate::workload::buckets::{self, BUCKET, NAMESPACE, PREFIX};
use crate::workload::index::KEYS;
use crate::workload::{Shared, gateways};
use nacre_bucket::{Bucket, Error, Store};
use nacre_client::Cluster;
use nacre_index::{List, Listing};
use std::time::Duration;

/// Whoever began to write and died is given up by then.
const GIVEN_UP: Duration = Duration::from_secs(2 * 3600);
/// A change of clocks or of used space is known everywhere by then.
const NOTICED: Duration = Duration::from_secs(5);
pub(super) const LIMIT: Duration = Duration::from_secs(300);

/// Reads and audits the bucket at the end of a run, removes it, and fails if anything is left.
/// Passes at once where the run had no bucket.
pub fn check(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    if !cluster.world.options.work.buckets {
        return Ok(());
    }
    let history = history.clone();
    pass(cluster, 1);
    cluster.run_for(NOTICED);
    admin(cluster, LIMIT, "bucket: once more", |handle| async move {
        let store = open(&handle).await?;
        let Some(bucket) = find(&store).await? else { return Ok(()) };
        store.walk(Duration::ZERO).await.map_err(|error| format!("the walk: {error}"))?;
        read(&handle, &bucket, &history).await?;
        audit(&handle).await?;
        buckets::remove(&bucket).await.map_err(|error| format!("removing it: {error}"))
    })?;
    pass(cluster, 2);
    cluster.run_for(NOTICED);
    admin(cluster, LIMIT, "bucket: clearing away", |handle| async move {
        let store = open(&handle).await?;
        let left = buckets::left(&store).await.map_err(|error| error.to_string())?;
        if left.is_empty() { Ok(()) } else { Err(format!("these are left: {left:?}")) }
    })?;
    cluster.world.unskew();
    Ok(())
}

/// Waits until OSDs have noticed the clocks that an earlier check set back, and monitors the
/// space that was freed. `false` if the cluster stays full, so that a check cannot write.
pub(super) fn await_room(cluster: &mut SimCluster) -> bool {
    let is_full = |cluster: &mut SimCluster| {
        cluster.newest_map().is_some_and(|map| map.flags().contains(nacre_maps::Flag::Full))
    };
    for _ in 0..3 {
        cluster.run_for(NOTICED);
        if !is_full(cluster) {
            // The map that says so reaches the clients.
            cluster.run_for(NOTICED);
            return true;
        }
    }
    cluster.world.mark("not judged: the end of a run on a full cluster");
    false
}

/// Removes all buckets in a namespace, and fails if garbage collection leaves anything of them.
pub(super) fn clear_away(cluster: &mut SimCluster, namespace: &'static str) -> Result<(), String> {
    let what = format!("{namespace}: clearing away");
    pass(cluster, 1);
    cluster.run_for(NOTICED);
    admin(cluster, LIMIT, &what, async move |handle| {
        let removed = async {
            let store = gateways::open(&handle, namespace, None).await?;
            store.walk(Duration::ZERO).await?;
            for info in store.buckets(None, "", "", usize::MAX).await?.0 {
                let bucket = store.bucket(&info.name).await?;
                gateways::release_holds(&bucket).await?;
                buckets::remove(&bucket).await?;
            }
            Ok(())
        };
        removed.await.map_err(|error: Error| error.to_string())
    })?;
    pass(cluster, 2);
    cluster.run_for(NOTICED);
    admin(cluster, LIMIT, &what, async move |handle| {
        let left = async {
            let store = gateways::open(&handle, namespace, None).await?;
            let mut left = buckets::left(&store).await?;
            store.collect(gateways::GC).await?;
            let meta = store.pool().with_namespace(&format!("{namespace}.meta"));
            left.extend(meta.list("document.").await?.into_iter().map(|object| object.name));
            Ok(left)
        };
        let left = left.await.map_err(|error: Error| error.to_string())?;
        if left.is_empty() { Ok(()) } else { Err(format!("these are left: {left:?}")) }
    })?;
    cluster.world.unskew();
    Ok(())
}

/// What gateways and their users do on a full cluster: uploads, old versions and garbage go.
pub fn make_room(cluster: &mut SimCluster) -> Result<(), String> {
    cluster.world.mark("operator: made room in a bucket");
    admin(cluster, LIMIT, "bucket: making room", |handle| async move {
        let store = open(&handle).await?;
        let Some(bucket) = find(&store).await? else { return Ok(()) };
        buckets::thin_out(&bucket).await.map_err(|error| error.to_string())?;
        buckets::left(&store).await.map(drop).map_err(|error| error.to_string())
    })
}

/// Clocks say that so many times the patience with writers has passed.
fn pass(cluster: &mut SimCluster, times: i64) {
    let osds = cluster.osds.clone().into_iter().map(NodeId::Osd);
    for node in osds.chain([cluster.admin()]) {
        cluster.world.skew(node, GIVEN_UP.as_millis() as i64 * times);
    }
}

/// The store as somebody sees it who knows nothing yet.
async fn open(handle: &Cluster) -> Result<Store, String> {
    let pool = handle.pool(POOL).await.map_err(|error| error.to_string())?;
    Store::open(pool.with_namespace(NAMESPACE)).await.map_err(|error| error.to_string())
}

async fn find(store: &Store) -> Result<Option<Bucket>, String> {
    match store.bucket(BUCKET).await {
        Err(Error::NoBucket(_)) => Ok(None),
        result => result.map(Some).map_err(|error| error.to_string()),
    }
}

/// The newest version of each key goes into its history; of all others the content is there.
async fn read(handle: &Cluster, bucket: &Bucket, history: &Shared) -> Result<(), String> {
    use crate::checkers::index::{Action, Answer};
    for key in KEYS {
        let name = format!("{PREFIX}{}", key.escape_debug());
        let (action, now) = (Action::Get { key }, handle.now());
        let look = history.borrow_mut().invoke_index(usize::MAX, &name, now, action);
        let found = match buckets::read(bucket, key, None).await {
            Err(error) if error.reason() == Some(nacre_index::Reason::NotFound) => None,
            result => result.map_err(|error| format!("'{key}': {error}"))?,
        };
        history.borrow_mut().answer_index(&look, handle.now(), Answer::Object(found));
    }
    let listing = Listing::Versions as i32;
    let all = buckets::list(bucket, List { listing, max: 1000, ..List::default() }).await;
    for item in all.map_err(|error| error.to_string())? {
        let key = String::from_utf8_lossy(&item.name).into_owned();
        match buckets::read(bucket, &key, Some(item.order)).await {
            Ok(Some(u64::MAX)) => return Err(format!("'{key}', {}: wrong content", item.order)),
            result => drop(result.map_err(|error| format!("'{key}', {}: {error}", item.order))?),
        }
    }
    Ok(())
}

async fn audit(handle: &Cluster) -> Result<(), String> {
    let pool = handle.pool(POOL).await.map_err(|error| error.to_string())?;
    let pool = pool.with_namespace(NAMESPACE);
    for object in pool.list("").await.map_err(|error| error.to_string())? {
        let rows = pool.object(&object.name).omap("").await.map_err(|error| error.to_string())?;
        if rows.iter().any(|(row, _)| row[..] == b"h"[..]) {
            let audited = nacre_index::audit(&rows.into_iter().collect());
            audited.map_err(|why| format!("rows of {}: {why}", object.name))?;
        }
    }
    Ok(())
}
