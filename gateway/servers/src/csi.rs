//! `nacre csi`: the part of the driver for Kubernetes that a cluster needs once. It makes and
//! removes volumes, and watches the machines that have some; what volumes are on a machine is
//! `nacre node serve`'s.

use crate::gateways;
use clap::Args;
use nacre_console::Context;
use nacre_csi::ControllerConfig;
use nacre_csi::kubernetes::{Account, Kubernetes};
use nacre_net::client::connect;
use nacre_net::reactor::block_on;
use nacre_node::Local;
use nacre_volumes::doors;
use nacre_volumes::roster::ClusterNodes;
use nacre_volumes::volumes::{
    CHANGEABLE, Catalogue, ClusterVolumes, PARAMETERS, SHARED_PARAMETERS,
};
use nacre_volumes::watch::Watcher;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Args)]
pub struct CsiArgs {
    /// UNIX socket to create for the CSI sidecars. Those of --rook are DRIVER.sock in the same
    /// directory.
    #[arg(long, value_name = "PATH")]
    socket: PathBuf,
    /// Pool for volumes whose StorageClass names none.
    #[arg(long, default_value = "rbd")]
    pool: String,
    /// URL of the Kubernetes API server, such as `https://10.0.0.1:6443`. Not needed in a pod.
    #[arg(long, value_name = "URL", requires = "kubernetes_account")]
    kubernetes: Option<String>,
    /// Directory that contains `ca.crt` and `token` for the API server.
    #[arg(long, value_name = "DIR", requires = "kubernetes")]
    kubernetes_account: Option<PathBuf>,
    /// Delete the pods whose volume has failed under them, if a controller creates them again.
    #[arg(long, env = "NACRE_RESTART_PODS")]
    restart_pods: bool,
    #[command(flatten)]
    driver: DriverArgs,
}

// The options on which the controller and the node daemons must agree.
#[derive(Args)]
pub struct DriverArgs {
    /// Pool that stores the list of nodes. `nacre csi` and `nacre node serve` must use the same.
    /// Default: that of --pool.
    #[arg(long, value_name = "POOL")]
    pub nodes_pool: Option<String>,
    /// Also serve as the CSI drivers rook-ceph.rbd.csi.ceph.com and rook-ceph.cephfs.csi.ceph.com.
    #[arg(long)]
    rook: bool,
    /// Value of `clusterID` to accept in classes and PersistentVolumes, besides the cluster's fsid.
    /// Default with --rook: rook-ceph.
    #[arg(long, value_name = "NAME")]
    cluster_id: Option<String>,
}

impl DriverArgs {
    pub fn names(&self, fsid: &str) -> doors::Names {
        let id = self.cluster_id.as_deref().or(self.rook.then_some("rook-ceph"));
        doors::Names {
            aliases: if self.rook { &nacre_csi::ROOK_DRIVERS } else { &[] },
            cluster_ids: id.into_iter().chain([fsid]).map(str::to_owned).collect(),
        }
    }
}

impl CsiArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        nacre_process::log::start();
        let credentials = context.credentials()?;
        let timeout = context.timeout;
        let given = self.kubernetes.zip(self.kubernetes_account);
        let account = given.map(|(url, folder)| Account { url, folder }).or_else(Account::of_pod);
        let kubernetes =
            account.map(|account| Kubernetes::open(&account, doors::DRIVER)).transpose()?;
        let names = self.driver.names(&credentials.fsid);
        let kubernetes = kubernetes.map(|kubernetes| kubernetes.with_aliases(names.aliases));
        let nodes_pool = self.driver.nodes_pool.unwrap_or_else(|| self.pool.clone());
        if kubernetes.is_none() {
            tracing::info!(
                "no Kubernetes API access: volumes of lost nodes are released, but their pods \
                 are not rescheduled"
            );
        }
        block_on(async move {
            let connection = connect(credentials, timeout).await?;
            let pusher = gateways::csi(connection.cluster(), &nodes_pool);
            let nodes = Rc::new(Catalogue { cluster: connection.cluster(), pool: nodes_pool });
            let images = Rc::new(Catalogue { cluster: connection.cluster(), pool: self.pool });
            let watcher =
                Watcher::new(nodes.clone(), kubernetes).restarting_pods(self.restart_pods);
            tokio::task::spawn_local(watcher.run());
            let purged = images.clone();
            tokio::task::spawn_local(async move { purged.purge().await });
            let (images, nodes) = (Local::new(images), Local::new(nodes));
            let words = |words: &[&str]| words.iter().map(|&name| name.to_owned()).collect();
            let controller = || ControllerConfig {
                parameters: words(&[PARAMETERS, SHARED_PARAMETERS].concat()),
                changeable: words(CHANGEABLE),
                nodes: Some(Arc::new(ClusterNodes(nodes.clone()))),
            };
            let volumes = Arc::new(ClusterVolumes(images));
            let config = |name: &str| {
                let socket = match name {
                    doors::DRIVER => self.socket.clone(),
                    alias => self.socket.with_file_name(format!("{alias}.sock")),
                };
                doors::driver(&socket, Some(controller()), None)
            };
            tracing::info!("serving on {}", self.socket.display());
            names.serve(config, volumes, nacre_process::shutdown()).await?;
            pusher.finish().await;
            connection.shutdown().await;
            Ok(())
        })?
    }
}
