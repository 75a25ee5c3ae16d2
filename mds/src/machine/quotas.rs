//! The machine's state for quotas: a subvolume's size, background work, and the exclusion of
//! level 1 clients, which neither enforce ACLs nor return reservations.

use super::counting::Counting;
use super::quota_commands::Commands;
use super::reservations::Reservations;
use super::{Effect, Mds, Purpose, Request, TICK};
use crate::event::Task;
use crate::place::Place;
use crate::record::{ROOT, TotalsRecord};
use crate::usage::{self, Accounting, Amount};
use crate::view::View;
use nacre_types::{Feature, Instant, Outbox};
use nacre_wire::messages::LogLevel;
use std::collections::BTreeMap;

/// In place of a session: the count of the tree.
pub(super) const COUNT: u64 = u64::MAX - 10;
/// In place of a session: the reservation of an inode is to be taken back.
pub(super) const RESERVATION: u64 = u64::MAX - 11;
/// In place of a session: an administrator's command.
pub(super) const COMMAND: u64 = u64::MAX - 12;
/// In place of a session: the subvolume is about to shrink.
pub(super) const SHRINK: u64 = u64::MAX - 13;

#[derive(Debug, Default)]
pub(super) struct Quotas {
    subvolume_bytes: Option<u64>,
    excludes_old_clients: bool,
    /// Requests that wait for that, each with its error should it fail.
    awaiting_level: Vec<(Request, u32)>,
    /// Why it last failed.
    pub(super) level_refusal: String,
    /// What each batch that is not durable frees under a quota.
    freed: BTreeMap<u64, Amount>,
    next_look: Option<Instant>,
    pub(super) counting: Counting,
    pub(super) reservations: Reservations,
    pub(super) commands: Commands,
}

impl Mds {
    /// Makes this tree a subvolume whose root has a quota of `bytes`, or none for 0.
    pub fn set_size(&mut self, bytes: u64) {
        (self.quotas.subvolume_bytes, self.quotas.excludes_old_clients) = (Some(bytes), true);
        self.quotas.reservations.forget((SHRINK, 0));
    }

    /// The bytes, and the files and directories, in the tree. `None` until they are known.
    pub fn usage(&self) -> Option<(u64, u64)> {
        self.root_totals().map(|totals| (totals.used().bytes, totals.used().files))
    }

    /// The bytes that writers may add without asking.
    pub fn reserved_bytes(&self) -> u64 {
        self.root_totals().map_or(0, |totals| totals.reserved.saturating_add(self.margin_bytes()))
    }

    /// The [margin](super::margin), which only a subvolume has.
    pub(super) fn margin_bytes(&self) -> u64 {
        self.quotas.subvolume_bytes.map_or(0, |_| self.margin.bytes())
    }

    fn root_totals(&self) -> Option<TotalsRecord> {
        let mut view = View::new(&self.table, &self.holds, 0, self.wall_ns, self.hash_key);
        let is_known = self.is_active() && !self.is_reclaiming() && usage::is_counted(&mut view);
        usage::shown_totals(&mut view, ROOT).ok().filter(|_| is_known)
    }

    /// What a new view has to know.
    pub(super) fn accounting(&self) -> Accounting {
        let undurable = self.quotas.freed.range(self.durable + 1..).map(|(_, freed)| *freed);
        Accounting {
            subvolume_bytes: self.quotas.subvolume_bytes,
            margin: self.margin_bytes(),
            excludes_old_clients: self.quotas.excludes_old_clients,
            has_ctime_floor: self.level.has(Feature::SnapshotControl),
            scarce: self.quotas.reservations.scarce(),
            undurably_freed: undurable.fold(Amount::default(), Amount::plus),
            ..Accounting::default()
        }
    }

    pub(super) fn note_freed(&mut self, freed: Amount) {
        if freed != Amount::default() {
            let sum = self.quotas.freed.entry(self.open_batch()).or_default();
            *sum = sum.plus(freed);
        }
    }

    /// Runs at each step, before its requests.
    pub(super) fn look_at_quotas(&mut self, out: &mut Outbox<Effect>) {
        self.answer_quota_commands(out);
        let is_due = self.quotas.next_look.is_none_or(|at| at <= self.now);
        if !is_due || !self.head_level.has(Feature::FsQuotas) {
            return;
        }
        let root = Place::of_inode(ROOT);
        if self.quotas.next_look.replace(self.now + TICK / 2).is_none()
            && !self.table.is_loaded(root)
        {
            self.load(root, out);
        }
        self.quotas.freed = self.quotas.freed.split_off(&(self.durable + 1));
        self.resume_counting(out);
        self.look_at_reservations(out);
    }

    /// Has the monitors refuse level 1 clients, and then runs the request again.
    pub(super) fn require_level(&mut self, request: Request, errno: u32, out: &mut Outbox<Effect>) {
        self.quotas.awaiting_level.push((request, errno));
        if self.quotas.awaiting_level.len() == 1 {
            match self.check_client_levels() {
                Ok(()) => self.start_task(
                    Purpose::RequireLevel,
                    Task::RequireLevel { run: self.config.run },
                    out,
                ),
                refused => self.level_required(refused, out),
            }
        }
    }

    fn check_client_levels(&self) -> Result<(), String> {
        let refusal = |client| format!("{client} runs an earlier release: upgrade or unmount it");
        self.old_client().map(refusal).map_or(Ok(()), Err)
    }

    pub(super) fn level_required(&mut self, result: Result<(), String>, out: &mut Outbox<Effect>) {
        let waiting = std::mem::take(&mut self.quotas.awaiting_level);
        let Err(why) = result.and_then(|()| self.check_client_levels()) else {
            self.quotas.excludes_old_clients = true;
            return self.ready.extend(waiting.into_iter().map(|(request, _)| request));
        };
        let text = format!("cannot enable ACLs and quotas in '{}': {why}", self.name);
        if self.quotas.level_refusal != text {
            self.quotas.level_refusal.clone_from(&text);
            out.push(Effect::ClusterLog { level: LogLevel::Warning, text });
        }
        waiting.into_iter().for_each(|(request, errno)| self.refuse(request, errno, 0));
    }
}
