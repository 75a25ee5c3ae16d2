//! `/_nacre/health`, for load balancers: 200 if this worker can read from the cluster, else 503.

use crate::target::Target;
use http::{HeaderValue, Method, Response, StatusCode};
use nacre_bucket::{Error, Store};
use s3s::Body;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const PATH: &str = "/_nacre/health";
const TIMEOUT: Duration = Duration::from_secs(2);
/// The route needs no credentials, so its requests share one result for this long.
const VALID_FOR: Duration = Duration::from_secs(1);

/// Checks that were set up for MinIO or Ceph ask for these.
const INHERITED: [&str; 5] = [
    "/minio/health/live",
    "/minio/health/ready",
    "/minio/health/cluster",
    "/minio/health/cluster/read",
    "/swift/healthcheck",
];

pub fn is_asked(parts: &http::request::Parts, target: &Target, endpoint: crate::Endpoint) -> bool {
    // A bucket can be called `minio` or `swift`, and its signed requests are served.
    let is_inherited = || {
        !parts.headers.contains_key("authorization")
            && target.query.len() < 3
            && (INHERITED.contains(&&*target.path)
                || target.path == "/" && parts.method == Method::HEAD)
    };
    matches!(parts.method, Method::GET | Method::HEAD)
        && match target.is_virtual_hosted {
            true => target.path == PATH && endpoint == crate::Endpoint::Website,
            false => target.path == PATH || is_inherited(),
        }
}

/// The last result, and when it was found.
#[derive(Default)]
pub struct Probe(Mutex<Option<(Instant, bool)>>);

/// Does the two lookups that nearly every request begins with.
async fn can_read(store: &Store) -> bool {
    let (key, bucket) = futures_util::future::join(store.key("_"), store.bucket("_")).await;
    matches!(key, Err(Error::NoKey(_))) && matches!(bucket, Err(Error::NoBucket(_)))
}

impl Probe {
    pub async fn answer(&self, store: &Store) -> Response<Body> {
        let mut last = self.0.lock().await;
        if last.is_none_or(|(at, _)| at.elapsed() >= VALID_FOR) {
            let is_well = tokio::time::timeout(TIMEOUT, can_read(store)).await.unwrap_or(false);
            *last = Some((Instant::now(), is_well));
        }
        let (status, text) = match *last {
            Some((_, true)) => (StatusCode::OK, "ok\n"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "the gateway cannot read from the cluster\n"),
        };
        let mut response = Response::new(Body::from(text.to_string()));
        *response.status_mut() = status;
        response.headers_mut().insert("content-type", HeaderValue::from_static("text/plain"));
        response.headers_mut().insert("cache-control", HeaderValue::from_static("no-store"));
        response
    }
}
