//! PG counts: the override, the steps of a split, and the autoscaler.

use super::harness::World;
use super::risks::{check, world};
use crate::pg_count::parent;
use nacre_admin::full_status::FullStatus;
use nacre_admin::{Answer as _, Command as _};
use nacre_types::{Epoch, Level, PgId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{OsdStats, PgStat};
use serde_json::{Value, json};
use std::time::Duration;

const HOSTS: [&str; 4] = ["h1", "h2", "h3", "h4"];
const GIB: u64 = 1 << 30;

/// What the OSDs that are up would report now. `adjust` gets each PG with its pool's PG count.
pub(super) fn reports(world: &World, adjust: impl Fn(PgId, u64, &mut PgStat)) -> Vec<OsdStats> {
    let map = world.mon(0).osdmap();
    let mut all: Vec<OsdStats> = map
        .osds()
        .map(|(id, info)| OsdStats { osd: id.0, instance: info.instance, ..OsdStats::default() })
        .collect();
    for pg in map.pgs() {
        let (place, pool) = (map.pg(pg).unwrap(), map.pool(pg.pool).unwrap());
        let is_whole = place.acting.len() == pool.size as usize;
        let mut stat = PgStat {
            pg: pg.as_u64(),
            state: if is_whole { "active+clean" } else { "active+undersized+degraded" }.into(),
            reported_epoch: map.epoch().0,
            up: place.up.iter().map(|osd| osd.0).collect(),
            acting: place.acting.iter().map(|osd| osd.0).collect(),
            ..PgStat::default()
        };
        adjust(pg, pool.pg_num.into(), &mut stat);
        all[place.acting[0].0 as usize].pgs.push(stat);
    }
    all
}

/// Sends a message on the OSD's one session.
pub(super) fn send(world: &mut World, osd: u32, message: impl Into<nacre_wire::Message>) {
    send_packet(world, osd, Packet::new(Epoch(0), message));
}

pub(super) fn send_packet(world: &mut World, osd: u32, packet: Packet) {
    let name = format!("osd.{osd}");
    let known = world
        .clients
        .iter()
        .rev()
        .find(|(_, client)| client.mon == 0 && client.entity.to_string() == name);
    let session = known.map(|(&id, _)| id).unwrap_or_else(|| world.connect(&name, 0));
    world.tell_unchecked(session, packet);
}

/// Sends the reports, and lets a second pass.
pub(super) fn deliver(world: &mut World, reports: Vec<OsdStats>) {
    reports.into_iter().for_each(|stats| send(world, stats.osd, stats));
    world.run(Duration::from_secs(1));
}

/// For so many seconds, OSDs report that one pool has `bytes`, and the others nothing.
fn run(world: &mut World, seconds: u32, pool: u32, bytes: u64) {
    for _ in 0..seconds {
        let all = reports(world, |pg, count, stat| {
            stat.bytes = if pg.pool.0 == pool { bytes / count } else { 0 };
        });
        deliver(world, all);
    }
}

fn set(var: &str, val: &str) -> Value {
    json!({"prefix": "osd pool set", "pool": "p", "var": var, "val": val})
}

fn counts(world: &World, pool: u32) -> (u32, u32) {
    let pool = world.mon(0).osdmap().pool(PoolId(pool)).unwrap();
    (pool.pg_num, pool.pgp_num)
}

#[test]
fn an_override_is_reached_in_steps_that_move_nothing_and_survive_a_restart() {
    let mut world = world(&HOSTS);
    world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.1", "ids": [3, 2, 1]}));
    world.ok(set("pg_num", "43"));
    world.run(Duration::from_secs(2));
    assert_eq!(counts(&world, 1), (16, 16), "no PG is active yet");
    let mut seen = Vec::new();
    for _ in 0..12 {
        let before = counts(&world, 1).0;
        run(&mut world, 1, 1, 0);
        seen.push(counts(&world, 1));
        let map = world.mon(0).osdmap();
        for child in map.pgs().skip(before as usize) {
            assert_eq!(map.pg(child), map.pg(parent(child)), "{child}");
        }
        if before == 24 {
            world.crash(0);
            world.start(0);
            world.elect();
        }
    }
    seen.dedup();
    assert!(seen.ends_with(&[(24, 16), (32, 16), (40, 16), (43, 16), (43, 43)]), "{seen:?}");
    let map = world.mon(0).osdmap();
    assert_eq!(map.pg(PgId::new(PoolId(1), 33)), map.pg(PgId::new(PoolId(1), 1)));
}

#[test]
fn children_that_have_not_reported_count_once_and_are_not_clean() {
    let mut world = world(&HOSTS);
    world.ok(json!({"prefix": "osd out", "ids": ["osd.3"]}));
    run(&mut world, 3, 1, 1600);
    let destroy = json!({"prefix": "osd safe-to-destroy", "ids": ["osd.3"]});
    world.ok(destroy.clone());
    let late = reports(&world, |_, _, stat| stat.bytes = 100);
    world.ok(set("pg_num", "32"));
    world.run(Duration::from_secs(1));
    deliver(&mut world, late);
    assert_eq!(counts(&world, 1), (24, 16));
    assert_eq!(world.ok(json!({"prefix": "pg stat"}))["num_bytes"], 1600);
    assert_eq!(check(&mut world, "PG_AVAILABILITY"), "");
    assert!(world.command(destroy).message.contains("16 PGs are not clean"));
    let stop = world.command(json!({"prefix": "osd ok-to-stop", "ids": ["osd.0", "osd.1"]}));
    assert!(stop.message.contains("24 PGs would stop"), "{}", stop.message);
    world.run(Duration::from_secs(3));
    let stuck = reports(&world, |pg, _, stat| {
        if pg.seed == 16 {
            stat.state = "peering".into();
        }
    });
    deliver(&mut world, stuck);
    assert!(check(&mut world, "PG_AVAILABILITY").contains("peering"));
    assert_eq!(counts(&world, 1), (24, 16));
}

#[test]
fn bad_counts_are_refused_with_the_reason() {
    let mut world = world(&HOSTS);
    let epoch = world.mon(0).osdmap().epoch();
    for (var, val, reason) in [
        ("pg_num", "8", "cannot be merged"),
        ("pg_num", "-1", "a number, or auto"),
        ("pg_num", "2000", "mon_max_pg_per_osd"),
        ("pg_num", "4294967295", "between 1 and 65536"),
        ("pgp_num", "32", "follows pg_num"),
    ] {
        let reply = world.command(set(var, val));
        assert!(reply.code != 0 && reply.message.contains(reason), "{}", reply.message);
    }
    assert_eq!(world.mon(0).osdmap().epoch(), epoch);
}

#[test]
fn nothing_is_stored_or_split_before_the_upgrade_is_finished() {
    let mut world = World::at_level(1, 1, Level::FIRST);
    world.elect();
    for host in HOSTS {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 4}));
    world.ok(set("pg_num", "4"));
    assert!(world.command(set("pg_num", "8")).message.contains("upgrade finish"));
    run(&mut world, 10, 1, 500 * GIB);
    assert_eq!(counts(&world, 1), (4, 4));
    assert!(world.mon(0).osdmap().pool(PoolId(1)).unwrap().options.is_empty());
}

