//! A request's body as its sender meant it: without `aws-chunked` framing, and checked against its
//! signed hash. The checks end with the body, so nothing may take effect before its end is read.

mod chunks;

use crate::describe::value;
use crate::error::custom;
use crate::signature::ChunkSigner;
use bytes::Bytes;
use chunks::Chunks;
use futures_util::Stream;
use http::HeaderMap;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use ring::digest;
use s3s::{S3Result, s3_error};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// A refused body is read and dropped, because many senders read the reply only after it. They get
/// this time, and more for each byte at the least rate.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_BYTES_PER_MS_MIN: u64 = 16;
const DRAIN_MS_MAX: u64 = 300_000;

enum Framing {
    /// With the hash so far and the one that was signed, if one was.
    Plain(Option<Box<(digest::Context, String)>>),
    Chunks(Box<Chunks>),
}

struct State {
    /// `None` once it has ended or failed.
    incoming: Option<Incoming>,
    framing: Framing,
    length: Option<u64>,
    ready: VecDeque<Bytes>,
    trailers: HeaderMap,
    timeout: Duration,
    /// Runs while the client is waited for.
    idle: Option<Pin<Box<Sleep>>>,
    /// The client waits for `100 Continue`, which the first read sends.
    awaits_continue: bool,
    received: u64,
    /// The connection is not idle while this exists.
    _busy: Rc<()>,
}

/// A handle of a request's body.
#[derive(Clone)]
pub struct Payload(Rc<RefCell<State>>);

fn number(headers: &HeaderMap, name: &str) -> S3Result<Option<u64>> {
    let parsed = value(headers, name).map(|text| text.parse()).transpose();
    parsed.map_err(|_| s3_error!(InvalidArgument, "{name} is not a number"))
}

impl Payload {
    /// A body that fails when no byte comes for `timeout`.
    pub fn new(
        incoming: Option<Incoming>,
        headers: &HeaderMap,
        timeout: Duration,
        busy: Rc<()>,
    ) -> Payload {
        Payload(Rc::new(RefCell::new(State {
            length: incoming.as_ref().and_then(|body| body.size_hint().exact()),
            incoming,
            _busy: busy,
            framing: Framing::Plain(None),
            ready: VecDeque::new(),
            trailers: HeaderMap::new(),
            timeout,
            idle: None,
            awaits_continue: headers.contains_key(http::header::EXPECT),
            received: 0,
        })))
    }

