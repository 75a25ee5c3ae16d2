//! Failure domains that widen, drains, replaced disks and devices that grow.

use super::harness::World;
use super::risks::{check, world};
use nacre_types::{EntityName, Epoch, Level, OsdId, PgId};
use nacre_wire::Packet;
use nacre_wire::messages::{OsdBoot, OsdStats, PgStat};
use serde_json::{Value, json};
use std::time::Duration;

const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
const NARROW: &str = "osd_until_enough_hosts";

/// Each running OSD reports its PGs like `stat`, and the space that they take. The objects of a
/// pool named `thin` are sparse.
fn report(world: &mut World, stat: &PgStat) {
    let map = world.mon(0).osdmap().clone();
    for (id, info) in map.osds().filter(|(_, info)| info.up) {
        let acting = |pg| Vec::from_iter(map.pg(pg).unwrap().acting.iter().map(|osd| osd.0));
        let of = |pg: PgId| PgStat {
            pg: pg.as_u64(),
            reported_epoch: map.epoch().0,
            bytes: stat.bytes * if map.pool(pg.pool).unwrap().name == "thin" { 100 } else { 1 },
            up: acting(pg),
            acting: acting(pg),
            ..stat.clone()
        };
        let pgs: Vec<PgStat> = map.pgs().map(of).filter(|pg| pg.up.contains(&id.0)).collect();
        let stats = OsdStats {
            osd: id.0,
            instance: info.instance,
            total_bytes: info.capacity_bytes,
            used_bytes: stat.bytes * pgs.len() as u64,
            replica_bytes: pgs.iter().map(|pg| (pg.pg, stat.bytes)).collect(),
            pgs,
            ..OsdStats::default()
        };
        let session = world.connect(&id.to_string(), 0);
        world.send(session, Packet::new(Epoch(0), stats));
    }
    world.run(Duration::from_secs(1));
}

fn state(words: &str) -> PgStat {
    PgStat { state: words.into(), ..PgStat::default() }
}

/// Lets all moves finish, with PGs of `bytes` each.
fn converge(world: &mut World, bytes: u64) {
    (0..40).for_each(|_| report(world, &PgStat { bytes, ..state("active+clean") }));
}

fn rule(world: &mut World, pool: &str) -> Value {
    world.ok(json!({"prefix": "osd pool get", "pool": pool}))["crush_rule_name"].clone()
}

fn placement(world: &World) -> Vec<Vec<OsdId>> {
    let map = world.mon(0).osdmap();
    map.pgs().map(|pg| map.pg_members(pg).to_vec()).collect()
}

#[track_caller]
fn refuses(world: &mut World, command: &Value, reason: &str) {
    let reply = world.command(command.clone());
    assert!(reply.code != 0 && reply.message.contains(reason), "{command}: {}", reply.message);
}

fn boot_with(world: &mut World, osd: u32, capacity_bytes: u64) {
    boot_on(world, osd, capacity_bytes, "");
}

fn boot_on(world: &mut World, osd: u32, capacity_bytes: u64, disks: &str) {
    let info = world.mon(0).osdmap().osd(OsdId(osd)).unwrap().clone();
    let boot = OsdBoot {
        osd,
        uuid: info.uuid,
        instance: info.instance + 1,
        address: format!("10.1.0.{osd}:7000"),
        host: info.host,
        capacity_bytes,
        metadata: [(OsdBoot::DISKS.into(), disks.into())].into(),
        version: Level::NEWEST.tag_version("0.2"),
        ..OsdBoot::default()
    };
    let session = world.connect(&format!("osd.{osd}"), 0);
    world.send(session, Packet::new(Epoch(0), boot));
    world.run(Duration::from_millis(300));
}

fn weight(world: &World, osd: u32) -> f64 {
    crate::placement::weight(world.mon(0).osdmap().crush(), OsdId(osd))
}

