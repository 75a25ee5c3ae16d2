//! Plans for changes of placement, their history, and the progress of data movement.

use crate::text::{Table, human_bytes, utc, wrapped};
use crate::{Answer, Command};
use serde::{Deserialize, Serialize};

/// Predicts what a command would move, and stores that as a plan. The command's input goes along.
///
/// It is a command of its own, not an argument, so that an older monitor cannot run the change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The command as JSON.
    pub command: String,
}

impl Plan {
    /// Wraps `command`.
    pub fn of(command: &impl Command) -> Plan {
        Plan { command: command.to_json() }
    }
}

/// The reply to `plan`. All figures include the moves that were already pending.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Forecast {
    /// 0 from `host plan`, which stores nothing to apply.
    pub id: u64,
    /// The command with its arguments, for people.
    pub command: String,
    /// Bytes that are copied.
    pub bytes: u64,
    /// Bytes that would be copied without the change.
    pub pending_bytes: u64,
    /// No placement that follows the rules and is as well balanced copies less.
    pub least_bytes: u64,
    /// PGs that gain or lose a replica.
    pub pgs: u64,
    /// PGs that have fewer replicas than their pool's size until their data is copied.
    pub degraded_pgs: u64,
    /// PGs that still have too few afterwards.
    pub undersized_pgs: u64,
    pub seconds: u64,
    /// The measured rate behind `seconds`. Without one, a rate is assumed.
    pub measured_bytes_per_sec: Option<u64>,
    /// The highest `peak_ratio` of any OSD, also of those that do not change.
    pub peak_ratio: f64,
    /// The OSDs that gain or lose replicas.
    pub osds: Vec<OsdForecast>,
    pub warnings: Vec<String>,
}

/// What a plan does to one OSD. Ratios are used bytes over capacity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OsdForecast {
    pub osd: u32,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub used_ratio: f64,
    /// If everything arrives before anything leaves.
    pub peak_ratio: f64,
    pub final_ratio: f64,
}

impl Answer for Forecast {
    fn text(&self) -> String {
        let percent = |ratio: f64| format!("{:.1}%", ratio * 100.0);
        let (title, next) = match self.id {
            0 => ("Plan".into(), "host add".into()),
            id => (format!("Plan {id}"), format!("apply {id}")),
        };
        let mut text = wrapped(&format!("{title}: {}", self.command), 0);
        if !self.osds.is_empty() {
            let mut table = Table::new(&["OSD", "IN", "OUT", "USED", "PEAK", "AFTER"]);
            for osd in &self.osds {
                let bytes = [osd.bytes_in, osd.bytes_out].map(human_bytes);
                let ratios = [osd.used_ratio, osd.peak_ratio, osd.final_ratio].map(percent);
                table.row([format!("osd.{}", osd.osd)].into_iter().chain(bytes).chain(ratios));
            }
            text += &format!("\n{}", table.render());
        }
        text += &format!("\nto copy:        {} in {} PGs", human_bytes(self.bytes), self.pgs);
        if self.pending_bytes > 0 {
            text += &format!(" ({} without this change)", human_bytes(self.pending_bytes));
        }
        let rate = match self.measured_bytes_per_sec {
            Some(rate) => format!("at the measured {}/s", human_bytes(rate)),
            None => "at an assumed rate".into(),
        };
        text += &format!("\nleast possible: {}\n", human_bytes(self.least_bytes));
        text += &format!("time:           about {} {rate}\n", duration(self.seconds));
        text += &format!("peak fullness:  {}\n", percent(self.peak_ratio));
        text += &format!("degraded:       {} PGs meanwhile\n\n", self.degraded_pgs);
        for warning in &self.warnings {
            text += &wrapped(&format!("warning: {warning}"), 0);
        }
        text + &format!("Nothing has changed. To go ahead, run `nacre {next}`.\n")
    }
}

/// Carries out a plan, unless it is stale.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Apply {
    pub id: u64,
}

/// Restores the placement from before a change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Revert {
    /// Default: the latest change that is in effect.
    pub id: Option<u64>,
    /// Even if PGs then map to fewer OSDs than their pool's `min_size`.
    #[serde(default)]
    pub yes: bool,
}

/// The reply to `plan apply` and `plan revert`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Started {
    pub id: u64,
    /// Bytes that are now to be copied.
    pub bytes: u64,
}

impl Answer for Started {}

/// Lists plans and changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The reply to `plan ls`, oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entries(pub Vec<Entry>);

/// A plan, or a change that was made with or without one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub id: u64,
    /// `planned`, `stale`, `applied` or `reverted`.
    pub state: String,
    /// When it was planned, applied or reverted, and by whom.
    pub stamp_ms: u64,
    pub who: String,
    pub command: String,
    /// The predicted bytes to copy.
    pub bytes: u64,
}

impl Answer for Entries {
    fn text(&self) -> String {
        let mut table = Table::new(&["ID", "STATE", "TIME", "WHO", "COPIES", "COMMAND"]);
        for Entry { id, state, stamp_ms, who, command, bytes } in self.0.iter().cloned() {
            table.row([id.to_string(), state, utc(stamp_ms), who, human_bytes(bytes), command]);
        }
        table.render()
    }
}

/// How far backfill, recovery and queued moves have come.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub pgs_left: u64,
    pub bytes_left: u64,
    /// The most that was left since the last change of placement, or of the leading monitor.
    pub bytes_total: u64,
    /// Over the last minute.
    pub bytes_per_sec: u64,
    /// PGs that cannot move. `balancer status` has the reasons.
    pub pgs_blocked: u64,
    /// Absent while nothing advances, or any PG is blocked.
    pub seconds_left: Option<u64>,
    /// A cluster flag that suspends movement, such as `nobackfill`.
    pub paused_by: Option<String>,
}

impl Progress {
    /// The part that is done, from 0 to 1.
    pub fn done_ratio(&self) -> f64 {
        self.bytes_total.saturating_sub(self.bytes_left) as f64 / self.bytes_total.max(1) as f64
    }

    /// One line for people.
    pub fn summary(&self) -> String {
        let time = match (self.seconds_left, &self.paused_by) {
            (_, Some(flag)) => format!("{flag} is set"),
            (Some(seconds), _) => format!("about {}", duration(seconds)),
            _ if self.pgs_blocked > 0 => {
                format!("{} blocked: see `nacre balancer status`", self.pgs_blocked)
            }
            _ => "time unknown".into(),
        };
        let (percent, left) = ((self.done_ratio() * 100.0).floor(), human_bytes(self.bytes_left));
        format!("{percent}% done, {left} in {} PGs left, {time}", self.pgs_left)
    }
}

fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{:.1} h", seconds as f64 / 3600.0),
    }
}
