//! Coded pools: their shard pools, the refusals, and what follows from reported layouts.

use super::harness::World;
use super::layout::{refused, say};
use super::risks::check;
use nacre_admin::Command as _;
use nacre_admin::erasure::{FullDf, FullLs};
use nacre_erasure::messages::{Layout, Layouts, ShardReport};
use nacre_extension::{CodingReport, CodingState, StoreReport, attach, carrier};
use nacre_maps::{Flag, OsdMap};
use nacre_types::{Epoch, Level, PgId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{OsdStats, PgStat};
use serde_json::{Value, json};
use std::time::Duration;

const CODED: PoolId = PoolId(1);
const SHARDS: PoolId = PoolId(2);

/// One OSD of 1,000 MB on each host, and the pool `p` with one PG.
fn cluster(hosts: u32) -> World {
    let mut world = World::new(1, 1);
    world.elect();
    (0..hosts).for_each(|host| _ = world.add_osd(&format!("h{host}")));
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 1}));
    world.ok(json!({"prefix": "balancer off"}));
    world
}

fn coded(hosts: u32, profile: &str) -> World {
    let mut world = cluster(hosts);
    world.ok(set("erasure", profile));
    world
}

fn map(world: &World) -> &OsdMap {
    world.mon(0).osdmap()
}

fn set(var: &str, val: &str) -> Value {
    json!({"prefix": "osd pool set", "pool": "p", "var": var, "val": val, "yes": true})
}

fn on(words: &str, osd: u32) -> Value {
    json!({"prefix": words, "ids": [osd]})
}

fn targets(world: &World) -> Vec<u32> {
    let mut osds =
        Vec::from_iter(map(world).pg_members(PgId::new(SHARDS, 0)).iter().map(|it| it.0));
    osds.sort_unstable();
    osds
}

/// What the OSDs say of each PG. Stripes have k = 2, unless `k` is set.
#[derive(Default)]
struct Reports {
    replica_mb: u64,
    /// What compression saves of that.
    saved_mb: u64,
    shard_mb: u64,
    dead_mb: u64,
    holders: Vec<u32>,
    lacking: Vec<u32>,
    k: Option<u32>,
    is_surveying: bool,
    has_only_garbage: bool,
    epoch: Option<Epoch>,
}

impl Reports {
    fn clean(world: &World, shard_mb: u64) -> Reports {
        Reports { shard_mb, holders: targets(world), ..Reports::default() }
    }

    fn send(&self, world: &mut World) {
        let map = map(world).clone();
        for (id, _) in map.osds().chain(map.osds()).filter(|(_, info)| info.up) {
            let mut stats = OsdStats {
                osd: id.0,
                instance: 1,
                total_bytes: 1_000_000_000,
                ..OsdStats::default()
            };
            let mut report = ShardReport::default();
            for pg in map.pgs() {
                let acting = Vec::from_iter(map.pg(pg).unwrap().acting.iter().map(|osd| osd.0));
                let is_shards = pg.pool != CODED;
                let (osds, mb) = if is_shards {
                    (&self.holders, self.shard_mb)
                } else {
                    (&acting, self.replica_mb)
                };
                if osds.contains(&id.0) {
                    stats.replica_bytes.insert(pg.as_u64(), mb * 1_000_000);
                    stats.used_bytes +=
                        (mb - if is_shards { 0 } else { self.saved_mb }) * 1_000_000;
                }
                if map.pg(PgId::new(CODED, pg.seed)).unwrap().primary() != Some(id) {
                    continue;
                }
                let state = match is_shards {
                    true if self.is_surveying => "active+surveying",
                    true if !self.lacking.is_empty() => "active+degraded",
                    _ => "active+clean",
                };
                stats.pgs.push(PgStat {
                    pg: pg.as_u64(),
                    state: state.into(),
                    reported_epoch: self.epoch.unwrap_or(map.epoch()).0,
                    up: acting.clone(),
                    acting,
                    objects: 10,
                    bytes: if is_shards { 0 } else { 1 << 40 },
                    ..PgStat::default()
                });
                if is_shards && !self.is_surveying {
                    let layout = Layout {
                        k: self.k.unwrap_or(2),
                        intact: self.holders.clone(),
                        lacking: self.lacking.clone(),
                    };
                    let exists = !self.holders.is_empty() && !self.has_only_garbage;
                    let layouts = Vec::from_iter(exists.then_some(layout));
                    report.pgs.insert(pg.as_u64(), Layouts { layouts });
                }
            }
            let saved_bytes = [(PgId::new(CODED, 0).as_u64(), self.saved_mb * 1_000_000)].into();
            let store = StoreReport { saved_bytes, fragmented_permille: 0 };
            let packet = attach(Packet::new(Epoch(0), stats), &report);
            let packet = carrier::attach(packet, store, Level::NEWEST).unwrap();
            let state = CodingState { dead_bytes: self.dead_mb * 1_000_000, backlog_bytes: 0 };
            let coding = CodingReport { pgs: [(PgId::new(CODED, 0).as_u64(), state)].into() };
            say(world, id.0, carrier::attach(packet, coding, Level::NEWEST).unwrap());
        }
        world.run(Duration::from_secs(1));
    }
}

