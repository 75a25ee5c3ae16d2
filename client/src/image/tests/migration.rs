//! Images as release 869d5aa stored them, migrated by clients that die at any step.

use super::killed::ends_within;
use super::*;
use crate::SnapContext;
use crate::image::directory::DIRECTORY;
use crate::image::header::{Fields, SnapshotRecord};
use prost::Message as _;

const ID: &str = "00000000000000ab";

/// What an image holds at each snapshot, and then at its head.
type States = Vec<(Option<String>, Vec<u8>)>;

/// Stores the image `old` of `size` bytes, with random writes and removals in its first objects.
async fn store_old(pool: &Pool, seed: u64, order: u32, objects: u64, size: u64) -> States {
    let (mut rng, object_bytes) = (Rng::new(seed), 1_u64 << order);
    let mut content = vec![0; (objects * object_bytes) as usize];
    let (mut context, mut states) = (SnapContext::default(), States::new());
    let header = pool.object(format!("header.{ID}"));
    for round in 0..4 {
        for number in 0..objects {
            let object =
                pool.with_snap_context(context.clone()).object(format!("data.{ID}.{number:016x}"));
            let own = &mut content[(number * object_bytes) as usize..][..object_bytes as usize];
            match rng.below(4) {
                0 => {}
                1 => {
                    blocks::remove_if_there(&object).await.unwrap();
                    own.fill(0);
                }
                _ => {
                    // Every other block: more ranges than a request holds, in a large object.
                    let byte = rng.below(3) as u8;
                    own.chunks_mut(4096).step_by(2).for_each(|block| block[..100].fill(byte));
                    object.write_full(own.to_vec()).await.unwrap();
                }
            }
        }
        let name = (round < 3).then(|| format!("s{round}"));
        if let Some(name) = name.clone() {
            context.seq = pool.create_snap().await.unwrap().0;
            context.snaps.insert(0, context.seq);
            let record = SnapshotRecord { name, size, ..SnapshotRecord::default() };
            let key = format!("snap.{:016x}", context.seq);
            header.omap_set([(key, record.encode_to_vec())]).await.unwrap();
        }
        states.push((name, content.clone()));
    }
    let fields =
        Fields { name: "old".into(), size, order, snap_seq: context.seq, ..Fields::default() };
    header.omap_set([("header", fields.encode_to_vec())]).await.unwrap();
    pool.object(DIRECTORY).omap_set([("name.old", ID)]).await.unwrap();
    states
}

async fn check(pool: &Pool, name: &str, states: &States, case: &str) {
    for (snapshot, content) in states {
        let options = OpenOptions { snapshot: snapshot.clone(), ..OpenOptions::read_only() };
        let image = pool.open_image(name, options).await.unwrap();
        let read = image.read(0, content.len() as u64).await.unwrap();
        assert!(read == content[..], "{case}: {name}@{snapshot:?} differs");
        image.close().await.unwrap();
    }
}

/// Clones of the old objects stay until their snapshots are removed, and are not listed.
async fn assert_no_old_objects(pool: &Pool, case: &str) {
    assert_eq!(pool.list("data.").await.unwrap(), [], "{case}");
    let header = pool.object(format!("header.{ID}")).stat().await;
    assert_eq!(header.unwrap_err().code, ErrorCode::NotFound, "{case}");
}

#[test]
fn an_old_image_is_migrated_with_its_snapshots_when_it_is_opened() {
    for (order, objects, size) in [(12, 70, 70 << 12), (12, 40, 1 << 40), (22, 2, 8 << 20)] {
        let (mut fake, case) = (Fake::new(1), format!("{objects} objects of order {order}"));
        let cluster = fake.cluster();
        fake.run(async {
            let pool = pool(&cluster).await;
            let mut states = store_old(&pool, objects, order, objects, size).await;
            let forget_name = async || pool.object(DIRECTORY).omap_remove(["name.old"]).await;
            forget_name().await.unwrap();
            let taken = pool.create_image("old", options(1)).await.unwrap_err();
            assert_eq!(taken.code, ErrorCode::AlreadyExists);
            forget_name().await.unwrap();
            check(&pool, "old", &states, &case).await;
            let image = pool.open_image("old", OpenOptions::exclusive()).await.unwrap();
            let head = &mut states[3].1;
            head.fill(9);
            image.write(0, head.clone()).await.unwrap();
            check(&pool, "old", &states, &case).await;
            assert_no_old_objects(&pool, &case).await;
        });
    }
}

#[test]
fn a_migration_that_is_killed_at_any_step_is_finished_by_the_next() {
    let knowing = OpenOptions { is_over: Some(|_| true), ..OpenOptions::default() };
    for (objects, stride) in [(5, 1), (40, 23)] {
        for steps in (0..).step_by(stride) {
            let (mut fake, case) = (Fake::new(1), format!("{objects} objects, {steps} steps"));
            let (one, two) = (fake.cluster(), fake.add_client(|_| {}));
            let (dying, pool) = (fake.run(pool(&one)), fake.run(pool(&two)));
            let states = fake.run(store_old(&pool, 7, 12, objects, objects << 12));
            let has_ended = ends_within(&mut fake, steps, dying.migrate_images_once(&knowing));
            fake.pass(Duration::from_millis(1));
            fake.run(async {
                pool.migrate_images_once(&knowing).await.unwrap();
                assert_eq!(pool.images().await.unwrap(), ["old"], "{case}");
                check(&pool, "old", &states, &case).await;
                assert_no_old_objects(&pool, &case).await;
            });
            if has_ended {
                assert!(steps > 20, "{case}");
                break;
            }
        }
    }
}

#[test]
fn an_old_image_whose_name_was_removed_and_given_away_gets_another() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let pool = fake.run(pool(&cluster));
    fake.run(async {
        let states = store_old(&pool, 3, 12, 4, 4 << 12).await;
        pool.create_image("new", options(1)).await.unwrap();
        // As release 0.1.0 would.
        pool.object(DIRECTORY).omap_remove(["name.old"]).await.unwrap();
        pool.rename_image("new", "old").await.unwrap();
        pool.object("header.0000000000000001").write_full("a user's object").await.unwrap();
        let names = pool.migrate_images_once(&OpenOptions::default()).await.unwrap();
        assert_eq!(names, [format!("old-{ID}")]);
        check(&pool, &names[0], &states, "renamed").await;
        assert_eq!(pool.image_info("old").await.unwrap().size, 1);
        pool.object("header.0000000000000001").stat().await.unwrap();
    });
    let listings = fake.listings;
    fake.run(pool.migrate_images_once(&OpenOptions::default())).unwrap();
    assert_eq!(fake.listings, listings, "the pool is listed once");
}
