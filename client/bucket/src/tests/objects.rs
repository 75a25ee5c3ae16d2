//! Objects, listings, copies.

use super::*;
use nacre_index::{Condition, Deletion};

#[test]
fn what_is_put_is_read_whatever_its_size() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let sizes = [0, 1, 16 << 10, (16 << 10) + 1, 4 << 20, (4 << 20) + 1, (9 << 20) + 5];
        for (at, size) in sizes.into_iter().enumerate() {
            let content = content(at as u8, size);
            put(&bucket, "k", content.clone()).await;
            assert!(read(&bucket, "k").await.unwrap() == content, "{size} bytes");
        }
        let got = got(&bucket, "k").await.unwrap();
        let whole = content(6, (9 << 20) + 5);
        for range in
            [0..1, (4 << 20) - 1..(4 << 20) + 1, 100..(9 << 20), (9 << 20) + 4..(9 << 20) + 5]
        {
            let part = read_range(&bucket, &got, range.clone()).await.unwrap();
            assert!(part == whole[range.start as usize..range.end as usize], "{range:?}");
        }
        assert_eq!(delete(&bucket, "k").await.outcome, Deletion::Removed);
        assert_eq!(delete(&bucket, "k").await.outcome, Deletion::NotFound);
        assert!(read(&bucket, "k").await.unwrap_err().is(Reason::NotFound));
        clear(&store).await;
    });
    assert_eq!(left(&fake).len(), 1, "only the bucket's range: {:?}", left(&fake));
}

#[test]
fn a_writer_that_gives_up_leaves_nothing_and_shows_nothing() {
    let mut fake = Fake::new(2);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let place = Place::Key(bucket.clone(), bytes("k"));
        put(&bucket, "k", bytes("old")).await;
        let mut writer = place.write(5 << 20, None).await.unwrap();
        writer.push(content(1, 5 << 20)).await.unwrap();
        assert_eq!(read(&bucket, "k").await.unwrap(), b"old");
        assert!(matches!(writer.push(bytes("x")).await, Err(Error::Length { .. })));
        drop(writer);
        let mut short = place.write(5 << 20, None).await.unwrap();
        short.push(content(1, 1 << 20)).await.unwrap();
        assert!(matches!(short.put(Put::default()).await, Err(Error::Length { .. })));
        // A condition that fails is told before any byte is sent.
        let absent = Condition { if_none_match: vec![bytes("*")], ..Condition::default() };
        let refused = place.write(5 << 20, Some(absent)).await.err().unwrap();
        assert!(refused.is(Reason::ConditionFailed));
        tended(&store, cluster.sleep(Duration::from_secs(1))).await;
        assert_eq!(read(&bucket, "k").await.unwrap(), b"old");
        assert_eq!(store.walk(Duration::ZERO).await.unwrap().blobs, 2);
    });
    assert_eq!(left(&fake).len(), 1, "{:?}", left(&fake));
}

/// As if its gateway had been killed: nobody says that the blob is given up.
#[test]
fn a_writer_that_died_is_found_by_the_walk_and_cannot_come_back() {
    let mut fake = Fake::new(3);
    let cluster = fake.cluster();
    let (store, writer) = fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let place = Place::Key(bucket, bytes("k"));
        let mut writer = place.write(5 << 20, None).await.unwrap();
        writer.push(content(1, 5 << 20)).await.unwrap();
        assert_eq!(store.walk(Duration::ZERO).await.unwrap().blobs, 0, "it may be alive");
        (store, writer)
    });
    fake.pass(Duration::from_secs(3601));
    fake.run(async {
        assert_eq!(store.walk(Duration::ZERO).await.unwrap().blobs, 1);
        assert!(writer.put(Put::default()).await.unwrap_err().is(Reason::NoIntent));
    });
}