#[test]
fn a_conversion_frees_only_what_compressed_replicas_take() {
    let mut world = cluster(3);
    Reports { replica_mb: 1800, saved_mb: 1200, ..Reports::default() }.send(&mut world);
    refused(&mut world, set("erasure", "2+1"), "from 60.0 to 90.0 %");
}

#[test]
fn a_shard_pool_is_hidden_and_follows_its_pool() {
    let mut world = coded(4, "2+2");
    assert_eq!(world.ok(json!({"prefix": "osd pool ls"})), json!(["p"]));
    for prefix in ["osd pool get", "osd pool rm"] {
        refused(&mut world, json!({"prefix": prefix, "pool": "p:shards"}), "no pool");
    }
    refused(
        &mut world,
        json!({"prefix": "fs create", "name": "f", "data_pool": "p:shards"}),
        "no pool",
    );
    world.ok(set("pg_num", "4"));
    let counts =
        |world: &World| Vec::from_iter(map(world).pools().map(|(_, it)| (it.pg_num, it.pgp_num)));
    for _ in 0..5 {
        Reports::default().send(&mut world);
        assert_eq!(counts(&world)[0], counts(&world)[1]);
    }
    assert_eq!(counts(&world), [(4, 4); 2]);
    world.ok(json!({"prefix": "osd pool rename", "pool": "p", "to": "q"}));
    assert_eq!(map(&world).pool(SHARDS).unwrap().name, "q:shards");
    world.ok(json!({"prefix": "config set", "who": "global", "name": "mon_allow_pool_delete", "value": "true"}));
    world.ok(json!({"prefix": "osd pool rm", "pool": "q", "pool2": "q", "yes": true}));
    assert_eq!(counts(&world), []);
}

#[test]
fn what_cannot_work_is_refused_before_anything_changes() {
    let create =
        |pool, it| json!({"prefix": "osd pool create-erasure", "pool": pool, "erasure": it});
    let mut old = World::at_level(1, 1, Level::FIRST);
    old.elect();
    refused(&mut old, create("q", "2+1"), "at level 1");

    let mut world = cluster(5);
    let mut unconfirmed = set("erasure", "2+1");
    unconfirmed["yes"] = false.into();
    for (command, why) in [
        (set("erasure", "4"), "not an erasure profile"),
        (set("erasure", "4+2"), "needs 6 failure domains, and rule 'replicated_rule' finds 5"),
        (set("erasure", "2+3"), "needs size 4"),
        (set("erasure_idle_seconds", "0"), "from 1 to"),
        (set("erasure_min_bytes", "1"), "from 4096 to"),
        (set("erasure_rule", "x"), "no CRUSH rule"),
        (set("shard_pool", "7"), "no setting"),
        (unconfirmed, "1 parity shard"),
        (create("q", "4+2"), "needs 6"),
        (create("p", "2+1"), "already exists"),
    ] {
        refused(&mut world, command, why);
    }
    world.ok(set("erasure", "2+2"));
    refused(&mut world, set("size", "2"), "needs size 3");
    let stretch = json!({"prefix": "stretch", "first": "x=h0", "second": "y=h1", "witness": "a"});
    refused(&mut world, stretch, "has coded data");
    Reports::clean(&world, 450).send(&mut world);
    refused(&mut world, set("erasure", "none"), "to 90.0 %");
    assert_eq!(world.ok(create("q", "2+1"))["pool_id"], world.ok(create("q", "2+1"))["pool_id"]);
}

