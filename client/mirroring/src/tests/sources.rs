//! What can happen to a source between two points.

use super::*;
use nacre_client::image::mirror::{self, inspect};

#[test]
fn a_clone_that_shrinks_rolls_back_and_is_flattened_and_renamed_is_followed() {
    mirrored(async |a, b, _| {
        owning(a, "i", async |image| image.create_snapshot("base").await).await;
        a.pool.clone_image("i", "base", "c").await?;
        write(a, "c", 1..2, 2).await;
        owning(a, "c", async |image| image.create_snapshot("s").await).await;
        let id = &enable(a, Kind::Image, "c").await;
        for step in 0..9 {
            let change = async |image: &Image| match step {
                0 | 1 => image.discard(step * 7 * BLOCK, 5 * BLOCK).await,
                2 => image.resize(6 * BLOCK).await.and(image.resize(20 * BLOCK).await),
                3 | 6 => image.resize(3 * BLOCK).await,
                4 | 7 => image.rollback("s").await,
                5 => image.settle(&|_| ()).await,
                _ => image.labels().set("key", "value").await,
            };
            owning(a, "c", change).await;
            round(a, b, id).await;
            assert_same(a, b, "c").await;
            assert_same(a, b, "c@s").await;
        }
        a.pool.rename_image("c", "d").await?;
        owning(a, "d", async |image| image.remove_snapshot("s").await).await;
        assert_eq!(round(a, b, id).await, 0);
        let copy = b.pool.image_info("d").await?;
        assert_eq!((&copy.id, copy.snapshots), (&a.pool.image_id("d").await?, vec![]));
        assert_eq!(b.pool.image_labels(&copy.id).get("key").await?, "value");
        Ok(())
    });
}

#[test]
fn the_common_point_outlasts_an_absent_or_unseen_receiver() {
    mirrored(async |a, b, id| {
        let image = a.pool.image_id("i").await?;
        for byte in 2..40 {
            write(a, "i", 0..1, byte).await;
            a.advance(id).await?;
            if byte % 13 == 0 {
                assert_eq!(sync(b, a, id).await?, 1);
                assert_same(a, b, "i").await;
            }
        }
        assert_eq!(inspect(&a.pool, &image).await?.points.len(), record::POINTS_MAX);
        round(a, b, id).await;
        assert_eq!(inspect(&a.pool, &image).await?.points.len(), 1);
        Ok(())
    });
}

#[test]
fn a_source_that_lost_all_points_is_copied_again() {
    mirrored(async |a, b, id| {
        owning(a, "i", async |image| image.discard(0, 4 * BLOCK).await).await;
        remove_points(a).await?;
        assert_eq!(round(a, b, id).await, BLOCKS - 4);
        assert_same(a, b, "i").await;
        Ok(())
    });
}

/// A client of an older release sees points as snapshots, and can purge them.
pub(super) async fn remove_points(site: &Site) -> Result<()> {
    let id = site.pool.image_id("i").await?;
    mirror::prune(&mirror::open(&site.pool, &id, OpenOptions::default()).await?, &[], false).await
}

#[test]
fn a_removed_source_leaves_its_copy_in_the_trash() {
    mirrored(async |a, b, id| {
        a.pool.remove_image("i", &OpenOptions::default(), &|_| ()).await?;
        round(a, b, id).await;
        assert!(a.list().await?.is_empty() && b.list().await?.is_empty());
        b.pool.restore_image(&b.pool.trash().await?[0].id, None).await?;
        write(b, "i", 0..1, 2).await;
        assert_eq!(content(b, "i").await?[..2], [2, 1]);
        Ok(())
    });
}

#[test]
fn an_empty_replacement_of_the_peer_removes_nothing() {
    mirrored(async |a, b, id| {
        let new = &Site::images(&a.pool.with_namespace("new"), OpenOptions::default());
        for _ in 0..2 {
            sync(b, new, id).await?;
            sync(new, b, id).await?;
        }
        assert_eq!(b.get(id).await?.state(), State::NoPrimary);
        b.promote(id, true).await?;
        round(b, new, id).await;
        assert_same(a, new, "i").await;
        Ok(())
    });
}

#[test]
fn an_image_of_the_same_name_or_id_is_never_overwritten() {
    mirrored(async |a, b, id| {
        a.disable(id).await?;
        round(a, b, id).await;
        create(b, "i").await;
        write(a, "i", 0..1, 2).await;
        let id = &enable(a, Kind::Image, "i").await;
        assert_eq!(code(sync(b, a, id).await), ErrorCode::AlreadyExists);
        b.pool.rename_image("i", "own").await?;
        round(a, b, id).await;
        b.pool.restore_image(&a.pool.image_id("i").await?, Some("old")).await?;
        for (name, byte) in [("i", 2), ("own", 1), ("old", 1)] {
            assert_eq!(content(b, name).await?[0], byte);
        }
        Ok(())
    });
}

#[test]
fn a_renamed_snapshot_is_not_sent_again_and_its_protection_ends_in_the_trash() {
    mirrored(async |a, b, id| {
        owning(a, "i", async |image| image.create_snapshot("old").await).await;
        write(a, "i", 0..1, 2).await;
        round(a, b, id).await;
        owning(a, "i", async |image| image.rename_snapshot("old", "new").await).await;
        owning(a, "i", async |image| image.set_protected("new", true).await).await;
        assert_eq!(round(a, b, id).await, 0);
        let copy = b.pool.image_info("i").await?;
        assert!(copy.is_protected(copy.snapshot("new")?));
        a.disable(id).await?;
        round(a, b, id).await;
        b.pool.remove_trashed(&copy.id, &OpenOptions::default(), &|_| ()).await
    });
}