#[test]
fn a_pool_widens_once_three_hosts_have_room_unless_its_rule_was_chosen() {
    let mut world = world(&["h1", "h1", "h1"]);
    assert!(placement(&world).iter().all(|members| members.len() == 3));
    world.ok(json!({"prefix": "osd crush rule create-replicated", "name": "own", "type": "osd"}));
    world.ok(json!({"prefix": "osd pool create", "pool": "q", "pg_num": 1, "rule": "own"}));
    assert_eq!(check(&mut world, "POOL_SHARED_HOST"), "");
    world.add_osd("h2");
    converge(&mut world, 10 * GIB);
    assert!(check(&mut world, "POOL_SHARED_HOST").contains("pool 'p'"));
    for (ids, is_exposed) in [([0, 1, 2], true), ([0, 1, 3], false)] {
        world.ok(json!({"prefix": "osd pg-upmap", "pgid": "2.0", "ids": ids}));
        let warning = check(&mut world, "POOL_SHARED_HOST");
        let loss = "'q' stop when one host fails, and 1 have all replicas on one host";
        assert_eq!([warning.contains("'q'"), warning.contains(loss)], [is_exposed; 2], "{warning}");
    }
    // It first boots with a disk that has room.
    world.ok(json!({"prefix": "osd set", "key": "norebalance"}));
    world.add_osd("h3");
    boot_with(&mut world, 4, 100 * GIB);
    world.ok(json!({"prefix": "osd unset", "key": "norebalance"}));
    converge(&mut world, 10 * GIB);
    assert_eq!(rule(&mut world, "p"), "osd_across_hosts");
    assert!(check(&mut world, "POOL_SHARED_HOST").contains("pool 'p'"));
    boot_with(&mut world, 4, TIB);
    converge(&mut world, 10 * GIB);
    assert_eq!([rule(&mut world, "p"), rule(&mut world, "q")], ["replicated_rule", "own"]);
    assert!(!check(&mut world, "POOL_SHARED_HOST").contains("pool 'p'"));
}

fn all_use(world: &World, osd: u32) -> bool {
    placement(world).iter().all(|members| members.len() == 3 && members.contains(&OsdId(osd)))
}

#[test]
fn a_second_host_gets_a_replica_of_every_pg_once_it_has_room() {
    let mut world = world(&["h1"; 5]);
    world.ok(json!({"prefix": "osd set", "key": "norebalance"}));
    world.add_osd("h2");
    boot_with(&mut world, 5, 100 * GIB);
    converge(&mut world, 10 * GIB);
    world.ok(json!({"prefix": "osd unset", "key": "norebalance"}));
    converge(&mut world, 10 * GIB);
    assert!(check(&mut world, "POOL_SHARED_HOST").contains("all replicas on one host"));
    boot_with(&mut world, 5, TIB);
    converge(&mut world, 10 * GIB);
    assert!(all_use(&world, 5));
    world.ok(json!({"prefix": "osd out", "ids": ["5"]}));
    converge(&mut world, 10 * GIB);
    assert!(placement(&world).iter().all(|members| members.len() == 3));
    world.ok(json!({"prefix": "osd in", "ids": ["5"]}));
    converge(&mut world, 10 * GIB);
    assert!(all_use(&world, 5));
    world.ok(json!({"prefix": "host drain", "names": ["h2"]}));
    converge(&mut world, 10 * GIB);
    world.ok(json!({"prefix": "osd safe-to-destroy", "ids": ["5"]}));
}

#[test]
fn no_disk_has_all_replicas_if_there_is_another() {
    let mut world = world(&["h1"; 5]);
    (0..5).for_each(|osd| boot_on(&mut world, osd, TIB, &format!("b/nvme{osd} b/sda")));
    converge(&mut world, GIB);
    assert!(check(&mut world, "POOL_SHARED_DISK").contains("depend on /dev/sda of h1"));
    assert!(!all_use(&world, 4));
    boot_on(&mut world, 4, TIB, "b/nvme4");
    converge(&mut world, GIB);
    assert!(all_use(&world, 4));
    assert_eq!(check(&mut world, "POOL_SHARED_DISK"), "");
}

