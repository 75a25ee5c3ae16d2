//! How long this process may poll: the user's setting, and the limits on its CPU time.

use std::io;
use std::time::Duration;

const VARIABLE: &str = "NACRE_POLL_US";
/// Enough for a read from an NVMe device across a local network.
const WINDOW_US_DEFAULT: u64 = 250;
const WINDOW_US_MAX: u64 = 1000;

/// How long to poll for one result; zero for never. Fails if the setting is invalid.
pub(in crate::reactor) fn window() -> io::Result<Duration> {
    let window = parse(&std::env::var_os(VARIABLE).unwrap_or_default().to_string_lossy())?;
    let usable = std::thread::available_parallelism().map_or(1, usize::from);
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    Ok(if has_spare_cpu(usable, &status) { window } else { Duration::ZERO })
}

pub(super) fn parse(value: &str) -> io::Result<Duration> {
    let micros = if value.is_empty() { Some(WINDOW_US_DEFAULT) } else { value.parse().ok() };
    micros.filter(|&micros| micros <= WINDOW_US_MAX).map(Duration::from_micros).ok_or_else(|| {
        let text = format!(
            "invalid {VARIABLE} '{value}': set it to a number of microseconds up to \
             {WINDOW_US_MAX}, or to 0 to turn polling off"
        );
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })
}

/// False on one core, and under a cgroup quota, which polling would use up. A quota shows as fewer
/// `usable` cores than the affinity mask in `status` has.
pub(super) fn has_spare_cpu(usable: usize, status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"));
    mask.is_some_and(|mask| {
        let allowed: u32 = mask.chars().filter_map(|c| c.to_digit(16)).map(u32::count_ones).sum();
        usable > 1 && usable >= allowed as usize
    })
}
