//! `nacre s3 serve`. Each worker has a thread, a listener on the same address, and a client of the
//! cluster of its own; the kernel spreads connections over them.

use super::certificate::{Certificate, Source};
use super::{background, open, open_or_make};
use crate::gateways;
use crate::s3::GC;
use anyhow::Context as _;
use clap::Args;
use nacre_bucket::{Gc, PieceCache};
use nacre_console::{Context, times};
use nacre_gateway::parse_size;
use nacre_net::client::connect;
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use nacre_s3::{AccessLog, Config, Endpoint, Network, Server, SharedState, Transport};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const WORKERS_MAX: usize = 64;

macro_rules! assets {
    ($($name:literal $kind:literal,)*) => {
        &[$([$name, $kind, include_str!(concat!("../../../../mgr/web/assets/", $name))]),*]
    };
}

/// The console shares the dashboard's style.
const CONSOLE_FILES: &[[&str; 3]] = assets! {
    "console.html" "text/html; charset=utf-8",
    "console.js" "text/javascript",
    "console-api.js" "text/javascript",
    "console-objects.js" "text/javascript",
    "console-settings.js" "text/javascript",
    "console-upload.js" "text/javascript",
    "console-widgets.js" "text/javascript",
    "icon.svg" "image/svg+xml",
    "style.css" "text/css; charset=utf-8",
};

#[derive(Args)]
pub struct ServeArgs {
    /// Address to listen on; repeat for more. An address other than loopback needs TLS or
    /// --unencrypted.
    #[arg(long, value_name = "IP:PORT", required = true)]
    listen: Vec<SocketAddr>,
    /// Allow plain HTTP on addresses other than loopback. Use this only on a trusted network.
    #[arg(long, conflicts_with_all = ["tls", "tls_cert"])]
    unencrypted: bool,
    /// Serve HTTPS with a certificate from the cluster's CA, which is renewed automatically.
    #[arg(long, conflicts_with = "tls_cert")]
    tls: bool,
    /// Host name or IP address for that certificate; repeat for more. It always has the addresses of
    /// --listen and the names of --domain.
    #[arg(long, value_name = "NAME", requires = "tls")]
    tls_name: Vec<String>,
    /// Serve HTTPS with this certificate chain, in PEM. Changes of the file are picked up.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Believe X-Forwarded-For and X-Forwarded-Proto from this address or range; repeat for more.
    #[arg(long, value_name = "CIDR")]
    trusted_proxy: Vec<Network>,
    /// Accept customer-provided encryption keys (SSE-C) over plain HTTP, where others can read them.
    #[arg(long)]
    allow_sse_c_without_tls: bool,
    /// Append one line of JSON for each request to this file. It is reopened after rotation.
    #[arg(long, value_name = "FILE")]
    access_log: Option<PathBuf>,
    /// Share the address with other gateways of the same pool, for a restart without downtime.
    #[arg(long)]
    reuse_port: bool,
    /// Memory for request and response bodies, at least 32M. One account gets at most half.
    #[arg(long, value_name = "SIZE", default_value = "256M", value_parser = parse_size)]
    body_memory: u64,
    /// Memory for caching object content that is read repeatedly. 0 disables the cache.
    #[arg(long, value_name = "SIZE", default_value = "128M", value_parser = parse_size)]
    cache_memory: u64,
    /// For tests only: the length of a day in lifecycle rules, for all buckets of the pool. A bare
    /// number means seconds.
    #[arg(long, value_name = "DURATION")]
    #[arg(value_parser = times::seconds_in(1..=86_400, Some(times::SECONDS)))]
    lifecycle_day: Option<u64>,
    /// Accept virtual-hosted-style requests to BUCKET.DOMAIN; repeat for more domains.
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    domain: Vec<String>,
    /// Serve the console for S3 users on this address.
    #[arg(long, value_name = "IP:PORT")]
    console: Option<SocketAddr>,
    /// The URL at which browsers reach the S3 endpoint, for the console's links. Default: the
    /// console's host, with the port of --listen.
    #[arg(long, value_name = "URL", requires = "console", value_parser = public_url)]
    public_url: Option<String>,
    /// Serve websites on this address. A request's host name is the bucket's name.
    #[arg(long, value_name = "IP:PORT")]
    website: Option<SocketAddr>,
    /// Serve BUCKET.DOMAIN as a website, also on --listen; repeat for more domains.
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    website_domain: Vec<String>,
    /// Accept Signature Version 2 in the Authorization header, for old clients. It protects less
    /// of a request than Version 4. Presigned URLs and forms can always use it.
    #[arg(long)]
    old_signatures: bool,
    /// Number of worker threads, at most 64. Default: one for each CPU.
    #[arg(long, value_name = "N")]
    workers: Option<usize>,
}

