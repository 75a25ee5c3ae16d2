//! A backup is a restic snapshot with the tag `nacre`, whose host is the cluster's ID.

use crate::Source;
use crate::repository::Repository;
use anyhow::{Result, bail, ensure};
use nacre_restic::{Id, Snapshot};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const MANIFEST: &str = "backup.json";
/// Raise it when an earlier release would restore a backup wrongly.
pub const FORMAT: u32 = 1;
pub const TAG: &str = "nacre";
pub const INCOMPLETE_TAG: &str = "incomplete";
pub const JOB_TAG: &str = "job=";

#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// The name of the snapshots from which images and trees were read.
    pub point: String,
    /// The tree of each source.
    pub items: BTreeMap<Source, Id>,
    pub notes: Vec<String>,
    pub problems: Vec<String>,
    /// The sources that were to be saved, and were skipped, have failed, or lack a part.
    #[serde(default)]
    pub gaps: BTreeSet<Source>,
    /// A pool could not be listed, so there may be further gaps.
    #[serde(default)]
    pub has_unknown_gaps: bool,
}

impl Manifest {
    /// Whether a source is not whole here, although it is not known to have been deleted.
    pub fn lacks(&self, source: &Source) -> bool {
        self.gaps.contains(source) || self.has_unknown_gaps && !self.items.contains_key(source)
    }
}

pub struct Backup {
    pub id: Id,
    pub snapshot: Snapshot,
}

impl Backup {
    /// Takes snapshots oldest first, and returns ours newest first.
    pub fn among(snapshots: Vec<(Id, Snapshot)>) -> Vec<Backup> {
        let all = snapshots.into_iter().rev().map(|(id, snapshot)| Backup { id, snapshot });
        all.filter(|backup| backup.has_tag(TAG)).collect()
    }

    pub fn find<'a>(all: &'a [Backup], prefix: &str) -> Result<&'a Backup> {
        ensure!(prefix.len() >= 4, "give at least four digits of a backup's ID");
        match Vec::from_iter(all.iter().filter(|one| one.id.to_string().starts_with(prefix)))[..] {
            [one] => Ok(one),
            [] => bail!("there is no backup {prefix}: see `nacre backup ls`"),
            _ => bail!("several backups begin with {prefix}: give more digits"),
        }
    }

    fn has_tag(&self, tag: &str) -> bool {
        self.snapshot.tags.iter().any(|one| one == tag)
    }

    pub fn is_complete(&self) -> bool {
        !self.has_tag(INCOMPLETE_TAG)
    }

    pub fn is_whole_cluster(&self) -> bool {
        self.snapshot.paths == ["/"]
    }

    pub fn may_have(&self, source: &Source) -> bool {
        self.is_whole_cluster() || self.snapshot.paths.contains(&format!("/{}", source.path()))
    }

    pub fn job(&self) -> Option<&str> {
        self.snapshot.tags.iter().find_map(|tag| tag.strip_prefix(JOB_TAG))
    }

    pub fn time_ms(&self) -> u64 {
        self.snapshot.time.max(0).unsigned_abs() / 1_000_000
    }

    pub async fn manifest(&self, repository: &Repository) -> Result<Manifest> {
        let json: serde_json::Value = repository.load_json(self.snapshot.tree, MANIFEST).await?;
        ensure!(json["format"] == FORMAT, "backup {} needs a later release", self.id.short());
        Ok(serde_json::from_value(json)?)
    }
}
