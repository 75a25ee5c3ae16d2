//! Moves that do not throttle writers.

use super::*;

/// Puts to range 0, without an audit of all rows. Returns whether the put was throttled.
fn is_throttled(world: &mut World, key: &str, content: &str) -> bool {
    let range = world.ranges.get_mut(&0).unwrap();
    let object = Object { size: content.len() as u64, ..Object::default() };
    let put = Put { object, ..small(key, content) };
    let Applied { changes, reply } = apply(&range.rows, range.now_ms, &put.into()).unwrap();
    range.rows.extend(changes.into_iter().map(|(row, value)| (row, value.unwrap())));
    reply.to::<Put>().unwrap().inspect_err(|it| assert_eq!(reason(it), Reason::Moving)).is_err()
}

/// Splits beside writers of ascending keys. The mover dies after the handover, and one of level 1
/// finishes. Returns how many puts were throttled.
fn split_beside(writers: u64, content: &str) -> u64 {
    let (mut world, mut mover) = (World::new(1), Mover::split(0, 1).unthrottled());
    let (mut puts, mut throttled) = (0, 0);
    let moved = (0..400).find_map(|_| {
        for _ in 0..writers {
            puts += 1;
            throttled += u64::from(is_throttled(&mut world, &format!("{puts:06}"), content));
        }
        let Step::Ask(range, call) = mover.step() else { panic!("{:?}", mover.step()) };
        mover.answered(Some(&world.send(range, &call)));
        world.header(0).unwrap().moved
    });
    world.run(Mover::finish(0, moved.expect("the mover catches up")));
    let [left, right] = [0, 1].map(|range| world.header(range).unwrap().counters.objects);
    assert!(right > 0 && left + right == puts - throttled, "{left} + {right} of {puts}");
    throttled
}

#[test]
fn writers_are_not_throttled() {
    assert_eq!(split_beside(50, "x"), 0);
    assert_eq!(split_beside(25, &"x".repeat(16 << 10)), 0);
}

#[test]
fn writers_that_keep_outrunning_the_mover_are_throttled() {
    assert!(split_beside(90, "x") > 0);
}

#[test]
fn a_backlog_is_handed_over_only_if_one_call_can_carry_it() {
    for (puts, length, fits) in
        [(240, 1, true), (241, 1, false), (120, 16 << 10, true), (130, 16 << 10, false)]
    {
        let mut world = World::new(1);
        world.send(0, &OfferUnthrottled { offer: OfferKeys { at: bytes("m"), to: 1 } }.into());
        for at in 0..puts {
            assert!(!is_throttled(&mut world, &format!("z{at}"), &"x".repeat(length)));
        }
        let range = world.ranges.get_mut(&0).unwrap();
        let hand_over = HandOver { offer: 1 };
        assert_eq!(range.refusal(hand_over), Reason::NotNow);
        assert_eq!(range.ask(HandOverBacklog { hand_over }).is_ok(), fits, "{puts} of {length}");
        assert_eq!(range.ok(GetNotes {}).notes.len(), if fits { 2 * puts } else { 64 });
    }
}
