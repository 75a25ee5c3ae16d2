//! Subvolumes and their snapshots, as users manage them in the monitors' catalogue.
//!
//! Wherever a command names an existing subvolume, `@ID` names it by its ID, even after its
//! removal. The monitors refuse to resize, remove or snapshot an open subvolume with `Busy`: that
//! needs its metadata server, and `nacre_client::fs::Subvolumes` does both.

mod text;

use crate::Word;
use crate::text::human_bytes;
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Most snapshots of one tree, in any state. Half of them are reserved for managed snapshots.
pub const SNAPSHOTS_MAX: usize = 512;
/// The highest [`Snapshot::number`].
pub const SNAPSHOT_NUMBER_MAX: u32 = 8_388_606;
/// Most ancestors of a clone. Each request for its objects names all of them.
pub const CLONE_DEPTH_MAX: usize = 16;
/// Most subvolumes with one oldest ancestor. Their objects of the same name share a PG.
pub const FAMILY_MAX: usize = 256;

/// Labels that a program keeps with a subvolume or a snapshot: at most 4 KiB in all.
pub type Metadata = BTreeMap<String, String>;

/// The name that refers to the subvolume with this ID.
pub fn by_id(id: u32) -> String {
    format!("@{id}")
}

/// Where a subvolume is in its life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    #[default]
    Active,
    /// Removed, and restorable until it expires.
    Trashed,
    /// Its objects are being deleted.
    Purging,
    /// Only snapshots remain, because they were retained or have clones.
    Retained,
}

/// One subvolume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Subvolume {
    /// Unique in the cluster, and never used again.
    pub id: u32,
    pub filesystem: String,
    pub name: String,
    pub state: State,
    /// In bytes; 0 for no limit.
    pub size: u64,
    /// As its server last reported them. Exact while it is not open.
    pub bytes_used: u64,
    pub files_used: u64,
    pub created_ms: u64,
    /// When it was removed, and when it leaves the trash.
    pub removed_ms: Option<u64>,
    pub expires_ms: Option<u64>,
    /// Whether it is mounted or was used recently, and which metadata server has it then.
    pub open: bool,
    pub mds: Option<String>,
    pub data_pool: String,
    pub pool_namespace: String,
    /// The number of snapshots of its root.
    pub snapshots: u64,
    /// What it is a clone of.
    pub origin: Option<Origin>,
    pub metadata: Metadata,
}

/// The snapshot from which a subvolume was cloned.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    pub subvolume_id: u32,
    pub subvolume: String,
    pub snapshot_id: u64,
    pub snapshot: String,
}

/// Where a snapshot is in its life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotState {
    /// Writes name it, but it cannot be read yet.
    #[default]
    Pending,
    Ready,
    /// Removed, but clones need it.
    Hidden,
}

/// One snapshot of a directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// The ID of its subvolume or file system.
    pub tree: u32,
    /// Its snapshot ID in the data pool. Unique in the file system, and never used again.
    pub id: u64,
    /// Its snapshot ID in the metadata pool.
    pub metadata_snap: u64,
    /// From 1, unique in its tree. Numbers are used again only after the highest.
    pub number: u32,
    /// The directory's inode.
    pub ino: u64,
    pub name: String,
    pub state: SnapshotState,
    pub created_ms: u64,
    /// It was taken by a command, not by `mkdir`, and only a command removes it.
    pub managed: bool,
    /// The size of its subvolume, and the usage of its directory, when it was taken.
    pub size: u64,
    pub bytes_used: u64,
    pub files_used: u64,
    pub metadata: Metadata,
    /// For the metadata server: the request that took it, and its directory's encoded inode.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub root: Vec<u8>,
}

/// Creates an empty subvolume. If one exists with that name, size and root, it is the reply.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Create {
    pub fs: String,
    pub name: String,
    /// In bytes; 0 for no limit.
    #[serde(default)]
    pub size: u64,
    /// Of the root directory. The defaults are 0, 0 and 0o755.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mode: Option<u32>,
    #[serde(default)]
    pub metadata: Metadata,
}

