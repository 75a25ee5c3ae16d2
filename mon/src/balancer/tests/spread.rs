//! Where balancing ends.

use super::cluster::{Cluster, GIB};
use nacre_crush::hash2;
use nacre_maps::WEIGHT_IN;
use nacre_types::{OsdId, PgId, PoolId};

#[test]
fn disks_of_mixed_sizes_fill_evenly() {
    for seed in 0..8 {
        let mut cluster = Cluster::new(&[]);
        for host in 0..6_u32 {
            let size = |disk: u32| [1, 2, 4, 8][hash2(seed, host * 2 + disk) as usize % 4];
            cluster.add_disks("default", host as usize, "hdd", &[8, size(0), size(1)]);
        }
        cluster.add_pool(0, 512, 16 * GIB);
        cluster.add_pool(0, 64, 2 * GIB);
        cluster.converge();
        cluster.assert_even(0..18);
        cluster.assert_on_hosts(3);
    }
}

#[test]
fn three_unequal_hosts_are_each_balanced() {
    let mut cluster = Cluster::new(&[&[1, 2], &[4, 8, 1], &[2, 2, 4]]);
    cluster.add_pool(0, 256, 4 * GIB);
    cluster.converge();
    [0..2, 2..5, 5..8].into_iter().for_each(|host| cluster.assert_even(host));
}

#[test]
fn classes_and_roots_keep_their_own_data() {
    let mut cluster = Cluster::new(&[&[2_u64][..]; 5]);
    (0..5).for_each(|host| cluster.add_disks("default", host, "ssd", &[1]));
    (5..10).for_each(|host| cluster.add_disks("other", host, "ssd", &[1]));
    for (root, class) in [("default", Some("hdd")), ("default", Some("ssd")), ("other", None)] {
        let rule = cluster.add_rule(root, "host", class);
        cluster.add_pool(rule, 128, 2 * GIB);
    }
    cluster.converge();
    for osd in 0..15 {
        assert!(cluster.pgs_on(osd).iter().all(|pg| pg.pool == PoolId(1 + osd / 5)));
    }
    [0..5, 5..10, 10..15].into_iter().for_each(|osds| cluster.assert_even(osds));
    // A pool on both classes levels them.
    cluster.add_pool(0, 256, 4 * GIB);
    cluster.converge();
    cluster.assert_even(0..10);
}

#[test]
fn a_new_pool_starts_balanced() {
    let mut cluster = Cluster::new(&[&[1_u64][..]; 4]);
    cluster.add_pool(0, 64, 0);
    assert!((0..4).all(|osd| (47..=49).contains(&cluster.pgs_on(osd).len())));
    assert_eq!(cluster.converge(), 0);
}

#[test]
fn a_new_host_gets_its_share_of_each_pool_and_of_the_primaries() {
    let mut cluster = Cluster::standard();
    cluster.add_pool(0, 128, GIB / 4);
    cluster.add_pool(0, 128, 0);
    cluster.converge();
    let before = cluster.placement();
    cluster.add_disks("default", 5, "hdd", &[1, 1]);
    let copies = cluster.gained_since(&before).len() + cluster.converge();
    assert_eq!(copies, cluster.pgs_on(10).len() + cluster.pgs_on(11).len());
    cluster.assert_even(0..12);
    for (pool, share) in [(1, 64), (2, 32), (3, 32)] {
        let mut pgs = cluster.pgs_on(10);
        pgs.retain(|pg| pg.pool == PoolId(pool));
        assert!(pgs.len().abs_diff(share) <= share / 4, "{} PGs of pool {pool}", pgs.len());
        pgs.retain(|&pg| cluster.mon.map().pg_members(pg)[0] == OsdId(10));
        assert!(
            pgs.len().abs_diff(share / 3) <= share / 8,
            "{} primaries of pool {pool}",
            pgs.len()
        );
    }
}

