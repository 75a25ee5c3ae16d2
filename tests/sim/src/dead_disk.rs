//! A random cluster is filled to below nearfull, and loses a disk (`--set dead_disk=1`).
//!
//! Every PG must go on taking writes, whether the monitors or an operator decide to rebuild. If the
//! monitors find no room for that, health must say so.

use crate::cluster::SimCluster;
use crate::options::{Faults, Options, Work};
use crate::run::{POOL, admin, ask};
use nacre_admin::status::Health;
use nacre_admin::{config, crush, osd};
use nacre_store::ObjectStore as _;
use nacre_types::{OsdId, Rng};
use std::time::Duration;

const OBJECT_BYTES: usize = 64 << 10;
const LIMIT: Duration = Duration::from_secs(60);

pub fn shape(options: Options) -> Options {
    let mut rng = Rng::new(options.seed ^ 0x6465_6164);
    let size = rng.range(2, 4) as u32;
    Options {
        mons: 1,
        osds: size as usize + rng.range(1, 4) as usize,
        size,
        min_size: size - 1,
        pg_num: 16,
        log_entries: if rng.chance(2, 3) { 1000 } else { 4 },
        lag_max: rng.below(2) * 16,
        shared_disks: 0,
        upgrade: false,
        faults: Faults::default(),
        work: Work::REGISTERS,
        conditions: options.calm(),
        disk_bytes: 20 << 20,
        ..options
    }
}

fn percents(cluster: &mut SimCluster) -> Vec<u64> {
    let osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
    let usages = osds.map(|node| node.osd().store().usage());
    usages.map(|usage| usage.used_bytes * 100 / usage.total_bytes).collect()
}

pub(crate) fn fullest_percent(cluster: &mut SimCluster) -> u64 {
    percents(cluster).into_iter().max().unwrap_or(100)
}

fn write(cluster: &mut SimCluster, name: String, bytes: usize) -> Result<(), String> {
    admin(cluster, LIMIT, "dead disk: a write", async move |handle| {
        let pool = handle.pool(POOL).await.map_err(|error| error.to_string())?;
        pool.object(name)
            .write(0, vec![7; bytes])
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    })
}

pub fn run(cluster: &mut SimCluster) -> Result<(), String> {
    let (Options { osds, size, .. }, mut rng) =
        (cluster.world.options.clone(), cluster.world.rng.fork());
    for at in size as usize..osds {
        let location = [("host".into(), format!("h{}", rng.below(at as u64 + 1)))].into();
        ask(cluster, crush::Move { name: format!("osd.{at}"), location, yes: false })?;
    }
    let (who, name) = ("mon".into(), "mon_osd_down_out_interval".into());
    ask(cluster, config::Set { who, name, value: "10".to_string().into() })?;
    cluster.run_for(LIMIT / 4);
    let (percent, mut count) = (rng.range(10, 85).max(rng.range(10, 85)), 0);
    while fullest_percent(cluster) < percent {
        write(cluster, format!("o{count}"), OBJECT_BYTES)?;
        count += 1;
    }
    let lost = OsdId(rng.below(osds as u64) as u32);
    cluster.run_for(LIMIT / 4);
    cluster.destroy_osd(lost.0 as usize);
    cluster.run_for(LIMIT);
    let is_in = cluster.newest_map().is_some_and(|map| map.is_in(lost));
    let checks = ask(cluster, Health::default())?.checks;
    if is_in && !checks.contains_key("RECOVERY_NO_ROOM") {
        return Err(format!("dead disk: {lost} is not rebuilt, and health does not say why"));
    }
    if fullest_percent(cluster) >= 90
        && !cluster.run_while(5 * LIMIT, |cluster| !cluster.is_clean())
    {
        let percents = percents(cluster);
        return Err(format!("dead disk: the rebuild has stopped with disks at {percents:?} %"));
    }
    if is_in && rng.chance(1, 2) {
        cluster.world.mark("dead disk: marked out by hand");
        ask(cluster, osd::Out { ids: vec![lost.into()] })?;
        cluster.run_for(2 * LIMIT);
    }
    if let percent @ 92.. = fullest_percent(cluster) {
        return Err(format!("dead disk: recovery has filled a disk to {percent} %"));
    }
    (0..count + 16).try_for_each(|at| write(cluster, format!("o{at}"), 100))
}
