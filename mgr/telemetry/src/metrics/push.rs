//! Sends a process's samples to the monitor that it is connected to.

use super::process;
use super::protocol::{Command, Report};
use nacre_client::{Cluster, ErrorCode};
use nacre_metrics::{LABEL_BYTES_MAX, Samples, Source};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::MissedTickBehavior;

const PERIOD: Duration = Duration::from_secs(5);
/// How long an exit waits for a monitor.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Pushes until it is dropped. Without [`Pusher::finish`], the process then counts as down.
pub struct Pusher {
    cluster: Cluster,
    last: Report,
    task: AbortHandle,
}

impl Pusher {
    /// `name` tells the process from others of its kind.
    pub fn start(
        cluster: Cluster,
        source: Source,
        name: &str,
        collect: impl Fn(&mut Samples) + 'static,
    ) -> Pusher {
        Pusher::start_async(cluster, source, name, async move |samples| collect(samples))
    }

    /// The same for samples that come from other threads.
    pub fn start_async(
        cluster: Cluster,
        source: Source,
        name: &str,
        collect: impl AsyncFn(&mut Samples) + 'static,
    ) -> Pusher {
        static INSTANCE: OnceLock<u64> = OnceLock::new();
        let instance = *INSTANCE.get_or_init(|| cluster.random());
        let name = name[..name.floor_char_boundary(LABEL_BYTES_MAX)].into();
        let last = Report { source, name, instance, samples: None };
        let task = spawn_local(run(cluster.clone(), last.clone(), collect)).abort_handle();
        Pusher { cluster, last, task }
    }

    /// Reports an orderly exit, if a monitor is reachable.
    pub async fn finish(self) {
        self.task.abort();
        let json = Command::Push(self.last.clone()).to_json();
        if let Err(error) = self.cluster.ask_monitors(&json, EXIT_TIMEOUT).await {
            tracing::debug!("cannot report this exit to the monitors: {error}");
        }
    }
}

impl Drop for Pusher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(cluster: Cluster, empty: Report, collect: impl AsyncFn(&mut Samples)) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_error = None;
    loop {
        ticks.tick().await;
        let mut samples = Samples::default();
        process::collect(&mut samples);
        collect(&mut samples).await;
        let json = Command::Push(Report { samples: Some(samples), ..empty.clone() }).to_json();
        if let Err(error) = cluster.ask_monitors(&json, PERIOD).await
            && error.code != ErrorCode::TimedOut
            && last_error.replace(error.code) != Some(error.code)
        {
            tracing::info!("the monitor does not accept this process's metrics: {error}");
        }
    }
}