fn domain(text: &str) -> Result<String, String> {
    let name = text.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = name.map_or(text, |(name, _)| name).trim_end_matches('.');
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    match name.split('.').all(is_label) {
        true => Ok(name.into()),
        false => {
            Err("expected a DNS name such as s3.example.com, without a scheme or a wildcard".into())
        }
    }
}

fn public_url(text: &str) -> Result<String, String> {
    match text.parse::<http::Uri>() {
        Ok(url)
            if matches!(url.scheme_str(), Some("http" | "https"))
                && url.path() == "/"
                && !text.contains(['?', '#', '@', '*']) =>
        {
            Ok(text.trim_end_matches('/').to_lowercase())
        }
        _ => Err("expected https://HOST[:PORT] or http://HOST[:PORT], without a path".into()),
    }
}

/// What every worker needs.
#[derive(Clone)]
struct Parts {
    credentials: Credentials,
    timeout: Duration,
    pool: String,
    config: Config,
    state: Arc<SharedState>,
    cache: Option<PieceCache>,
    addresses: Vec<(SocketAddr, Endpoint)>,
    /// The first worker takes the signal: another one would miss it while it starts.
    stopping: watch::Receiver<bool>,
}

impl ServeArgs {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        let all = Vec::from_iter(self.endpoints().map(|(address, _)| address));
        // They would share the port, and objects would appear in the console's origin.
        for own in self.console.iter().chain(&self.website).filter(|own| own.port() != 0) {
            let overlaps = |other: &&SocketAddr| {
                other.port() == own.port()
                    && (other.ip() == own.ip()
                        || other.ip().is_unspecified()
                        || own.ip().is_unspecified())
            };
            anyhow::ensure!(
                all.iter().filter(overlaps).count() == 1,
                "{own} has two uses: give each its own port"
            );
        }
        anyhow::ensure!(
            self.console.is_none() || self.public_url.is_some() || self.listen[0].port() != 0,
            "--console needs a fixed port for --listen, or --public-url"
        );
        for site in &self.website_domain {
            anyhow::ensure!(
                !self.domain.iter().any(|api| format!(".{api}").ends_with(&format!(".{site}"))),
                "--website-domain {site} would hide --domain: use one such as web.{site}"
            );
        }
        check_addresses(&all, self.unencrypted || self.tls || self.tls_cert.is_some())?;
        anyhow::ensure!(
            (32 << 20..=1 << 40).contains(&self.body_memory),
            "--body-memory must be from 32M to 1T"
        );
        anyhow::ensure!(
            self.cache_memory == 0 || (4 << 20..=1 << 40).contains(&self.cache_memory),
            "--cache-memory must be 0, or from 4M to 1T"
        );
        nacre_process::log::start();
        // Each connection is a descriptor, and shells allow 1,024.
        let most = getrlimit(Resource::Nofile).maximum;
        if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }) {
            tracing::warn!("cannot raise the limit of open files: {error}");
        }
        block_on(self.serve(context.credentials()?, context.timeout, pool))?
    }

    fn endpoints(&self) -> impl Iterator<Item = (SocketAddr, Endpoint)> + Clone {
        let others =
            [self.console.zip(Some(Endpoint::Console)), self.website.zip(Some(Endpoint::Website))];
        self.listen
            .iter()
            .map(|address| (*address, Endpoint::S3))
            .chain(others.into_iter().flatten())
    }

    fn certificate_source(&self, credentials: &Credentials) -> anyhow::Result<Option<Source>> {
        if !self.tls {
            return Ok(self
                .tls_cert
                .clone()
                .zip(self.tls_key.clone())
                .map(|(chain, key)| Source::Files { chain, key }));
        }
        let addresses = self
            .endpoints()
            .map(|(address, _)| address.ip())
            .filter(|address| !address.is_unspecified());
        let mut names: Vec<String> = self
            .tls_name
            .iter()
            .cloned()
            .chain(addresses.clone().map(|address| address.to_string()))
            .collect();
        names.extend(addresses.filter(|address| address.is_loopback()).map(|_| "localhost".into()));
        names.extend(
            self.domain
                .iter()
                .chain(&self.website_domain)
                .flat_map(|domain| [domain.clone(), format!("*.{domain}")]),
        );
        names.sort();
        names.dedup();
        anyhow::ensure!(
            !names.is_empty(),
            "the certificate needs the name that clients use: add --tls-name"
        );
        Ok(Some(Source::ClusterCa { names, own: Box::new(credentials.clone()) }))
    }

    /// Workers share their sockets, so their own `bind` does not fail on another gateway's.
    fn check_unused(&self) -> anyhow::Result<()> {
        for (address, _) in self.endpoints().filter(|_| !self.reuse_port) {
            // It must not listen: a readiness probe would take that for the gateway.
            let socket = match address.is_ipv4() {
                true => tokio::net::TcpSocket::new_v4()?,
                false => tokio::net::TcpSocket::new_v6()?,
            };
            socket.set_reuseaddr(true)?;
            if let Err(error) = socket.bind(address)
                && error.kind() == std::io::ErrorKind::AddrInUse
            {
                anyhow::bail!(
                    "cannot listen on {address}: address in use. Choose another one, or add --reuse-port to share it with a gateway of the same pool"
                );
            }
        }
        Ok(())
    }

    /// The first worker. It finds out whether serving works at all, and on which ports.
    async fn serve(
        self,
        credentials: Credentials,
        timeout: Duration,
        pool: &str,
    ) -> anyhow::Result<()> {
        self.check_unused()?;
        let source = self.certificate_source(&credentials)?;
        let open_log = |path: &PathBuf| {
            AccessLog::open(path)
                .with_context(|| format!("cannot open the access log {}", path.display()))
        };
        let access_log = self.access_log.as_ref().map(open_log).transpose()?;
        let connection = connect(credentials.clone(), timeout).await?;
        let store = open_or_make(&connection.cluster(), pool).await.context("cannot serve")?;
        let cache = (self.cache_memory > 0).then(|| PieceCache::new(self.cache_memory as usize));
        store.set_piece_cache(cache.clone());
        let certificate = match source {
            Some(source) => Some(Certificate::load(source, store.pool()).await?),
            None => None,
        };
        let bodies_mib_max = (self.body_memory >> 20) as usize;
        let config = Config {
            domains: self.domain.clone(),
            old_signatures: self.old_signatures,
            bodies_mib_max,
            ..Config::default()
        };
        let mut transport = Transport::default();
        transport.certificates =
            certificate.as_ref().map(|certificate| certificate.current.clone());
        transport.trusted_proxies.clone_from(&self.trusted_proxy);
        transport.sse_c_without_tls = self.allow_sse_c_without_tls;
        let scheme = if certificate.is_some() { "https" } else { "http" };
        transport.website_domains.clone_from(&self.website_domain);
        transport.console_files = CONSOLE_FILES;
        transport.public_url =
            self.public_url.clone().unwrap_or(format!("{scheme}://*:{}", self.listen[0].port()));
        let state = SharedState::new(&config, access_log, transport);
        let signal = tokio::task::spawn_local(nacre_process::shutdown());
        let server = Server::with_state(store.clone(), config.clone(), state.clone()).await?;
        self.check_unused()?;
        let listen =
            |(address, endpoint)| server.listen_as(address, endpoint).map(|it| (it, endpoint));
        let addresses = self.endpoints().map(listen).collect::<Result<Vec<_>, _>>()?;
        Server::spawn_deferred_work(store.clone());
        let console = announce(&addresses, scheme, pool);
        let usage = std::rc::Rc::new(super::usage::Usage::default());
        let (requests, stored, name) = (state.clone(), usage.clone(), pool.to_owned());
        let pusher = gateways::s3(connection.cluster(), &[addresses[0].0], pool, move |samples| {
            requests.collect_metrics(samples);
            stored.collect(&name, samples);
            console.iter().for_each(|url| {
                samples.add(nacre_metrics::table::nacre_s3_console_info, &[url], 1)
            });
        });
        let (stop, stopping) = watch::channel(false);
        let parts = Parts {
            credentials,
            timeout,
            pool: pool.into(),
            config,
            state: state.clone(),
            cache,
            addresses,
            stopping,
        };
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let workers = self.workers.unwrap_or(processors).clamp(1, WORKERS_MAX);
        let start = |parts: Parts| {
            std::thread::spawn(move || {
                if let Err(error) =
                    block_on(parts.serve()).map_err(anyhow::Error::from).and_then(|served| served)
                {
                    tracing::error!(
                        "a worker failed, and the gateway goes on without it: {error:#}"
                    );
                }
            })
        };
        let others: Vec<_> = (1..workers).map(|_| start(parts.clone())).collect();
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
        tokio::select! {
            _ = signal => {}
            () = usage.keep_current(&store) => {}
            () = background::run(&store, self.gc(), &state, certificate.as_ref()) => {}
        }
        stop.send_replace(true);
        server.stop().await;
        for worker in others {
            // A worker has logged its own error or panic.
            let _ = tokio::task::spawn_blocking(|| worker.join()).await;
        }
        background::finish(&store, &state).await;
        pusher.finish().await;
        connection.shutdown().await;
        Ok(())
    }

    fn gc(&self) -> Gc {
        let Some(day) = self.lifecycle_day.map(Duration::from_secs) else { return GC };
        tracing::warn!("lifecycle rules count a day as {day:?}: objects expire early");
        Gc { day, period: (day / 5).min(GC.period), repeats_lifecycle: true, ..GC }
    }
}

