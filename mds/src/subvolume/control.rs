//! Resizes an open subvolume, reports its usage, and decides when it closes.
//!
//! It runs between the machine's steps, so no mount or write can come between a check and its
//! consequence. The catalogue holds the size; while that changes, the smaller one is enforced.

use super::{Caller, check_rights, commit};
use crate::machine::Mds;
use crate::serve::Term;
use crate::storage::Storage;
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use nacre_admin::fs_clients::MdsCommand;
use nacre_admin::fs_snapshots::SnapshotCommand;
use nacre_admin::fs_tree::{SetSize, TreeCommand, Update, Usage};
use nacre_admin::subvolume::{shrink_refusal, shrinks};
use nacre_client::fs::Service;
use nacre_client::{Cluster, ErrorCode, Heard, OpError};
use nacre_types::{Instant, mutant};
use nacre_wire::Message;
use std::task::Context;
use std::time::Duration;

/// A subvolume closes after this long without a mount or a command.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// How often a changed usage goes to the monitors.
const REPORT_PERIOD: Duration = Duration::from_secs(30);
/// How long a close command counts. Its sender repeats it.
const CLOSE_VALID_FOR: Duration = Duration::from_secs(2);

/// A size on its way to the catalogue.
struct Resizing<'a> {
    caller: Caller,
    size: u64,
    committed: LocalBoxFuture<'a, ()>,
}

pub(crate) struct Control<'a> {
    cluster: &'a Cluster,
    storage: &'a Storage,
    service: &'a Service,
    term: &'a Term,
    size: u64,
    resizes: u64,
    resizing: Option<Resizing<'a>>,
    used_at: Instant,
    close_until: Instant,
    report_at: Instant,
    reported: Option<Update>,
    reporting: Option<LocalBoxFuture<'a, ()>>,
}

