//! Snapshot schedules of images, subvolumes and directories.

use crate::text::{Table, utc};
use crate::{Answer, Word};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// All schedules fit into one reply.
pub const SCHEDULES_MAX: usize = 2_000;
/// Snapshots that one schedule keeps, by all its rules together.
pub const KEPT_MAX: u64 = 200;
pub const MINUTES_MAX: u64 = 28 * 24 * 60;

/// What a schedule belongs to. IDs survive a rename, and are never used again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    Image { pool: u32, namespace: String, id: String },
    Subvolume { filesystem: String, id: u32 },
}

impl Target {
    /// A directory of a tree, by its inode number. Released programs must be able to read every
    /// schedule, so it is written as a subvolume of `#INODE`, which no file system can be named.
    pub fn directory(tree: u32, ino: u64) -> Target {
        Target::Subvolume { filesystem: format!("#{ino}"), id: tree }
    }

    /// The inverse of [`directory`](Self::directory).
    pub fn as_directory(&self) -> Option<(u32, u64)> {
        let Target::Subvolume { filesystem, id } = self else { return None };
        Some((*id, filesystem.strip_prefix('#')?.parse().ok()?))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Image { pool, namespace, id } => write!(f, "image/{pool}/{namespace}/{id}"),
            Target::Subvolume { filesystem, id } => write!(f, "subvolume/{filesystem}/{id}"),
        }
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Target, String> {
        let target = match text.split('/').collect::<Vec<_>>()[..] {
            _ if text.len() > 320 || text.contains(char::is_control) => None,
            ["image", pool, namespace, id] => pool.parse().ok().map(|pool| Target::Image {
                pool,
                namespace: namespace.into(),
                id: id.into(),
            }),
            ["subvolume", filesystem, id] => {
                id.parse().ok().map(|id| Target::Subvolume { filesystem: filesystem.into(), id })
            }
            _ => None,
        };
        target.ok_or_else(|| "write image/POOL_ID/NAMESPACE/ID or subvolume/FS/ID".into())
    }
}

/// Adds a schedule, or replaces the target's. It runs with the sender's rights.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add {
    pub target: Word<Target>,
    /// The target as messages name it, such as `image rbd/db`.
    pub name: String,
    pub every_minutes: u64,
    /// The newest snapshots to keep.
    pub keep: u64,
    /// Days, weeks and months whose last snapshot is kept too.
    pub keep_daily: u64,
    pub keep_weekly: u64,
    pub keep_monthly: u64,
}

/// Removes a schedule. Its snapshots stay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub target: Word<Target>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ls {}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub target: Word<Target>,
    pub slot_ms: u64,
    /// The target's present name. Absent if it was not found, or with `error`.
    pub name: Option<String>,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Schedules(pub Vec<Schedule>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Schedule {
    #[serde(flatten)]
    pub rules: Add,
    pub owner: String,
    /// The start of the current interval, by the leading monitor's clock.
    pub slot_ms: u64,
    /// The current interval has had no successful run.
    pub due: bool,
    pub last_snapshot_ms: Option<u64>,
    /// The target is removed or in the trash.
    pub target_missing: bool,
    pub problem: Option<String>,
}

impl Answer for Schedules {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "No schedules.".into();
        }
        let mut table = Table::new(&["TARGET", "EVERY", "KEEP", "LAST SNAPSHOT (UTC)", "STATE"]);
        for Schedule { rules, last_snapshot_ms, target_missing, problem, .. } in &self.0 {
            let every = match rules.every_minutes {
                minutes if minutes % 1_440 == 0 => format!("{}d", minutes / 1_440),
                minutes if minutes % 60 == 0 => format!("{}h", minutes / 60),
                minutes => format!("{minutes}m"),
            };
            let counts = [rules.keep, rules.keep_daily, rules.keep_weekly, rules.keep_monthly];
            let kept = counts.iter().zip(["newest", "daily", "weekly", "monthly"]);
            let kept = kept.filter(|(count, _)| **count > 0);
            let kept: Vec<String> = kept.map(|(count, rule)| format!("{count} {rule}")).collect();
            let state = if *target_missing { "paused: removed or in the trash" } else { "active" };
            table.row([
                rules.name.clone(),
                every,
                kept.join(", "),
                last_snapshot_ms.map_or("-".into(), utc),
                problem.clone().unwrap_or_else(|| state.into()),
            ]);
        }
        table.render()
    }
}
