//! Connecting, and administration.

use crate::error::check_size;
use crate::fs::{FileSystem, Mount, Subvolumes};
use crate::image::OpenImage;
use crate::opening::{Backend, Openings};
use crate::reactor::{Reactor, State, Stopped, result_of};
use crate::{Error, ErrorKind, Pool, Result};
use bytes::Bytes;
use nacre_admin::Command;
use nacre_client::Cluster;
use nacre_client::order::Order;
use nacre_net::tls::Credentials;
use nacre_types::PoolId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Half of what the body of a message may have, which leaves room for its encoding.
pub(crate) const BODY_BYTES_MAX: usize = nacre_wire::frame::BODY_BYTES_MAX / 2;

/// Connects with the credential file that the command line would use: `$NACRE_CLUSTER`, or else
/// `~/.config/nacre/admin.nacre`, or else `/etc/nacre/admin.nacre`.
pub async fn connect() -> Result<Client> {
    ConnectOptions::new().connect().await
}

/// Connects with a credential file, as written by `nacre auth get client.NAME -o FILE`.
///
/// ```
/// # #[tokio::main] async fn main() {
/// let error = nacre_sdk::connect_with("missing.nacre").await.unwrap_err();
/// assert_eq!(error.kind(), nacre_sdk::ErrorKind::Credentials);
/// # }
/// ```
pub async fn connect_with(credential_file: impl AsRef<Path>) -> Result<Client> {
    ConnectOptions::new().credential_file(credential_file).connect().await
}

/// Settings of a connection.
///
/// ```no_run
/// # async fn example() -> nacre_sdk::Result<()> {
/// let client = nacre_sdk::ConnectOptions::new()
///     .credential_file("/etc/nacre/web.nacre")
///     .timeout(std::time::Duration::from_secs(120))
///     .connect()
///     .await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ConnectOptions {
    credential_file: Option<PathBuf>,
    timeout: Option<Duration>,
}

impl ConnectOptions {
    /// The settings of [`connect`].
    pub fn new() -> ConnectOptions {
        ConnectOptions::default()
    }

    /// Uses this credential file instead of searching for one.
    pub fn credential_file(mut self, path: impl AsRef<Path>) -> ConnectOptions {
        self.credential_file = Some(path.as_ref().into());
        self
    }

    /// How long a request may wait for the cluster. The default is 30 s. Calls on files wait
    /// without a limit, as on a mount.
    pub fn timeout(mut self, timeout: Duration) -> ConnectOptions {
        self.timeout = Some(timeout);
        self
    }

    /// Connects, and waits until a monitor has accepted the credential.
    pub async fn connect(self) -> Result<Client> {
        let timeout = self.timeout.unwrap_or(DEFAULT_TIMEOUT);
        if timeout.is_zero() {
            return Err(Error::new(ErrorKind::InvalidInput, "the timeout must not be zero"));
        }
        let credentials = move || {
            let path = self.credential_file.map_or_else(find_credential_file, Ok)?;
            Ok(Credentials::load_and_follow(&path)?)
        };
        let reactor = Reactor::start(credentials, timeout, async |cluster: Cluster| {
            cluster.osdmap().await?;
            let (pools, images, image_calls) = Default::default();
            Ok(Session { cluster, pools, images, image_calls })
        });
        Ok(Client { reactor: Arc::new(reactor.await?), mounts: Arc::default() })
    }
}

fn find_credential_file() -> Result<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(path) = variable("NACRE_CLUSTER") {
        return Ok(path.into());
    }
    let own = variable("HOME").map(|home| Path::new(&home).join(".config/nacre/admin.nacre"));
    let places: Vec<PathBuf> = own.into_iter().chain(["/etc/nacre/admin.nacre".into()]).collect();
    // If a place cannot be examined, reading it reports why.
    places.iter().find(|path| path.try_exists().unwrap_or(true)).cloned().ok_or_else(|| {
        let places: Vec<String> = places.iter().map(|path| path.display().to_string()).collect();
        let text = format!(
            "no credential file: $NACRE_CLUSTER is not set, and none is at {}. Create one with \
             'nacre auth get client.NAME -o FILE'",
            places.join(" or ")
        );
        Error::new(ErrorKind::Credentials, text)
    })
}

/// A client's state on its thread.
pub(crate) struct Session {
    pub cluster: Cluster,
    /// Every pool that was looked up. A handle keeps its pool when the name is reused.
    pub pools: RefCell<BTreeMap<PoolId, nacre_client::Pool>>,
    pub images: Openings<OpenImage>,
    /// Calls that name an image.
    pub image_calls: Order,
}

impl State for Session {
    async fn finish(&self) -> Result<()> {
        self.images.close_all().await
    }
}

impl Backend for Session {
    type Device = OpenImage;

    fn openings(&self) -> &Openings<OpenImage> {
        &self.images
    }
}

/// A connection to a cluster. It has one thread of its own, and survives the failover of monitors
/// and OSDs. Clones, pools and images share it and keep it open.
#[derive(Clone)]
pub struct Client {
    reactor: Arc<Reactor<Session>>,
    mounts: Arc<Mutex<Vec<Mounted>>>,
}

