//! Groups of images: interrupted at every step, and with members that do not belong.

use super::copies::{upgraded, with_snapshot};
use super::killed::{ends_within, fill, filling, open};
use super::*;

const MEMBERS: [&str; 2] = ["a", "b"];

/// The group `g`, as two clients see it. Its members hold threes, and twos at its snapshot `old`.
fn grouped() -> (Fake, Group, Group) {
    let mut fake = upgraded();
    let clients = [fake.cluster(), fake.add_client(|_| {})];
    let [group, other] = clients.map(|client| fake.run(pool(&client)).image_group("g"));
    fake.run(async {
        group.create().await.unwrap();
        for name in MEMBERS {
            with_snapshot(group.pool(), name).await;
            group.add_image(group.pool(), name).await.unwrap();
        }
        group.create_snapshot("old", &OpenOptions::default()).await.unwrap();
        fill_all(&group, 3).await;
    });
    (fake, group, other)
}

async fn fill_all(group: &Group, byte: u8) {
    for name in MEMBERS {
        let image = open(group.pool(), name).await;
        fill(&image, byte).await;
        image.close().await.unwrap();
    }
}

async fn fillings(group: &Group) -> [u8; 2] {
    let [a, b] = MEMBERS.map(|name| filling(group.pool(), name, None));
    [a.await.unwrap(), b.await.unwrap()]
}

#[test]
fn a_killed_snapshot_rolls_back_all_members_or_none_and_can_be_removed() {
    for steps in 0.. {
        let ((mut fake, group, dying), options) = (grouped(), &OpenOptions::default());
        let has_ended = ends_within(&mut fake, steps, dying.create_snapshot("new", options));
        fake.pass(Duration::from_millis(1));
        fake.run(async {
            fill_all(&group, 4).await;
            let is_whole = group.snapshots().await.unwrap().get(1).is_some_and(|it| it.is_complete);
            assert!(is_whole || !has_ended);
            assert_eq!(group.rollback("new", options).await.is_ok(), is_whole, "{steps} steps");
            assert_eq!(fillings(&group).await, [if is_whole { 3 } else { 4 }; 2], "{steps} steps");
            crate::if_found(group.remove_snapshot("new", options).await).unwrap();
            for (_, image) in group.images().await.unwrap() {
                assert_eq!(image.snapshots.len(), 2, "{steps} steps");
            }
        });
        if has_ended {
            return assert!(steps > 5);
        }
    }
}

#[test]
fn a_killed_rollback_can_be_repeated() {
    for steps in 0.. {
        let ((mut fake, group, dying), options) = (grouped(), &OpenOptions::default());
        let has_ended = ends_within(&mut fake, steps, dying.rollback("old", options));
        fake.pass(Duration::from_millis(1));
        fake.run(async {
            assert!(matches!(fillings(&group).await, [2 | 3, 2 | 3]), "{steps} steps");
            group.rollback("old", options).await.unwrap();
            assert_eq!(fillings(&group).await, [2; 2], "{steps} steps");
        });
        if has_ended {
            return assert!(steps > 5);
        }
    }
}

#[test]
fn an_image_that_only_the_record_names_is_left_alone_and_nothing_rolls_back_without_it() {
    let ((mut fake, group, _), options) = (grouped(), &OpenOptions::default());
    fake.run(async {
        let unlink = |metadata: &mut Metadata| {
            metadata.clear();
            Ok(())
        };
        let before = group.pool().change_image_metadata("b", unlink).await.unwrap();
        assert!(group.rollback("old", options).await.unwrap_err().message.contains("had 2 images"));
        assert_eq!(fillings(&group).await, [3; 2]);
        group.create_snapshot("new", options).await.unwrap();
        group.remove_snapshot("old", options).await.unwrap();
        assert_eq!(group.pool().image_info("b").await.unwrap(), before);
    });
}

#[test]
fn a_part_goes_only_with_its_member_or_its_group() {
    let ((mut fake, group, _), options) = (grouped(), &OpenOptions::default());
    fake.run(async {
        let (pool, image) = (group.pool(), open(group.pool(), "a").await);
        let part = &group.snapshots().await.unwrap()[0].image_snapshot;
        image.remove_snapshot(part).await.unwrap_err();
        image.rename_snapshot(part, "own").await.unwrap_err();
        image.set_protected(part, true).await.unwrap_err();
        image.purge_snapshots().await.unwrap();
        assert_eq!(image.snapshots().len(), 1);

        group.remove_image(pool, &pool.image_id("b").await.unwrap(), options).await.unwrap();
        assert_eq!(pool.image_info("b").await.unwrap().snapshots.len(), 1);
        assert!(!group.snapshots().await.unwrap()[0].is_complete);
        pool.object("image_groups").remove().await.unwrap();
        image.purge_snapshots().await.unwrap();
        assert_eq!(image.snapshots(), []);
    });
}

#[test]
fn a_group_outlives_a_removed_parent_and_leaves_no_trace_in_its_members() {
    let (mut fake, options) = (upgraded(), &OpenOptions::default());
    let cluster = fake.cluster();
    let test = async {
        let pool = pool(&cluster).await;
        let group = pool.image_group("g");
        group.create().await?;
        for name in ["parent", "kept"] {
            with_snapshot(&pool, name).await;
            group.add_image(&pool, name).await?;
        }
        pool.clone_image("parent", "s", "clone").await?;
        let id = pool.trash_image("parent", Default::default(), options).await?.id;
        pool.remove_trashed(&id, options, &|_| ()).await?;
        group.create_snapshot("all", options).await?;
        group.remove(options).await?;
        pool.image_info("kept").await
    };
    assert!(!fake.run(Box::pin(test)).unwrap().metadata.contains_key("group"));
}