#[test]
fn the_autoscaler_respects_an_override_and_its_switch() {
    let mut world = world(&HOSTS[..3]);
    let switch = |value| json!({"prefix": "config set", "who": "mon", "name": "mon_pg_autoscale", "value": value});
    run(&mut world, 10, 1, 40 * GIB);
    world.ok(switch("false"));
    world.ok(set("pg_num", "auto"));
    run(&mut world, 10, 1, 40 * GIB);
    assert_eq!(counts(&world, 1), (16, 16));
    world.ok(switch("true"));
    run(&mut world, 15, 1, 40 * GIB);
    assert_eq!(counts(&world, 1), (32, 32));
    world.ok(set("bulk", "true"));
    run(&mut world, 15, 1, 40 * GIB);
    assert_eq!(counts(&world, 1), (64, 64));
}

#[test]
fn a_small_pool_grows_under_lasting_load() {
    let mut world = world(&HOSTS[..3]);
    world.ok(set("pg_num", "auto"));
    for second in 0..320 {
        let all = reports(&world, |_, _, stat| stat.read_ops = second * 50);
        deliver(&mut world, all);
        assert!(second > 280 || counts(&world, 1) == (16, 16));
    }
    assert_eq!(counts(&world, 1), (32, 32));
}

#[test]
fn fifty_pools_fit_on_three_osds_and_only_the_one_with_data_grows() {
    let mut world = world(&HOSTS[..3]);
    for pool in 2..=50 {
        world.ok(json!({"prefix": "osd pool create", "pool": format!("p{pool}")}));
    }
    run(&mut world, 3, 50, 0);
    let map = world.mon(0).osdmap().clone();
    assert!(map.pgs().count() < 450, "{}", map.pgs().count());
    run(&mut world, 12, 50, 1 << 20);
    assert_eq!(world.mon(0).osdmap().epoch(), map.epoch());
    run(&mut world, 25, 50, 500 * GIB);
    assert_eq!(counts(&world, 50), (64, 64));
    assert_eq!(world.mon(0).osdmap().pgs().count(), map.pgs().count() + 63);
}

