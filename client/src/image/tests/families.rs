//! Many clones of one snapshot: they spread over families, keep their content, and leave nothing.

use super::killed::ends_within;
use super::*;
use nacre_types::Level;
use std::collections::BTreeSet;

const SIZE: u64 = 18 * KB;

/// `gold@s` has data, a hole and a partial last object; `gold` has changed since.
fn golden(level: Level) -> (Fake, Pool, Model) {
    let mut fake = Fake::new(1);
    fake.change_map(|step, map| step.flags = Some(map.flags().with_level(level)));
    let cluster = fake.cluster();
    let mut data = vec![7; SIZE as usize];
    data[4096..8192].fill(0);
    let pool = fake.run(async {
        let pool = pool(&cluster).await;
        pool.create_image("gold", options(SIZE)).await.unwrap();
        let image = pool.open_image("gold", OpenOptions::default()).await.unwrap();
        image.write(0, data[..4096].to_vec()).await.unwrap();
        image.write(8192, data[8192..].to_vec()).await.unwrap();
        image.create_snapshot("s").await.unwrap();
        image.write(0, vec![9; SIZE as usize]).await.unwrap();
        image.close().await.unwrap();
        pool
    });
    (fake, pool, Model { data, ..Model::default() })
}

async fn with<T>(pool: &Pool, name: &str, work: impl AsyncFnOnce(&Image) -> T) -> T {
    let image = pool.open_image(name, OpenOptions::default()).await.unwrap();
    let result = work(&image).await;
    image.close().await.unwrap();
    result
}

/// Checks a new clone, and overwrites it. Returns its family.
async fn used(pool: &Pool, name: &str, model: &Model) -> String {
    let gold = pool.image_info("gold").await.unwrap();
    with(pool, name, async |image| {
        check(image, model, name).await;
        image.write(100, vec![1; 9000]).await.unwrap();
        let parent = Parent { image: gold.id.clone(), snapshot: gold.snapshots[0].id };
        assert_eq!((image.info().parent, image.snapshots().len()), (Some(parent), 0));
        image.info().family
    })
    .await
}

async fn clone(pool: &Pool, name: &str, model: &Model) -> String {
    pool.clone_image("gold", "s", name).await.unwrap();
    used(pool, name, model).await
}

fn remove_all(fake: &mut Fake, pool: &Pool) {
    fake.run(async {
        with(pool, "gold", async |image| image.remove_snapshot("s").await.unwrap()).await;
        for name in pool.images().await.unwrap() {
            remove(pool, &name).await.unwrap();
        }
    });
    assert_eq!(fake.head_names().len(), 1, "only the directory is left: {:?}", fake.head_names());
}

#[test]
fn clones_spread_from_level_2_also_if_each_is_flattened() {
    for (level, flatten, expected) in
        [(Level::FIRST, false, 1), (Level::NEWEST, false, 5), (Level::NEWEST, true, 5)]
    {
        let (mut fake, pool, model) = golden(level);
        let mut families = BTreeSet::new();
        for at in 0..70 {
            let name = format!("c{at}");
            families.insert(fake.run(clone(&pool, &name, &model)));
            if flatten {
                fake.run(with(&pool, &name, async |image| {
                    image.settle(&|_| ()).await.unwrap();
                    assert_eq!(image.info().parent, None);
                }));
            }
        }
        assert_eq!(families.len(), expected);
        remove_all(&mut fake, &pool);
    }
}

#[test]
fn clones_that_are_made_at_once_spread_too() {
    let (mut fake, pool, model) = golden(Level::NEWEST);
    let (pool_ref, model) = (&pool, &model);
    let one = |at| async move { Ok::<_, OpError>(clone(pool_ref, &format!("c{at}"), model).await) };
    let families = fake.run(concurrent::all(0..64, 64, one)).unwrap();
    assert_eq!(families.into_iter().collect::<BTreeSet<_>>().len(), 4);
    remove_all(&mut fake, &pool);
}

#[test]
fn short_lived_clones_beside_a_full_family_are_not_all_copies() {
    let (mut fake, pool, model) = golden(Level::NEWEST);
    let mut families = BTreeSet::new();
    for at in 0..50 {
        let name = format!("c{at}");
        families.insert(fake.run(clone(&pool, &name, &model)));
        if at >= 16 {
            fake.run(remove(&pool, &name)).unwrap();
        }
    }
    assert_eq!(families.len(), 2);
}

#[test]
fn a_base_without_clones_goes_with_the_snapshot_that_it_copies() {
    let (mut fake, pool, model) = golden(Level::NEWEST);
    fake.run(async {
        let mut family = String::new();
        for at in 0..17 {
            family = clone(&pool, &format!("c{at}"), &model).await;
        }
        assert_eq!(Header::read(&pool, &family).await.unwrap().snaps.len(), 1);
        with(&pool, "gold", async |image| image.remove_snapshot("s").await.unwrap()).await;
        assert_eq!(Header::read(&pool, &family).await.unwrap().snaps.len(), 0);
    });
}

#[test]
fn a_copy_that_is_killed_at_any_step_is_made_again() {
    for steps in 0.. {
        let (mut fake, pool, model) = golden(Level::NEWEST);
        for at in 0..16 {
            fake.run(pool.clone_image("gold", "s", &format!("c{at}"))).unwrap();
        }
        let has_ended = ends_within(&mut fake, steps, pool.clone_image("gold", "s", "copy"));
        fake.pass(OWNER_LEASE * 2);
        fake.run(async {
            clone(&pool, "other", &model).await;
            if let Err(error) = pool.clone_image("gold", "s", "copy").await {
                assert_eq!(error.code, ErrorCode::AlreadyExists, "{steps} steps: {error}");
            }
            used(&pool, "copy", &model).await;
            clone(&pool, "last", &model).await;
        });
        if has_ended {
            remove_all(&mut fake, &pool);
            return assert!(steps > 20);
        }
    }
}

#[test]
fn a_snapshot_that_is_refused_at_the_limit_takes_no_number() {
    let (mut fake, pool, _) = golden(Level::NEWEST);
    fake.run(async {
        let id = pool.image_info("gold").await.unwrap().id;
        for first in (100..).step_by(500).take(8) {
            let filled = Header::update(&pool, &id, |header| {
                let record = header.snaps.values().next().unwrap().clone();
                let room = SNAPSHOTS_MAX - header.snaps.len();
                header.snaps.extend((first..).take(room.min(500)).map(|id| (id, record.clone())));
                Ok(())
            });
            filled.await.unwrap();
        }
        let before = pool.create_snap().await.unwrap();
        let refused = with(&pool, "gold", async |image| image.create_snapshot("more").await).await;
        assert_eq!(refused.unwrap_err().code, ErrorCode::TooLarge);
        assert_eq!(pool.create_snap().await.unwrap().0, before.0 + 1);
    });
}
