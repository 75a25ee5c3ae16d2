//! Runs one check or one undo, waits for what it lacks, and commits and reports its result.

use super::pass::{POLL, Pass, SLICE_COST, Waiting};
use crate::event::Effect;
use crate::machine::Mds;
use crate::paths::Paths;
use crate::scrub::{Check, Checker, Damage, Kind, Work};
use crate::view::{Outcome, Step, Stop};
use nacre_admin::fs_clients::File;
use nacre_admin::fs_scrub::{Finding, ScrubMode};
use nacre_admin::text::printable;
use nacre_types::{Instant, Outbox};
use nacre_wire::messages::LogLevel;
use std::time::Duration;

/// Findings in a status. With their paths they fit into a message.
const FINDINGS_MAX: usize = 500;
const DETAIL_BYTES_MAX: usize = 400;
/// A repair is skipped if a client keeps one of its inodes for this long.
const RECALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The cost of a finding, which searches for a path and writes to the log.
const FINDING_COST: usize = SLICE_COST / 4;

impl Mds {
    /// Returns its cost.
    pub(super) fn run_check(
        &mut self,
        pass: &mut Pass,
        check: &Check,
        out: &mut Outbox<Effect>,
    ) -> usize {
        let (id, repairs) = (self.scrub.status.id, self.scrub.status.mode == ScrubMode::Repair);
        let mut undo = self.scrub.record.undo;
        let (mut damage, mut next, mut after_repair, mut cost) = (None, Vec::new(), Vec::new(), 0);
        let (result, mut outcome, _) = self.try_out(0, |view| {
            let mut checker = Checker::new(view, &mut pass.notes);
            let mut result = check.run(&mut checker);
            if repairs {
                result = result.and_then(|()| checker.finish_repair());
            }
            Checker { damage, next, after_repair, cost, .. } = checker;
            result?;
            // To revert that would discard the only good copy of the rows.
            let is_logged = repairs && !matches!(check, Check::Stored(..));
            if is_logged { undo.push(view, id) } else { Ok(()) }
        });
        if !repairs || result.is_err() {
            outcome = Outcome::default();
        }
        let path = damage.as_ref().map_or(Ok(None), |damage| self.path_of(pass, damage));
        let stop = path.clone().err().or(result.err());
        if self.must_wait(pass, stop, &outcome, out) {
            pass.push(Work::Check(check.clone()));
            return cost;
        }
        self.count_check(pass, check);
        cost += next.len() / 8;
        pass.push_checks(next);
        let Some(damage) = damage else { return cost };
        let repaired = !outcome.rows.is_empty() || repairs && damage.kind == Kind::WrongTotals;
        if repaired {
            self.scrub.record.undo = undo;
            self.commit_with_record(outcome);
            pass.notes.needs_recount = true;
            pass.push_checks(after_repair);
        } else {
            pass.notes.leave_unrepaired(damage.ino);
        }
        self.record_finding(damage, path.unwrap_or_default(), repaired, out);
        cost + FINDING_COST
    }

    pub(super) fn revert_repair(&mut self, pass: &mut Pass, out: &mut Outbox<Effect>) -> usize {
        let mut undo = self.scrub.record.undo;
        if undo.scrub != self.scrub.status.id {
            return 1;
        }
        let (result, outcome, _) = self.try_out(0, |view| {
            let reverted = undo.pop(view)?;
            Checker::new(view, &mut pass.notes).finish_repair().map(|()| reverted)
        });
        // Repairs are reverted in order, so an undo cannot skip one that a client blocks.
        pass.recalling_since = None;
        if self.must_wait(pass, result.clone().err(), &outcome, out) {
            pass.push(Work::Revert);
        } else if let Ok(reverted) = result {
            self.scrub.status.reverted += u64::from(reverted);
            self.scrub.status.kept += u64::from(!reverted);
            self.scrub.record.unrepaired += u64::from(reverted);
            self.scrub.record.undo = undo;
            self.commit_with_record(outcome);
            pass.push(Work::Revert);
        }
        FINDING_COST
    }

