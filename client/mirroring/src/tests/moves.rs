//! Planned and forced moves, and split brains.

use super::*;
use futures_util::future::select;

#[test]
fn a_planned_move_loses_nothing_and_failback_sends_only_differences() {
    mirrored(async |a, b, id| {
        for (from, to, byte) in [(a, b, 2), (b, a, 3), (a, b, 4)] {
            write(from, "i", 5..6, byte).await;
            assert_eq!(code(to.promote(id, false).await), ErrorCode::InvalidArgument);
            from.demote(id).await?;
            to.compare(id, from).await?;
            to.mark_unreachable(id).await?;
            assert_eq!(code(to.promote(id, false).await), ErrorCode::TryAgain);
            assert_eq!(sync(to, from, id).await?, 1);
            assert_eq!(code(from.promote(id, false).await), ErrorCode::InvalidArgument);
            to.promote(id, false).await?;
            assert_eq!(content(to, "i").await?[4..7], [1, byte, 1]);
        }
        Ok(())
    });
}

/// ceph-csi issue 3209.
#[test]
fn a_resync_during_a_planned_move_does_not_bring_back_stale_data() {
    mirrored(async |a, b, id| {
        write(a, "i", 0..1, 2).await;
        a.demote(id).await?;
        for (site, peer) in [(a, b), (b, a), (a, b)] {
            site.compare(id, peer).await?;
            site.resync(id).await?;
            sync(site, peer, id).await?;
            assert!(!states(a, b, id).await.contains(&State::SplitBrain));
        }
        assert_eq!([content(a, "i").await?[0], content(b, "i").await?[0]], [2, 2]);
        Ok(())
    });
}

/// Ceph's pull request 14963.
#[test]
fn failover_and_failback_without_a_write_are_no_split_brain() {
    mirrored(async |a, b, id| {
        b.promote(id, true).await?;
        b.advance(id).await?;
        write(a, "i", 0..1, 2).await;
        b.demote(id).await?;
        assert_eq!(round(a, b, id).await, 1);
        b.promote(id, true).await?;
        write(b, "i", 1..2, 3).await;
        a.demote(id).await?;
        assert_eq!(round(b, a, id).await, 1);
        assert_eq!(states(a, b, id).await, [State::Following; 2]);
        assert_eq!(content(a, "i").await?[..3], [2, 3, 1]);
        Ok(())
    });
}

#[test]
fn a_split_brain_stays_until_resync_which_keeps_the_loser() {
    mirrored(async |a, b, id| {
        write(a, "i", 0..2, 2).await;
        owning(a, "i", async |image| image.create_snapshot("late").await).await;
        write(a, "i", 0..1, 3).await;
        b.promote(id, true).await?;
        write(b, "i", 9..10, 4).await;
        assert_eq!(code(a.resync(id).await), ErrorCode::InvalidArgument);
        for _ in 0..2 {
            assert_eq!(round(b, a, id).await, 0);
            assert_eq!(states(a, b, id).await, [State::SplitBrain; 2]);
            a.demote(id).await?;
        }
        let (own, loser) = (a.get(id).await?, content(a, "i").await?);
        assert_eq!(a.bytes_since(&own, Some(own.points[0].id)).await?, 2 * BLOCK);
        a.resync(id).await?;
        assert_eq!(round(b, a, id).await, 1);
        b.demote(id).await?;
        round(b, a, id).await;
        a.promote(id, false).await?;
        assert_eq!(round(a, b, id).await, 0);
        assert_same(a, b, "i").await;
        let kept = a.pool.image_info("i").await?.snapshots;
        assert_eq!(content(a, &format!("i@{}", kept[0].name)).await?[..3], [2, 2, 1]);
        assert_eq!(content(a, &format!("i@{}", kept[1].name)).await?, loser);
        Ok(())
    });
}

#[test]
fn a_resync_on_both_sites_decides_nothing() {
    mirrored(async |a, b, id| {
        b.promote(id, true).await?;
        for (site, byte) in [(a, 2), (b, 3)] {
            write(site, "i", 0..1, byte).await;
            site.demote(id).await?;
        }
        round(a, b, id).await;
        assert!(b.get(id).await?.is_newer_than_peer() && !a.get(id).await?.is_newer_than_peer());
        a.resync(id).await.and(b.resync(id).await)?;
        assert_eq!(round(a, b, id).await, 0);
        assert_eq!(states(a, b, id).await, [State::SplitBrain; 2]);
        b.promote(id, true).await?;
        round(b, a, id).await;
        a.resync(id).await?;
        round(b, a, id).await;
        assert_eq!(content(a, "i").await?[0], 3);
        Ok(())
    });
}

#[test]
fn an_image_in_use_is_not_demoted() {
    mirrored(async |a, _, id| {
        let image = a.pool.open_image("i", OpenOptions::exclusive()).await?;
        assert_eq!(code(a.demote(id).await), ErrorCode::Busy);
        assert!(a.get(id).await?.is_primary());
        image.write(0, "x").await
    });
}

#[test]
fn a_copy_refuses_changes_and_a_reader_keeps_its_point() {
    mirrored(async |a, b, id| {
        assert_eq!(
            code(b.pool.open_image("i", OpenOptions::exclusive()).await),
            ErrorCode::ReadOnly
        );
        let image = b.pool.open_image("i", OpenOptions::default()).await?;
        let refusals = [
            code(image.write(0, "x").await),
            code(image.discard(0, 1).await),
            code(image.resize(0).await),
            code(image.create_snapshot("s").await),
            code(image.rollback("s").await),
        ];
        assert_eq!(refusals, [ErrorCode::ReadOnly; 5]);
        let rounds = async {
            for byte in 2..6 {
                write(a, "i", 0..1, byte).await;
                round(a, b, id).await;
            }
        };
        select(Box::pin(rounds), Box::pin(image.follow())).await;
        assert_eq!([image.read(0, 1).await?[0], content(b, "i").await?[0]], [1, 5]);
        Ok(())
    });
}

#[test]
fn only_a_copy_has_a_feature_that_released_clients_refuse() {
    #[derive(prost::Message)]
    struct Header {
        #[prost(uint64, tag = "4")]
        features: u64,
    }
    mirrored(async |a, b, _| {
        for (site, features) in [(a, 0), (b, 8)] {
            let image = site.pool.open_image("i", OpenOptions::read_only()).await?;
            let stored = image.header_object().omap_get(["header"]).await?.remove(0).1;
            assert_eq!(Header::decode(stored).unwrap().features, features);
        }
        Ok(())
    });
}

#[test]
fn a_demoted_primary_stays_until_the_peer_can_be_promoted() {
    mirrored(async |a, b, id| {
        let options = &OpenOptions::default();
        write(a, "i", 0..1, 2).await;
        round(a, b, id).await;
        a.demote(id).await?;
        for _ in 0..2 {
            assert_eq!(code(a.pool.remove_image("i", options, &|_| ()).await), ErrorCode::Busy);
            let trashed = a.pool.trash_image("i", Default::default(), options).await;
            assert_eq!(code(trashed), ErrorCode::Busy);
            a.compare(id, b).await?;
        }
        round(a, b, id).await;
        a.pool.remove_image("i", options, &|_| ()).await?;
        round(a, b, id).await;
        b.promote(id, false).await?;
        assert_eq!(content(b, "i").await?[0], 2);
        Ok(())
    });
}
