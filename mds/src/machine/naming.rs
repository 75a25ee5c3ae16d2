//! Replies and log lines that name files. They wait a short time for the directories that hold the
//! names to be loaded; a file whose path is still unknown then is named by its inode number.

use super::admin::Caller;
use super::losses::Loss;
use super::{Effect, Mds};
use crate::paths::Paths;
use nacre_admin::fs_clients::{Clients, encode_reply};
use nacre_admin::fs_inspect::Activity;
use nacre_types::{Instant, Outbox};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LogLevel;
use std::time::Duration;

const NAMING_TIMEOUT: Duration = Duration::from_secs(2);

/// What waits for paths.
#[derive(Debug)]
pub(super) enum Subject {
    Listing(Caller, Clients),
    Activity(Caller, Activity),
    Loss(Loss),
}

#[derive(Debug)]
pub(super) struct Job {
    subject: Subject,
    deadline: Instant,
}

impl Job {
    pub(super) fn is_listing(&self) -> bool {
        matches!(self.subject, Subject::Listing(..) | Subject::Activity(..))
    }
}

impl Subject {
    fn inodes(&self) -> Vec<u64> {
        match self {
            Subject::Listing(_, list) => {
                let writing = list.clients.iter().flat_map(|client| &client.writing);
                writing.chain(list.locks.iter().map(|lock| &lock.file)).map(|f| f.ino).collect()
            }
            Subject::Activity(_, activity) => activity.files.iter().map(|one| one.0.ino).collect(),
            Subject::Loss(loss) => loss.inodes(),
        }
    }

    fn finish(self, paths: &Paths, hides_names: bool, out: &mut Outbox<Effect>) {
        match self {
            Subject::Listing(caller, mut list) => {
                let writing = list.clients.iter_mut().flat_map(|client| &mut client.writing);
                for file in writing.chain(list.locks.iter_mut().map(|lock| &mut lock.file)) {
                    *file = paths.file(file.ino);
                }
                caller.reply(ErrorCode::Ok, "", encode_reply(&list), out);
            }
            Subject::Activity(caller, mut activity) => {
                activity.files.iter_mut().for_each(|(file, _)| *file = paths.file(file.ino));
                caller.reply(ErrorCode::Ok, "", encode_reply(&activity), out);
            }
            Subject::Loss(loss) if hides_names => {
                for text in loss.lines(paths) {
                    out.push(Effect::Log { level: LogLevel::Error, text });
                }
                Subject::Loss(loss).finish(&Paths::default(), false, out);
            }
            Subject::Loss(loss) => {
                for text in loss.lines(paths) {
                    out.push(Effect::ClusterLog { level: LogLevel::Error, text });
                }
            }
        }
    }
}

impl Mds {
    /// Whether names in this tree stay out of the cluster log and health, which all tenants read.
    pub(super) fn hides_names(&self) -> bool {
        self.layout.is_some()
    }

    /// Sends or logs the subject, at once if all that its paths need is cached.
    pub(super) fn name_files(&mut self, subject: Subject, out: &mut Outbox<Effect>) {
        self.try_naming(Job { subject, deadline: self.now + NAMING_TIMEOUT }, out);
    }

    pub(super) fn continue_naming(&mut self, out: &mut Outbox<Effect>) {
        for job in std::mem::take(&mut self.naming) {
            self.try_naming(job, out);
        }
    }

    fn try_naming(&mut self, job: Job, out: &mut Outbox<Effect>) {
        let paths = Paths::find(&self.table, job.subject.inodes());
        if paths.missing.is_empty() || self.now >= job.deadline {
            return job.subject.finish(&paths, self.hides_names(), out);
        }
        paths.missing.into_iter().for_each(|place| self.load(place, out));
        self.naming.push(job);
    }
}
