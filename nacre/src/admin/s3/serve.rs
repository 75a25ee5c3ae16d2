//! `nacre s3 serve`: workers that share nothing. Each has a thread, a listener on the same address,
//! and a client of the cluster of its own; the kernel spreads connections over them.

use super::buckets::AGED;
use super::open_or_make;
use crate::admin::Context;
use anyhow::Context as _;
use clap::Args;
use nacre_bucket::{Error, Store, Walked};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_s3::{Config, Server};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;

/// How often one of all gateways looks for what nobody needs any more.
const WALK_PERIOD: Duration = Duration::from_secs(900);
const WORKERS_MAX: usize = 64;

#[derive(Args)]
pub struct ServeArgs {
    /// Address to listen on; repeat for more. An address other than loopback needs --unencrypted.
    #[arg(long, value_name = "IP:PORT", required = true)]
    listen: Vec<SocketAddr>,
    /// Allow plain HTTP on addresses other than loopback. Use this only on a trusted network.
    #[arg(long)]
    unencrypted: bool,
    /// Accept virtual-hosted-style requests to BUCKET.DOMAIN; repeat for more domains.
    #[arg(long, value_name = "DOMAIN")]
    domain: Vec<String>,
    /// Accept Signature Version 2, for old clients. It protects less of a request than Version 4.
    #[arg(long)]
    old_signatures: bool,
    /// Number of worker threads, at most 64. Default: one for each CPU, at most 4.
    #[arg(long, value_name = "N")]
    workers: Option<usize>,
}

/// What every worker needs.
#[derive(Clone)]
struct Parts {
    credentials: Credentials,
    timeout: Duration,
    pool: String,
    config: Config,
}

impl ServeArgs {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        check_addresses(&self.listen, self.unencrypted)?;
        crate::daemon::log::start();
        // Each connection is a descriptor, and shells allow 1,024.
        let most = getrlimit(Resource::Nofile).maximum;
        if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }) {
            tracing::warn!("cannot raise the limit of open files: {error}");
        }
        let parts = Parts {
            credentials: context.credentials()?,
            timeout: context.timeout,
            pool: pool.into(),
            config: Config {
                domains: self.domain,
                old_signatures: self.old_signatures,
                ..Config::default()
            },
        };
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let workers = self.workers.unwrap_or(processors.min(4)).clamp(1, WORKERS_MAX);
        let others = parts.clone();
        // The first one finds out whether it works at all, and on which ports.
        let rest = block_on(parts.serve(self.listen, true, move |addresses| {
            let worker = |_| {
                let (parts, addresses) = (others.clone(), addresses.clone());
                std::thread::spawn(move || {
                    block_on(parts.serve(addresses, false, |_| Vec::new()))?.map(drop)
                })
            };
            (1..workers).map(worker).collect()
        }))??;
        for worker in rest {
            if let Ok(Err(error)) = worker.join() {
                tracing::error!("a worker failed: {error:#}");
            }
        }
        Ok(())
    }
}

type Workers = Vec<JoinHandle<anyhow::Result<()>>>;

impl Parts {
    async fn serve(
        self,
        listen: Vec<SocketAddr>,
        is_first: bool,
        ready: impl FnOnce(Vec<SocketAddr>) -> Workers,
    ) -> anyhow::Result<Workers> {
        let connection = connect(self.credentials, self.timeout).await?;
        let cluster = connection.cluster();
        let store = open_or_make(&cluster, &self.pool).await.context("cannot serve")?;
        let server = Server::new(store.clone(), self.config).await?;
        let mut addresses = Vec::new();
        for address in listen {
            addresses.push(server.listen(address)?);
        }
        tokio::task::spawn_local(work(store.clone()));
        if is_first {
            tokio::task::spawn_local(tidy(store));
            for address in &addresses {
                tracing::info!("serving buckets of pool {} on http://{address}", self.pool);
            }
        }
        let workers = ready(addresses);
        if is_first {
            let _ = sd_notify::notify(false, &[sd_notify::NotifyState::Ready]);
        }
        crate::daemon::shutdown().await;
        server.stop().await;
        connection.shutdown().await;
        Ok(workers)
    }
}

async fn work(store: Store) {
    let failed = |error: &Error| tracing::debug!("deferred to garbage collection: {error}");
    store.work(&failed).await;
}

async fn tidy(store: Store) {
    let told = |walked: nacre_bucket::Result<Walked>| match walked {
        Ok(walked) => tracing::debug!("{walked:?}"),
        Err(error) => tracing::warn!("garbage collection failed: {error}"),
    };
    store.keep_tidy(WALK_PERIOD, AGED, &told).await;
}

/// Refuses addresses that other machines reach, unless that is `known`.
fn check_addresses(addresses: &[SocketAddr], known: bool) -> anyhow::Result<()> {
    let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
    match open {
        Some(address) if !known => anyhow::bail!(
            "other machines reach {address}, and the gateway has no TLS, so its traffic can be \
             read in transit. Listen on 127.0.0.1 behind a proxy that terminates TLS, or on a \
             trusted network add --unencrypted"
        ),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_machines_are_let_in_on_purpose_only() {
        let check = |address: &str, known| check_addresses(&[address.parse().unwrap()], known);
        check("127.0.0.1:7480", false).unwrap();
        let error = check("0.0.0.0:7480", false).unwrap_err().to_string();
        assert!(error.contains("0.0.0.0:7480") && error.contains("--unencrypted"), "{error}");
        check("0.0.0.0:7480", true).unwrap();
    }
}
