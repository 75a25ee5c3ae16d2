//! The dashboard's pod. A monitor's sessions and login links are its own, so they would not work
//! behind a Service. This server has one address, and its users log in with a password.

use super::environment::{Address, Volumes};
use super::process;
use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_http::serve_connection;
use nacre_monitor::web::certificates::server_config;
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::{ClusterCa, Credentials, Identity};
use nacre_types::EntityName;
use nacre_web::{Dashboard, Mode, Principal};
use ring::digest::{SHA256, digest};
use rustls::ServerConfig;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Wrong attempts are slowed down but never locked out, so the password must be too long to guess.
const PASSWORD_BYTES_MIN: usize = 16;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A generated certificate is valid for a year.
const REGENERATE_AFTER: Duration = Duration::from_secs(180 * 86_400);

#[derive(Args)]
pub struct DashboardArgs {
    /// File that contains the password, of at least 16 characters. Changing it ends all sessions.
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    /// Serve HTTPS, with tls.crt and tls.key from this directory, or with a generated certificate
    /// if it has none. Default: plain HTTP.
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<PathBuf>,
    #[command(flatten)]
    address: Address,
    #[command(flatten)]
    volumes: Volumes,
}

impl DashboardArgs {
    pub fn run(self) -> anyhow::Result<()> {
        let file = self.volumes.follow_credentials(&self.volumes.run_dir)?;
        let credentials = process::retry(|| {
            password_digest(&self.password_file)?;
            Ok(Credentials::load_and_follow(&file)?)
        });
        block_on(self.serve(credentials))?
    }

    async fn serve(self, credentials: Credentials) -> anyhow::Result<()> {
        let address = self.address.with_loopback();
        let listener = TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
        let address = listener.local_addr()?;
        // It follows the monitors and renews the certificate while nobody is logged in.
        let connection = connect(credentials.clone(), HANDSHAKE_TIMEOUT).await?;
        let mode = Mode::Password { https: self.tls_dir.is_some() };
        let dashboard = Dashboard::start(mode, address.port(), credentials.clone());
        let file = self.password_file;
        let own = credentials.clone();
        let admit = move |entity| {
            ensure!(entity == own.entity, "a role of this dashboard can only be {}", own.entity);
            Ok(Principal::new(own.current(), || true))
        };
        dashboard.set_openid(
            &file.with_file_name(""),
            Box::new(move |entity| Box::pin(std::future::ready(admit(entity)))),
        );
        dashboard.set_password_check(move |given| log_in(&file, given, &credentials));
        let tls = self.tls_dir.map(|dir| Tls { dir, generated: RefCell::default() });
        let server = Rc::new(Server { dashboard, tls });
        tracing::info!("serving the dashboard on {address}");
        let serve = |stream, _| {
            let server = server.clone();
            async move { server.connection(stream).await }
        };
        nacre_http::accept(listener, serve).await;
        connection.shutdown().await;
        Ok(())
    }
}

fn read_text(file: impl AsRef<Path>) -> std::io::Result<Vec<u8>> {
    nacre_os::text::normalize(&std::fs::read(file)?)
}

/// Passwords are compared by their hashes, so that timing reveals nothing about them.
fn password_digest(file: &Path) -> anyhow::Result<Vec<u8>> {
    let text = read_text(file).with_context(|| format!("cannot read {}", file.display()))?;
    ensure!(
        text.trim_ascii().len() >= PASSWORD_BYTES_MIN,
        "the dashboard's password must have at least {PASSWORD_BYTES_MIN} characters"
    );
    Ok(digest(&SHA256, text.trim_ascii()).as_ref().into())
}

fn log_in(file: &Path, given: &str, credentials: &Credentials) -> Option<Principal> {
    let (file, given) = (file.to_owned(), digest(&SHA256, given.trim_ascii().as_bytes()));
    let is_current = move || {
        let current = password_digest(&file).inspect_err(|error| tracing::error!("{error:#}"));
        current.is_ok_and(|current| current == given.as_ref())
    };
    is_current().then(|| Principal::new(credentials.current(), is_current))
}

struct Server {
    dashboard: Rc<Dashboard>,
    tls: Option<Tls>,
}

impl Server {
    async fn connection(&self, stream: TcpStream) {
        let handler = async |request| self.dashboard.handle(request).await;
        match self.tls.as_ref().map(Tls::config) {
            None => serve_connection(stream, &handler).await,
            Some(Err(error)) => tracing::error!("cannot use the TLS certificate: {error:#}"),
            Some(Ok(config)) => {
                let handshake = TlsAcceptor::from(config).accept(stream);
                if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
                    serve_connection(stream, &handler).await;
                }
            }
        }
    }
}

struct Tls {
    dir: PathBuf,
    generated: RefCell<Option<(Instant, Arc<ServerConfig>)>>,
}

impl Tls {
    /// The files are read for each connection, so that a renewed certificate needs no restart.
    fn config(&self) -> anyhow::Result<Arc<ServerConfig>> {
        let (chain, key) = (self.dir.join("tls.crt"), self.dir.join("tls.key"));
        if chain.try_exists()? {
            return server_config(&[read_text(chain)?, read_text(key)?].join(&b'\n'));
        }
        if let Some((at, config)) = &*self.generated.borrow()
            && at.elapsed() < REGENERATE_AFTER
        {
            return Ok(config.clone());
        }
        // The key of the cluster's own CA stays with the monitors.
        let issuer = ClusterCa::create(&uuid::Uuid::new_v4().to_string())?;
        let identity = Identity::generate()?;
        let request = identity.signing_request(&EntityName::Client("dashboard".into()))?;
        let chain =
            issuer.sign_server(&request, &["localhost".into()]).map_err(anyhow::Error::msg)?;
        let config = server_config((chain + &identity.key_pem()).as_bytes())?;
        self.generated.replace(Some((Instant::now(), config.clone())));
        Ok(config)
    }
}
