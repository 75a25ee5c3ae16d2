//! The door for the command line: `nacre image map` and the like ask the node daemon here.
//!
//! A request is one line of JSON on a UNIX socket that root alone may open, and so is its answer;
//! then the connection ends.

use crate::{Attach, Device, Devices, Kind, Refusal, Volumes};
use nacre_gateway::listener::{ACCEPT_RETRY, UnixSocket};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::Semaphore;

/// Longest request.
const REQUEST_BYTES_MAX: u64 = 16 << 10;
/// Time for a request to arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests that are worked on at once.
const REQUESTS_MAX: usize = 64;

/// What can be asked. A volume is named by its id or as `POOL/IMAGE`, `POOL/IMAGE@SNAP`; one that
/// is attached, also by its device's path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Ask {
    Attach { volume: String, options: Attach },
    Detach { volume: String },
    ForceDetach { volume: String },
    Grow { volume: String },
    List,
}

/// The device that was asked for, or all.
pub type Answer = Result<Vec<Device>, Refusal>;

/// Asks the daemon that listens at `path`, and waits for its answer.
pub fn ask(path: &Path, ask: &Ask) -> io::Result<Answer> {
    let mut stream = std::os::unix::net::UnixStream::connect(path)?;
    stream.write_all((serde_json::to_string(ask)? + "\n").as_bytes())?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    if answer.is_empty() {
        return Err(io::Error::other("the node daemon exited before it replied"));
    }
    Ok(serde_json::from_str(&answer)?)
}

/// Answers whoever connects, until it is dropped.
pub async fn serve(socket: UnixSocket, volumes: Arc<dyn Volumes>, devices: Arc<dyn Devices>) {
    let free = Arc::new(Semaphore::new(REQUESTS_MAX));
    loop {
        // Never closed.
        let place = free.clone().acquire_owned().await;
        let stream = match socket.accept().await {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        let (volumes, devices) = (volumes.clone(), devices.clone());
        tokio::spawn(async move {
            let _place = place;
            if let Err(error) = answer(stream, &*volumes, &*devices).await {
                tracing::warn!(%error, "a request of the command line failed");
            }
        });
    }
}

async fn answer(
    mut stream: UnixStream,
    volumes: &dyn Volumes,
    devices: &dyn Devices,
) -> io::Result<()> {
    let mut line = String::new();
    let (reader, mut writer) = stream.split();
    let mut reader = tokio::io::BufReader::new(reader.take(REQUEST_BYTES_MAX));
    tokio::time::timeout(REQUEST_TIMEOUT, reader.read_line(&mut line)).await??;
    let answer: Answer = match serde_json::from_str(&line) {
        Ok(ask) => obey(ask, volumes, devices).await,
        Err(error) => Err(Refusal::new(Kind::Invalid, format!("is no request: {error}"))),
    };
    writer.write_all((serde_json::to_string(&answer)? + "\n").as_bytes()).await
}

async fn obey(ask: Ask, volumes: &dyn Volumes, devices: &dyn Devices) -> Answer {
    match ask {
        Ask::Attach { volume, options } => {
            // Not by the names of what is attached: another volume may be called so by now.
            let id = match volume.contains('@') {
                true => volumes.find_snapshot(&volume).await?.id,
                false => volumes.find(&volume).await?.id,
            };
            if !options.read_only && !volume.contains('@') {
                // What is written to a raw device is data, not an unfinished file system.
                volumes.note_formatting(&id, true).await?;
            }
            Ok(vec![devices.attach(&id, options).await?])
        }
        Ask::Detach { volume } => {
            let device = attached(devices, &volume).await?;
            let device = device.ok_or_else(|| not_attached(&volume))?;
            devices.detach(&device.volume).await?;
            Ok(vec![device])
        }
        Ask::ForceDetach { volume } => {
            let device = attached(devices, &volume).await?;
            let device = device.ok_or_else(|| not_attached(&volume))?;
            devices.force_detach(&device.volume).await?;
            Ok(vec![device])
        }
        Ask::Grow { volume } => {
            let device = attached(devices, &volume).await?;
            let device = device.ok_or_else(|| not_attached(&volume))?;
            Ok(vec![devices.grow(&device.volume).await?])
        }
        Ask::List => devices.list().await,
    }
}

fn not_attached(volume: &str) -> Refusal {
    Refusal::new(Kind::NotFound, format!("{volume} is not attached to this machine"))
}

/// Asks no cluster: what is attached can be taken away when that is gone.
async fn attached(devices: &dyn Devices, volume: &str) -> Result<Option<Device>, Refusal> {
    let is_meant = |device: &Device| {
        device.volume == volume || device.name == volume || device.path == Path::new(volume)
    };
    Ok(devices.list().await?.into_iter().find(is_meant))
}
