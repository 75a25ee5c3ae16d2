//! What a metadata server reports for `nacre explain fs` and `nacre top`.

use crate::Answer;
use crate::fs_clients::{File, Lock};
use serde::{Deserialize, Serialize};

/// The inodes that one `top` command may ask to have named.
pub const TOP_INODES_MAX: usize = 100;

/// The reply to `inspect`: a file as the server knows it, without recalling anything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inspection {
    pub ino: u64,
    pub mode: u32,
    pub nlink: u32,
    /// A writer may know a newer size.
    pub size: u64,
    /// How far a writer may have written.
    pub limit: u64,
    pub generation: u64,
    /// The objects with its inode and a directory's first entries, without a subvolume's tag.
    pub metadata_objects: Vec<String>,
    pub holders: Vec<Holder>,
    pub locks: Vec<Lock>,
    /// Holders and locks that are not listed because there are too many.
    pub omitted: u64,
    /// The quotas that apply, from the root down.
    pub quotas: Vec<QuotaUse>,
    pub waits: Vec<Blocked>,
    /// The metadata object that the server could not read in time. The path is not resolved then.
    pub unread_object: Option<String>,
    /// The journal object whose write has not completed.
    pub journal_object: Option<String>,
}

/// A client with a capability on the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Holder {
    pub client: u64,
    pub entity: String,
    pub mount: String,
    /// `open`, `shared` or `exclusive`.
    pub capability: String,
}

/// A directory's quota and its usage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QuotaUse {
    pub path: String,
    pub bytes: u64,
    pub max_bytes: Option<u64>,
    pub files: u64,
    pub max_files: Option<u64>,
}

/// One reason why requests for the file wait or fail.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Blocked {
    /// A stable code, such as `recall` or `lock`.
    pub cause: String,
    pub text: String,
    /// The client that the others wait for.
    pub client: Option<u64>,
}

/// The reply to `top`: the metadata requests of the last `window_ms`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    pub window_ms: u64,
    pub clients: Vec<ClientActivity>,
    /// The busiest files and directories, and those that the command named.
    pub files: Vec<(File, u64)>,
}

/// The metadata requests of one mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientActivity {
    pub id: u64,
    pub entity: String,
    /// The number of its client instance, which the OSDs report too.
    pub instance: u64,
    pub mount: String,
    pub requests: u64,
}

impl Answer for Inspection {}
impl Answer for Activity {}
