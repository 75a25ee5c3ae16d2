//! Scrub: do all copies agree? Deep scrub: can every block still be read?
//!
//! ```text
//!   first pass: every member describes the chunk's objects (build), while writes go on
//!      |                     | one has come
//!      |                     v
//!      |       second pass: writes wait, and the members read what has changed
//!      v                     v
//!   compare ----> errors counted, told; with repair: bad copies become missing ones
//!      |          and recovery replaces them
//!      v next chunk, until the PG's end
//! ```
//!
//! A scrub runs while the PG is clean, one PG of an OSD at a time. Each chunk is a unit of the OSD's
//! budget. A scrub that is interrupted, or meets a pause, goes on from its last chunk if this OSD is
//! still the primary. In a coded PG, and before level 4, writes wait during a single pass.

mod build;
mod compare;
mod cursor;
mod schedule;

use crate::backfill::families;
use crate::log::{Missing, encode_version, persist};
use crate::pg::shared::{Admission, Task};
use crate::pg::state::scrub::{Chunk, Pass, Run};
use crate::pg::{Pg, PgContext};
use bytes::Bytes;
use compare::{Copies, Verdict};
use nacre_admin::osd_daemon::pg::{Scheduled, ScrubKind};
use nacre_extension::{SecondPass, carrier};
use nacre_maps::Flag;
use nacre_store::ObjectStore;
use nacre_types::{EVersion, Instant, Needs, ObjectId, OsdId, mutant};
use nacre_types::{Feature, buggify, reached};
use nacre_wire::messages::{LogLevel, ScrubMap, ScrubRequest};
use nacre_wire::{ObjectName, Transaction};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Objects whose writes wait at once.
const CHUNK_OBJECTS: usize = 32;
/// The same where their data is read.
const DEEP_CHUNK_OBJECTS: usize = 4;
/// How often a PG that is due and may not yet run looks again.
const RETRY: Duration = Duration::from_secs(5);
/// A chunk that takes longer is given up, so that writes go on.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(30);
/// The same for a pass that holds no writes. On a hard disk, an object's snapshots can take minutes.
const FIRST_PASS_TIME_MAX: Duration = Duration::from_secs(1800);

impl Pg {
    /// The interval ended. What was found and wanted stays; what ran is wanted again.
    pub(crate) fn scrub_reset(&mut self, ctx: &mut PgContext<'_>) {
        self.scrub.interrupt();
        ctx.shared.budget.finish(ctx.now, (self.id, Task::Scrub));
        ctx.requests.kick.extend(ctx.shared.scrub_ended(self.id));
    }

    /// One object contradicts itself or its family: that is told and shown, and stops nothing else.
    pub(crate) fn note_inconsistent(
        &mut self,
        ctx: &mut PgContext<'_>,
        object: &ObjectId,
        why: &str,
    ) {
        if self.scrub.note_inconsistent(object) {
            ctx.log(
                LogLevel::Error,
                format!("PG {}: {object} is inconsistent: {why}; skipped", self.id),
            );
            ctx.requests.report.insert(self.id);
        }
    }

    pub(crate) fn scrub_deadline(&self) -> Option<Instant> {
        Some(self.scrub.next_try().max(Instant(1)))
    }

    /// What a scrub that runs, is wanted or is due waits for, and since when.
    pub(crate) fn scrub_wait(&self, ctx: &PgContext<'_>) -> Option<(Instant, Needs)> {
        let scrub = &self.scrub;
        if let Some(Run { chunk: Some(chunk), .. }) = scrub.run() {
            return Some((chunk.began, Needs::ScrubMaps(chunk.waiting.iter().copied().collect())));
        }
        let held = ctx.map.flags().contains(Flag::NoScrub);
        if !scrub.is_ordered() && held && (scrub.is_wanted() || scrub.is_due(ctx.wall_ms)) {
            return Some((scrub.wanted_since(), Needs::Flag(Flag::NoScrub.as_str().into())));
        }
        if let Some(needs) = &scrub.deferral {
            return Some((scrub.wanted_since(), needs.clone()));
        }
        let holder = ctx.shared.scrub_holder();
        let needs = match holder {
            _ if !scrub.is_wanted() => return None,
            _ if !self.clean => Needs::Clean,
            holder if holder != Some(self.id) => Needs::ScrubSlot(holder),
            _ => Needs::Turn,
        };
        Some((scrub.wanted_since(), needs))
    }

