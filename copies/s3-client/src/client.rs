//! Sends requests, with timeouts and retries.

use crate::config::parse_endpoint;
use crate::{Config, Element, Error, Request, Result};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty, StreamBody, combinators::BoxBody};
use hyper::body::{Frame, Incoming};
use nacre_http_client::{Pool, PoolLimits, pool, trusted_roots};
use nacre_sigv4::{UNSIGNED, sha256};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const POOL_LIMITS: PoolLimits = PoolLimits {
    connect_timeout: Some(Duration::from_secs(10)),
    // Most servers keep an idle connection for longer, so a request rarely meets a closing one.
    idle_timeout: Duration::from_secs(4),
    headers_max: Some(512),
};
/// A transfer may take any time, but fails if nothing moves for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause doubles, so the retries span 6 s.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const RETRIES_MAX: u32 = 6;
/// A listing of 1,000 escaped keys fits.
const DOCUMENT_BYTES_MAX: usize = 8 << 20;
const FRAME_BYTES: usize = 256 << 10;

/// Clones share their connections.
#[derive(Clone)]
pub struct Client {
    config: Arc<Config>,
    http: Pool<BoxBody<Bytes, Infallible>>,
}

/// A successful reply.
pub struct Reply {
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.header(name)?.parse().ok()
    }

    /// The body, which must have this root. A proxy's web page must not pass for an empty listing.
    pub fn xml(&self, root: &str) -> Result<Element> {
        match Element::parse(&self.body)? {
            document if document.name == root => Ok(document),
            // A slow operation reports its failure after the status 200.
            document if document.name == "Error" => {
                Err(Error::refused(StatusCode::INTERNAL_SERVER_ERROR, &self.body))
            }
            _ => Err(Error::Malformed(format!("it is no {root}: check the endpoint"))),
        }
    }
}

/// Pauses before another attempt, or returns the error if there is to be none.
pub async fn back_off(error: Error, retries: &mut u32) -> Result<()> {
    if !error.is_transient() || *retries == RETRIES_MAX {
        return Err(error);
    }
    sleep(FIRST_PAUSE * (1 << *retries)).await;
    *retries += 1;
    Ok(())
}

/// A store that ignores `Range` returns other bytes than were requested.
pub(crate) fn check_start(headers: &HeaderMap, start: u64) -> Result<()> {
    let range = headers.get("content-range").map_or(&b"bytes 0-"[..], |range| range.as_bytes());
    match range.starts_with(format!("bytes {start}-").as_bytes()) {
        true => Ok(()),
        false => Err(Error::Malformed("it has another range than was requested".into())),
    }
}

impl Client {
    /// Connects to nothing yet.
    pub fn new(config: &Config) -> Result<Client> {
        let config = Config { endpoint: parse_endpoint(&config.endpoint)?, ..config.clone() };
        let roots = trusted_roots(&config.endpoint, config.ca_pem.as_deref());
        if config.endpoint.starts_with("https:") && roots.is_empty() {
            return Err(Error::Invalid(
                "no CA certificate found: give --ca-file a PEM file".into(),
            ));
        }
        let http = pool(roots, &POOL_LIMITS).map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(Client { config: Arc::new(config), http })
    }

    pub(crate) fn region(&self) -> &str {
        &self.config.region
    }

    /// Sends a request whose reply is a document or empty. A retry can repeat its effect.
    pub async fn send(&self, request: &Request) -> Result<Reply> {
        self.fetch(request, DOCUMENT_BYTES_MAX).await
    }

    pub(crate) async fn fetch(&self, request: &Request, bytes_max: usize) -> Result<Reply> {
        let mut retries = 0;
        loop {
            match async { self.collect(self.open(request).await?, bytes_max).await }.await {
                Err(error) => back_off(error, &mut retries).await?,
                reply => return reply,
            }
        }
    }

    /// Sends `length` bytes as they come, in one attempt. [`Request::md5`] protects them.
    pub async fn upload(
        &self,
        request: &Request,
        length: u64,
        content: impl Stream<Item = Result<Bytes>>,
    ) -> Result<Reply> {
        let response = self.exchange(request, UNSIGNED, length, content).await?;
        self.collect(response, DOCUMENT_BYTES_MAX).await
    }

