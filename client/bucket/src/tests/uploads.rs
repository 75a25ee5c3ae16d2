//! Objects that come in parts.

use super::*;
use nacre_index::{Choice, Listing};

async fn part(upload: &Upload, number: u32, content: Bytes) {
    let etag = number.to_string();
    put_at(Place::Part(upload.clone(), number), content, &etag).await.unwrap();
}

fn choices(numbers: &[u32]) -> Vec<Choice> {
    let choice = |number: &u32| Choice { number: *number, etag: bytes(&number.to_string()) };
    numbers.iter().map(choice).collect()
}

fn whole(sealed: &Sealed, etag: &str) -> Put {
    let object = Object { size: sealed.head.bytes, etag: bytes(etag), ..Object::default() };
    Put { key: bytes("k"), object, ..Put::default() }
}

#[test]
fn parts_become_an_object_once() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let key = bytes("k");
        let id = bucket.start_upload(&key, Object::default(), None).await.unwrap();
        let upload = bucket.upload(&key, &id).await.unwrap();
        assert!(bucket.upload(&bytes("other"), &id).await.err().unwrap().is(Reason::NoUpload));
        part(&upload, 1, content(1, 6 << 20)).await;
        part(&upload, 2, content(2, 9 << 20)).await;
        part(&upload, 3, content(3, 5 << 20)).await;
        part(&upload, 4, content(4, 100)).await;
        assert_eq!(upload.list(2, 1).await.unwrap().items.len(), 1);
        assert!(read(&bucket, "k").await.unwrap_err().is(Reason::NotFound));
        let small = upload.seal(choices(&[1, 4, 3]), 5 << 20).await.err().unwrap();
        assert!(small.is(Reason::PartOrder) || small.is(Reason::SmallPart));
        let sealed = upload.seal(choices(&[1, 3, 4]), 5 << 20).await.unwrap();
        assert_eq!((sealed.parts.len(), sealed.head.bytes), (3, (11 << 20) + 100));
        let put = whole(&sealed, "sum");
        let first = bucket.complete_upload(&id, sealed.list, put.clone()).await.unwrap();
        let again = bucket.complete_upload(&id, 77, put).await.unwrap();
        assert_eq!(
            (again.order, &again.etag[..], again.repeated),
            (first.order, &b"sum"[..], true)
        );
        let expected = [content(1, 6 << 20), content(3, 5 << 20), content(4, 100)].concat();
        for _ in 0..2 {
            assert!(read(&bucket, "k").await.unwrap() == expected);
            clear(&store).await;
        }
        let got = got(&bucket, "k").await.unwrap();
        let range = (6 << 20) - 7..(11 << 20) + 50;
        let found = read_range(&bucket, &got, range.clone()).await.unwrap();
        assert!(found == expected[range.start as usize..range.end as usize]);
        let parts = bucket.parts(&got).await.unwrap();
        let sizes: Vec<u64> = parts.iter().map(|part| part.size).collect();
        assert_eq!(sizes, [6 << 20, 5 << 20, 100]);
        // A copy shares all of it.
        let put = Put { object: got.version.object.clone(), ..Put::default() };
        bucket.copy((&bucket, &key), &got, bytes("copy"), put).await.unwrap();
        delete(&bucket, "k").await;
        clear(&store).await;
        assert!(read(&bucket, "copy").await.unwrap() == expected);
        delete(&bucket, "copy").await;
        clear(&store).await;
    });
    assert_eq!(left(&fake).len(), 1, "{:?}", left(&fake));
}

#[test]
fn nothing_is_left_of_an_upload_that_was_aborted() {
    let mut fake = Fake::new(2);
    let cluster = fake.cluster();
    let store = fake.run(async {
        let store = store(&cluster).await;
        let bucket = store.create_bucket("b", "alice").await.unwrap();
        let key = bytes("k");
        let id = bucket.start_upload(&key, Object::default(), None).await.unwrap();
        let upload = bucket.upload(&key, &id).await.unwrap();
        part(&upload, 1, content(1, 6 << 20)).await;
        part(&upload, 1, content(2, 6 << 20)).await;
        let mut writer = Place::Part(upload.clone(), 2).write(5 << 20, None).await.unwrap();
        writer.push(content(3, 5 << 20)).await.unwrap();
        bucket.abort_upload(&key, &id).await.unwrap();
        assert!(bucket.abort_upload(&key, &id).await.unwrap_err().is(Reason::NoUpload));
        // A part that is still being written keeps the upload's range there.
        clear(&store).await;
        let late = writer.put(Put::default()).await;
        assert!(late.unwrap_err().is(Reason::NoUpload));
        store
    });
    fake.pass(Duration::from_secs(3601));
    fake.run(clear(&store));
    assert_eq!(left(&fake).len(), 1, "{:?}", left(&fake));
}

/// As if its gateway had been killed at any step.
#[test]
fn nothing_is_left_of_an_upload_that_was_about_to_begin() {
    for polls in 1..20 {
        let mut fake = Fake::new(polls);
        let cluster = fake.cluster();
        let store = fake.run(async {
            let store = store(&cluster).await;
            let bucket = store.create_bucket("b", "alice").await.unwrap();
            let key = bytes("k");
            let start = bucket.start_upload(&key, Object::default(), None);
            let _ = random::cut(polls, start).await;
            // What was asked last may still be done.
            cluster.sleep(Duration::from_secs(1)).await;
            let listing = Listing::Uploads as i32;
            let page = bucket.list(List { listing, max: 9, ..List::default() }).await.unwrap();
            for item in page.items {
                bucket.abort_upload(&key, &item.upload).await.unwrap();
            }
            store
        });
        fake.pass(Duration::from_secs(3601));
        fake.run(clear(&store));
        assert_eq!(left(&fake).len(), 1, "{polls}: {:?}", left(&fake));
    }
}
