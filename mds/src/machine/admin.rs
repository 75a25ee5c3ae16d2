//! Administrators' commands: their permissions and dispatch, and the list of clients and locks.

use super::naming::Subject;
use super::{Effect, Mds};
use crate::event::Rights;
use nacre_admin::fs_clients::{Client, Clients, File, Lock, MdsCommand};
use nacre_admin::text::printable;
use nacre_maps::Fence;
use nacre_types::{EntityName, Outbox};
use nacre_wire::messages::{FsAdminReply, FsLock, FsLockKind};
use nacre_wire::{ErrorCode, Peer, SessionId};
use std::collections::BTreeSet;

/// Locks in one listing, files that are being written, and those of one client. With paths of
/// 1 KiB the reply fits into a message; the rest is only counted.
const LOCKS_MAX: usize = 1_000;
const FILES_MAX: usize = 1_000;
const CLIENT_FILES_MAX: usize = 100;
/// Listings that wait for paths at once.
const LISTINGS_MAX: usize = 4;

/// Where the reply to a command goes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub to: SessionId,
    pub seq: u64,
}

impl Caller {
    pub(super) fn reply(self, code: ErrorCode, text: &str, json: String, out: &mut Outbox<Effect>) {
        let reply = FsAdminReply { code: code as i32, message: text.into(), json };
        out.push(Effect::Send { to: self.to, seq: self.seq, message: reply.into() });
    }

    pub(super) fn refuse(self, code: ErrorCode, text: &str, out: &mut Outbox<Effect>) {
        self.reply(code, text, String::new(), out);
    }
}

/// Who may send a command.
enum Needs {
    /// An administrator, or a client that may mount the tree.
    Read,
    Admin,
}

/// What a command does, for a refusal, and who may send it.
fn permission(command: &MdsCommand) -> (&'static str, Needs) {
    match command {
        MdsCommand::ListClients {} => ("list the clients", Needs::Read),
        MdsCommand::Inspect { .. } | MdsCommand::Top { .. } => ("inspect the files", Needs::Read),
        MdsCommand::ScrubStatus {} => ("read the scrub status", Needs::Read),
        MdsCommand::GetQuota { .. } => ("read the quotas", Needs::Read),
        MdsCommand::EvictClient { .. } => ("evict clients", Needs::Admin),
        MdsCommand::ScrubStart { .. } | MdsCommand::ScrubAbort {} => ("scrub", Needs::Admin),
        MdsCommand::SetQuota { .. } => ("set quotas", Needs::Admin),
    }
}

impl Mds {
    pub(super) fn admin(
        &mut self,
        from: &Peer,
        seq: u64,
        rights: Rights,
        is_admin: bool,
        json: &str,
        out: &mut Outbox<Effect>,
    ) {
        let (caller, entity) = (Caller { to: from.session, seq }, &from.entity);
        let command = match MdsCommand::parse(json) {
            Ok(command) => command,
            Err(error) => {
                return caller.refuse(ErrorCode::InvalidArgument, &error.to_string(), out);
            }
        };
        let lacking = match permission(&command) {
            _ if is_admin => None,
            (_, Needs::Read) if rights.read => None,
            (what, Needs::Read) => Some(format!(
                "{what} of '{}': that needs the cap 'mon=allow rw' or 'osd=allow r pool={}'",
                self.name, self.data_pool
            )),
            (what, Needs::Admin) => Some(format!("{what}: that needs the cap 'mon=allow rw'")),
        };
        if let Some(what) = lacking {
            return caller.refuse(
                ErrorCode::NotPermitted,
                &format!("{entity} may not {what}"),
                out,
            );
        }
        if !self.is_active() || self.now >= self.speaks_until {
            let text = "the metadata server is starting, or has no contact with the monitors";
            return caller.refuse(ErrorCode::TryAgain, text, out);
        }
        self.dispatch(caller, entity, command, out);
    }

