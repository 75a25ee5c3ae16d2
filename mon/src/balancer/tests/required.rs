//! Moves that a change requires, and placements that the planner must leave alone.

use super::cluster::{Cluster, GIB};
use crate::balancer::{targets, user_upmaps};
use crate::placement;
use nacre_crush::{CrushMap, hash2};
use nacre_maps::{Flag, WEIGHT_IN};
use nacre_types::{OsdId, PgId, PoolId};

#[test]
fn out_replaces_one_member_at_once_and_in_restores_it() {
    let mut cluster = Cluster::standard();
    let (before, lost) = (cluster.placement(), cluster.pgs_on(3).len());
    cluster.set_up(3, false);
    assert_eq!(cluster.converge(), 0);
    cluster.set_weight(3, 0);
    cluster.assert_on_hosts(3);
    assert_eq!((cluster.gained_since(&before).len(), cluster.converge()), (lost, 0));
    cluster.set_weight(3, WEIGHT_IN);
    assert_eq!(cluster.pgs_on(3), [], "it is still down");
    cluster.set_up(3, true);
    assert_eq!(cluster.gained_since(&before), []);
    assert!(cluster.placement() == before);
}

#[test]
fn required_moves_need_neither_statistics_nor_the_balancer() {
    let mut cluster = Cluster::standard();
    cluster.switch(false);
    cluster.mon.change(|map, step| step.flags = Some(map.flags().with(Flag::NoRebalance)));
    cluster.mon.memory.pgs.clear();
    cluster
        .mon
        .commit(|draft| placement::edit(draft, |crush| crush.reweight_item("osd.0", 0.0)).unwrap());
    assert_eq!(cluster.pgs_on(0), []);
    for (size, copies) in [(4, 256), (2, 0)] {
        let before = cluster.placement();
        cluster.set_pool(|pool| pool.size = size);
        cluster.assert_on_hosts(size as usize);
        assert_eq!(cluster.gained_since(&before).len(), copies);
    }
}

#[test]
fn a_wider_failure_domain_moves_only_replicas_that_share_a_host() {
    let mut cluster = Cluster::new(&[&[1_u64, 1, 1][..]; 3]);
    let rule = cluster.add_rule("default", "osd", None);
    cluster.add_pool(rule, 256, GIB);
    cluster.converge();
    let before = cluster.placement();
    let unused =
        |osds: &Vec<OsdId>| (0..3).filter(|&host| osds.iter().all(|osd| osd.0 / 3 != host)).count();
    cluster.set_pool(|pool| pool.rule = 0);
    cluster.assert_on_hosts(3);
    cluster.converge();
    assert_eq!(cluster.gained_since(&before).len(), before.values().map(unused).sum::<usize>());
}

#[test]
fn an_unsupported_rule_is_left_to_crush() {
    let mut cluster = Cluster::standard();
    assert!(!cluster.mon.map().pg_upmap().is_empty());
    let steps = "choose firstn 2 type host\nstep choose firstn 2 type osd";
    let text = cluster.mon.map().crush().to_text().replace("chooseleaf firstn 0 type host", steps);
    cluster.mon.change(|_, step| step.crush = Some(CrushMap::parse(&text).unwrap()));
    cluster.converge();
    assert!(cluster.mon.map().pg_upmap().is_empty());
}

#[test]
fn level_one_has_no_balancer_and_its_upmaps_stay_the_users() {
    let mut cluster = Cluster::at_first_level(&[&[1_u64, 1][..]; 5]);
    let pg = PgId::new(cluster.add_pool(0, 256, GIB), 0);
    let osds = [0, 1, 2].map(OsdId);
    cluster.mon.change(|_, step| step.pg_upmap = [(pg, osds.to_vec())].into());
    cluster.set_weight(9, 0);
    assert_eq!((cluster.converge(), cluster.mon.map().pg_upmap().len()), (0, 1));
    assert_eq!(cluster.mon.state.movement.to_changes(), []);
    cluster.upgrade();
    cluster.converge();
    cluster.assert_even(0..9);
    assert_eq!(cluster.mon.map().pg_members(pg), osds);
}

#[test]
fn upmap_items_apply_to_a_pg_that_the_balancer_has_moved() {
    let mut cluster = Cluster::standard();
    let (pg, before) = cluster.mon.map().pg_upmap().clone().pop_first().unwrap();
    let to = OsdId(before[0].0 ^ 1);
    cluster.mon.commit(|draft| user_upmaps::set_items(draft, pg, vec![(before[0], to)]));
    cluster.converge();
    assert_eq!(cluster.mon.map().pg_members(pg), [to, before[1], before[2]]);
    cluster.mon.commit(|draft| user_upmaps::set_items(draft, pg, Vec::new()));
    assert_eq!(cluster.mon.map().pg_members(pg), before);
}

#[test]
fn overlapping_changes_keep_every_epoch_legal() {
    for seed in 0..6 {
        let mut cluster = Cluster::standard();
        for step in 0..60 {
            let draw = hash2(seed, step);
            // Three hosts always keep an OSD.
            let (osd, flag) =
                ([0, 1, 2, 3, 4, 6, 8][(draw >> 8) as usize % 7], draw >> 20 & 1 == 0);
            match draw % 8 {
                0 | 1 => cluster.set_weight(osd, (draw >> 24) % 3 * WEIGHT_IN / 2),
                2 => cluster.set_up(osd, flag),
                3 => cluster.drain(osd, flag),
                4 => cluster.switch(flag),
                5 => cluster.mon.state.movement = Default::default(),
                _ => cluster.report(),
            }
            cluster.mon.tick();
            cluster.assert_on_hosts(3);
            let map = cluster.mon.map();
            assert!(map.pg_upmap().values().flatten().all(|&osd| map.is_in(osd)));
        }
        for osd in 0..10 {
            cluster.set_up(osd, true);
            cluster.set_weight(osd, WEIGHT_IN);
            cluster.drain(osd, false);
        }
        cluster.switch(true);
        cluster.converge();
        cluster.assert_even(0..10);
        assert!(targets(&cluster.mon.state) == cluster.placement());
        cluster.mon.change(|_, step| step.pools = [(PoolId(1), None)].into());
        assert_eq!(cluster.mon.state.movement.to_changes(), []);
    }
}
