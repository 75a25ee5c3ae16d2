//! Health codes that no other test of the monitors brings about: each comes, and goes again.

use super::harness::World;
use super::risks::{check, report, world};
use super::support::{ask, crash};
use crate::{Embedded as _, Seal, health_codes};
use nacre_types::{Epoch, Level, OsdId, PgId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{HostState, OsdBoot, OsdStats, PgStat, Subscribe};
use serde_json::{Value, json};
use std::time::Duration;

const MIB: u64 = 1 << 20;

/// Reports as every OSD; `pg` is the state of all PGs.
fn report_all(world: &mut World, stats: &OsdStats, pg: &PgStat) {
    for osd in 0..3 {
        let stat = |seed| PgStat { pg: PgId::new(PoolId(1), seed).as_u64(), ..pg.clone() };
        report(world, OsdStats { osd, pgs: (0..16).map(stat).collect(), ..stats.clone() });
    }
    world.run(Duration::from_secs(1));
}

fn well() -> (OsdStats, PgStat) {
    let stats = OsdStats { total_bytes: 1000, used_bytes: 10, ..OsdStats::default() };
    let pg =
        PgStat { state: "active+clean".into(), last_deep_scrub_ms: u64::MAX, ..PgStat::default() };
    (stats, pg)
}

fn raised(world: &mut World) -> Vec<String> {
    let health = world.ok(json!({"prefix": "health"}));
    health["checks"].as_object().unwrap().keys().cloned().collect()
}

fn index(free_mib: u64) -> Option<HostState> {
    Some(HostState {
        dir_total_bytes: 1000 * MIB,
        dir_free_bytes: free_mib * MIB,
        ..HostState::default()
    })
}

#[test]
fn plain_disks_and_old_keys_are_reported_until_they_are_gone() {
    let world = &mut World::at_level(1, 1, Level::NEWEST);
    world.elect();
    let osds = [world.add_osd("a"), world.add_osd("b")];
    let has = |world: &mut World, code: &str| raised(world).contains(&code.into());
    for (osd, is_mixed) in osds.into_iter().zip([true, false]) {
        let create = json!({"prefix": "disk-key create", "secret": "a".repeat(64)});
        assert_eq!(world.command_as(&osd.to_string(), 0, create, &[]).message, "");
        assert_eq!(has(world, "OSD_UNENCRYPTED"), is_mixed);
    }
    world.ok(
        json!({"prefix": "auth get-or-create", "entity": "client.a", "caps": {"mon": "allow r"}}),
    );
    for finish in [false, true] {
        world.ok(json!({"prefix": "auth rotate", "entity": "client.a", "finish": finish}));
        assert_eq!(has(world, "KEY_ROTATION_UNFINISHED"), !finish);
    }
}

#[test]
fn monitors_that_lack_a_seal_or_its_key_are_reported() {
    let world = &mut World::at_level(3, 1, Level::NEWEST);
    world.elect();
    for (seals, expected) in [
        ([None; 3], None),
        ([None, Some(""), Some("")], Some(("MON_UNSEALED", "mon.a"))),
        ([Some(""), Some("403"), Some("")], Some(("MON_SEAL_FAILING", "mon.b: 403"))),
        ([Some(""); 3], None),
    ] {
        for (rank, seal) in seals.into_iter().enumerate() {
            let mut host = HostState::default();
            seal.into_iter().for_each(|failure| Seal { failure: failure.into() }.embed(&mut host));
            world.mon_mut(rank).set_host_state(host);
        }
        world.run(Duration::from_secs(3));
        let codes = Vec::from_iter(raised(world).into_iter().filter(|it| it.contains("SEAL")));
        assert_eq!(codes, Vec::from_iter(expected.map(|(code, _)| code)));
        assert!(expected.is_none_or(|(code, detail)| check(world, code).contains(detail)));
    }
}

#[test]
fn what_osds_report_raises_its_codes_and_no_others() {
    type Change = fn(&mut OsdStats, &mut PgStat);
    let cases: [(&[&str], Change); 16] = [
        (&["OSD_NEARFULL"], |osd, _| osd.used_bytes = 850),
        (&["OSD_BACKFILLFULL"], |osd, _| osd.used_bytes = 900),
        (&["OSD_FULL"], |osd, _| osd.used_bytes = 950),
        (&["OSD_INDEX_DISK_LOW"], |osd, _| osd.host = index(590)),
        (&["OSD_FULL", "OSD_INDEX_DISK_LOW"], |osd, _| osd.host = index(500)),
        (&["OSD_TOO_MANY_REPAIRS"], |osd, _| osd.checksum_errors = 10),
        (&["RECOVERY_COPY_STALE"], |osd, _| {
            osd.host =
                Some(HostState { recovery_copy_error: "no room".into(), ..HostState::default() });
        }),
        (&["SLOW_OPS"], |osd, _| osd.slow_ops = 1),
        (&["OBJECT_MISPLACED"], |_, pg| pg.misplaced = 1),
        (&["OBJECT_UNFOUND"], |_, pg| pg.unfound = 1),
        (&["OSD_SCRUB_ERRORS"], |_, pg| pg.scrub_errors = 1),
        (&["PG_DAMAGED"], |_, pg| pg.state = "active+inconsistent+clean".into()),
        (&["PG_DEGRADED"], |_, pg| pg.state = "active+undersized+degraded".into()),
        (&["POOL_APP_NOT_ENABLED"], |_, pg| pg.objects = 1),
        (&["POOL_NEAR_FULL"], |_, pg| pg.bytes = 80),
        (&["POOL_FULL"], |_, pg| pg.bytes = 100),
    ];
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "quota_max_bytes", "val": 1600}));
    for (codes, change) in cases {
        let (mut stats, mut pg) = well();
        change(&mut stats, &mut pg);
        report_all(&mut world, &stats, &pg);
        assert_eq!(raised(&mut world), codes);
        report_all(&mut world, &well().0, &well().1);
        assert_eq!(raised(&mut world), [""; 0], "after {codes:?}");
    }
}

