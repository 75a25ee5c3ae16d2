//! The policy on a simulated clock, its limits, and polling on a real runtime.

use super::limits::{has_spare_cpu, parse};
use super::*;
use crate::reactor::block_on_with;
use tokio::net::UdpSocket;

const WINDOW: Duration = Duration::from_micros(250);

/// A reactor that waits for reads, one after the other.
struct Reader {
    policy: Policy,
    now: Instant,
}

impl Reader {
    fn new() -> Reader {
        Reader { policy: Policy::new(WINDOW), now: Instant::now() }
    }

    /// The share of the time spent polling during `count` reads, if one poll takes `poll_us`.
    fn read(&mut self, count: u32, latency_us: u64, poll_us: u64) -> f64 {
        let (began, mut polled) = (self.now, Duration::ZERO);
        for _ in 0..count {
            let due = self.now + Duration::from_micros(latency_us);
            self.policy.started(true);
            while self.now < due && self.policy.should_poll(|| self.now) {
                self.now += Duration::from_micros(poll_us);
                polled += Duration::from_micros(poll_us);
            }
            self.now = self.now.max(due);
            self.policy.completed(|| self.now);
        }
        polled.div_duration_f64(self.now - began)
    }
}

#[test]
fn serial_reads_are_polled_for_and_an_idle_reactor_sleeps() {
    let mut reader = Reader::new();
    assert!(reader.read(1000, 100, 10) > 0.99);
    assert!(!reader.policy.should_poll(|| reader.now));
}

#[test]
fn a_write_or_a_second_request_stops_polling() {
    let mut reader = Reader::new();
    reader.read(1000, 100, 10);
    reader.policy.started(true);
    reader.policy.started(false);
    assert!(!reader.policy.should_poll(|| reader.now));
    assert_eq!(reader.read(7, 100, 10), 0.0);
}

#[test]
fn a_slow_device_costs_one_percent() {
    assert!(Reader::new().read(10_000, 400, 10) < 0.011);
}

#[test]
fn contention_pauses_polling_until_it_ends() {
    let mut reader = Reader::new();
    reader.read(100_000, 100, 10);
    // Each poll loses the core for a time slice.
    assert!(reader.read(100_000, 100, 3000) < 0.012);
    assert!(reader.read(100_000, 100, 10) > 0.95);
}

#[test]
fn one_stall_does_not_pause_polling() {
    let mut reader = Reader::new();
    reader.read(1000, 100, 10);
    reader.read(1, 100, 3000);
    assert_eq!(reader.read(10, 100, 10), 1.0);
}

#[test]
fn a_quota_or_a_single_core_turns_polling_off() {
    let status = "Name:\tnacre\nCpus_allowed:\t03,0000000f\nCpus_allowed_list:\t0-3,32-33\n";
    assert!(has_spare_cpu(6, status));
    assert!(!has_spare_cpu(5, status));
    assert!(!has_spare_cpu(1, "Cpus_allowed:\t2\n"));
    assert!(!has_spare_cpu(6, ""));
}

#[test]
fn the_setting_is_checked() {
    assert_eq!(parse("").unwrap(), WINDOW);
    assert_eq!(parse("0").unwrap(), Duration::ZERO);
    for value in ["off", "-1", "1001"] {
        let error = parse(value).unwrap_err().to_string();
        assert!(error.starts_with(&format!("invalid NACRE_POLL_US '{value}'")), "{error}");
    }
}

#[test]
fn a_polling_runtime_serves_timers_and_sockets_without_blocking() {
    let work = async {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        tokio::task::yield_now().await;
        (0..8).for_each(|_| started(true));
        assert!(is_serial());
        let metrics = tokio::runtime::Handle::current().metrics();
        let parks = metrics.worker_park_count(0);
        tokio::time::sleep(Duration::from_millis(5)).await;
        socket.send_to(b"abc", socket.local_addr().unwrap()).await.unwrap();
        assert_eq!(socket.recv(&mut [0; 8]).await.unwrap(), 3);
        assert_eq!(metrics.worker_park_count(0), parks);
    };
    block_on_with(Duration::MAX, work).unwrap();
    assert!(!is_serial(), "the poller ends with its runtime");
}