#[test]
fn a_shard_pool_goes_only_when_it_is_known_to_be_empty() {
    let mut world = coded(3, "2+1");
    let before = map(&world).epoch();
    world.ok(set("erasure", "none"));
    for reports in [
        Reports { epoch: Some(before), ..Reports::default() },
        Reports { is_surveying: true, ..Reports::default() },
        Reports::clean(&world, 0),
        Reports { has_only_garbage: true, ..Reports::clean(&world, 1) },
    ] {
        (0..2).for_each(|_| reports.send(&mut world));
        assert!(map(&world).pool(SHARDS).is_some());
    }
    Reports::default().send(&mut world);
    assert_eq!(Vec::from_iter(map(&world).pools().map(|(_, it)| it.shard_pool())), [None]);
    refused(&mut world, json!({"prefix": "plan revert"}), "1 parity shard");
    world.ok(json!({"prefix": "plan revert", "yes": true}));
    assert_eq!(map(&world).pool(CODED).unwrap().shard_pool(), Some(PoolId(3)));
}

#[test]
fn safety_checks_follow_the_layouts_and_not_the_targets() {
    let mut world = coded(5, "2+1");
    for pg in ["1.0", "2.0"] {
        let upmap = nacre_admin::pg::Upmap::WORDS;
        world.ok(json!({"prefix": upmap, "pgid": pg, "ids": [0, 1, 2]}));
    }
    let margin =
        |world: &mut World| world.ok(json!({"prefix": "status"}))["next_failure"].to_string();
    Reports { is_surveying: true, ..Reports::default() }.send(&mut world);
    refused(&mut world, on("osd ok-to-stop", 4), "not surveyed");
    refused(&mut world, on("osd safe-to-destroy", 4), "not clean");
    assert!(margin(&mut world).contains("unknown"));

    Reports { holders: vec![0, 4], lacking: vec![3], ..Reports::default() }.send(&mut world);
    world.ok(on("osd ok-to-stop", 1));
    refused(&mut world, on("osd ok-to-stop", 4), "too few shards");
    refused(&mut world, on("osd safe-to-destroy", 4), "still use them");
    refused(&mut world, json!({"prefix": "host maintenance enter", "host": "h4"}), "would stop");
    assert!(margin(&mut world).contains("losing host h4"));
    assert!(check(&mut world, "PG_DEGRADED").contains("2.0 (shards of 1.0)"));
    let ls = FullLs::from(nacre_admin::pg::Ls::default()).to_json();
    let page = FullLs::answer(&world.command(ls.parse().unwrap()).json).unwrap();
    assert!(page.shards["2.0"].need(0, |osd| osd.0 == 4));

    world.ok(on("osd down", 4));
    let replace = json!({"prefix": "osd replace", "id": 4});
    for (holders, why) in [(vec![0], "too few shards"), (vec![0, 1], "no spare shard")] {
        Reports { holders, lacking: vec![4], ..Reports::default() }.send(&mut world);
        refused(&mut world, replace.clone(), why);
    }
    Reports::clean(&world, 1).send(&mut world);
    world.ok(on("osd safe-to-destroy", 4));
}

