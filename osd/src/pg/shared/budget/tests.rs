//! The budget under made-up units, with the test in the OSD's place.

use super::*;
use nacre_types::PoolId;

const HOUR_MS: u64 = 3_600_000;

fn claim(seed: u32, task: Task) -> Claim {
    (PgId::new(PoolId(1), seed), task)
}

/// Runs claims that always have more to do, for a minute. Returns how long each one worked.
fn worked_ms(claims: &[Claim], unit_ms: u64, load: Load, urgent: bool) -> Vec<u64> {
    let (mut budget, mut now) = (Budget::default(), Instant::from_millis(1));
    let (mut asking, mut running) = (claims.to_vec(), Vec::new());
    let mut worked = vec![0; claims.len()];
    while now < Instant::from_millis(60_000) {
        for claim in std::mem::take(&mut asking) {
            if let Admission::Now(_) = budget.admit(now, 0, claim, urgent) {
                assert!(running.iter().all(|(_, (_, other))| claim.1.lane() != Task::lane(*other)));
                running.push((now + Duration::from_millis(unit_ms), claim));
            }
        }
        now = running.iter().map(|unit| unit.0).chain(budget.deadline()).min().unwrap().max(now);
        for (_, claim) in running.extract_if(.., |unit| unit.0 <= now) {
            budget.finish(now, claim);
            worked[claims.iter().position(|other| *other == claim).unwrap()] += unit_ms;
            asking.push(claim);
        }
        asking.extend(budget.turns(now, load));
    }
    worked
}

fn seconds(worked_ms: Vec<u64>) -> Vec<u64> {
    worked_ms.into_iter().map(|ms| (ms + 500) / 1000).collect()
}

#[test]
fn lanes_share_the_time_with_each_other_with_recovery_and_with_clients() {
    let both = [claim(0, Task::Trim), claim(1, Task::Scrub)];
    let recovering = Load { is_recovering: true, clients_percent: 0 };
    let suffering = Load { is_recovering: false, clients_percent: 400 };
    assert_eq!(seconds(worked_ms(&both[..1], 10, Load::default(), false)), [60]);
    assert_eq!(seconds(worked_ms(&both, 10, Load::default(), false)), [45, 15]);
    assert_eq!(seconds(worked_ms(&both, 10, recovering, false)), [15, 5]);
    assert_eq!(seconds(worked_ms(&both[..1], 10, suffering, false)), [12]);
    assert_eq!(seconds(worked_ms(&both, 10, suffering, true))[0], 60, "the disk is nearly full");
}

#[test]
fn the_pgs_of_a_lane_take_turns() {
    let claims = [claim(0, Task::Trim), claim(1, Task::Removal), claim(2, Task::Trim)];
    assert_eq!(seconds(worked_ms(&claims, 10, Load::default(), false)), [20, 20, 20]);
}

#[test]
fn units_grow_on_a_fast_disk_and_shrink_on_a_slow_one() {
    let (mut budget, mut now) = (Budget::default(), Instant::from_millis(1));
    let mut run = |took_ms| {
        let Admission::Now(size) = budget.admit(now, 0, claim(0, Task::Trim), false) else {
            panic!("the lane is free")
        };
        now = now + Duration::from_millis(took_ms);
        budget.finish(now, claim(0, Task::Trim));
        assert_eq!(budget.deadline() > Some(now), took_ms == 0, "one step starts one unit");
        now = budget.deadline().unwrap();
        budget.turns(now, Load::default());
        size
    };
    assert_eq!([0, 0, 0].map(&mut run), [1, 1, 1], "these only searched");
    assert_eq!([1; 10].map(&mut run), [1, 2, 3, 4, 5, 6, 7, 8, 8, 8]);
    assert_eq!([100; 5].map(&mut run), [8, 4, 2, 1, 1]);
}

#[test]
fn a_unit_that_hangs_or_is_forgotten_frees_its_lane() {
    let (mut budget, now) = (Budget::default(), Instant::from_millis(1));
    let [first, second, third] = [0, 1, 2].map(|seed| claim(seed, Task::Trim));
    assert_eq!(budget.admit(now, 0, first, false), Admission::Now(1));
    for other in [second, third] {
        assert_eq!(budget.admit(now, 0, other, false), Admission::Queued);
    }

    let now = now + UNIT_TIME_MAX;
    assert_eq!(budget.turns(now, Load::default()), [second]);
    assert_eq!(budget.admit(now, 0, second, false), Admission::Now(1));
    budget.finish(now, first);
    assert_eq!(budget.deadline(), Some(now + UNIT_TIME_MAX), "a late end is not the second's");

    budget.forget(now, second.0);
    assert_eq!(budget.turns(budget.deadline().unwrap(), Load::default()), [third]);
    assert_eq!(budget.deadline(), None);
}

#[test]
fn a_pause_defers_all_but_urgent_work() {
    let hours = Hours { paused_until_ms: 5000, ..Hours::default() };
    let (mut budget, now) = (Budget { hours, ..Budget::default() }, Instant::from_millis(1));
    let (trim, scrub) = (claim(0, Task::Trim), claim(1, Task::Scrub));
    let paused = Admission::Deferred(Restriction::Paused { until_ms: 5000 });
    assert_eq!(budget.admit(now, 4999, trim, false), paused);
    assert!(!budget.is_active());
    assert_eq!(budget.admit(now, 4999, scrub, true), Admission::Now(1));

    let now = budget.deadline().unwrap();
    assert_eq!(budget.turns(now, Load::default()), [trim]);
    assert_eq!(budget.admit(now, 5000, trim, false), Admission::Now(1));
}

#[test]
fn permitted_hours_may_span_midnight() {
    let open = |begin, end| -> Vec<u64> {
        let hours = Hours { begin, end, ..Hours::default() };
        (0..24)
            .filter(|hour| hours.restriction((20_000 * 24 + hour) * HOUR_MS + 1).is_none())
            .collect()
    };
    assert_eq!(open(22, 3), [0, 1, 2, 22, 23]);
    assert_eq!(open(1, 4), [1, 2, 3]);
    assert_eq!(open(23, 0), [23]);
    assert_eq!(open(5, 5).len(), 24);
}
