//! Links, sites, maintenance, classes and room.

use super::harness::World;
use super::risks::{check, report, world};
use nacre_extension::{Embedded as _, Reach, TcpOnly, attach};
use nacre_maps::Flag;
use nacre_types::{Epoch, OsdId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{HostState, OsdFailure, OsdStats, OsdStopping, PgStat};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) fn say(world: &mut World, osd: u32, packet: Packet) {
    let session = world.connect(&format!("osd.{osd}"), 0);
    world.send(session, packet);
}

fn stop(world: &mut World, osd: u32) {
    world.ok(json!({"prefix": "config set", "who": "mon", "name": "mon_osd_down_out_interval", "value": 2}));
    let stopping = OsdStopping { osd, instance: 1, reason: String::new() };
    say(world, osd, Packet::new(Epoch(0), stopping));
}

/// Each OSD has 1,000 bytes, and each PG a sparse object that takes `pg_bytes` of them.
fn report_for(world: &mut World, seconds: u32, pg_bytes: u64) {
    for _ in 0..seconds {
        let map = world.mon(0).osdmap().clone();
        for (id, _) in map.osds() {
            let mut stats =
                OsdStats { osd: id.0, instance: 1, total_bytes: 1000, ..OsdStats::default() };
            for pg in map.pgs().filter(|&pg| map.pg_members(pg).contains(&id)) {
                let acting: Vec<_> = map.pg(pg).unwrap().acting.iter().map(|osd| osd.0).collect();
                let (pg, state) = (pg.as_u64(), "active+clean".into());
                stats.pgs.push(PgStat {
                    pg,
                    state,
                    up: acting.clone(),
                    acting,
                    bytes: 1 << 20,
                    ..PgStat::default()
                });
                stats.replica_bytes.insert(pg, pg_bytes);
                stats.used_bytes += pg_bytes;
            }
            say(world, id.0, Packet::new(Epoch(0), stats));
        }
        world.run(Duration::from_secs(1));
    }
}

#[track_caller]
pub(super) fn refused(world: &mut World, command: Value, words: &str) {
    let (epoch, reply) = (world.mon(0).osdmap().epoch(), world.command(command));
    assert!(reply.code != 0 && reply.message.contains(words), "{}", reply.message);
    assert_eq!(world.mon(0).osdmap().epoch(), epoch);
}

fn up(world: &World) -> Vec<u32> {
    world.mon(0).osdmap().osds().filter(|(_, info)| info.up).map(|(id, _)| id.0).collect()
}

fn complain(world: &mut World, pairs: &[(u32, u32)], clients: &[u32]) {
    for _ in 0..4 {
        for (osd, &clients) in (0..).zip(clients) {
            let stats = Packet::new(Epoch(0), OsdStats { osd, instance: 1, ..OsdStats::default() });
            say(world, osd, attach(stats, &Reach { clients, detours: vec![0] }));
        }
        for &(reporter, failed) in pairs {
            let failure = OsdFailure {
                reporter,
                failed,
                failed_instance: 1,
                refused: true,
                ..OsdFailure::default()
            };
            say(world, reporter, Packet::new(Epoch(0), failure));
        }
        world.run(Duration::from_secs(1));
    }
}

#[test]
fn a_host_that_alone_complains_is_the_one_to_go() {
    let mut world = world(&["h1", "h2", "h3", "h3"]);
    complain(&mut world, &[(2, 0), (3, 0)], &[1, 1, 9, 9]);
    assert_eq!(up(&world), [0, 1]);
    assert!(check(&mut world, "CLUSTER_NETWORK_DOWN").contains("host h2 to h1"));
}

#[test]
fn closed_ports_on_two_hosts_cost_only_their_osds() {
    let mut world = world(&["h1", "h1", "h2", "h2", "h3"]);
    for _ in 0..2 {
        complain(&mut world, &[(2, 1), (3, 1), (4, 1), (0, 3), (1, 3), (4, 3)], &[1; 5]);
    }
    assert_eq!(up(&world), [0, 2, 4]);
}

#[test]
fn a_host_in_maintenance_is_the_one_to_go() {
    let mut world = world(&["h1", "h2", "h3"]);
    report_for(&mut world, 2, 0);
    world.ok(json!({"prefix": "host maintenance enter", "host": "h2"}));
    complain(&mut world, &[(1, 2), (2, 1)], &[1, 9, 1]);
    assert_eq!(up(&world), [0, 2]);
}

