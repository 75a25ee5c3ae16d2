//! Copies, moves, sparsifying and block status agree with the model.

use super::address::Address;
use super::killed::{SIZE, ends_within, fill, filling, open};
use super::*;
use nacre_types::{Level, PoolId};

pub(super) fn upgraded() -> Fake {
    let mut fake = Fake::new(1);
    fake.change_map(|step, map| step.flags = Some(map.flags().with_level(Level::NEWEST)));
    fake
}

/// Creates an image that holds twos, and ones at its snapshot `s`. Returns its ID.
pub(super) async fn with_snapshot(pool: &Pool, name: &str) -> String {
    pool.create_image(name, options(SIZE)).await.unwrap();
    let image = open(pool, name).await;
    fill(&image, 1).await;
    image.create_snapshot("s").await.unwrap();
    fill(&image, 2).await;
    image.close().await.unwrap();
    image.id().into()
}

/// Gives the image `i`, which is a clone, a random history.
async fn with_history(pool: &Pool, seed: u64, steps: usize) -> (Image, Model) {
    let mut model = Model { data: vec![7; 40_000], ..Model::default() };
    pool.create_image("gold", options(40_000)).await.unwrap();
    let gold = pool.open_image("gold", OpenOptions::default()).await.unwrap();
    gold.write(0, model.data.clone()).await.unwrap();
    gold.create_snapshot("s").await.unwrap();
    pool.clone_image("gold", "s", "i").await.unwrap();
    let (image, mut rng) =
        (pool.open_image("i", OpenOptions::exclusive()).await.unwrap(), Rng::new(seed));
    for _ in 0..steps {
        random_step(&image, &mut model, &mut rng, "history").await;
    }
    (image, model)
}

async fn check_whole(pool: &Pool, name: &str, model: &Model, text: &str) {
    let states = model.snapshots.iter().map(|(name, data)| (OpenOptions::at(name), data));
    for (options, data) in states.chain([(OpenOptions::read_only(), &model.data)]) {
        let image = pool.open_image(name, options).await.unwrap();
        check(&image, &Model { data: data.clone(), ..Model::default() }, text).await;
        image.close().await.unwrap();
    }
}

#[test]
fn a_deep_copy_and_a_sparsified_image_have_every_state() {
    for seed in 0..12 {
        let (mut fake, text) = (Fake::new(seed), &format!("seed {seed}"));
        let cluster = fake.cluster();
        fake.run(async {
            let pool = pool(&cluster).await;
            let (image, mut model) = with_history(&pool, seed, 70).await;
            let half = model.data.len() / 2;
            model.data[..half].fill(0);
            image.write(0, vec![0; half]).await.unwrap();
            image.sparsify(4096, &|_| ()).await.unwrap();
            let zeroed = image.extents(0, half as u64 / 4096 * 4096).await.unwrap();
            assert!(zeroed.iter().all(|extent| !extent.allocated), "{text}");
            let options = CopyOptions { deep: true, order: Some(13), ..CopyOptions::default() };
            image.copy_to(&pool, "copy", options, &|_| ()).await.unwrap();
            check_whole(&pool, "i", &model, text).await;
            check_whole(&pool, "copy", &model, text).await;
        });
    }
}

#[test]
fn a_move_that_is_killed_can_be_repeated() {
    for steps in (0..).step_by(11) {
        let (mut fake, text) = (upgraded(), &format!("after {steps} steps"));
        let (cluster, options) = (fake.cluster(), OpenOptions::default());
        let pool = fake.run(pool(&cluster));
        let (image, mut model) = fake.run(with_history(&pool, 1, 2));
        fake.run(image.create_snapshot("kept")).unwrap();
        model.snapshots.insert("kept".into(), model.data.clone());
        fake.run(image.close()).unwrap();
        let relocate = || pool.move_image("i", (&pool, "moved"), &options, &|_| ());
        let has_ended = ends_within(&mut fake, steps, relocate());
        fake.pass(2 * OWNER_LEASE);
        fake.run(async {
            crate::if_found(relocate().await).expect(text);
            assert_eq!(pool.images().await.unwrap(), ["gold", "moved"], "{text}");
            assert_eq!(
                pool.image_info("moved").await.unwrap().snapshots.len(),
                model.snapshots.len()
            );
            check_whole(&pool, "moved", &model, text).await;
        });
        if has_ended {
            return;
        }
    }
}