#[test]
fn children_of_a_split_move_to_idle_osds() {
    for is_on in [true, false] {
        let mut cluster = Cluster::new(&[&[1_u64, 1][..]; 5]);
        cluster.add_pool(0, 1, 0);
        cluster.switch(is_on);
        cluster.set_pool(|pool| pool.pg_num = 256);
        cluster.bytes = (0..256).map(|seed| (PgId::new(PoolId(1), seed), GIB)).collect();
        cluster.report();
        cluster.set_pool(|pool| pool.pgp_num = 256);
        cluster.converge();
        cluster.assert_even(0..10);
    }
}

#[test]
fn sizes_that_fluctuate_move_nothing_back_and_forth() {
    let mut cluster = Cluster::standard();
    let (sizes, mut copies) = (cluster.bytes.clone(), Vec::new());
    for round in 0..20 {
        for (pg, bytes) in &mut cluster.bytes {
            *bytes = sizes[pg] * u64::from(90 + hash2(pg.seed, round % 2) % 20) / 100;
        }
        copies.push(cluster.converge());
    }
    assert_eq!(copies[4..], [0; 16], "{copies:?}");
}

#[test]
fn when_it_is_off_only_weight_changes_move_data() {
    let mut cluster = Cluster::standard();
    cluster.switch(false);
    for pg in cluster.pgs_on(0) {
        cluster.bytes.insert(pg, 6 * GIB);
    }
    assert_eq!(cluster.converge(), 0);
    let before = cluster.bytes_on(9);
    // The change outlasts missing statistics.
    cluster.mon.memory.pgs.clear();
    cluster.set_weight(9, WEIGHT_IN / 2);
    cluster.converge();
    assert!((0.45..0.6).contains(&(cluster.bytes_on(9) / before)));
    cluster.set_weight(9, WEIGHT_IN);
    cluster.switch(true);
    cluster.converge();
    cluster.assert_even(0..10);
}

#[test]
fn few_large_pgs_are_swapped() {
    for pg_num in [24, 32, 48] {
        let mut cluster = Cluster::new(&[&[1_u64, 2][..]; 4]);
        cluster.add_pool(0, pg_num, 32 * GIB);
        cluster.converge();
        cluster.assert_even(0..8);
        cluster.assert_on_hosts(3);
    }
}

#[test]
fn sparse_and_omap_pools_beside_a_dense_one_count_as_what_they_allocate() {
    let mut cluster = Cluster::new(&[&[1_u64, 2][..]; 5]);
    let [_, thin, omap] =
        [(128, 8 * GIB), (256, 2 * GIB), (32, 0)].map(|(pgs, mean)| cluster.add_pool(0, pgs, mean));
    for (&pg, &bytes) in &cluster.bytes {
        if pg.pool == thin {
            cluster.sizes.insert(pg, bytes * u64::from(98 + hash2(pg.seed, 3) % 5));
        } else if pg.pool == omap {
            cluster.sizes.insert(pg, GIB);
        }
    }
    cluster.converge();
    cluster.assert_even(0..10);
    // By their sizes, the thin PGs would not fit.
    cluster.drain(9, true);
    cluster.converge();
    assert_eq!(cluster.pgs_on(9), []);
    cluster.assert_even(0..9);
}

#[test]
fn the_empty_pgs_of_a_pool_with_data_are_spread_by_count() {
    let mut cluster = Cluster::new(&[&[1_u64][..]; 6]);
    cluster.add_pool(0, 128, 32 * GIB);
    cluster.bytes.iter_mut().filter(|(pg, _)| pg.seed >= 8).for_each(|(_, bytes)| *bytes = 0);
    cluster.converge();
    for (is_draining, osds) in [(true, 5), (false, 6)] {
        cluster.drain(5, is_draining);
        cluster.converge();
        for osd in 0..osds {
            let empty = cluster.pgs_on(osd).iter().filter(|pg| pg.seed >= 8).count();
            assert!(empty.abs_diff(360 / osds as usize) <= 2, "osd.{osd} has {empty}");
        }
    }
}
