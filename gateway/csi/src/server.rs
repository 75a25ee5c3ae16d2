//! The driver's sockets: gRPC over HTTP/2, and what clients may take of it.

use crate::refused::Refused;
use crate::services::Services;
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use nacre_gateway::listener::{ACCEPT_RETRY, UnixSocket};
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{Grpc, ServerStreamingService};
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status};

/// The longest request that the protocol's own limits allow has about 30 KiB.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const CONNECTIONS_MAX: usize = 64;
/// Calls at once on one connection: those beyond wait at the client.
const STREAMS_MAX: u32 = 256;
/// What a connection may have sent that nobody has read yet.
const WINDOW_BYTES: u32 = 1 << 20;
/// After the signal to stop, calls under way have this long to be answered.
const STOP_MAX: Duration = Duration::from_secs(12);

/// Answers calls until `stop` completes, then those that have begun.
pub(crate) async fn serve(
    socket: UnixSocket,
    services: Services,
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    let (stopping, mut stopped) = tokio::sync::watch::channel(false);
    let signal = async move {
        stop.await;
        // Nobody hears it where the server has ended already.
        let _ = stopping.send(true);
    };
    let server = Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .initial_connection_window_size(WINDOW_BYTES)
        .serve_with_incoming_shutdown(Door(Arc::new(services)), incoming(socket), signal);
    let late = async move {
        // An error means that the server has ended.
        let _ = stopped.wait_for(|stopped| *stopped).await;
        tokio::time::sleep(STOP_MAX).await;
    };
    tokio::select! {
        ended = server => ended,
        () = late => Ok(()),
    }
}

fn incoming(socket: UnixSocket) -> impl Stream<Item = io::Result<Connection>> {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    stream::unfold((socket, places), async |(socket, places)| {
        let place = places.clone().acquire_owned().await.ok()?;
        let stream = loop {
            match socket.accept().await {
                Ok(stream) => break stream,
                Err(error) => tracing::warn!(%error, "cannot accept a connection"),
            }
            tokio::time::sleep(ACCEPT_RETRY).await;
        };
        Some((Ok(Connection { stream, _place: place }), (socket, places)))
    })
}

/// A connection, which has a place as long as it lives.
struct Connection {
    stream: UnixStream,
    _place: OwnedSemaphorePermit,
}

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Takes HTTP requests in and hands what they carry to the services.
#[derive(Clone)]
struct Door(Arc<Services>);

impl tower_service::Service<http::Request<Body>> for Door {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = OneCall(self.0.clone(), request.uri().path().to_owned());
        let mut grpc = Grpc::new(Plain).max_decoding_message_size(REQUEST_BYTES_MAX);
        Box::pin(async move { Ok(grpc.server_streaming(call, request).await) })
    }
}

struct OneCall(Arc<Services>, String);

impl ServerStreamingService<Bytes> for OneCall {
    type Response = Bytes;
    type ResponseStream = stream::BoxStream<'static, Result<Bytes, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let OneCall(services, path) = OneCall(self.0.clone(), std::mem::take(&mut self.1));
        Box::pin(async move {
            let began = Instant::now();
            let answer = services.reply(&path, request.into_inner()).await;
            crate::metrics::record(&path, began.elapsed(), &answer);
            answer
                .map(|all| Response::new(all.map_err(Status::from).boxed()))
                .map_err(Refused::into)
        })
    }
}

/// Messages as the bytes that they are: the services know what each holds.
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Plain;
    type Decoder = Plain;

    fn encoder(&mut self) -> Plain {
        Plain
    }

    fn decoder(&mut self) -> Plain {
        Plain
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, bytes: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(bytes);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
