//! The commands that show and raise a cluster's levels.

use crate::Answer;
use crate::text::wrapped;
use serde::{Deserialize, Serialize};

/// Whether the cluster's level can be raised now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Check {}

/// The answer to `upgrade check`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Readiness {
    /// What the daemons write and speak now.
    pub level: u32,
    /// What `upgrade finish` would raise it to.
    pub newest_level: u32,
    /// What prevents that, one sentence each.
    pub blockers: Vec<String>,
    /// An interrupted `upgrade finish` has closed some monitor's store to the old release.
    pub is_begun: bool,
    /// OSDs that are down and last ran an older release. They do not prevent it.
    pub outdated_osds: Vec<String>,
}

impl Answer for Readiness {
    fn text(&self) -> String {
        let Readiness { level, newest_level, blockers, is_begun, outdated_osds } = self;
        let mut text = match (level < newest_level, blockers.is_empty()) {
            (false, _) => format!("The cluster is at level {level}. No upgrade is pending.\n"),
            (true, true) => format!(
                "The cluster is at level {level}, and ready for level {newest_level}.\n\
                 Run 'nacre upgrade finish'. After that you cannot go back to the old release.\n"
            ),
            (true, false) => {
                format!(
                    "The cluster is at level {level}, and not ready for level {newest_level}:\n"
                )
            }
        };
        text.extend(blockers.iter().map(|blocker| format!("  - {blocker}\n")));
        if *is_begun {
            text.push_str(&wrapped(BEGUN_NOTE, 0));
        }
        if !outdated_osds.is_empty() {
            text.push_str(&wrapped(&outdated_note(outdated_osds), 0));
        }
        text
    }
}

/// What [`Readiness::is_begun`] means.
pub const BEGUN_NOTE: &str =
    "An interrupted finish has already closed monitors to the old release: do not downgrade.";

/// What an administrator must know about [`Readiness::outdated_osds`].
pub fn outdated_note(osds: &[String]) -> String {
    format!("Down, and to be upgraded before they can join at the new level: {}", osds.join(", "))
}

/// Raises the cluster's level to the newest that the leading monitor knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Finish {}

/// The answer to `upgrade finish`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finished {
    pub level: u32,
    /// As in [`Readiness`].
    pub outdated_osds: Vec<String>,
}

impl Answer for Finished {}

/// Refuses clients that know less than a level, in one pool or everywhere.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequireClients {
    pub level: u32,
    pub pool: Option<String>,
}

/// What a daemon, or the clients with one credential, run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Release {
    /// Such as `osd.3` or `client.web`.
    pub name: String,
    /// Absent, like `level`, if the monitors have not heard from it.
    pub version: Option<String>,
    /// The highest level that it knows.
    pub level: Option<u32>,
}
