//! Jobs that keep a second copy current, and the remotes that they copy to or from.
//!
//! The monitors store both, and the leader starts `nacre job run` when a job is due. A run can be
//! killed at any time, and can overlap with another while the leader changes.

use crate::text::{Table, printable};
use crate::{Answer, Word};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// What a job does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[non_exhaustive]
pub enum Kind {
    #[default]
    Backup,
    /// Reads a part of a backup repository.
    Verify,
    /// Mirrors images and subvolumes between clusters.
    Mirror,
    /// Replicates buckets to an S3 store.
    Replication,
}

impl Kind {
    pub const ALL: &[Kind] = &[Kind::Backup, Kind::Verify, Kind::Mirror, Kind::Replication];

    /// Whether its process stays, keeps the interval itself, and reports after each round.
    pub fn is_continuous(self) -> bool {
        self == Kind::Mirror
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Backup => "backup",
            Kind::Verify => "verify",
            Kind::Mirror => "mirror",
            Kind::Replication => "replication",
        })
    }
}

/// The name of a job or a remote, written `KIND/NAME`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[non_exhaustive]
pub struct Id {
    pub kind: Kind,
    pub name: String,
}

impl Id {
    /// The monitors check the name.
    pub fn new(kind: Kind, name: &str) -> Id {
        Id { kind, name: name.into() }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

impl FromStr for Id {
    type Err = String;

    fn from_str(text: &str) -> Result<Id, String> {
        let (kind, name) = text.split_once('/').unwrap_or_default();
        let kind = Kind::ALL.iter().find(|known| known.to_string() == kind);
        let kind = kind.ok_or("write backup/NAME, verify/NAME, mirror/NAME or replication/NAME")?;
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        if !is_plain || !(1..=100).contains(&name.len()) {
            return Err("a name has 1 to 100 ASCII letters, digits, '.', '_' or '-'".into());
        }
        Ok(Id::new(*kind, name))
    }
}

/// Stores or replaces a backup repository, a peer cluster or an S3 store.
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Remote {
    pub id: Word<Id>,
    /// Where it is. Listings and the audit log show this.
    pub address: String,
    /// Up to 32 KiB in a format of the kind's choice. Only [`GetRemote`] returns it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub secret: String,
}

impl Remote {
    pub fn new(id: Id, address: String, secret: String) -> Remote {
        Remote { id: Word(id), address, secret }
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.id, self.address)
    }
}

impl Answer for Remote {}
impl Answer for Vec<Remote> {}

macro_rules! commands_with_id {
    ($($(#[$doc:meta])* $name:ident)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Serialize, Deserialize)]
        #[non_exhaustive]
        pub struct $name {
            pub id: Word<Id>,
        }

        impl $name {
            pub fn new(id: Id) -> $name {
                $name { id: Word(id) }
            }
        }
    )*};
}

commands_with_id! {
    /// Returns a remote with its secret.
    GetRemote
    /// Removes a remote that no job uses.
    RmRemote
    /// Removes a job, and stops its run.
    Rm
    /// Stops a job's run, and starts no other.
    Pause
    /// Ends a pause, and makes the job due.
    Start
}

/// Lists the remotes without their secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LsRemotes {}

/// Adds or replaces a job. It runs with the sender's rights.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Add {
    pub id: Word<Id>,
    /// The remote that it needs.
    pub remote: Option<Word<Id>>,
    /// Up to 8 KiB in a format of the kind's choice, without secrets.
    pub spec: String,
    /// Intervals count from a Monday at midnight UTC. The first run starts at once.
    pub every_seconds: u64,
    /// Delays the start of each interval.
    #[serde(default)]
    pub offset_seconds: u64,
    #[serde(default)]
    pub paused: bool,
}

impl Add {
    pub fn new(id: Id, remote: Option<Id>, spec: String, every_seconds: u64) -> Add {
        Add { id: Word(id), remote: remote.map(Word), spec, every_seconds, ..Add::default() }
    }
}

/// Lists the jobs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ls {}

/// What a run has achieved.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// Everything that the job covers is copied as of this time. Absent if it has not advanced.
    pub point_ms: Option<u64>,
    /// One line, such as `3 images, 120 MiB sent`.
    pub summary: String,
    /// One line for each thing that failed.
    pub problems: Vec<String>,
    /// The mirrors whose lineages have parted. Absent if the run could not compare them.
    pub split_brains: Option<u64>,
}

