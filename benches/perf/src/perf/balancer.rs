//! The balancer without daemons: its result beside `osdmaptool --upmap`, and its speed on a large map.

use anyhow::{Context as _, ensure};
use nacre_crush::{CrushMap, hash2};
use nacre_maps::{Incremental, OsdInfo, OsdMap, Pool, WEIGHT_IN};
use nacre_mon::OfflineBalancer;
use nacre_types::{Level, OsdId, PgId, PoolId};
use std::process::Command;
use std::time::Instant;

const DISK_TIB: [u64; 4] = [2, 4, 8, 16];
const HOSTS_PER_RACK: u32 = 25;

pub fn run() -> anyhow::Result<()> {
    large_map()?;
    compare()
}

/// A map without upmaps, with disks of mixed sizes and pools of size 3.
fn map(hosts: u32, disks: u32, pools: &[u32]) -> anyhow::Result<OsdMap> {
    let tib = |osd| DISK_TIB[hash2(osd, 1) as usize % DISK_TIB.len()];
    let mut text = "tunable choose_local_tries 0\ntunable choose_local_fallback_tries 0\n\
                    tunable choose_total_tries 50\ntunable chooseleaf_descend_once 1\n\
                    tunable chooseleaf_vary_r 1\ntunable chooseleaf_stable 1\n"
        .to_string();
    text.extend((0..hosts * disks).map(|osd| format!("device {osd} osd.{osd}\n")));
    text += "type 0 osd\ntype 1 host\ntype 2 rack\ntype 3 root\n";
    let mut items: Vec<_> =
        (0..hosts * disks).map(|osd| (format!("osd.{osd}"), tib(osd))).collect();
    let mut id = 0;
    for (kind, width) in [("host", disks), ("rack", HOSTS_PER_RACK), ("root", hosts)] {
        let bucket = |items: &[(String, u64)]| {
            id += 1;
            text += &format!("{kind} b{id} {{\nid -{id}\nalg straw2\nhash 0\n");
            // In units of 8 TiB, so that the root's weight fits.
            text.extend(
                items
                    .iter()
                    .map(|(name, tib)| format!("item {name} weight {:.3}\n", *tib as f64 / 8.0)),
            );
            text += "}\n";
            (format!("b{id}"), items.iter().map(|(_, tib)| tib).sum())
        };
        items = items.chunks(width as usize).map(bucket).collect();
    }
    text += &format!(
        "rule hosts {{\nid 0\ntype replicated\nmin_size 1\nmax_size 10\nstep take b{id}\n\
         step chooseleaf firstn 0 type host\nstep emit\n}}\n"
    );
    let map = OsdMap::initial("perf", CrushMap::parse(&text)?, 0)?;
    let mut step = Incremental::after(&map, 0);
    step.flags = Some(map.flags().with_level(Level::NEWEST));
    for osd in 0..hosts * disks {
        let mut info = OsdInfo::new(&format!("{osd:036}"));
        info.mark_up(step.epoch);
        (info.weight, info.capacity_bytes, info.instance) = (WEIGHT_IN, tib(osd) << 40, 1);
        (info.address, info.host) = ("192.0.2.100:6800".into(), format!("host{}", osd / disks));
        (info.version, info.device_class) = ("0.2.0+level.2".into(), "hdd".into());
        step.osds.insert(OsdId(osd), Some(info));
    }
    for (id, &pg_num) in (1..).zip(pools) {
        let mut pool = Pool::new(&format!("p{id}"), 3, 2, pg_num, 0, step.epoch);
        pool.started = true;
        step.pools.insert(PoolId(id), Some(pool));
    }
    Ok(map.apply(&step)?)
}

/// PGs of 40 GiB, give or take `percent`.
fn sizes(percent: u32) -> impl Fn(PgId) -> u64 + Copy {
    move |pg| {
        (40 << 30) * u64::from(100 - percent + hash2(pg.seed, pg.pool.0) % (2 * percent + 1)) / 100
    }
}

fn converge(mon: &mut OfflineBalancer, bytes: impl Fn(PgId) -> u64 + Copy) {
    loop {
        mon.report(bytes);
        mon.tick();
        if mon.queued() == 0 {
            return;
        }
    }
}

fn print_result(name: &str, before: &OsdMap, after: &OsdMap, bytes: impl Fn(PgId) -> u64) {
    let capacities: Vec<f64> = after.osds().map(|(_, info)| info.capacity_bytes as f64).collect();
    let (mut loads, mut moved) = (vec![0.0; capacities.len()], 0.0);
    for pg in after.pgs() {
        for osd in after.pg_members(pg) {
            loads[osd.0 as usize] += bytes(pg) as f64;
            moved += if before.pg_members(pg).contains(osd) { 0.0 } else { bytes(pg) as f64 };
        }
    }
    let total: f64 = loads.iter().sum();
    let fullest = loads.iter().zip(&capacities).map(|(load, size)| load / size).fold(0.0, f64::max);
    let above = (fullest * capacities.iter().sum::<f64>() / total - 1.0) * 100.0;
    println!(
        "  {name:<32} fullest {above:+6.1} %, moved {:.1} % of the data",
        moved / total * 100.0
    );
}