#[test]
fn of_two_equal_hosts_the_one_with_more_clients_stays() {
    for (clients, stays) in [([3, 2, 1], 1), ([3, 1, 2], 2)] {
        let mut world = world(&["h1", "h2", "h3"]);
        world.ok(json!({"prefix": "osd set", "key": "nodown"}));
        complain(&mut world, &[(1, 2), (2, 1)], &clients);
        assert!(check(&mut world, "LINK_DOWN").contains("host h2 and host h3"));
        world.ok(json!({"prefix": "osd unset", "key": "nodown"}));
        complain(&mut world, &[(1, 2), (2, 1)], &clients);
        assert_eq!(up(&world), [0, stays]);
    }
}

#[test]
fn blocked_udp_is_reported_unless_it_is_meant() {
    let mut world = world(&["h1", "h2", "h3"]);
    let mut host = HostState::default();
    TcpOnly([("osd.1".into(), "10.0.0.2:6800".into())].into()).embed(&mut host);
    world.mon_mut(0).set_host_state(host);
    world.run(Duration::from_secs(2));
    assert!(check(&mut world, "UDP_BLOCKED").contains("osd.1 at 10.0.0.2:6800"));
    world.ok(json!({"prefix": "config set", "who": "mon", "name": "mon_warn_on_udp_blocked", "value": "false"}));
    assert_eq!(check(&mut world, "UDP_BLOCKED") + &check(&mut world, "DAEMON_UNREACHABLE"), "");
}

#[test]
fn a_disk_is_marked_out_only_into_room_and_health_warns_before() {
    let mut world = world(&["h1", "h1", "h2", "h2", "h3", "h3"]);
    report_for(&mut world, 5, 60);
    let stats = &world.ok(json!({"prefix": "df"}))["pools"][0]["stats"];
    assert_eq!((&stats["stored"], &stats["bytes_used"]), (&json!(960), &json!(2880)));
    assert!(check(&mut world, "RECOVERY_NO_ROOM").contains("osd.5 could not be rebuilt"));
    stop(&mut world, 5);
    report_for(&mut world, 6, 60);
    assert!(check(&mut world, "RECOVERY_NO_ROOM").contains("osd.5 is down"));
    report_for(&mut world, 6, 50);
    assert!(!world.mon(0).osdmap().is_in(OsdId(5)));
    assert_eq!(check(&mut world, "RECOVERY_NO_ROOM"), "");
}

#[test]
fn classes_keep_pools_apart_and_outlast_a_restart() {
    let mut world = world(&["h1", "h2", "h3", "h1", "h2", "h3"]);
    for (class, ids) in [("fast", [0, 1, 2]), ("slow", [3, 4, 5])] {
        world.ok(json!({"prefix": "osd crush set-device-class", "class": class, "ids": ids}));
        world.ok(
            json!({"prefix": "osd crush rule create-replicated", "name": class, "class": class}),
        );
    }
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "rule", "val": "fast"}));
    assert!(check(&mut world, "OSD_UNUSED").contains("osd.3 stores nothing"));
    world.ok(json!({"prefix": "osd pool create", "pool": "q", "rule": "slow", "pg_num": 4}));
    assert_eq!(check(&mut world, "OSD_UNUSED"), "");

    report(
        &mut world,
        OsdStats { osd: 3, total_bytes: 100, used_bytes: 96, ..OsdStats::default() },
    );
    world.run(Duration::from_secs(1));
    let full = |world: &World| [1, 2].map(|id| world.mon(0).osdmap().lacks_space(PoolId(id)));
    assert_eq!(full(&world), [false, true]);
    assert!(world.mon(0).osdmap().pool(PoolId(2)).unwrap().full, "older clients see it");
    assert!(!world.mon(0).osdmap().flags().contains(Flag::Full));
    assert!(check(&mut world, "POOL_FULL").contains("'q' has a full OSD"));
    report_for(&mut world, 2, 0);
    assert_eq!(full(&world), [false, false]);

    let uuid = world.mon(0).osdmap().osd(OsdId(0)).unwrap().uuid.clone();
    world.boot(0, "h1", &uuid, 2);
    assert_eq!(world.ok(json!({"prefix": "osd dump"}))["osds"][0]["device_class"], "fast");
    refused(&mut world, json!({"prefix": "osd out", "ids": [0, 1, 2]}), "no more writes");
    let mut rename = json!({"prefix": "osd crush set-device-class", "class": "x", "ids": [0, 1]});
    refused(&mut world, rename.clone(), "no more writes");
    rename["confirmed"] = true.into();
    world.ok(rename);
    refused(
        &mut world,
        json!({"prefix": "osd set", "key": "noout", "confirmed": true}),
        "no argument",
    );
}

