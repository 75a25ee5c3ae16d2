//! What a mount or a mapping does at boot while the cluster is away.
//!
//! It waits, so that systemd holds back all services that need the volume. But systemd also holds
//! back logins until all remote file systems are mounted, and the cluster may be waiting for somebody
//! to log in and unlock it.

use nacre_client::{ErrorCode, OpError};
use std::process::Command;
use std::time::Duration;

/// This unit removes `/run/nologin`, and the console's prompt is ordered after it.
const LOGINS_UNIT: &str = "systemd-user-sessions.service";
/// A healthy cluster has replied by then, so an ordinary boot keeps its order.
const LOGINS_DELAY: Duration = Duration::from_secs(10);

/// Whether an error says only that monitors, OSDs or a metadata server have not replied.
#[doc(hidden)]
pub fn is_cluster_away(error: &anyhow::Error) -> bool {
    use ErrorCode::{NoQuorum, TimedOut, TryAgain};
    let code: Option<ErrorCode> = error.downcast_ref::<OpError>().map(|error| error.code);
    matches!(code, Some(NoQuorum | TimedOut | TryAgain))
        || error.is::<tokio::time::error::Elapsed>()
}

/// Lets users log in if this process is still running after a few seconds.
#[doc(hidden)]
pub fn allow_logins_soon() {
    std::thread::spawn(|| {
        std::thread::sleep(LOGINS_DELAY);
        if !are_logins_pending() {
            return;
        }

        // This joins the job that is queued, and frees only that job from its ordering.
        let start = ["start", "--no-block", "--job-mode=ignore-dependencies", LOGINS_UNIT];
        match systemctl(&start) {
            Some(_) => eprintln!("users may log in while this waits for the cluster"),
            None => eprintln!("warning: cannot start {LOGINS_UNIT}, so only root can log in"),
        }
    });
}

/// In rescue mode and during a shutdown no start is queued, and logins must stay refused.
fn are_logins_pending() -> bool {
    let jobs: Option<String> = systemctl(&["list-jobs", "--no-legend", LOGINS_UNIT]);
    jobs.is_some_and(|jobs| jobs.split_whitespace().any(|word| word == "start"))
}

/// The output, or `None` after a failure, as on a machine without systemd.
fn systemctl(args: &[&str]) -> Option<String> {
    let done = Command::new("systemctl").args(args).output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}
