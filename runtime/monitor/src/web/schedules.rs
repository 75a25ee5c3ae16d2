//! Starts `nacre schedule run` when a schedule is due, with a credential of its owner. A child
//! process keeps tenants' data out of the monitor.

use super::handle::MonHandle;
use super::login::issue;
use super::viewers::Incarnation;
use anyhow::Context as _;
use nacre_runtime::clock::Clock;
use nacre_types::EntityName;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// The next run continues with what is still due.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
const PROCESSES_MAX: usize = 4;

pub async fn run_forever(mon: MonHandle) {
    let mut running: BTreeMap<EntityName, JoinHandle<()>> = BTreeMap::new();
    loop {
        sleep(CHECK_PERIOD).await;
        running.retain(|_, task| !task.is_finished());
        for owner in mon.with(|mon, _| mon.due_schedule_owners(Clock::start().wall_ms())).await {
            if running.len() < PROCESSES_MAX && !running.contains_key(&owner) {
                running.insert(owner.clone(), spawn_local(run_and_log(mon.clone(), owner)));
            }
        }
    }
}

async fn run_and_log(mon: MonHandle, owner: EntityName) {
    if let Err(error) = run(&mon, owner.clone()).await {
        tracing::warn!("the snapshot schedules of {owner} did not all run: {error:#}");
        sleep(PAUSE_AFTER_FAILURE).await;
    }
}

async fn run(mon: &MonHandle, owner: EntityName) -> anyhow::Result<()> {
    timeout(RUN_TIMEOUT, run_as(mon, owner, &["schedule", "run"])).await?
}

/// Runs the command line. Dropping the future kills the process.
pub(super) async fn run_as(
    mon: &MonHandle,
    owner: EntityName,
    words: &[&str],
) -> anyhow::Result<()> {
    let entity = owner.clone();
    let incarnation = mon.with(move |mon, _| Incarnation::of(mon.authmap(), &entity)).await;
    let credentials = issue(mon, owner, incarnation.context("it was removed")?).await?;
    let arguments: Vec<String> = words.iter().map(ToString::to_string).collect();
    let output = nacre_web::run_nacre(&credentials, &arguments).await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{} ({})", errors.trim(), output.status);
    Ok(())
}