fn large_map() -> anyhow::Result<()> {
    println!("10,000 OSDs of 2 to 16 TiB, 100,000 PGs whose sizes vary by 30 %");
    let (before, bytes) = (map(1000, 10, &[50_000; 2])?, sizes(30));
    let mut mon = OfflineBalancer::new(before.clone());
    let timed = |name: &str, mon: &mut OfflineBalancer, change: fn(&OsdMap, &mut Incremental)| {
        mon.report(bytes);
        let (queued, start) = (mon.queued(), Instant::now());
        mon.change(change);
        println!("  {name:<32} {:.2?}, queue {queued} -> {}", start.elapsed(), mon.queued());
    };
    timed("plan all moves", &mut mon, |_, _| {});
    timed("start moves", &mut mon, |_, _| {});
    converge(&mut mon, bytes);
    print_result("CRUSH", &before, &before, bytes);
    print_result("Nacre", &before, mon.map(), bytes);
    timed("review when balanced", &mut mon, |_, _| {});
    timed("halve the weight of 10 OSDs", &mut mon, |map, step| {
        for osd in 0..10 {
            step.osd_mut(map, OsdId(osd * 100)).expect("it exists").weight /= 2;
        }
    });
    let map = mon.map();
    let mut step = Incremental::after(map, 0);
    step.pg_upmap = map.pgs().map(|pg| (pg, map.pg_members(pg).to_vec())).collect();
    for map in [map, &map.apply(&step)?] {
        println!(
            "  osdmap with {} upmaps: {:.2} MB",
            map.pg_upmap().len(),
            map.encode().len() as f64 / 1e6
        );
    }
    Ok(())
}

fn compare() -> anyhow::Result<()> {
    let before = map(8, 4, &[1024])?;
    let peers = [(5, osdmaptool(&before, 5)?), (1, osdmaptool(&before, 1)?)];
    for percent in [0, 30] {
        println!("32 OSDs of 2 to 16 TiB, 1,024 PGs whose sizes vary by {percent} %");
        let (bytes, mut mon) = (sizes(percent), OfflineBalancer::new(before.clone()));
        converge(&mut mon, bytes);
        print_result("CRUSH", &before, &before, bytes);
        print_result("Nacre", &before, mon.map(), bytes);
        for (deviation, after) in &peers {
            print_result(
                &format!("osdmaptool --upmap-deviation {deviation}"),
                &before,
                after,
                bytes,
            );
        }
    }
    Ok(())
}

/// The map of 32 OSDs and 1,024 PGs with the upmap items that Ceph computes for it.
fn osdmaptool(map: &OsdMap, deviation: u32) -> anyhow::Result<OsdMap> {
    let dir = tempfile::tempdir()?;
    let run = |program: &str, words: &str| {
        let output = Command::new(program).args(words.split(' ')).current_dir(&dir).output();
        let output = output.with_context(|| format!("cannot run {program}: install ceph-base"))?;
        ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    };
    std::fs::write(dir.path().join("crush.txt"), map.crush().to_text())?;
    run("crushtool", "-c crush.txt -o crush")?;
    run("osdmaptool", "map --createsimple 32 --with-default-pool --pg-bits 5 --pgp-bits 5")?;
    run("osdmaptool", "map --import-crush crush")?;
    let dump = run("osdmaptool", "map --mark-up-in --test-map-pgs-dump")?;
    for pg in map.pgs() {
        let osds: Vec<String> = map.pg_members(pg).iter().map(|osd| osd.0.to_string()).collect();
        ensure!(
            dump.contains(&format!("{pg}\t[{}]", osds.join(","))),
            "Ceph places {pg} elsewhere"
        );
    }
    let options = format!("--upmap-max 10000 --upmap-deviation {deviation}");
    run("osdmaptool", &format!("map --mark-up-in --upmap upmaps {options}"))?;
    let mut step = Incremental::after(map, 0);
    for line in std::fs::read_to_string(dir.path().join("upmaps"))?.lines() {
        let item =
            line.strip_prefix("ceph osd pg-upmap-items 1.").and_then(|rest| rest.split_once(' '));
        let (seed, osds) = item.with_context(|| format!("osdmaptool wrote '{line}'"))?;
        let osds: Vec<u32> = osds.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let pairs = osds.as_chunks().0.iter().map(|&[from, to]| (OsdId(from), OsdId(to)));
        step.pg_upmap_items
            .insert(PgId::new(PoolId(1), u32::from_str_radix(seed, 16)?), pairs.collect());
    }
    Ok(map.apply(&step)?)
}
