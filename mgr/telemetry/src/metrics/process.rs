//! The metrics that every process has.

use nacre_metrics::{Samples, table};
use nacre_net::host::host_name;
use rustix::time::{ClockId, clock_gettime};
use std::fs::read_to_string;
use std::sync::LazyLock;

/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

pub fn collect(samples: &mut Samples) {
    static STARTED: LazyLock<Option<f64>> = LazyLock::new(start_time);
    samples.add(table::nacre_build_info, &[env!("CARGO_PKG_VERSION"), &host_name()], 1);
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    samples.add(
        table::process_cpu_seconds_total,
        &[],
        cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
    );
    if let Some(kib) = field("/proc/self/status", "VmRSS:") {
        samples.add(table::process_resident_memory_bytes, &[], kib * 1024.0);
    }
    if let Some(started) = *STARTED {
        samples.add(table::process_start_time_seconds, &[], started);
    }
}

fn field(path: &str, name: &str) -> Option<f64> {
    let text = read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// From field 22 of proc_pid_stat(5).
fn start_time() -> Option<f64> {
    let stat = read_to_string("/proc/self/stat").ok()?;
    let ticks: f64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    Some(field("/proc/stat", "btime")? + ticks / TICKS_PER_SECOND)
}
