//! Buckets that come and go, and accounts.

use super::*;

#[test]
fn names_are_taken_once_and_free_again() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let first = store.create_bucket("b", "alice").await.unwrap();
        put(&first, "k", content(1, 5 << 20)).await;
        let taken = store.create_bucket("b", "bob").await.err().unwrap();
        assert_eq!(taken, Error::BucketExists { name: "b".into(), owner: "alice".into() });
        assert_eq!(store.remove_bucket("b").await, Err(Error::BucketNotEmpty("b".into())));
        // It is open again for whoever knew it before.
        put(&first, "k2", bytes("x")).await;
        delete(&first, "k2").await;
        delete(&first, "k").await;
        store.remove_bucket("b").await.unwrap();
        assert_eq!(store.remove_bucket("b").await, Err(Error::NoBucket("b".into())));
        let late = put_at(Place::Key(first.clone(), bytes("k")), bytes("x"), "x").await;
        assert_eq!(late.unwrap_err(), Error::NoBucket("b".into()));
        assert!(store.buckets(None, "", "", 10).await.unwrap().0.is_empty());
        let second = store.create_bucket("b", "bob").await.unwrap();
        assert!(read(&second, "k").await.unwrap_err().is(Reason::NotFound));
        let all = store.buckets(Some("bob"), "", "", 10).await.unwrap().0;
        assert_eq!(all.iter().map(|info| &info.name[..]).collect::<Vec<_>>(), ["b"]);
        assert!(store.buckets(Some("alice"), "", "", 10).await.unwrap().0.is_empty());
        clear(&store).await;
        store.remove_bucket("b").await.unwrap();
        clear(&store).await;
    });
    assert!(left(&fake).is_empty(), "{:?}", left(&fake));
}

#[test]
fn a_bucket_stays_while_it_has_uploads() {
    let mut fake = Fake::new(4);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let key = bytes("u");
        let upload = bucket.start_upload(&key, Object::default(), None).await.unwrap();
        assert_eq!(store.remove_bucket("b").await, Err(Error::BucketNotEmpty("b".into())));
        bucket.upload(&key, &upload).await.unwrap();
        bucket.abort_upload(&key, &upload).await.unwrap();
        store.remove_bucket("b").await.unwrap();
        clear(&store).await;
    });
    assert!(left(&fake).is_empty(), "{:?}", left(&fake));
}

#[test]
fn a_bucket_that_has_taken_the_name_of_another_stays() {
    let mut fake = Fake::new(5);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let old = store.create_bucket("b", "alice").await.unwrap();
        old.remove().await.unwrap();
        store.create_bucket("b", "bob").await.unwrap();
        assert_eq!(old.remove().await, Err(Error::NoBucket("b".into())));
        assert_eq!(store.bucket("b").await.unwrap().record.owner, "bob");
    });
}

/// Whoever decided to remove it died at some point: the next one carries it out.
#[test]
fn a_removal_that_was_begun_is_ended_by_whoever_meets_it() {
    for empty in [true, false] {
        let mut fake = Fake::new(2);
        let cluster = fake.cluster();
        fake.run(async {
            let store = store(&cluster).await;
            let bucket = store.create_bucket("b", "alice").await.unwrap();
            if !empty {
                put(&bucket, "k", bytes("x")).await;
            }
            let names = &store.shared.names;
            let (record, seen) = names.get("b").await.unwrap().unwrap();
            let removing = BucketRecord { removing: true, ..record };
            let decision = names.put("b", &removing, Some(seen)).await.unwrap().unwrap();
            let close = nacre_index::CloseRange { reopen: false, decision };
            assert_eq!(bucket.tree.call(0, close).await.is_ok(), empty);
            let late = put_at(Place::Key(bucket, bytes("k2")), bytes("x"), "x").await;
            if empty {
                assert_eq!(late.unwrap_err(), Error::NoBucket("b".into()));
            } else {
                late.unwrap();
                assert_eq!(store.remove_bucket("b").await, Err(Error::BucketNotEmpty("b".into())));
            }
        });
    }
}

