//! What metadata servers and mounts exchange with the monitors' catalogue about one tree. A tree
//! is a subvolume, or the directory tree of a file system itself.
//!
//! A command with a `run` is accepted only from the server that has the tree under that run.

use crate::Answer;
use crate::subvolume::{Metadata, Snapshot};
use serde::{Deserialize, Serialize};

/// Returns the [`Tree`] with this ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Get {
    pub tree: u32,
}

/// Has a metadata server serve a subvolume, unless one does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Open {
    pub tree: u32,
}

/// The reply to [`Open`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Opened {
    /// An epoch of the fsmap that lists the subvolume.
    pub fsmap_epoch: u64,
}

impl Answer for Opened {}

/// All that is needed to read and write a tree's objects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Tree {
    pub id: u32,
    pub metadata_pool: u32,
    pub data_pool: u32,
    /// Absent for the tree of a file system itself.
    pub subvolume: Option<Layout>,
    /// In every state, oldest first, without their metadata. Writes must name all of them.
    pub snapshots: Vec<Snapshot>,
    /// An osdmap epoch that has the IDs of these snapshots.
    pub osdmap_epoch: u64,
}

impl Answer for Tree {}

/// Where a subvolume's objects are, and how its root is set up.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Layout {
    /// The ID of its oldest ancestor, or its own. Object names start with it.
    pub family: u32,
    /// The ancestors of a clone, nearest first. They never change.
    pub sources: Vec<Source>,
    /// The byte quota of its root; 0 for none.
    pub size: u64,
    /// Owner, group and permissions with which the root directory is created.
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    /// It was removed, and is open only so that its objects are deleted.
    pub purging: bool,
}

/// A subvolume at a snapshot, from which a clone inherits objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Source {
    pub tree: u32,
    pub metadata_snap: u64,
    pub data_snap: u64,
}

/// Records a subvolume's usage.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Update {
    pub tree: u32,
    pub run: u64,
    /// Absent if the server cannot load the subvolume.
    pub bytes_used: Option<u64>,
    pub files_used: Option<u64>,
    /// A scrub has found damage that is not repaired.
    #[serde(default)]
    pub damaged: bool,
    /// The server has stopped serving it, and has no write in flight.
    #[serde(default)]
    pub close: bool,
}

/// Records the size of an open subvolume, which its server has checked against the usage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetSize {
    pub tree: u32,
    pub run: u64,
    /// Grows with each resize of a run, so that a delayed command cannot undo a later one.
    pub seq: u64,
    pub size: u64,
}

/// Reports that all objects of a removed subvolume are deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Purged {
    pub tree: u32,
    pub run: u64,
}

/// Refuses level 1 clients in the tree's data pool from now on. Fails while some are connected.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequireLevel {
    pub tree: u32,
    pub run: u64,
}

/// Allocates a pending snapshot, or returns the pending one of that directory and name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BeginSnapshot {
    pub tree: u32,
    pub run: u64,
    /// The directory's inode.
    pub ino: u64,
    pub name: String,
    /// See [`Snapshot::managed`].
    #[serde(default)]
    pub managed: bool,
    #[serde(default)]
    pub metadata: Metadata,
    /// See [`Snapshot::token`].
    #[serde(default)]
    pub token: String,
}

/// Marks a pending snapshot ready.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommitSnapshot {
    pub tree: u32,
    pub run: u64,
    /// The [`Snapshot::id`].
    pub id: u64,
    /// The usage of its directory.
    pub bytes_used: u64,
    pub files_used: u64,
    /// See [`Snapshot::root`].
    #[serde(default)]
    pub root: Vec<u8>,
}

/// Removes a pending or ready snapshot, if it exists. One that has clones is hidden instead.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DropSnapshot {
    pub tree: u32,
    pub run: u64,
    /// The [`Snapshot::id`].
    pub id: u64,
}

/// A command for the metadata server of an open subvolume. Each may be repeated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "prefix", deny_unknown_fields)]
pub enum TreeCommand {
    /// Returns [`Usage`].
    #[serde(rename = "subvolume usage")]
    Usage {},
    #[serde(rename = "subvolume resize")]
    Resize { size: u64, no_shrink: bool },
    /// Starts to close the subvolume. Fails with `Busy` while it is mounted.
    #[serde(rename = "subvolume close")]
    Close {},
    /// Takes a managed snapshot of the root, unless one has that name. Replies once it is ready.
    #[serde(rename = "subvolume snapshot create")]
    CreateSnapshot { name: String, metadata: Metadata },
    /// Removes the snapshot with this [`Snapshot::id`], if it exists.
    #[serde(rename = "subvolume snapshot rm")]
    RemoveSnapshot { id: u64 },
}

impl TreeCommand {
    /// The command as it is sent.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("arguments are text and numbers")
    }

    /// Reads what `to_json` wrote; `None` for any other text.
    pub fn parse(json: &str) -> Option<TreeCommand> {
        serde_json::from_str(json).ok()
    }
}

/// The present usage of an open subvolume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub bytes_used: u64,
    pub files_used: u64,
}

impl Usage {
    /// The reply as it is sent.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("fields are numbers")
    }

    /// Reads what `to_json` wrote; `None` for any other text.
    pub fn parse(json: &str) -> Option<Usage> {
        serde_json::from_str(json).ok()
    }
}
