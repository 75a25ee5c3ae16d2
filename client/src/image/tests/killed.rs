//! Tasks of several steps, killed after each of them and then done again.

use super::*;
use std::task::{Context, Waker};

pub(super) const SIZE: u64 = 12 * KB;

/// Drops a task after so many messages and deadlines. Says whether it had ended by then.
pub(super) fn ends_within(fake: &mut Fake, steps: usize, task: impl Future) -> bool {
    let (mut task, mut context) = (Box::pin(task), Context::from_waker(Waker::noop()));
    (0..steps).any(|_| {
        let has_ended = task.as_mut().poll(&mut context).is_ready();
        fake.pass_to_next();
        has_ended
    })
}

pub(super) async fn open(pool: &Pool, name: &str) -> Image {
    pool.open_image(name, OpenOptions::default()).await.unwrap()
}

/// The byte that an image or a snapshot is filled with.
pub(super) async fn filling(pool: &Pool, name: &str, snapshot: Option<&str>) -> Result<u8> {
    let options = OpenOptions { snapshot: snapshot.map(String::from), ..OpenOptions::read_only() };
    let image = pool.open_image(name, options).await?;
    let bytes = image.read(0, SIZE).await?;
    image.close().await?;
    assert!(bytes.iter().all(|&byte| byte == bytes[0]), "{name}@{snapshot:?} is a mixture");
    Ok(bytes[0])
}

pub(super) async fn fill(image: &Image, byte: u8) {
    image.write(0, vec![byte; SIZE as usize]).await.unwrap();
}

/// An image that another client owns and has filled with ones, and the pool of a second client.
fn owned(fake: &mut Fake, options: OpenOptions) -> (Image, Pool) {
    let (one, two) = (fake.cluster(), fake.add_client(|_| {}));
    fake.run(async {
        let own = pool(&one).await;
        own.create_image("i", super::options(SIZE)).await.unwrap();
        let owner = own.open_image("i", options).await.unwrap();
        fill(&owner, 1).await;
        (owner, pool(&two).await)
    })
}

#[test]
fn a_snapshot_whose_taker_died_is_whole_or_not_there() {
    for steps in 0.. {
        let mut fake = Fake::new(1);
        let (owner, pool) = owned(&mut fake, OpenOptions::exclusive());
        let taker = fake.run(open(&pool, "i"));
        let has_ended = ends_within(&mut fake, steps, followed(&owner, taker.create_snapshot("s")));
        drop(taker);
        fake.run(followed(&owner, async {
            let seen = filling(&pool, "i", Some("s")).await.is_ok();
            fill(&owner, 2).await;
            let again = open(&pool, "i").await.create_snapshot("s").await;
            assert_eq!(again.is_err(), seen, "{steps} steps");
            fill(&owner, 3).await;
            let kept = filling(&pool, "i", Some("s")).await.unwrap();
            assert_eq!(kept, if seen { 1 } else { 2 }, "{steps} steps");
            assert_eq!(Header::read(&pool, owner.id()).await.unwrap().snaps.len(), 1);
        }));
        if has_ended {
            return assert!(steps > 5);
        }
    }
}

#[test]
fn an_owner_that_is_silent_gets_no_snapshot_and_one_that_is_dead_is_shut_out() {
    let mut fake = Fake::new(1);
    let (owner, pool) = owned(&mut fake, OpenOptions::exclusive());
    fake.run(async {
        let taker = open(&pool, "i").await;
        let refused = taker.create_snapshot("s").await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::TryAgain);
        assert!(refused.message.contains("client.c0"), "{refused}");
        assert!(Header::read(&pool, owner.id()).await.unwrap().snaps.is_empty());
        taker.close().await.unwrap();
        fill(&owner, 2).await;

        let knowing = OpenOptions { is_over: Some(|_| true), ..OpenOptions::default() };
        pool.open_image("i", knowing).await.unwrap().create_snapshot("s").await.unwrap();
        assert_eq!(owner.write(0, "late").await.unwrap_err().code, ErrorCode::Fenced);
        assert_eq!(pool.image_owners("i").await.unwrap().len(), 1, "its successor finds it");
        open(&pool, "i").await.create_snapshot("t").await.unwrap();
        assert_eq!(filling(&pool, "i", Some("s")).await.unwrap(), 2);
    });
}

