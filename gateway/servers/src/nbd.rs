//! `nacre nbd`: serves images to NBD clients. Every image is an export by its name, `POOL/IMAGE` or
//! `POOL/IMAGE@SNAP`.
//!
//! An image that clients only read is opened beside others. A client owns it from its first write
//! until it has closed the connections that wrote, so a virtual machine that moves can open its disk
//! at both places. See [`nacre_volumes::exported`].

mod client_ca;
mod tls;

use crate::gateways;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use futures_util::future::join_all;
use nacre_client::image::Ownership;
use nacre_client::{Cluster, ErrorCode, Image, OpError, OpenOptions};
use nacre_console::Context;
use nacre_gateway::listener::Peer;
use nacre_gateway::{Export, ExportFuture, reactors};
use nacre_nbd::{ExportError, ExportInfo, Exports, Reactor, Server};
use nacre_net::client::{Connection, connect};
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use nacre_node::Local;
use nacre_volumes::exported::Connections;
use nacre_volumes::fencing::Client;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_read;
use nacre_volumes::served_image::{ServedImage, Writers};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::time::Duration;

const COMMAND: &str = "nbd serve";
#[derive(Subcommand)]
pub enum NbdCommand {
    /// Run an NBD gateway in the foreground.
    ///
    /// Exports every image and snapshot that the credential can access, as POOL/IMAGE or
    /// POOL/IMAGE@SNAP.
    Serve(ServeArgs),
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("where").required(true).multiple(true))]
pub struct ServeArgs {
    /// UNIX socket to create; repeat for more.
    #[arg(long, value_name = "PATH", group = "where")]
    unix: Vec<PathBuf>,
    /// Group, by name or number, whose members may connect to the UNIX sockets. They can then read
    /// and write every exported image.
    #[arg(long, requires = "unix")]
    group: Option<String>,
    /// TCP address to listen on; repeat for more. Without --tls-cert, any client that connects can
    /// read and write every exported image.
    #[arg(long, value_name = "IP:PORT", group = "where")]
    listen: Vec<SocketAddr>,
    #[command(flatten)]
    tls: tls::TlsArgs,
    /// Suppress the warning about a --listen address other than loopback.
    #[arg(long)]
    unencrypted: bool,
    /// Allow concurrent writers, here and on other gateways that also use --shared. Safe only for
    /// cluster file systems such as GFS2 and OCFS2.
    #[arg(long)]
    shared: bool,
    /// Image for clients that give no export name.
    #[arg(long, value_name = "POOL/IMAGE")]
    default: Option<ImageSpec>,
}

impl NbdCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let NbdCommand::Serve(args) = self;
        nacre_process::log::start();
        if let Some(warning) =
            exposure(&args.listen).filter(|_| !args.unencrypted && args.tls.tls_cert.is_none())
        {
            tracing::warn!("{warning}");
        }
        let group = args.group.as_deref().map(group_id).transpose()?;
        let settings = Settings {
            credentials: context.credentials()?,
            timeout: context.timeout,
            default: args.default,
            ownership: if args.shared { Ownership::Shared } else { Ownership::Alone },
        };
        let others = (1..reactors::count()?).map(|number| settings.clone().spawn(number));
        let (reactors, others): (Vec<Reactor>, Vec<Local<Images>>) =
            others.collect::<anyhow::Result<_>>()?;
        block_on(async move {
            let tls = args.tls.watch(&settings.credentials.ca_pem)?;
            let images = settings.connect().await?;
            // Answers now or says why not: a gateway that cannot reach its cluster should not look
            // as if it served.
            images.cluster.osdmap().await.context("cannot serve")?;
            let config = nacre_nbd::Config::default();
            let server = Server::with_reactors(images.clone(), config, reactors)?;
            for path in &args.unix {
                server.serve_unix(path).await?;
                if let Some(group) = group {
                    std::os::unix::fs::lchown(path, None, Some(group))
                        .and_then(|()| {
                            std::fs::set_permissions(path, PermissionsExt::from_mode(0o660))
                        })
                        .with_context(|| {
                            format!("cannot give {} to group {group}", path.display())
                        })?;
                }
                tracing::info!("serving on {}", path.display());
            }
            for address in &args.listen {
                let local = match tls.clone() {
                    Some(tls) => server.serve_tls(*address, tls).await?,
                    None => server.serve_tcp(*address).await?,
                };
                tracing::info!("serving on {local}");
            }
            let pusher =
                gateways::nbd(images.cluster.clone(), &args.listen, &args.unix, server.clone());
            let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
            nacre_process::shutdown().await;
            server.stop().await;
            let close = async |images: Rc<Images>| {
                images.writers.closed().await;
                images.disconnect().await;
                Ok(())
            };
            let closed = join_all(others.iter().map(|images| images.call(close)));
            tokio::join!(images.writers.closed(), closed);
            pusher.finish().await;
            images.disconnect().await;
            Ok(())
        })?
    }
}

