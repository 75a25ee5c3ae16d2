//! An image and its clones move to other OSDs.

use super::probes;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::options::Options;
use crate::run::{POOL, admin, ask};
use futures_util::future::try_join_all;
use nacre_admin::osd;
use nacre_client::image::CreateOptions;
use nacre_client::{Cluster, OpError, OpenOptions};
use nacre_store::ObjectStore as _;
use nacre_types::OsdId;
use nacre_types::checksum::BLOCK;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const SIZE: usize = 1 << 20;
const CLONES: usize = 8;
const WRITES_IN_FLIGHT: usize = 3;
const LIMIT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Load {
    Idle,
    /// All images are written throughout the move.
    Busy,
    /// The same without the snapshot, so that only heads share blocks.
    BusyFlattened,
}

fn name(clone: Option<usize>) -> String {
    clone.map_or("base".into(), |clone| format!("c{clone}"))
}

/// The range that a clone overwrites. It covers blocks in full and in part.
fn changed(clone: usize) -> std::ops::Range<usize> {
    clone * 50_001..clone * 50_001 + 9000
}

fn content(clone: Option<usize>) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..SIZE).map(|at| (at % 251) as u8).collect();
    bytes[clone.map_or(0..0, changed)].fill(255);
    bytes
}

async fn create(handle: Cluster, load: Load) -> Result<(), OpError> {
    let pool = handle.pool(POOL).await?;
    pool.create_image("base", CreateOptions::new(SIZE as u64)).await?;
    let base = pool.open_image("base", OpenOptions::default()).await?;
    base.write(0, content(None)).await?;
    base.create_snapshot("s").await?;
    for clone in 0..CLONES {
        let (name, range) = (name(Some(clone)), changed(clone));
        pool.clone_image("base", "s", &name).await?;
        let image = pool.open_image(&name, OpenOptions::default()).await?;
        image.write(range.start as u64, vec![255; range.len()]).await?;
        if load == Load::BusyFlattened {
            image.settle(&|_| ()).await?;
        }
    }
    if load == Load::BusyFlattened {
        base.remove_snapshot("s").await?;
    }
    Ok(())
}

/// Rewrites an image's last block with its own content.
async fn rewrite(handle: Cluster, clone: Option<usize>, stop: &Cell<bool>) -> Result<(), OpError> {
    let image = handle.pool(POOL).await?.open_image(&name(clone), OpenOptions::default()).await?;
    let block = content(clone).split_off(SIZE - BLOCK);
    let writer = async || -> Result<(), OpError> {
        while !stop.get() {
            image.write((SIZE - BLOCK) as u64, block.clone()).await?;
        }
        Ok(())
    };
    try_join_all((0..WRITES_IN_FLIGHT).map(|_| writer())).await.map(drop)
}

async fn are_intact(handle: Cluster) -> Result<bool, OpError> {
    let (pool, mut are_intact) = (handle.pool(POOL).await?, true);
    for clone in (0..CLONES).map(Some).chain([None]) {
        let options = OpenOptions { read_only: true, ..OpenOptions::default() };
        let image = pool.open_image(&name(clone), options).await?;
        are_intact &= image.read(0, SIZE as u64).await? == content(clone);
    }
    Ok(are_intact)
}

fn used_bytes(cluster: &mut SimCluster, osd: OsdId) -> u64 {
    let slot = cluster.world.nodes.get_mut(&NodeId::Osd(osd.0 as usize));
    slot.and_then(|slot| slot.node.osd()).map_or(0, |node| node.osd().store().usage().used_bytes)
}

fn two_copies<const LOG_ENTRIES: usize>(options: &mut Options) {
    (options.osds, options.size, options.min_size) = (4, 2, 1);
    options.log_entries = LOG_ENTRIES;
}

fn move_images(cluster: &mut SimCluster, load: Load, delay_ms: u64) -> Result<(), String> {
    admin(cluster, LIMIT, "clones", async move |handle| {
        create(handle, load).await.map_err(|e| e.to_string())
    })?;
    cluster.run_for(Duration::from_secs(30));
    let (stop, writers) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(0_usize)));
    for clone in (0..CLONES).map(Some).chain([None]).filter(|_| load != Load::Idle) {
        let (stop, writers) = (stop.clone(), writers.clone());
        writers.set(writers.get() + 1);
        cluster.as_admin(async move |handle| {
            if rewrite(handle, clone, &stop).await.is_ok() {
                writers.set(writers.get() - 1);
            }
        });
    }
    cluster.run_for(Duration::from_millis(delay_ms));
    let map = cluster.newest_map().ok_or("no osdmap")?;
    let sources = map.pg_members(map.pgs().next().ok_or("no PG")?);
    let target = (0..4).map(OsdId).find(|osd| !sources.contains(osd)).ok_or("no target")?;
    let before = used_bytes(cluster, sources[0]);
    ask(cluster, osd::Out { ids: sources.iter().map(|&osd| osd.into()).collect() })?;
    let has_moved =
        cluster.run_while(Duration::from_secs(60), |cluster| used_bytes(cluster, sources[0]) > 0);
    stop.set(true);
    cluster.run_for(Duration::from_secs(5));
    if !has_moved || writers.get() > 0 {
        return Err(format!("clones, {load:?}: the move or a write has not succeeded"));
    }
    // Without the snapshot, the origin may be a clone. What that has overwritten is not shared.
    let unshared = if load == Load::BusyFlattened { CLONES * 4 * BLOCK } else { 0 };
    let after = used_bytes(cluster, target);
    if before.abs_diff(after) > unshared as u64 {
        return Err(format!("clones, {load:?}: {before} bytes have become {after} in a move"));
    }
    admin(cluster, LIMIT, "reads", async |handle| match are_intact(handle).await {
        Ok(true) => Ok(()),
        other => Err(format!("clones: not intact after a move: {other:?}")),
    })
}

/// They take the same space and read the same afterwards, by backfill and by log recovery.
pub fn stay_shared(print: bool) -> Result<(), String> {
    // Whether a write overtakes a push depends on when the move starts.
    let races = (1..=10).map(|step| (Load::BusyFlattened, step * 101));
    for (load, delay_ms) in [(Load::Idle, 500), (Load::Busy, 500)].into_iter().chain(races) {
        for adjust in [two_copies::<12>, two_copies::<100_000>] {
            move_images(&mut probes::cluster_with(print, adjust)?, load, delay_ms)?;
        }
    }
    Ok(())
}
