//! When queued moves start.

use super::cluster::{Cluster, GIB};
use crate::balancer::targets;
use crate::leader::Memory;
use crate::service::Service;
use nacre_maps::Flag;
use nacre_types::OsdId;

#[test]
fn an_osd_receives_one_pg_at_a_time_also_after_a_change_of_leader() {
    let mut cluster = Cluster::standard();
    cluster.add_disks("default", 5, "hdd", &[1]);
    let planned = targets(&cluster.mon.state);
    cluster.mon.tick();
    assert_eq!(cluster.pgs_on(10).len(), 1);
    cluster.mon.state = Service::decode(cluster.mon.state.encode()).unwrap();
    cluster.mon.memory = Memory::new(cluster.mon.now);
    cluster.mon.tick();
    assert_eq!(cluster.pgs_on(10).len(), 1);
    cluster.report();
    (0..3).for_each(|_| cluster.mon.tick());
    assert_eq!(cluster.pgs_on(10).len(), 2);
    cluster.converge();
    assert!(cluster.placement() == planned);
}

#[test]
fn at_most_a_twentieth_of_the_data_is_under_way() {
    let mut cluster = Cluster::standard();
    cluster.mon.commit(|draft| {
        draft.set_config("mon", "mon_balancer_max_moves_per_osd", Some("64".into()))
    });
    cluster.add_disks("default", 5, "hdd", &[2]);
    let share = cluster.bytes_on(10) / (0..11).map(|osd| cluster.bytes_on(osd)).sum::<f64>();
    assert!((0.045..=0.05).contains(&share), "{share}");
}

#[test]
fn few_small_pgs_move_at_once_while_clients_are_busy() {
    let started = |read_ops: u64| {
        let mut cluster = Cluster::standard();
        cluster.bytes.values_mut().for_each(|bytes| *bytes = 8 << 20);
        cluster.converge();
        cluster.mon.memory.osds.get_mut(&OsdId(1)).unwrap().rate.read_ops = read_ops;
        let count = cluster.pgs_on(0).len();
        cluster.drain(0, true);
        count - cluster.pgs_on(0).len()
    };
    assert_eq!(started(0), 16);
    assert!((1..=8).contains(&started(1000)));
}

#[test]
fn moves_wait_for_flags_and_for_a_destination_that_is_down_or_nearly_full() {
    let mut cluster = Cluster::standard();
    let flags = cluster.mon.map().flags();
    cluster.mon.change(|_, step| step.flags = Some(flags.with(Flag::NoRebalance)));
    cluster.add_disks("default", 5, "hdd", &[1]);
    assert_eq!(cluster.converge(), 0);
    cluster.mon.memory.osds.get_mut(&OsdId(10)).unwrap().stats.used_bytes = 870 * GIB;
    cluster.mon.change(|_, step| step.flags = Some(flags));
    cluster.set_up(10, false);
    cluster.converge();
    assert_eq!(cluster.pgs_on(10), []);
    cluster.set_up(10, true);
    cluster.converge();
    cluster.assert_even(0..11);
}

#[test]
fn a_drain_goes_first_and_ignores_the_limits_once_its_osd_is_down() {
    let mut cluster = Cluster::standard();
    let (flags, count) = (cluster.mon.map().flags(), cluster.pgs_on(0).len());
    cluster.mon.change(|_, step| step.flags = Some(flags.with(Flag::NoRebalance)));
    cluster.add_disks("default", 0, "hdd", &[3]);
    cluster.drain(0, true);
    cluster.report();
    cluster.mon.change(|_, step| step.flags = Some(flags));
    assert_eq!(cluster.pgs_on(0).len(), count - 1);
    cluster.set_up(0, false);
    assert_eq!(cluster.pgs_on(0), []);
}