/// Asks `getent`, because the static binary cannot load the host's name services.
fn group_id(group: &str) -> anyhow::Result<u32> {
    if let Ok(id) = group.parse() {
        return Ok(id);
    }
    let entry = std::process::Command::new("getent").args(["--", "group", group]).output();
    let entry = entry.context("cannot run getent: give --group a number")?.stdout;
    let id = String::from_utf8_lossy(&entry).split(':').nth(2).and_then(|id| id.parse().ok());
    id.with_context(|| format!("there is no group '{group}'"))
}

/// The warning about an address that other machines reach, if there is one.
fn exposure(addresses: &[SocketAddr]) -> Option<String> {
    let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback())?;
    Some(format!(
        "other machines reach {open}, and NBD without TLS has neither encryption nor a password: \
         they can read and write every image. Use --tls-cert or --unix. If only trusted machines \
         reach that address, --unencrypted silences this warning"
    ))
}

/// What all reactors have in common.
#[derive(Clone)]
struct Settings {
    credentials: Credentials,
    timeout: Duration,
    default: Option<ImageSpec>,
    ownership: Ownership,
}

impl Settings {
    /// Sets up the calling thread, without waiting for the cluster.
    async fn connect(self) -> anyhow::Result<Rc<Images>> {
        let connection = connect(self.credentials.clone(), self.timeout).await?.with_workers()?;
        Ok(Rc::new(Images {
            cluster: connection.cluster(),
            connection: Cell::new(Some(connection)),
            default: self.default,
            open: RefCell::default(),
            connections: Connections::new(self.ownership),
            writers: Writers::new(self.credentials, self.timeout, COMMAND, None),
        }))
    }

    fn spawn(self, number: usize) -> anyhow::Result<(Reactor, Local<Images>)> {
        reactors::spawn(format!("reactor-{number}"), async move || {
            let images = self.connect().await?;
            anyhow::Ok((Reactor::new(images.clone()), Local::new(images)))
        })?
    }
}

/// The cluster's images, for one reactor. Those that are read are open once, for all connections.
struct Images {
    connection: Cell<Option<Connection>>,
    cluster: Cluster,
    default: Option<ImageSpec>,
    open: RefCell<HashMap<String, Weak<ServedImage>>>,
    connections: Rc<Connections>,
    writers: Rc<Writers>,
}

impl Images {
    async fn disconnect(&self) {
        if let Some(connection) = self.connection.take() {
            connection.shutdown().await;
        }
    }

