//! Logs lost file data: what clients report, and what an evicted client was writing.
//!
//! A client's report is a claim. Reports are merged by file and logged at a limited rate, so that
//! no client can flood the cluster log. Clients take turns, so that none hides another's loss.

use super::naming::Subject;
use super::{Effect, Mds, Request, Wait};
use crate::paths::Paths;
use crate::place::{Place, key};
use crate::usage;
use nacre_admin::fs_clients::LOSS_PREFIX;
use nacre_types::{Instant, Outbox};
use nacre_wire::errno::{EDQUOT, EIO, ENOSPC, EROFS};
use nacre_wire::messages::{FsHold, FsLost, FsReply, LogLevel};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Reports that are logged in a burst. After that, one is logged each `LINE_PERIOD`.
const BURST_LINES: u32 = 100;
const LINE_PERIOD: Duration = Duration::from_secs(10);
/// Clients with reports that wait to be logged. Further reports are only counted.
const CLIENTS_MAX: usize = 1_000;
/// Files that are named for one client at a time. Further ones are only counted.
const FILES_MAX: usize = 100;
/// Closed files among them. They have lost nothing, unless they were just being overwritten.
const CLOSED_FILES_MAX: usize = 5;
/// Bytes of file names in one line: with the rest it stays below the monitors' limit of 2,000.
const NAMES_BYTES_MAX: usize = 1_200;

/// A loss that is ready to be logged. `client` describes the session, which may end before that.
#[derive(Debug)]
pub(super) enum Loss {
    Reported { client: String, lost: FsLost },
    Evicted { client: String, files: Vec<u64>, more: usize, is_complete: bool },
}

/// One client's reports that wait to be logged.
#[derive(Debug)]
struct Pending {
    session: u64,
    client: String,
    files: BTreeMap<u64, FsLost>,
    unnamed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    pending: VecDeque<Pending>,
    /// Reports of clients beyond `CLIENTS_MAX`.
    unnamed: u64,
    /// When the whole burst is available again.
    rested_at: Instant,
}

impl Loss {
    pub(super) fn inodes(&self) -> Vec<u64> {
        match self {
            Loss::Reported { lost, .. } => vec![lost.ino],
            Loss::Evicted { files, .. } => files.clone(),
        }
    }

    pub(super) fn lines(&self, paths: &Paths) -> Vec<String> {
        match self {
            Loss::Reported { client, lost } => vec![format!(
                "{LOSS_PREFIX}{client} reports that it dropped {} bytes written to {} ({})",
                lost.bytes,
                paths.file(lost.ino).label(),
                errno_text(lost.errno)
            )],
            Loss::Evicted { client, files, more, is_complete } => {
                let mut names: Vec<String> =
                    files.iter().map(|&ino| paths.file(ino).label()).collect();
                names.extend((*more > 0).then(|| format!("{more} more files")));
                names.extend((!is_complete).then(|| "files unknown since the failover".into()));
                let line = |names: String| {
                    format!("{LOSS_PREFIX}{client} was evicted and may have lost writes to {names}")
                };
                join_within(names, NAMES_BYTES_MAX).into_iter().map(line).collect()
            }
        }
    }
}

/// Joins names with commas into as few strings of at most `bytes_max` as their order allows.
fn join_within(names: Vec<String>, bytes_max: usize) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    for name in names {
        match joined.last_mut().filter(|last| last.len() + 2 + name.len() <= bytes_max) {
            Some(last) => *last += &format!(", {name}"),
            None => joined.push(name),
        }
    }
    joined
}

fn errno_text(errno: u32) -> String {
    match errno {
        ENOSPC => "no space left".into(),
        EDQUOT => "quota exceeded".into(),
        EIO => "I/O error".into(),
        errno => format!("errno {errno}"),
    }
}

impl Losses {
    /// Whether the rate allows another line now, which then counts.
    fn take_line(&mut self, now: Instant) -> bool {
        let rested_at = self.rested_at.max(now) + LINE_PERIOD;
        let is_allowed = rested_at <= now + LINE_PERIOD * BURST_LINES;
        if is_allowed {
            self.rested_at = rested_at;
        }
        is_allowed
    }
}

