//! The cluster at a glance: status, health, space, versions, log.

use crate::Answer;
use crate::Word;
use crate::text::{Table, human_bytes, utc};
use crate::upgrade::Release;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// What `nacre status` shows. [`FullStatus`](crate::full_status::FullStatus) returns more.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {}

/// The answer to `status`: health, the quorum, and a summary of each map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Overview {
    pub fsid: String,
    pub health: Findings,
    pub election_epoch: u64,
    /// Ranks of the monitors in the quorum.
    pub quorum: Vec<usize>,
    pub quorum_names: Vec<String>,
    pub quorum_leader_name: Option<String>,
    /// Seconds that the leader has led.
    pub quorum_age: u64,
    pub monmap: Mons,
    pub osdmap: Osds,
    pub fsmap: Files,
    pub pgmap: Pgs,
}

/// The monmap as `status` sums it up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mons {
    pub epoch: u64,
    pub num_mons: usize,
}

/// The osdmap as `status` sums it up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Osds {
    pub epoch: u64,
    pub num_osds: usize,
    pub num_up_osds: usize,
    pub num_in_osds: usize,
    pub num_remapped_pgs: u64,
}

/// The fsmap as `status` sums it up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Files {
    pub epoch: u64,
    pub filesystems: Vec<FileSystem>,
    /// Metadata servers without a file system.
    #[serde(rename = "up:standby")]
    pub standby: usize,
}

/// A file system and its metadata server, as `status` shows them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileSystem {
    pub id: u32,
    pub name: String,
    /// Its server; absent while nobody serves it.
    pub mds: Option<String>,
}

impl Files {
    /// One line; nothing where there are neither file systems nor servers.
    fn text(&self) -> String {
        let server = |fs: &FileSystem| match &fs.mds {
            Some(name) => format!("{} on mds.{name}", fs.name),
            None => format!("{} on no server", fs.name),
        };
        let mut parts: Vec<String> = self.filesystems.iter().map(server).collect();
        if self.standby > 0 {
            parts.push(format!("{} standing by", self.standby));
        }
        if parts.is_empty() { String::new() } else { format!("    mds: {}\n", parts.join(", ")) }
    }
}

/// All PGs as `status` sums them up: states, data, space, and the rates of clients and recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pgs {
    pub pgs_by_state: Vec<InState>,
    pub num_pgs: u64,
    pub num_pools: usize,
    pub num_objects: u64,
    pub data_bytes: u64,
    pub bytes_used: u64,
    pub bytes_avail: u64,
    pub bytes_total: u64,
    pub degraded_objects: u64,
    pub misplaced_objects: u64,
    pub unfound_objects: u64,
    pub read_bytes_sec: u64,
    pub read_op_per_sec: u64,
    pub write_bytes_sec: u64,
    pub write_op_per_sec: u64,
    pub recovering_bytes_per_sec: u64,
    pub recovering_objects_per_sec: u64,
}

/// How many PGs are in one state, such as `active+clean`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InState {
    pub state_name: String,
    pub count: u64,
}

impl Answer for Overview {
    fn text(&self) -> String {
        self.text_with("", "")
    }
}

