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
/// Begins an export name of the form `id=ID/POOL/IMAGE`. No pool's name contains `=`.
const ID_PREFIX: &str = "id=";
/// An image's record of writers has room for about 100 clients, with subjects of a usual length.
const SUBJECT_BYTES_MAX: usize = 512;

#[derive(Subcommand)]
pub enum NbdCommand {
    /// Run an NBD gateway in the foreground.
    ///
    /// Exports every image and snapshot that the credential can access, as POOL/IMAGE or
    /// POOL/IMAGE@SNAP. The name id=ID/POOL/IMAGE refuses any image but the one with that ID.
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
    /// Tell writers apart, and fence them, by the subjects of their certificates instead of their
    /// addresses. Each client then needs a subject of its own.
    #[arg(long, requires = "tls_cert")]
    fence_by_certificate: bool,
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
            fences_by_certificate: args.fence_by_certificate,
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
    fences_by_certificate: bool,
}

impl Settings {
    /// Sets up the calling thread, without waiting for the cluster.
    async fn connect(self) -> anyhow::Result<Rc<Images>> {
        let connection = connect(self.credentials.clone(), self.timeout).await?.with_workers()?;
        Ok(Rc::new(Images {
            cluster: connection.cluster(),
            connection: Cell::new(Some(connection)),
            default: self.default,
            fences_by_certificate: self.fences_by_certificate,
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
    fences_by_certificate: bool,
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

    /// Opens an export for one connection. `subject` is that of a certificate which identifies the client.
    async fn connect(
        &self,
        name: &str,
        peer: &Peer,
        subject: Option<String>,
    ) -> Result<Rc<dyn Export>, ExportError> {
        let (wanted_id, by_name) = split_id(name);
        let found = async { tokio::join!(self.find(by_name), Client::of_peer(peer)) };
        // The handshake must end by itself, also where the open image will wait for ever.
        let limit = self.cluster.timeout().unwrap_or(Duration::from_secs(30));
        let Ok((image, client)) = tokio::time::timeout(limit, found).await else {
            return Err(ExportError::Unavailable(format!(
                "'{name}' did not open within {limit:?}"
            )));
        };

        let image: Rc<ServedImage> = image?;
        if let Some(id) = wanted_id.filter(|id| !image.has_id(id)) {
            return Err(ExportError::NotFound(format!(
                "{by_name} is not the image with the ID {id}, which may have been renamed or removed"
            )));
        }
        let client: Client = subject.into_iter().fold(client, Client::with_subject);
        Ok(self.connections.connect(image, client))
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
        Box::pin(self.connect(name, peer, None))
    }

    fn lookup_for_certified<'a>(
        &'a self,
        name: &'a str,
        peer: &'a Peer,
        certificate: &'a [u8],
    ) -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>> {
        Box::pin(async move {
            let subject = self.fences_by_certificate.then(|| subject_of(certificate));
            self.connect(name, peer, subject.transpose()?).await
        })
    }

    fn canonical_name(&self, name: &str) -> String {
        match (split_id(name).1, &self.default) {
            ("", Some(default)) => default.to_string(),
            (name, _) => name.to_owned(),
        }
    }

    fn list(&self) -> ExportFuture<'_, Result<Vec<ExportInfo>, ExportError>> {
        Box::pin(async move { self.all().await.map_err(export_error) })
    }
}

/// The image ID that an export name demands, if any, and the rest of the name.
fn split_id(name: &str) -> (Option<&str>, &str) {
    match name.strip_prefix(ID_PREFIX).and_then(|rest| rest.split_once('/')) {
        Some((id, rest)) => (Some(id), rest),
        None => (None, name),
    }
}

/// The subject stays the same when a certificate is renewed, unlike its key and its serial number.
fn subject_of(certificate: &[u8]) -> Result<String, ExportError> {
    // `Display` would give all subjects that are not UTF-8 the same text.
    let registry = x509_parser::objects::oid_registry();
    let parsed = x509_parser::parse_x509_certificate(certificate).ok();
    let subject: Option<String> =
        parsed.and_then(|(_, parsed)| parsed.subject().to_string_with_registry(registry).ok());
    subject.filter(|subject| (1..=SUBJECT_BYTES_MAX).contains(&subject.len())).ok_or_else(|| {
        ExportError::Denied(format!(
            "this gateway knows clients by their certificates' subjects: use a certificate whose \
             subject has 1 to {SUBJECT_BYTES_MAX} bytes of UTF-8"
        ))
    })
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