#[test]
fn accounts_have_keys_and_stay_while_they_own_buckets() {
    let mut fake = Fake::new(3);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        store.create_user("alice").await.unwrap();
        assert_eq!(store.create_user("alice").await, Err(Error::UserExists("alice".into())));
        let nobody = store.create_key("bob", "K", bytes("s")).await;
        assert_eq!(nobody, Err(Error::NoUser("bob".into())));
        store.create_key("alice", "K1", bytes("s1")).await.unwrap();
        store.create_key("alice", "K2", bytes("s2")).await.unwrap();
        let key = store.key("K2").await.unwrap();
        assert_eq!((&key.user[..], &key.secret[..]), ("alice", &b"s2"[..]));
        store.remove_key("K1").await.unwrap();
        assert_eq!(store.key("K1").await, Err(Error::NoKey("K1".into())));
        store.create_bucket("b", "alice").await.unwrap();
        assert!(matches!(store.remove_user("alice").await, Err(Error::UserHasBucket { .. })));
        store.remove_bucket("b").await.unwrap();
        store.remove_user("alice").await.unwrap();
        assert!(store.users().await.unwrap().is_empty());
        assert!(store.access_keys(None).await.unwrap().is_empty());
    });
}

/// As if its gateway had been killed at any step.
#[test]
fn nothing_is_left_of_a_bucket_that_was_about_to_be_made() {
    for polls in 1..20 {
        let mut fake = Fake::new(polls);
        let cluster = fake.cluster();
        let store = fake.run(async {
            let store = store(&cluster).await;
            let _ = random::cut(polls, store.create_bucket("b", "alice")).await;
            // What was asked last may still be done.
            cluster.sleep(Duration::from_secs(1)).await;
            match store.remove_bucket("b").await {
                Err(Error::NoBucket(_)) => {}
                result => result.unwrap(),
            }
            store
        });
        fake.pass(Duration::from_secs(3601));
        fake.run(async {
            for _ in 0..2 {
                store.walk(Duration::ZERO).await.unwrap();
            }
        });
        assert!(left(&fake).is_empty(), "{polls}: {:?}", left(&fake));
    }
}

#[test]
fn ranges_that_are_almost_empty_become_one_again() {
    let mut fake = Fake::new(9);
    let cluster = fake.cluster();
    let key = |at: usize| format!("{at:03}");
    let (store, bucket, stale) = fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        for at in 0..60 {
            put(&bucket, &key(at), content(at as u8, 20_000)).await;
        }
        for at in [30, 15, 45] {
            bucket.split_at(&bytes(&key(at))).await.unwrap();
        }
        delete(&bucket, &key(50)).await;
        // Somebody who knows the ranges as they were.
        let other = Store::open(cluster.pool("rbd").await.unwrap()).await.unwrap();
        let stale = other.bucket("b").await.unwrap();
        assert_eq!(stale.list(List { max: 100, ..List::default() }).await.unwrap().items.len(), 59);
        assert!(bucket.tree.header(0).await.unwrap().next != 0);
        store.walk(Duration::ZERO).await.unwrap();
        let header = bucket.tree.header(0).await.unwrap();
        assert_eq!((header.next, header.signposts.len()), (0, 3));
        (store, bucket, stale)
    });
    fake.pass(Duration::from_secs(601));
    fake.run(async {
        clear(&store).await;
        assert!(bucket.tree.header(0).await.unwrap().signposts.is_empty());
        for at in (0..60).filter(|at| *at != 50) {
            assert!(read(&stale, &key(at)).await.unwrap() == content(at as u8, 20_000));
        }
    });
    let ranges = left(&fake).into_iter().filter(|name| name.starts_with("b-"));
    assert_eq!(ranges.count(), 2, "one range, and the map: {:?}", left(&fake));
}

#[test]
fn a_full_pool_revokes_the_keys_of_an_account() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let store = fake.run(store(&cluster));
    fake.run(store.create_user("alice")).unwrap();
    fake.run(store.create_key("alice", "K", bytes("secret"))).unwrap();
    fake.full = true;
    let error = fake.run(store.remove_user("alice")).unwrap_err().to_string();
    assert!(error.contains("revoked") && error.contains("full"), "{error}");
    assert_eq!(fake.run(store.key("K")), Err(Error::NoKey("K".into())));
    fake.full = false;
    assert_eq!(fake.run(store.create_user("alice")), Err(Error::UserExists("alice".into())));
    fake.run(store.remove_user("alice")).unwrap();
    assert_eq!(fake.run(store.create_user("alice")), Err(Error::UserWasRemoved("alice".into())));
}