#[test]
fn usage_quotas_and_fullness_count_shards() {
    let mut world = coded(3, "2+1");
    world.ok(set("quota_max_bytes", "200000000"));
    let reports = Reports { replica_mb: 10, ..Reports::clean(&world, 100) };
    (0..2).for_each(|_| reports.send(&mut world));
    let df = FullDf::answer(&world.command(json!({"prefix": "df"})).json).unwrap();
    let ([pool], [coded]) = (&df.space.pools[..], &df.coded_pools[..]) else { panic!("{df:?}") };
    let bytes = [pool.stats.stored, pool.stats.max_avail, coded.coded_bytes, coded.raw_bytes];
    assert_eq!((bytes.map(|it| it / 1_000_000), pool.stats.objects), ([210, 1660, 200, 330], 10));
    assert!(check(&mut world, "POOL_FULL").contains("quota"));
    Reports::clean(&world, 960).send(&mut world);
    assert!(map(&world).flags().contains(Flag::Full));
}

#[test]
fn conversions_are_planned_applied_and_reverted() {
    let mut world = cluster(5);
    let plan = |var, val| json!({"prefix": "plan", "command": set(var, val).to_string()});
    Reports { replica_mb: 120, ..Reports::default() }.send(&mut world);
    let first = world.ok(plan("erasure", "2+2"));
    assert!(first["bytes"] == 240_000_000 && map(&world).pool(SHARDS).is_none(), "{first}");
    world.ok(json!({"prefix": "plan apply", "id": first["id"]}));
    (0..2).for_each(|_| Reports::clean(&world, 60).send(&mut world));
    assert_eq!(world.ok(plan("erasure", "none"))["bytes"], 360_000_000);
    assert_eq!(world.ok(plan("erasure", "3+2"))["bytes"], 200_000_000);
    world.ok(plan("pg_num", "2"));
    let before = targets(&world);
    world.ok(set("erasure", "3+2"));
    assert_eq!(targets(&world).len(), 5);
    for profile in ["2+2", "none"] {
        world.ok(json!({"prefix": "plan revert"}));
        let get = world.ok(json!({"prefix": "osd pool get", "pool": "p", "var": "erasure"}));
        assert_eq!((get["erasure"].as_str(), &targets(&world)), (Some(profile), &before));
    }
}

#[test]
fn a_revert_to_smaller_shards_needs_only_their_room() {
    let mut world = coded(6, "4+2");
    (0..2).for_each(|_| Reports::clean(&world, 0).send(&mut world));
    world.ok(set("erasure", "2+1"));

    // A shard of 2+1 would take an empty OSD past the nearfull ratio, but one of 4+2 is half as large.
    let reports = Reports { shard_mb: 800, ..Reports::clean(&world, 0) };
    world.ok(json!({"prefix": "osd set-nearfull-ratio", "ratio": 0.7}));
    (0..2).for_each(|_| reports.send(&mut world));
    world.ok(json!({"prefix": "plan revert"}));
    assert_eq!(targets(&world).len(), 6);
}

#[test]
fn shards_follow_the_pools_rule_until_they_have_their_own() {
    let mut world = coded(3, "2+1");
    world.ok(json!({"prefix": nacre_admin::crush::RuleCreate::WORDS, "name": "other"}));
    for (command, rules) in [
        (set("rule", "other"), [1, 1]),
        (set("erasure_rule", "other"), [1, 1]),
        (set("rule", "0"), [0, 1]),
        (set("erasure_rule", "0"), [0, 0]),
        (json!({"prefix": "plan revert"}), [0, 1]),
    ] {
        world.ok(command);
        assert_eq!(Vec::from_iter(map(&world).pools().map(|(_, it)| it.rule)), rules);
    }
}

#[test]
fn a_profile_that_needs_a_drained_osd_is_refused() {
    let mut world = cluster(4);
    Reports::default().send(&mut world);
    world.ok(on("osd drain", 3));
    let refusal = world.command_at(0, set("erasure", "2+2")).message;
    assert!(refusal.contains("osd.3, which is drained"), "{refusal}");
}