#[test]
fn holes_need_no_room() {
    let mut world = world(&["h1", "h1", "h1"]);
    world.ok(json!({"prefix": "osd pool create", "pool": "thin", "pg_num": 16}));
    converge(&mut world, 20 * GIB);
    for host in ["h2", "h3"] {
        world.add_osd(host);
    }
    converge(&mut world, 20 * GIB);
    assert_eq!([rule(&mut world, "p"), rule(&mut world, "thin")], ["replicated_rule"; 2]);
    converge(&mut world, 29 * GIB);
    let drain = json!({"prefix": "osd drain", "ids": ["0", "1"]});
    refuses(&mut world, &drain, "no room");
    converge(&mut world, 25 * GIB);
    world.ok(drain);
}

#[test]
fn failed_hosts_narrow_no_pool() {
    let mut world = world(&["h1", "h1", "h1", "h2", "h3"]);
    for prefix in ["osd down", "osd out"] {
        world.ok(json!({"prefix": prefix, "ids": ["3", "4"]}));
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "q", "pg_num": 1}));
    converge(&mut world, 0);
    assert_eq!([rule(&mut world, "p"), rule(&mut world, "q")], ["replicated_rule"; 2]);
}

#[test]
fn the_way_back_to_one_host_needs_consent_and_can_be_undone() {
    let mut world = world(&["h1", "h1", "h1", "h2", "h3"]);
    converge(&mut world, GIB);
    let mut drain = json!({"prefix": "host drain", "names": ["h2", "h3"]});
    refuses(&mut world, &drain, "needs 3 hosts");
    drain["allow_shared_hosts"] = true.into();
    world.ok(drain);
    let destroy = json!({"prefix": "osd safe-to-destroy", "ids": ["3", "4"]});
    refuses(&mut world, &destroy, "wait for their data");
    converge(&mut world, GIB);
    world.ok(destroy);
    assert_eq!(rule(&mut world, "p"), NARROW);
    world.ok(json!({"prefix": "host undrain", "names": ["h2", "h3"]}));
    converge(&mut world, GIB);
    assert_eq!(rule(&mut world, "p"), "replicated_rule");
}

#[test]
fn a_refused_drain_moves_nothing() {
    let mut world = world(&["h1", "h2", "h3", "h4"]);
    let drain = |ids: &[&str]| json!({"prefix": "osd drain", "ids": ids});
    converge(&mut world, 60 * GIB);
    world.crash(0);
    world.start(0);
    world.hear_osds();
    refuses(&mut world, &drain(&["3"]), "reported");
    converge(&mut world, 60 * GIB);
    let before = placement(&world);
    refuses(&mut world, &drain(&["3"]), "no room");
    refuses(&mut world, &drain(&["2", "3"]), "needs 3 hosts");
    refuses(&mut world, &drain(&["3", "9"]), "no osd.9");
    refuses(&mut world, &json!({"prefix": "host drain", "names": ["default"]}), "no host");
    converge(&mut world, 60 * GIB);
    assert_eq!(placement(&world), before);
    converge(&mut world, GIB);
    world.ok(drain(&["3"]));
    refuses(&mut world, &drain(&["2"]), "needs 3 hosts");
}

#[test]
fn a_disk_is_replaced_only_when_others_have_its_data_and_nothing_else_moves() {
    let mut world = world(&["h1", "h2", "h3", "h4"]);
    converge(&mut world, GIB);
    let (id, before) = (OsdId(3), placement(&world));
    let old_uuid = world.mon(0).osdmap().osd(id).unwrap().uuid.clone();
    let replace = json!({"prefix": "osd replace", "id": "3"});
    refuses(&mut world, &replace, "is up");
    world.ok(json!({"prefix": "osd down", "ids": ["3"]}));
    refuses(&mut world, &replace, "has not reported");
    for (stat, reason) in [
        (state("down"), "is down"),
        (state("active+recovery_wait"), "recovery_wait"),
        (PgStat { unfound: 1, ..state("active") }, "unfound"),
        (PgStat { scrub_errors: 1, ..state("active") }, "scrub errors"),
    ] {
        report(&mut world, &PgStat { bytes: GIB, ..stat });
        refuses(&mut world, &replace, reason);
    }
    report(&mut world, &PgStat { bytes: GIB, ..state("active+undersized+degraded") });
    let last_old_epoch = world.mon(0).osdmap().epoch();
    world.ok(replace.clone());
    world.ok(replace);
    assert!(!world.mon(0).authmap().contains(&EntityName::Osd(id)));
    assert!(check(&mut world, "OSD_DOWN").contains("awaits its new disk"));

    let register = |uuid| json!({"prefix": "osd new", "uuid": uuid, "id": "3"});
    world.ok(register("failed-format"));
    world.ok(register("new"));
    world.boot(3, "h4", &old_uuid, 2);
    assert!(!world.mon(0).osdmap().is_up(id));
    boot_with(&mut world, 3, TIB);
    let info = world.mon(0).osdmap().osd(id).unwrap();
    assert!(info.up && info.created() > last_old_epoch);
    refuses(&mut world, &register("third"), "another disk");
    converge(&mut world, GIB);
    assert_eq!(placement(&world), before);
}

