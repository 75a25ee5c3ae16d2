//! The log of what runs for long: lines on stderr. Whoever reads them may go away or stand still;
//! the process goes on, and what cannot be written is dropped.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::collections::VecDeque;
use std::io::{self, IsTerminal as _, StderrLock, Write};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tracing_subscriber::EnvFilter;

/// A pipe that can take anything takes that much without blocking (PIPE_BUF).
const PIECE_BYTES: usize = 4096;
/// How long a reader that was quick so far may keep everything waiting. One that stands still is
/// not waited for again.
const PATIENCE: Duration = Duration::from_millis(10);

/// Lines lost since the last that was written.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// The last lines, for a crash report.
static RECENT: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
const RECENT_LINES_MAX: usize = 200;

/// The last lines, or none if the lock stays taken: its holder may be the thread that crashed.
pub fn recent() -> Vec<String> {
    let lines =
        (0..10).find_map(|_| RECENT.try_lock().inspect_err(|_| std::thread::sleep(PATIENCE)).ok());
    lines.map(|lines| lines.iter().cloned().collect()).unwrap_or_default()
}

fn remember(line: &[u8]) {
    let line = String::from_utf8_lossy(&line[..line.len().min(PIECE_BYTES)]).trim_end().to_owned();
    if let Ok(mut lines) = RECENT.lock() {
        if lines.len() == RECENT_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}

/// Sends the log of this process to stderr, as much of it as $NACRE_LOG says.
pub fn start() {
    let filter = EnvFilter::try_from_env("NACRE_LOG")
        // kube logs every failed request, which its callers report themselves.
        .unwrap_or_else(|_| EnvFilter::new("info,quinn=warn,kube_client::client::builder=off"))
        // It logs request headers, which hold users' metadata and encryption keys.
        .add_directive("s3s=off".parse().expect("a valid directive"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| Lines)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .init();
}

/// Takes whole lines, and never fails.
struct Lines;

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        remember(line);
        let mut stderr = io::stderr().lock();
        let dropped = DROPPED.load(Ordering::Relaxed);
        let gap = match dropped {
            0 => String::new(),
            _ => format!("({dropped} log lines were dropped because the reader was too slow)\n"),
        };
        let patience = if dropped == 0 { PATIENCE } else { Duration::ZERO };
        if send(&mut stderr, gap.as_bytes(), patience) && send(&mut stderr, line, patience) {
            DROPPED.store(0, Ordering::Relaxed);
        } else {
            DROPPED.store(dropped + 1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn send(stderr: &mut StderrLock<'_>, text: &[u8], patience: Duration) -> bool {
    let patience = Timespec { tv_sec: 0, tv_nsec: i64::from(patience.subsec_nanos()) };
    text.chunks(PIECE_BYTES).all(|piece| {
        // Ready also means: broken. Then the write says so.
        let ready = poll(&mut [PollFd::new(&*stderr, PollFlags::OUT)], Some(&patience));
        ready.is_ok_and(|ready| ready > 0) && stderr.write_all(piece).is_ok()
    })
}
