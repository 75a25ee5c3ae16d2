//! Transfers and commands that are disturbed at many of their steps.

use super::*;
use futures_util::future::join;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

/// Polls a task for so many messages and deadlines. Returns whether it has ended.
fn ends_within(fake: &mut Fake, steps: usize, mut task: Pin<&mut impl Future>) -> bool {
    (0..steps).any(|_| {
        let has_ended = task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        fake.pass_to_next();
        has_ended
    })
}

/// `test` returns whether its task ended within the steps.
fn at_steps(stride: usize, test: impl Fn(&mut Fake, Pair, usize) -> bool) {
    let ends = |steps: &usize| {
        let (mut fake, pair) = pair();
        test(&mut fake, pair, *steps)
    };
    assert!((0..).step_by(stride).find(ends) > Some(10));
}

fn kill_after(fake: &mut Fake, steps: usize, task: impl Future) -> bool {
    let has_ended = ends_within(fake, steps, Box::pin(task).as_mut());
    fake.pass(Duration::from_secs(1));
    has_ended
}

/// A mirrored group of `x` and `y`, which the primary has since filled with twos.
async fn changed_group(a: &Site, b: &Site) -> String {
    let group = a.pool.image_group("g");
    group.create().await.unwrap();
    for name in ["x", "y"] {
        create(a, name).await;
        group.add_image(&a.pool, name).await.unwrap();
    }
    let id = enable(a, Kind::Group, "g").await;
    round(a, b, &id).await;
    for name in ["x", "y"] {
        write(a, name, 0..BLOCKS, 2).await;
    }
    id
}

async fn filling(site: &Site, names: &[&str]) -> u8 {
    let mut all = Vec::new();
    for name in names {
        all.extend(content(site, name).await.unwrap());
    }
    assert_eq!(all, vec![all[0]; names.len() * BLOCKS as usize]);
    all[0]
}

#[test]
fn a_forced_promotion_equals_the_last_complete_point_of_the_whole_group() {
    at_steps(5, |fake, Pair { a, b, .. }, steps| {
        let id = &fake.run(changed_group(&a, &b));
        fake.run(a.advance(id)).unwrap();
        let has_ended = kill_after(fake, steps, sync(&b, &a, id));
        fake.run(async {
            filling(&b, &["x"]).await;
            let point = b.get(id).await.unwrap().newest().unwrap();
            b.promote(id, true).await.unwrap();
            assert_eq!(u64::from(filling(&b, &["x", "y"]).await), point.number);
        });
        has_ended
    });
}

#[test]
fn an_interrupted_demotion_is_complete_or_undone() {
    at_steps(7, |fake, Pair { a, b, .. }, steps| {
        let id = &fake.run(changed_group(&a, &b));
        let has_ended = kill_after(fake, steps, a.demote(id));
        fake.run(async {
            round(&a, &b, id).await;
            let primary = if b.promote(id, false).await.is_ok() { &b } else { &a };
            assert_eq!(filling(primary, &["x", "y"]).await, 2);
            write(primary, "x", 0..1, 3).await;
            write(primary, "y", 0..1, 3).await;
        });
        has_ended
    });
}

/// Ceph's pull request 71553.
#[test]
fn a_point_that_is_removed_while_it_is_copied_never_counts() {
    at_steps(1, |fake, Pair { a, b, id }, steps| {
        fake.run(async {
            round(&a, &b, &id).await;
            write(&a, "i", 0..BLOCKS, 2).await;
            a.advance(&id).await.unwrap();
            write(&a, "i", 0..BLOCKS, 3).await;
        });
        let mut transfer = Box::pin(sync(&b, &a, &id));
        if ends_within(fake, steps, transfer.as_mut()) {
            return true;
        }
        fake.run(async {
            sources::remove_points(&a).await.unwrap();
            let expected = if transfer.await.is_ok() { 2 } else { 1 };
            assert_eq!(filling(&b, &["i"]).await, expected);
            round(&a, &b, &id).await;
            assert_eq!(filling(&b, &["i"]).await, 3);
        });
        false
    });
}

