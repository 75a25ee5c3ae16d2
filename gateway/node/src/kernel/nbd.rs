//! A volume as a device of the kernel's NBD client, over a pair of sockets (`linux/nbd-netlink.h`).
//!
//! When a request times out, the kernel drops the socket and sends all open requests again on the
//! next one. That socket is given only after the old requests have ended, so none lands late.

use super::device::{BlockDevice, SECTOR_BYTES, blocking};
use super::netlink::{self, NESTED, attribute};
use super::request::{DATA_BYTES_MAX, LENGTH_MAX, REQUEST_BYTES, Request, slices};
use crate::Refusal;
use bytes::Buf as _;
use nacre_gateway::{Export, Segment};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::task::{JoinHandle, JoinSet, spawn_local};

// Commands.
const CONNECT: u8 = 1;
const DISCONNECT: u8 = 2;
const RECONFIGURE: u8 = 3;
// Attributes.
const INDEX: u16 = 1;
const SIZE_BYTES: u16 = 2;
const BLOCK_BYTES: u16 = 3;
const TIMEOUT: u16 = 4;
const SERVER_FLAGS: u16 = 5;
const CLIENT_FLAGS: u16 = 6;
const SOCKETS: u16 = 7;
const DEAD_TIMEOUT: u16 = 8;
const BACKEND: u16 = 10;
/// It has flags, and takes flushes, discards and zeroing.
const ABILITIES: u64 = 1 | 1 << 2 | 1 << 5 | 1 << 6;
const READ_ONLY: u64 = 1 << 1;
/// So the kernel counts each use of a device's name.
const DESTROY_ON_DISCONNECT: u64 = 1;
const REPLY_MAGIC: u32 = 0x6744_6698;

/// The pause of requests that a daemon took along. One that always takes longer never ends.
const TIMEOUT_SECONDS: u64 = 10;
/// How long requests wait for a daemon: a year.
const DEAD_SECONDS: u64 = 365 * 86_400;
const RETRY_PERIOD: Duration = Duration::from_millis(100);

fn number(kind: u16, value: u64) -> Vec<u8> {
    attribute(kind, &value.to_ne_bytes())
}

/// The kernel refuses to change a device under another name than it was made with.
fn backend(file: &Path) -> Vec<u8> {
    attribute(BACKEND, &[file.as_os_str().as_encoded_bytes(), &[0]].concat())
}

fn sockets(socket: &UnixStream) -> Vec<u8> {
    let item = attribute(1 | NESTED, &attribute(1, &socket.as_raw_fd().to_ne_bytes()));
    attribute(SOCKETS | NESTED, &item)
}

fn reconfigure(index: u32, file: &Path, change: Vec<u8>) -> io::Result<()> {
    let all = [attribute(INDEX, &index.to_ne_bytes()), backend(file), change];
    netlink::call(c"nbd", RECONFIGURE, &all).map(drop)
}

pub(super) fn resize(index: u32, file: &Path, bytes: u64) -> io::Result<()> {
    reconfigure(index, file, number(SIZE_BYTES, bytes))
}

pub(super) fn disconnect(index: u32) -> io::Result<()> {
    netlink::call(c"nbd", DISCONNECT, &[attribute(INDEX, &index.to_ne_bytes())]).map(drop)
}

/// Makes a device, and the task that serves it.
pub async fn make(
    file: PathBuf,
    export: Rc<dyn Export>,
    stop: watch::Receiver<bool>,
) -> Result<(BlockDevice, JoinHandle<()>), Refusal> {
    let mut all = vec![
        number(SIZE_BYTES, export.size()),
        number(BLOCK_BYTES, SECTOR_BYTES),
        number(TIMEOUT, TIMEOUT_SECONDS),
        number(DEAD_TIMEOUT, DEAD_SECONDS),
        number(SERVER_FLAGS, ABILITIES | if export.read_only() { READ_ONLY } else { 0 }),
        number(CLIENT_FLAGS, DESTROY_ON_DISCONNECT),
        backend(&file),
    ];
    let connect = move || {
        let (ours, theirs) = UnixStream::pair()?;
        all.push(sockets(&theirs));
        let made = netlink::call(c"nbd", CONNECT, &all)?;
        Ok((u32::from_ne_bytes(netlink::find(&made, INDEX)?), ours))
    };
    let (index, socket) = blocking("cannot create an NBD device", connect).await?;
    let device = BlockDevice::now(&format!("nbd{index}"));
    Ok((device.clone(), spawn_local(serve(device, file, Some(socket), export, stop))))
}

