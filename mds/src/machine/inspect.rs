//! Describes one file for `nacre explain fs`. It recalls nothing, so it works while clients hang.

use super::activity::subject;
use super::admin::Caller;
use super::{Effect, Mds, Wait};
use crate::place::Place;
use crate::record::{QuotaRecord, ROOT, is_directory};
use crate::usage;
use crate::view::{Step, Stop, View};
use nacre_admin::fs_clients::encode_reply;
use nacre_admin::fs_inspect::{Blocked, Holder, Inspection, QuotaUse};
use nacre_admin::text::printable;
use nacre_types::{Instant, Outbox};
use nacre_wire::ErrorCode;
use nacre_wire::errno::{ENOENT, ENOTDIR};
use nacre_wire::messages::{FsHold, FsInode};
use std::time::Duration;

/// How long an inspection waits for metadata objects.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
const JOBS_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 4096;
/// The holders, quotas and waits in a reply.
const LISTED_MAX: usize = 100;

/// An inspection that waits for an object.
#[derive(Debug)]
pub(super) struct Job {
    caller: Caller,
    path: String,
    deadline: Instant,
    awaited: Option<Place>,
}

/// The inodes from the root to a file, with their paths.
type Trail = Vec<(FsInode, String)>;

fn resolve(view: &mut View<'_>, path: &str) -> Step<Trail> {
    let mut trail = vec![(view.inode(ROOT)?, String::from("/"))];
    for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
        let (dir, path) = &trail[trail.len() - 1];
        if !is_directory(dir) {
            return Err(Stop::Errno(ENOTDIR));
        }
        if name == ".." {
            trail.truncate(trail.len().max(2) - 1);
            continue;
        }
        let found = view.find(dir, name.as_bytes())?.ok_or(Stop::Errno(ENOENT))?;
        let path = format!("{}/{name}", path.trim_end_matches('/'));
        trail.push((view.inode(found.record.ino)?, path));
    }
    Ok(trail)
}

fn quotas(view: &mut View<'_>, trail: &Trail) -> Step<Vec<QuotaUse>> {
    let mut quotas = Vec::new();
    for (dir, path) in trail.iter().filter(|(inode, _)| is_directory(inode)) {
        let (quota, used) =
            (usage::quota(view, dir.ino)?, usage::shown_totals(view, dir.ino)?.used());
        if quota != QuotaRecord::default() && quotas.len() < LISTED_MAX {
            quotas.push(QuotaUse {
                path: path.clone(),
                bytes: used.bytes,
                max_bytes: Some(quota.max_bytes).filter(|&max| max > 0),
                files: used.files,
                max_files: Some(quota.max_files).filter(|&max| max > 0),
            });
        }
    }
    Ok(quotas)
}

impl Mds {
    pub(super) fn inspect(&mut self, caller: Caller, path: String, out: &mut Outbox<Effect>) {
        if path.len() > PATH_BYTES_MAX {
            let text = format!("the path is longer than {PATH_BYTES_MAX} bytes");
            return caller.refuse(ErrorCode::InvalidArgument, &text, out);
        }
        if self.inspections.len() >= JOBS_MAX {
            return caller.refuse(ErrorCode::TryAgain, "too many inspections are running", out);
        }
        self.try_inspection(
            Job { caller, path, deadline: self.now + LOAD_TIMEOUT, awaited: None },
            out,
        );
    }

    pub(super) fn continue_inspections(&mut self, out: &mut Outbox<Effect>) {
        for job in std::mem::take(&mut self.inspections) {
            let is_loading = job.awaited.is_some_and(|place| self.loading.contains_key(&place));
            match is_loading && self.now < job.deadline {
                true => self.inspections.push(job),
                false => self.try_inspection(job, out),
            }
        }
    }

    fn try_inspection(&mut self, job: Job, out: &mut Outbox<Effect>) {
        let (result, ..) = self.try_out(0, |view| {
            let trail = resolve(view, &job.path)?;
            Ok((quotas(view, &trail)?, trail))
        });
        let inspection = match result {
            Ok((quotas, trail)) => self.describe_file(&trail, quotas),
            Err(Stop::Load(places))
                if job.awaited == Some(places[0]) || self.now >= job.deadline =>
            {
                Inspection { unread_object: Some(places[0].object_name()), ..Inspection::default() }
            }
            Err(Stop::Load(places)) => {
                self.load(places[0], out);
                return self.inspections.push(Job { awaited: Some(places[0]), ..job });
            }
            Err(stop) => {
                let (code, why) = match stop {
                    Stop::Errno(ENOENT | ENOTDIR) => (
                        ErrorCode::NotFound,
                        "does not exist: give the path without the mount point, symbolic links or .snap",
                    ),
                    _ => (ErrorCode::Internal, "has damaged metadata: run `nacre fs scrub start`"),
                };
                let text = format!("'{}' in '{}' {why}", printable(&job.path, 256), self.name);
                return job.caller.refuse(code, &text, out);
            }
        };
        job.caller.reply(ErrorCode::Ok, "", encode_reply(&inspection), out);
    }