#[test]
fn ranges_split_under_many_keys_and_lists_do_not_notice() {
    let mut fake = Fake::new(4);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let key = |at: usize| format!("{}/{:04}", ["a", "b", "c"][at % 3], at * 7 % 1500);
        let filled = async {
            for at in 0..1500 {
                put(&bucket, &key(at), content(at as u8, 15_000)).await;
            }
            cluster.sleep(Duration::from_secs(1)).await;
        };
        tended(&store, filled).await;
        let mut keys: Vec<String> = (0..1500).map(key).collect();
        keys.sort();
        let map = cluster.pool("rbd").await.unwrap().object(format!("{}.map", bucket.tree.name()));
        assert!(map.omap("").await.unwrap().len() > 1, "it has split twice");
        // A handle that knows nothing of it.
        let other = Store::open(cluster.pool("rbd").await.unwrap()).await.unwrap();
        let bucket = other.bucket("b").await.unwrap();
        let all = |prefix: &str, delimiter: &str, max: u32| {
            let bucket = bucket.clone();
            let mut list =
                List { prefix: bytes(prefix), delimiter: bytes(delimiter), max, ..List::default() };
            async move {
                let mut found = Vec::new();
                loop {
                    let page = bucket.list(list.clone()).await.unwrap();
                    assert!(page.items.len() <= max as usize);
                    found.extend(names(&page.items));
                    if !page.more {
                        return found;
                    }
                    list.after = page.items.last().expect("a page with more to come").name.clone();
                }
            }
        };
        assert_eq!(all("", "", 1000).await, keys);
        assert_eq!(all("", "", 97).await, keys);
        assert_eq!(all("", "/", 1).await, ["a/*", "b/*", "c/*"]);
        assert_eq!(all("", "/", 1000).await, ["a/*", "b/*", "c/*"]);
        let of_b: Vec<String> = keys.iter().filter(|key| key.starts_with("b/")).cloned().collect();
        assert_eq!(all("b/", "/", 500).await, of_b);
        assert!(all("d", "", 10).await.is_empty());
        for at in (0..1500).step_by(50) {
            assert!(read(&bucket, &key(at)).await.unwrap() == content(at as u8, 15_000));
        }
        let targets = keys.iter().map(|key| Target { key: bytes(key), ..Target::default() });
        let delete = Delete { targets: targets.collect(), ..Delete::default() };
        let deleted = bucket.delete(delete).await.unwrap();
        assert!(deleted.iter().all(|deleted| deleted.outcome == Deletion::Removed));
        store.remove_bucket("b").await.unwrap();
        clear(&store).await;
    });
    assert!(left(&fake).is_empty(), "{:?}", left(&fake));
}

#[test]
fn copies_share_their_bytes_until_the_last_one_goes() {
    let mut fake = Fake::new(5);
    let cluster = fake.cluster();
    let whole = content(9, 9 << 20);
    fake.run(async {
        let store = store(&cluster).await;
        let a = store.create_bucket("a", "alice").await.unwrap();
        let b = store.create_bucket("b", "alice").await.unwrap();
        put(&a, "k", whole.clone()).await;
        put(&a, "small", bytes("few")).await;
        let copy = async |from: (&Bucket, &str), to: (&Bucket, &str)| {
            let source = got(from.0, from.1).await.unwrap();
            let put = Put { object: source.version.object.clone(), ..Put::default() };
            let key = bytes(from.1);
            to.0.copy((from.0, &key), &source, bytes(to.1), put).await
        };
        copy((&a, "small"), (&b, "small")).await.unwrap();
        assert_eq!(read(&b, "small").await.unwrap(), b"few");
        copy((&a, "k"), (&b, "1")).await.unwrap();
        copy((&b, "1"), (&b, "2")).await.unwrap();
        // Onto itself, as whoever changes metadata does.
        copy((&a, "k"), (&a, "k")).await.unwrap();
        let stale = got(&a, "k").await.unwrap();
        for (bucket, key) in [(&a, "k"), (&b, "1")] {
            clear(&store).await;
            assert!(read(bucket, key).await.unwrap() == whole);
            delete(bucket, key).await;
        }
        clear(&store).await;
        assert!(read(&b, "2").await.unwrap() == whole);
        let key = bytes("k");
        let late = b.copy((&a, &key), &stale, bytes("late"), Put::default()).await;
        assert!(late.unwrap_err().is(Reason::NotFound));
        delete(&b, "2").await;
        clear(&store).await;
    });
    assert_eq!(left(&fake).len(), 2, "{:?}", left(&fake));
}

#[test]
fn a_key_is_found_behind_a_stale_map_and_many_merged_ranges() {
    let mut fake = Fake::new(9);
    let cluster = fake.cluster();
    fake.run(async {
        let bucket = store(&cluster).await.create_bucket("b", "alice").await.unwrap();
        for key in 'a'..='l' {
            put(&bucket, &key.to_string(), bytes("x")).await;
            bucket.split_at(&bytes(&key.to_string())).await.unwrap();
        }
        let (tree, mut ranges) = (&bucket.tree, vec![0]);
        let mut last = tree.header(0).await.unwrap();
        while last.next != 0 {
            ranges.push(last.next);
            last = tree.header(last.next).await.unwrap();
        }
        assert_eq!(ranges.len(), 12);
        for &range in ranges[..11].iter().rev() {
            assert!(tree.merge_next(range, &tree.header(range).await.unwrap()).await.unwrap());
        }
        // As if the gateway that merged it had died before it updated the map.
        tree.note_in_map(ranges[11], &last).await.unwrap();
        assert_eq!(read(&bucket, "l").await.unwrap(), b"x");
    });
}