/// Answers requests, on one socket after the other, until the device is gone or `stop` turns true.
pub async fn serve(
    device: BlockDevice,
    file: PathBuf,
    mut socket: Option<UnixStream>,
    export: Rc<dyn Export>,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        if let Some(socket) = socket.take() {
            match transmit(socket, &export, &mut stop).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::info!(%error, "{} gets a new socket", device.path().display())
                }
            }
        }
        // The kernel takes no socket before it has noticed that the last is dead.
        tokio::time::sleep(RETRY_PERIOD).await;
        if !device.is_there() || *stop.borrow() {
            return;
        }
        let (index, file) = (device.index(), file.clone());
        let connect = move || {
            let (ours, theirs) = UnixStream::pair()?;
            reconfigure(index, &file, sockets(&theirs)).map(|()| ours)
        };
        let connected = blocking("cannot reconnect an NBD device", connect).await;
        socket = connected.inspect_err(|refusal| tracing::warn!("{refusal}")).ok();
    }
}

async fn transmit(
    socket: UnixStream,
    export: &Rc<dyn Export>,
    stop: &mut watch::Receiver<bool>,
) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let (input, output) = tokio::net::UnixStream::from_std(socket)?.into_split();
    let (mut input, output) = (BufReader::new(input), Rc::new(Mutex::new(output)));
    let (memory, mut running) = (Arc::new(Semaphore::new(DATA_BYTES_MAX as usize)), JoinSet::new());
    let ended = loop {
        let next = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Ok(None),
            next = receive(&mut input) => next,
        };
        let Ok(Some((cookie, length, request))) = next else { break next.map(drop) };
        let charge =
            memory.clone().acquire_many_owned(REQUEST_BYTES + length.min(LENGTH_MAX)).await;
        let (export, output) = (export.clone(), output.clone());
        running.spawn_local(async move {
            let (done, _charge) = (request.carry_out(export).await, charge);
            let error = done.as_ref().err().copied().unwrap_or(0);
            let mut reply = [REPLY_MAGIC, error].map(u32::to_be_bytes).concat();
            reply.extend(cookie.to_be_bytes());
            let segments = done.unwrap_or_default();
            // A broken socket is noticed by its reader.
            let _ = send(&mut *output.lock().await, &reply, &segments).await;
        });
        while running.try_join_next().is_some() {}
    };
    while running.join_next().await.is_some() {}
    ended
}

/// Writes a reply without copying its data.
async fn send(
    output: &mut (impl AsyncWrite + Unpin),
    header: &[u8],
    segments: &[Segment],
) -> io::Result<()> {
    let mut parts: Vec<_> =
        [header].into_iter().chain(slices(segments)).map(IoSlice::new).collect();
    let mut rest = &mut parts[..];
    while !rest.is_empty() {
        match output.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    Ok(())
}

/// The next request with its cookie and length; `None` when the kernel says goodbye.
async fn receive(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<(u64, u32, Request)>> {
    let mut header = [0; 28];
    input.read_exact(&mut header).await?;
    // After magic and flags.
    let mut rest = &header[6..];
    let (kind, cookie, offset, length) =
        (rest.get_u16(), rest.get_u64(), rest.get_u64(), rest.get_u32());
    let request = match kind {
        0 => Request::Read(offset, length),
        1 => {
            let mut data = vec![0; length as usize];
            input.read_exact(&mut data).await?;
            Request::Write(offset, data.into())
        }
        2 => return Ok(None),
        3 => Request::Flush,
        4 | 6 => Request::Zero(offset, length.into()),
        _ => Request::Unknown,
    };
    Ok(Some((cookie, length, request)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reply_larger_than_the_socket_arrives_whole() {
        let (mut output, mut input) = tokio::net::UnixStream::pair().unwrap();
        let data: Vec<u8> = (0..700_000).map(|n| (n % 251) as u8).collect();
        let expected = [b"head", &vec![0; 200_000][..], &data].concat();
        let segments =
            [Segment::Zero(200_000), Segment::Data(data.into()), Segment::Data("".into())];
        let sent = async move { send(&mut output, b"head", &segments).await };
        let mut received = Vec::new();
        tokio::try_join!(sent, input.read_to_end(&mut received)).unwrap();
        assert!(received == expected);
    }
}