#[test]
fn the_weight_follows_the_device_unless_the_user_has_set_it() {
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "osd crush reweight", "name": "osd.1", "weight": 0.5}));
    (0..2).for_each(|osd| boot_with(&mut world, osd, 2 * TIB));
    assert_eq!([weight(&world, 0), weight(&world, 1)], [2.0, 0.5]);
}

#[test]
fn the_first_level_behaves_as_its_release() {
    let mut world = World::at_level(1, 1, Level::FIRST);
    world.elect();
    world.add_osd("h1");
    world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
    assert_eq!(rule(&mut world, "p"), "replicated_rule");
    boot_with(&mut world, 0, 2 * TIB);
    assert_eq!(weight(&world, 0), 1.0);
    for command in [
        json!({"prefix": "osd drain", "ids": ["0"]}),
        json!({"prefix": "host undrain", "names": ["h1"]}),
        json!({"prefix": "host plan", "names": ["h2"], "disk_bytes": [TIB], "device_class": "ssd"}),
        json!({"prefix": "osd replace", "id": "0"}),
    ] {
        refuses(&mut world, &command, "upgrade finish");
    }
}

#[test]
fn a_pool_with_scrub_errors_widens_after_their_repair() {
    let mut world = world(&["h1", "h1", "h1"]);
    let damaged = PgStat { bytes: GIB, scrub_errors: 1, ..state("active+clean+inconsistent") };
    report(&mut world, &damaged);
    for host in ["h2", "h3"] {
        world.add_osd(host);
    }
    (0..15).for_each(|_| report(&mut world, &damaged));
    assert_eq!(rule(&mut world, "p"), NARROW);
    converge(&mut world, GIB);
    assert_eq!(rule(&mut world, "p"), "replicated_rule");
}

#[test]
fn a_drain_does_not_take_a_down_osd_for_empty() {
    let mut world = world(&["h1", "h2", "h3", "h3"]);
    converge(&mut world, 60 * GIB);
    world.ok(json!({"prefix": "osd down", "ids": ["2"]}));
    let drain = json!({"prefix": "osd drain", "ids": ["3"]});
    report(&mut world, &PgStat { bytes: 60 * GIB, ..state("active") });
    refuses(&mut world, &drain, "no room: osd.2");
    report(&mut world, &PgStat { bytes: GIB, ..state("active") });
    world.ok(drain);
}

#[test]
fn replacing_a_disk_beside_one_running_replica_needs_confirmation() {
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "osd down", "ids": ["1", "2"]}));
    report(&mut world, &state("peered+undersized+degraded"));
    let replace = |yes| json!({"prefix": "osd replace", "id": "2", "yes": yes});
    refuses(&mut world, &replace(false), "16 PGs have only one running replica");
    assert!(world.mon(0).authmap().contains(&EntityName::Osd(OsdId(2))));
    world.ok(replace(true));
}

#[test]
fn a_disk_of_the_operator_is_not_replaced() {
    let mut world = world(&["h1", "h2", "h3"]);
    let uuid = format!("{}-1", nacre_admin::growth::OPERATOR_UUID_PREFIX);
    world.ok(json!({"prefix": "osd new", "uuid": uuid}));
    world.boot(3, "h4", &uuid, 1);
    world.ok(json!({"prefix": "osd down", "ids": ["3"]}));
    report(&mut world, &state("active"));
    let replace = json!({"prefix": "osd replace", "id": "3", "yes": true});
    refuses(&mut world, &replace, "add a blank disk to its node");
}
