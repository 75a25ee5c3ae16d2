//! File systems, and the metadata servers that serve them.

use crate::Answer;
use crate::text::{Table, list};
use serde::{Deserialize, Serialize};

/// Makes a file system. Asked again for one that exists, the answer is that file system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Create {
    pub name: String,
    /// Pools that exist and hold nothing. `NAME.meta` and `NAME.data` are made unless they are
    /// given.
    pub metadata_pool: Option<String>,
    pub data_pool: Option<String>,
}

/// The answer to `fs create`: the file system's number and the names of its pools.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Created {
    pub id: u32,
    pub metadata_pool: String,
    pub data_pool: String,
}

impl Answer for Created {}

/// Removes a file system. Its pools stay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub name: String,
    #[serde(default)]
    pub yes: bool,
}

/// Lists file systems with their pools.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `fs ls`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileSystems(pub Vec<FileSystem>);

/// A file system with its pools, by name and by number, as `fs ls` lists it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileSystem {
    pub id: u32,
    pub name: String,
    pub metadata_pool: String,
    pub metadata_pool_id: u32,
    pub data_pools: Vec<String>,
    pub data_pool_ids: Vec<u32>,
}

impl Answer for FileSystems {
    fn text(&self) -> String {
        let mut table = Table::new(&["FILE SYSTEM", "ID", "METADATA POOL", "DATA POOLS"]);
        for fs in &self.0 {
            let row = [fs.name.clone(), fs.id.to_string(), fs.metadata_pool.clone()];
            table.row(row.into_iter().chain([fs.data_pools.join(", ")]));
        }
        table.render()
    }
}

/// Who serves which file system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// Only that file system, and its server.
    pub name: Option<String>,
}

/// The answer to `fs status`: file systems and metadata servers as the fsmap has them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Standing {
    /// Of the fsmap.
    pub epoch: u64,
    /// Includes the open subvolumes, as `FILE_SYSTEM/SUBVOLUME`.
    pub filesystems: Vec<Served>,
    pub servers: Vec<Server>,
}

/// A file system and the metadata server that serves it, as `fs status` shows them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Served {
    pub id: u32,
    pub name: String,
    /// Absent while nobody serves it.
    pub mds: Option<String>,
    /// How often a server was given to it.
    pub run: u64,
    /// Osdmap epoch from which on former servers are shut out.
    pub fenced_in: u64,
}

/// A metadata server and the file systems that it serves: none while it stands by.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Server {
    /// Without `mds.`.
    pub name: String,
    pub host: String,
    pub address: String,
    /// This run of it, as it is named to shut it out.
    pub client: String,
    pub filesystems: Vec<String>,
    /// Milliseconds since its last beacon; absent if the present leader has heard none.
    pub heard_ms: Option<u64>,
}

impl Answer for Standing {
    fn text(&self) -> String {
        let dash = || "-".to_string();
        let mut systems = Table::new(&["FILE SYSTEM", "ID", "SERVED BY", "RUN"]);
        for fs in &self.filesystems {
            let server = fs.mds.as_ref().map_or_else(dash, |name| format!("mds.{name}"));
            systems.row([fs.name.clone(), fs.id.to_string(), server, fs.run.to_string()]);
        }
        let mut servers = Table::new(&["SERVER", "HOST", "ADDRESS", "SERVES", "LAST HEARD"]);
        for server in &self.servers {
            let (subvolumes, mut serves): (Vec<_>, Vec<_>) =
                server.filesystems.iter().cloned().partition(|name| name.contains('/'));
            match subvolumes.len() {
                0 => {}
                1 => serves.push("1 subvolume".into()),
                count => serves.push(format!("{count} subvolumes")),
            }
            servers.row([
                format!("mds.{}", server.name),
                server.host.clone(),
                server.address.clone(),
                if serves.is_empty() { dash() } else { list(&serves) },
                server.heard_ms.map_or_else(dash, |ms| format!("{ms} ms ago")),
            ]);
        }
        format!("{}\n{}", systems.render(), servers.render())
    }
}

/// Said by a metadata server twice a second: it is there. Which one it is, its certificate says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Beacon {
    /// The number of this run as a client of the OSDs: what it is shut out by.
    pub instance: u64,
    /// `ip:port` that clients reach it by.
    pub address: String,
    /// The machine it runs on.
    pub host: String,
    /// It stops in order and has given everything back.
    #[serde(default)]
    pub stopping: bool,
}

/// The present problems of a metadata server, one sentence each. The server repeats it while it
/// has any. It is no part of the beacon, which older monitors would then refuse.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// As in the beacon.
    pub instance: u64,
    /// File systems that it cannot load or write.
    pub failed: Vec<String>,
    /// Clients that it cannot evict because the monitors refuse the fence.
    pub unfenced: Vec<String>,
    /// Clients that do not release a recalled capability.
    pub unreleased: Vec<String>,
    /// File systems and subvolumes with damage that a scrub has not repaired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<String>,
}
