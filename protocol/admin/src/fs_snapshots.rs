//! Commands for the metadata server of any tree: snapshots of its directories, and queries that
//! read its stored metadata.

use crate::Answer;
use crate::fs_quota::Quota;
use crate::text::{Table, human_bytes, printable, utc};
use serde::{Deserialize, Serialize};

/// The service of the cap that decides whether a mount may take, rename and remove snapshots. A
/// client without that cap may, as in 0.2.0.
pub const CAP_SERVICE: &str = "snapshots";

/// The directories of one [`SnapshotCommand::Paths`].
pub const PATHS_MAX: usize = 64;

/// Each may be repeated. Changes need a manager's rights, and queries the right to mount.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "prefix", deny_unknown_fields)]
#[non_exhaustive]
pub enum SnapshotCommand {
    /// Takes a managed snapshot of a directory, unless it has one of that name.
    #[serde(rename = "snapshot create")]
    Create { dir: u64, name: String },
    /// Removes the snapshot with this ID, if it exists.
    #[serde(rename = "snapshot rm")]
    Remove { id: u64 },
    /// Gives the snapshot with this ID another name.
    #[serde(rename = "snapshot rename")]
    Rename { id: u64, name: String },
    /// Returns a [`DiffPage`] for two snapshot IDs. The first `cursor` is empty.
    #[serde(rename = "snapshot diff")]
    Diff { from: u64, to: u64, cursor: Vec<u8> },
    /// Returns a [`Divergence`] of a clone.
    #[serde(rename = "clone divergence")]
    Divergence {},
    /// Returns the present path of each directory, or nothing for a removed one.
    #[serde(rename = "paths")]
    Paths { dirs: Vec<u64> },
    /// Returns a [`QuotaPage`]. The first `cursor` is 0.
    #[serde(rename = "quota ls")]
    Quotas { cursor: u64 },
}

impl SnapshotCommand {
    /// The command as it is sent.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("arguments are text and numbers")
    }

    /// Reads what `to_json` wrote; `None` for any other text.
    pub fn parse(json: &str) -> Option<SnapshotCommand> {
        serde_json::from_str(json).ok()
    }
}

impl Answer for Vec<Option<String>> {}

/// How a clone compares with the snapshot that it was created from.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Divergence {
    pub changed: bool,
}

impl Answer for Divergence {}

/// Some of the differences between two snapshots.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiffPage {
    /// Each is an encoded `nacre_client::fs::tree::Change`.
    pub changes: Vec<Vec<u8>>,
    /// Absent on the last page.
    pub next: Option<Vec<u8>>,
    /// On the last page: how many more inodes the second snapshot has, by the root's totals.
    pub growth: i64,
}

impl Answer for DiffPage {}

/// Some of the directories that have a quota.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuotaPage {
    pub quotas: Vec<Quota>,
    /// Absent on the last page.
    pub next: Option<u64>,
}

impl Answer for QuotaPage {}

/// A snapshot as `nacre fs snapshot ls` shows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Listed {
    pub id: u64,
    pub name: String,
    pub subvolume: Option<String>,
    /// The directory's inode, and its path unless that is gone or unknown.
    pub ino: u64,
    pub path: Option<String>,
    pub created_ms: u64,
    pub managed: bool,
    /// It was removed, and stays for its clones.
    pub removed: bool,
    /// File data that neither newer snapshots nor the present files have, if it was measured.
    pub kept_bytes: Option<u64>,
}

impl Answer for Vec<Listed> {
    fn text(&self) -> String {
        let mut table = Table::new(&[
            "ID",
            "SUBVOLUME",
            "PATH",
            "SNAPSHOT",
            "CREATED (UTC)",
            "TAKEN BY",
            "KEEPS",
        ]);
        for one in self {
            let note = if one.removed { " (removed, has clones)" } else { "" };
            table.row([
                one.id.to_string(),
                one.subvolume.clone().unwrap_or_else(|| "-".into()),
                one.path
                    .as_ref()
                    .map_or(format!("inode {}", one.ino), |path| printable(path, 1000)),
                printable(&one.name, 1000) + note,
                utc(one.created_ms),
                if one.managed { "command" } else { "mkdir" }.into(),
                one.kept_bytes.map_or("-".into(), human_bytes),
            ]);
        }
        table.render()
    }
}