impl Mds {
    pub(super) fn receive_loss(&mut self, request: Request, lost: &FsLost) {
        let session = request.0;
        if !self.sessions.get(&session).is_some_and(|one| one.was_writable) {
            return self.refuse(request, EROFS, 0);
        }
        self.reply(request, FsReply::default(), 0);
        let is_known = self.losses.pending.iter().any(|one| one.session == session);
        if !is_known && self.losses.pending.len() < CLIENTS_MAX {
            let (client, files) = (self.describe(session), BTreeMap::new());
            self.losses.pending.push_back(Pending { session, client, files, unnamed: 0 });
        }
        let Some(pending) = self.losses.pending.iter_mut().find(|one| one.session == session)
        else {
            self.losses.unnamed += 1;
            return;
        };
        if let Some(known) = pending.files.get_mut(&lost.ino) {
            known.bytes = known.bytes.saturating_add(lost.bytes);
        } else if pending.files.len() < FILES_MAX {
            pending.files.insert(lost.ino, *lost);
        } else {
            pending.unnamed += 1;
        }
    }

    /// Logs as many of the waiting reports as the rate allows.
    pub(super) fn log_losses(&mut self, out: &mut Outbox<Effect>) {
        while (self.losses.unnamed > 0 || !self.losses.pending.is_empty())
            && self.losses.take_line(self.now)
        {
            let Some(mut next) = self.losses.pending.pop_front() else {
                let clients = format!("clients of '{}'", self.name);
                return out.push(unnamed_line(&clients, std::mem::take(&mut self.losses.unnamed)));
            };
            match next.files.pop_first() {
                Some((_, lost)) => {
                    let client = next.client.clone();
                    self.name_files(Subject::Loss(Loss::Reported { client, lost }), out);
                }
                None => out.push(unnamed_line(&next.client, std::mem::take(&mut next.unnamed))),
            }
            if !next.files.is_empty() || next.unnamed > 0 {
                self.losses.pending.push_back(next);
            }
        }
    }

    /// Logs the files that a client was writing when its eviction began.
    pub(super) fn log_eviction_loss(&mut self, id: u64, out: &mut Outbox<Effect>) {
        let is_complete = !self.holds.is_absent(id);
        let mut files: BTreeSet<u64> = self.holds.all(id, FsHold::Shared).into_iter().collect();
        if !is_complete && !self.add_unfinished_files(id, &mut files) {
            let text = format!(
                "{} did not return after the failover. No file is known to have been open for \
                 writing, but a write in its last second may be missing",
                self.describe(id)
            );
            return out.push(Effect::ClusterLog { level: LogLevel::Warning, text });
        } else if is_complete && files.is_empty() {
            return;
        }
        let count = files.len();
        let files = self.most_at_risk(id, files);
        let more = count - files.len();
        let loss = Loss::Evicted { client: self.describe(id), files, more, is_complete };
        self.name_files(Subject::Loss(loss), out);
    }

    /// Adds what an absent client was writing, as far as the stored state shows. Closing a file
    /// sets its limit to its size. Returns whether anything suggests a loss.
    fn add_unfinished_files(&mut self, id: u64, files: &mut BTreeSet<u64>) -> bool {
        let reserving = self.try_out(0, usage::reserving_files).0.unwrap_or_default();
        files.extend(self.former_writers.iter().filter(|one| *one.1 == id).map(|one| *one.0));
        let waits = self.waits.keys();
        let blocked =
            waits.filter_map(|wait| if let Wait::Inode(ino) = wait { Some(*ino) } else { None });
        let mut may_have_lost = self.sessions.get(&id).is_some_and(|one| one.early.is_some());
        for ino in reserving.into_iter().chain(blocked).collect::<BTreeSet<_>>() {
            match self.try_out(0, |view| view.inode(ino)).0 {
                Ok(inode) if inode.writer == id && inode.limit > inode.size => {
                    _ = files.insert(ino)
                }
                Ok(_) => {}
                // Its inode is not loaded, so its writer is unknown.
                Err(_) => may_have_lost = true,
            }
        }
        may_have_lost || !files.is_empty()
    }

    /// The files to name: those that may grow, then others that are open, then a few closed ones.
    /// In each group, the last used comes first.
    fn most_at_risk(&self, id: u64, files: BTreeSet<u64>) -> Vec<u64> {
        let main = self.table.rows(Place::Main).expect("the main object is always there");
        let rank = |ino: u64| {
            let held = self.holds.of(ino, id);
            let (is_open, grant) = held.map_or((true, 0), |held| (!held.is_closed, held.grant));
            (is_open, main.contains_key(&key::reserving(ino)), grant, ino)
        };
        let ranked: BTreeSet<_> = files.into_iter().map(rank).collect();
        let open = ranked.iter().filter(|(is_open, ..)| *is_open).count();
        let named = FILES_MAX.min(open + CLOSED_FILES_MAX);
        ranked.into_iter().rev().take(named).map(|(.., ino)| ino).collect()
    }
}

fn unnamed_line(client: &str, count: u64) -> Effect {
    let text = format!("{LOSS_PREFIX}{count} more reports from {client}: see the mount's own log");
    Effect::ClusterLog { level: LogLevel::Error, text }
}
