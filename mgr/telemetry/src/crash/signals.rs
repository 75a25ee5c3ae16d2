//! Fatal signals. A handler may do very little, so it wakes a thread that writes the report.
//!
//! ```text
//!  handler:  send the signal ..wait..   capture the stack ..wait..     die of the signal
//!  thread:             save the report ^              add the backtrace ^
//! ```
//!
//! Capturing the stack allocates, and can hang or fault in a damaged process. By then the report is
//! on disk, and an alarm ends the process.

use libc::c_int;
use std::backtrace::Backtrace;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// With their names as systemd writes them.
pub const FATAL: [(c_int, &str); 6] = [
    (libc::SIGABRT, "ABRT"),
    (libc::SIGBUS, "BUS"),
    (libc::SIGFPE, "FPE"),
    (libc::SIGILL, "ILL"),
    (libc::SIGSEGV, "SEGV"),
    (libc::SIGSYS, "SYS"),
];
const REPORT_SECONDS_MAX: u32 = 20;
/// The standard library's signal stack is too small for the unwinder.
const STACK_BYTES: usize = 256 << 10;

static TO_THREAD: OnceLock<UnixStream> = OnceLock::new();
static BACKTRACE: OnceLock<Backtrace> = OnceLock::new();
static IS_DYING: AtomicBool = AtomicBool::new(false);

pub fn message(name: &str) -> String {
    format!("fatal signal SIG{name}")
}

/// Sends a byte and waits for one. False if the other side has closed.
fn exchange(mut socket: &UnixStream, byte: u8) -> bool {
    socket.write_all(&[byte]).and_then(|()| socket.read_exact(&mut [0])).is_ok()
}

/// At the first fatal signal, calls `report` with its name and a function that returns the backtrace.
#[allow(unsafe_code)]
pub fn on_fatal(report: impl FnOnce(&str, &dyn Fn() -> String) + Send + 'static) -> io::Result<()> {
    let (to_thread, mut to_handler) = UnixStream::pair()?;
    TO_THREAD.get_or_init(|| to_thread);
    std::thread::Builder::new().name("crash-signals".into()).spawn(move || {
        let mut number = [0];
        if to_handler.read_exact(&mut number).is_ok()
            && let Some((_, name)) =
                FATAL.iter().find(|(signal, _)| *signal == c_int::from(number[0]))
        {
            report(name, &|| {
                exchange(&to_handler, 0);
                BACKTRACE.get().map(ToString::to_string).unwrap_or_default()
            });
        }
    })?;
    let memory = vec![0_u8; STACK_BYTES].leak();
    let stack =
        libc::stack_t { ss_sp: memory.as_mut_ptr().cast(), ss_flags: 0, ss_size: STACK_BYTES };
    // SAFETY: the stack is never freed, a zeroed `sigaction` is valid, and `handle` has the
    // signature of a handler without SA_SIGINFO.
    let is_installed = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handle as extern "C" fn(c_int) as usize;
        libc::sigaltstack(&stack, null_mut()) == 0
            && FATAL.iter().all(|&(signal, _)| {
                // Only a stack overflow needs the signal stack.
                action.sa_flags = if signal == libc::SIGSEGV { libc::SA_ONSTACK } else { 0 };
                libc::sigaction(signal, &action, null_mut()) == 0
            })
    };
    if is_installed { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Never returns once a thread has had a fatal signal: memory may be corrupt, and a daemon must not
/// store or acknowledge anything while the report is saved.
pub fn halt_if_dying() {
    while IS_DYING.load(Ordering::Relaxed) {
        std::thread::park();
    }
}

/// The first process of a container ignores signals that have no handler.
#[allow(unsafe_code)]
extern "C" fn exit(signal: c_int) {
    // SAFETY: async-signal-safe.
    unsafe { libc::_exit(128 + signal) }
}

#[allow(unsafe_code)]
extern "C" fn handle(signal: c_int) {
    // A panic that aborts has its report already.
    let is_reported = signal == libc::SIGABRT && std::thread::panicking();
    if IS_DYING.swap(true, Ordering::SeqCst) {
        std::thread::sleep(Duration::from_secs(REPORT_SECONDS_MAX.into()));
    } else if !is_reported && let Some(thread) = TO_THREAD.get() {
        // SAFETY: async-signal-safe, and uses no memory.
        unsafe {
            libc::signal(libc::SIGALRM, exit as extern "C" fn(c_int) as usize);
            libc::alarm(REPORT_SECONDS_MAX);
        }
        if exchange(thread, signal as u8) {
            let _ = BACKTRACE.set(Backtrace::force_capture());
            exchange(thread, 0);
        }
    }
    // SAFETY: as above. The signal is blocked here, and ends the process when the handler returns.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}
