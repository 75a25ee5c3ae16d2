//! Quotas refuse what does not fit, and nothing that does.

use super::*;
use futures_util::future::join;
use nacre_index::Choice;

const GC: Gc =
    Gc { period: DAY, aged: Duration::ZERO, rules: None, day: DAY, repeats_lifecycle: false };

fn limit(bytes: u64) -> Limits {
    Limits { bytes: Some(bytes), objects: None }
}

async fn try_put(bucket: &Bucket, key: &str, size: usize) -> Result<Stored> {
    put_at(Place::Key(bucket.clone(), bytes(key)), content(1, size), key).await
}

#[test]
fn a_full_account_can_overwrite_and_use_what_it_deletes() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let (store, alice) = (store(&cluster).await, QuotaSubject::Account("alice".into()));
        assert_eq!(store.set_quota(&alice, limit(1)).await, Err(Error::NoUser("alice".into())));
        store.create_user("alice").await.unwrap();
        let first = store.create_bucket("a", "alice").await.unwrap();
        try_put(&first, "k", 600).await.unwrap();
        super::store(&cluster).await.set_quota(&alice, limit(1000)).await.unwrap();
        let second = store.create_bucket("b", "alice").await.unwrap();
        try_put(&second, "k", 400).await.unwrap();
        assert_eq!(
            try_put(&first, "x", 1).await,
            Err(Error::QuotaExceeded("account 'alice'".into()))
        );
        try_put(&first, "k", 600).await.unwrap();
        let near = store.collect(GC).await.unwrap().near_quota;
        assert_eq!(near, ["account 'alice' uses 1000 of 1000 bytes"]);
        delete(&first, "k").await;
        try_put(&second, "x", 600).await.unwrap();
    });
}

#[test]
fn a_part_can_be_sent_again_after_a_completion_began_if_there_is_room() {
    let mut fake = Fake::new(2);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        store
            .set_quota(&QuotaSubject::Bucket(Box::new(bucket.clone())), limit(1000))
            .await
            .unwrap();
        let id = bucket.start_upload(&bytes("u"), Object::default(), None).await.unwrap();
        let upload = bucket.upload(&bytes("u"), &id).await.unwrap();
        let part = async || put_at(Place::Part(upload.clone(), 1), content(1, 400), "p").await;
        part().await.unwrap();
        upload.seal(vec![Choice { number: 1, etag: bytes("p") }], 0).await.unwrap();
        // The ledger has no room after this, although the bucket has.
        try_put(&bucket, "k", 600).await.unwrap();
        delete(&bucket, "k").await;
        part().await.unwrap();
        assert!(matches!(part().await, Err(Error::QuotaExceeded(_))));
    });
}

#[test]
fn a_recount_spares_a_bucket_whose_name_another_account_has_taken() {
    let mut fake = Fake::new(3);
    let cluster = fake.cluster();
    fake.run(async {
        let (store, alice) = (store(&cluster).await, QuotaSubject::Account("alice".into()));
        store.create_user("alice").await.unwrap();
        // Counting these takes longer than replacing the last bucket.
        for number in 0..30 {
            store.create_bucket(&format!("a{number}"), "alice").await.unwrap();
        }
        let last = store.create_bucket("z", "alice").await.unwrap();
        let count = store.set_quota(&alice, limit(1000));
        let replace = async {
            while store.quota(&alice).await.unwrap() == Limits::default() {}
            for _ in 0..10 {
                store.quota(&alice).await.unwrap();
            }
            last.remove().await.unwrap();
            store.create_bucket("z", "bob").await.unwrap()
        };
        let (counted, of_bob) = join(count, replace).await;
        counted.unwrap();
        try_put(&of_bob, "k", 2000).await.unwrap();
    });
}

#[test]
fn a_quota_ends_with_its_bucket_but_outlasts_its_account() {
    let mut fake = Fake::new(4);
    let cluster = fake.cluster();
    fake.run(async {
        let (store, alice) = (store(&cluster).await, QuotaSubject::Account("alice".into()));
        store.create_user("alice").await.unwrap();
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        store.set_quota(&alice, limit(1000)).await.unwrap();
        store.set_quota(&QuotaSubject::Bucket(Box::new(bucket.clone())), limit(1)).await.unwrap();
        bucket.remove().await.unwrap();
        store.remove_user("alice").await.unwrap();
        assert_eq!(store.collect(GC).await.unwrap().failures, []);
        assert_eq!(store.shared.quotas.ledgers.all().await.unwrap().len(), 1);
        store.restore_user("alice").await.unwrap();
        assert_eq!(store.quota(&alice).await, Ok(limit(1000)));
        try_put(&store.create_bucket("b", "alice").await.unwrap(), "k", 1000).await.unwrap();
    });
}
