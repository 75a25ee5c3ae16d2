//! The last steps of every reply: what handlers add beside s3s's output, complete error documents,
//! and XML in which keys survive.

use crate::access::Asker;
use crate::error::{internal, printable};
use crate::exchange::Exchange;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use hyper::body::{Frame, SizeHint};
use s3s::xml::{Serialize, Serializer};
use s3s::{Body, S3ErrorCode, S3Result, StdError};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

pub fn typed(status: u16, kind: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

impl Asker {
    /// Makes this the reply's body. s3s would fail the request if it had a control character, which
    /// keys and tags may have.
    pub fn reply_with(&self, document: &impl Serialize) -> S3Result<()> {
        let mut bytes = Vec::with_capacity(256);
        let mut xml = Serializer::new(&mut bytes);
        let written = xml.decl().and_then(|()| document.serialize(&mut xml));
        written.map_err(|error| internal(&format!("cannot write a reply: {error}")))?;
        self.reply_xml.replace(Some(bytes.into()));
        Ok(())
    }
}

/// Adds a handler's own headers and XML to a successful reply.
pub fn complete(mut response: Response<Body>, asker: &Asker) -> Response<Body> {
    if !response.status().is_success() {
        return response;
    }
    response.headers_mut().extend(asker.reply_headers.take());
    if response.headers().contains_key(CONTENT_RANGE) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    if let Some(xml) = asker.reply_xml.take() {
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        *response.body_mut() =
            Body::from(with_references(with_metadata(xml, asker.listed_metadata.take())));
    }
    response
}

/// Each object of a listing has exactly one `Size`.
fn with_metadata(xml: Bytes, elements: Vec<String>) -> Bytes {
    if elements.is_empty() {
        return xml;
    }
    let (text, more) =
        (String::from_utf8_lossy(&xml), elements.iter().map(String::as_str).chain([""]));
    String::from_iter(text.split_inclusive("</Size>").zip(more).flat_map(<[&str; 2]>::from)).into()
}

/// Writes control characters as character references, as S3 does.
fn with_references(xml: Bytes) -> Bytes {
    let is_control = |byte: u8| byte < b' ' && byte != b'\n' && byte != b'\t';
    if !xml.iter().copied().any(is_control) {
        return xml;
    }
    let mut out = Vec::with_capacity(xml.len() + 64);
    for byte in xml {
        match is_control(byte) {
            true => out.extend(format!("&#x{byte:x};").bytes()),
            false => out.push(byte),
        }
    }
    out.into()
}

/// Replaces the messages of s3s that are missing, or that do not help.
fn with_message(text: String, code: &str) -> String {
    let own = match code {
        "MalformedXML" => Some(
            "the XML body is not well-formed, or has an element that this operation does not support",
        ),
        "MissingRequestBodyError" => Some("this operation requires a request body"),
        "NoSuchBucketPolicy" => Some("the bucket has no policy"),
        "ObjectLockConfigurationNotFoundError" => {
            Some("the bucket has no Object Lock configuration")
        }
        "NoSuchObjectLockConfiguration" => Some("the object version has no retention"),
        _ => None,
    };
    if !text.contains("<Message>") {
        let own = own.unwrap_or("the request failed: see the error code");
        return text.replacen("</Code>", &format!("</Code><Message>{own}</Message>"), 1);
    }

    let default = S3ErrorCode::from_bytes(code.as_bytes()).and_then(|it| it.default_message());
    match default.zip(own) {
        Some((default, own)) => text.replacen(&*quick_xml::escape::escape(default), own, 1),
        None => text,
    }
}

/// The reply to send, noted in the exchange.
pub fn finish(
    result: S3Result<Response<Body>>,
    exchange: &Exchange,
    is_site: bool,
) -> Response<Body> {
    let mut response =
        result.or_else(|error| printable(error).to_http_response()).unwrap_or_else(|_| {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            response
        });
    let (status, facts) = (response.status(), &mut *exchange.facts.borrow_mut());
    facts.status = Some(status.as_u16());
    if status == StatusCode::NOT_MODIFIED {
        *response.body_mut() = Body::empty();
    } else if status.as_u16() >= 400 && !is_site {
        let text = crate::describe::text(&response.body().bytes().unwrap_or_default());
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));

        // s3s writes no document for its own errors to a HEAD request.
        let reason = || status.canonical_reason().unwrap_or_default().replace(' ', "");
        let code = code.map_or_else(reason, |(code, _)| code.to_string());
        let mut text = with_message(text, &code);
        if !text.contains("<RequestId>") {
            text = text.replacen(
                "</Error>",
                &format!("<RequestId>{}</RequestId></Error>", exchange.id),
                1,
            );
        }
        *response.body_mut() = Body::from(text);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        // A client that is told to slow down would flood the log.
        if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED && code != "SlowDown" {
            tracing::warn!(
                "{} {:?} {:?}: {status}, request {}",
                facts.method,
                facts.bucket,
                facts.key,
                exchange.id
            );
        }
        facts.error = Some(code);
    }
    tracing::debug!("{} {:?} {:?}: {status}", facts.method, facts.bucket, facts.key);
    if let Ok(id) = HeaderValue::from_str(&exchange.id) {
        response.headers_mut().insert("x-amz-request-id", id);
    }
    response
}

/// A reply's body that counts its bytes, and keeps the exchange open until it is dropped.
pub struct Metered {
    body: Body,
    exchange: Option<Rc<Exchange>>,
}

impl Metered {
    pub fn new(body: Body, exchange: Option<Rc<Exchange>>) -> Metered {
        Metered { body, exchange }
    }
}

impl hyper::body::Body for Metered {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let (Some(Ok(frame)), Some(exchange)) = (&frame, &self.exchange) {
            exchange.facts.borrow_mut().sent_bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