impl<'a> Control<'a> {
    /// Gives the machine its size, before its first step.
    pub fn new(
        cluster: &'a Cluster,
        storage: &'a Storage,
        service: &'a Service,
        term: &'a Term,
        size: u64,
        mds: &mut Mds,
    ) -> Control<'a> {
        mds.set_size(size);
        let now = cluster.now();
        Control {
            cluster,
            storage,
            service,
            term,
            size,
            resizes: 0,
            resizing: None,
            used_at: now,
            close_until: now,
            report_at: now + REPORT_PERIOD,
            reported: None,
            reporting: None,
        }
    }

    /// Executes or refuses a subvolume command. False if the packet is for the machine.
    pub fn intercepts(&mut self, heard: &Heard, mds: &mut Mds) -> bool {
        let Heard::Packet { from, packet } = heard else { return false };
        let Message::FsAdmin(admin) = &packet.message else { return false };
        let caller = Caller { session: from.session, seq: packet.request.seq };
        if self.storage.is_fenced(&from.entity, packet.request.client) {
            let refusal = OpError::new(ErrorCode::Fenced, "this client is on the blocklist");
            caller.reply(self.service, Err(refusal));
            return true;
        }
        let Some(command) = TreeCommand::parse(&admin.json) else {
            if SnapshotCommand::parse(&admin.json).is_some() {
                self.used_at = self.cluster.now();
            }
            // Monitoring must not keep a subvolume open.
            if let Ok(command) = MdsCommand::parse(&admin.json)
                && !matches!(command, MdsCommand::ListClients { .. } | MdsCommand::Top { .. })
            {
                self.used_at = self.cluster.now();
            }
            return false;
        };
        let result = match (check_rights(self.storage, &from.entity, &command), command) {
            (Err(refusal), _) => Err(refusal),
            (_, TreeCommand::CreateSnapshot { .. } | TreeCommand::RemoveSnapshot { .. }) => {
                return false;
            }
            _ if !mds.is_active() || self.cluster.now() >= self.term.speaks_until.get() => Err(
                try_again("the metadata server is starting, or has no contact with the monitors"),
            ),
            (_, TreeCommand::Usage {}) => usage(mds).map(|usage| usage.to_json()),
            (_, TreeCommand::Close {}) => self.begin_close(mds).map(|()| String::new()),
            (_, TreeCommand::Resize { .. }) if self.resizing.is_some() => {
                Err(try_again("another resize is in progress"))
            }
            (_, TreeCommand::Resize { size, no_shrink: true }) if shrinks(self.size, size) => {
                Ok(String::new())
            }
            (_, TreeCommand::Resize { size, .. }) => match self.begin_resize(caller, size, mds) {
                Ok(()) => return true,
                Err(refusal) => Err(refusal),
            },
        };
        caller.reply(self.service, result);
        true
    }

    fn begin_close(&mut self, mds: &Mds) -> Result<(), OpError> {
        let (fs, name) = self.term.name.split_once('/').unwrap_or_default();
        let reason = if mds.is_mounted() {
            format!(
                "is mounted by {}: unmount it, or evict the clients that `nacre fs client ls {fs} \
                 --subvolume {name}` lists. A container's mount namespace can keep a mount alive",
                mds.describe_mounts()
            )
        } else if mds.is_scrubbing() {
            format!("is being scrubbed: see `nacre fs scrub status {fs} --subvolume {name}`")
        } else {
            self.close_until = self.cluster.now() + CLOSE_VALID_FOR;
            return Ok(());
        };
        Err(OpError::new(ErrorCode::Busy, format!("subvolume '{name}' {reason}")))
    }

    fn begin_resize(&mut self, caller: Caller, size: u64, mds: &mut Mds) -> Result<(), OpError> {
        if shrinks(self.size, size) {
            let (used, reserved) = (usage(mds)?.bytes_used, mds.reserved_bytes());
            if used.saturating_add(reserved) > size && !mutant!(ShrinkUnchecked) {
                // This also ends the charge of files that were just removed.
                if !mds.take_back_reservations() {
                    return Err(try_again("its writers have not released their reservations"));
                }
                // This ends the round, so that the next attempt asks the writers again.
                mds.set_size(self.size);
                let (_, name) = self.term.name.split_once('/').unwrap_or_default();
                let text = shrink_refusal(name, size, used, reserved);
                return Err(OpError::new(ErrorCode::InvalidArgument, text));
            }
            mds.set_size(size);
        }
        self.resizes += 1;
        let (cluster, config) = (self.cluster, &self.term.config);
        let command = SetSize { tree: config.fs, run: config.run, seq: self.resizes, size };
        let committed = async move { commit(cluster, &command).await }.boxed_local();
        self.resizing = Some(Resizing { caller, size, committed });
        Ok(())
    }

    /// Drives the commands to the monitors.
    pub fn poll(&mut self, cx: &mut Context<'_>, mds: &mut Mds) {
        self.reporting.take_if(|report| report.poll_unpin(cx).is_ready());
        if let Some(done) = self.resizing.take_if(|one| one.committed.poll_unpin(cx).is_ready()) {
            self.size = done.size;
            mds.set_size(done.size);
            done.caller.reply(self.service, Ok(String::new()));
        }
    }

    /// Looks at the machine after its steps. If it is to be dropped now, returns the command that
    /// closes the subvolume afterwards.
    pub fn review(&mut self, mds: &Mds) -> Option<Update> {
        let now = self.cluster.now();
        if mds.is_mounted() || mds.is_scrubbing() {
            self.used_at = now;
        } else if mds.is_quiescent() && self.resizing.is_none() {
            let is_idle = now >= self.used_at + IDLE_AFTER && mds.is_written_back();
            if now < self.close_until || is_idle && mds.usage().is_some() {
                return Some(Update { close: true, ..self.update(mds) });
            }
        }
        if now >= self.report_at && self.reporting.is_none() {
            self.report_at = now + REPORT_PERIOD;
            let (cluster, update) = (self.cluster, self.update(mds));
            if self.reported.replace(update.clone()).as_ref() != Some(&update) {
                self.reporting = Some(async move { commit(cluster, &update).await }.boxed_local());
            }
        }
        None
    }

    fn update(&self, mds: &Mds) -> Update {
        let (tree, run) = (self.term.config.fs, self.term.config.run);
        let (bytes_used, files_used) = mds.usage().unzip();
        Update { tree, run, bytes_used, files_used, damaged: mds.is_damaged(), close: false }
    }
}

fn usage(mds: &Mds) -> Result<Usage, OpError> {
    let known = mds.usage().map(|(bytes_used, files_used)| Usage { bytes_used, files_used });
    known.ok_or_else(|| try_again("its usage is not known yet"))
}

fn try_again(reason: &str) -> OpError {
    OpError::new(ErrorCode::TryAgain, reason)
}