#[test]
fn a_profile_and_its_size_change_together_or_not_at_all() {
    let mut world = cluster(5);
    let state = |world: &World| map(world).pool(CODED).map(|it| (it.size, it.erasure()));
    Reports { replica_mb: 1800, saved_mb: 1200, ..Reports::default() }.send(&mut world);
    refused(&mut world, set("erasure", "2+3,size=4"), "no room");
    assert_eq!(state(&world), Some((3, None)));
    Reports { replica_mb: 10, ..Reports::default() }.send(&mut world);
    world.ok(set("erasure", "2+3,size=4"));
    assert_eq!(state(&world), Some((4, "2+3".parse().ok())));
}

#[test]
fn a_size_and_a_min_size_change_together_or_not_at_all() {
    let mut world = cluster(5);
    let state = |world: &World| map(world).pool(CODED).map(|it| (it.size, it.min_size));
    Reports { replica_mb: 10, ..Reports::default() }.send(&mut world);
    world.ok(set("size", "4,min_size=3"));
    assert_eq!(state(&world), Some((4, 3)));

    refused(&mut world, set("size", "3,min_size=4"), "not between");
    refused(&mut world, set("size", "0,min_size=2"), "not between");
    refused(&mut world, set("size", "3,min_size=2,min_size=2"), "give a number");
    refused(&mut world, set("erasure", "9+2,size=3,min_size=2"), "9+2");
    let mut unconfirmed = set("size", "3,min_size=1");
    unconfirmed["yes"] = false.into();
    refused(&mut world, unconfirmed, "only once");
    assert_eq!(state(&world), Some((4, 3)));

    world.ok(set("erasure", "2+2,size=3,min_size=2"));
    assert_eq!(state(&world), Some((3, 2)));
}

fn free_mb(world: &mut World) -> u64 {
    world.ok(json!({"prefix": "df"}))["pools"][0]["stats"]["max_avail"].as_u64().unwrap()
        / 1_000_000
}

#[test]
fn df_promises_only_what_fits_during_a_conversion_and_with_a_host_away() {
    let mut world = coded(3, "2+1");
    let send = |world: &mut World| (0..2).for_each(|_| Reports::clean(world, 100).send(world));
    send(&mut world);
    assert_eq!(free_mb(&mut world), 2 * 840);

    // The 200 MB in stripes will take another 100 MB on each OSD.
    world.ok(set("erasure", "none"));
    send(&mut world);
    assert_eq!(free_mb(&mut world), 740);

    world.ok(set("erasure", "2+1"));
    world.ok(on("osd down", 2));
    send(&mut world);
    assert_eq!(free_mb(&mut world), 840);
}

#[test]
fn df_leaves_room_for_the_shards_of_compressed_replicas() {
    let mut world = cluster(3);
    let reports = Reports { replica_mb: 900, saved_mb: 600, ..Reports::default() };
    reports.send(&mut world);
    world.ok(set("erasure", "2+1"));
    (0..2).for_each(|_| reports.send(&mut world));

    // Each OSD has 300 MB now, and 450 MB afterwards.
    assert_eq!(free_mb(&mut world), 2 * (940 - 450));

    world.ok(on("osd down", 2));
    (0..2).for_each(|_| reports.send(&mut world));
    assert_eq!(free_mb(&mut world), 940 - 450);
}

#[test]
fn df_leaves_room_for_the_shards_of_replicas_on_other_disks() {
    let mut world = cluster(6);
    let members = map(&world).pg_members(PgId::new(CODED, 0)).to_vec();
    let ids = Vec::from_iter((0..6_u32).filter(|&id| members.iter().all(|osd| osd.0 != id)));
    world.ok(json!({"prefix": "osd crush set-device-class", "class": "slow", "ids": ids}));
    let create = nacre_admin::crush::RuleCreate::WORDS;
    world.ok(json!({"prefix": create, "name": "slow", "class": "slow"}));

    let reports = Reports { replica_mb: 300, ..Reports::default() };
    reports.send(&mut world);
    world.ok(set("erasure_rule", "slow"));
    world.ok(set("erasure", "2+1"));
    (0..2).for_each(|_| reports.send(&mut world));
    assert_eq!(free_mb(&mut world), 2 * 940 - 300);
}