    fn describe_file(&self, trail: &Trail, quotas: Vec<QuotaUse>) -> Inspection {
        let inode = &trail[trail.len() - 1].0;
        let FsInode { ino, mode, nlink, size, limit, generation, .. } = *inode;
        let mut holders: Vec<u64> = self.holds.above(ino, 0, FsHold::Nothing).collect();
        holders.sort_by_key(|&id| std::cmp::Reverse(self.holds.level(ino, id)));
        let holder = |&client: &u64| {
            let session = self.sessions.get(&client)?;
            let (entity, mount) = (session.entity.to_string(), printable(&session.place, 256));
            let capability = format!("{:?}", self.holds.level(ino, client)).to_lowercase();
            Some(Holder { client, entity, mount, capability })
        };
        let (locks, locks_omitted) = self.list_locks(Some(ino));
        let mut waits = self.client_waits(trail);
        waits.extend(self.server_waits(ino, &quotas));
        let names = is_directory(inode).then_some(Place::Names { dir: ino, layer: 0, fragment: 0 });
        let places = [Place::of_inode(ino)].into_iter().chain(names);
        Inspection {
            ino,
            mode,
            nlink,
            size,
            limit,
            generation,
            metadata_objects: places.map(Place::object_name).collect(),
            holders: holders.iter().take(LISTED_MAX).filter_map(holder).collect(),
            locks,
            omitted: locks_omitted + holders.len().saturating_sub(LISTED_MAX) as u64,
            quotas,
            waits,
            unread_object: None,
            journal_object: self.writing.front().map(|_| self.journal.segment.object_name()),
        }
    }

    /// The clients that others wait for, at the file or on the way to it.
    fn client_waits(&self, trail: &Trail) -> Vec<Blocked> {
        let blocked = |cause: &str, id: u64, what: String| {
            let text = format!("{} {what}", self.describe(id));
            Blocked { cause: cause.into(), text, client: Some(id) }
        };
        let wanted = trail.iter().filter(|one| self.waits.contains_key(&Wait::Inode(one.0.ino)));
        let recalls = wanted.flat_map(|(inode, path)| {
            self.holds.above(inode.ino, 0, FsHold::Open).filter_map(move |id| {
                let session = self.sessions.get(&id)?;
                let (path, silence) =
                    (printable(path, 256), self.now.since(session.heard).as_secs());
                let what =
                    format!("has not released {path}; its last heartbeat was {silence} s ago");
                let is_late = self.holds.is_recalled(inode.ino, id) || session.wanted;
                is_late.then(|| blocked("recall", id, what))
            })
        });
        let ino = trail[trail.len() - 1].0.ino;
        let waiting = self.locks.waiting().filter(|(_, lock)| lock.ino == ino);
        let locks = waiting.filter_map(|(waiter, lock)| {
            let held = self.locks.conflict(waiter, lock)?;
            let (id, _) = self.locks.held().find(|(_, one)| std::ptr::eq(*one, held))?;
            let what = format!(
                "holds a lock in process {}, for which process {} of client {waiter} waits",
                held.pid, lock.pid
            );
            Some(blocked("lock", id, what))
        });
        let absent = self.sessions.keys().filter(|&&id| self.holds.is_absent(id));
        let absent = absent
            .map(|&id| blocked("reconnect", id, "has not reconnected since the failover".into()));
        recalls.chain(locks).chain(absent).take(LISTED_MAX).collect()
    }

    fn server_waits(&self, ino: u64, quotas: &[QuotaUse]) -> Vec<Blocked> {
        let blocked =
            |cause: &str, text: String| Blocked { cause: cause.into(), text, client: None };
        let is_for_file = |&(id, seq): &(u64, u64)| {
            let asked = self.sessions.get(&id).and_then(|session| session.waiting.get(&seq));
            asked.is_some_and(|asked| subject(&asked.op) == Some(ino))
        };
        let waits = self.waits.iter().filter(|(_, requests)| requests.iter().any(is_for_file));
        let waits = waits.filter_map(|(wait, _)| {
            let (cause, until) = match *wait {
                Wait::Load(place) => ("read", format!("{} has been read", place.object_name())),
                Wait::Inode(other) if other != ino => {
                    ("recall", format!("another client releases inode {other}"))
                }
                Wait::Cut(_) => ("truncate", "a lost writer's data has been removed".into()),
                Wait::Room => ("journal", "earlier changes have been written".into()),
                _ => return None,
            };
            Some(blocked(cause, format!("requests wait until {until}")))
        });
        let exhausted = quotas.iter().filter(|quota| {
            quota.max_bytes.is_some_and(|max| quota.bytes >= max)
                || quota.max_files.is_some_and(|max| quota.files >= max)
        });
        let exhausted = exhausted.map(|quota| {
            let path = printable(&quota.path, 256);
            blocked("quota", format!("the quota of {path} is used up: raise it or delete files"))
        });
        let conditions = [
            (self.is_full, "full", "the cluster is full: add OSDs or delete data"),
            (self.has_snapshot_work(), "snapshot", "a snapshot is being taken or removed"),
        ];
        let conditions = conditions.into_iter().filter(|one| one.0);
        let conditions = conditions.map(|(_, cause, text)| blocked(cause, text.into()));
        conditions.chain(exhausted).chain(waits).take(LISTED_MAX).collect()
    }
}
