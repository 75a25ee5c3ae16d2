//! The driver's process: its services on their sockets, from start to stop.

use crate::ceph::Compatibility;
use crate::controller::Controller;
use crate::identity::Identity;
use crate::node::Node;
use crate::registration::{self, Registration};
use crate::services::Services;
use crate::{Config, ConfigError, server};
use nacre_gateway::listener::{ListenError, UnixSocket};
use nacre_node::Volumes;
use std::fs;
use std::sync::Arc;
use tokio::sync::watch;

/// Why a driver did not start, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("the driver's server ended: {0}")]
    Server(#[from] tonic::transport::Error),
}

/// Serves the Container Storage Interface until `stop` completes. Calls that have begun by then are
/// answered.
pub async fn serve(
    config: Config,
    volumes: Arc<dyn Volumes>,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    serve_cluster(config, Vec::new(), volumes, stop).await
}

/// Like [`serve`], and accepts classes and volumes whose `clusterID` is one of `cluster_ids`.
pub async fn serve_cluster(
    config: Config,
    cluster_ids: Vec<String>,
    volumes: Arc<dyn Volumes>,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    config.validate()?;
    let Config { driver, version, socket, controller, node } = config;
    if let Some(folder) = socket.parent() {
        fs::create_dir_all(folder)
            .map_err(|source| ListenError::Unix { path: folder.to_owned(), source })?;
    }
    // The driver listens before the kubelet hears of it.
    let listener = UnixSocket::bind(&socket).await?;
    let registered = match node.as_ref().and_then(|node| node.registry.as_ref()) {
        Some(folder) => {
            let service = Registration { driver: driver.clone(), endpoint: socket.clone() };
            Some((UnixSocket::bind(&registration::socket(folder, &driver)).await?, service))
        }
        None => None,
    };
    tracing::info!(driver, socket = %socket.display(), "serving");
    let ceph = Compatibility { driver: driver.clone(), cluster_ids };
    let aliases = socket.with_file_name("aliases");
    let services = Services {
        identity: Some(Arc::new(Identity {
            driver,
            version,
            has_groups: volumes.groups().is_some(),
            has_copies: volumes.copies().is_some(),
        })),
        controller: controller
            .map(|config| Arc::new(Controller::new(volumes, config, ceph.clone()))),
        node: node.map(|config| Arc::new(Node::new(config, ceph, aliases))),
        ..Services::default()
    };
    let (stopping, stopped) = watch::channel(false);
    let stopped = || {
        let mut stopped = stopped.clone();
        async move {
            // An error means that nobody can say it any more.
            let _ = stopped.wait_for(|stopped| *stopped).await;
        }
    };
    let registration = async {
        let Some((socket, service)) = registered else { return Ok(()) };
        let services = Services { registration: Some(Arc::new(service)), ..Services::default() };
        server::serve(socket, services, stopped()).await
    };
    let stop = async {
        stop.await;
        // Nobody hears it where both servers have ended already.
        let _ = stopping.send(true);
        Ok(())
    };
    tokio::try_join!(server::serve(listener, services, stopped()), registration, stop)?;
    Ok(())
}
