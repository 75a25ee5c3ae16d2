//! `nacre node`: the daemon that makes volumes devices of this machine, and the keeper that holds
//! them while it is replaced.

mod identity;
mod reactor;
mod roster;

pub use identity::Identity;

use crate::gateways;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_console::Context;
use nacre_net::reactor::block_on;
use nacre_node::keeper::{Keeper, keep};
use nacre_node::{Condition, Config, Devices as _, Driver, Local, NodeGroup};
use nacre_volumes::doors::{self, Doors, Kubelet};
use nacre_volumes::shares::{ClusterShares, SharesConfig};
use nacre_volumes::volumes::ClusterVolumes;
use reactor::{Reactor, Settings};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Cleared by a reboot, as devices are.
const FOLDER: &str = "/run/nacre/node";
const NAMES: &str = "/dev/nacre";
/// How long a process that was started may take until it listens.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const LOOK_PERIOD: Duration = Duration::from_millis(20);

#[derive(Subcommand)]
pub enum NodeCommand {
    /// Run the node daemon, which serves this host's mapped images and volumes.
    ///
    /// Needs root. `nacre image map` starts the daemon if necessary. You can restart it at any
    /// time: I/O waits until it is back.
    Serve(ServeArgs),
    /// Run the keeper, a file-descriptor store that keeps devices open while the node daemon
    /// restarts.
    ///
    /// The node daemon starts the keeper if necessary.
    Keep(Place),
    /// List the nodes that `nacre csi` monitors, with their state and the images they own.
    Ls(roster::LsArgs),
    /// Remove a permanently lost node from the list of nodes.
    Forget(roster::ForgetArgs),
}

#[derive(Args, Clone)]
pub struct Place {
    /// Directory for the sockets and state of the node daemon and its keeper.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    dir: PathBuf,
}

impl Default for Place {
    fn default() -> Place {
        Place { dir: FOLDER.into() }
    }
}

impl Place {
    pub fn socket(&self) -> PathBuf {
        self.dir.join("node.sock")
    }

    fn keeper(&self) -> PathBuf {
        self.dir.join("keep.sock")
    }

    fn devices(&self) -> PathBuf {
        self.dir.join("devices")
    }

    fn shares(&self) -> PathBuf {
        self.dir.join("shares")
    }

    fn has_shares(&self) -> bool {
        std::fs::read_dir(self.shares()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Whether a daemon, which may be gone, has made devices that are still there.
    pub fn has_devices(&self) -> bool {
        std::fs::read_dir(self.devices()).is_ok_and(|mut entries| entries.next().is_some())
    }
}

#[derive(Args)]
pub struct ServeArgs {
    #[command(flatten)]
    place: Place,
    /// Directory in which to create a POOL/IMAGE link for each device.
    #[arg(long, value_name = "DIR", default_value = NAMES)]
    names: PathBuf,
    /// Kernel driver for new devices: ublk, loop or nbd. Default: the best one that the kernel
    /// supports.
    #[arg(long, env = "NACRE_DRIVER")]
    driver: Option<Driver>,
    /// Pool for volumes that are created without a pool option.
    #[arg(long, default_value = "rbd")]
    pool: String,
    /// Serve the volume plugin for Docker and podman.
    #[arg(long)]
    docker: bool,
    /// Serve the CSI node plugin for the kubelet with this root directory, usually
    /// /var/lib/kubelet.
    #[arg(long, value_name = "DIR", requires = "node_name")]
    kubelet: Option<PathBuf>,
    /// Kubernetes name of this node. `nacre csi` monitors a named node, and fails its volumes over
    /// when it is lost.
    #[arg(long, value_name = "NAME")]
    node_name: Option<String>,
    /// Maximum number of volumes that Kubernetes may attach to this node.
    #[arg(long, value_name = "NUMBER", default_value_t = 1000)]
    volumes_max: u32,
    /// Wait for `nacre node keep` instead of starting it. Use this under systemd or Kubernetes,
    /// which would stop a child process together with the daemon.
    #[arg(long)]
    wait_for_keeper: bool,
    #[command(flatten)]
    csi: crate::csi::DriverArgs,
}

impl NodeCommand {
    pub fn is_daemon(&self) -> bool {
        matches!(self, NodeCommand::Serve(_) | NodeCommand::Keep(_))
    }

    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        if self.is_daemon() {
            prepare_daemon();
        }
        match self {
            NodeCommand::Ls(args) => roster::list(context, &args),
            NodeCommand::Forget(args) => roster::forget(context, &args),
            NodeCommand::Keep(place) => {
                std::fs::create_dir_all(&place.dir)?;
                let ready = || {
                    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
                };
                match keep(&place.keeper(), ready)? {}
            }
            NodeCommand::Serve(args) => serve(context, args),
        }
    }
}

fn prepare_daemon() {
    nacre_process::log::start();
    // Its sockets and records are root's alone.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    // Each device takes several descriptors, and service managers allow 1,024.
    let most = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }) {
        tracing::warn!("cannot raise the limit of open files: {error}");
    }
}

