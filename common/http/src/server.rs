//! Requests and responses on one connection. Bodies are held whole in memory.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::time::timeout;

pub type Request = http::Request<Bytes>;
pub type Response = http::Response<Bytes>;

/// Of a request's head, and of its body.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// For a request's head, and for its body. Idle connections are closed after this time, too.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection takes no new request after this time, and is closed after twice this time. That
/// bounds how long a client that does not read can hold a response.
const LIFETIME: Duration = Duration::from_secs(60);

pub fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// A response of one line of plain text.
pub fn text(status: StatusCode, line: &str) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

/// Serves plain HTTP. Never returns.
pub async fn serve(listener: TcpListener, handler: impl AsyncFn(Request) -> Response + 'static) {
    let handler = Rc::new(handler);
    let serve = |stream, _| {
        let handler = handler.clone();
        async move { serve_connection(stream, &*handler).await }
    };
    crate::accept(listener, serve).await;
}

/// Serves one connection until it ends. If the client disconnects, the handler's future is dropped.
pub async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    handler: &impl AsyncFn(Request) -> Response,
) {
    let service = hyper::service::service_fn(|request: http::Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let response = match read_body(body).await {
            Ok(body) => handler(Request::from_parts(head, body)).await,
            Err((status, reason)) => text(status, reason),
        };
        Ok::<_, Infallible>(response.map(Full::new))
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
    builder.max_buf_size(REQUEST_BYTES_MAX);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let mut ended = timeout(LIFETIME, connection.as_mut()).await;
    if ended.is_err() {
        connection.as_mut().graceful_shutdown();
        ended = timeout(LIFETIME, connection).await;
    }
    if let Ok(Err(error)) = ended {
        tracing::debug!("an HTTP connection failed: {error}");
    }
}

async fn read_body(body: Incoming) -> Result<Bytes, (StatusCode, &'static str)> {
    let too_large = (StatusCode::PAYLOAD_TOO_LARGE, "the request body is larger than 64 KiB");
    if body.size_hint().lower() > REQUEST_BYTES_MAX as u64 {
        return Err(too_large);
    }
    match timeout(READ_TIMEOUT, Limited::new(body, REQUEST_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large),
        Ok(Err(_)) => Err((StatusCode::BAD_REQUEST, "the request body is malformed")),
        Err(_) => Err((StatusCode::REQUEST_TIMEOUT, "the request body took longer than 10 s")),
    }
}