#[test]
fn a_pool_follows_three_disks_growing_to_thirty() {
    let mut world = world(&HOSTS[..3]);
    world.ok(set("pg_num", "auto"));
    for osd in 3..30 {
        world.add_osd(&format!("h{}", osd % 10));
    }
    run(&mut world, 40, 1, 0);
    assert_eq!(counts(&world, 1), (256, 256));
    run(&mut world, 80, 1, 2000 * GIB);
    assert_eq!(counts(&world, 1), (1024, 1024));
}

#[test]
fn a_count_is_limited_by_the_osds_of_the_rule() {
    let mut world = world(&HOSTS);
    world.ok(json!({"prefix": "osd crush set-device-class", "class": "fast", "ids": [0, 1, 2]}));
    world.ok(json!({"prefix": "osd crush rule create-replicated", "name": "r", "class": "fast"}));
    world.ok(set("rule", "r"));
    let reply = world.command(set("pg_num", "1024"));
    assert!(reply.message.contains("room for 1000"), "{}", reply.message);
}

#[test]
fn norebalance_pauses_an_automatic_growth() {
    let mut world = world(&HOSTS[..3]);
    world.ok(set("pg_num", "auto"));
    world.ok(set("bulk", "true"));
    for _ in 0..15 {
        if counts(&world, 1).0 == 16 {
            run(&mut world, 1, 1, 0);
        }
    }
    world.ok(json!({"prefix": "osd set", "key": "norebalance"}));
    let (reached, _) = counts(&world, 1);
    assert!(reached > 16);
    run(&mut world, 5, 1, 0);
    assert_eq!(counts(&world, 1), (reached, 16));
    world.ok(json!({"prefix": "osd unset", "key": "norebalance"}));
    run(&mut world, 15, 1, 0);
    assert_eq!(counts(&world, 1), (64, 64));
}

#[test]
fn draining_osds_add_nothing_to_the_budget() {
    let mut world = world(&["h1", "h2", "h3", "h4", "h5", "h6"]);
    run(&mut world, 3, 1, 0);
    let command = |prefix| json!({"prefix": prefix, "names": ["h1", "h2", "h3"]});
    world.ok(command("host drain"));
    world.ok(set("pg_num", "auto"));
    run(&mut world, 30, 1, 0);
    assert_eq!(counts(&world, 1), (16, 16));
    world.ok(command("host undrain"));
    run(&mut world, 30, 1, 0);
    assert_eq!(counts(&world, 1), (32, 32));
}

#[test]
fn status_shows_a_split_until_its_children_are_placed() {
    for (pg_num, bytes) in [("32", 0), ("auto", 40 * GIB)] {
        let mut world = world(&HOSTS[..3]);
        world.ok(set("pg_num", pg_num));
        let mut has_shown = false;
        for _ in 0..15 {
            run(&mut world, 1, 1, bytes);
            let status = world.ok(json!({"prefix": "status"})).to_string();
            let text = FullStatus::answer(&status).unwrap().text();
            has_shown |= text.contains("split:   pool 'p' has 24 of 32 PGs");
            let (pg_num, pgp_num) = counts(&world, 1);
            assert!(pg_num == 16 || text.contains("split:") == (pgp_num < 32), "{text}");
        }
        assert!(has_shown && counts(&world, 1) == (32, 32));
    }
}