#[test]
fn block_status_of_a_large_image_sees_every_writer() {
    for options in [OpenOptions::read_only(), OpenOptions::exclusive()] {
        let listings = [upgraded(), Fake::new(1)].map(|fake| check_block_status(fake, &options));
        assert!(listings[0] < listings[1], "a listing is used again after the upgrade");
    }
}

/// Returns the number of listings. `beside` is how the image is open beside a writer without a lock.
fn check_block_status(mut fake: Fake, beside: &OpenOptions) -> u64 {
    let cluster = fake.cluster();
    let stored = async |image: &Image| {
        let all = image.extents(0, image.size()).await.unwrap();
        Vec::from_iter(all.iter().filter(|one| one.allocated).map(|one| one.offset))
    };
    fake.run(async {
        let pool = pool(&cluster).await;
        pool.create_image("i", options(1 << 40)).await.unwrap();
        let (reader, mut written) =
            (pool.open_image("i", OpenOptions::read_only()).await.unwrap(), Vec::new());
        for offset in [0, 1 << 30, 1 << 39] {
            let writer = pool.open_image("i", OpenOptions::exclusive()).await.unwrap();
            assert_eq!(stored(&writer).await, written);
            writer.write(offset, "x").await.unwrap();
            written.push(offset);
            assert_eq!(stored(&writer).await, written);
            writer.close().await.unwrap();
            assert_eq!(stored(&reader).await, written);
        }
        let ownerless = open(&pool, "i").await;
        let other = pool.open_image("i", beside.clone()).await.unwrap();
        for _ in 0..2 {
            assert_eq!(stored(&other).await, written);
            let offset = written.last().unwrap() + (1 << 30);
            ownerless.write(offset, "x").await.unwrap();
            written.push(offset);
            assert_eq!(stored(&other).await, written);
        }
    });
    fake.listings
}

#[test]
fn finding_the_data_of_an_image_needs_only_its_own_pgs_and_snapshot() {
    let mut fake = Fake::new(1);
    fake.change_map(|step, _| {
        step.pools.insert(PoolId(1), Some(nacre_maps::Pool::new("rbd", 3, 2, 256, 0, step.epoch)));
    });
    let cluster = fake.cluster();
    let image = fake.run(async {
        let pool = pool(&cluster).await;
        with_snapshot(&pool, "i").await;
        let image = open(&pool, "i").await;
        image.resize(70 * 4096).await.unwrap();
        let mut stored = image.changed(None).await.unwrap();
        image.remove_snapshot("s").await.unwrap();
        assert_eq!(stored.next().await.unwrap().unwrap().pop(), Some(0..SIZE));
        image
    });
    let pgs = (0..70).map(|number| image.data().object(number).id().unwrap().pg(256));
    assert_eq!(fake.listings, std::collections::BTreeSet::from_iter(pgs).len() as u64);
}

