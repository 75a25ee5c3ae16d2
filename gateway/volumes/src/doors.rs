//! The doors to this machine's volumes: the command line, the kubelet, Docker.
//!
//! They have a thread of their own. Requests of devices are answered on the reactors, which no call
//! of theirs keeps from their work.

use super::volumes::ClusterVolumes;
use anyhow::Context as _;
use futures_util::future::{FutureExt as _, try_join_all};
use nacre_csi::NodeConfig;
use nacre_gateway::listener::UnixSocket;
use nacre_node::{Devices, Mounts, Shares, control};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{oneshot, watch};

/// What the driver is called where nobody says otherwise.
pub const DRIVER: &str = "csi.nacre.io";

/// The names by which Kubernetes refers to the driver and to its cluster.
#[derive(Clone, Default)]
pub struct Names {
    /// Driver names besides [`DRIVER`]. Each has its own socket.
    pub aliases: &'static [&'static str],
    /// The accepted values of the parameter `clusterID`.
    pub cluster_ids: Vec<String>,
}

impl Names {
    /// Serves the driver under each name until `stop` completes. `config` is called for each.
    pub async fn serve(
        &self,
        config: impl Fn(&str) -> nacre_csi::Config,
        volumes: Arc<ClusterVolumes>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), nacre_csi::ServeError> {
        let stop = stop.shared();
        let servers = self.aliases.iter().chain([&DRIVER]).map(|&name| {
            let config = nacre_csi::Config { driver: name.into(), ..config(name) };
            nacre_csi::serve_cluster(
                config,
                self.cluster_ids.clone(),
                volumes.clone(),
                stop.clone(),
            )
        });
        try_join_all(servers).await.map(drop)
    }
}

/// Which doors there are, and where.
pub struct Doors {
    /// For the command line.
    pub control: PathBuf,
    pub kubelet: Option<Kubelet>,
    pub docker: Option<nacre_docker::Config>,
}

/// A kubelet's folder, and what it calls this machine.
pub struct Kubelet {
    pub folder: PathBuf,
    pub node: String,
    pub volumes_max: u32,
    pub names: Names,
}

/// Doors that are open until they are closed, or one of them fails.
pub struct Open {
    stop: watch::Sender<bool>,
    ended: oneshot::Receiver<anyhow::Result<()>>,
}

impl Open {
    /// Why a door has failed.
    pub async fn failed(&mut self) -> anyhow::Error {
        match (&mut self.ended).await {
            Ok(Err(error)) => error,
            _ => anyhow::anyhow!("the front-end thread has exited"),
        }
    }

    /// Ends the calls that have begun, and begins no more.
    pub async fn close(self) {
        self.stop.send_replace(true);
        let _ = self.ended.await;
    }
}

/// Opens the doors; `ready` is called when the command line's listens.
pub fn open(
    doors: Doors,
    volumes: ClusterVolumes,
    devices: impl Devices + 'static,
    ready: impl FnOnce() + Send + 'static,
) -> anyhow::Result<Open> {
    start(doors, volumes, devices, None, ready)
}

/// Like [`open`], and serves shared volumes as well.
pub fn open_with_shares(
    doors: Doors,
    volumes: ClusterVolumes,
    devices: impl Devices + 'static,
    shares: Arc<dyn Shares>,
    ready: impl FnOnce() + Send + 'static,
) -> anyhow::Result<Open> {
    start(doors, volumes, devices, Some(shares), ready)
}

fn start(
    doors: Doors,
    volumes: ClusterVolumes,
    devices: impl Devices + 'static,
    shares: Option<Arc<dyn Shares>>,
    ready: impl FnOnce() + Send + 'static,
) -> anyhow::Result<Open> {
    let (stop, stopped) = watch::channel(false);
    let (end, ended) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let serve = move || {
        let (volumes, devices) = (Arc::new(volumes), Arc::new(devices));
        let served = runtime.block_on(serve(doors, volumes, devices, shares, stopped, ready));
        let _ = end.send(served);
        // Work on volumes that nobody waits for ends with the process.
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("doors".into()).spawn(serve)?;
    Ok(Open { stop, ended })
}

async fn serve(
    doors: Doors,
    volumes: Arc<ClusterVolumes>,
    devices: Arc<dyn Devices>,
    shares: Option<Arc<dyn Shares>>,
    stopped: watch::Receiver<bool>,
    ready: impl FnOnce(),
) -> anyhow::Result<()> {
    let socket = UnixSocket::bind(&doors.control).await?;
    ready();
    // One for all doors: no two of them work on one volume at a time.
    let mounts = Mounts::new(volumes.clone(), devices.clone());
    let mounts = Arc::new(match shares {
        Some(shares) => mounts.with_shares(shares),
        None => mounts,
    });
    let stop = || {
        let mut stopped = stopped.clone();
        async move {
            // It ends with the sender, too.
            let _ = stopped.wait_for(|stop| *stop).await;
        }
    };
    let command_line = async {
        tokio::select! {
            () = control::serve(socket, volumes.clone(), devices) => {}
            () = stop() => {}
        }
        Ok(())
    };
    let kubelet = async {
        let Some(Kubelet { folder, node, volumes_max, names }) = doors.kubelet else {
            return Ok(());
        };
        let config = |name: &str| {
            let node = NodeConfig {
                mounts: mounts.clone(),
                name: node.clone(),
                volumes_max,
                registry: Some(folder.join("plugins_registry")),
            };
            driver(&folder.join("plugins").join(name).join("csi.sock"), None, Some(node))
        };
        names.serve(config, volumes.clone(), stop()).await.context("the kubelet's door")
    };
    let docker = async {
        let Some(config) = doors.docker else { return Ok(()) };
        let served = nacre_docker::serve(config, volumes.clone(), mounts.clone(), stop());
        served.await.context("Docker's door")
    };
    tokio::try_join!(command_line, kubelet, docker).map(drop)
}

/// The driver for Kubernetes, as every process of it is called.
pub fn driver(
    socket: &Path,
    controller: Option<nacre_csi::ControllerConfig>,
    node: Option<NodeConfig>,
) -> nacre_csi::Config {
    nacre_csi::Config {
        driver: DRIVER.into(),
        version: env!("CARGO_PKG_VERSION").into(),
        socket: socket.into(),
        controller,
        node,
    }
}
