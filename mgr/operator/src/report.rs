//! What the agent on each node reports: its disks, and the owner of its data directory.
//!
//! The agent writes its latest report as JSON to each TCP connection, and closes it. So it needs no
//! access to the API server. A report never authorizes a write: the OSD's pod checks the disk again.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// The agent's TCP port, at the address of its pod.
pub const AGENT_PORT: u16 = 6788;
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// A disk takes about 500 bytes. A longer report is an error.
const REPORT_BYTES_MAX: u64 = 1 << 20;

/// The state of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Name of the Kubernetes node.
    pub node: String,
    /// The directory `dataDirHostPath`.
    pub data_dir: DataDir,
    /// Every disk, sorted by path.
    pub disks: Vec<Disk>,
    /// The cluster whose data the agent was told to destroy, once none of it is left.
    pub destroyed: Option<String>,
    /// Why the data directory cannot be read, or the data cannot be destroyed yet.
    pub error: Option<String>,
}

/// The contents of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDir {
    /// The cluster that owns it. `None` if it is unused.
    pub fsid: Option<String>,
    /// Names of the monitors that have a complete directory in it.
    pub monitors: Vec<String>,
}

/// One disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The most stable of its paths: a link in `/dev/disk/by-id` or `by-path`, or else `path`.
    pub id: String,
    /// Its path with the kernel's name, which may change at a reboot.
    pub path: String,
    /// Its links in `/dev/disk/by-id` and `by-path`.
    pub links: Vec<String>,
    /// Its size.
    pub size_bytes: u64,
    /// What it holds.
    pub state: DiskState,
}

/// What a disk holds. Each text is a complete reason, with what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskState {
    /// It can become an OSD.
    Blank,
    /// It has a file system, a partition table or other data.
    HasData(String),
    /// It is mounted, or held by another device or process.
    InUse(String),
    /// It is too small, read-only, removable, or does not respond.
    Unusable(String),
    /// It has an OSD of this or another cluster.
    Osd {
        /// The OSD's cluster.
        fsid: String,
        /// The OSD's id.
        id: u32,
        /// The OSD's UUID in the osdmap.
        uuid: String,
        /// False until it is completely formatted. Such a disk has never held data.
        ready: bool,
    },
}

/// Reads the report of `node` from the agent at `address`.
pub async fn fetch(address: SocketAddr, node: &str) -> io::Result<NodeReport> {
    let mut json = Vec::new();
    let read = async {
        TcpStream::connect(address).await?.take(REPORT_BYTES_MAX).read_to_end(&mut json).await
    };
    tokio::time::timeout(FETCH_TIMEOUT, read).await??;
    let report: NodeReport = serde_json::from_slice(&json)?;
    if report.node != node {
        return Err(io::Error::other(format!("the agent at {address} is not that of {node}")));
    }
    Ok(report)
}