#[test]
fn a_first_copy_is_unseen_until_complete_and_outlasts_the_removal_of_a_snapshot() {
    at_steps(3, |fake, Pair { a, b, id }, steps| {
        fake.run(async {
            for (name, block) in [("old", 0), ("new", 5)] {
                owning(&a, "i", async |image| image.create_snapshot(name).await).await;
                write(&a, "i", block..block + 1, 2).await;
            }
            a.advance(&id).await.unwrap();
        });
        let has_ended = kill_after(fake, steps, sync(&b, &a, &id));
        fake.run(async {
            if content(&b, "i").await.is_ok() {
                assert_same(&a, &b, "i").await;
            }
            owning(&a, "i", async |image| image.remove_snapshot("old").await).await;
            round(&a, &b, &id).await;
            assert_same(&a, &b, "i").await;
            assert_same(&a, &b, "i@new").await;
        });
        has_ended
    });
}

#[test]
fn a_slow_transfer_keeps_its_rate_gives_way_and_continues_from_its_cursor() {
    mirrored(async |a, b, _| {
        a.pool.create_image("big", CreateOptions { size: 600 * BLOCK, order: 12 }).await?;
        write(a, "big", 0..600, 1).await;
        let (id, link) = (&enable(a, Kind::Image, "big").await, Link::new(Some(10 * BLOCK)));
        let command = async {
            a.pool.cluster().sleep(Duration::from_secs(15)).await;
            b.demote(id).await?;
            a.pool.cluster().sleep(Duration::from_secs(15)).await;
            b.compare(id, a).await
        };
        let (transfer, command) = join(b.sync(id, a, &link), command).await;
        assert!(is_contention(&transfer.unwrap_err()) && command.is_ok());
        assert!((290..310).contains(&(link.total_bytes() / BLOCK)));
        assert!(sync(b, a, id).await? < 400);
        assert_same(a, b, "big").await;
        Ok(())
    });
}

#[test]
fn a_destination_that_fills_up_keeps_its_point_and_later_catches_up() {
    at_steps(1, |fake, Pair { a, b, id }, steps| {
        fake.run(async {
            round(&a, &b, &id).await;
            write(&a, "i", 0..BLOCKS, 2).await;
            a.advance(&id).await.unwrap();
        });
        let mut transfer = Box::pin(sync(&b, &a, &id));
        if ends_within(fake, steps, transfer.as_mut()) {
            return true;
        }
        fake.full = true;
        assert!(matches!(code(fake.run(transfer)), ErrorCode::Ok | ErrorCode::NoSpace));
        fake.run(filling(&b, &["i"]));
        fake.full = false;
        fake.pass(Duration::from_secs(60));
        fake.run(round(&a, &b, &id));
        assert_eq!(fake.run(filling(&b, &["i"])), 2);
        false
    });
}

#[test]
fn a_stalled_job_changes_nothing_after_a_promotion() {
    at_steps(2, |fake, Pair { a, b, id }, steps| {
        fake.run(async {
            round(&a, &b, &id).await;
            write(&a, "i", 0..BLOCKS, 2).await;
            a.advance(&id).await.unwrap();
        });
        let mut stalled = Box::pin(sync(&b, &a, &id));
        if ends_within(fake, steps, stalled.as_mut()) {
            return true;
        }
        // The fake renews the leases of a stalled task, so the successor takes them by force.
        fake.pass(Duration::from_secs(1));
        let other = fake.add_client(|_| ());
        fake.run(async {
            let options = OpenOptions { take_over: true, ..OpenOptions::default() };
            let next = Site::images(&other.pool("rbd").await.unwrap().with_namespace("b"), options);
            for holder in next.registry().lock_holders(&id).await.unwrap() {
                next.registry().break_lock(&id, &holder).await.unwrap();
            }
            other.sleep(Duration::from_secs(20)).await;
            next.promote(&id, true).await.unwrap();
            write(&next, "i", 0..BLOCKS, 3).await;
            let _ = stalled.await;
            assert!(next.get(&id).await.unwrap().is_primary());
            assert_eq!(filling(&next, &["i"]).await, 3);
        });
        false
    });
}
