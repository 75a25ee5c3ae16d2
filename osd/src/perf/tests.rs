//! Buckets, attribution to images, and the bound on their number.

use super::*;

fn write(perf: &mut PerfCounters, now: Instant, namespace: &str, name: &str) {
    let object = &ObjectId::new(PoolId(1), namespace, name).unwrap();
    let latency = Duration::from_millis(1);
    perf.client_op(
        now,
        &CompletedOp { object, write: true, bytes: 4096, latency, code: ErrorCode::Ok },
    );
}

#[test]
fn bucket_bounds_are_inclusive_and_an_absent_object_is_no_failure() {
    let mut perf = PerfCounters::default();
    let object = &ObjectId::new(PoolId(1), "", "o").unwrap();
    for (ns, code) in
        [(100_000, ErrorCode::NotFound), (100_001, ErrorCode::Ok), (u64::MAX, ErrorCode::Io)]
    {
        let latency = Duration::from_nanos(ns);
        perf.client_op(Instant(0), &CompletedOp { object, write: false, bytes: 0, latency, code });
    }
    let counters = perf.snapshot(true);
    assert!(matches!(counters.read_latency_buckets, [1, 1, 0, .., 0, 1]));
    assert_eq!((counters.client.reads, counters.client.writes, counters.failed_ops), (3, 0, 1));
}

#[test]
fn only_data_objects_count_for_an_image() {
    let mut perf = PerfCounters::default();
    let long = format!("a.0\x1e{}", "x".repeat(IMAGE_ID_BYTES_MAX + 1));
    for name in ["a.0\x1ea", "a.1\x1ea", "header.a\x1ea", "plain", &long] {
        write(&mut perf, Instant(0), "", name);
    }
    write(&mut perf, Instant(0), "tenant", "a.0\x1ea");
    let Counters { pools, images, .. } = perf.snapshot(true);
    let rows: Vec<_> =
        images.iter().map(|row| (&*row.namespace, &*row.id, row.io.writes)).collect();
    assert_eq!(perf.snapshot(false).images, []);
    assert_eq!(rows, [("", "a", 2), ("tenant", "a", 1)]);
    assert_eq!((pools[0].io.writes, pools[0].other_images.writes), (6, 1));
}

#[test]
fn a_full_table_keeps_busy_images_and_drops_idle_ones() {
    let mut perf = PerfCounters::default();
    for id in 0..IMAGES_MAX + 5 {
        write(&mut perf, Instant(0), "", &format!("t\x1e{id}"));
    }
    perf.prune(Instant(1), |_| true);
    let full = perf.snapshot(true);
    assert_eq!((full.images.len(), full.pools[0].other_images.writes), (IMAGES_MAX, 5));

    let later = Instant(0) + IMAGE_IDLE;
    write(&mut perf, later, "", "t\x1e0");
    perf.prune(later, |_| true);
    write(&mut perf, later, "", "t\x1e1");
    perf.prune(later + IMAGE_IDLE, |_| true);
    let pruned = perf.snapshot(true);
    let [busy, returned] = &pruned.images[..] else { panic!("{:?}", pruned.images) };
    assert_eq!((busy.generation, busy.io.writes), (full.images[0].generation, 2));
    assert!(returned.generation > full.images[1].generation && returned.io.writes == 1);

    perf.prune(later, |_| false);
    assert_eq!(perf.snapshot(true), Counters { pools: Vec::new(), images: Vec::new(), ..pruned });
}
