//! What all workers of one gateway process share.

use crate::access_log::AccessLog;
use crate::config::Config;
use crate::memory::Budget;
use crate::metrics::Metrics;
use crate::origin::Network;
use crate::rates::Rates;
use crate::tls::Certificates;
use nacre_bucket::{Store, Traffic, TrafficRow};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Day, account and bucket.
type TrafficKey = (u64, String, String);

#[derive(Default)]
struct Counter {
    total: Traffic,
    /// `total.requests` when it was last stored.
    stored_requests: u64,
}

/// How clients reach a gateway.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Transport {
    /// With these, servers speak HTTPS.
    pub certificates: Option<Arc<Certificates>>,
    /// Their `X-Forwarded-For` and `X-Forwarded-Proto` headers are believed.
    pub trusted_proxies: Vec<Network>,
    /// Accepts customer-provided keys over plain HTTP.
    pub sse_c_without_tls: bool,
    /// `BUCKET.DOMAIN` is a bucket's website, for each of these.
    pub website_domains: Vec<String>,
    /// The S3 endpoint for the console's links. A `*` stands for the host by which that is reached.
    pub public_url: String,
    /// The name, media type and content of each of the console's files.
    pub console_files: &'static [[&'static str; 3]],
}

/// The memory budget, rate limits, traffic counters, access log and certificate of a gateway.
pub struct SharedState {
    pub(crate) budget: Budget,
    pub(crate) rates: Rates,
    pub(crate) access_log: Option<AccessLog>,
    pub(crate) transport: Transport,
    pub(crate) metrics: Metrics,
    /// Tells this process from all other gateways.
    id: u64,
    requests: AtomicU64,
    traffic: Mutex<BTreeMap<TrafficKey, Counter>>,
}

impl SharedState {
    /// The state of a gateway that has served no request yet.
    pub fn new(
        config: &Config,
        access_log: Option<AccessLog>,
        transport: Transport,
    ) -> Arc<SharedState> {
        use std::hash::BuildHasher as _;
        Arc::new(SharedState {
            budget: Budget::new(config.bodies_mib_max << 20),
            rates: Rates::default(),
            access_log,
            transport,
            metrics: Metrics::default(),
            id: std::hash::RandomState::new().hash_one(std::process::id()),
            requests: AtomicU64::new(0),
            traffic: Mutex::default(),
        })
    }

    /// A request ID that no other gateway is likely to give out.
    pub(crate) fn next_request_id(&self) -> String {
        format!("{:016X}", self.id.wrapping_add(self.requests.fetch_add(1, Ordering::Relaxed)))
    }

    fn traffic(&self) -> MutexGuard<'_, BTreeMap<TrafficKey, Counter>> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self, key: TrafficKey, traffic: Traffic) {
        self.traffic().entry(key).or_default().total.add(traffic);
    }

    /// Stores the traffic counters that have changed. Only one task may call it at a time.
    pub async fn store_traffic(&self, store: &Store) -> nacre_bucket::Result<()> {
        let mut days: BTreeMap<u64, Vec<TrafficRow>> = BTreeMap::new();
        for ((day, account, bucket), counter) in self.traffic().iter() {
            if counter.total.requests != counter.stored_requests {
                let (account, bucket) = (account.clone(), bucket.clone());
                days.entry(*day).or_default().push(TrafficRow {
                    account,
                    bucket,
                    traffic: counter.total,
                });
            }
        }
        for (day, rows) in days {
            store.put_traffic(day, &format!("{:x}", self.id), &rows).await?;
            let mut counters = self.traffic();
            for row in rows {
                counters.entry((day, row.account, row.bucket)).or_default().stored_requests =
                    row.traffic.requests;
            }
            // Yesterday's stay, in case the clock is set back.
            counters.retain(|(of, ..), counter| {
                *of + 1 >= day || counter.total.requests != counter.stored_requests
            });
        }
        Ok(())
    }

    /// Adds the request counters of all workers.
    pub fn collect_metrics(&self, samples: &mut nacre_metrics::Samples) {
        self.metrics.collect(samples);
    }

    /// Writes the rest of the access log, after all servers have stopped.
    pub fn close(&self) {
        if let Some(log) = &self.access_log {
            log.close();
        }
    }
}
