//! The progress and the findings of a file system scrub.

use crate::Answer;
use crate::fs_clients::File;
use crate::text::{printable, utc};
use serde::{Deserialize, Serialize};

/// What the latest scrub or undo is doing, or how it ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScrubState {
    #[default]
    Never,
    Running,
    Finished,
    /// An administrator stopped it.
    Aborted,
    /// Its metadata server stopped.
    Interrupted,
}

/// What a run may change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScrubMode {
    #[default]
    Check,
    Repair,
    /// Revert the latest run that repaired something.
    Undo,
}

/// One inconsistency.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// A stable code, such as `missing_entry`.
    pub kind: String,
    /// Inode 0 if it concerns no single file.
    #[serde(flatten)]
    pub file: File,
    pub detail: String,
    pub repaired: bool,
}

/// The reply to every scrub command.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    /// Counts the scrubs of this tree. An undo has the number of the scrub that it reverts.
    pub id: u64,
    pub state: ScrubState,
    pub mode: ScrubMode,
    /// What it is working on, and the completed part of the whole run.
    pub phase: String,
    pub percent: u8,
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    /// What has been checked.
    pub inodes: u64,
    pub entries: u64,
    pub data_objects: u64,
    pub found: u64,
    pub repaired: u64,
    /// Small data objects without an inode. A crash can leave them, so they are not damage.
    pub leaked_objects: u64,
    /// Large directories whose counts were not checked because they kept changing.
    pub busy_directories: u64,
    /// Repairs that an undo reverted, and those that it kept because the file has changed since.
    pub reverted: u64,
    pub kept: u64,
    /// The first findings. The server's log has all.
    pub findings: Vec<Finding>,
}

impl Finding {
    /// One line for people.
    pub fn line(&self) -> String {
        let file = if self.file.ino == 0 { String::new() } else { self.file.label() + ": " };
        let result = if self.repaired { " (repaired)" } else { "" };
        format!("{}: {file}{}{result}", self.kind, printable(&self.detail, 600))
    }
}

impl ScrubStatus {
    /// The findings that are not repaired.
    pub fn unrepaired(&self) -> u64 {
        self.found.saturating_sub(self.repaired)
    }

    fn headline(&self) -> String {
        let what = match self.mode {
            ScrubMode::Check => format!("scrub {}", self.id),
            ScrubMode::Repair => format!("scrub {} with repair", self.id),
            ScrubMode::Undo => format!("undo of scrub {}", self.id),
        };
        let ended = utc(self.ended_ms.unwrap_or(self.started_ms));
        match self.state {
            ScrubState::Never => "never scrubbed".into(),
            ScrubState::Running => format!("{what} is running: {} ({}%)", self.phase, self.percent),
            ScrubState::Finished => format!("{what} finished at {ended}"),
            ScrubState::Aborted => format!("{what} was aborted at {ended}"),
            ScrubState::Interrupted => {
                format!("{what} was interrupted when its metadata server stopped: start it again")
            }
        }
    }
}

impl Answer for ScrubStatus {
    fn text(&self) -> String {
        let mut lines = vec![self.headline()];
        match (self.state, self.mode) {
            (ScrubState::Never, _) => {}
            (_, ScrubMode::Undo) => lines.push(format!(
                "repairs: {} reverted, {} kept because their files have changed",
                self.reverted, self.kept
            )),
            _ => lines.extend([
                format!(
                    "checked: {} inodes, {} directory entries, {} data objects",
                    self.inodes, self.entries, self.data_objects
                ),
                format!("damage: {} found, {} repaired", self.found, self.repaired),
            ]),
        }
        lines.extend(self.findings.iter().map(|finding| format!("  {}", finding.line())));
        let unlisted = self.found.saturating_sub(self.findings.len() as u64);
        let notes = [
            (unlisted, "more findings in the metadata server's log"),
            (
                self.leaked_objects,
                "small objects without a file (repair links them in /lost+found)",
            ),
            (self.busy_directories, "large directories that changed too often to be counted"),
        ];
        let notes = notes.into_iter().filter(|(count, _)| *count > 0);
        lines.extend(notes.map(|(count, what)| format!("{what}: {count}")));
        lines.join("\n") + "\n"
    }
}
