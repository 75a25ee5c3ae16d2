//! Abandoned files: their writer has lost its capability without a last size report.
//!
//! That state follows from the inode alone, so it outlasts failovers, whatever has caused it. A
//! request for such a file waits for its [recovery](super::size_recovery), and fails with `EIO` if
//! that does. A background sweep recovers the others, and retries the failures.

use super::size_recovery::FILES_AT_ONCE;
use super::{Effect, Mds, Wait};
use crate::paths::Paths;
use crate::stamps;
use nacre_admin::text::printable;
use nacre_types::{Feature, Instant, Outbox};
use nacre_wire::errno::EIO;
use nacre_wire::messages::{FsInode, LogLevel};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SWEEP_PERIOD: Duration = Duration::from_secs(1);
const RETRY_PERIOD: Duration = Duration::from_secs(5);
const REASON_BYTES_MAX: usize = 300;

#[derive(Debug, Default)]
pub(super) struct UnknownSizes {
    /// The number of each running recovery, by inode.
    jobs: BTreeMap<u64, u64>,
    failures: BTreeMap<u64, (Failure, Instant)>,
    next_sweep: Instant,
}

/// What a recovery could not read.
#[derive(Debug)]
pub(super) enum Failure {
    Metadata,
    Data(String),
}

impl Failure {
    fn reason(&self) -> String {
        match self {
            Failure::Metadata => "its metadata is damaged".into(),
            Failure::Data(why) => printable(why, REASON_BYTES_MAX),
        }
    }
}

impl UnknownSizes {
    pub(super) fn has_failed(&self, ino: u64) -> bool {
        self.failures.contains_key(&ino)
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    /// The files whose stamps cannot be read.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = u64> {
        self.failures.iter().filter(|(_, one)| matches!(one.0, Failure::Data(_))).map(|one| *one.0)
    }
}

impl Mds {
    pub(super) fn is_abandoned(&self, inode: &FsInode) -> bool {
        self.level.has(Feature::SizeStamps) && stamps::is_abandoned(&self.holds, inode)
    }

    /// The abandoned files that have a name.
    pub(super) fn abandoned_files(&self) -> BTreeSet<u64> {
        stamps::abandoned_files(&self.table, &self.holds)
    }

    /// Starts the recovery of a file, unless it is running.
    pub(super) fn recover_abandoned(&mut self, ino: u64) {
        if !self.unknown_sizes.jobs.contains_key(&ino) {
            let job = self.start_recovery(None, ino);
            self.unknown_sizes.jobs.insert(ino, job);
        }
    }

    pub(super) fn sweep_abandoned(&mut self) {
        if self.now < self.unknown_sizes.next_sweep || self.is_reclaiming() {
            return;
        }
        self.unknown_sizes.next_sweep = self.now + SWEEP_PERIOD;
        let files = self.abandoned_files();
        self.unknown_sizes.failures.retain(|ino, _| files.contains(ino));
        // Untried files first, then the oldest failures.
        let mut files = Vec::from_iter(files);
        files.sort_by_key(|ino| self.unknown_sizes.failures.get(ino).map(|(_, at)| *at));
        for ino in files {
            let UnknownSizes { jobs, failures, .. } = &self.unknown_sizes;
            let is_due = failures.get(&ino).is_none_or(|(_, at)| self.now >= *at + RETRY_PERIOD);
            if is_due && jobs.len() < FILES_AT_ONCE {
                self.recover_abandoned(ino);
            }
        }
    }

    /// The size is recovered, or the file has a writer again, which outdates a running recovery.
    pub(super) fn size_is_known(&mut self, ino: u64) {
        self.unknown_sizes.failures.remove(&ino);
        if let Some(job) = self.unknown_sizes.jobs.remove(&ino) {
            self.sizes.cancel(job);
            self.wake(Wait::Size(ino));
            if self.unknown_sizes.jobs.is_empty() {
                self.unknown_sizes.next_sweep = self.now;
            }
        }
    }

    pub(super) fn size_stays_unknown(&mut self, ino: u64, why: Failure, out: &mut Outbox<Effect>) {
        self.unknown_sizes.jobs.remove(&ino);
        let (_, outcome, _) = self.try_out(0, |view| stamps::mark_failed(view, ino));
        self.commit(outcome);
        let (name, reason) = (&self.name, why.reason());
        if self.unknown_sizes.failures.insert(ino, (why, self.now)).is_none() {
            let text = format!("cannot recover the size of inode {ino} in '{name}': {reason}");
            out.push(Effect::Log { level: LogLevel::Error, text });
        }
        for request in self.waits.remove(&Wait::Size(ino)).into_iter().flatten() {
            self.refuse(request, EIO, 0);
        }
    }

    /// The sentence for the health check `FS_DAMAGED`, and for a refused snapshot.
    pub(super) fn describe_unknown_sizes(&self) -> Option<String> {
        let (name, failures) = (&self.name, &self.unknown_sizes.failures);
        let (&ino, (failure, _)) = failures.first_key_value()?;
        let file = Paths::find(&self.table, (!self.hides_names()).then_some(ino)).file(ino).label();
        let more = match failures.len() {
            1 => String::new(),
            count => format!(" and {} more files", count - 1),
        };
        Some(format!(
            "cannot recover the size of {file}{more} in '{name}' ({}): recover the object, or run \
             `nacre fs scrub start {} --repair`",
            failure.reason(),
            name.replacen('/', " --subvolume ", 1)
        ))
    }
}
