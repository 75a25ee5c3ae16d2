//! The last stage of an eviction: unreported sizes are read from the client's stamps.
//!
//! The session lasts until that is done, and keeps each file until its size is known. So whatever
//! waits for a writer also waits for this, and a successor of this server starts it again.

use super::losses::Loss;
use super::naming::Subject;
use super::{Effect, Mds, Purpose, Wait};
use crate::event::{Answer, Task};
use crate::view::Stop;
use crate::{stamps, usage};
use nacre_client::fs::SizeStamp;
use nacre_types::Outbox;
use nacre_wire::messages::{FsGrowing, FsHold, FsInode, FsSeen, LogLevel};
use std::collections::{BTreeMap, BTreeSet};

/// In place of a session: the recovery of one file.
pub(super) const RECOVERY: u64 = u64::MAX - 20;
/// Files of one session that are recovered at once.
const FILES_AT_ONCE: usize = 32;

#[derive(Debug, Default)]
pub(super) struct SizeRecovery {
    /// The batch from which on `main` lists all reservations.
    listed_in: Option<u64>,
    /// That batch is durable, so clients may rely on stamps.
    pub(super) is_offered: bool,
    /// The files that each evicted session may have been writing, and that are not started yet.
    queued: BTreeMap<u64, BTreeSet<u64>>,
    jobs: BTreeMap<u64, Job>,
    last_job: u64,
}

#[derive(Debug)]
struct Job {
    session: u64,
    ino: u64,
    /// `None` until they are read.
    stamps: Option<Vec<SizeStamp>>,
}

impl Mds {
    /// Lets clients rely on stamps as soon as any successor would find their files.
    pub(super) fn offer_stamps(&mut self, out: &mut Outbox<Effect>) {
        let listed_in = self.sizes.listed_in;
        match listed_in {
            None if self.try_out(0, |view| Ok(usage::is_counted(view))).0 == Ok(true) => {
                self.sizes.listed_in = Some(self.journal.last + u64::from(!self.open.is_empty()));
            }
            Some(batch) if batch <= self.durable && !self.sizes.is_offered => {
                self.sizes.is_offered = true;
                for to in self.sessions.values().filter_map(|session| session.connection) {
                    self.send_snapshots(to, out);
                }
            }
            _ => {}
        }
    }

    /// Takes the sizes in an attachment as announced, so that a failover does not lower totals.
    pub(super) fn restore_growth(&mut self, id: u64, claims: &[FsSeen]) {
        for &FsInode { ino, size, ctime, .. } in claims.iter().map(|seen| &seen.inode) {
            if self.try_out(0, |view| view.inode(ino)).0.is_ok_and(|inode| inode.size < size) {
                self.holds.announce(id, FsGrowing { ino, size, ctime });
            }
        }
    }

    /// Starts the recovery for a fenced session whose lease is over. False if it needs none.
    pub(super) fn recover_sizes(&mut self, id: u64) -> bool {
        let all =
            self.try_out(0, usage::reserving_files).0.expect("the main object is always there");
        let is_absent = self.holds.is_absent(id);
        let may_write = |ino: &u64| is_absent || self.holds.level(*ino, id) == FsHold::Exclusive;
        let files: BTreeSet<u64> = all.into_iter().filter(may_write).collect();
        if files.is_empty() {
            return false;
        }
        // Nothing else has to wait for the OSDs that store these files.
        for ino in self.holds.all(id, FsHold::Nothing) {
            if !files.contains(&ino) {
                self.release(ino, id, FsHold::Nothing);
            }
        }
        self.sizes.queued.insert(id, files);
        (0..FILES_AT_ONCE).for_each(|_| self.start_next_recovery(id));
        true
    }

    fn start_next_recovery(&mut self, session: u64) {
        let sizes = &mut self.sizes;
        if let Some(ino) = sizes.queued.get_mut(&session).and_then(BTreeSet::pop_first) {
            sizes.last_job += 1;
            sizes.jobs.insert(sizes.last_job, Job { session, ino, stamps: None });
            self.ready.push_back((RECOVERY, sizes.last_job));
        }
    }

    /// Takes the next step for one file.
    pub(super) fn recover_size(&mut self, number: u64, out: &mut Outbox<Effect>) {
        if self.lacks_room() {
            return self.wait(Wait::Room, (RECOVERY, number));
        }
        let Some(job) = self.sizes.jobs.get(&number) else { return };
        let (session, ino, found) = (job.session, job.ino, job.stamps.clone());
        let (result, outcome, _) = self.try_out(0, |view| {
            let is_open = |inode: &FsInode| inode.writer == session && inode.limit > inode.size;
            match (view.find_inode(ino)?.filter(is_open), found) {
                (Some(inode), Some(found)) => stamps::recover(view, inode, &found).map(|()| None),
                (unread, _) => Ok(unread),
            }
        });
        match result {
            Ok(Some(FsInode { generation, size, limit, .. })) => {
                let task = Task::ReadStamps { ino, generation, size, limit };
                self.start_task(Purpose::ReadStamps(number), task, out);
            }
            Ok(None) => {
                self.commit(outcome);
                self.end_recovery(number, out);
            }
            Err(load @ Stop::Load(_)) => self.stopped((RECOVERY, number), load, 0, out),
            Err(_) => self.recovery_failed(number, "its metadata is damaged", out),
        }
    }

    pub(super) fn stamps_read(
        &mut self,
        number: u64,
        result: Result<Answer, String>,
        out: &mut Outbox<Effect>,
    ) {
        match result {
            Ok(Answer::Stamps(found)) => {
                self.sizes.jobs.entry(number).and_modify(|job| job.stamps = Some(found));
                self.recover_size(number, out);
            }
            Ok(answer) => unreachable!("a read of stamps is answered by {answer:?}"),
            Err(why) => self.recovery_failed(number, &why, out),
        }
    }

    /// The file keeps the size that was last reported.
    pub(super) fn recovery_failed(&mut self, number: u64, why: &str, out: &mut Outbox<Effect>) {
        let Some(&Job { session, ino, .. }) = self.sizes.jobs.get(&number) else { return };
        let text = format!("cannot recover the size of inode {ino} in '{}': {why}", self.name);
        out.push(Effect::Log { level: LogLevel::Error, text });
        let client = self.describe(session);
        let loss = Loss::Evicted { client, files: vec![ino], more: 0, is_complete: true };
        self.name_files(Subject::Loss(loss), out);
        self.end_recovery(number, out);
    }

    fn end_recovery(&mut self, number: u64, out: &mut Outbox<Effect>) {
        let Some(Job { session, ino, .. }) = self.sizes.jobs.remove(&number) else { return };
        self.release(ino, session, FsHold::Nothing);
        self.start_next_recovery(session);
        if self.sizes.jobs.values().all(|job| job.session != session) {
            self.sizes.queued.remove(&session);
            self.end_eviction(session, out);
        }
    }
}
