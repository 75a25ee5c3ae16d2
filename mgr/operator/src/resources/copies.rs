//! A pool's `mirroring`, and the kinds for mirrors and backups that [`Kind`](super::Kind) lacks.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::parse::{deserialize, remove_nulls};
use super::{Invalid, rook};

pub(crate) const BACKUP_SCHEDULE: &str = "BackupSchedule";
pub(crate) const RBD_MIRROR: &str = "CephRBDMirror";

/// Mirroring to the pool of the same name in another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct MirroringSpec {
    /// Mirror the pool, and write the token for its peer to the Secret `pool-peer-token-NAME`.
    enabled: bool,
    /// `image`, the default, mirrors the volumes that have a VolumeReplication. `pool` mirrors all.
    mode: Option<String>,
    /// How often changes are copied. The shortest interval counts. Default: every minute.
    snapshot_schedules: Vec<SnapshotSchedule>,
    /// The other cluster.
    peers: Peers,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SnapshotSchedule {
    /// A number and `s`, `m`, `h` or `d`.
    interval: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Peers {
    /// One Secret, with the peer's token under the key `token`.
    secret_names: Vec<String>,
}

/// The valid `mirroring` of a pool that has it enabled.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mirroring {
    /// Whether every image of the pool is mirrored.
    pub all: bool,
    pub every_seconds: u64,
    /// The Secret with the peer's token.
    pub peer_secret: Option<String>,
}

impl MirroringSpec {
    pub(super) fn validated(&self) -> Result<Mirroring, Invalid> {
        let invalid =
            |field: &str, reason| Err(Invalid::at(&format!("spec.mirroring.{field}"), reason));
        let all = match self.mode.as_deref() {
            _ if !self.enabled => return invalid("enabled", "set it to true or false"),
            None | Some("image") => false,
            Some("pool") => true,
            Some(_) => return invalid("mode", "use image or pool"),
        };

        let peer_secret = match &self.peers.secret_names[..] {
            [] => None,
            [name] if is_name(name) => Some(name.clone()),
            _ => {
                let reason = "a pool has one peer; give the name of one Secret";
                return invalid("peers.secretNames", reason);
            }
        };

        let path = "spec.mirroring.snapshotSchedules";
        let intervals = self.snapshot_schedules.iter().map(|one| seconds(path, &one.interval));
        let shortest = intervals.collect::<Result<Vec<_>, _>>()?.into_iter().min();
        Ok(Mirroring { all, every_seconds: shortest.unwrap_or(60), peer_secret })
    }
}

/// Scheduled backups to a repository in restic's format. Deleting the resource keeps the backups.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct BackupScheduleSpec {
    /// `s3:https://HOST/BUCKET/PREFIX`. It is created if it does not exist, and cannot be changed.
    pub repository: String,
    /// Name of a Secret with `RESTIC_PASSWORD`, `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and
    /// optionally a private CA as `ca.crt` and `AWS_DEFAULT_REGION`.
    pub secret_name: String,
    /// What to back up, such as `image:POOL/NAME`, `fs:NAME` or `bucket:NAME`. Default: the whole
    /// cluster.
    pub sources: Vec<String>,
    /// Time between backups: a number and `m`, `h` or `d`.
    pub interval: String,
    /// Which backups to keep.
    pub retention: Retention,
}

/// Which backups to keep.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Retention {
    /// Number of the newest backups to keep. At least one of the four numbers must be set.
    pub last: u32,
    /// Number of days for which to keep the last backup.
    pub daily: u32,
    /// The same for weeks.
    pub weekly: u32,
    /// The same for months.
    pub monthly: u32,
}

impl BackupScheduleSpec {
    /// Parses and validates the value of an object's `spec`.
    pub fn parse(spec: &Value) -> Result<Self, Invalid> {
        let mut spec = spec.clone();
        remove_nulls(&mut spec);
        let spec: Self = deserialize("spec", spec)?;
        if !spec.repository.starts_with("s3:") {
            let reason = "pods have no lasting directory; write s3:https://HOST/BUCKET";
            return Err(Invalid::at("spec.repository", reason));
        } else if !is_name(&spec.secret_name) {
            return Err(Invalid::at("spec.secretName", "give the name of a Secret"));
        }
        let Retention { last, daily, weekly, monthly } = spec.retention;
        if [last, daily, weekly, monthly] == [0; 4] {
            return Err(Invalid::at("spec.retention", "keep at least one backup"));
        }
        spec.every_seconds().map(|_| spec)
    }

    /// The interval.
    pub fn every_seconds(&self) -> Result<u64, Invalid> {
        seconds("spec.interval", &self.interval)
    }
}

/// Checks the spec of a `CephRBDMirror`, and returns its fields, none of which has an effect.
pub(crate) fn check_rbd_mirror(spec: &Value) -> Result<Vec<String>, Invalid> {
    let given = spec.as_object().into_iter().flatten().filter(|(_, value)| !rook::is_off(value));
    let check = |(name, _): (&String, _)| match name.as_str() {
        "count" | "placement" | "annotations" | "labels" | "resources" | "priorityClassName" => {
            Ok(format!("spec.{name}: {}", rook::NO_MIRROR_DAEMON))
        }
        "peers" => Err(Invalid::at("spec.peers", "move it to the pool's spec.mirroring.peers")),
        _ => Err(Invalid::at(&format!("spec.{name}"), "unknown field; remove it")),
    };
    given.map(check).collect()
}

/// The name becomes part of a URL.
fn is_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c))
}

fn seconds(path: &str, interval: &str) -> Result<u64, Invalid> {
    let seconds = match interval.strip_suffix('d') {
        Some(days) => days.parse::<u32>().ok().and_then(|days| days.checked_mul(86_400)),
        None => rook::seconds(interval),
    };
    let seconds = seconds.filter(|&seconds| seconds > 0).map(u64::from);
    seconds.ok_or_else(|| Invalid::at(path, "use an interval such as 5m, 12h or 1d"))
}
