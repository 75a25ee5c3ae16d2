//! The lines of the cluster log that the monitors read back, for `explain` and `audit ls`.
//!
//! The log stores only text, and monitors of earlier releases write it too. So this wording is a
//! stored format: writers take it from here, only this file parses it, and it never changes.

use nacre_types::OsdId;
use nacre_types::wording::Phrase;
use std::fmt::Display;

// Each of these follows an OSD's name and a space.
pub(crate) const UP: &str = "is up at ";
pub(crate) const STOPPING: &str = "goes down in order: ";
pub(crate) const RESTARTED: &str = "goes down: it has been restarted";
pub(crate) const MARKED_DOWN: &str = "is marked down: ";
pub(crate) const MARKED_OUT: &str = "is marked out";

// These are in the reason that follows `MARKED_DOWN`.
pub(crate) const REFUSES: &str = "refuses connections";
pub(crate) const NO_REPORT: &str = "no report";

pub(crate) const FULL: &str = "the cluster is full: ";
const DID: &str = " did '";

/// Why an OSD went down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DownKind {
    Stopped,
    DiskFailed,
    Ended,
    Restarted,
    Refused,
    NoReport,
    Silent,
    ByHand,
}

impl DownKind {
    /// Classifies the reason that an OSD gave for stopping.
    pub fn of_own_reason(reason: &str) -> DownKind {
        if Phrase::StoppedInOrder.strip(reason).is_some() {
            DownKind::Stopped
        } else if Phrase::StoreFailed.strip(reason).is_some() {
            DownKind::DiskFailed
        } else {
            DownKind::Ended
        }
    }

    /// The value of `kind` in the reply to `explain`.
    pub fn code(self) -> &'static str {
        match self {
            DownKind::Stopped => "stopped",
            DownKind::DiskFailed => "disk_failed",
            DownKind::Ended => "ended",
            DownKind::Restarted => "restarted",
            DownKind::Refused => "refused",
            DownKind::NoReport => "no_report",
            DownKind::Silent => "silent",
            DownKind::ByHand => "by_hand",
        }
    }
}

/// A change of an OSD's state that a monitor has logged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OsdChange {
    Up,
    Down(DownKind),
    Out,
}

impl OsdChange {
    /// The change that a line reports for this OSD, and the line without the OSD's name.
    pub fn parse(line: &str, id: OsdId) -> Option<(OsdChange, &str)> {
        let rest = line.strip_prefix(&format!("{id} "))?;
        let change = if rest.starts_with(UP) {
            OsdChange::Up
        } else if rest.starts_with(MARKED_OUT) {
            OsdChange::Out
        } else if rest.starts_with(RESTARTED) {
            OsdChange::Down(DownKind::Restarted)
        } else if let Some(reason) = rest.strip_prefix(STOPPING) {
            OsdChange::Down(DownKind::of_own_reason(reason))
        } else {
            OsdChange::Down(match rest.strip_prefix(MARKED_DOWN)? {
                reason if reason.contains(REFUSES) => DownKind::Refused,
                reason if reason.starts_with(NO_REPORT) => DownKind::NoReport,
                _ => DownKind::Silent,
            })
        };
        Some((change, rest))
    }
}

/// Whether the monitors set the flag `full` with this line.
pub(crate) fn reports_full(line: &str) -> bool {
    line.starts_with(FULL)
}

/// A command that the monitors ran.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Audited<'a> {
    pub who: &'a str,
    pub command: &'a str,
    pub arguments: &'a str,
}

impl Audited<'_> {
    /// Formats the line. Each of the `arguments` has a space in front.
    pub fn line(who: impl Display, command: &str, arguments: &str) -> String {
        format!("{who}{DID}{command}'{arguments}")
    }

    pub fn parse(line: &str) -> Option<Audited<'_>> {
        let (who, rest) = line.split_once(DID)?;
        let (command, arguments) = rest.split_once('\'')?;
        Some(Audited { who, command, arguments: arguments.trim_start() })
    }

    /// Whether this is `command`, and its arguments include the OSD.
    pub fn names_osd(&self, command: &str, id: OsdId) -> bool {
        let number = id.0.to_string();
        let mut numbers = self.arguments.split(|c: char| !c.is_ascii_digit());
        self.command == command && numbers.any(|word| word == number)
    }

    pub fn sets_flag(&self, flag: &str) -> bool {
        self.command == "osd set" && self.arguments.starts_with(&format!("key=\"{flag}\""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_admin::fs_clients::{LOSS_PREFIX, LOSSES_CLEARED};

    #[test]
    fn the_lines_of_releases_about_osds_are_recognized() {
        let parse = |rest| OsdChange::parse(&format!("osd.2 {rest}"), OsdId(2)).map(|one| one.0);
        for (text, code) in [
            ("goes down in order: stopped in order", "stopped"),
            ("goes down in order: the store has failed: write error", "disk_failed"),
            ("goes down in order: osd.2 was removed from the cluster", "ended"),
            ("goes down: it has been restarted", "restarted"),
            ("is marked down: osd.2 refuses connections, say osd.0, osd.1", "refused"),
            ("is marked down: osd.2 does not answer, say osd.0, osd.1", "silent"),
            ("is marked down: no report from it for 900 s", "no_report"),
        ] {
            let Some(OsdChange::Down(kind)) = parse(text) else { panic!("{text}") };
            assert_eq!(kind.code(), code);
        }
        assert_eq!(parse("is marked out: down for 600 s"), Some(OsdChange::Out));
        assert_eq!(parse("is up at 10.0.0.1:6800 on host a"), Some(OsdChange::Up));
        assert_eq!(parse("cannot boot: no room"), None);
        assert_eq!(OsdChange::parse("osd.21 is marked out", OsdId(2)), None);
    }

    #[test]
    fn the_audit_names_osds_and_flags() {
        let line = Audited::line("client.admin", "osd down", " ids=[2,13]");
        assert_eq!(line, "client.admin did 'osd down' ids=[2,13]");
        let down = Audited::parse(&line).unwrap();
        assert!(down.names_osd("osd down", OsdId(13)) && !down.names_osd("osd down", OsdId(3)));
        assert!(!down.names_osd("osd out", OsdId(13)));
        let set = Audited::parse("client.admin did 'osd set' key=\"noout\"").unwrap();
        assert!(set.who == "client.admin" && set.sets_flag("noout") && !set.sets_flag("noin"));
    }

    #[test]
    fn other_lines_keep_their_wording() {
        assert!(reports_full("the cluster is full: osd.0 is at 95.0 %; deletes still work"));
        assert_eq!(LOSS_PREFIX, "data loss: ");
        assert_eq!(LOSSES_CLEARED, "acknowledged all data loss reports of file systems");
    }
}
