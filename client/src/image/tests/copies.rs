//! Copies, moves, sparsifying and block status agree with the model.

use super::killed::ends_within;
use super::*;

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
        let (mut fake, text) = (Fake::new(1), &format!("after {steps} steps"));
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
    let mut fake = Fake::new(1);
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
    });
}
