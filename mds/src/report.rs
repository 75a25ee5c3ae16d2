//! Delivers a server's problems and cluster log lines to the monitors, apart from its beacons.
//!
//! The monitors do not acknowledge log lines, so the server reads the log back and sends again what
//! is missing. That works with monitors of every version. Older ones refuse the problem reports;
//! they then only lack those health checks.

use crate::attend::Log;
use crate::machine::Problems;
use crate::metrics::Metrics;
use nacre_admin::fs::Report;
use nacre_admin::status::{Level, LogLast};
use nacre_admin::text::printable;
use nacre_client::{Beacons, Cluster, OpError};
use nacre_types::Instant;
use nacre_wire::messages::{LogLevel, LogLine};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

/// How often the server looks for something to send, and how long it gives a line to be committed.
const PERIOD: Duration = Duration::from_millis(500);
/// How often it repeats an unchanged report. The monitors forget one after 15 s.
const REPEAT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Lines that wait for the monitors. Further ones are only in the server's own log.
const QUEUED_LINES_MAX: usize = 10_000;
/// Lines in one message: the monitors ignore any beyond.
const MESSAGE_LINES_MAX: usize = 100;
/// Below the monitors' limit, so that they store a line unchanged.
const LINE_BYTES_MAX: usize = 1_950;
/// Lines that are read back: the most that the monitors return.
const READ_LINES: u64 = 1_000;
/// How often they are read back before the server sends them again.
const READS_MAX: u32 = 6;

/// What one file system has to report.
#[derive(Default)]
struct Status {
    problems: Problems,
    /// Since when it cannot be served, and why.
    failure: Option<(Instant, String)>,
}

/// Shared by all file systems of one server instance.
pub(crate) struct Reporter {
    log: Log,
    pub metrics: Rc<Metrics>,
    lines: RefCell<VecDeque<LogLine>>,
    statuses: RefCell<BTreeMap<u32, Status>>,
}

impl Reporter {
    pub fn new(log: Log, metrics: Rc<Metrics>) -> Reporter {
        Reporter { log, metrics, lines: RefCell::default(), statuses: RefCell::default() }
    }

    /// Writes to the server's own log.
    pub fn log(&self, level: LogLevel, text: &str) {
        (self.log)(level, text);
    }

    /// Writes a warning or an error to the server's own log and to the cluster log.
    pub fn cluster_log(&self, level: LogLevel, text: &str) {
        self.log(level, text);
        let mut lines = self.lines.borrow_mut();
        if lines.len() < QUEUED_LINES_MAX {
            // The monitors replace a time in the future with their own.
            let (at_ms, level) = (u64::MAX, (level as i32).max(LogLevel::Warning as i32));
            let text = printable(text, LINE_BYTES_MAX);
            lines.push_back(LogLine { at_ms, level, text, ..LogLine::default() });
        }
    }

    pub fn set_problems(&self, fs: u32, problems: Problems) {
        self.statuses.borrow_mut().entry(fs).or_default().problems = problems;
    }

    /// Records that a file system cannot be served. Only the start of a failure is logged.
    pub fn fail(&self, fs: u32, name: &str, now: Instant, why: &str) {
        let text = format!("file system '{name}' cannot be served: {why}");
        let since = self.failure(fs).map(|(since, _)| since);
        if since.is_none() {
            self.cluster_log(LogLevel::Error, &text);
        }
        self.statuses.borrow_mut().entry(fs).or_default().failure =
            Some((since.unwrap_or(now), text));
    }

    pub fn recover(&self, fs: u32) {
        self.statuses.borrow_mut().entry(fs).or_default().failure = None;
    }

    /// Since when a file system cannot be served, and why.
    pub fn failure(&self, fs: u32) -> Option<(Instant, String)> {
        self.statuses.borrow().get(&fs)?.failure.clone()
    }

    /// The server no longer has this file system.
    pub fn forget(&self, fs: u32) {
        self.statuses.borrow_mut().remove(&fs);
        self.metrics.forget(fs);
    }

    /// Sends what there is to send, until it is dropped.
    pub async fn run(&self, cluster: &Cluster, beacons: &Beacons) -> Infallible {
        let empty = Report { instance: cluster.client_id().number, ..Report::default() };
        let (mut sent, mut sent_at) = (empty.clone(), cluster.now());
        loop {
            cluster.sleep(PERIOD).await;
            let report = self.report(empty.clone());
            if report != sent || report != empty && cluster.now() >= sent_at + REPEAT {
                // A lost report is repeated or expires, so its result does not matter.
                let _ = cluster.ask_within(&report, REQUEST_TIMEOUT).await;
                (sent, sent_at) = (report, cluster.now());
            }
            // After an error the lines stay queued. Failing beacons show the cause.
            let _ = self.deliver_lines(cluster, beacons).await;
        }
    }

    fn report(&self, mut report: Report) -> Report {
        for status in self.statuses.borrow().values() {
            report.failed.extend(status.failure.iter().map(|(_, text)| text.clone()));
            report.unfenced.extend_from_slice(&status.problems.unfenced);
            report.unreleased.extend_from_slice(&status.problems.unreleased);
            report.damaged.extend_from_slice(&status.problems.damaged);
        }
        for items in
            [&mut report.failed, &mut report.unfenced, &mut report.unreleased, &mut report.damaged]
        {
            items.truncate(MESSAGE_LINES_MAX);
        }
        report
    }

    /// Sends the oldest lines, and dequeues those that the log has gained since. A line may be
    /// logged twice if the monitors are slow.
    async fn deliver_lines(&self, cluster: &Cluster, beacons: &Beacons) -> Result<(), OpError> {
        let lines: Vec<LogLine> =
            self.lines.borrow().iter().take(MESSAGE_LINES_MAX).cloned().collect();
        if lines.is_empty() {
            return Ok(());
        }
        let newest = LogLast { num: Some(1), level: None };
        let before = cluster.ask_within(&newest, REQUEST_TIMEOUT).await?;
        let after_seq = before.0.last().map_or(0, |line| line.seq);
        beacons.send_log(lines);
        let warnings = LogLast { num: Some(READ_LINES), level: Some(Level::Warning.into()) };
        let me = cluster.entity().to_string();
        for _ in 0..READS_MAX {
            cluster.sleep(PERIOD).await;
            let logged = cluster.ask_within(&warnings, REQUEST_TIMEOUT).await?.0;
            let mut queued = self.lines.borrow_mut();
            let count = queued.len();
            for line in logged.iter().filter(|line| line.seq > after_seq && line.who == me) {
                queued.pop_front_if(|first| first.text == line.message);
            }
            if queued.len() < count {
                break;
            }
        }
        Ok(())
    }
}