#[test]
fn a_clone_in_another_namespace_that_is_killed_is_whole_or_cannot_be_opened() {
    // The first clone is a copy, and the second shares it.
    for earlier in [None, Some("first")] {
        for steps in 0.. {
            let (mut fake, text) = (upgraded(), &format!("{earlier:?}, {steps} steps"));
            let (one, two) = (fake.cluster(), fake.add_client(|_| {}));
            let (dying, pool) = (fake.run(pool(&one)), fake.run(pool(&two)));
            let clone = async |pool: &Pool, name: &str| {
                let far = pool.with_namespace("far");
                far.clone_image_from((pool, "i", "s"), name, None, Metadata::new()).await
            };
            fake.run(with_snapshot(&pool, "i"));
            if let Some(name) = earlier {
                fake.run(clone(&pool, name)).unwrap();
            }
            let has_ended = ends_within(&mut fake, steps, clone(&dying, "killed"));
            fake.pass(Duration::from_millis(1));
            fake.run(async {
                let far = pool.with_namespace("far");
                let is_there = filling(&far, "killed", None).await.is_ok();
                clone(&pool, "next").await.expect(text);
                assert_eq!(clone(&pool, "killed").await.is_err(), is_there, "{text}");
                for name in earlier.into_iter().chain(["killed", "next"]) {
                    assert_eq!(filling(&far, name, None).await, Ok(1), "{text}: {name}");
                    remove(&far, name).await.expect(text);
                }
            });
            let mut left = fake.store.objects.keys().filter(|object| object.namespace == "far");
            let is_data = |name: &str| name.contains('\x1e') && !name.starts_with("header.");
            assert_eq!(left.find(|object| is_data(&object.name)), None, "{text}");
            if has_ended {
                assert!(steps > 5);
                break;
            }
        }
    }
}

#[test]
fn a_forged_mark_of_a_move_does_not_reach_another_image() {
    let mut fake = upgraded();
    let cluster = fake.cluster();
    fake.run(async {
        let (pool, plain) = (pool(&cluster).await, OpenOptions::default());
        let victim = pool.begin_image("victim", options(SIZE), plain.clone()).await.unwrap();
        victim.close().await.unwrap();
        let id = pool.create_image("forged", options(SIZE)).await.unwrap().id;
        let disk = Disk::open(&pool, &id, plain).await.unwrap();
        let forge = &mut |header: &mut Header| {
            let address = Address::new(&pool, victim.id()).to_string();
            header.fields.metadata.insert(relocate::MOVED.into(), address);
            header.fields.removing = true;
            Ok(())
        };
        disk.view().change(forge).await.unwrap();
        let read = disk.reading(async |image| image.read(0, 1).await).await;
        assert_eq!(read.unwrap_err().code, ErrorCode::NotFound);
        disk.close().await.unwrap();
        remove(&pool, "forged").await.unwrap();
        assert!(pool.image_info("victim").await.unwrap().incomplete);
    });
}

#[test]
fn a_pool_counts_as_deleted_only_if_the_monitors_say_so() {
    let mut fake = Fake::new(1);
    let cluster = fake.add_client(|config| config.timeout = Some(Duration::from_secs(3)));
    let look = async || {
        [cluster.pool_of_id(PoolId(2)).await, cluster.pool("new").await]
            .map(|found| found.err().map(|error| error.code))
    };
    assert_eq!(fake.run(look()), [Some(ErrorCode::NotFound); 2]);
    let mut step = nacre_maps::Incremental::after(&fake.map, 0);
    step.pools.insert(PoolId(2), Some(nacre_maps::Pool::new("new", 3, 2, 8, 0, step.epoch)));
    (fake.map, fake.mon_answers) = (fake.map.apply(&step).unwrap(), false);
    assert_eq!(fake.run(look()), [Some(ErrorCode::TimedOut); 2]);
    fake.mon_answers = true;
    assert_eq!(fake.run(look()), [None; 2]);
}

#[test]
fn a_second_move_is_refused_and_leaves_the_first_alone() {
    let (mut fake, options) = (upgraded(), &OpenOptions::default());
    let (one, two) = (fake.cluster(), fake.add_client(|_| {}));
    fake.run(async {
        let (pool, other) = (pool(&one).await, pool(&two).await);
        with_snapshot(&pool, "i").await;
        let second = async {
            while other.image_info("i").await?.snapshots.len() < 2 {}
            other.move_image("i", (&other, "elsewhere"), options, &|_| ()).await
        };
        let first = pool.move_image("i", (&pool, "moved"), options, &|_| ());
        let (first, second) = futures_util::future::join(Box::pin(first), Box::pin(second)).await;
        assert!(second.unwrap_err().message.contains("already being moved"));
        assert_eq!((first, filling(&pool, "moved", Some("s")).await), (Ok(()), Ok(1)));
    });
}
