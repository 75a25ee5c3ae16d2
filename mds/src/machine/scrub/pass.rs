//! Takes one scrub through its phases, a slice at a time, and runs its reads.

use crate::event::{Answer, Effect, Task};
use crate::machine::{Mds, Purpose};
use crate::place::Place;
use crate::scrub::objects::{DataCursor, DataQuery, DataReply};
use crate::scrub::{Check, Damage, Kind, Notes, Phase, Work, stored};
use crate::usage;
use nacre_admin::fs_scrub::ScrubMode;
use nacre_types::{Instant, Outbox};
use nacre_wire::messages::FsHold;
use std::time::Duration;

/// The rows that one slice examines, and the pause that follows it.
pub(super) const SLICE_COST: usize = 2_000;
const SLICE_PAUSE: Duration = Duration::from_millis(1);
/// How often a scrub looks at a condition that no event announces.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// What a pass waits for.
#[derive(Debug)]
pub(super) enum Waiting {
    Until(Instant),
    Load(Place),
    /// Clients release an inode. It is recalled again at that time.
    Release(u64, Instant),
    /// `settled` is the table's count when the task started.
    Task {
        task: u64,
        work: Work,
        settled: u64,
    },
}

/// A running scrub or undo.
#[derive(Debug)]
pub(super) struct Pass {
    /// The next work is last.
    stack: Vec<Work>,
    pub notes: Notes,
    pub waiting: Option<Waiting>,
    /// Since when the present repair has waited for clients.
    pub recalling_since: Option<Instant>,
}

impl Pass {
    pub fn new(mode: ScrubMode, needs_recount: bool) -> Pass {
        use Phase::{Counts, Data, Index, Inodes, Names, Recount, Stored, Undo};
        let phases: &[Phase] = match mode {
            ScrubMode::Undo => &[Undo, Recount],
            _ => &[Stored, Index, Names, Data, Inodes, Counts, Recount],
        };
        let stack = phases.iter().rev().copied().map(Work::Begin).collect();
        let mut notes = Notes::default();
        notes.needs_recount = needs_recount;
        Pass { stack, notes, waiting: None, recalling_since: None }
    }

    pub fn deadline(&self) -> Option<Instant> {
        match self.waiting {
            Some(Waiting::Until(at) | Waiting::Release(_, at)) => Some(at),
            _ => None,
        }
    }

    /// This is done next.
    pub fn push(&mut self, work: Work) {
        self.stack.push(work);
    }

    /// These are done next, in order.
    pub fn push_checks(&mut self, checks: Vec<Check>) {
        self.stack.extend(checks.into_iter().rev().map(Work::Check));
    }
}

impl Mds {
    /// Runs at most one slice. Returns whether the pass is complete.
    pub(super) fn advance(&mut self, pass: &mut Pass, out: &mut Outbox<Effect>) -> bool {
        match pass.waiting {
            Some(Waiting::Task { .. }) => return false,
            Some(Waiting::Release(ino, _)) if self.holds.others_at_most(ino, 0, FsHold::Open) => {}
            Some(Waiting::Until(at) | Waiting::Release(_, at)) if self.now < at => return false,
            Some(Waiting::Load(place)) if self.loading.contains_key(&place) => return false,
            // A read of its own shows why the load has failed.
            Some(Waiting::Load(place)) if !self.table.is_loaded(place) => {
                pass.push(Work::Read(place));
            }
            _ => {}
        }
        pass.waiting = None;
        let mut cost = 0;
        while pass.waiting.is_none() {
            // A client that has not reconnected may have changes and data that only it knows of.
            let is_recovering = self.is_reclaiming() || self.holds.any_absent();
            if is_recovering || self.lacks_room() {
                pass.waiting = Some(Waiting::Until(self.now + POLL));
            } else if cost >= SLICE_COST {
                pass.waiting = Some(Waiting::Until(self.now + SLICE_PAUSE));
            } else {
                let Some(work) = pass.stack.pop() else { return true };
                cost += self.do_scrub_work(pass, work, out);
            }
        }
        false
    }

    /// Returns its cost.
    fn do_scrub_work(&mut self, pass: &mut Pass, work: Work, out: &mut Outbox<Effect>) -> usize {
        let what = match &work {
            Work::Check(check) => return self.run_check(pass, check, out),
            Work::Revert => return self.revert_repair(pass, out),
            Work::Begin(phase) => {
                self.begin_phase(pass, *phase);
                return 1;
            }
            Work::AwaitCount => {
                if self.try_out(0, |view| Ok(usage::is_counted(view))).0 != Ok(true) {
                    pass.push(work);
                    pass.waiting = Some(Waiting::Until(self.now + POLL));
                }
                return 1;
            }
            Work::UnknownSizes => {
                if self.abandoned_files().into_iter().all(|ino| self.unknown_sizes.has_failed(ino))
                {
                    pass.push_checks(self.unknown_sizes.unreadable().map(Check::Size).collect());
                } else {
                    pass.push(work);
                    pass.waiting = Some(Waiting::Until(self.now + POLL));
                }
                return 1;
            }
            Work::Read(place) => Task::Load(*place),
            Work::ListData(at) if at.ancestor > 0 && !pass.notes.has_lost_files() => return 1,
            Work::ListData(at) => {
                self.set_scrub_progress(Phase::Data, at.position.share());
                Task::QueryData(DataQuery::List(at.clone()))
            }
            Work::StatData => {
                let suspects = std::mem::take(&mut pass.notes.suspects);
                Task::QueryData(DataQuery::Stat(suspects.into_iter().rev().collect()))
            }
        };
        self.start_task(Purpose::Scrub, what, out);
        let (task, settled) = (self.last_task, self.table.settled_count());
        pass.waiting = Some(Waiting::Task { task, work, settled });
        1
    }

