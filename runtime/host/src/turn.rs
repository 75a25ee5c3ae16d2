//! Lets one machine at a time restart its daemons.
//!
//! The lock is a series of lines in the cluster log, which monitors of every release keep in one
//! order. A machine has its turn if no other one had it when its own line was written.

use nacre_admin::status::{Log, LogLast, LogLine};
use nacre_console::Context;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

// Machines of other releases read these lines, so their wording never changes.
const RESTARTING: &str = "host restart is running on the machine of ";
const ENDED: &str = "host restart has ended on the machine of ";
const RENEW_AFTER: Duration = Duration::from_secs(30);
/// A machine that has written no line for this long has lost its turn.
const EXPIRY_MS: u64 = 180_000;
const LINES_READ: u64 = 1000;

/// Ends when it is dropped.
pub struct Turn<'a> {
    context: &'a Context,
    /// A daemon's name, which no other machine has.
    label: String,
    written: Option<Instant>,
}

impl<'a> Turn<'a> {
    pub fn new(context: &'a Context, label: String) -> Turn<'a> {
        Turn { context, label, written: None }
    }

    /// Takes the turn, or returns the machine that has it.
    pub fn take(&mut self) -> anyhow::Result<Option<String>> {
        // This machine's clock only saves lines. The decision below is by the monitors' clock.
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
        if let Some(other) = holder(&self.lines()?, &self.label, now_ms) {
            return Ok(Some(other));
        }
        self.write()?;
        let (lines, own) = (self.lines()?, format!("{RESTARTING}{}", self.label));
        let other = match lines.iter().rposition(|line| line.message == own) {
            Some(at) => holder(&lines[..at], &self.label, lines[at].stamp_ms),
            None => Some("an unknown daemon".into()),
        };
        if other.is_some() {
            self.end();
        }
        Ok(other)
    }

    /// Keeps the turn, if it was taken.
    pub fn renew(&mut self) -> anyhow::Result<()> {
        let age = self.written.map_or(Duration::ZERO, |at| at.elapsed());
        anyhow::ensure!(
            age + RENEW_AFTER < Duration::from_millis(EXPIRY_MS),
            "the monitors were out of reach for so long that another machine may be restarting \
             now: run this command again"
        );
        if age >= RENEW_AFTER {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> anyhow::Result<()> {
        self.context.ask(&Log { text: format!("{RESTARTING}{}", self.label) })?;
        self.written = Some(Instant::now());
        Ok(())
    }

    fn end(&mut self) {
        if self.written.take().is_some() {
            // If this fails, the turn expires.
            let _ = self.context.ask(&Log { text: format!("{ENDED}{}", self.label) });
        }
    }

    fn lines(&self) -> anyhow::Result<Vec<LogLine>> {
        Ok(self.context.ask(&LogLast { num: Some(LINES_READ), level: None })?.0)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.end();
    }
}

/// A machine other than `own` that has its turn after these lines.
fn holder(lines: &[LogLine], own: &str, now_ms: u64) -> Option<String> {
    let mut running: BTreeMap<&str, u64> = BTreeMap::new();
    for line in lines {
        if let Some(label) = line.message.strip_prefix(RESTARTING) {
            running.insert(label, line.stamp_ms);
        } else if let Some(label) = line.message.strip_prefix(ENDED) {
            running.remove(label);
        }
    }
    let holds = |&(label, at_ms): &(&str, u64)| label != own && now_ms < at_ms + EXPIRY_MS;
    running.into_iter().find(holds).map(|(label, _)| label.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_admin::status::Level;

    #[test]
    fn the_lines_are_what_releases_write() {
        assert_eq!(RESTARTING, "host restart is running on the machine of ");
        assert_eq!(ENDED, "host restart has ended on the machine of ");
    }

    #[test]
    fn a_turn_lasts_until_it_ends_or_expires() {
        let line = |stamp_ms, prefix: &str, label: &str| LogLine {
            seq: 0,
            stamp_ms,
            who: "client.admin".into(),
            priority: Level::Info.into(),
            message: format!("{prefix}{label}"),
        };
        let lines = [line(0, RESTARTING, "a"), line(9, RESTARTING, "a"), line(10, ENDED, "a")];
        assert_eq!(holder(&lines[..2], "b", EXPIRY_MS).as_deref(), Some("a"));
        assert_eq!(holder(&lines[..2], "a", 10), None, "its own earlier attempt");
        assert_eq!(holder(&lines[..1], "b", EXPIRY_MS), None);
        assert_eq!(holder(&lines, "b", 10), None);
    }
}