#[test]
fn a_full_pool_may_be_converted_to_free_space() {
    let mut world = cluster(3);
    Reports { replica_mb: 960, ..Reports::default() }.send(&mut world);
    assert!(map(&world).lacks_space(CODED));
    world.ok(set("erasure", "2+1"));
}

#[test]
fn health_names_dead_space_when_it_matters_and_stripes_that_cannot_return() {
    let mut world = coded(3, "2+1");
    for (shard_mb, dead_mb, is_named) in [(500, 200, false), (900, 10, false), (900, 200, true)] {
        (0..2)
            .for_each(|_| Reports { dead_mb, ..Reports::clean(&world, shard_mb) }.send(&mut world));
        assert_eq!(check(&mut world, "POOL_DEAD_SPACE").contains("191 MiB of dead"), is_named);
    }

    let primary = map(&world).pg(PgId::new(CODED, 0)).unwrap().primary().unwrap().0;
    let lacking = Vec::from_iter((0..3).filter(|&osd| osd != primary));
    let reports =
        Reports { holders: vec![primary], lacking: lacking.clone(), ..Reports::default() };
    reports.send(&mut world);
    assert!(check(&mut world, "POOL_DATA_LOST").contains("pool 'p'"));
    world.ok(on("osd down", lacking[0]));
    assert_eq!(check(&mut world, "POOL_DATA_LOST"), "");
}

#[test]
fn three_hosts_hold_two_shards_each_also_after_a_drain() {
    let mut world = cluster(3);
    (3..9).for_each(|osd| _ = world.add_osd(&format!("h{}", osd % 3)));
    Reports::default().send(&mut world);
    refused(&mut world, set("erasure", "4+2"), "4+2,per_host=2 also works");
    refused(&mut world, set("erasure", "4+2,per_host=3"), "from 1 to 2");
    refused(&mut world, set("erasure", "6+2,per_host=2"), "needs 8 OSDs with at most 2 on a host");

    let said = world.command(set("erasure", "4+2,per_host=2")).message;
    assert!(
        said.contains("survives the loss of 1 host, and cannot be read with 2 hosts down"),
        "{said}"
    );
    let get = world.ok(json!({"prefix": "osd pool get", "pool": "p", "var": "erasure"}));
    assert_eq!(get["erasure"], "4+2,per_host=2");

    let hosts = |world: &World| {
        let mut hosts = Vec::from_iter(targets(world).into_iter().map(|osd| osd % 3));
        hosts.sort_unstable();
        hosts
    };
    assert_eq!(hosts(&world), [0, 0, 1, 1, 2, 2]);

    let drained = targets(&world)[0];
    Reports::clean(&world, 10).send(&mut world);
    world.ok(on("osd drain", drained));
    (0..10).for_each(|_| Reports::clean(&world, 10).send(&mut world));
    assert!(!targets(&world).contains(&drained));
    assert_eq!(hosts(&world), [0, 0, 1, 1, 2, 2]);

    world.ok(json!({"prefix": nacre_admin::crush::RuleCreate::WORDS, "name": "other"}));
    world.ok(json!({"prefix": nacre_admin::crush::RuleCreate::WORDS, "name": "third"}));
    for (setting, rule, followed) in
        [("rule", "third", "third"), ("erasure_rule", "other", "other"), ("rule", "third", "other")]
    {
        world.ok(set(setting, rule));
        let map = map(&world);
        let name = &map.crush().rule(map.pool(SHARDS).unwrap().rule).unwrap().name;
        assert_eq!(nacre_admin::erasure::ungrouped_rule(name), (followed, 2));
        assert_eq!(hosts(&world), [0, 0, 1, 1, 2, 2]);
    }

    // A profile without the setting must not keep two shards on a host.
    world.ok(set("erasure", "2+1"));
    assert_eq!(hosts(&world), [0, 1, 2]);
}

