//! An image stays in use while its reader has not reached the header's new primary.

use super::probes;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::run::{POOL, admin, ask};
use nacre_admin::pool;
use nacre_client::image::CreateOptions;
use nacre_client::{Cluster, ErrorCode, OpError, OpenOptions, Pool};
use std::time::Duration;

const IMAGE: &str = "vm";
const READER: NodeId = NodeId::Client(0);

fn with_pool<T: 'static>(
    cluster: &mut SimCluster,
    work: impl AsyncFnOnce(Pool) -> Result<T, OpError> + 'static,
) -> Result<T, String> {
    admin(cluster, Duration::from_secs(60), "watches", async |handle: Cluster| {
        async { work(handle.pool(POOL).await?).await }.await.map_err(|error| error.to_string())
    })
}

fn split(cluster: &mut SimCluster) -> Result<(), String> {
    let val = "4".to_string().into();
    ask(cluster, pool::Set { pool: POOL.into(), var: "pg_num".into(), val, yes: true }).map(drop)
}

fn cut_power(cluster: &mut SimCluster) -> Result<(), String> {
    cluster.osds.clone().into_iter().for_each(|at| cluster.crash_osd(at, true));
    cluster.start_everything();
    Ok(())
}

fn fail_over(cluster: &mut SimCluster) -> Result<(), String> {
    let map = cluster.newest_map().ok_or("no osdmap")?;
    let primary = map.pgs().find_map(|pg| map.pg(pg)?.primary()).ok_or("no primary")?;
    cluster.crash_osd(primary.0 as usize, true);
    Ok(())
}

/// Rollback and removal are refused after each kind of interval change, until the watch expires.
pub fn stays_in_use(print: bool) -> Result<(), String> {
    for change in [split, cut_power, fail_over] {
        let cluster = &mut probes::cluster(print)?;
        with_pool(cluster, async |pool| pool.create_image(IMAGE, CreateOptions::new(4096)).await)?;
        cluster.as_client(READER, async |handle| {
            let options = OpenOptions { read_only: true, ..OpenOptions::default() };
            let pool = handle.pool(POOL).await.expect("it exists");
            pool.open_image(IMAGE, options).await.expect("it exists").follow().await;
        });
        cluster.run_for(Duration::from_secs(3));
        for at in cluster.osds.clone() {
            cluster.world.network.slow(READER, NodeId::Osd(at), Duration::from_secs(600));
        }
        change(cluster)?;
        cluster.run_for(Duration::from_secs(5));
        let remove = async |pool: Pool| {
            let options = OpenOptions { wait: Duration::ZERO, ..OpenOptions::default() };
            pool.remove_image(IMAGE, &options, &|_| ()).await
        };
        let results = with_pool(cluster, async move |pool| {
            let image = pool.open_image(IMAGE, OpenOptions::default()).await?;
            let readers = image.check_no_readers(Duration::ZERO).await;
            image.close().await?;
            Ok([readers, remove(pool).await].map(|result| result.map_err(|error| error.code)))
        })?;
        if results != [Err(ErrorCode::Busy); 2] {
            return Err(format!("watches: rollback and removal of an open image: {results:?}"));
        }
        // The expiry must be stored too, or the next activation would restore the watcher.
        cluster.run_for(Duration::from_secs(30));
        cut_power(cluster)?;
        with_pool(cluster, remove)?;
    }
    Ok(())
}
