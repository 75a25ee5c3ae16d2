//! Following the cluster log. Its lines are numbered by the replicated state, so a position means
//! the same under every leader.

use crate::status::{LogLine, LogLines};
use serde::{Deserialize, Serialize};

/// Returns the oldest 1,000 lines whose number is at least `seq`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogFrom {
    pub seq: u64,
}

/// A reader's position: the last line that it has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cursor {
    seq: u64,
    stamp_ms: u64,
}

/// What a reader learns from a reply.
#[derive(Clone, Debug)]
pub enum Event {
    Line(LogLine),
    /// This many lines were trimmed before they were read.
    Missed(u64),
    /// The monitors were recovered from an older state. Reading continues from their first line.
    Reset,
}

impl Cursor {
    /// The position after this line.
    pub fn after(line: &LogLine) -> Cursor {
        Cursor { seq: line.seq, stamp_ms: line.stamp_ms }
    }

    /// The next request. It includes the last line, to detect that the log was replaced.
    pub fn request(&self) -> LogFrom {
        LogFrom { seq: self.seq }
    }

    /// Takes the reply to [`Cursor::request`], or to an unfiltered `log last`.
    pub fn advance(&mut self, LogLines(lines): LogLines) -> Vec<Event> {
        let differs = |line: &LogLine| line.seq == self.seq && line.stamp_ms != self.stamp_ms;
        if lines.last().map_or(0, |line| line.seq) < self.seq || lines.iter().any(differs) {
            *self = Cursor::default();
            return vec![Event::Reset];
        }
        let mut events = Vec::new();
        for line in lines {
            match line.seq.saturating_sub(self.seq) {
                0 => continue,
                1 => {}
                step => events.push(Event::Missed(step - 1)),
            }
            *self = Cursor::after(&line);
            events.push(Event::Line(line));
        }
        events
    }
}