#[test]
fn one_host_at_a_time_is_set_aside_and_stays_in() {
    let mut world = world(&["h1", "h2", "h3"]);
    let order = |verb, host| json!({"prefix": format!("host maintenance {verb}"), "host": host});
    report_for(&mut world, 2, 0);
    refused(&mut world, order("enter", "h9"), "no host 'h9'");
    refused(&mut world, order("enter", "a"), "lose their quorum");
    world.ok(order("enter", "h3"));
    refused(&mut world, order("enter", "h2"), "without h2 and h3, 16 PGs would stop");
    refused(&mut world, json!({"prefix": "osd ok-to-stop", "ids": [1]}), "h3 in maintenance");
    stop(&mut world, 2);
    report_for(&mut world, 5, 0);
    assert!(world.mon(0).osdmap().is_in(OsdId(2)));
    assert!(check(&mut world, "HOST_IN_MAINTENANCE").contains("h3"));
    world.ok(order("exit", "h3"));
    report_for(&mut world, 4, 0);
    assert!(!world.mon(0).osdmap().is_in(OsdId(2)));
}

#[test]
fn two_sites_get_two_replicas_each_or_are_refused() {
    let mut world = World::new(3, 1);
    world.elect();
    for host in ["a", "a2", "a3", "b", "b2"] {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 16}));
    world.run(Duration::from_secs(1));
    let stretch = |first, second, witness| json!({"prefix": "stretch", "first": first, "second": second, "witness": witness});
    for (first, second, witness, why) in [
        ("x", "y=b,b2", "c", "write NAME="),
        ("x=a,a2,a9", "y=b,b2", "c", "no host 'a9'"),
        ("x=a,a2", "y=b,b2", "c", "a3 has osd.2, but is in no site"),
        ("x=a,a2,a3", "y=b,b2", "b", "named twice"),
        ("x=a,a2,a3", "y=b,b2", "d", "has no monitor"),
        ("x=a,a2,a3,b2", "y=b", "c", "4 and 1 hosts"),
        ("x=a,b,a3", "y=a2,b2", "c", "y has none"),
    ] {
        refused(&mut world, stretch(first, second, witness), why);
    }
    world.ok(stretch("x=a,a2,a3", "y=b,b2", "c"));
    world.ok(stretch("y=b", "x=a", "c"));
    let sites = crate::sites::Sites::of(world.mon(0).osdmap().crush()).unwrap();
    assert_eq!((sites.site_of("b2"), sites.copies), (Some(0), 2));
    let typo =
        json!({"prefix": "osd crush move", "name": "a3", "location": "datacenter=z root=default"});
    refused(&mut world, typo, "just two datacenters");
    world.ok(json!({"prefix": "osd pool create", "pool": "q", "pg_num": 8}));
    world.run(Duration::from_secs(1));
    let map = world.mon(0).osdmap();
    for members in map.pgs().map(|pg| map.pg_members(pg)) {
        assert_eq!((members.len(), members.iter().filter(|osd| osd.0 < 3).count()), (4, 2));
    }
    assert_eq!(check(&mut world, "SITE_AT_RISK"), "");
    refused(&mut world, json!({"prefix": "osd pool create", "pool": "r", "size": 3}), "Use size 4");
    let mut moved = json!({"prefix": "osd crush move", "name": "b2", "location": "datacenter=x"});
    refused(&mut world, moved.clone(), "stop without site x");
    moved["confirmed"] = true.into();
    world.ok(moved);
    assert!(check(&mut world, "SITE_AT_RISK").contains("pool 'p' has 16 PGs"));
}
