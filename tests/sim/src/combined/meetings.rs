//! Counts the runs of a sweep in which a mode met another mode, a workload or another fault.
//!
//! Being drawn is not enough. Each side must have left a mark that shows that it has acted,
//! at any time of the run. Marks that begin with `met: a loss` count the overlaps in time.

use super::{cuts, dead_disk};
use crate::options::{Mode, Options};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// In a sweep of this many runs, every pair of its modes must meet.
const RUNS_MIN: u64 = 200;

/// The table's further rows, each with the marks of which one must be there.
const OTHERS: [(&str, &[&str]); 9] = [
    ("objects", &["work: an object changed"]),
    ("images", &["work: an image written"]),
    ("files", &["work: a file changed"]),
    ("buckets", &["work: a key stored"]),
    (
        "crashes",
        &[
            "fault: crash",
            "fault: power",
            "fault: monitor crash",
            "fault: blackout",
            "fault: pause",
        ],
    ),
    (
        "network faults",
        &[
            "fault: partition",
            "fault: partial partition",
            "fault: clogged links",
            "fault: slow link",
        ],
    ),
    (
        "disk faults",
        &[
            "fault: rot",
            "fault: lost write",
            "fault: misdirected write",
            "fault: unreadable block",
            "fault: lying flushes",
            "fault: slow disk",
            "met: a request that failed for once",
        ],
    ),
    (
        "operators",
        &[
            "fault: reweight",
            "fault: upmap",
            "fault: pool resized",
            "fault: CRUSH edit",
            "fault: monitor change",
            "fault: replaced disk",
            "fault: lost OSD",
            "fault: marked down",
            "fault: flag",
        ],
    ),
    ("splits", &["fault: split"]),
];

fn evidence(mode: Mode) -> &'static [&'static str] {
    match mode {
        Mode::Restores => &["fault: a host restored"],
        Mode::Partitions => &["fault: hosts cut"],
        Mode::DeadDisk => &["fault: a dead disk"],
        Mode::Erasure => &["erasure: recoded", "erasure: large write"],
        Mode::Growth => &["growth: spread over three hosts under faults"],
    }
}

fn rows() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    Mode::ALL.into_iter().map(|mode| (mode.name(), evidence(mode))).chain(OTHERS)
}

#[derive(Default)]
pub struct Meetings {
    runs: u64,
    /// The modes that any run has drawn.
    drawn: BTreeSet<Mode>,
    /// The verdicts that any run could have reached, by their marks, each with whether one has.
    verdicts: BTreeMap<&'static str, bool>,
    /// By mode and row: the runs in which both acted.
    met: BTreeMap<(Mode, &'static str), u64>,
}

impl Meetings {
    /// Adds a run, if it is a combined one.
    pub fn count(&mut self, options: &Options, marks: &BTreeMap<&'static str, u64>) {
        if !options.is_combined() {
            return;
        }
        self.runs += 1;
        self.drawn.extend(options.modes());
        for (is_possible, verdict) in [
            (options.partitions, cuts::JUDGED),
            (options.dead_disk && dead_disk::can_judge(options), dead_disk::JUDGED),
        ] {
            if is_possible {
                *self.verdicts.entry(verdict).or_default() |= marks.contains_key(verdict);
            }
        }

        let has_acted = |evidence: &[&str]| evidence.iter().any(|mark| marks.contains_key(mark));
        for mode in Mode::ALL.into_iter().filter(|&mode| has_acted(evidence(mode))) {
            for (row, _) in rows().filter(|(_, evidence)| has_acted(evidence)) {
                *self.met.entry((mode, row)).or_default() += 1;
            }
        }
    }

    /// The runs in which both acted. `other` is the name of a mode or of another row.
    pub fn of(&self, mode: Mode, other: &'static str) -> u64 {
        self.met.get(&(mode, other)).copied().unwrap_or(0)
    }

    /// In a sweep that is long enough, fails if two modes never met or an oracle never judged.
    pub fn check(&self) -> Result<(), String> {
        let runs = self.runs;
        if runs < RUNS_MIN {
            return Ok(());
        }
        let mut pairs = self.drawn.iter().flat_map(|&a| self.drawn.iter().map(move |&b| (a, b)));
        if let Some((a, b)) = pairs.find(|&(a, b)| a < b && self.of(a, b.name()) == 0) {
            return Err(format!("{} and {} never met in {runs} runs", a.name(), b.name()));
        }
        match self.verdicts.iter().find(|(_, is_reached)| !**is_reached) {
            Some((verdict, _)) => Err(format!("none of {runs} runs has '{verdict}'")),
            None => Ok(()),
        }
    }
}

/// The table. A mode's own cell has the runs in which it acted at all.
impl fmt::Display for Meetings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.runs == 0 {
            return Ok(());
        }
        writeln!(f, "runs in which both acted, of {} combined:", self.runs)?;
        write!(f, "{:16}", "")?;
        Mode::ALL.iter().try_for_each(|mode| write!(f, "{:>12}", mode.name()))?;
        for (row, _) in rows() {
            write!(f, "\n{row:16}")?;
            Mode::ALL.iter().try_for_each(|&mode| write!(f, "{:>12}", self.of(mode, row)))?;
        }
        writeln!(f)
    }
}
