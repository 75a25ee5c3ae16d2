//! Reading commands: answered from the applied state once a majority has confirmed, after the
//! command came in, that this monitor leads. A deposed leader cannot get that proof, so it never
//! answers with an old state.

use super::{Mon, Out};
use crate::commands::{Query, reply_of};
use crate::leader::{Frame, Origin, ReadWork};
use nacre_admin::Question;
use nacre_types::{EntityName, Instant, RequestId};
use std::time::Duration;

/// A proof that did not come by then was lost on the way.
const PROOF_RETRY: Duration = Duration::from_millis(300);
/// Answers in one step: the longest take tens of milliseconds, and the monitors' own messages wait
/// for them.
const READS_AT_ONCE: usize = 8;

impl Mon {
    pub(super) fn queue_read(
        &mut self,
        origin: Origin,
        entity: EntityName,
        request: RequestId,
        question: Query,
    ) {
        if let Some(leader) = &mut self.leader {
            // A proof asked for earlier says nothing about what happened since.
            let round = leader.read_rounds + 1;
            leader.reads.push_back(ReadWork { round, origin, entity, request, question });
        }
    }

    pub(super) fn retry_reads(&mut self, now: Instant) {
        if let Some(leader) = &mut self.leader
            && let Some((round, asked, None)) = leader.proof
            && now.since(asked) >= PROOF_RETRY
        {
            leader.proof = Some((round, now, None));
            self.quorum.read(round);
        }
    }

    pub(super) fn read_proven(&mut self, round: u64, index: u64) {
        if let Some(leader) = &mut self.leader
            && let Some((asked_round, asked, None)) = leader.proof
            && asked_round == round
        {
            leader.proof = Some((round, asked, Some(index)));
        }
    }

    /// Answers the reads that have their proof, and asks for the next one.
    pub(super) fn serve_reads(&mut self, now: Instant, out: Out<'_>) {
        loop {
            let Some(leader) = &mut self.leader else { return };
            let Some((round, _, proven)) = leader.proof else {
                if leader.reads.is_empty() {
                    return;
                }
                leader.read_rounds += 1;
                leader.proof = Some((leader.read_rounds, now, None));
                self.quorum.read(leader.read_rounds);
                return;
            };
            let Some(index) = proven else { return };
            if self.quorum.applied() < index {
                return;
            }
            leader.proof = None;
            let proven = leader.reads.iter().take_while(|read| read.round <= round);
            let ready = proven.take(READS_AT_ONCE).count();
            let reads: Vec<ReadWork> = leader.reads.drain(..ready).collect();
            for read in reads {
                self.serve_read(now, read, out);
            }
        }
    }

    fn serve_read(&mut self, now: Instant, read: ReadWork, out: Out<'_>) {
        // It may have lost its rights while it waited.
        let mut permitted = read.question.permit(&self.service, &read.entity);
        let question = read.question.released();
        let Some(leader) = &mut self.leader else { return };
        if let (Ok(()), Some(Question::MdsBeacon(beacon))) = (&permitted, question) {
            let wait = Duration::from_millis(self.config.batch.wait_ms);
            permitted = leader.hear(now, &self.service, &read.entity, beacon, wait);
        }
        if let (Ok(()), Some(Question::MdsReport(report))) = (&permitted, question) {
            let reports = &mut leader.memory.mds_reports;
            permitted = reports.receive(now, &self.service.fsmap, &read.entity, report);
        }
        if let (Ok(()), Some(Question::S3Report(report))) = (&permitted, question) {
            leader.memory.s3_reports.receive(now, &self.service.osdmap, report);
        }
        let (memory, map) = (&mut leader.memory, &self.service.osdmap);
        match read.question.later().filter(|_| permitted.is_ok()) {
            Some(nacre_admin::table::LaterQuestion::S3ReportEvents(report)) => {
                memory.s3_reports.events.receive(now, map, &report.pool, &report.delayed);
            }
            Some(nacre_admin::table::LaterQuestion::ReportDeadMounts(report)) => {
                memory.dead_mounts.receive(now, map, &report.pool, &report.mounts);
            }
            _ => {}
        }
        let frame = Frame {
            now,
            wall_ms: self.wall_ms(now),
            quorum: self.quorum_view(now),
            version: &self.config.version,
            me: &self.me,
        };
        let Some(leader) = &mut self.leader else { return };
        if permitted.is_ok() && leader.is_long_read(&self.service, &read) {
            let origin = read.origin.clone();
            if let Err(failure) = leader.start_read(&self.service, &frame, read) {
                self.answer(origin, reply_of(Err(failure)), out);
            }
            return;
        }
        let context = frame.context(&leader.memory, &read.entity, None);
        let result = permitted.and_then(|()| read.question.answer(&self.service, &context));
        self.answer(read.origin, reply_of(result), out);
    }
}
