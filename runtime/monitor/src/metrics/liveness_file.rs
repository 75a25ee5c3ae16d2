//! Keeps [`Liveness`] in a monitor's directory, so that its restart does not end the alert for a
//! dead gateway. The file is a cache: it is not flushed, and an unreadable one counts as empty.

use super::liveness::Liveness;
use nacre_os::file::{Access, replace_unsynced};
use nacre_runtime::clock::Clock;
use nacre_telemetry::metrics::protocol::LastReport;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{Instant, sleep};

const FILE: &str = "liveness.json";
/// How soon a start or an exit is saved, and how soon any other report.
const CHANGE_DELAY: Duration = Duration::from_millis(500);
const REPORT_DELAY: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Saved {
    wall_ms: u64,
    reports: Vec<LastReport>,
}

/// Loads the table, and saves it from now on.
pub fn open(dir: &Path) -> Rc<RefCell<Liveness>> {
    let (path, mut liveness) = (dir.join(FILE), Liveness::default());
    let saved = std::fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
    if let Some(Saved { wall_ms, reports }) = saved {
        let downtime_ms = Clock::start().wall_ms().saturating_sub(wall_ms);
        for mut report in reports {
            report.age_ms = report.age_ms.saturating_add(downtime_ms);
            liveness.record(Instant::now(), report);
        }
    }
    let liveness = Rc::new(RefCell::new(liveness));
    spawn_local(save_forever(path, liveness.clone()));
    liveness
}

async fn save_forever(path: PathBuf, liveness: Rc<RefCell<Liveness>>) {
    let mut due = Instant::now();
    loop {
        sleep(CHANGE_DELAY).await;
        let now = Instant::now();
        if !liveness.borrow_mut().take_changed() && now < due {
            continue;
        }
        due = now + REPORT_DELAY;
        let reports = liveness.borrow_mut().list(now);
        if reports.is_empty() {
            continue;
        }
        let (path, saved) = (path.clone(), Saved { wall_ms: Clock::start().wall_ms(), reports });
        if let Ok(Err(error)) = spawn_blocking(move || save(&path, &saved)).await {
            tracing::debug!("cannot save {FILE}: {error}");
        }
    }
}

fn save(path: &Path, saved: &Saved) -> std::io::Result<()> {
    replace_unsynced(path, &serde_json::to_vec(saved)?, Access::Umask)
}