    fn begin_phase(&mut self, pass: &mut Pass, phase: Phase) {
        self.set_scrub_progress(phase, 0.0);
        match phase {
            Phase::Stored => pass.stack.extend(self.table.places().map(Work::Read)),
            Phase::Index => pass.push(Work::AwaitCount),
            Phase::Names => {
                pass.push_checks(vec![Check::Root, Check::Chunk(phase, 0), Check::NextInode]);
            }
            Phase::Data => {
                pass.push(Work::UnknownSizes);
                pass.push(Work::Check(Check::LostFiles));
                pass.push(Work::ListData(DataCursor::default()));
            }
            Phase::Inodes | Phase::Counts => pass.push(Work::Check(Check::Chunk(phase, 0))),
            Phase::Recount => {
                self.recount_after(pass);
                pass.notes.needs_recount = false;
                pass.push(Work::AwaitCount);
            }
            Phase::Undo => pass.push(Work::Revert),
        }
    }

    pub(super) fn recount_after(&mut self, pass: &Pass) {
        if pass.notes.needs_recount {
            let (_, outcome, _) = self.try_out(0, |view| {
                usage::recount(view);
                Ok(())
            });
            self.commit(outcome);
        }
    }

    /// `share` is the completed part of the phase, from 0 to 1.
    pub(super) fn set_scrub_progress(&mut self, phase: Phase, share: f64) {
        let (status, (text, from, to)) = (&mut self.scrub.status, phase.describe());
        status.phase = text.into();
        status.percent = status.percent.max(from + (f64::from(to - from) * share.min(1.0)) as u8);
    }

    /// Takes the result of a read. That of an aborted scrub is dropped.
    pub(in crate::machine) fn scrub_task_done(
        &mut self,
        done: u64,
        result: Result<Answer, String>,
        out: &mut Outbox<Effect>,
    ) {
        let Some(mut pass) = self.scrub.pass.take() else { return };
        let is_own = |one: &mut Waiting| matches!(one, Waiting::Task { task, .. } if *task == done);
        if let Some(Waiting::Task { work, settled, .. }) = pass.waiting.take_if(is_own) {
            match (work, result) {
                (work, Err(why)) => self.report_unreadable(&mut pass, &work, &why, out),
                // The table has forgotten changes that the read may have missed.
                (work @ Work::Read(_), _) if settled != self.table.settled_count() => {
                    pass.push(work);
                }
                (Work::Read(place), Ok(Answer::Rows(rows))) => match self.table.rows(place) {
                    Some(cached) => {
                        let stored = self.table.overlay(place, rows);
                        pass.push_checks(stored::compare(place, cached, &stored));
                    }
                    None => self.table.loaded(place, rows),
                },
                (_, Ok(Answer::Data(reply))) => schedule_data(&mut pass, reply),
                (work, answer) => unreachable!("{work:?} is answered by {answer:?}"),
            }
        }
        self.scrub.pass = Some(pass);
    }

    fn report_unreadable(
        &mut self,
        pass: &mut Pass,
        work: &Work,
        why: &str,
        out: &mut Outbox<Effect>,
    ) {
        pass.notes.is_incomplete = true;
        let what = match work {
            Work::Read(place) => {
                pass.notes.set_unreadable(*place);
                place.object_name()
            }
            _ => "file data".into(),
        };
        let detail = format!("{what} cannot be read: {why}");
        let damage = Damage { kind: Kind::Unreadable, ino: 0, name: None, detail };
        self.record_finding(damage, None, false, out);
    }
}

fn schedule_data(pass: &mut Pass, reply: DataReply) {
    match reply {
        DataReply::Page(mut objects, next) => {
            // A file's objects are adjacent, and the one that decides its size comes first.
            objects.sort_unstable_by(|a, b| b.cmp(a));
            pass.notes.unchanged.clear();
            pass.stack.extend(next.map(Work::ListData));
            pass.push(Work::StatData);
            pass.push_checks(objects.into_iter().map(Check::Data).collect());
        }
        DataReply::Sizes(sizes) => {
            let check = |(object, size)| Check::DataSize(object, size);
            pass.push_checks(sizes.into_iter().map(check).collect());
        }
    }
}