fn serve(context: &Context, args: ServeArgs) -> anyhow::Result<()> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "only root can create devices: run 'nacre node serve' as root"
    );
    let credentials = context.credentials()?;
    let identity = Identity::new(context, &credentials)?;
    std::fs::create_dir_all(&args.place.dir)?;
    let timeout = context.timeout;
    // The kernel may have to write to these devices before it can give this process memory.
    if let Err(error) = rustix::process::configure_io_flusher_behavior(true) {
        tracing::info!(
            "cannot set PR_SET_IO_FLUSHER, so I/O may stall under memory pressure: {error}"
        );
    }
    let (keeper, mut found) = connect_keeper(&args.place, args.wait_for_keeper)?;
    let host = args.node_name.clone().unwrap_or_else(nacre_net::host::host_name);
    let config = SharesConfig {
        folder: args.place.shares(),
        credentials: credentials.clone(),
        timeout,
        host,
    };
    let shares = ClusterShares::start(config, keeper.clone(), &mut found)?;
    let names = args.csi.names(&credentials.fsid);
    let settings = Settings {
        credentials,
        timeout,
        pool: args.pool,
        nodes_pool: args.csi.nodes_pool.clone(),
        node_name: args.node_name.clone(),
        volumes_max: args.volumes_max,
        config: Config { folder: args.place.devices(), names: args.names, driver: args.driver },
        keeper,
    };
    let others = settings.start_others()?;
    block_on(async move {
        let Reactor { connection, images, membership, node } = settings.start().await?;
        let node = NodeGroup::start(node, others, found).await?;
        let pusher = gateways::node(connection.cluster(), args.node_name.clone(), node.clone());
        let member = membership.clone().map(|membership| {
            let (node, shares) = (node.clone(), shares.clone());
            tokio::task::spawn_local(async move {
                let lost =
                    |one: &nacre_node::Device| matches!(one.condition, Condition::Lost { .. });
                let has_lost =
                    async || node.list().await.ok().is_none_or(|all| all.iter().any(lost));
                let dead_mounts = nacre_volumes::dead_mounts::publish(&membership, &node, &shares);
                tokio::join!(membership.keep(has_lost), dead_mounts).0
            })
        });
        let purged = images.clone();
        tokio::task::spawn_local(async move { purged.purge().await });
        let doors = Doors {
            control: args.place.socket(),
            kubelet: args.kubelet.zip(args.node_name).map(|(folder, node)| Kubelet {
                folder,
                node,
                volumes_max: args.volumes_max,
                names,
            }),
            docker: args.docker.then(nacre_docker::Config::default),
        };
        let place = args.place.clone();
        let ready = move || {
            // Not fatal, because devices may be waiting for this daemon.
            if let Err(error) = identity.save(&place) {
                tracing::error!("`nacre image map` cannot check its credential: {error:#}");
            }
            let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
            tracing::info!("ready");
        };
        let volumes = ClusterVolumes(Local::new(images));
        let mut open =
            doors::open_with_shares(doors, volumes, node.clone(), Arc::new(shares.clone()), ready)?;
        tokio::select! {
            error = open.failed() => {
                tracing::error!("{error:#}");
                tokio::join!(node.stop(), shares.stop());
                std::process::exit(1)
            }
            () = nacre_process::shutdown() => {}
        }
        open.close().await;
        tokio::join!(node.stop(), shares.stop());
        if let Some((membership, member)) = membership.zip(member)
            && !args.place.has_devices()
            && !args.place.has_shares()
        {
            member.abort();
            membership.sign_off().await;
        }
        pusher.finish().await;
        // Images stay this machine's, for the next daemon.
        std::process::exit(0)
    })?
}

/// The keeper, which is started if none runs, and what it has of a former daemon.
fn connect_keeper(
    place: &Place,
    wait: bool,
) -> anyhow::Result<(Keeper, std::collections::BTreeMap<String, std::os::fd::OwnedFd>)> {
    let path = place.keeper();
    if let Ok(connected) = Keeper::connect(&path) {
        return Ok(connected);
    }
    if wait {
        tracing::info!("waiting for the keeper at {}", path.display());
    } else {
        start(place, "keep", None)?;
    }
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match Keeper::connect(&path) {
            Ok(connected) => return Ok(connected),
            Err(error) if !wait && Instant::now() > deadline => {
                let log = place.dir.join("keep.log");
                return Err(error).with_context(|| {
                    format!("'nacre node keep' does not respond: see {}", log.display())
                });
            }
            Err(_) => std::thread::sleep(LOOK_PERIOD),
        }
    }
}

/// Starts one of the two in the background, where no service manager does.
pub fn start(place: &Place, what: &str, cluster: Option<&Path>) -> anyhow::Result<()> {
    std::fs::create_dir_all(&place.dir)
        .with_context(|| format!("cannot create {}", place.dir.display()))?;
    let log = place.dir.join(format!("{what}.log"));
    let log = std::fs::File::options().create(true).append(true).open(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    if let Some(cluster) = cluster {
        command.arg("--cluster").arg(cluster);
    }
    command
        .args(["node", what, "--dir"])
        .arg(&place.dir)
        .env_remove("NOTIFY_SOCKET")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start 'nacre node {what}'"))?;
    Ok(())
}