#[test]
fn a_rule_for_two_shards_on_a_host_is_refused_with_one_parity_shard() {
    let mut world = cluster(3);
    (3..6).for_each(|osd| _ = world.add_osd(&format!("h{}", osd % 3)));
    (0..2).for_each(|_| Reports::default().send(&mut world));
    world.ok(set("erasure", "2+1"));

    let words = "osd pool create-erasure";
    world.ok(json!({"prefix": words, "pool": "a", "erasure": "4+2,per_host=2", "pg_num": 1}));
    let get = world.ok(json!({"prefix": "osd pool get", "pool": "a", "var": "erasure_rule"}));
    let rule = get["erasure_rule"].as_str().unwrap();
    for var in ["erasure_rule", "rule"] {
        refused(&mut world, set(var, rule), "the loss of one host would lose data");
    }
}

#[test]
fn two_shards_of_a_lost_host_are_not_forecast_on_one_osd() {
    let mut world = cluster(4);
    (0..3).for_each(|host| _ = world.add_osd(&format!("h{host}")));
    (0..2).for_each(|_| Reports::default().send(&mut world));
    world.ok(set("erasure", "4+2,per_host=2"));

    // One OSD is spare, with 900 MB of room. A host's second shard has no place, so it needs none.
    for (shard_mb, is_short) in [(500, false), (920, true)] {
        let reports = Reports { k: Some(4), ..Reports::clean(&world, shard_mb) };
        (0..10).for_each(|_| reports.send(&mut world));
        let said = check(&mut world, "RECOVERY_NO_ROOM");
        assert_eq!(said.contains("p:shards"), is_short, "{said}");
    }
}

#[test]
fn shards_follow_a_rule_that_was_set_between_two_profiles() {
    let mut world = cluster(3);
    (3..6).for_each(|osd| _ = world.add_osd(&format!("h{}", osd % 3)));
    for profile in ["4+2,per_host=2", "none"] {
        (0..2).for_each(|_| Reports::default().send(&mut world));
        world.ok(set("erasure", profile));
    }
    (0..3).for_each(|_| Reports::default().send(&mut world));
    assert!(map(&world).pool(SHARDS).is_none());

    world.ok(json!({"prefix": nacre_admin::crush::RuleCreate::WORDS, "name": "other"}));
    world.ok(set("rule", "other"));
    world.ok(set("erasure", "2+1"));
    let other = map(&world).crush().rule_by_name("other").unwrap().id;
    assert_eq!(Vec::from_iter(map(&world).pools().map(|(_, it)| it.rule)), [other; 2]);
}

#[test]
fn osds_that_crush_puts_on_one_host_are_lost_together() {
    let mut world = cluster(6);
    for osd in 3..6 {
        let (name, location) = (format!("osd.{osd}"), json!({"host": format!("h{}", osd % 3)}));
        world.ok(
            json!({"prefix": "osd crush move", "name": name, "location": location, "yes": true}),
        );
    }

    let words = "osd pool create-erasure";
    let said = world.command(json!({"prefix": words, "pool": "a", "erasure": "4+2,per_host=2"}));
    assert!(said.message.contains("survives the loss of 1 host, and"), "{}", said.message);
}

#[test]
fn the_parts_of_a_profile_may_come_in_any_order() {
    let mut world = cluster(3);
    (3..6).for_each(|osd| _ = world.add_osd(&format!("h{}", osd % 3)));
    (0..2).for_each(|_| Reports::default().send(&mut world));
    let said = world.command(set("erasure", "4+2,size=3,per_host=2")).message;
    assert!(said.contains("has erasure 4+2,per_host=2 and size 3"), "{said}");

    let words = "osd pool create-erasure";
    let said = world.command(json!({"prefix": words, "pool": "a", "erasure": "2+1,size=3"}));
    assert!(said.message.contains("--size"), "{}", said.message);
}

#[test]
fn a_pool_says_if_it_cannot_be_read_with_m_hosts_down() {
    let mut world = cluster(6);
    let mut create = |pool, size| {
        let words = "osd pool create-erasure";
        let order =
            json!({"prefix": words, "pool": pool, "erasure": "4+2", "size": size, "min_size": 2});
        world.command(order).message
    };
    let said = create("a", 3);
    assert!(said.contains("cannot be read or written with 2 hosts down. A size of 4"), "{said}");
    assert!(!create("b", 4).contains("cannot"));
}
