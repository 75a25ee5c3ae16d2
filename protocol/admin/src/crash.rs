//! Crash reports of daemons and gateways.

use crate::Answer;
use crate::text::{Table, printable, utc};
use serde::{Deserialize, Serialize};

/// A [`Report::bounded`] has less text than this.
pub const REPORT_BYTES_MAX: usize = 32 << 10;
const BACKTRACE_BYTES_MAX: usize = 12 << 10;
const LOG_BYTES_MAX: usize = 16 << 10;
const MESSAGE_BYTES_MAX: usize = 2_000;
const LINE_BYTES_MAX: usize = 500;
const NAME_BYTES_MAX: usize = 100;

/// What a process says about its crash. As a command, it submits the report; a repeat has no effect.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// 1 to 64 letters, digits and `-`.
    pub crash_id: String,
    pub timestamp_ms: u64,
    /// The command that ran, such as `daemon osd` or `s3 serve`.
    pub process_name: String,
    pub utsname_hostname: String,
    pub version: String,
    pub message: String,
    /// The innermost frame first.
    pub backtrace: Vec<String>,
    /// The last lines of the process's log, the oldest first.
    pub log: Vec<String>,
}

impl Report {
    /// Whether the ID is safe as a file name and as a word of a command line.
    pub fn has_valid_id(&self) -> bool {
        let id = &self.crash_id;
        id.len() <= 64
            && id.starts_with(|c: char| c.is_ascii_alphanumeric())
            && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    }

    /// Escapes control characters, and drops the outermost frames and oldest lines that do not fit.
    pub fn bounded(&self) -> Report {
        let mut log = first_lines(self.log.iter().rev(), LOG_BYTES_MAX);
        log.reverse();
        Report {
            crash_id: printable(&self.crash_id, NAME_BYTES_MAX),
            timestamp_ms: self.timestamp_ms,
            process_name: printable(&self.process_name, NAME_BYTES_MAX),
            utsname_hostname: printable(&self.utsname_hostname, NAME_BYTES_MAX),
            version: printable(&self.version, NAME_BYTES_MAX),
            message: printable(&self.message, MESSAGE_BYTES_MAX),
            backtrace: first_lines(self.backtrace.iter(), BACKTRACE_BYTES_MAX),
            log,
        }
    }
}

fn first_lines<'a>(lines: impl Iterator<Item = &'a String>, mut room: usize) -> Vec<String> {
    let fit = |line: &String| {
        let line = printable(line, LINE_BYTES_MAX);
        room = room.checked_sub(line.len() + 1)?;
        Some(line)
    };
    lines.map_while(fit).collect()
}

/// Lists the reports that the monitors keep.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {
    /// Only those that are not archived.
    #[serde(default)]
    pub new: bool,
}

/// The reply to [`Ls`], the oldest first, with empty backtraces and logs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Crashes(pub Vec<Crash>);

impl Answer for Crashes {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "No crash reports.".into();
        }
        let mut table = Table::new(&["ID", "ENTITY", "PROCESS", "NEW", "MESSAGE"]);
        for Crash { entity_name, archived, report } in &self.0 {
            let new = if *archived { "no" } else { "yes" };
            let message = printable(&report.message, 36);
            let process = format!("{} on {}", report.process_name, report.utsname_hostname);
            table.row([report.crash_id.clone(), entity_name.clone(), process, new.into(), message]);
        }
        table.render()
    }
}

/// Returns one whole report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Info {
    pub id: String,
}

/// The reply to [`Info`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Crash {
    /// The authenticated entity that submitted the report.
    pub entity_name: String,
    pub archived: bool,
    #[serde(flatten)]
    pub report: Report,
}

impl Answer for Crash {
    fn text(&self) -> String {
        let report = &self.report;
        let mut text = format!(
            "id:      {}{}\ntime:    {} UTC\nentity:  {}\nprocess: nacre {}\nhost:    {}\nversion: {}\nmessage: {}\n",
            report.crash_id,
            if self.archived { " (archived)" } else { "" },
            utc(report.timestamp_ms),
            self.entity_name,
            report.process_name,
            report.utsname_hostname,
            report.version,
            report.message,
        );
        for (title, lines) in [("backtrace", &report.backtrace), ("last log lines", &report.log)] {
            if !lines.is_empty() {
                text.push_str(&format!("\n{title}:\n"));
                text.extend(lines.iter().map(|line| format!("  {line}\n")));
            }
        }
        text
    }
}

/// Acknowledges one report, so that it no longer raises `RECENT_CRASH`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Archive {
    pub id: String,
}

/// Acknowledges all reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ArchiveAll {}
