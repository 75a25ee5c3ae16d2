//! Which disks count as slow, and when they are isolated and released.

use super::harness::World;
use super::pg_counts::{deliver, reports, send};
use super::risks::{check, world};
use nacre_types::OsdId;
use nacre_wire::messages::{DeviceLatency, OsdBoot};
use serde_json::json;

const HOSTS: [&str; 8] = ["h1", "h1", "h2", "h2", "h3", "h3", "h4", "h4"];

/// For so many seconds, the first OSDs' flushes take `ms`, and the others' 1 ms. OSDs that are down
/// ask to boot. Returns those that are down at the end.
fn run(world: &mut World, seconds: u32, ms: &[u64]) -> Vec<u32> {
    let flush_us = |osd: u32| ms.get(osd as usize).unwrap_or(&1).saturating_mul(1000);
    for _ in 0..seconds {
        for osd in down(world) {
            let metadata =
                OsdBoot::DEVICE_LATENCY.map(|key| (key.into(), flush_us(osd).to_string()));
            let boot = OsdBoot { metadata: metadata.into(), ..boot_of(world, osd) };
            send(world, osd, boot);
        }
        let mut all = reports(world, |_, _, _| {});
        for stats in &mut all {
            stats.device =
                Some(DeviceLatency { flush_us: flush_us(stats.osd), ..Default::default() });
        }
        deliver(world, all);
    }
    down(world)
}

pub(super) fn boot_of(world: &World, osd: u32) -> OsdBoot {
    let info = world.mon(0).osdmap().osd(OsdId(osd)).unwrap().clone();
    OsdBoot {
        osd,
        instance: info.instance,
        uuid: info.uuid,
        address: info.address,
        version: info.version,
        host: info.host,
        device_class: info.device_class,
        capacity_bytes: info.capacity_bytes,
        ..OsdBoot::default()
    }
}

pub(super) fn down(world: &World) -> Vec<u32> {
    world.mon(0).osdmap().osds().filter(|(_, info)| !info.up).map(|(id, _)| id.0).collect()
}

#[track_caller]
fn assert_reported(world: &mut World, words: &str) {
    let details = check(world, "OSD_SLOW");
    assert!(details.contains(words), "{details}");
}

#[test]
fn no_disk_is_blamed_for_what_its_host_or_class_shares() {
    let cases: [&[u64]; 5] =
        [&[300; 8], &[u64::MAX; 8], &[900, 400], &[45], &[300, 1, 0, 0, 0, 0, 0, 0]];
    for ms in cases {
        let mut world = world(&HOSTS);
        assert!(run(&mut world, 20, ms).is_empty(), "{ms:?}");
        assert_eq!(check(&mut world, "OSD_SLOW"), "", "{ms:?}");
    }
}

#[test]
fn a_disk_is_compared_with_its_own_class() {
    let mut world = world(&HOSTS);
    world.ok(json!({"prefix": "osd crush set-device-class", "class": "hdd", "ids": [0, 2, 4]}));
    assert!(run(&mut world, 20, &[150, 1, 60, 1, 120]).is_empty());
    assert_eq!(run(&mut world, 20, &[600, 1, 60, 1, 120]), [0]);
}

#[test]
fn one_disk_is_isolated_at_a_time_and_relapses_double_its_probation_and_then_end_it() {
    let mut world = world(&HOSTS);
    assert!(run(&mut world, 5, &[200, 1, 200]).is_empty());
    assert_eq!(run(&mut world, 90, &[200, 1, 200]), [0]);
    assert_reported(
        &mut world,
        "osd.0 on h1: flushes take 200 ms, and 1.0 ms on its peers. It is isolated",
    );
    assert_reported(&mut world, "stays in service because osd.0 is isolated already");
    assert!(run(&mut world, 65, &[]).is_empty());
    assert_eq!(check(&mut world, "OSD_SLOW"), "");
    assert_eq!(run(&mut world, 15, &[200]), [0]);
    assert_eq!(run(&mut world, 110, &[]), [0]);
    assert!(run(&mut world, 15, &[]).is_empty());
    assert_eq!(run(&mut world, 15, &[200]), [0]);
    assert!(run(&mut world, 245, &[]).is_empty());
    assert_eq!(run(&mut world, 15, &[200]), [0]);
    assert_eq!(run(&mut world, 490, &[]), [0]);
    assert_reported(&mut world, "slow again after each release");
}