#[test]
fn a_paused_successor_keeps_the_image_locked_and_notices_another_owner() {
    let on = |machine: &str| OpenOptions {
        process: format!("{machine}/1/1"),
        is_over: Some(|_| true),
        ..OpenOptions::exclusive()
    };
    for steps in 0.. {
        let mut fake = Fake::new(1);
        let (_former, own) = owned(&mut fake, on("a"));
        let third = fake.add_client(|_| {});
        let other = fake.run(pool(&third));
        let mut opening =
            Box::pin(own.open_image("i", OpenOptions { as_successor: true, ..on("a") }));
        if ends_within(&mut fake, steps, async { (&mut opening).await.unwrap() }) {
            return assert!(steps > 5);
        }
        fake.pass(Duration::from_secs(1));
        fake.run(async {
            assert_eq!(other.image_owners("i").await.unwrap().len(), 1, "{steps} steps");
            let image = other.open_image("i", on("b")).await.unwrap();
            fill(&image, 2).await;
            image.close().await.unwrap();
            let late = async { opening.await?.write(0, "stale").await };
            assert_eq!(late.await.unwrap_err().code, ErrorCode::Fenced, "{steps} steps");
        });
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Task {
    Snapshot,
    RemoveSnapshot,
    Rollback,
    Clone,
    SettleClone,
    SettleRollback,
    RemoveClone,
    RemoveRolledBack,
}

impl Task {
    async fn run(self, pool: &Pool) -> Result<()> {
        let name = match self {
            Task::Clone => return pool.clone_image("plain", "s", "new").await.map(drop),
            Task::RemoveClone => return remove(pool, "clone").await,
            Task::RemoveRolledBack => return remove(pool, "back").await,
            Task::SettleClone => "clone",
            Task::SettleRollback => "back",
            _ => "plain",
        };
        let image = pool.open_image(name, OpenOptions::default()).await?;
        let done = match self {
            Task::Snapshot => image.create_snapshot("t").await.map(drop),
            Task::RemoveSnapshot => image.remove_snapshot("s").await,
            Task::Rollback => image.rollback("s").await,
            _ => image.settle(&|_| ()).await,
        };
        done.and(image.close().await)
    }
}

/// `plain` holds twos, and ones at its snapshot. `clone` and `back` hold ones, by snapshots that
/// have been removed and are kept for them alone.
async fn three_images(pool: &Pool) {
    for name in ["plain", "parent", "back"] {
        pool.create_image(name, options(SIZE)).await.unwrap();
        let image = open(pool, name).await;
        fill(&image, 1).await;
        image.create_snapshot("s").await.unwrap();
        fill(&image, 2).await;
        match name {
            "parent" => drop(pool.clone_image(name, "s", "clone").await.unwrap()),
            "back" => image.rollback("s").await.unwrap(),
            _ => {}
        }
        if name != "plain" {
            image.remove_snapshot("s").await.unwrap();
        }
        image.close().await.unwrap();
    }
    remove(pool, "parent").await.unwrap();
}

/// Snapshots that the monitors know and have not removed.
fn numbers_in_use(fake: &Fake) -> usize {
    let pool = fake.map.pool(nacre_types::PoolId(1)).unwrap();
    (1..=pool.snap_seq().0).filter(|&id| !pool.snap_is_removed(nacre_types::SnapId(id))).count()
}

#[test]
fn whatever_is_killed_at_any_step_is_finished_by_another_and_leaves_no_data() {
    use Task::*;
    let tasks = [Snapshot, RemoveSnapshot, Rollback, Clone];
    for task in
        tasks.into_iter().chain([SettleClone, SettleRollback, RemoveClone, RemoveRolledBack])
    {
        for steps in 0.. {
            let text = format!("{task:?} killed after {steps} steps");
            let mut fake = Fake::new(1);
            let (one, two) = (fake.cluster(), fake.add_client(|_| {}));
            let (dying, pool) = (fake.run(pool(&one)), fake.run(pool(&two)));
            fake.run(three_images(&pool));
            let has_ended = ends_within(&mut fake, steps, task.run(&dying));
            fake.pass(Duration::from_millis(1));
            if let Err(error) = fake.run(task.run(&pool)) {
                let was_done = matches!(error.code, ErrorCode::AlreadyExists | ErrorCode::NotFound);
                assert!(was_done, "{text}: {error}");
            }
            let needed = match task {
                Snapshot => 4,
                Rollback | Clone => 3,
                _ => 2,
            };
            // Between the monitors' answer and the header a number is known to the dead alone.
            let may_leak = usize::from(matches!(task, Snapshot | Rollback) && !has_ended);
            assert!(numbers_in_use(&fake) <= needed + may_leak, "{text}");
            fake.run(check_and_remove(&pool, task, &text));
            assert!(numbers_in_use(&fake) <= may_leak, "{text}");
            let is_data = |name: &String| name.contains('\x1e') && !name.starts_with("header.");
            assert_eq!(fake.head_names().into_iter().find(is_data), None, "{text}");
            if has_ended {
                assert!(steps > 5, "{text}");
                break;
            }
        }
    }
}

async fn check_and_remove(pool: &Pool, task: Task, text: &str) {
    let expected = [
        ("plain", None, Some(if task == Task::Rollback { 1 } else { 2 })),
        ("plain", Some("s"), (task != Task::RemoveSnapshot).then_some(1)),
        ("plain", Some("t"), (task == Task::Snapshot).then_some(2)),
        ("new", None, (task == Task::Clone).then_some(1)),
        ("clone", None, (task != Task::RemoveClone).then_some(1)),
        ("back", None, (task != Task::RemoveRolledBack).then_some(1)),
    ];
    for (name, snapshot, byte) in expected {
        assert_eq!(filling(pool, name, snapshot).await.ok(), byte, "{text}: {name}@{snapshot:?}");
    }
    for name in pool.images().await.unwrap() {
        let image = open(pool, &name).await;
        for snapshot in image.snapshots() {
            image.remove_snapshot(&snapshot.name).await.unwrap();
        }
        image.close().await.unwrap();
        remove(pool, &name).await.unwrap();
    }
}

#[test]
fn a_change_of_the_header_that_outlasts_the_lease_does_not_block_its_renewal() {
    let mut fake = Fake::new(1);
    let (owner, _) = owned(&mut fake, OpenOptions::exclusive());
    let header = owner.pool().with_timeout(None).object(header_name(owner.id()));
    let mut change = Box::pin(header.set_xattr("a", "b"));
    fake.faults.lose = 1000;
    assert!(!ends_within(&mut fake, 1, change.as_mut()));
    fake.pass(OWNER_LEASE * 2);
    fake.faults.lose = 0;
    fake.run(change).unwrap();
}