    /// Reads from the headers how the body is framed and signed.
    pub fn expect(&self, headers: &HeaderMap, signer: Option<ChunkSigner>) -> S3Result<()> {
        let state = &mut *self.0.borrow_mut();
        let (hash, decoded) = (
            value(headers, "x-amz-content-sha256"),
            number(headers, "x-amz-decoded-content-length")?,
        );
        let trailers = value(headers, "x-amz-trailer").unwrap_or_default();
        let is_framed = value(headers, "content-encoding")
            .is_some_and(|encoding| encoding.contains("aws-chunked"));
        let signer = match hash.as_deref() {
            Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER") => None,
            Some(
                "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
            ) if signer.is_some() => signer,
            None | Some("UNSIGNED-PAYLOAD") if is_framed && decoded.is_some() => None,
            None | Some("UNSIGNED-PAYLOAD") => return Ok(()),
            Some(hash) if hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                let hashing = (digest::Context::new(&digest::SHA256), hash.to_ascii_lowercase());
                state.framing = Framing::Plain(Some(Box::new(hashing)));
                return Ok(());
            }
            Some(_) => {
                let text = "x-amz-content-sha256 must be a SHA-256 in hexadecimal, UNSIGNED-PAYLOAD, or a STREAMING- mode of Signature Version 4";
                return Err(s3_error!(InvalidArgument, "{text}"));
            }
        };
        let missing = || {
            s3_error!(
                MissingContentLength,
                "an aws-chunked body requires x-amz-decoded-content-length"
            )
        };
        state.length = Some(decoded.ok_or_else(missing)?);
        state.framing = Framing::Chunks(Box::new(Chunks::new(signer, &trailers)));
        Ok(())
    }

    /// The length that the sender has announced.
    pub fn length(&self) -> Option<u64> {
        self.0.borrow().length
    }

    /// The headers after the last chunk, once the body has ended.
    pub fn trailers(&self) -> HeaderMap {
        self.0.borrow().trailers.clone()
    }

    /// Bytes that have been read, with their framing.
    pub fn received(&self) -> u64 {
        self.0.borrow().received
    }

    /// Drops the rest of the body in the background. Returns whether the connection can be reused.
    pub fn discard(&self) -> bool {
        let state = &mut *self.0.borrow_mut();
        let Some(mut rest) = state.incoming.take().filter(|rest| !rest.is_end_stream()) else {
            return true;
        };
        if state.awaits_continue {
            return false;
        }
        let is_small = rest.size_hint().exact().is_some_and(|left| left <= 64 << 10);
        let (own, stall) = (self.clone(), state.timeout);
        tokio::task::spawn_local(async move {
            let (began, mut drained) = (tokio::time::Instant::now(), 0);
            let left = |drained| {
                (DRAIN_TIMEOUT
                    + Duration::from_millis(DRAIN_MS_MAX.min(drained / DRAIN_BYTES_PER_MS_MIN)))
                .saturating_sub(began.elapsed())
            };
            while drained <= crate::incoming::BODY_BYTES_MAX
                && let Ok(Some(Ok(frame))) =
                    tokio::time::timeout(left(drained).min(stall), rest.frame()).await
            {
                drained += frame.data_ref().map_or(0, Bytes::len) as u64;
            }
            drop(own);
        });
        is_small
    }
}

impl State {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<S3Result<()>> {
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(Ok(())) };
        self.awaits_continue = false;
        let Poll::Ready(frame) = Pin::new(incoming).poll_frame(cx) else {
            let timeout = self.timeout;
            ready!(self.idle.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(cx));
            self.incoming = None;
            return Poll::Ready(Err(s3_error!(
                RequestTimeout,
                "no data of the request body arrived for {timeout:?}"
            )));
        };
        self.idle = None;
        Poll::Ready(match frame {
            None => {
                self.incoming = None;
                self.finish()
            }
            Some(Err(error)) => {
                self.incoming = None;
                Err(s3_error!(IncompleteBody, "cannot read the request body: {error}"))
            }
            // HTTP's own trailers mean nothing in S3.
            Some(Ok(frame)) => frame.into_data().map_or(Ok(()), |bytes| self.take(bytes)),
        })
    }

    fn take(&mut self, bytes: Bytes) -> S3Result<()> {
        self.received += bytes.len() as u64;
        match &mut self.framing {
            Framing::Chunks(chunks) => return chunks.decode(bytes, &mut self.ready),
            Framing::Plain(Some(hashing)) => hashing.0.update(&bytes),
            Framing::Plain(None) => {}
        }
        self.ready.push_back(bytes);
        Ok(())
    }

    fn finish(&mut self) -> S3Result<()> {
        match std::mem::replace(&mut self.framing, Framing::Plain(None)) {
            Framing::Chunks(chunks) => self.trailers = chunks.finish()?,
            Framing::Plain(Some(hashing))
                if nacre_bucket::hex(hashing.0.clone().finish().as_ref()) != hashing.1 =>
            {
                let text = "the request body does not match x-amz-content-sha256";
                return Err(custom("XAmzContentSHA256Mismatch", 400, text.into()));
            }
            Framing::Plain(_) => {}
        }
        Ok(())
    }
}

impl Stream for Payload {
    type Item = S3Result<Bytes>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S3Result<Bytes>>> {
        let state = &mut *self.0.borrow_mut();
        while state.ready.is_empty() && state.incoming.is_some() {
            ready!(state.poll_frame(cx))?;
        }
        Poll::Ready(state.ready.pop_front().map(Ok))
    }
}
