//! The short-lived clients through which a transfer mounts subvolumes.

use crate::pairing::PEER_TIMEOUT;
use nacre_client::{Cluster, ErrorCode, OpError, Result};
use nacre_mirroring::Connect;
use nacre_net::client::connect;
use nacre_net::tls::Credentials;
use std::any::Any;
use std::rc::Rc;
use tokio::sync::oneshot;

pub fn connector(credentials: Credentials) -> Connect {
    Rc::new(move || Box::pin(start(credentials.clone())))
}

async fn start(credentials: Credentials) -> Result<(Cluster, Box<dyn Any>)> {
    let connection = connect(credentials, PEER_TIMEOUT).await;
    let connection = connection.map_err(|error| OpError::new(ErrorCode::Io, error.to_string()))?;
    let (cluster, (guard, dropped)) = (connection.cluster(), oneshot::channel::<()>());
    tokio::task::spawn_local(async move {
        let _ = dropped.await;
        connection.shutdown().await;
    });
    Ok((cluster, Box::new(guard)))
}