impl Overview {
    /// `progress` has further lines about the data.
    pub(crate) fn text_with(&self, margin: &str, progress: &str) -> String {
        let (osds, pgs) = (&self.osdmap, &self.pgmap);
        let health = self.health.text();
        let mut text = format!(
            "  cluster:\n    id:     {}\n    health: {}\n",
            self.fsid,
            health.trim_end().replace('\n', "\n            ")
        );
        if !margin.is_empty() {
            text.push_str(&format!("    margin: {margin}\n"));
        }
        text.push_str(&format!(
            "\n  services:\n    mon: {} monitors, quorum {}\n    osd: {} OSDs: {} up, {} in (epoch {})\n",
            self.monmap.num_mons,
            self.quorum_names.join(","),
            osds.num_osds,
            osds.num_up_osds,
            osds.num_in_osds,
            osds.epoch,
        ));
        text.push_str(&self.fsmap.text());
        text.push_str(&format!(
            "\n  data:\n    pools:   {} pools, {} PGs\n    objects: {} objects, {}\n    usage:   {} used, {} of {} free\n",
            pgs.num_pools,
            pgs.num_pgs,
            pgs.num_objects,
            human_bytes(pgs.data_bytes),
            human_bytes(pgs.bytes_used),
            human_bytes(pgs.bytes_avail),
            human_bytes(pgs.bytes_total),
        ));
        let mut label = "    pgs:     ";
        for state in &pgs.pgs_by_state {
            text.push_str(&format!("{label}{} {}\n", state.count, state.state_name));
            label = "             ";
        }
        for (count, what) in [
            (pgs.degraded_objects, "degraded"),
            (pgs.misplaced_objects, "misplaced"),
            (pgs.unfound_objects, "unfound"),
        ] {
            if count > 0 {
                text.push_str(&format!("             {count} object copies {what}\n"));
            }
        }
        text.push_str(progress);
        let mut table = Table::new(&["", ""]);
        let mut any = false;
        for (bytes, ops, what) in [
            (pgs.read_bytes_sec, pgs.read_op_per_sec, "read"),
            (pgs.write_bytes_sec, pgs.write_op_per_sec, "written"),
            (pgs.recovering_bytes_per_sec, pgs.recovering_objects_per_sec, "recovered"),
        ] {
            if bytes + ops > 0 {
                any = true;
                table.row([
                    format!("    {}/s {what},", human_bytes(bytes)),
                    format!("{ops} a second"),
                ]);
            }
        }
        if any {
            text.push_str(&format!("\n  io:{}", table.render()));
        }
        text
    }
}

/// What is wrong with the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Health {
    /// With each thing that is concerned.
    #[serde(default)]
    pub detail: bool,
}

/// The answer to `health`, and a part of that to `status`: the checks that found something.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Findings {
    pub status: Severity,
    /// By their codes, such as `OSD_DOWN`.
    pub checks: BTreeMap<String, Finding>,
    /// The codes of the muted checks, which do not count for `status`.
    pub mutes: Vec<String>,
}

/// How bad a finding is, or the cluster's health as a whole; written in Ceph's words.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Severity {
    #[serde(rename = "HEALTH_OK")]
    Ok,
    #[serde(rename = "HEALTH_WARN")]
    Warning,
    #[serde(rename = "HEALTH_ERR")]
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Severity::Ok => "HEALTH_OK",
            Severity::Warning => "HEALTH_WARN",
            Severity::Error => "HEALTH_ERR",
        })
    }
}

/// What one health check found, and what to do about it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    pub severity: Severity,
    pub summary: Summary,
    /// What to do about it.
    pub fix: String,
    pub muted: bool,
    /// Only if it was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<Vec<Line>>,
}

/// A finding in one line, and how many things it concerns.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Summary {
    pub message: String,
    pub count: u64,
}

/// One line of a finding's detail.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Line {
    pub message: String,
}

impl Answer for Findings {
    fn text(&self) -> String {
        let mut text = format!("{}\n", self.status);
        for (code, finding) in &self.checks {
            let mark = match finding.severity {
                _ if finding.muted => "[MUTED]",
                Severity::Error => "[ERR]",
                _ => "[WRN]",
            };
            text.push_str(&format!("{mark} {code}: {}\n", finding.summary.message));
            let Some(detail) = &finding.detail else { continue };
            detail.iter().for_each(|line| text.push_str(&format!("    {}\n", line.message)));
            text.push_str(&format!("    fix: {}\n", finding.fix));
        }
        text
    }
}

/// How much space there is, and what the pools take of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Df {
    /// Ceph's clients ask for it; all is told anyhow.
    #[serde(default)]
    pub detail: bool,
}

/// The answer to `df`: the space of all OSDs, and what each pool takes of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Space {
    pub stats: Totals,
    pub pools: Vec<PoolSpace>,
}

/// The raw space of all OSDs together: every copy counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Totals {
    pub total_bytes: u64,
    pub total_avail_bytes: u64,
    pub total_used_bytes: u64,
}

/// One pool's line in the answer to `df`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PoolSpace {
    pub name: String,
    pub id: u32,
    pub stats: PoolStats,
}

/// What a pool holds, what more it could hold, and its quotas, in bytes and objects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PoolStats {
    /// Without copies.
    pub stored: u64,
    pub objects: u64,
    /// With copies.
    pub bytes_used: u64,
    pub max_avail: u64,
    /// 0 for none.
    pub quota_bytes: u64,
    pub quota_objects: u64,
}

