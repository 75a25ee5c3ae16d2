//! The clients of a file system: commands that its metadata server executes, and the log lines
//! by which it reports lost data.

use crate::fs_scrub::ScrubMode;
use crate::text::{Table, printable};
use crate::{Answer, Misread};
use serde::{Deserialize, Serialize};

/// Starts each cluster log line in which a metadata server reports lost data. The monitors derive
/// a health warning from these lines, so the text never changes.
pub const LOSS_PREFIX: &str = "data loss: ";
/// The cluster log line by which an administrator clears that warning. It never changes either.
pub const LOSSES_CLEARED: &str = "acknowledged all data loss reports of file systems";

/// A command for the metadata server of one file system.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "prefix", deny_unknown_fields)]
pub enum MdsCommand {
    /// Returns [`Clients`].
    #[serde(rename = "client ls")]
    ListClients {},
    /// Returns nothing, once the session has ended. Fails with `Busy` if the monitors refuse the
    /// fence; the server then keeps trying.
    #[serde(rename = "client evict")]
    EvictClient { id: u64 },
    /// Returns a `ScrubStatus`. A command that repeats the `token` of the latest run starts
    /// nothing, unless that run was interrupted.
    #[serde(rename = "scrub start")]
    ScrubStart { mode: ScrubMode, token: u64 },
    /// Returns a `ScrubStatus`.
    #[serde(rename = "scrub status")]
    ScrubStatus {},
    /// Returns a `ScrubStatus`.
    #[serde(rename = "scrub abort")]
    ScrubAbort {},
    /// Returns an `Inspection`.
    #[serde(rename = "inspect")]
    Inspect { path: String },
    /// Returns an `Activity` that also names these inodes.
    #[serde(rename = "top")]
    Top { inodes: Vec<u64> },
    /// Returns a `Quota`.
    #[serde(rename = "quota get")]
    GetQuota { path: String },
    /// Changes the limits that are given; 0 removes one. Returns a `Quota`.
    #[serde(rename = "quota set")]
    SetQuota { path: String, max_bytes: Option<u64>, max_files: Option<u64> },
}

impl MdsCommand {
    /// The command as it is sent.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("arguments are text and numbers")
    }

    /// Reads what `to_json` wrote. Unknown commands and arguments are errors.
    pub fn parse(json: &str) -> Result<MdsCommand, Misread> {
        let misread = |e: serde_json::Error| {
            Misread(format!("not a metadata server command: {}", printable(&e.to_string(), 200)))
        };
        serde_json::from_str(json).map_err(misread)
    }
}

/// A metadata server's reply as it is sent.
pub fn encode_reply(reply: &impl Answer) -> String {
    serde_json::to_string(reply).expect("fields are text, numbers and lists")
}

/// Reads what `encode_reply` wrote.
pub fn decode_reply<T: Answer>(json: &str) -> Result<T, Misread> {
    serde_json::from_str(json)
        .map_err(|error| Misread(format!("the metadata server's reply is malformed: {error}")))
}

/// The reply to `client ls`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Clients {
    pub clients: Vec<Client>,
    pub locks: Vec<Lock>,
    /// Locks that are not listed because there are too many.
    pub locks_omitted: u64,
}

/// One mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Client {
    pub filesystem: String,
    /// Unique within the file system, and the same after a failover.
    pub id: u64,
    pub entity: String,
    /// Its name in the blocklist, such as `client.web:1f2e`.
    pub instance: String,
    /// `HOST:DIRECTORY`, as the client reports it.
    pub mount: String,
    /// `active`, `stale` (its lease has expired), `reconnecting` (after a failover) or `evicting`.
    pub state: String,
    /// Milliseconds since the server last received a heartbeat from it, or took over.
    pub last_heard_ms: u64,
    pub read_only: bool,
    /// Inodes for which it holds a capability.
    pub num_caps: u64,
    /// Files for which it holds the write capability, and the first of them.
    pub num_writing: u64,
    pub writing: Vec<File>,
}

/// A file by its inode number, with one of its paths if the server found one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct File {
    pub ino: u64,
    /// From the root of the file system.
    pub path: Option<String>,
}

/// A lock that a client holds or waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lock {
    pub filesystem: String,
    /// The [`Client::id`].
    pub client: u64,
    #[serde(flatten)]
    pub file: File,
    /// `fcntl` or `flock`.
    pub api: String,
    /// `read` or `write`.
    pub kind: String,
    pub start: u64,
    /// The last byte; absent if the lock reaches to the end of the file.
    pub end: Option<u64>,
    /// On the client's machine.
    pub pid: u32,
    pub waiting: bool,
}

impl File {
    /// The path without control characters, or else the inode number.
    pub fn label(&self) -> String {
        match &self.path {
            Some(path) => printable(path, 1000),
            None => format!("inode {}", self.ino),
        }
    }
}

impl Clients {
    fn client_table(&self) -> String {
        let mut table = Table::new(&[
            "FILE SYSTEM",
            "ID",
            "ENTITY",
            "MOUNT",
            "MODE",
            "STATE",
            "LAST HEARD",
            "CAPS",
            "WRITING",
        ]);
        for client in &self.clients {
            let mut writing: Vec<String> = client.writing.iter().take(3).map(File::label).collect();
            match client.num_writing.saturating_sub(writing.len() as u64) {
                0 if writing.is_empty() => writing.push("-".into()),
                0 => {}
                more => writing.push(format!("{more} more")),
            }
            table.row([
                client.filesystem.clone(),
                client.id.to_string(),
                client.entity.clone(),
                printable(&client.mount, 256),
                if client.read_only { "ro" } else { "rw" }.into(),
                client.state.clone(),
                format!("{} s ago", client.last_heard_ms / 1000),
                client.num_caps.to_string(),
                writing.join(", "),
            ]);
        }
        table.render()
    }

    fn lock_table(&self) -> String {
        let mut table = Table::new(&["FILE SYSTEM", "ID", "PID", "STATE", "LOCK", "RANGE", "FILE"]);
        for lock in &self.locks {
            table.row([
                lock.filesystem.clone(),
                lock.client.to_string(),
                lock.pid.to_string(),
                if lock.waiting { "waiting" } else { "held" }.into(),
                format!("{} {}", lock.api, lock.kind),
                format!("{}-{}", lock.start, lock.end.map_or("EOF".into(), |end| end.to_string())),
                lock.file.label(),
            ]);
        }
        table.render()
    }
}

impl Answer for Clients {
    fn text(&self) -> String {
        let mut text = self.client_table();
        if !self.locks.is_empty() {
            text += &format!("\n{}", self.lock_table());
        }
        if self.locks_omitted > 0 {
            text += &format!("and {} more locks\n", self.locks_omitted);
        }
        text
    }
}
