//! Writes a report when this process panics or gets a fatal signal.

use super::signals;
use super::spool::Spool;
use nacre_admin::crash::Report;
use nacre_admin::text::utc;
use nacre_net::clock::Clock;
use nacre_net::host::host_name;
use nacre_process::{log, random_u64};
use std::backtrace::Backtrace;
use std::io::{self, Write as _};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// A panic so soon after a recorded one is usually its consequence, and is only logged.
const PANIC_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// The disk that takes the report may be the one that hangs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(20);

/// The end of the IDs of all reports from this run of a systemd service.
pub fn invocation_tag() -> Option<String> {
    let id = std::env::var("INVOCATION_ID").ok()?;
    id.get(..6).filter(|tag| tag.chars().all(|c| c.is_ascii_hexdigit())).map(String::from)
}

/// A report of the present time, without a backtrace.
pub fn new_report(process: &str, message: String) -> Report {
    let timestamp_ms = Clock::start().wall_ms();
    let time = utc(timestamp_ms).replace(['-', ':'], "").replace(' ', "-");
    // Several daemons can inherit one invocation.
    let random = format!("{:016x}", random_u64());
    let tag = invocation_tag().unwrap_or_else(|| random[10..].into());
    Report {
        crash_id: format!("{time}-{}{tag}", &random[..4]),
        timestamp_ms,
        process_name: process.into(),
        utsname_hostname: host_name(),
        version: env!("CARGO_PKG_VERSION").into(),
        message,
        backtrace: Vec::new(),
        log: log::recent(),
    }
}

/// Saves the report first without the backtrace, which a damaged process may fail to produce.
fn save(spool: &Spool, mut report: Report, backtrace: impl FnOnce() -> String) {
    let saved = spool.write(&report).and_then(|()| {
        report.backtrace = backtrace().lines().map(String::from).collect();
        spool.write(&report)
    });
    // Not through the log: the crash may have happened inside it.
    let _ = match saved {
        Ok(()) => writeln!(io::stderr(), "saved crash report {}", report.crash_id),
        Err(error) => writeln!(io::stderr(), "cannot save a crash report: {error:#}"),
    };
}

/// Call it once, on the main thread.
pub fn install(spool: &Spool, process: &str) -> io::Result<()> {
    let (own, name) = (spool.clone(), process.to_owned());
    let (print, last) = (std::panic::take_hook(), Mutex::new(None::<Instant>));
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|at| at.elapsed() >= PANIC_INTERVAL_MIN) {
            *last = Some(Instant::now());
            let place = panic.location().map(ToString::to_string).unwrap_or_default();
            let message = format!("panic: {} ({place})", panic.payload_as_str().unwrap_or("?"));
            let (spool, report) = (own.clone(), new_report(&name, message));
            let (backtrace, (done, ended)) = (Backtrace::force_capture(), mpsc::channel::<()>());
            let _ = std::thread::Builder::new().spawn(move || {
                save(&spool, report, || backtrace.to_string());
                drop(done);
            });
            let _ = ended.recv_timeout(SAVE_TIMEOUT);
        }
    }));
    // A package upgrade deletes the running binary. Its symbols stay loaded after their first use.
    if std::env::current_exe().is_ok_and(|program| program.starts_with("/usr/bin")) {
        drop(Backtrace::force_capture().to_string());
    }
    let (own, name) = (spool.clone(), process.to_owned());
    signals::on_fatal(move |signal, backtrace| {
        save(&own, new_report(&name, signals::message(signal)), backtrace);
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// The hook is global, so the test runs itself again as the process that panics.
    #[test]
    fn a_panic_leaves_one_report() {
        const SPOOL: &str = "NACRE_TEST_SPOOL";
        if let Some(dir) = std::env::var_os(SPOOL) {
            log::start();
            install(&Spool(dir.into()), "test").unwrap();
            (0..300).for_each(|line| tracing::error!("line {line}"));
            std::thread::spawn(|| panic!("bad token=hunter2")).join().unwrap();
        }
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.arg("a_panic_leaves_one_report").env(SPOOL, dir.path()).env_remove("NACRE_LOG");
        assert!(!child.output().unwrap().status.success());
        let [report] = &Spool(dir.path().into()).pending()[..] else { panic!("not one report") };
        assert!(report.message.starts_with("panic: bad token=[redacted] ("), "{report:?}");
        assert!(report.backtrace.concat().contains("a_panic_leaves_one_report"), "{report:?}");
        assert!(report.log[0].ends_with("line 100") && report.log[199].ends_with("line 299"));
    }
}
