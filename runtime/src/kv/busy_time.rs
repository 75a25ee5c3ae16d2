//! How long a thread has needed a CPU. The rest of its wall time it has slept, as it does for a disk.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

/// The time for which this thread has run, or has waited for a CPU. A kernel without scheduler
/// statistics shows only the first.
pub(super) fn busy_time() -> Duration {
    cpu_time() + run_queue_time().unwrap_or_default()
}

/// rustix has this call too, but crashes in it under valgrind, which counts the OSD's instructions.
#[allow(unsafe_code)]
fn cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`, and leaves it alone if it fails.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn run_queue_time() -> Option<Duration> {
    thread_local!(static FILE: Option<File> = File::open("/proc/thread-self/schedstat").ok());

    // It has three numbers: nanoseconds on a CPU, nanoseconds in a run queue, and time slices.
    let mut text = [0; 64];
    let length = FILE.with(|file| file.as_ref()?.read_at(&mut text, 0).ok())?;
    let nanoseconds = str::from_utf8(&text[..length]).ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(Duration::from_nanos(nanoseconds))
}

#[test]
fn sleep_does_not_count_and_work_does() {
    const TIME: Duration = Duration::from_millis(40);
    let (began, before) = (std::time::Instant::now(), busy_time());
    std::thread::sleep(TIME);
    let worked_from = cpu_time();
    while cpu_time() < worked_from + TIME {}

    let busy = busy_time() - before;
    assert!(busy >= TIME && busy + TIME / 2 < began.elapsed(), "{busy:?}");
}