/// Records the progress or the end of a run. Each is a commit of the monitors.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    pub id: Word<Id>,
    /// The run's [`Job::listed_ms`].
    pub started_ms: u64,
    pub finished: bool,
    pub text: String,
    pub error: Option<String>,
    pub point_ms: Option<u64>,
    pub split_brains: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Job {
    #[serde(flatten)]
    pub rules: Add,
    pub owner: String,
    /// The leader's time at this listing.
    pub listed_ms: u64,
    /// The last [`Outcome::point_ms`].
    pub point_ms: Option<u64>,
    /// The summary of the last run.
    pub summary: String,
    /// Present while a run reports progress.
    pub progress: Option<String>,
    pub problem: Option<String>,
    pub late: bool,
    pub split_brains: u64,
}

impl Job {
    /// The report of a run that is under way. Send one at most every 10 seconds.
    pub fn progress_report(&self, text: String) -> Report {
        Report { id: self.rules.id.clone(), started_ms: self.listed_ms, text, ..Report::default() }
    }

    pub fn final_report(&self, outcome: Outcome) -> Report {
        let Outcome { point_ms, summary, problems, split_brains } = outcome;
        let error = problems.first().map(|first| match problems.len() {
            1 => printable(first, TEXT_BYTES_MAX),
            count => printable(&format!("{count} failures, first {first}"), TEXT_BYTES_MAX),
        });
        Report { finished: true, error, point_ms, split_brains, ..self.progress_report(summary) }
    }

    /// The age of the copy, which for a mirror is its lag.
    pub fn age_seconds(&self) -> Option<u64> {
        self.point_ms.map(|point_ms| self.listed_ms.saturating_sub(point_ms) / 1000)
    }

    pub fn is_healthy(&self) -> bool {
        self.problem.is_none() && !self.late && self.split_brains == 0
    }

    pub fn state(&self) -> &'static str {
        match self {
            Job { split_brains: 1.., .. } => "split brain",
            Job { rules: Add { paused: true, .. }, .. } => "paused",
            Job { problem: Some(_), .. } => "failed",
            Job { late: true, .. } => "late",
            Job { progress: Some(_), .. } => "running",
            Job { point_ms: None, .. } => "starting",
            _ => "ok",
        }
    }
}

/// The monitors cut the texts of a report to this length.
pub const TEXT_BYTES_MAX: usize = 600;

impl Answer for Vec<Job> {
    fn text(&self) -> String {
        if self.is_empty() {
            return "No jobs.".into();
        }
        let mut table = Table::new(&["JOB", "EVERY", "AGE OF COPY", "STATE", "DETAIL"]);
        let mut problems = String::new();
        for job in self {
            table.row([
                job.rules.id.to_string(),
                duration(job.rules.every_seconds),
                job.age_seconds().map_or("-".into(), duration),
                job.state().into(),
                job.progress.as_ref().unwrap_or(&job.summary).clone(),
            ]);
            problems.extend(job.problem.iter().map(|why| format!("\n{}: {why}", job.rules.id)));
        }
        table.render() + &problems
    }
}

/// The jobs of one kind in `status`, which tenants can read too.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    pub kind: String,
    pub jobs: usize,
    /// Jobs that fail, are late or have found a split brain.
    pub unhealthy: usize,
    /// The age of the oldest copy. Absent while a job has none.
    pub age_seconds: Option<u64>,
}

impl Summary {
    pub fn of(all: &[Job]) -> Vec<Summary> {
        let summarize = |kind: &Kind| {
            let jobs = || all.iter().filter(|job| job.rules.id.kind == *kind);
            Some(Summary {
                kind: kind.to_string(),
                jobs: jobs().count(),
                unhealthy: jobs().filter(|job| !job.is_healthy()).count(),
                age_seconds: jobs().min_by_key(|job| job.point_ms)?.age_seconds(),
            })
        };
        Kind::ALL.iter().filter_map(summarize).collect()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.age_seconds {
            Some(age) => write!(f, "{} is {} old", self.kind, duration(age))?,
            None => write!(f, "{} has not completed yet", self.kind)?,
        }
        match self.unhealthy {
            0 => Ok(()),
            count => write!(f, "; unhealthy jobs: {count} of {}", self.jobs),
        }
    }
}

/// Seconds in their two largest units, such as `1h30m`.
pub fn duration(seconds: u64) -> String {
    let (large, unit, small, small_unit) = match seconds {
        86_400.. => (seconds / 86_400, 'd', seconds / 3_600 % 24, 'h'),
        3_600.. => (seconds / 3_600, 'h', seconds / 60 % 60, 'm'),
        60.. => (seconds / 60, 'm', seconds % 60, 's'),
        _ => (seconds, 's', 0, 's'),
    };
    if small == 0 { format!("{large}{unit}") } else { format!("{large}{unit}{small}{small_unit}") }
}
