//! Passes of garbage collection: failures, lifecycle rules and large settings.

use super::*;

const GC: Gc = Gc {
    period: DAY,
    aged: Duration::ZERO,
    rules: Some(rules),
    day: DAY,
    repeats_lifecycle: false,
};

/// A document is the number of days after which objects expire.
fn rules(document: &str) -> std::result::Result<Vec<LifecycleRule>, String> {
    let days = document.parse().map_err(|_| "not a number")?;
    Ok(vec![LifecycleRule { expiry: Some(Expiry::Days(days)), ..LifecycleRule::default() }])
}

async fn set_rules(bucket: &Bucket, setting: &str) {
    let set = |record: &mut BucketRecord| {
        record.set(LIFECYCLE, Some(setting.into()));
        true
    };
    bucket.change(set).await.unwrap();
}

#[test]
fn a_log_that_has_outlived_its_rules_blocks_no_expiry() {
    let mut fake = Fake::new(1);
    let level = nacre_types::Level::NEWEST;
    fake.change_map(|step, map| step.flags = Some(map.flags().with_level(level)));
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let replicate = |is_on: bool| {
            move |record: &mut BucketRecord| {
                record.set(REPLICATION, is_on.then(|| "rules".to_owned()));
                true
            }
        };
        set_rules(&bucket, "0").await;
        bucket.change(replicate(true)).await.unwrap();
        bucket.sync_log().await.unwrap();
        put(&bucket, "pending", bytes("x")).await;
        for (is_on, expired) in [(true, 0), (false, 1)] {
            bucket.change(replicate(is_on)).await.unwrap();
            cluster.sleep(Duration::from_secs(2)).await;
            let gc = Gc { day: Duration::from_secs(1), repeats_lifecycle: true, ..GC };
            assert_eq!(store.collect(gc).await.unwrap().expired, expired);
        }
    });
}

#[test]
fn a_pass_goes_on_past_a_damaged_bucket_and_reports_it() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let damaged = store.create_bucket("a", "alice").await.unwrap();
        let intact = store.create_bucket("b", "alice").await.unwrap();
        put(&intact, "k", content(1, 100_000)).await;
        delete(&intact, "k").await;
        set_rules(&intact, "0").await;
        put(&intact, "old", bytes("x")).await;
        cluster.sleep(Duration::from_secs(1)).await;
        let names = &store.shared.names;
        let object = Object { size: 3, ..Object::default() };
        let damage = Put { key: bytes("a"), object, bytes: vec![0xff; 3].into(), ..Put::default() };
        let seen = names.tree.put(damage).await.unwrap().order;

        let report = store.collect(Gc { day: Duration::from_secs(1), ..GC }).await.unwrap();
        let failed: Vec<&str> = report.failures.iter().map(|(what, _)| &what[..]).collect();
        assert_eq!(failed, ["bucket 'a'", "lifecycle rules of bucket 'a'"]);
        assert_eq!((report.walked.blobs, report.expired), (1, 1));
        let status = store.gc_status().await.unwrap();
        assert!(status.failures[0].starts_with("bucket 'a': "), "{status:?}");
        assert!(status.finished_ms > 0 && status.complete_ms == 0, "{status:?}");
        assert!(store.walk(Duration::ZERO).await.is_err());

        names.put("a", &damaged.record, Some(seen)).await.unwrap();
        assert_eq!(store.collect(GC).await.unwrap().failures, []);
        let status = store.gc_status().await.unwrap();
        assert!(status.failures.is_empty() && status.complete_ms == status.finished_ms);
    });
}

#[test]
fn a_bucket_that_lacks_a_range_is_reported() {
    for is_first in [true, false] {
        let mut fake = Fake::new(6);
        let cluster = fake.cluster();
        fake.run(async {
            let store = store(&cluster).await;
            let bucket = store.create_bucket("b", "alice").await.unwrap();
            for key in ["a", "b", "c", "d"] {
                put(&bucket, key, bytes("x")).await;
            }
            bucket.split_at(&bytes("c")).await.unwrap();
            let range = if is_first { 0 } else { bucket.tree.header(0).await.unwrap().next };
            assert_eq!(range == 0, is_first);
            bucket.tree.range(range).remove().await.unwrap();
            let failures = store.collect(GC).await.unwrap().failures;
            assert!(matches!(&failures[..], [(what, _)] if what == "bucket 'b'"), "{failures:?}");
        });
    }
}

