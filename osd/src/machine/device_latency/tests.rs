//! What the meter reports for slow, busy, idle and stalled devices.

use super::*;

fn at(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(ms)
}

/// Each second, submits `depth` reads that all take the next of `times_ms`. Returns milliseconds.
fn measure(class: &str, depth: u64, length: usize, times_ms: &[u64]) -> u64 {
    let mut meter = DeviceMeter::new(class);
    for (start, ms) in (0..).step_by(1000).zip(times_ms) {
        for token in 0..depth {
            meter.submitted(at(start), &DiskRequest::Read { token, offset: 0, length });
        }
        (0..depth).rev().for_each(|token| meter.completed(at(start + ms), token));
    }
    let end = times_ms.len() as u64 * 1000;
    let latency = meter.report(at(end));
    assert_eq!(meter.report(at(end + 3000)), DeviceLatency::default(), "idle");
    latency.read_us / 1000
}

#[test]
fn delay_counts_and_load_does_not() {
    assert_eq!(measure("ssd", 32, BLOCK, &[200; 5]), 200);
    assert_eq!(measure("ssd", 25, 4 << 20, &[200; 5]), 8);
    assert_eq!(measure("hdd", 160, BLOCK, &[800; 5]), 80);
}

#[test]
fn single_slow_requests_do_not_count() {
    assert_eq!(measure("ssd", 1, BLOCK, &[900, 1, 1, 1, 900]), 1);
    assert_eq!(measure("ssd", 1, BLOCK, &[900, 900]), 0);
}

#[test]
fn a_stalled_request_counts_before_it_ends() {
    let mut meter = DeviceMeter::new("ssd");
    meter.submitted(at(0), &DiskRequest::Flush { token: 1 });
    assert_eq!(meter.report(at(5000)).flush_us, 5_000_000);
}

#[test]
fn probes_that_fail_at_once_are_not_fast() {
    let read = DiskRequest::Read { token: PROBE_TOKEN, offset: 0, length: BLOCK };
    for (has_failed, read_us) in [(false, 1000), (true, u64::MAX)] {
        let mut meter = DeviceMeter::new("ssd");
        for start in [0, 1000, 2000] {
            meter.submitted(at(start), &read);
            meter.probe_completed(at(start + 1), has_failed);
        }
        assert_eq!(meter.report(at(3000)).read_us, read_us);
    }
}

#[test]
fn a_stalled_write_holds_back_the_next_probe() {
    let mut meter = DeviceMeter::new("ssd");
    assert!(meter.begin_probe());
    meter.submitted(at(0), &DiskRequest::Read { token: PROBE_TOKEN, offset: 0, length: BLOCK });
    meter.probe_completed(at(1), false);
    assert!(!meter.begin_probe());
    meter.probe_committed();
    assert!(meter.begin_probe());
}