    /// Streams an object, provided that it still has this ETag.
    pub fn download(&self, request: Request, etag: &str) -> Download {
        let request = request.header("if-match", format!("\"{etag}\""));
        Download { client: self.clone(), request, body: None, offset: 0 }
    }

    async fn open(&self, request: &Request) -> Result<Response<Incoming>> {
        let (length, content) = (request.body.len() as u64, [Ok(request.body.clone())]);
        self.exchange(request, &sha256(&request.body), length, stream::iter(content)).await
    }

    async fn exchange(
        &self,
        request: &Request,
        payload: &str,
        length: u64,
        content: impl Stream<Item = Result<Bytes>>,
    ) -> Result<Response<Incoming>> {
        let mut signed = request.sign(&self.config, payload);
        if matches!(request.method, "PUT" | "POST") {
            signed = signed.header("content-length", length);
        }
        let (frames, mut queue) = tokio::sync::mpsc::channel(2);
        let body = match length {
            0 => BoxBody::new(Empty::new()),
            _ => BoxBody::new(StreamBody::new(stream::poll_fn(move |cx| queue.poll_recv(cx)))),
        };
        let signed = signed.body(body).map_err(|error| Error::Invalid(error.to_string()))?;
        let feed = async move {
            let mut content = std::pin::pin!(content);
            'body: while let Some(mut bytes) = content.next().await.transpose()? {
                while !bytes.is_empty() {
                    let frame = Frame::data(bytes.split_to(bytes.len().min(FRAME_BYTES)));
                    let sent = timeout(STALL_TIMEOUT, frames.send(Ok(frame))).await;
                    if sent.map_err(|_| self.stalled())?.is_err() {
                        break 'body;
                    }
                }
            }
            drop(frames);
            sleep(STALL_TIMEOUT).await;
            Err(self.stalled())
        };
        let response = tokio::select! {
            response = self.http.request(signed) => response.map_err(|error| self.broken(&error)),
            failure = feed => failure,
        }?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = self.collect(response, DOCUMENT_BYTES_MAX).await.map(|reply| reply.body);
        Err(Error::refused(status, &body.unwrap_or_default()))
    }

    async fn collect(&self, response: Response<Incoming>, bytes_max: usize) -> Result<Reply> {
        let ((parts, mut body), mut all) = (response.into_parts(), Vec::new());
        while let Some(bytes) = self.read(&mut body).await? {
            if all.len() + bytes.len() > bytes_max {
                return Err(Error::Malformed(format!("it has more than {bytes_max} bytes")));
            }
            all.extend_from_slice(&bytes);
        }
        Ok(Reply { headers: parts.headers, body: all.into() })
    }

    async fn read(&self, body: &mut Incoming) -> Result<Option<Bytes>> {
        let frame = timeout(STALL_TIMEOUT, body.frame()).await.map_err(|_| self.stalled())?;
        let frame = frame.transpose().map_err(|error| self.broken(&error))?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    fn stalled(&self) -> Error {
        self.broken(&std::io::Error::from(std::io::ErrorKind::TimedOut))
    }

    fn broken(&self, mut error: &dyn std::error::Error) -> Error {
        while let Some(cause) = error.source() {
            error = cause;
        }
        Error::Connection { endpoint: self.config.endpoint.clone(), cause: error.to_string() }
    }
}

/// An object's content. After a broken connection it continues where it was.
pub struct Download {
    client: Client,
    request: Request,
    body: Option<Incoming>,
    offset: u64,
}

impl Download {
    /// The next bytes, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let mut retries = 0;
        loop {
            match self.attempt().await {
                Err(error) => back_off(error, &mut retries).await?,
                bytes => return bytes,
            }
        }
    }

    async fn attempt(&mut self) -> Result<Option<Bytes>> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None => {
                let request = match self.offset {
                    0 => self.request.clone(),
                    offset => self.request.clone().header("range", format!("bytes={offset}-")),
                };
                let response = self.client.open(&request).await?;
                check_start(response.headers(), self.offset)?;
                response.into_body()
            }
        };
        let bytes = self.client.read(&mut body).await?;
        self.offset += bytes.as_ref().map_or(0, Bytes::len) as u64;
        self.body = Some(body);
        Ok(bytes)
    }
}