    /// Starts what is due, sends again what is not answered.
    pub(crate) fn scrub_tick(&mut self, ctx: &mut PgContext<'_>) {
        let interval = ctx.config.tunables.resend_interval * 3;
        let Some(Run { chunk: Some(chunk), .. }) = self.scrub.run_mut() else {
            return self.scrub_advance(ctx);
        };
        let limit = if chunk.pass.holds_writes() { CHUNK_TIME_MAX } else { FIRST_PASS_TIME_MAX };
        if ctx.now.since(chunk.began) > limit {
            let whom: Vec<String> = chunk.waiting.iter().map(OsdId::to_string).collect();
            let text = format!("PG {}: scrub aborted, no reply from {}", self.id, whom.join(", "));
            ctx.log(LogLevel::Warning, text);
            self.scrub.give_up();
            self.scrub_reset(ctx);
            // The same chunk comes next, and writes to it must get most of the time.
            self.scrub.try_at(ctx.now + CHUNK_TIME_MAX * 4);
            return self.kick(ctx);
        }
        if ctx.now.since(chunk.asked) >= interval {
            chunk.asked = ctx.now;
            self.ask_members(ctx);
        }
    }

    /// Begins or goes on, where nothing else is to be done.
    pub(crate) fn scrub_advance(&mut self, ctx: &mut PgContext<'_>) {
        if self.scrub.run().is_some() {
            return self.next_chunk(ctx);
        }
        if ctx.now < self.scrub.next_try() {
            return;
        }
        self.scrub.try_at(ctx.now + RETRY);
        self.scrub.deferral = None;
        if !self.clean {
            return;
        }
        let Some((deep, repair)) = self.due(ctx) else { return };
        if let Some(restriction) = ctx.shared.budget.hours.restriction(ctx.wall_ms)
            && !self.scrub_is_urgent(ctx, deep)
        {
            self.scrub.deferral = Some(restriction.needs());
            // It may have been told that the slot is free, and must pass that on.
            return ctx.requests.kick.extend(ctx.shared.scrub_declined(self.id));
        }
        if !ctx.shared.may_scrub(self.id) {
            // Its turn may come at any time.
            self.scrub.try_at(ctx.now);
            return;
        }
        let members = self.members.acting.iter().copied().collect();
        self.scrub.begin(deep, repair, members, self.info.history.last_scrub_ms);
        self.recovery_changed(ctx);
        self.next_chunk(ctx);
    }

    fn next_chunk(&mut self, ctx: &mut PgContext<'_>) {
        let Some(run) = self.scrub.run() else { return };
        if run.chunk.is_some() {
            return;
        }
        let deep = run.deep;
        match ctx.admit(self.id, Task::Scrub, self.scrub_is_urgent(ctx, deep)) {
            Admission::Now(_) => {}
            Admission::Queued => return,
            Admission::Deferred(_) => {
                // It gives up the OSD's slot, because an urgent scrub of another PG may need that.
                self.scrub_reset(ctx);
                return self.recovery_changed(ctx);
            }
        }

        let max = match deep {
            _ if buggify("osd: small scrub chunk") => 1,
            true => DEEP_CHUNK_OBJECTS,
            false => CHUNK_OBJECTS,
        };
        let keys = self.key_range(ctx);
        let list = |store: &dyn ObjectStore| drop(families(store, &keys, &run.mark, b"", max));
        if !ctx.unit_has_rows((self.id, Task::Scrub), list) {
            return;
        }
        let end = match self.list_families(ctx, &run.mark, b"", max) {
            Ok((_, end)) => end,
            Err(error) => return self.recovery_store_failed(ctx, &error),
        };

        // Coding changes an object's data without changing its version.
        let may_repeat = ctx.map.has(Feature::ResumableScrub) && self.coding.rules.is_none();
        self.begin_pass(ctx, end, if may_repeat { Pass::First } else { Pass::Only });
    }