#[test]
fn the_switch_the_flag_nodown_and_a_restart_each_release_it() {
    let off = json!({"prefix": "config set", "who": "mon", "name": "mon_osd_slow_isolate", "value": "false"});
    for command in [Some(off), Some(json!({"prefix": "osd set", "key": "nodown"})), None] {
        let mut world = world(&HOSTS);
        assert_eq!(run(&mut world, 15, &[200]), [0]);
        if let Some(command) = command {
            world.ok(command);
            assert!(run(&mut world, 20, &[200]).is_empty());
            assert_reported(&mut world, "stays in service");
        } else {
            world.boot(0, "h1", &boot_of(&world, 0).uuid, 2);
            assert!(run(&mut world, 3, &[]).is_empty());
            assert_eq!(check(&mut world, "OSD_SLOW"), "");
        }
    }
}

#[test]
fn isolation_never_leaves_a_single_replica() {
    let mut world = world(&HOSTS);
    world.ok(
        json!({"prefix": "osd pool create", "pool": "q", "size": 2, "min_size": 1, "pg_num": 32}),
    );
    assert!(run(&mut world, 20, &[200]).is_empty());
    assert_reported(&mut world, "would have fewer than 2 replicas");
}

#[test]
fn it_stays_isolated_only_if_its_replicas_are_rebuilt() {
    let hosts = ["h1", "h2", "h3", "h4"];
    for (count, outcome) in [(3, "were not rebuilt elsewhere"), (4, "isolated and out")] {
        let mut world = world(&hosts[..count]);
        world.ok(json!({"prefix": "config set", "who": "mon", "name": "mon_osd_down_out_interval", "value": 5}));
        assert_eq!(run(&mut world, 25, &[200]), [0]);
        world.wall_ahead_ms = 15 * 60_000;
        assert_eq!(run(&mut world, 25, &[200]).is_empty(), count == 3);
        assert_reported(&mut world, outcome);
    }
}

#[test]
fn it_stays_isolated_while_another_osd_is_briefly_down() {
    let mut world = world(&["h1", "h2", "h3", "h4"]);
    world.ok(json!({"prefix": "config set", "who": "mon", "name": "mon_osd_down_out_interval", "value": 5}));
    assert_eq!(run(&mut world, 25, &[200]), [0]);
    world.wall_ahead_ms = 15 * 60_000;
    world.ok(json!({"prefix": "osd down", "ids": ["osd.1"]}));
    world.run(std::time::Duration::from_secs(2));
    assert_eq!(run(&mut world, 5, &[200]), [0]);
    assert_reported(&mut world, "isolated and out");
}

#[test]
fn a_disk_that_is_being_drained_stays_in_service() {
    let mut world = world(&HOSTS);
    for _ in 0..3 {
        let mut all = reports(&world, |_, _, _| {});
        all.iter_mut().for_each(|stats| stats.total_bytes = 1 << 40);
        deliver(&mut world, all);
    }
    world.ok(json!({"prefix": "osd drain", "ids": ["osd.0"]}));
    assert!(run(&mut world, 20, &[200]).is_empty());
    assert_reported(&mut world, "it is being drained");
}

#[test]
fn an_undersized_pool_on_other_disks_neither_prevents_nor_ends_an_isolation() {
    let mut world = world(&["h1", "h2", "h3", "h4", "h5"]);
    for command in [
        json!({"prefix": "config set", "who": "mon", "name": "mon_osd_down_out_interval", "value": 5}),
        json!({"prefix": "osd crush rule create-replicated", "name": "h5", "root": "h5", "type": "osd"}),
        json!({"prefix": "osd pool create", "pool": "q", "pg_num": 1, "rule": "h5"}),
    ] {
        world.ok(command);
    }
    assert_eq!(run(&mut world, 25, &[200]), [0]);
    world.wall_ahead_ms = 15 * 60_000;
    assert_eq!(run(&mut world, 5, &[200]), [0]);
}