/// A file system that has not ended well yet. It may have been dropped.
type Mounted = (Weak<Reactor<Mount>>, Stopped);

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.reactor.credentials).finish()
    }
}

impl Client {
    /// Looks up a pool, for its objects and images.
    pub async fn pool(&self, name: &str) -> Result<Pool> {
        let wanted = name.to_owned();
        let id = self.reactor.call(0, async move |session| {
            let pool = session.cluster.pool(&wanted).await?;
            let id = pool.id();
            session.pools.borrow_mut().insert(id, pool);
            Ok(id)
        });
        Ok(Pool::new(self.reactor.clone(), id.await?, name))
    }

    /// Opens a file system. Each call makes a new connection, which the cluster lists as a mount.
    pub async fn file_system(&self, name: &str) -> Result<FileSystem> {
        self.mount(name, None).await
    }

    /// Like [`Client::file_system`], for one subvolume. Paths start at its root.
    pub async fn open_subvolume(&self, file_system: &str, name: &str) -> Result<FileSystem> {
        self.mount(file_system, Some(name)).await
    }

    /// A handle that manages the subvolumes of a file system. This sends no request.
    pub fn subvolumes(&self, file_system: &str) -> Subvolumes {
        Subvolumes::new(self.reactor.clone(), file_system)
    }

    async fn mount(&self, name: &str, subvolume: Option<&str>) -> Result<FileSystem> {
        let check_open = || match self.reactor.is_closed() {
            true => Err(Error::closed("connection")),
            false => Ok(()),
        };
        check_open()?;
        let mount = Mount::start(&self.reactor, name, subvolume).await?;
        let mut mounts = self.mounts();
        check_open()?;
        mounts.retain(|(_, stopped)| !matches!(*stopped.borrow(), Some(Ok(()))));
        mounts.push((Arc::downgrade(&mount), mount.stopped.clone()));
        Ok(FileSystem::new(mount))
    }

    fn mounts(&self) -> MutexGuard<'_, Vec<Mounted>> {
        self.mounts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a command of [`admin`](crate::admin) to the monitors, and returns its typed reply.
    ///
    /// ```no_run
    /// # async fn example(client: nacre_sdk::Client) -> nacre_sdk::Result<()> {
    /// use nacre_sdk::admin::{pool, status};
    ///
    /// client.command(&pool::Create { pool: "logs".into(), ..Default::default() }).await?;
    /// let status = client.command(&status::Status {}).await?;
    /// println!("{} OSDs are up", status.osdmap.num_up_osds);
    /// # Ok(()) }
    /// ```
    ///
    /// # Guards
    ///
    /// Commands pass the same safety checks as on the command line, and fail with
    /// [`ErrorKind::Busy`] if a check refuses them. `osd::Rm` waits up to 15 s for running OSDs to
    /// have all data. `pool::Rm` and `pool::Rename` look for images that are open for writing, if
    /// the credential may read the pool. [`admin::guard`](crate::admin::guard) has the overrides:
    ///
    /// ```no_run
    /// # async fn example(client: nacre_sdk::Client) -> nacre_sdk::Result<()> {
    /// use nacre_sdk::{OsdId, admin::osd};
    ///
    /// let rm = osd::Rm { ids: vec![OsdId(3).into()], force: true };
    /// client.command(&rm.destroy_last_copy(true)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn command<C: Command>(&self, command: &C) -> Result<C::Answer> {
        Ok(self.command_with_data(command, Bytes::new()).await?.0)
    }

    /// Like [`Client::command`], for commands that take or return a file, such as the CRUSH map.
    pub async fn command_with_data<C: Command>(
        &self,
        command: &C,
        input: Bytes,
    ) -> Result<(C::Answer, Bytes)> {
        let json = command.to_json();
        let bytes = json.len() + input.len();
        check_size("a command", bytes, BODY_BYTES_MAX)?;
        let call = self
            .reactor
            .call(bytes, async move |session| Ok(session.cluster.command(json, input).await?));
        let reply = call.await?;
        let answer = C::answer(&reply.json)
            .map_err(|misread| Error::new(ErrorKind::Internal, misread.to_string()))?;
        Ok((answer, reply.output))
    }

    /// Waits for running calls, closes this client's images and file systems, and disconnects.
    /// Later calls on any clone fail with [`ErrorKind::Closed`].
    ///
    /// Fails if closing fails, or failed earlier for a file system or for a dropped image or file.
    pub async fn close(&self) -> Result<()> {
        self.reactor.stop();
        let mounts = self.mounts().clone();
        let open: Vec<_> = mounts.iter().filter_map(|(mount, _)| mount.upgrade()).collect();
        open.iter().for_each(|mount| mount.stop());
        let mut result = self.reactor.close().await;
        for mount in &open {
            result = result.and(mount.close().await);
        }
        for (_, stopped) in mounts {
            result = result.and(result_of(stopped).await);
        }
        result
    }
}

/// This program and its host, as other clients and operators see them.
pub(crate) fn program_and_host() -> (String, String) {
    let program = std::env::current_exe().unwrap_or_default();
    let program = program.file_name().unwrap_or("a program".as_ref()).to_string_lossy();
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    (program.into_owned(), host.split('.').next().unwrap_or_default().to_owned())
}