    async fn find(&self, name: &str) -> Result<Rc<ServedImage>, ExportError> {
        let spec = match (name, &self.default) {
            ("", Some(default)) => default.clone(),
            ("", None) => {
                return Err(ExportError::NotFound(
                    "there is no default export: name one, POOL/IMAGE".into(),
                ));
            }
            (name, _) => name.parse::<ImageSpec>().map_err(ExportError::NotFound)?,
        };
        // By id: the name of an image that is open here may lead to another image by now.
        let pool = self.cluster.image_pool(&spec.pool).await.map_err(export_error)?;
        // As a task, because the migration of an old image can outlast the handshake.
        let name = spec.image.clone();
        let info = tokio::task::spawn_local(async move { pool.image_info(&name).await }).await;
        let info = info.map_err(|error| ExportError::Unavailable(error.to_string()))?;
        let id = info.map_err(export_error)?.id;
        if let Some(open) = self.open.borrow().get(&format!("{spec} {id}")).and_then(Weak::upgrade)
            && open.is_over().is_none()
        {
            return Ok(open);
        }
        let image = self.open_image(&spec).await.map_err(export_error)?;
        let key = format!("{spec} {}", image.id());
        let mut table = self.open.borrow_mut();
        table.retain(|_, export| export.strong_count() > 0);
        // Another connection may have opened it meanwhile.
        if let Some(open) = table.get(&key).and_then(Weak::upgrade)
            && open.is_over().is_none()
        {
            return Ok(open);
        }
        let export = ServedImage::new(spec, image, None, self.writers.clone());
        table.insert(key, Rc::downgrade(&export));
        Ok(export)
    }

    async fn open_image(&self, spec: &ImageSpec) -> nacre_client::Result<Image> {
        let pool = self.cluster.image_pool(&spec.pool).await?;
        let options = OpenOptions { snapshot: spec.snapshot.clone(), ..to_read(COMMAND) };
        // A block device has no use for a time-out: it waits for the cluster to heal, as a disk
        // behind a bad cable would.
        pool.with_timeout(None).open_image(&spec.image, options).await
    }

    async fn all(&self) -> nacre_client::Result<Vec<ExportInfo>> {
        let mut list = Vec::new();
        for pool in self.cluster.image_pools().await? {
            for image in pool.images().await? {
                list.push(ExportInfo {
                    name: format!("{}/{image}", pool.path()),
                    description: String::new(),
                });
            }
        }
        Ok(list)
    }
}

impl Exports for Images {
    fn lookup<'a>(
        &'a self,
        name: &'a str,
    ) -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>> {
        self.lookup_for(name, &Peer::Unknown)
    }

    fn lookup_for<'a>(
        &'a self,
        name: &'a str,
        peer: &'a Peer,
    ) -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>> {
        Box::pin(async move {
            let connect = async {
                let (image, client) = tokio::join!(self.find(name), Client::of_peer(peer));
                Ok(self.connections.connect(image?, client))
            };
            // The handshake must end by itself, also where the open image will wait for ever.
            let limit = self.cluster.timeout().unwrap_or(Duration::from_secs(30));
            match tokio::time::timeout(limit, connect).await {
                Ok(found) => found,
                Err(_) => {
                    Err(ExportError::Unavailable(format!("'{name}' did not open within {limit:?}")))
                }
            }
        })
    }

    fn canonical_name(&self, name: &str) -> String {
        match (name, &self.default) {
            ("", Some(default)) => default.to_string(),
            _ => name.to_owned(),
        }
    }

    fn list(&self) -> ExportFuture<'_, Result<Vec<ExportInfo>, ExportError>> {
        Box::pin(async move { self.all().await.map_err(export_error) })
    }
}

fn export_error(error: OpError) -> ExportError {
    match error.code {
        ErrorCode::NotFound | ErrorCode::InvalidArgument => ExportError::NotFound(error.message),
        ErrorCode::NotPermitted | ErrorCode::Fenced => ExportError::Denied(error.message),
        _ => ExportError::Unavailable(error.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_other_machines_reach_gets_a_warning() {
        let check = |address: &str| exposure(&[address.parse().unwrap()]);
        for here in ["127.0.0.1:10809", "127.1.2.3:0", "[::1]:10809", "[::ffff:127.0.0.1]:1"] {
            assert_eq!(check(here), None);
        }
        for open in ["0.0.0.0:10809", "[::]:10809", "10.0.0.1:10809"] {
            let warning = check(open).unwrap();
            assert!(warning.contains(open) && warning.contains("--unencrypted"), "{warning}");
        }
    }
}