#[test]
fn one_full_system_disk_costs_a_replica_and_two_stop_writes() {
    let mut world = world(&["h1", "h2", "h3"]);
    let host = index(5).map(|host| HostState { is_dir_shared: true, dir: "/d".into(), ..host });
    let full = |osd| OsdStats { osd, host: host.clone(), ..well().0 };
    let boot = |world: &mut World| {
        let info = world.mon(0).osdmap().osd(OsdId(2)).unwrap().clone();
        let metadata = [(OsdBoot::FULL_DIR.into(), "/d".into())].into();
        let (uuid, address, version, host) = (info.uuid, info.address, info.version, info.host);
        let boot = OsdBoot {
            osd: 2,
            instance: 1,
            uuid,
            address,
            version,
            host,
            metadata,
            ..OsdBoot::default()
        };
        let session = world.connect("osd.2", 0);
        world.send(session, Packet::new(Epoch(0), boot));
        world.run(Duration::from_millis(200));
        world.mon(0).osdmap().is_up(OsdId(2))
    };
    report_all(&mut world, &well().0, &well().1);
    report(&mut world, full(2));
    world.run(Duration::from_secs(1));
    assert!(!boot(&mut world));
    assert!(check(&mut world, "OSD_DOWN").contains("the file system of /d is full"));
    assert_eq!(check(&mut world, "OSD_FULL"), "");

    report(&mut world, full(1));
    world.run(Duration::from_secs(1));
    assert!(check(&mut world, "OSD_FULL").contains("osd.1's index"));
    assert!(world.mon(0).osdmap().is_up(OsdId(1)) && boot(&mut world));
}