#[test]
fn real_days_end_at_midnight() {
    let day_ms = DAY.as_millis() as u64;
    let calendar = Calendar { now_ms: 0, day: DAY };
    assert_eq!([day_ms, day_ms + 1].map(|at| calendar.after(at, 2)), [3 * day_ms, 4 * day_ms]);
}

#[test]
fn rules_are_applied_once_a_day_unless_they_change() {
    let mut fake = Fake::new(2);
    let cluster = fake.cluster();
    let gc = Gc { day: Duration::from_secs(10), ..GC };
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        put(&bucket, "k", bytes("x")).await;
        set_rules(&bucket, "2").await;
        assert_eq!(store.collect(gc).await.unwrap().expired, 0);
        cluster.sleep(3 * gc.day).await;
        assert_eq!(store.collect(gc).await.unwrap().expired, 0);
        set_rules(&bucket, "1").await;
        assert_eq!(store.collect(gc).await.unwrap().expired, 1);
    });
}

#[test]
fn a_full_pool_expires_objects() {
    let mut fake = Fake::new(3);
    let cluster = fake.cluster();
    let gc = Gc { day: Duration::from_secs(10), ..GC };
    let store = fake.run(async {
        let store = store(&cluster).await;
        store.collect(gc).await.unwrap();
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        put(&bucket, "k", content(1, 100_000)).await;
        set_rules(&bucket, "1").await;
        cluster.sleep(2 * gc.day).await;
        store
    });
    fake.full = true;
    let report = fake.run(store.collect(gc)).unwrap();
    assert_eq!((report.expired, report.walked.blobs, report.failures), (1, 1, vec![]));
}

#[test]
fn the_rule_that_keeps_fewer_versions_decides() {
    let mut fake = Fake::new(4);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let created = store.create_bucket("b", "alice").await.unwrap();
        created.set_versioning(nacre_index::Versioning::Enabled).await.unwrap();
        let bucket = store.bucket("b").await.unwrap();
        for _ in 0..40 {
            put(&bucket, "k", bytes("x")).await;
        }
        let keep = |noncurrent_kept| LifecycleRule {
            noncurrent_days: Some(1),
            noncurrent_kept,
            ..LifecycleRule::default()
        };
        let calendar = Calendar { now_ms: u64::MAX, day: DAY };
        assert_eq!(bucket.apply_lifecycle(&[keep(5), keep(2)], calendar).await, Ok(37));
    });
}

#[test]
fn a_large_setting_stays_while_it_is_new_or_in_use() {
    let mut fake = Fake::new(5);
    let cluster = fake.cluster();
    let documents =
        |fake: &Fake| left(fake).iter().filter(|name| name.starts_with("document.")).count();
    let store = fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        for document in ["1", "2"] {
            set_rules(&bucket, &bucket.store_document(document).await.unwrap()).await;
        }
        store.collect(GC).await.unwrap();
        store
    });
    assert_eq!(documents(&fake), 2);
    fake.pass(crate::writer::KEEP + Duration::from_secs(1));
    fake.run(async {
        assert_eq!(store.collect(GC).await.unwrap().failures, []);
        let fresh = super::store(&cluster).await;
        let record = fresh.bucket("b").await.unwrap().record;
        assert_eq!(fresh.document(&record, LIFECYCLE).await.unwrap().as_deref(), Some("2"));
    });
    assert_eq!(documents(&fake), 1);
}

#[test]
fn a_pass_removes_many_blobs_at_once() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let (blobs, most) = fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        for key in (0..200).map(|n| n.to_string()) {
            put(&bucket, &key, vec![1; 20_000].into()).await;
            delete(&bucket, &key).await;
        }
        let (mut walk, mut most) = (std::pin::pin!(store.walk(Duration::ZERO)), 0);
        let walked = std::future::poll_fn(|cx| {
            let poll = walk.as_mut().poll(cx);
            most = most.max(cluster.inflight().0);
            poll
        });
        (walked.await.unwrap().blobs, most)
    });
    assert_eq!(blobs, 200);
    assert!((32..=512).contains(&most), "{most} requests were under way");
}
