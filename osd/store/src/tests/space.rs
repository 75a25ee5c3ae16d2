//! A mount reads the stored free space, and trusts it only if it is whole.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use crate::allocator::Segment;
use crate::index::keys;
use crate::testing::SimKv;
use crate::{Kv as _, KvOp, ObjectStore as _, Store, fsck, space};
use nacre_types::{Level, ObjectId, PoolId};
use nacre_wire::Transaction;

fn churn(host: &mut Host, transactions: usize) {
    for _ in 0..transactions {
        let transaction = host.random_transaction(8, 200 << 10);
        host.submit(transaction);
        (0..host.rng.below(8)).for_each(|_| _ = host.step());
    }
}

fn rows(kv: &SimKv, range: (&[u8], &[u8])) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let collect = &mut |key: &[u8], value: &[u8]| {
        rows.push((key.to_vec(), value.to_vec()));
        true
    };
    kv.scan(range.0, range.1, collect).unwrap();
    rows
}

/// Whether the mount that has just happened had a map, which must then be that of a scan.
fn is_stored(host: &mut Host) -> bool {
    let superblock = host.store().superblock().clone();
    let Some(stored) = space::load(&host.kv, &superblock, &(0..0)).unwrap() else { return false };
    let truth = space::scan(&mut host.kv, &superblock, &(0..0)).unwrap();
    assert!(stored.free.iter().eq(truth.free.iter()));
    assert_eq!(stored.omaps.bytes, truth.omaps.bytes);
    true
}

#[test]
fn the_stored_map_is_exact_after_every_crash_and_its_log_is_bounded() {
    for seed in 0..12 {
        let mut host = Host::newest(seed, capacity(), tiny());
        for _ in 0..15 {
            churn(&mut host, 20);
            host.crash();
            assert!(is_stored(&mut host));
            assert!(rows(&host.kv, keys::SPACE_LOG).len() < 120, "seed {seed}");
        }
    }
}

#[test]
fn an_idle_store_is_converted_and_survives_a_crash_at_every_step_of_that() {
    for steps in 0.. {
        let mut host = Host::new(steps, capacity(), tiny());
        host.store().require_level(Level::new(3));
        churn(&mut host, 12);
        host.settle();
        assert_eq!(rows(&host.kv, (b"E", b"H")), []);

        host.store().require_level(Level::NEWEST);
        host.store().reclaim();
        let has_ended = !(0..steps).all(|_| host.step());
        host.crash();
        assert!(is_stored(&mut host) || !has_ended);

        host.store().require_level(Level::NEWEST);
        host.store().reclaim();
        host.fsck();
        assert!(is_stored(&mut host));
        if has_ended {
            break;
        }
    }
}

#[test]
fn a_mount_reads_no_extent_map_and_no_onode() {
    let mut host = Host::newest(1, capacity(), tiny());
    churn(&mut host, 30);
    host.fsck();
    let usage = host.store().usage();

    // A scan would refuse this store, and one of the onodes would lose the sums.
    host.store = None;
    let garbage = [keys::SHARDS, keys::ONODES].into_iter().flat_map(|range| rows(&host.kv, range));
    let garbage = garbage.map(|(key, _)| KvOp::Put { key, value: vec![0xff].into() }).collect();
    host.kv.write(garbage).unwrap();
    host.mount();
    assert!(usage.used_bytes > 0);
    assert_eq!(host.store().usage(), usage);
    assert_eq!(host.store().allocated_bytes(PG, 1), Some(usage.used_bytes));
}

#[test]
fn a_damaged_map_is_reported_and_rebuilt() {
    let damages: [fn(&SimKv) -> KvOp; 5] = [
        |_| KvOp::Put { key: keys::SPACE_MARKER.to_vec(), value: vec![0xff].into() },
        |_| KvOp::Delete { key: keys::row(keys::SEGMENTS, 3) },
        |_| KvOp::Put { key: keys::row(keys::SPACE_LOG, 1 << 40), value: vec![1, 3].into() },
        |kv| KvOp::Delete { key: rows(kv, keys::SUMS).remove(0).0 },
        // This row is well formed, and has the journal as free.
        |_| {
            let mut segment = Segment::used(128);
            segment.set(0, 128, true);
            KvOp::Put { key: keys::row(keys::SEGMENTS, 1), value: segment.encode() }
        },
    ];
    for (damage, is_checked) in damages.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut host = Host::newest(2, capacity(), tiny());
        let mut t = Transaction::new(PG);
        t.write(&object(0), 0, random_data(&mut host.rng, 0, 900_000));
        host.submit(t);
        host.settle();
        host.store.take().unwrap().unmount(&mut host.disk).unwrap();
        host.kv.write(vec![damage(&host.kv)]).unwrap();

        if is_checked {
            let errors = fsck(&mut host.disk, &mut host.kv, false).errors;
            assert!(errors.len() == 1 && errors[0].to_string().contains("rebuilds"), "{errors:?}");
        }
        host.store = Some(Store::mount(&mut host.disk, host.kv.clone(), tiny()).unwrap());
        assert_eq!(host.store().space_defect().is_some(), !is_checked);
        churn(&mut host, 10);
        host.fsck();
        host.compare();
        assert!(is_stored(&mut host));
    }
}

#[test]
fn a_temporary_clone_that_outlives_a_crash_is_still_charged_to_its_pg() {
    let (mut host, temp) =
        (Host::newest(1, capacity(), tiny()), ObjectId::new(PoolId(9), "", "t").unwrap());
    let mut t = Transaction::new(PG);
    t.write(&object(0), 0, random_data(&mut host.rng, 0, 40_960));
    t.clone_data(&object(0), &temp);
    t.write(&temp, 0, random_data(&mut host.rng, 0, 8192));
    host.submit(t);
    host.settle();
    host.crash();

    let mut t = Transaction::new(PG);
    t.remove(&temp);
    host.submit(t);
    assert_eq!(host.store().allocated_bytes(PG, 1), Some(40_960));
}

#[test]
fn a_read_has_the_patches_from_before_the_mount_merged() {
    let mut host = Host::newest(1, capacity(), tiny());
    for (offset, length) in [(0, 65_536), (100, 10)] {
        let mut t = Transaction::new(PG);
        t.write(&object(0), offset, random_data(&mut host.rng, offset, length));
        host.submit(t);
        // The merge's read is lost, as in a crash.
        host.store().merges = Default::default();
        host.settle();
    }
    let patched = |host: &mut Host| {
        host.fsck();
        fsck(&mut host.disk, &mut host.kv.copy(), false).blocks_patched
    };
    assert_eq!(patched(&mut host), 1);
    host.compare();
    host.store().reclaim();
    assert_eq!(patched(&mut host), 0);
}