    fn begin_pass(&mut self, ctx: &mut PgContext<'_>, end: Bytes, pass: Pass) {
        let waiting: BTreeSet<OsdId> = self.members.acting.iter().copied().collect();
        let at_version = self.log.head();
        let (began, asked, maps) = (ctx.now, ctx.now, BTreeMap::new());
        let missing = self.peers.values().map(|peer| &peer.missing).chain([&self.missing]);
        let lacked = missing.flat_map(|set| set.iter().map(|(object, _)| object.clone())).collect();
        if let Some(run) = self.scrub.run_mut() {
            run.chunk = Some(Chunk { end, pass, began, asked, at_version, waiting, lacked, maps });
        }
        self.ask_members(ctx);
    }

    fn ask_members(&mut self, ctx: &mut PgContext<'_>) {
        let Some(Run { id, deep, mark, chunk: Some(chunk), .. }) = self.scrub.run() else { return };
        let request = ScrubRequest {
            interval: self.interval().0,
            after: mark.clone(),
            end: chunk.end.clone(),
            deep: *deep,
            scrub: *id,
            at_version: encode_version(chunk.at_version),
        };
        let second = match chunk.pass {
            Pass::Second { first } => Some(SecondPass { first }),
            Pass::First | Pass::Outdated | Pass::Only => None,
        };
        for osd in chunk.waiting.clone() {
            if osd == self.me {
                self.on_scrub_request(ctx, osd, &request, second);
                continue;
            }
            let mut packet = ctx.packet(request.clone()).on(self.id);
            if let Some(second) = second {
                packet = carrier::attach(packet, second, ctx.map.level())
                    .expect("a chunk has two passes only at a level that knows them");
            }
            self.send_packet(ctx, osd, packet);
        }
    }

    /// Whether a write to the object must wait for the chunk it is in. If it need not, the chunk's
    /// pass is outdated from now on.
    pub(crate) fn scrub_holds(&mut self, object: &ObjectId) -> bool {
        let run = self.scrub.run_mut().filter(|run| run.covers(&object.head()));
        let Some(chunk) = run.and_then(|run| run.chunk.as_mut()) else { return false };
        if chunk.pass == Pass::First && !mutant!(ScrubPassUnrepeated) {
            chunk.pass = Pass::Outdated;
        }
        chunk.pass.holds_writes()
    }

    pub(crate) fn on_scrub_map(&mut self, ctx: &mut PgContext<'_>, from: OsdId, map: &ScrubMap) {
        let mut objects = BTreeMap::new();
        for record in &map.objects {
            let Some(Ok(object)) = record.object.as_ref().map(ObjectName::decode) else { return };
            objects.insert(object, record.clone());
        }
        let Some(run) = self.scrub.run_mut().filter(|run| run.id == map.scrub) else { return };
        // An answer that was sent twice is of an earlier chunk: its objects are not of this one.
        let inside = objects.keys().all(|object| run.covers(object));
        let Some(chunk) = run.chunk.as_mut().filter(|chunk| inside && chunk.end == map.end) else {
            return;
        };
        if !chunk.waiting.remove(&from) {
            return;
        }
        chunk.maps.insert(from, objects);
        match (chunk.waiting.is_empty(), chunk.pass) {
            (false, _) => {}
            (true, Pass::Outdated) => self.repeat_chunk(ctx),
            (true, _) => self.compare_chunk(ctx),
        }
    }

