//! HTTP on the plugin's socket.
//!
//! Only root can connect. Even so, requests are bounded in size, number and time.

use crate::Config;
use crate::driver::Driver;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nacre_gateway::listener::{ACCEPT_RETRY, ListenError, UnixSocket};
use nacre_node::{Mounts, Volumes};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// An engine has a few connections at a time. Others wait to be accepted.
const CONNECTIONS_MAX: usize = 256;
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// No call takes longer by itself; a request that never ends does.
const ANSWER_MAX: Duration = Duration::from_millis(9_800);
/// Docker waits 2 min for `Mount`, and 1 min for `Get` and `Path`.
const MOUNT_ANSWER_MAX: Duration = Duration::from_secs(118);
const LOOKUP_ANSWER_MAX: Duration = Duration::from_secs(59);
const GET: &str = "VolumeDriver.Get";

/// Closes the connection without a reply. Docker reads any error reply to `Get` as "no such
/// volume", but keeps a volume that it knows after a network error.
#[derive(Debug, thiserror::Error)]
#[error("cannot tell whether the volume exists")]
struct HangUp;

/// Why the plugin cannot start: a file or folder of its own, or its socket.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Listen(#[from] ListenError),
}

/// Serves the plugin until `shutdown`. Volumes stay mounted: their containers go on. `volumes`
/// knows them by the names that Docker's users see; `mounts` is the machine's.
pub async fn serve(
    config: Config,
    volumes: Arc<dyn Volumes>,
    mounts: Arc<Mounts>,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let path = config.socket.clone();
    let driver = Arc::new(Driver::open(config, volumes, mounts)?);
    let socket = UnixSocket::bind(&path).await?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))
        .map_err(|source| ServeError::File { path, source })?;
    let mut upkeep = JoinSet::new();
    upkeep.spawn(driver.clone().upkeep());
    let (stopping, stopped) = watch::channel(());
    let mut connections = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            Some(_) = connections.join_next() => {}
            accepted = socket.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok(stream) => {
                    connections.spawn(connection(driver.clone(), stream, stopped.clone()));
                }
                Err(error) => {
                    tracing::warn!("cannot accept a connection: {error}");
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
    drop(stopping);
    // Whoever was asked something gets the answer.
    let _ = timeout(ANSWER_MAX, connections.join_all()).await;
    Ok(())
}

async fn connection(driver: Arc<Driver>, stream: UnixStream, mut stopped: watch::Receiver<()>) {
    let service = service_fn(|request| answer(&driver, request));
    let mut connection =
        pin!(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    let served = tokio::select! {
        served = &mut connection => served,
        _ = stopped.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!("a connection of an engine broke off: {error}");
    }
}

async fn answer(
    driver: &Arc<Driver>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, HangUp> {
    let call = request.uri().path().trim_start_matches('/').to_owned();
    let answering = async {
        let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect();
        let Ok(Ok(body)) = timeout(ANSWER_MAX, body).await else {
            let said = format!("a request has at most {REQUEST_BYTES_MAX} bytes");
            return Ok((StatusCode::PAYLOAD_TOO_LARGE, refused(&said)));
        };
        let body: Bytes = body.to_bytes();
        if call == GET && body.is_empty() {
            // Docker repeats a call whose connection broke, but without its body.
            return Err(HangUp);
        }
        Ok(match driver.call(&call, &body).await {
            Some(Ok(answer)) => (StatusCode::OK, answer),
            // podman looks at the status alone.
            Some(Err(refusal)) => (StatusCode::INTERNAL_SERVER_ERROR, refused(&refusal.message)),
            None => (StatusCode::NOT_FOUND, refused(&format!("there is no call '{call}'"))),
        })
    };
    let limit: Duration = match call.as_str() {
        "VolumeDriver.Mount" => MOUNT_ANSWER_MAX,
        GET | "VolumeDriver.Path" => LOOKUP_ANSWER_MAX,
        _ => ANSWER_MAX,
    };
    let begun = Instant::now();
    let (status, answer) = timeout(limit, answering).await.unwrap_or_else(|_| {
        if call == GET {
            tracing::warn!(
                "the cluster did not say whether a volume exists: Docker may create a local one, \
                 unless the container names the volume's driver"
            );
            return Err(HangUp);
        }
        let said = format!("'{call}' is still in progress: try again");
        Ok((StatusCode::INTERNAL_SERVER_ERROR, refused(&said)))
    })?;
    tracing::debug!("{call}: {status} after {} ms: {answer}", begun.elapsed().as_millis());
    let mut response = Response::new(Full::new(answer.to_string().into()));
    *response.status_mut() = status;
    let kind = hyper::header::HeaderValue::from_static("application/vnd.docker.plugins.v1.2+json");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

fn refused(message: &str) -> Value {
    json!({ "Err": message })
}