    /// Arranges for what the work lacks. Returns false if it is complete, or has to be given up.
    fn must_wait(
        &mut self,
        pass: &mut Pass,
        stop: Option<Stop>,
        outcome: &Outcome,
        out: &mut Outbox<Effect>,
    ) -> bool {
        let has_time = pass.recalling_since.is_none_or(|since| self.now < since + RECALL_TIMEOUT);
        pass.waiting = match stop {
            Some(Stop::Load(places))
                if !places.iter().any(|&one| pass.notes.is_unreadable(one)) =>
            {
                self.load(places[0], out);
                Some(Waiting::Load(places[0]))
            }
            Some(Stop::Recall { ino, to }) if has_time => {
                pass.recalling_since.get_or_insert(self.now);
                self.recall(ino, 0, to);
                Some(Waiting::Release(ino, self.now + POLL))
            }
            None if self.awaits_removal(outcome) => Some(Waiting::Until(self.now + POLL)),
            _ => {
                pass.recalling_since = None;
                None
            }
        };
        pass.waiting.is_some()
    }

    /// A replay ignores rows that follow the removal of their object. A repair that revives an
    /// object therefore waits until the removal has left the journal.
    fn awaits_removal(&mut self, outcome: &Outcome) -> bool {
        let is_ending = outcome.rows.keys().any(|&place| self.table.is_ending(place));
        if is_ending && self.table.has_changes() {
            self.growing_since = Some(Instant::ZERO);
        }
        let writes_head = self.settling.is_some() && self.table.oldest().is_none();
        is_ending || writes_head && !outcome.rows.is_empty()
    }

    fn path_of(&self, pass: &Pass, damage: &Damage) -> Step<Option<String>> {
        let ino = damage.name.as_ref().map_or(damage.ino, |name| name.0);
        let paths = Paths::find_by_back_links(&self.table, ino);
        if let Some(&place) = paths.missing.iter().find(|&&one| !pass.notes.is_unreadable(one)) {
            return Err(Stop::Load(vec![place]));
        }
        Ok(paths.file(ino).path.map(|path| match &damage.name {
            Some((_, name)) => {
                format!("{}/{}", path.trim_end_matches('/'), String::from_utf8_lossy(name))
            }
            None => path,
        }))
    }

    fn count_check(&mut self, pass: &Pass, check: &Check) {
        let status = &mut self.scrub.status;
        status.busy_directories = pass.notes.busy_directories;
        match *check {
            Check::Names(_) => status.inodes += 1,
            Check::Entry(..) => status.entries += 1,
            Check::Data(object) if !object.is_inherited => status.data_objects += 1,
            Check::Chunk(phase, chunk) => {
                self.set_scrub_progress(phase, chunk as f64 / pass.notes.chunks_end as f64);
            }
            _ => {}
        }
    }

    pub(super) fn record_finding(
        &mut self,
        damage: Damage,
        path: Option<String>,
        repaired: bool,
        out: &mut Outbox<Effect>,
    ) {
        let status = &mut self.scrub.status;
        let (kind, file) = (damage.kind.code().into(), File { ino: damage.ino, path });
        let detail = printable(&damage.detail, DETAIL_BYTES_MAX);
        let finding = Finding { kind, file, detail, repaired };
        let text = format!("scrub {} of '{}': {}", status.id, self.name, finding.line());
        out.push(Effect::Log { level: LogLevel::Warning, text });
        if damage.kind == Kind::LeakedData {
            status.leaked_objects += 1;
            return;
        }
        status.found += 1;
        status.repaired += u64::from(repaired);
        self.scrub.record.unrepaired = self.scrub.record.unrepaired.max(status.unrepaired());
        if status.findings.len() < FINDINGS_MAX {
            status.findings.push(finding);
        }
    }
}