    /// Begins the second pass. It has a new number, so that no reply to the first counts for it.
    fn repeat_chunk(&mut self, ctx: &mut PgContext<'_>) {
        reached("scrub: a chunk has a second pass");
        let id = self.scrub.next_id();
        let Some(run) = self.scrub.run_mut() else { return };
        let Some(chunk) = run.chunk.take() else { return };
        let first = std::mem::replace(&mut run.id, id);
        self.begin_pass(ctx, chunk.end, Pass::Second { first });
    }

    fn compare_chunk(&mut self, ctx: &mut PgContext<'_>) {
        let Some(run) = self.scrub.run_mut() else { return };
        let (repair, deep) = (run.repair, run.deep);
        let auto_repair = ctx.config.tunables.scrub_auto_repair && !run.is_recheck;
        let Some(chunk) = run.chunk.take() else { return };
        ctx.shared.budget.finish(ctx.now, (self.id, Task::Scrub));
        let names: BTreeSet<&ObjectId> = chunk.maps.values().flat_map(BTreeMap::keys).collect();
        run.objects += names.len() as u64;
        let last = chunk.end.is_empty();
        run.mark = chunk.end.clone();
        let (mut errors, mut repaired) = (0, 0);
        for object in names {
            let missing = |osd: &OsdId| match *osd == self.me {
                true => self.missing.contains(object),
                false => self.peers.get(osd).is_some_and(|peer| peer.missing.contains(object)),
            };
            if chunk.lacked.contains(object) || chunk.maps.keys().any(missing) {
                // Found bad meanwhile, and being recovered, or just recovered.
                continue;
            }
            let copies: Copies<'_> =
                chunk.maps.iter().map(|(&osd, map)| (osd, map.get(object))).collect();
            let logged =
                self.log.entries().rev().find(|entry| !entry.is_error() && entry.object == *object);
            let verdict = compare::judge(
                &copies,
                logged.map(|entry| (entry.version, entry.is_delete())),
                self.me,
            );
            if verdict.faults.is_empty() {
                continue;
            }
            errors += verdict.faults.len() as u64;
            self.scrub.note_damage(object);
            for (osd, fault) in &verdict.faults {
                let kind = if deep { "deep-scrub" } else { "scrub" };
                let text = format!("PG {}: {kind}: {object} on {osd}: {fault}", self.id);
                ctx.log(LogLevel::Error, text);
            }
            if !(repair || auto_repair && verdict.is_only_unreadable()) {
                continue;
            }
            if verdict.can_be_repaired() {
                repaired += verdict.bad.len() as u64;
                self.repair(ctx, object, &verdict);
            } else {
                let text = format!(
                    "PG {}: {object} cannot be repaired: no copy is known to be right",
                    self.id
                );
                ctx.log(LogLevel::Error, text);
            }
        }
        if let Some(run) = self.scrub.run_mut() {
            run.errors += errors;
            run.repaired += repaired;
        }
        self.kick(ctx);
        if last { self.finish_scrub(ctx) } else { self.store_scrub_cursor(ctx) }
    }

    /// Bad copies become missing ones; recovery replaces them by one whose checksums hold.
    fn repair(&mut self, ctx: &mut PgContext<'_>, object: &ObjectId, verdict: &Verdict) {
        let missing = match verdict.wanted {
            Some(version) => Missing::of(version, EVersion::ZERO),
            None => Missing::removal(self.log.head()),
        };
        for &osd in &verdict.bad {
            self.trust_nothing(osd, object);
            if osd == self.me {
                self.missing.add(object.clone(), missing);
                self.info.follow(&self.log, &self.missing);
                let mut t = Transaction::new(self.id);
                persist::add_missing(&mut t, object, &missing);
                ctx.submit_unwatched(t);
            } else if let Some(peer) = self.peers.get_mut(&osd) {
                peer.missing.add(object.clone(), missing);
            }
        }
    }

