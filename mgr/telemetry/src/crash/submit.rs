//! Submits pending crash reports from a thread of its own, which connects only if there are some.

use super::spool::Spool;
use nacre_admin::crash::Report;
use nacre_net::client::connect;
use nacre_net::clock::Clock;
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(10);
/// A report of this process that is younger may still get its backtrace, and systemd's verdict.
const OWN_AGE_MS_MIN: u64 = 30_000;

/// Keeps looking: an OSD's directory may be mounted later, and a process survives a task's panic.
pub fn start(spool: Spool, credential_file: PathBuf) -> std::io::Result<()> {
    let started_ms = Clock::start().wall_ms();
    let work = move || {
        let (mut pause, mut has_warned) = (PAUSE_MIN, false);
        loop {
            let (mut reports, now_ms) = (spool.pending(), Clock::start().wall_ms());
            reports.retain(|report| {
                report.timestamp_ms <= started_ms
                    || now_ms.abs_diff(report.timestamp_ms) >= OWN_AGE_MS_MIN
            });
            if !reports.is_empty()
                && let Err(error) = submit(&spool, &reports, &credential_file)
                && !std::mem::replace(&mut has_warned, true)
            {
                tracing::warn!("cannot submit a crash report, and will keep trying: {error:#}");
            }
            std::thread::sleep(pause);
            pause = (pause * 2).min(PAUSE_MAX);
        }
    };
    std::thread::Builder::new().name("crash-submit".into()).spawn(work).map(drop)
}

fn submit(spool: &Spool, reports: &[Report], credential_file: &Path) -> anyhow::Result<()> {
    let credentials = Credentials::load(credential_file)?;
    block_on(async {
        let connection = connect(credentials, TIMEOUT).await?;
        let mut outcome = Ok(());
        for report in reports {
            let post = async {
                connection.cluster().ask(report).await?;
                tracing::info!("submitted crash report {}", report.crash_id);
                Ok(spool.mark_posted(report)?)
            };
            outcome = outcome.and(post.await);
        }
        connection.shutdown().await;
        outcome
    })?
}
