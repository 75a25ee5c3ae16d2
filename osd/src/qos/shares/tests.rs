//! A busy and a quiet tenant on an OSD that is short of CPU.

use super::*;
use nacre_types::{PgId, PoolId};

const BUSY: u64 = 1;
const QUIET: u64 = 2;
const SMALL: Arrival = Arrival { bytes: 4096, was_limited: false };
const MILLISECOND: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
struct Case {
    /// The busy tenant's requests in flight, and how long each runs.
    depth: u32,
    busy_ms: u32,
    /// The quiet tenant's requests run for a millisecond.
    every_ms: u32,
    quiet: Arrival,
    is_short: bool,
    gap: u64,
}

const PACED: Case =
    Case { depth: 16, busy_ms: 1, every_ms: 3, quiet: SMALL, is_short: true, gap: 10 };

/// The busy tenant's requests in the last of 20 seconds, and the longest time that any has taken.
fn run(case: Case) -> (usize, Duration) {
    let mut shares = Shares::default();
    shares.settings.quiet_gap = case.gap;
    let (mut now, mut owed) = (Instant::ZERO, case.depth);
    let mut running: Vec<(u32, u64, Slot, Instant)> = Vec::new();
    let (mut done, mut longest) = (0, Duration::ZERO);
    for step in 0..20_000 {
        now = now + MILLISECOND;
        // The key of a request says when it has arrived.
        let (key, end) = ((PgId::new(PoolId(1), 0), now.0), step + case.busy_ms);
        if case.is_short {
            shares.note_cpu_shortage(now);
        }
        for (_, tenant, slot, received) in running.extract_if(.., |(end, ..)| *end == step) {
            shares.release(now, tenant, slot, received);
            longest = longest.max(now.since(received));
            owed += u32::from(tenant == BUSY);
            done += usize::from(tenant == BUSY && step >= 19_000);
        }
        if step % case.every_ms == 0 {
            running.push((
                step + 1,
                QUIET,
                shares.enter(now, QUIET, case.quiet, key).unwrap(),
                now,
            ));
        }
        for _ in 0..std::mem::take(&mut owed) {
            running.extend(shares.enter(now, BUSY, SMALL, key).map(|slot| (end, BUSY, slot, now)));
        }
        while let Some((_, received)) = shares.next(now) {
            running.push((end, BUSY, shares.occupy(now, SMALL.bytes), Instant(received)));
        }
        let deadline = shares.next_deadline();
        assert!(deadline > now && (shares.queue.is_empty() || deadline <= now + STUCK_AFTER));
    }
    (done, longest)
}

#[test]
fn gaps_need_a_shortage_of_cpu_and_a_tenant_that_keeps_sending_small_requests() {
    assert!((85..=100).contains(&run(PACED).0));
    for case in [
        Case { is_short: false, ..PACED },
        Case { every_ms: 50, ..PACED },
        Case { gap: 0, ..PACED },
        Case { quiet: Arrival { bytes: 1 << 20, ..SMALL }, ..PACED },
        Case { quiet: Arrival { was_limited: true, ..SMALL }, ..PACED },
    ] {
        assert!(run(case).0 >= 4000, "{case:?}");
    }
}

#[test]
fn gaps_end_before_a_long_queue_counts_as_slow() {
    for (depth, busy_ms) in [(1024, 1), (340, 20), (200, 90)] {
        let longest = run(Case { depth, busy_ms, ..PACED }).1;
        assert!(longest < Tunables::default().slow_op, "{depth} of {busy_ms} ms: {longest:?}");
    }
}