#[test]
fn a_user_changes_nothing_of_a_copy_that_a_move_would_pass_on() {
    mirrored(async |a, b, id| {
        owning(a, "i", async |image| image.create_snapshot("s").await).await;
        owning(a, "i", async |image| image.labels().set("key", "value").await).await;
        a.demote(id).await?;
        round(a, b, id).await;
        for site in [a, b] {
            let image = Box::pin(site.pool.open_image("i", OpenOptions::default())).await?;
            for refused in [
                image.remove_snapshot("s").await,
                image.purge_snapshots().await,
                image.labels().set("key", "other").await,
                image.labels().remove("key").await,
                site.pool.rename_image("i", "other").await,
            ] {
                assert_eq!(code(refused), ErrorCode::ReadOnly);
            }
            image.close().await?;
        }
        b.promote(id, false).await?;
        round(b, a, id).await;
        assert_same(a, b, "i@s").await;
        Ok(())
    });
}

#[test]
fn a_copy_takes_its_lost_point_again() {
    mirrored(async |a, b, id| {
        remove_points(b).await?;
        write(a, "i", 0..1, 2).await;
        assert_eq!(round(a, b, id).await, 1);
        assert_same(a, b, "i").await;
        Ok(())
    });
}

#[test]
fn a_damaged_record_hides_no_other() {
    mirrored(async |_, b, id| {
        b.registry().omap_set([("0", "damaged")]).await?;
        assert!(b.list_readable().await?.1.is_some());
        assert_eq!(b.find(Kind::Image, "i").await?.unwrap().id, id);
        b.promote(id, true).await
    });
}

#[test]
fn each_listing_of_a_peer_is_bounded() {
    for listing in ["labels", "snapshots", "objects"] {
        mirrored(async |a, b, id| {
            let peer = &Site::images(&a.pool.with_listing_limit(1000), OpenOptions::default());
            for number in 1..=40_u64 {
                let grow = async |image: &Image| match listing {
                    "labels" => image.labels().set(&number.to_string(), "").await,
                    "snapshots" => image.create_snapshot(&number.to_string()).await.map(drop),
                    _ => image.resize(64 << 20).await.and(image.write(number << 20, "x").await),
                };
                owning(a, "i", grow).await;
                if number == 1 {
                    a.advance(id).await?;
                    sync(b, peer, id).await?;
                }
            }
            a.advance(id).await?;
            assert_eq!(code(sync(b, peer, id).await), ErrorCode::TooLarge, "{listing}");
            b.promote(id, true).await
        });
    }
}

#[test]
fn two_images_swap_their_names() {
    mirrored(async |a, b, id| {
        create(a, "j").await;
        write(a, "j", 0..1, 2).await;
        let other = &enable(a, Kind::Image, "j").await;
        round(a, b, other).await;
        for (from, to) in [("i", "k"), ("j", "i"), ("k", "j")] {
            a.pool.rename_image(from, to).await?;
        }
        a.advance(id).await?;
        assert_eq!(code(sync(b, a, id).await), ErrorCode::AlreadyExists);
        assert_eq!(round(a, b, other).await + round(a, b, id).await, 0);
        assert_eq!([content(b, "i").await?[0], content(b, "j").await?[0]], [2, 1]);
        Ok(())
    });
}

#[test]
fn an_image_is_not_mirrored_while_it_is_restored() {
    mirrored(async |a, _, _| {
        let name = &format!(".restoring.{:064}", 0);
        create(a, name).await;
        assert!(a.unmirrored(&a.list().await?).await?.is_empty());
        assert_eq!(code(a.enable(Kind::Image, name).await), ErrorCode::Busy);
        Ok(())
    });
}

#[test]
fn a_mirrored_group_keeps_its_members_and_only_the_primary_renames_it() {
    mirrored(async |a, b, _| {
        let (group, options) = (a.pool.image_group("g"), &OpenOptions::default());
        group.create().await?;
        create(a, "j").await;
        group.add_image(&a.pool, "j").await?;
        let (id, member) = (&enable(a, Kind::Group, "g").await, &a.pool.image_id("j").await?);
        round(a, b, id).await;
        assert_eq!(code(b.pool.image_group("g").rename("h").await), ErrorCode::ReadOnly);
        group.rename("h").await?;
        round(a, b, id).await;
        for pool in [&a.pool, &b.pool] {
            let group = pool.image_group("h");
            assert_eq!(code(group.add_image(pool, "i").await), ErrorCode::Busy);
            assert_eq!(code(group.remove_image(pool, member, options).await), ErrorCode::Busy);
            assert_eq!(code(group.remove(options).await), ErrorCode::Busy);
        }
        a.disable(id).await?;
        round(a, b, id).await;
        assert!(b.pool.image_groups().await?.is_empty());
        a.pool.image_group("h").remove_image(&a.pool, member, options).await
    });
}

#[test]
fn a_groups_members_swap_their_names_in_one_transfer() {
    mirrored(async |a, b, _| {
        a.pool.image_group("g").create().await?;
        for name in ["j", "k"] {
            create(a, name).await;
            a.pool.image_group("g").add_image(&a.pool, name).await?;
        }
        let id = &enable(a, Kind::Group, "g").await;
        round(a, b, id).await;
        for (from, to) in [("j", "t"), ("k", "j"), ("t", "k")] {
            a.pool.rename_image(from, to).await?;
        }
        round(a, b, id).await;
        assert_eq!(a.pool.image_names().await?, b.pool.image_names().await?);
        Ok(())
    });
}