    fn dispatch(
        &mut self,
        caller: Caller,
        entity: &EntityName,
        command: MdsCommand,
        out: &mut Outbox<Effect>,
    ) {
        let listings = self.naming.iter().filter(|job| job.is_listing()).count();
        match command {
            MdsCommand::ListClients {} | MdsCommand::Top { .. } if listings >= LISTINGS_MAX => {
                caller.refuse(ErrorCode::TryAgain, "too many listings are in progress", out);
            }
            MdsCommand::ListClients {} => self.list_clients(caller, out),
            MdsCommand::Top { inodes } => self.report_activity(caller, &inodes, out),
            MdsCommand::Inspect { path } => self.inspect(caller, path, out),
            MdsCommand::ScrubStart { mode, token } => self.start_scrub(caller, mode, token, out),
            MdsCommand::ScrubStatus {} => self.scrub_status(caller, out),
            MdsCommand::ScrubAbort {} => self.abort_scrub(caller, out),
            MdsCommand::GetQuota { path } => self.quota_command(caller, path, None, None, out),
            MdsCommand::SetQuota { path, max_bytes, max_files } => {
                self.quota_command(caller, path, max_bytes, max_files, out);
            }
            MdsCommand::EvictClient { id } if self.sessions.contains_key(&id) => {
                self.evict(id, &format!("{entity} ordered to be evicted"), out);
                self.await_eviction(id, caller, out);
            }
            // A successor sends this command too, and must not lose the locks by it.
            MdsCommand::EvictClient { id }
                if self.graces.get(&id).is_some_and(|one| one.entity != entity.to_string()) =>
            {
                self.end_grace(id);
                let text = format!("ended the grace period of {}", self.describe(id));
                caller.reply(ErrorCode::Ok, &text, String::new(), out);
            }
            MdsCommand::EvictClient { id } => {
                let name = &self.name;
                let text = format!(
                    "file system '{name}' has no client {id}: `nacre fs client ls {name}` lists them"
                );
                caller.refuse(ErrorCode::NotFound, &text, out);
            }
        }
    }

    /// A session as messages name it: `client 3 (client.web at h1:/mnt) of 'files'`.
    pub(super) fn describe(&self, id: u64) -> String {
        let who = self.sessions.get(&id).map_or_else(String::new, |session| {
            format!(" ({} at {})", session.entity, printable(&session.place, 256))
        });
        format!("client {id}{who} of '{}'", self.name)
    }

    fn list_clients(&mut self, caller: Caller, out: &mut Outbox<Effect>) {
        let mut writers = self.holds.writers();
        let mut files_left = FILES_MAX;
        let mut list = Clients::default();
        for (&id, session) in &self.sessions {
            let written = writers.remove(&id).unwrap_or_default();
            let shown = written.iter().take(CLIENT_FILES_MAX.min(files_left));
            let writing: Vec<File> = shown.map(|&ino| File { ino, path: None }).collect();
            files_left -= writing.len();
            let state = match () {
                () if session.evicted => "evicting",
                () if self.holds.is_absent(id) => "reconnecting",
                () if session.has_lease(self.now) => "active",
                () => "stale",
            };
            list.clients.push(Client {
                filesystem: self.name.clone(),
                id,
                entity: session.entity.to_string(),
                instance: Fence::run(session.entity.clone(), session.client).to_string(),
                mount: printable(&session.place, 256),
                state: state.into(),
                last_heard_ms: self.now.since(session.heard).as_millis() as u64,
                read_only: session.read_only,
                num_caps: self.holds.count(id) as u64,
                num_writing: written.len() as u64,
                writing,
            });
        }
        (list.locks, list.locks_omitted) = self.list_locks(None);
        self.name_files(Subject::Listing(caller, list), out);
    }

    /// The locks to list, and how many more there are. Those of contended files come first.
    pub(super) fn list_locks(&self, only: Option<u64>) -> (Vec<Lock>, u64) {
        let contended: BTreeSet<u64> = self.locks.waiting().map(|(_, lock)| lock.ino).collect();
        let held = self.locks.held().map(|(id, lock)| (false, id, lock));
        let waiting = self.locks.waiting().map(|(id, lock)| (true, id, lock));
        let mut all: Vec<(bool, u64, &FsLock)> = held.chain(waiting).collect();
        all.retain(|(.., lock)| only.is_none_or(|ino| ino == lock.ino));
        all.sort_by_key(|&(waiting, _, lock)| (!contended.contains(&lock.ino), lock.ino, waiting));
        let listed = |&(waiting, client, lock): &(bool, u64, &FsLock)| Lock {
            filesystem: self.name.clone(),
            client,
            file: File { ino: lock.ino, path: None },
            api: if lock.flock { "flock" } else { "fcntl" }.into(),
            kind: if lock.kind == FsLockKind::Write as i32 { "write" } else { "read" }.into(),
            start: lock.start,
            end: Some(lock.end).filter(|&end| end < i64::MAX as u64),
            pid: lock.pid,
            waiting,
        };
        let omitted = all.len().saturating_sub(LOCKS_MAX) as u64;
        (all.iter().take(LOCKS_MAX).map(listed).collect(), omitted)
    }
}
