//! What a gateway does beside serving requests: garbage collection, events, counters and reports.

use super::certificate::Certificate;
use nacre_admin::s3::Report;
use nacre_bucket::{Gc, GcReport, Store};
use nacre_s3::{SharedState, pool_name};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The monitors forget a report after 20 s.
const REPORT_PERIOD: Duration = Duration::from_secs(5);
const TRAFFIC_PERIOD: Duration = Duration::from_secs(10);

/// Never returns.
pub async fn run(store: &Store, gc: Gc, state: &SharedState, certificate: Option<&Certificate>) {
    let told = |pass: nacre_bucket::Result<GcReport>| match pass {
        Ok(report) => report.failures.iter().for_each(|(what, error)| {
            tracing::warn!("garbage collection failed for {what}: {error}")
        }),
        Err(error) => tracing::warn!("garbage collection failed: {error}"),
    };
    let count = async {
        loop {
            sleep(TRAFFIC_PERIOD).await;
            if let Err(error) = state.store_traffic(store).await {
                tracing::debug!("the usage counters will be stored later: {error}");
            }
        }
    };
    let renew = async {
        if let Some(certificate) = certificate {
            certificate.keep_current().await;
        }
    };
    tokio::join!(
        store.run_gc(gc, &told),
        count,
        renew,
        report(store, certificate),
        super::delivery::run(store)
    );
}

/// Stores the last counters, after all requests have ended.
pub async fn finish(store: &Store, state: &SharedState) {
    if !matches!(timeout(REPORT_PERIOD, state.store_traffic(store)).await, Ok(Ok(()))) {
        tracing::warn!(
            "the last requests are missing from the usage counters: the pool does not accept writes"
        );
    }
    state.close();
}

async fn report(store: &Store, certificate: Option<&Certificate>) {
    let (cluster, started, mut status) = (store.pool().cluster(), Instant::now(), None);
    loop {
        if let Ok(Ok(read)) = timeout(REPORT_PERIOD, store.gc_status()).await {
            status = Some(read);
        }
        let status = status.clone().unwrap_or_default();
        let age_s =
            |at_ms: u64| (at_ms > 0).then(|| cluster.wall_ms().saturating_sub(at_ms) / 1000);
        let report = Report {
            pool: pool_name(store.pool()),
            gc_age_s: age_s(status.finished_ms).unwrap_or(started.elapsed().as_secs()),
            gc_complete_age_s: age_s(status.complete_ms),
            gc_failures: status.failures,
            near_quota: status.near_quota,
            many_versions: status.many_versions,
            certificate: certificate.map(Certificate::problems).unwrap_or_default(),
        };
        // Monitors of release 0.1.0 do not know the command.
        if let Err(error) = cluster.ask(&report).await {
            tracing::debug!("cannot report to the monitors: {error}");
        }
        sleep(REPORT_PERIOD).await;
    }
}
