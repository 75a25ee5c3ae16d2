//! What a meter concludes from echoes.

use super::*;

const MS: Duration = Duration::from_millis(1);

/// Sends 100 single probes. Each that is not lost comes back after `rtt`.
fn singles(meter: &mut Meter, now: &mut Instant, rtt: Duration, is_lost: impl Fn(u32) -> bool) {
    for number in 0..100 {
        let probe = meter.single(*now);
        *now += rtt;
        if !is_lost(number) {
            meter.on_echo(*now, &probe);
        }
    }
}

/// Sends a train, of which the first `passing` probes come back after `took`. Returns its speed.
fn train(meter: &mut Meter, now: &mut Instant, took: Duration, passing: usize) -> Option<u32> {
    for probe in meter.train(*now).iter().take(passing) {
        meter.on_echo(*now + took, probe);
    }
    *now += TRAIN_TIMEOUT;
    meter.look(*now, 0);
    meter.take_sample()?.speed_mbit
}

#[test]
fn scattered_losses_count_each_and_an_outage_once() {
    let mut now = Instant::now();
    let meter = &mut Meter::new(now);
    singles(meter, &mut now, MS, |_| false);
    let clean = LinkSample { probes: 100, rtt_us: Some(1000), ..LinkSample::default() };
    assert_eq!(meter.take_sample(), Some(clean));
    assert!(!meter.is_watched(now) && meter.take_sample().is_none());

    singles(meter, &mut now, MS, |number| (20..70).contains(&number));
    assert_eq!(meter.take_sample().unwrap().losses, 1);
    assert!(meter.is_watched(now) && meter.train_due(now).is_some());

    singles(meter, &mut now, MS, |number| number % 5 == 0);
    assert_eq!(meter.take_sample(), Some(LinkSample { losses: 20, ..clean }));
    assert!(meter.train_due(now).is_none(), "heavy loss is left to the path's own count");
}

#[test]
fn a_long_link_is_not_slow_and_is_watched_only_at_first() {
    let mut now = Instant::now();
    let meter = &mut Meter::new(now);
    singles(meter, &mut now, 50 * MS, |_| false);
    assert!(meter.is_watched(now));
    assert_eq!(train(meter, &mut now, 51 * MS, 120), Some(1056));

    now += WATCH_FOR;
    singles(meter, &mut now, 50 * MS, |_| false);
    assert!(!meter.is_watched(now));
}

#[test]
fn a_slow_train_is_repeated_a_limited_number_of_times() {
    let mut now = Instant::now();
    let meter = &mut Meter::new(now);
    for _ in 0..CONFIRMATIONS {
        assert!(meter.train_due(now).is_some());
        assert_eq!(train(meter, &mut now, 50 * MS, 120), Some(21));
    }
    assert!(meter.train_due(now).is_none() && !meter.is_confirming());
}

#[test]
fn a_truncated_train_is_slow_and_a_silent_peer_shows_nothing() {
    let mut now = Instant::now();
    let meter = &mut Meter::new(now);
    assert_eq!(train(meter, &mut now, MS / 10, 30), Some(0));
    assert_eq!(train(meter, &mut now, MS, 0), None);
}

#[test]
fn datagrams_that_answer_no_open_probe_show_nothing() {
    let now = Instant::now();
    let meter = &mut Meter::new(now);
    let probe = meter.single(now);
    meter.on_echo(now, &probe);
    meter.take_sample().unwrap();

    let unsent = [SINGLE, END_OF_TRAIN, 9].map(|kind| meter.encode(kind, u64::MAX, now));
    for datagram in unsent.iter().chain([&probe, &probe.slice(..5), &Bytes::new()]) {
        meter.on_echo(now, datagram);
    }
    assert_eq!(meter.take_sample(), None);
}
