//! What is in the trash is out of the way, and whole when it comes back.

use super::*;

const DAY: Duration = Duration::from_secs(86_400);

#[test]
fn an_image_comes_back_from_the_trash_with_all_it_had() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let pool = pool(&cluster).await;
        let keep = OpenOptions::default();
        pool.create_image("a", options(8 * KB)).await.unwrap();
        let image = pool.open_image("a", OpenOptions::exclusive()).await.unwrap();
        image.write(0, "old").await.unwrap();
        image.create_snapshot("s").await.unwrap();
        image.write(0, "new").await.unwrap();
        let refused = pool.trash_image("a", DAY, &keep).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::Busy, "somebody has it open");
        image.close().await.unwrap();
        pool.clone_image("a", "s", "clone").await.unwrap();

        let trashed = pool.trash_image("a", DAY, &keep).await.unwrap();
        assert_eq!((trashed.name.as_str(), trashed.size), ("a", 8 * KB));
        assert_eq!(trashed.until_ms - trashed.since_ms, 86_400_000);
        assert_eq!(pool.images().await.unwrap(), ["clone"]);
        assert_eq!(pool.trash().await.unwrap(), std::slice::from_ref(&trashed));
        let missing = pool.image_of_id(&trashed.id).await.unwrap_err();
        assert_eq!(missing.code, ErrorCode::NotFound);

        // Its name is free, so it comes back under another one.
        pool.create_image("a", options(1)).await.unwrap();
        let taken = pool.restore_image(&trashed.id, None).await.unwrap_err();
        assert_eq!(taken.code, ErrorCode::AlreadyExists);
        let back = pool.restore_image(&trashed.id, Some("b")).await.unwrap();
        assert_eq!((back.name.as_str(), &back.id), ("b", &trashed.id));
        assert!(pool.trash().await.unwrap().is_empty());
        let gone = pool.restore_image(&trashed.id, None).await.unwrap_err();
        assert_eq!(gone.code, ErrorCode::NotFound);
        let image = pool.open_image("b", OpenOptions::default()).await.unwrap();
        assert_eq!(image.read(0, 3).await.unwrap(), "new");
        image.close().await.unwrap();
        let image = pool.open_image("b", OpenOptions::at("s")).await.unwrap();
        assert_eq!(image.read(0, 3).await.unwrap(), "old");
        image.close().await.unwrap();

        // For good: with its snapshot, while the clone keeps what it shares.
        pool.trash_image("b", DAY, &keep).await.unwrap();
        pool.remove_trashed(&trashed.id, &keep, &|_| ()).await.unwrap();
        let again = pool.remove_trashed(&trashed.id, &keep, &|_| ()).await.unwrap_err();
        assert_eq!(again.code, ErrorCode::NotFound);
        let clone = pool.open_image("clone", OpenOptions::default()).await.unwrap();
        assert_eq!(clone.read(0, 3).await.unwrap(), "old");
        clone.close().await.unwrap();
        remove(&pool, "clone").await.unwrap();
        remove(&pool, "a").await.unwrap();
    });
    assert_eq!(fake.head_names().len(), 1, "only the directory is left: {:?}", fake.head_names());
}

#[test]
fn a_removal_cut_short_anywhere_is_finished_and_never_taken_back() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let pool = fake.run(pool(&cluster));
    let (mut refused, keep) = (0, OpenOptions::default());
    for cut in 0..60 {
        let id = fake.run(async {
            pool.create_image("a", options(8 * KB)).await.unwrap();
            let image = pool.open_image("a", OpenOptions::exclusive()).await.unwrap();
            image.write(0, vec![1; 8 * KB as usize]).await.unwrap();
            image.create_snapshot("s").await.unwrap();
            image.write(0, "x").await.unwrap();
            image.close().await.unwrap();
            pool.trash_image("a", DAY, &keep).await.unwrap().id
        });
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut removal = Box::pin(pool.remove_trashed(&id, &keep, &|_| ()));
        for _ in 0..cut {
            if removal.as_mut().poll(&mut context).is_ready() {
                break;
            }
            fake.pass(Duration::from_micros(60));
        }
        drop(removal);
        fake.run(async {
            let left = pool.trash().await.unwrap().pop();
            if left.as_ref().is_some_and(|image| image.removing) {
                let error = pool.restore_image(&id, None).await.unwrap_err();
                assert_eq!(error.code, ErrorCode::Busy, "cut {cut}");
                refused += 1;
            }
            if left.is_some() {
                pool.remove_trashed(&id, &keep, &|_| ()).await.unwrap();
            }
            assert!(pool.trash().await.unwrap().is_empty(), "cut {cut}");
        });
        let is_data = |name: &String| name.contains('\x1e') && !name.starts_with("header.");
        let left: Vec<_> = fake.head_names().into_iter().filter(is_data).collect();
        assert!(left.is_empty(), "cut {cut}: {left:?}");
    }
    assert!(refused > 5, "only {refused} removals were cut short half-way");
}

#[test]
fn a_decision_about_one_entry_does_not_apply_to_the_next() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let (pool, open) = (pool(&cluster).await, OpenOptions::default());
        pool.create_image("a", options(8 * KB)).await.unwrap();
        let first = pool.trash_image("a", DAY, &open).await.unwrap();
        assert!(!pool.allows_early_purge(&first).await.unwrap());
        pool.allow_early_purge(&first).await.unwrap();
        assert!(pool.allows_early_purge(&first).await.unwrap());

        assert!(pool.restore_image(&first.id, None).await.unwrap().metadata.is_empty());
        let second = pool.trash_image("a", 30 * DAY, &open).await.unwrap();
        // A mark that arrives late, or that an older release's restore left.
        pool.allow_early_purge(&first).await.unwrap();
        assert!(!pool.allows_early_purge(&second).await.unwrap());
        let stale = pool.purge_trashed(&first, &open, &|_| ()).await.unwrap_err();
        assert_eq!(stale.code, ErrorCode::NotFound);
        assert_eq!(pool.trash().await.unwrap(), std::slice::from_ref(&second));
        pool.purge_trashed(&second, &open, &|_| ()).await.unwrap();
        assert!(pool.trash().await.unwrap().is_empty());
    });
}
