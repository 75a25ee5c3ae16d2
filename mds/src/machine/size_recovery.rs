//! Reads unreported sizes from stamps: as the last stage of an eviction, and for an
//! [abandoned file](super::unknown_sizes).
//!
//! An evicted session keeps each file until that is done, so whatever waits for a writer also waits
//! for this. A file whose recovery fails is left abandoned.

use super::unknown_sizes::Failure;
use super::{Effect, Mds, Purpose, Wait};
use crate::event::{Answer, Task};
use crate::view::{Step, Stop, View};
use crate::{stamps, usage};
use nacre_client::fs::SizeStamp;
use nacre_types::Outbox;
use nacre_wire::messages::{FsGrowing, FsHold, FsInode, FsSeen};
use std::collections::{BTreeMap, BTreeSet};

/// In place of a session: the recovery of one file.
pub(super) const RECOVERY: u64 = u64::MAX - 20;
/// Files of one session that are recovered at once.
pub(super) const FILES_AT_ONCE: usize = 32;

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

#[derive(Clone, Debug)]
struct Job {
    /// The session that is being evicted, or `None` for an abandoned file.
    session: Option<u64>,
    ino: u64,
    /// `None` until they are read.
    stamps: Option<Vec<SizeStamp>>,
    /// Why an object before them cannot be read.
    error: Option<String>,
}

enum Progress {
    Unread(Task),
    Unreadable(String),
    Done,
}

impl SizeRecovery {
    pub(super) fn cancel(&mut self, job: u64) {
        self.jobs.remove(&job);
    }
}

impl Job {
    fn run(self, view: &mut View<'_>) -> Step<Progress> {
        let inode = view.find_inode(self.ino)?.filter(|inode| match self.session {
            Some(session) => inode.writer == session && inode.limit > inode.size,
            None => view.is_abandoned(inode),
        });
        match (inode, self.stamps) {
            (None, _) if self.session.is_some() => Ok(Progress::Done),
            (None, _) => stamps::unlist(view, self.ino).map(|()| Progress::Done),
            (Some(FsInode { ino, generation, size, limit, .. }), None) => {
                Ok(Progress::Unread(Task::ReadStamps { ino, generation, size, limit }))
            }
            (Some(inode), Some(found)) => {
                // A stamp that counts is higher than any in an earlier object.
                let counts = stamps::recover(view, inode, &found)?;
                Ok(self.error.filter(|_| !counts).map_or(Progress::Done, Progress::Unreadable))
            }
        }
    }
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
        if let Some(ino) = self.sizes.queued.get_mut(&session).and_then(BTreeSet::pop_first) {
            self.start_recovery(Some(session), ino);
        }
    }

    /// Returns the number of the job.
    pub(super) fn start_recovery(&mut self, session: Option<u64>, ino: u64) -> u64 {
        let sizes = &mut self.sizes;
        sizes.last_job += 1;
        sizes.jobs.insert(sizes.last_job, Job { session, ino, stamps: None, error: None });
        self.ready.push_back((RECOVERY, sizes.last_job));
        sizes.last_job
    }

    /// Takes the next step for one file.
    pub(super) fn recover_size(&mut self, number: u64, out: &mut Outbox<Effect>) {
        if self.lacks_room() {
            return self.wait(Wait::Room, (RECOVERY, number));
        }
        let Some(job) = self.sizes.jobs.get(&number).cloned() else { return };
        let (result, outcome, _) = self.try_out(0, |view| job.run(view));
        match result {
            Ok(Progress::Unread(task)) => self.start_task(Purpose::ReadStamps(number), task, out),
            Ok(Progress::Unreadable(why)) => {
                self.end_recovery(number, Err(Failure::Data(why)), out)
            }
            Ok(Progress::Done) => {
                self.commit(outcome);
                self.end_recovery(number, Ok(()), out);
            }
            Err(load @ Stop::Load(_)) => self.stopped((RECOVERY, number), load, 0, out),
            Err(_) => self.end_recovery(number, Err(Failure::Metadata), out),
        }
    }

    pub(super) fn stamps_read(
        &mut self,
        number: u64,
        result: Result<Answer, String>,
        out: &mut Outbox<Effect>,
    ) {
        let Some(job) = self.sizes.jobs.get_mut(&number) else { return };
        (job.stamps, job.error) = match result {
            Ok(Answer::Stamps(found, error)) => (Some(found), error),
            Ok(answer) => unreachable!("a read of stamps is answered by {answer:?}"),
            Err(why) => (Some(Vec::new()), Some(why)),
        };
        self.recover_size(number, out);
    }

    pub(super) fn end_recovery(
        &mut self,
        number: u64,
        result: Result<(), Failure>,
        out: &mut Outbox<Effect>,
    ) {
        let Some(Job { session, ino, .. }) = self.sizes.jobs.remove(&number) else { return };
        let session = match (session, result) {
            (Some(session), _) => session,
            (None, Ok(())) => return self.size_is_known(ino),
            (None, Err(failure)) => return self.size_stays_unknown(ino, failure, out),
        };
        self.release(ino, session, FsHold::Nothing);
        self.start_next_recovery(session);
        if self.sizes.jobs.values().all(|job| job.session != Some(session)) {
            self.sizes.queued.remove(&session);
            self.end_eviction(session, out);
        }
    }
}
