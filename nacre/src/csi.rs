//! `nacre csi`: the part of the driver for Kubernetes that a cluster needs once. It makes and
//! removes volumes, and watches the machines that have some; what volumes are on a machine is
//! `nacre node serve`'s.

use crate::admin::Context;
use crate::metrics::gateways;
use clap::Args;
use nacre_csi::ControllerConfig;
use nacre_csi::kubernetes::{Account, Kubernetes};
use nacre_node::Local;
use nacre_runtime::driver::{block_on, connect};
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
    /// UNIX socket to create for the CSI sidecars.
    #[arg(long, value_name = "PATH")]
    socket: PathBuf,
    /// Pool for volumes whose StorageClass names none. It also stores the list of nodes, so give
    /// `nacre node serve` the same pool.
    #[arg(long, default_value = "rbd")]
    pool: String,
    /// URL of the Kubernetes API server, such as `https://10.0.0.1:6443`. Not needed in a pod.
    #[arg(long, value_name = "URL", requires = "kubernetes_account")]
    kubernetes: Option<String>,
    /// Directory that contains `ca.crt` and `token` for the API server.
    #[arg(long, value_name = "DIR", requires = "kubernetes")]
    kubernetes_account: Option<PathBuf>,
}

impl CsiArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        crate::daemon::log::start();
        let credentials = context.credentials()?;
        let timeout = context.timeout;
        let given = self.kubernetes.zip(self.kubernetes_account);
        let account = given.map(|(url, folder)| Account { url, folder }).or_else(Account::of_pod);
        let kubernetes =
            account.map(|account| Kubernetes::open(&account, doors::DRIVER)).transpose()?;
        if kubernetes.is_none() {
            tracing::info!(
                "no Kubernetes API access: volumes of lost nodes are released, but their pods \
                 are not rescheduled"
            );
        }
        block_on(async move {
            let connection = connect(credentials, timeout).await?;
            let pusher = gateways::csi(connection.cluster(), &self.pool);
            let images = Rc::new(Catalogue { cluster: connection.cluster(), pool: self.pool });
            tokio::task::spawn_local(Watcher::new(images.clone(), kubernetes).run());
            let purged = images.clone();
            tokio::task::spawn_local(async move { purged.purge().await });
            let images = Local::new(images);
            let words = |words: &[&str]| words.iter().map(|&name| name.to_owned()).collect();
            let controller = ControllerConfig {
                parameters: words(&[PARAMETERS, SHARED_PARAMETERS].concat()),
                changeable: words(CHANGEABLE),
                nodes: Some(Arc::new(ClusterNodes(images.clone()))),
            };
            let volumes = Arc::new(ClusterVolumes(images));
            let config = doors::driver(&self.socket, Some(controller), None);
            tracing::info!("serving on {}", self.socket.display());
            nacre_csi::serve(config, volumes, crate::daemon::shutdown()).await?;
            pusher.finish().await;
            connection.shutdown().await;
            Ok(())
        })?
    }
}