#[test]
fn settings_that_leave_too_little_protection_raise_their_codes() {
    let set = |var: &str, val: u32| json!({"prefix": "osd pool set", "pool": "p", "var": var, "val": val, "yes": true});
    let cases: [(&str, Value, Value); 2] = [
        ("POOL_NO_REDUNDANCY", set("min_size", 1), set("min_size", 2)),
        ("TOO_FEW_OSDS", set("size", 4), set("size", 3)),
    ];
    let mut world = world(&["h1", "h2", "h3"]);
    for (code, cause, cure) in cases {
        world.ok(cause);
        assert_ne!(check(&mut world, code), "", "{code}");
        world.ok(cure);
        assert_eq!(check(&mut world, code), "", "{code}");
    }
}

#[test]
fn a_device_without_an_osd_is_reported() {
    let mut world = world(&["h1"]);
    let map = world.command(json!({"prefix": "osd crush get"})).output;
    let map =
        String::from_utf8_lossy(&map).replace("device 0 osd.0", "device 7 osd.7\ndevice 0 osd.0");
    let reply =
        world.command_as("client.admin", 0, json!({"prefix": "osd crush set"}), map.as_bytes());
    assert_eq!(reply.code, 0, "{}", reply.message);
    assert!(check(&mut world, "OSD_ORPHAN").contains("osd.7"));
    world.ok(json!({"prefix": "osd crush rm", "name": "osd.7"}));
    assert_eq!(check(&mut world, "OSD_ORPHAN"), "");
}

#[test]
fn an_osd_of_the_first_level_is_reported() {
    let mut world = world(&["h1"]);
    let session = world.connect("osd.0", 0);
    world.send(
        session,
        Packet { level: Level::FIRST, ..Packet::new(Epoch(0), Subscribe::default()) },
    );
    world.run(Duration::from_secs(2));
    assert!(check(&mut world, "DAEMON_BELOW_LEVEL").contains("osd.0"));
}

#[test]
fn a_client_whose_certificate_ends_is_reported() {
    let mut world = world(&["h1"]);
    let expiring_peers = [("client.k8s".into(), world.wall_ms() + 86_400_000)].into();
    world.mon_mut(0).set_host_state(HostState { expiring_peers, ..HostState::default() });
    world.run(Duration::from_secs(2));
    assert!(check(&mut world, "CERT_EXPIRES").contains("client.k8s"));
}

#[test]
fn a_daemon_that_takes_no_connections_is_reported_while_it_is_up() {
    let mut world = world(&["h1"]);
    let unreachable = [("osd.0".into(), "10.1.0.0:7000".into())].into();
    world.mon_mut(0).set_host_state(HostState { unreachable, ..HostState::default() });
    world.run(Duration::from_secs(2));
    assert!(check(&mut world, "DAEMON_UNREACHABLE").contains("osd.0 at UDP 10.1.0.0:7000"));
    world.ok(json!({"prefix": "osd down", "ids": [0]}));
    assert_eq!(check(&mut world, "DAEMON_UNREACHABLE"), "");
}

#[test]
fn an_osd_that_stops_reporting_is_named_before_it_is_marked_down() {
    let mut world = world(&["h1", "h2", "h3"]);
    report_all(&mut world, &well().0, &well().1);
    world.run(Duration::from_secs(10));
    assert_eq!(raised(&mut world), ["OSD_UNRESPONSIVE"]);
    report_all(&mut world, &well().0, &well().1);
    assert_eq!(raised(&mut world), [""; 0]);
}

#[test]
fn a_limit_is_reported_at_80_percent() {
    let mut world = world(&["h1"]);
    for namespace in 0..3277 {
        if namespace == 3276 {
            assert_eq!(check(&mut world, "LIMIT_NEAR_FULL"), "");
        }
        world.ok(json!({"prefix": "selfmanaged-snap create", "pool": "p", "namespace": format!("n{namespace}")}));
    }
    assert!(check(&mut world, "LIMIT_NEAR_FULL").contains("3277 of 4096 namespaces"));
}