/// Creates the subvolume `target` from a snapshot. If that clone exists, it is the reply.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CloneSnapshot {
    pub fs: String,
    pub name: String,
    pub snapshot: String,
    pub target: String,
    /// The default is the size that the source had at the snapshot.
    pub size: Option<u64>,
    #[serde(default)]
    pub metadata: Metadata,
}

/// Returns one subvolume.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Info {
    pub fs: String,
    pub name: String,
}

/// Lists the subvolumes that the sender may read, by ID.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {
    pub fs: String,
    /// The removed ones instead of the active ones.
    #[serde(default)]
    pub removed: bool,
    /// The `next` of the previous page.
    pub after: Option<u32>,
}

/// The reply to [`Ls`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    pub subvolumes: Vec<Subvolume>,
    /// Absent on the last page.
    pub next: Option<u32>,
}

/// Sets the size of a subvolume that is not open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Resize {
    pub fs: String,
    pub name: String,
    pub size: u64,
    /// Keep the present size if it is larger.
    #[serde(default)]
    pub no_shrink: bool,
}

/// Whether going from one size to another lowers the limit. 0 is no limit.
pub fn shrinks(from: u64, to: u64) -> bool {
    to != 0 && (from == 0 || to < from)
}

/// Why a subvolume cannot shrink to `size`. Writers may still fill what they have `reserved`.
pub fn shrink_refusal(name: &str, size: u64, used: u64, reserved: u64) -> String {
    let refusal = format!(
        "cannot shrink subvolume '{name}' to {}: it uses {} ({used} bytes)",
        human_bytes(size),
        human_bytes(used)
    );
    match used > size {
        true => format!("{refusal}. Delete files first, or give a larger size"),
        false => format!(
            "{refusal}, and {} more is reserved for files that are being written. Repeat this when \
             they are closed",
            human_bytes(reserved)
        ),
    }
}

/// Why an entity may not manage the subvolumes in a data pool.
pub fn manager_refusal(entity: &EntityName, data_pool: &str) -> String {
    format!(
        "{entity} may not manage subvolumes: that needs the cap 'mon=allow rw' or \
         'osd=allow rwx pool={data_pool}'"
    )
}

/// Sets labels of a subvolume. An empty value removes its key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetMetadata {
    pub fs: String,
    pub name: String,
    pub metadata: Metadata,
}

/// Grants a client access to a subvolume, besides what it has. Creates the client if necessary.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Authorize {
    pub fs: String,
    pub name: String,
    pub entity: Word<EntityName>,
    #[serde(default)]
    pub read_only: bool,
}

/// Takes back what [`Authorize`] granted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Deauthorize {
    pub fs: String,
    pub name: String,
    pub entity: Word<EntityName>,
}

/// Moves a subvolume that is not open to the trash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub fs: String,
    pub name: String,
    /// How long it can be restored. With 0 it is purged at once.
    pub keep_seconds: u64,
    /// Its managed snapshots outlive the purge, and can be cloned until they are removed.
    #[serde(default)]
    pub retain_snapshots: bool,
}

/// Takes a subvolume out of the trash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Restore {
    pub fs: String,
    pub name: String,
    /// Its new name. The default is the name that it had.
    pub to: Option<String>,
}

/// Starts to delete a subvolume in the trash before it expires.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Purge {
    pub fs: String,
    pub name: String,
}

/// Takes a managed snapshot of a subvolume that is not open. If it exists, it is the reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateSnapshot {
    pub fs: String,
    pub name: String,
    pub snapshot: String,
    #[serde(default)]
    pub metadata: Metadata,
}

/// Removes a snapshot of a subvolume that is not open, if it exists.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RmSnapshot {
    pub fs: String,
    pub name: String,
    /// The [`Snapshot::id`].
    pub id: u64,
}

/// Lists the ready snapshots of subvolumes' roots, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LsSnapshots {
    pub fs: String,
    /// Only those of this subvolume. The default is all that the sender may read, removed ones too.
    pub name: Option<String>,
    /// Only those with this name.
    pub snapshot: Option<String>,
    /// The `next` of the previous page.
    pub after: Option<u64>,
}

/// The reply to [`LsSnapshots`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SnapshotPage {
    pub snapshots: Vec<Snapshot>,
    /// Absent on the last page.
    pub next: Option<u64>,
}