    /// Brings the error counts up to the PG's history.
    pub(crate) fn adopt_scrub_errors(&mut self) {
        let history = &self.info.history;
        self.scrub.adopt_errors(
            history.last_scrub_ms,
            history.scrub_errors,
            history.deep_scrub_errors,
        );
    }

    fn finish_scrub(&mut self, ctx: &mut PgContext<'_>) {
        self.adopt_scrub_errors();
        let is_ordered = self.scrub.is_ordered();
        let Some(run) = self.scrub.finish() else { return };
        self.scrub_shards(ctx, run.deep, is_ordered);
        self.scrub.try_at(if run.repaired > 0 { ctx.now } else { ctx.now + RETRY });
        self.scrub.forget_inconsistent();
        // This finds the clones that trimming had to leave, such as those that were inconsistent.
        self.trimming.repeats = true;
        ctx.requests.kick.extend(ctx.shared.scrub_ended(self.id));
        let kind = if run.deep { "deep-scrub" } else { "scrub" };
        let text = match run.errors {
            0 => format!("PG {}: {kind} ok, {} objects", self.id, run.objects),
            errors => format!(
                "PG {}: {kind} found {errors} errors in {} objects, {} copies to be repaired",
                self.id, run.objects, run.repaired
            ),
        };
        // After an automatic repair, health would show nothing of a disk that has begun to fail.
        if run.errors > 0 {
            ctx.shared.cluster_errors.push(text.clone());
        }
        ctx.log(if run.errors > 0 { LogLevel::Error } else { LogLevel::Info }, text);
        let history = &mut self.info.history;
        // The copies keep the counts of the latest scrub, also if this clock is behind.
        history.last_scrub_ms = ctx.wall_ms.max(history.last_scrub_ms + 1);
        let errors = self.scrub.stamp_errors(history.last_scrub_ms);
        if ctx.map.has(Feature::StoredScrubErrors) && !mutant!(ScrubErrorsUnstored) {
            (history.scrub_errors, history.deep_scrub_errors) = errors;
        }
        // In a coded PG, it counts only when the shards have been read too.
        if run.deep && self.coding.rules.is_none() {
            history.last_deep_scrub_ms = ctx.wall_ms;
        }
        // The new time voids the cursor of a scrub that was requested meanwhile, or has shards left.
        if self.scrub.is_wanted() || self.coding.is_deep_ordered {
            self.store_scrub_order(ctx);
        }
        self.store_scrub_times(ctx);
    }

    pub(crate) fn store_scrub_times(&mut self, ctx: &mut PgContext<'_>) {
        let mut t = Transaction::new(self.id);
        persist::info(&mut t, &self.info);
        ctx.submit_unwatched(t);
        self.share_history(ctx);
        self.recovery_changed(ctx);
    }

    /// A former primary passes a requested or interrupted scrub to the present one.
    pub(crate) fn hand_over_scrub(&mut self, ctx: &mut PgContext<'_>, primary: OsdId) {
        let shards = std::mem::take(&mut self.coding.wants_deep_survey).then_some(true);
        if ctx.map.has(Feature::ScrubHandover)
            && let Some(deep) = self.scrub.take_wanted().max(shards)
        {
            let interval = self.interval().0;
            self.send(ctx, primary, ScrubRequest { interval, deep, ..ScrubRequest::default() });
        }
    }

    pub(crate) fn take_over_scrub(&mut self, ctx: &mut PgContext<'_>, deep: bool) {
        self.scrub.want(ctx.now, deep, false);
        self.store_scrub_order(ctx);
        self.recovery_advance(ctx);
    }

    /// `pg scrub|deep-scrub|repair`, on the active primary.
    pub(crate) fn request_scrub(&mut self, ctx: &mut PgContext<'_>, kind: ScrubKind) -> Scheduled {
        self.scrub.want(ctx.now, kind != ScrubKind::Scrub, kind == ScrubKind::Repair);
        self.store_scrub_order(ctx);
        self.recovery_advance(ctx);
        Scheduled { pgid: self.id.into(), scheduled: kind }
    }
}