#[test]
fn osdmaps_are_kept_for_an_osd_that_is_down() {
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "config set", "who": "global", "name": "mon_osd_report_timeout", "value": 3600}));
    let epochs = |world: &mut World, count: u64| {
        for _ in 0..count {
            world.ok(json!({"prefix": "selfmanaged-snap create", "pool": "p"}));
        }
    };
    let is_kept = |world: &mut World, epoch: Epoch| {
        world.command(json!({"prefix": "osd dump", "epoch": epoch.0})).code == 0
    };
    let first = world.mon(0).osdmap().epoch();
    epochs(&mut world, 1100);
    assert!(!is_kept(&mut world, first));
    world.ok(json!({"prefix": "osd down", "ids": [1]}));
    let before = world.mon(0).osdmap().osd(OsdId(1)).unwrap().down_at().prev();
    epochs(&mut world, 7400);
    assert_eq!(check(&mut world, "OSDMAP_HISTORY_NEAR_FULL"), "");
    epochs(&mut world, 200);
    assert!(check(&mut world, "OSDMAP_HISTORY_NEAR_FULL").contains("osd.1"));
    world.crash(0);
    world.start(0);
    assert!(is_kept(&mut world, before));
    world.hear_osds();
    world.ok(json!({"prefix": "osd rm", "ids": [1], "force": true}));
    assert_eq!(check(&mut world, "OSDMAP_HISTORY_NEAR_FULL"), "");
    epochs(&mut world, 100);
    assert!(!is_kept(&mut world, before));
}

#[test]
fn an_osd_whose_osdmaps_are_gone_does_not_hide_the_next() {
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "config set", "who": "global", "name": "mon_osd_report_timeout", "value": 3600}));
    for (osd, epochs) in [(1, 2500), (2, 7700)] {
        world.ok(json!({"prefix": "osd down", "ids": [osd]}));
        for _ in 0..epochs {
            world.ok(json!({"prefix": "selfmanaged-snap create", "pool": "p"}));
        }
    }
    assert!(check(&mut world, "OSDMAP_HISTORY_NEAR_FULL").contains("osd.2"));
}

#[test]
fn a_crash_is_reported_until_it_is_archived_or_two_weeks_old() {
    let mut world = world(&["h1"]);
    ask(&mut world, "osd.0", &crash("first")).unwrap();
    assert!(check(&mut world, "RECENT_CRASH").contains("osd.0 crashed"));
    world.ok(json!({"prefix": "crash archive", "id": "first"}));
    assert_eq!(check(&mut world, "RECENT_CRASH"), "");
    ask(&mut world, "osd.0", &crash("second")).unwrap();
    for (days, is_raised) in [(13, true), (14, false)] {
        world.wall_ahead_ms = days * 86_400_000;
        world.run(Duration::from_secs(1));
        assert_eq!(check(&mut world, "RECENT_CRASH").contains("second"), is_raised);
    }
}

#[test]
fn every_code_is_named_by_a_test_that_raises_it() {
    let tests = [
        include_str!("codes.rs"),
        include_str!("erasure.rs"),
        include_str!("fences.rs"),
        include_str!("file_health.rs"),
        include_str!("history.rs"),
        include_str!("jobs.rs"),
        include_str!("layout.rs"),
        include_str!("members.rs"),
        include_str!("osds.rs"),
        include_str!("growth.rs"),
        include_str!("quorum.rs"),
        include_str!("risks.rs"),
        include_str!("rollback.rs"),
        include_str!("s3.rs"),
        include_str!("schedules.rs"),
        include_str!("servers.rs"),
        include_str!("slow_disks.rs"),
        include_str!("slow_links.rs"),
        include_str!("subvolumes.rs"),
    ];
    for code in health_codes::ALL {
        assert!(tests.iter().any(|test| test.contains(code.name)), "no test raises {}", code.name);
    }
}