impl Parts {
    async fn serve(mut self) -> anyhow::Result<()> {
        let connection = connect(self.credentials, self.timeout).await?;
        let store = open(&connection.cluster(), &self.pool).await.context("cannot serve")?;
        store.set_piece_cache(self.cache);
        let server = Server::with_state(store.clone(), self.config, self.state).await?;
        for (address, endpoint) in self.addresses {
            server.listen_as(address, endpoint)?;
        }
        Server::spawn_deferred_work(store);
        // An error means that the first worker has ended.
        let _ = self.stopping.wait_for(|stopping| *stopping).await;
        server.stop().await;
        connection.shutdown().await;
        Ok(())
    }
}

/// Logs the addresses, and returns the console's URL.
fn announce(addresses: &[(SocketAddr, Endpoint)], scheme: &str, pool: &str) -> Option<String> {
    for (address, endpoint) in addresses {
        let what = match endpoint {
            Endpoint::Console => "the console",
            Endpoint::Website => "websites",
            _ => "buckets",
        };
        tracing::info!("serving {what} of pool {pool} on {scheme}://{address}");
    }
    let (address, _) = addresses.iter().find(|(_, endpoint)| *endpoint == Endpoint::Console)?;
    Some(match address.ip().is_unspecified() {
        true => format!("{scheme}://{}:{}", nacre_net::host::host_name(), address.port()),
        false => format!("{scheme}://{address}"),
    })
}

/// Refuses addresses that other machines reach, unless that is `known`.
fn check_addresses(addresses: &[SocketAddr], known: bool) -> anyhow::Result<()> {
    let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
    match open {
        Some(address) if !known => anyhow::bail!(
            "other machines reach {address}, and the gateway has no TLS, so its traffic can be \
             read in transit. Add --tls or --tls-cert, listen on 127.0.0.1 behind a proxy that \
             terminates TLS, or on a trusted network add --unencrypted"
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
