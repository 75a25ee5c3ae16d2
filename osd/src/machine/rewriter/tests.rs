//! The order in which PGs are walked.

use super::COMPRESS_PERIOD;
use crate::Osd;
use crate::objects::ops::testing::ModelStore;
use crate::testing::{Cluster, PG, POOL, object};
use nacre_maps::Pool;
use nacre_types::{OsdId, Outbox, PgId, PoolId};

const OSD: OsdId = OsdId(0);

/// One OSD with 2,000 bytes, in so many objects that each PG takes several units.
fn cluster(pg_num: u32) -> Cluster {
    let mut c = Cluster::new(1, 1, pg_num);
    for n in 0..200 {
        c.write(&object(&format!("o{n}")), 0, vec![1; 10]);
    }
    c.settle();
    c
}

fn osd(c: &mut Cluster) -> &mut Osd<ModelStore> {
    c.osds.get_mut(&OSD).unwrap()
}

fn compressed(mut pool: Pool) -> Pool {
    pool.options.insert(Pool::COMPRESSION_MODE.into(), "aggressive".into());
    pool
}

#[test]
fn a_pg_that_is_nominated_again_does_not_keep_the_others_back() {
    let mut c = cluster(4);
    let all = Vec::from_iter(c.map.pgs());
    osd(&mut c).core.shared.fragmented.extend(all);

    for _ in 0..1000 {
        osd(&mut c).core.shared.fragmented.insert(PG);
        c.turn();
    }
    assert!(osd(&mut c).core.shared.fragmented.iter().all(|&id| id == PG));
}

#[test]
fn an_order_that_outlasts_the_period_of_compression_ends() {
    let mut c = cluster(4);
    c.change(|map, step| {
        step.pools.insert(POOL, Some(compressed(map.pool(POOL).unwrap().clone())));
    });
    c.wait(30);

    let now = c.now;
    osd(&mut c).order_rewrite(now, &mut Outbox::new());
    let left = osd(&mut c).core.shared.fragmented.clone();
    assert!(left.len() < 4);
    osd(&mut c).nominate_compressed(now + COMPRESS_PERIOD);
    assert_eq!(osd(&mut c).core.shared.fragmented, left);

    c.run_until("the order is carried out", |c| c.osds[&OSD].defragmenting().pgs == 0);
    osd(&mut c).nominate_compressed(now + COMPRESS_PERIOD * 2);
    assert_eq!(osd(&mut c).core.shared.fragmented.len(), 4);
}

#[test]
fn a_paused_walk_does_not_keep_a_nearly_full_osd_from_compressing() {
    let mut c = cluster(1);
    c.disk(OSD).total_bytes = 2200;
    osd(&mut c).core.shared.budget.hours.paused_until_ms = 9_999_999_999_000;
    osd(&mut c).core.shared.fragmented.insert(PG);
    c.run_until("the walk has begun", |c| c.osds[&OSD].core.rewriter.walk.is_some());

    let other = PgId::new(PoolId(2), 0);
    c.change(|_, step| {
        step.pools.insert(other.pool, Some(compressed(Pool::new("q", 1, 1, 1, 0, step.epoch))));
    });
    c.run_until("the compressed PG has been walked, and the first one waits again", |c| {
        let core = &c.osds[&OSD].core;
        core.rewriter.compressed.contains_key(&other)
            && core.shared.fragmented.is_empty()
            && core.rewriter.walk == Some((PG, None))
    });
}

#[test]
fn the_walk_goes_on_behind_a_damaged_object_and_counts_it() {
    let mut c = cluster(1);
    let damaged = c.disk(OSD).objects.values_mut().step_by(50);
    damaged.for_each(|it| it.attrs.values_mut().for_each(|value| *value = vec![0xff; 3].into()));

    let now = c.now;
    osd(&mut c).order_rewrite(now, &mut Outbox::new());
    c.run_until("the order is carried out", |c| c.osds[&OSD].defragmenting().pgs == 0);
    assert_eq!(c.osds[&OSD].defragmenting().errors, 4);
}
