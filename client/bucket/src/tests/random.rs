//! Several gateways on a network that loses and doubles, each of which may be cut off at any
//! moment: what was answered holds, nobody reads half of two writes, and in the end as many blobs
//! are there as objects name (s3 B4, B5).

use super::*;
use fake::Faults;
use nacre_types::Rng;
use std::collections::BTreeMap;
use std::task::Poll;

const KEYS: [&str; 4] = ["a", "a/1", "b", "\u{10ffff}"];

/// Drops a future after so many polls, as a connection that breaks does.
pub async fn cut<T>(polls: u64, work: impl Future<Output = T>) -> Option<T> {
    let (mut work, mut left) = (Box::pin(work), polls);
    std::future::poll_fn(|cx| {
        if let Poll::Ready(value) = work.as_mut().poll(cx) {
            return Poll::Ready(Some(value));
        }
        left -= 1;
        if left == 0 { Poll::Ready(None) } else { Poll::Pending }
    })
    .await
}

/// What a key may hold: what was put last, and whatever nobody knows the end of since.
type Model = BTreeMap<&'static str, Vec<Option<Bytes>>>;

async fn step(bucket: &Bucket, rng: &mut Rng, model: &mut Model) {
    let key = *rng.pick(&KEYS).unwrap();
    let polls = if rng.chance(1, 3) { 1 + rng.below(40) } else { u64::MAX };
    let possible = model.entry(key).or_insert_with(|| vec![None]);
    match rng.below(10) {
        0..=4 => {
            let size = *rng.pick(&[0, 10, 20_000, 4 << 20, (4 << 20) + 9]).unwrap();
            let content = content(rng.below(256) as u8, size);
            let place = Place::Key(bucket.clone(), bytes(key));
            match cut(polls, put_at(place, content.clone(), key)).await {
                Some(stored) => {
                    stored.unwrap();
                    *possible = vec![Some(content)];
                }
                None => possible.push(Some(content)),
            }
        }
        5 => match cut(polls, delete(bucket, key)).await {
            Some(_) => *possible = vec![None],
            None => possible.push(None),
        },
        6 | 7 => {
            let from = *rng.pick(&KEYS).unwrap();
            let Ok(source) = got(bucket, from).await else { return };
            let size = source.version.object.size;
            let content = Bytes::from(read_range(bucket, &source, 0..size).await.unwrap());
            let put = Put { object: source.version.object.clone(), ..Put::default() };
            let source_key = bytes(from);
            let copy = bucket.copy((bucket, &source_key), &source, bytes(key), put);
            match cut(polls, copy).await {
                Some(Ok(_)) => *possible = vec![Some(content)],
                // What was cut off earlier has changed the source meanwhile.
                Some(Err(error)) => assert!(error.is(Reason::NotFound), "{error}"),
                None => possible.push(Some(content)),
            }
        }
        _ => {
            let found = match read(bucket, key).await {
                Ok(found) => Some(Bytes::from(found)),
                Err(error) if error.is(Reason::NotFound) => None,
                Err(error) => panic!("{key}: {error}"),
            };
            assert!(possible.contains(&found), "{key}: {:?} bytes", found.map(|f| f.len()));
        }
    }
}

#[test]
fn whoever_is_cut_off_leaves_no_half_and_no_rest() {
    for seed in 0..12 {
        let mut fake = Fake::new(seed);
        let cluster = fake.cluster();
        fake.faults = Faults { lose: 10, refuse: 10, double: 20, close: 5, ..Faults::default() };
        let (store, bucket) = fake.run(async {
            let store = store(&cluster).await;
            let bucket = store.create_bucket("b", "alice").await.unwrap();
            let (mut rng, mut model) = (Rng::new(seed), Model::new());
            let steps = async {
                for _ in 0..60 {
                    step(&bucket, &mut rng, &mut model).await;
                }
            };
            tended(&store, steps).await;
            (store, bucket)
        });
        fake.faults = Faults::default();
        // Intents of the dead run out.
        fake.pass(Duration::from_secs(3700));
        fake.run(async {
            clear(&store).await;
            let mut blobs = BTreeSet::new();
            for key in KEYS {
                let Ok(got) = got(&bucket, key).await else { continue };
                read_range(&bucket, &got, 0..got.version.object.size).await.unwrap();
                blobs.extend(got.version.blob.map(|blob| (hex(&blob.id), blob.pieces)));
            }
            let pieces = blobs.iter().map(|(_, pieces)| pieces).sum::<u64>();
            let range = "b-";
            let found = cluster.pool("rbd").await.unwrap().list("").await.unwrap();
            let found = found.iter().filter(|object| {
                !["users.", "keys.", "names.", range].iter().any(|own| object.name.starts_with(own))
            });
            assert_eq!(found.count() as u64, pieces, "seed {seed}: {blobs:?}");
        });
    }
}