impl Answer for Space {
    fn text(&self) -> String {
        let all = &self.stats;
        let mut raw = Table::new(&["SIZE", "FREE", "USED"]);
        raw.row([all.total_bytes, all.total_avail_bytes, all.total_used_bytes].map(human_bytes));
        let mut pools = Table::new(&["POOL", "ID", "STORED", "OBJECTS", "FREE", "QUOTA"]);
        for PoolSpace { name, id, stats } in &self.pools {
            pools.row([
                name.clone(),
                id.to_string(),
                human_bytes(stats.stored),
                stats.objects.to_string(),
                human_bytes(stats.max_avail),
                if stats.quota_bytes == 0 { "-".into() } else { human_bytes(stats.quota_bytes) },
            ]);
        }
        format!("all OSDs:\n{}\npools, before replication:\n{}", raw.render(), pools.render())
    }
}

/// The cluster's id.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Fsid {}

/// The answer to `fsid`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterId {
    pub fsid: String,
}

impl Answer for ClusterId {
    fn text(&self) -> String {
        self.fsid.clone()
    }
}

/// The version of the leading monitor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Version {}

/// The answer to `version`: that of the leading monitor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Running {
    pub version: String,
}

impl Answer for Running {
    fn text(&self) -> String {
        format!("nacre version {}", self.version)
    }
}

/// Which versions run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Versions {}

/// The answer to `versions`. A leading monitor of 0.1.0 fills in only `leader` and `osd`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AllRunning {
    pub leader: String,
    /// How many OSDs run a version.
    pub osd: BTreeMap<String, u64>,
    /// What the daemons write and speak.
    #[serde(default)]
    pub level: u32,
    /// The least that any client must know.
    #[serde(default)]
    pub client_level: u32,
    /// All monitors, and the OSDs and metadata servers that are up.
    #[serde(default)]
    pub daemons: Vec<Release>,
    /// The credentials that are connected, once for each version.
    #[serde(default)]
    pub clients: Vec<Release>,
}

impl Answer for AllRunning {
    fn text(&self) -> String {
        if self.daemons.is_empty() {
            let mut table = Table::new(&["VERSION", "DAEMONS"]);
            table.row([self.leader.clone(), "the leading monitor".into()]);
            for (version, count) in &self.osd {
                table.row([version.clone(), format!("{count} OSDs")]);
            }
            return table.render();
        }
        let mut groups: BTreeMap<(Option<u32>, Option<&str>), Vec<&str>> = BTreeMap::new();
        for one in self.daemons.iter().chain(&self.clients) {
            groups.entry((one.level, one.version.as_deref())).or_default().push(&one.name);
        }
        let (level, least) = (self.level, self.client_level);
        let mut text = format!("cluster level {level}; clients must know level {least}\n");
        for (release, names) in groups {
            text.push_str(&match release {
                (Some(level), Some(version)) => format!("\n{version} (knows level {level}):\n"),
                _ => "\nunknown:\n".into(),
            });
            text.push_str(crate::text::wrapped(&names.join(" "), 2).trim_end());
        }
        text
    }
}

/// The newest lines of the cluster log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogLast {
    pub num: Option<u64>,
    /// Only lines of at least this level.
    pub level: Option<Word<Level>>,
}

/// How grave a line of the cluster log is. As text: `debug`, `info`, `warn` or `error`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    Debug,
    Info,
    Warning,
    Error,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warning => "warn",
            Level::Error => "error",
        })
    }
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Level, String> {
        match text {
            "debug" => Ok(Level::Debug),
            "info" => Ok(Level::Info),
            "warn" | "warning" => Ok(Level::Warning),
            "error" => Ok(Level::Error),
            other => {
                let shown: String = other.chars().take(40).collect();
                Err(format!("'{shown}' is not a log level: use debug, info, warn or error"))
            }
        }
    }
}

/// The answer to `log last`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogLines(pub Vec<LogLine>);

/// One line of the cluster log; `stamp_ms` is wall time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogLine {
    pub seq: u64,
    pub stamp_ms: u64,
    pub who: String,
    pub priority: Word<Level>,
    pub message: String,
}

impl Answer for LogLines {
    fn text(&self) -> String {
        let line = |line: &LogLine| {
            format!("{} {} [{}] {}\n", utc(line.stamp_ms), line.who, line.priority, line.message)
        };
        self.0.iter().map(line).collect()
    }
}

/// Writes a line into the cluster log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Log {
    pub text: String,
}
