//! What `balancer status` and the progress say about moves that cannot advance.

use super::cluster::{Cluster, GIB};
use crate::balancer::{Usage, status};
use crate::draft::Draft;
use crate::plans::progress;
use nacre_admin::Answer;
use nacre_admin::balancer::Report;
use nacre_maps::Flag;
use nacre_types::OsdId;

fn report(cluster: &Cluster) -> Report {
    let mon = &cluster.mon;
    status::report(&Draft::new(&mon.state, 0), &Usage::new(mon.map(), &mon.memory, mon.now))
}

#[test]
fn a_drain_that_cannot_advance_says_why() {
    for reason in ["osd.1 is down", "osd.1 or its index would be over 90 %", "scrub errors"] {
        // With three hosts, only osd.1 can take the replicas of osd.0.
        let mut cluster = Cluster::new(&[&[1_u64, 1][..]; 3]);
        cluster.add_pool(0, 32, 4 * GIB);
        cluster.converge();
        let (flags, pgs) = (cluster.mon.map().flags(), cluster.pgs_on(0));
        cluster.mon.change(|_, step| step.flags = Some(flags.with(Flag::NoRebalance)));
        cluster.drain(0, true);
        assert_eq!(report(&cluster).blocked, []);
        let memory = &mut cluster.mon.memory;
        match reason {
            "osd.1 is down" => cluster.set_up(1, false),
            "scrub errors" => memory.pgs.values_mut().for_each(|one| one.stat.scrub_errors = 1),
            _ => memory.osds.get_mut(&OsdId(1)).unwrap().stats.used_bytes = 920 * GIB,
        }
        cluster.mon.change(|_, step| step.flags = Some(flags));
        assert_eq!(cluster.pgs_on(0), pgs);
        let blocked = report(&cluster).blocked;
        assert!(blocked.len() == 1 && blocked[0].reason.contains(reason), "{blocked:?}");
        assert_eq!((blocked[0].pgs, &blocked[0].first_pg), (pgs.len() as u64, &pgs[0].to_string()));
        let mon = &cluster.mon;
        let summary = progress::report(&mon.state, &mon.memory, mon.now).unwrap().summary();
        assert!(summary.contains(&format!("{} blocked", pgs.len())), "{summary}");

        cluster.set_up(1, true);
        cluster.converge();
        let after = report(&cluster);
        assert!(after.blocked.is_empty() && after.draining[0].done, "{after:?}");
    }
}

#[test]
fn a_drain_that_loses_its_last_destination_says_so() {
    let mut cluster = Cluster::new(&[&[1_u64][..]; 4]);
    cluster.add_pool(0, 32, 4 * GIB);
    cluster.drain(0, true);
    cluster.set_weight(1, 0);
    cluster.converge();
    let blocked = report(&cluster).blocked;
    assert!(blocked[0].pgs == 32 && blocked[0].reason.contains("no replacement for osd.0"));
}

#[test]
fn an_osd_that_fails_during_its_drain_is_not_drained_until_the_data_is_rebuilt() {
    let mut cluster = Cluster::standard();
    cluster.drain(0, true);
    let before = cluster.placement();
    cluster.set_up(0, false);
    cluster.report();
    let (pg, joining) = cluster.gained_since(&before)[0];
    let stat = &mut cluster.mon.memory.pgs.get_mut(&pg).unwrap().stat;
    stat.acting.retain(|&osd| osd != joining.0);
    stat.state = "active+undersized+degraded+remapped+backfilling".into();
    let during = report(&cluster);
    assert!(!during.draining[0].done && during.text().contains("safe-to-destroy"), "{during:?}");
    cluster.set_up(0, true);
    cluster.report();
    let memory = &mut cluster.mon.memory;
    memory.osds.get_mut(&OsdId(0)).unwrap().stats.replica_bytes.insert(pg.as_u64(), GIB);
    memory.pgs.get_mut(&pg).unwrap().stat.state = "down".into();
    assert!(!report(&cluster).draining[0].done, "it is back with the only copy");
    cluster.converge();
    assert!(report(&cluster).draining[0].done);
}
