//! Protected and limited snapshots, and the level that they need.

use super::copies::{upgraded, with_snapshot};
use super::killed::{filling, open};
use super::*;

#[test]
fn nothing_new_is_stored_before_the_upgrade_is_finished() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let pool = fake.run(pool(&cluster));
    fake.run(with_snapshot(&pool, "i"));
    let (image, before) = (fake.run(open(&pool, "i")), fake.mutations);
    let refusals = fake.run(async {
        [
            image.set_protected("s", true).await,
            image.set_snapshot_limit(Some(1)).await,
            image.labels().set("k", "v").await,
            pool.labels().set("k", "v").await,
            pool.image_group("g").create().await,
            pool.clone_image_from((&pool, "i", "s"), "c", Some(13), Metadata::new())
                .await
                .map(drop),
            pool.move_image("i", (&pool, "m"), &OpenOptions::default(), &|_| ()).await,
        ]
    });
    for refusal in refusals {
        assert!(refusal.unwrap_err().message.contains("nacre upgrade finish"));
    }
    assert_eq!(fake.mutations, before);
}

#[test]
fn a_protected_snapshot_survives_a_purge_of_the_trash() {
    let mut fake = upgraded();
    let (cluster, options) = (fake.cluster(), &OpenOptions::default());
    fake.run(async {
        let pool = pool(&cluster).await;
        let id = with_snapshot(&pool, "i").await;
        let purge = async |is_protected: bool| {
            let image = open(&pool, "i").await;
            image.set_protected("s", is_protected).await.and(image.close().await).unwrap();
            let entry = pool.trash_image("i", Duration::ZERO, options).await.unwrap();
            pool.purge_trashed(&entry, options, &|_| ()).await
        };
        assert_eq!(purge(true).await.unwrap_err().code, ErrorCode::Busy);
        pool.restore_image(&id, None).await.unwrap();
        assert_eq!(filling(&pool, "i", Some("s")).await, Ok(1));
        purge(false).await.unwrap();
    });
}

#[test]
fn no_name_lets_a_user_pass_the_limit() {
    let mut fake = upgraded();
    let cluster = fake.cluster();
    fake.run(async {
        let pool = pool(&cluster).await;
        with_snapshot(&pool, "i").await;
        let image = open(&pool, "i").await;
        image.set_snapshot_limit(Some(1)).await.unwrap();
        let refused = image.create_snapshot(".move.x").await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::QuotaExceeded);
        for prefix in [".move", ".backup.x", ".nacre-mirror"] {
            let reserved = &format!("{prefix}.0123456789abcdef");
            for refusal in [
                image.create_snapshot(reserved).await.map(drop),
                image.rename_snapshot("s", reserved).await,
                snapshot_together(&[(image.clone(), reserved.into())]).await.map(drop),
            ] {
                assert!(refusal.unwrap_err().message.contains("reserved"));
            }
        }
        image.close().await.unwrap();
        pool.move_image("i", (&pool, "m"), &OpenOptions::default(), &|_| ()).await.unwrap();
        assert_eq!(filling(&pool, "m", Some("s")).await, Ok(1));
    });
}