#[test]
fn a_backfill_that_finds_no_space_is_redirected() {
    let mut cluster = Cluster::standard();
    let before = cluster.placement();
    cluster.set_weight(0, 0);
    let (pg, full) = cluster.gained_since(&before)[0];
    cluster.report();
    cluster.mon.memory.osds.get_mut(&full).unwrap().stats.used_bytes = 950 * GIB;
    let stat = &mut cluster.mon.memory.pgs.get_mut(&pg).unwrap().stat;
    stat.acting.retain(|&osd| osd != full.0);
    stat.state = "active+undersized+degraded+remapped+backfill_toofull".into();
    cluster.mon.tick();
    assert!(!cluster.pgs_on(full.0).contains(&pg));
    cluster.assert_on_hosts(3);
}

#[test]
fn a_reweight_relieves_a_full_osd_although_all_others_are_nearly_full() {
    let mut cluster = Cluster::standard();
    let count = cluster.pgs_on(0).len();
    for (id, report) in &mut cluster.mon.memory.osds {
        report.stats.used_bytes = if id.0 == 0 { 980 * GIB } else { 880 * GIB };
    }
    cluster.set_weight(0, nacre_maps::WEIGHT_IN / 2);
    assert_eq!(cluster.pgs_on(0).len(), count - 1);
}

#[test]
fn an_osd_with_a_full_index_gets_no_replica() {
    let mut cluster = Cluster::standard();
    let before = cluster.placement();
    let host = nacre_wire::messages::HostState { dir_total_bytes: 20 * GIB, ..Default::default() };
    cluster.mon.memory.osds.get_mut(&OsdId(1)).unwrap().stats.host = Some(host);
    cluster.set_weight(0, 0);
    cluster.assert_on_hosts(3);
    assert!(cluster.gained_since(&before).iter().all(|(_, osd)| osd.0 != 1));
}

#[test]
fn backfills_without_space_hold_up_no_other_move() {
    let mut cluster = Cluster::standard();
    let count = cluster.pgs_on(0).len();
    for pg in cluster.pgs_on(1) {
        let stat = &mut cluster.mon.memory.pgs.get_mut(&pg).unwrap().stat;
        stat.acting.retain(|&osd| osd != 1);
        stat.state = "active+undersized+degraded+remapped+backfill_toofull".into();
    }
    cluster.drain(0, true);
    assert_eq!(cluster.pgs_on(0).len(), count - 1);
}

#[test]
fn a_pg_with_scrub_errors_is_not_planned_for_balance() {
    let mut cluster = Cluster::standard();
    let before = cluster.placement();
    cluster.mon.memory.pgs.values_mut().for_each(|report| report.stat.scrub_errors = 1);
    cluster.add_disks("default", 5, "hdd", &[1]);
    assert!(targets(&cluster.mon.state) == before);
    cluster.converge();
    cluster.assert_even(0..11);
}

#[test]
fn a_required_move_of_a_pg_with_scrub_errors_keeps_its_other_replicas() {
    for is_on in [true, false] {
        let mut cluster = Cluster::standard();
        cluster.mon.change(|map, step| step.flags = Some(map.flags().with(Flag::NoRebalance)));
        cluster.switch(is_on);
        (5..8).for_each(|host| cluster.add_disks("default", host, "hdd", &[4]));
        let (before, count) = (cluster.placement(), cluster.pgs_on(0).len());
        cluster.mon.memory.pgs.values_mut().for_each(|report| report.stat.scrub_errors = 1);
        cluster.set_weight(0, 0);
        assert_eq!(cluster.gained_since(&before).len(), count);
    }
}

#[test]
fn a_change_that_was_planned_again_is_completed_with_the_balancer_off() {
    let mut cluster = Cluster::standard();
    cluster.add_disks("default", 5, "hdd", &[1]);
    for (pg, bytes) in &mut cluster.bytes {
        *bytes += u64::from(pg.seed % 3) * GIB / 2;
    }
    cluster.report();
    let planned = targets(&cluster.mon.state);
    cluster.add_rule("default", "osd", None);
    assert!(targets(&cluster.mon.state) != planned);
    cluster.switch(false);
    cluster.converge();
    let mean = (0..11).map(|osd| cluster.bytes_on(osd)).sum::<f64>() / 11.0;
    assert!(cluster.bytes_on(10) >= 0.97 * mean);
}
