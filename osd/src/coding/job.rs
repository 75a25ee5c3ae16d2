//! Runs the backlog, one job at a time: plan, read, upload, and switch the maps.
//!
//! Writes never wait for a job. It works on what it has read, and `switch` leaves out whatever has
//! changed since. [`JobStage`] has the diagram.

use super::POLL;
use super::upload::{NewShard, NewStripe};
use crate::objects::stored::usable_version;
use crate::objects::stripes::{Move, Plan, Pressure, Rules, Situation, plans};
use crate::pg::state::coding::{Fetch, Gather, Job, JobStage, Owner, is_rebuild};
use crate::pg::{Pg, PgContext};
use crate::token::PgRows;
use nacre_erasure::{Stripe, digest};
use nacre_maps::Flag;
use nacre_store::StoreError;
use nacre_types::{EVersion, Feature, Instant, ObjectId, reached};
use std::time::Duration;

/// The hashes that one turn looks at.
const PLANS_MAX: usize = 16;
/// How long a job may take from the end of its reads to the switch.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Recoding pauses when condemned shards have waited this long for the monitors.
const DELETION_WAIT_MAX: Duration = Duration::from_secs(30);
/// When a hash is tried again after its job has failed, or was not allowed to run.
const RETRY: Duration = Duration::from_secs(5);
/// Scattered overwrites do not leave so much to free, as a trim or the removal of a snapshot does.
const LARGE_GAIN_BYTES: u64 = 1 << 20;

/// The shards that a repair has read or decoded, for their new holders. `None` unless each has the
/// digest that the map records for it (E2).
fn copies(stripe: Stripe, moves: &[Move], fetch: &Fetch) -> Option<NewStripe> {
    // A parity shard is stored with the checksums of all data blocks. They come with any parity
    // shard that was read. If none was, the new one was computed from all data shards.
    let mut data_crcs = fetch.data_crcs.clone();
    if data_crcs.is_empty() {
        data_crcs.extend((0..stripe.k).filter_map(|at| fetch.data(at)).flat_map(|it| &it.crcs));
    }
    let has_all_crcs = data_crcs.len() == stripe.k * stripe.rows();

    let mut shards = Vec::new();
    for &Move { at, to } in moves {
        let data = fetch.data(at)?.clone();
        let is_parity = at >= stripe.k;
        if digest(&data.crcs) != stripe.shards[at].digest || is_parity && !has_all_crcs {
            return None;
        }
        shards.push(NewShard { at, holder: to, data });
    }
    Some(NewStripe { stripe, shards, data_crcs, is_repair: true })
}

impl Pg {
    /// Ends the job if it is ready, and starts the next one if it is due.
    pub(super) fn advance_job(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
    ) -> Result<(), StoreError> {
        let result = self.finish_job(ctx, rules).and_then(|()| self.start_job(ctx, rules));
        let Err(StoreError::Corrupt(_)) = result else { return result };

        // A scrub reports the damaged object. It must not keep the other hashes waiting.
        let running = self.coding.job.as_ref().map(|job| job.hash);
        if let Some(hash) = running.or(self.coding.backlog.first().map(|(_, hash)| hash)) {
            self.coding.backlog.take(hash);
        }
        self.drop_job(ctx);
        self.coding.wake(ctx.now + POLL);
        Ok(())
    }

    fn start_job(&mut self, ctx: &mut PgContext<'_>, rules: &Rules) -> Result<(), StoreError> {
        if self.coding.backlog.take_overflow() | self.coding.backlog.end_rest(ctx.now) {
            self.survey_soon(ctx.now);
        }

        for _ in 0..PLANS_MAX {
            let Some((due, first)) = self.due_hash(ctx.now) else {
                // This PG needs no place now, so the next one in the queue gets a turn.
                if ctx.shared.jobs.withdraw(self.id) {
                    ctx.requests.kick.extend(ctx.shared.jobs.next());
                }
                return Ok(());
            };

            // A pause holds back what neither restores redundancy nor may relieve a full OSD.
            let is_restricted = ctx.shared.budget.hours.restriction(ctx.wall_ms).is_some()
                && !self.is_nearfull(ctx);
            let rebuild = is_restricted.then(|| self.hash_despite_pause(ctx.now));
            let is_paused = rebuild == Some(None);
            let (due, first) = rebuild.flatten().unwrap_or((due, first));
            if is_paused && ctx.shared.jobs.withdraw(self.id) {
                ctx.requests.kick.extend(ctx.shared.jobs.next());
            }

            // Coding what clients overwrite is part of the cost of their writes, and must keep up.
            // Such a job therefore also runs if the throttle has no place for the first one.
            let is_throttled = !is_paused && ctx.shared.may_start_job(self.id, due, ctx.now);
            let hash = match self.coding.backlog.first_pressing(ctx.now) {
                _ if is_throttled => first,
                Some(pressing) if ctx.shared.jobs.may_overtake(due) => pressing,
                _ => break,
            };

            if !is_rebuild(due) && self.awaits_deletions(ctx) {
                break;
            }

            // A plan needs the maps of all objects that share a stripe.
            if self.misses_hash(hash) {
                self.coding.backlog.set_due(hash, ctx.now + RETRY / 10);
                continue;
            }

            let rows = self.plan_rows(rules, hash);
            if !self.step_has_rows(ctx, PgRows::Job, |store| drop(rows.rehearse(store))) {
                return Ok(());
            }

            // A job that has to wait must not hold up one that may free the space for it.
            let planned = self.plans_for(ctx, rules, hash)?;
            let has_work = !planned.is_empty();
            match planned.into_iter().find(|plan| self.may_run_plan(ctx, rules, hash, plan)) {
                Some(plan) => self.begin_job(ctx, hash, plan, is_throttled),
                None if has_work => self.coding.backlog.set_due(hash, ctx.now + RETRY),
                None => self.dequeue(ctx, hash),
            }
        }

        self.coding.wake(ctx.now + POLL);
        Ok(())
    }

    /// The first hash of the backlog, if a job for it could start now.
    fn due_hash(&mut self, now: Instant) -> Option<(Instant, u32)> {
        if self.coding.job.is_some() {
            return None;
        }

        let (due, hash) = self.coding.backlog.first()?;
        if due > now {
            self.coding.wake(due);
            return None;
        }
        Some((due, hash))
    }

    /// A rebuild, or defragmenting that an administrator waits for. Moves stay paused beside that.
    fn hash_despite_pause(&self, now: Instant) -> Option<(Instant, u32)> {
        let backlog = &self.coding.backlog;
        let ordered = || self.coding.defragment_ordered_at.and_then(|_| backlog.first_plain(now));
        backlog.first_degraded(now).or_else(ordered)
    }

    /// There are none if the hash needs no job, or has a damaged object.
    fn plans_for(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        hash: u32,
    ) -> Result<Vec<Plan>, StoreError> {
        let Some(sharers) = self.sharers(ctx, hash)? else { return Ok(Vec::new()) };
        let Some(entry) = self.coding.backlog.get_mut(hash) else { return Ok(Vec::new()) };

        // The plan covers everything that was written so far.
        entry.written = 0;
        let (lost, tried) = (entry.lost.clone(), entry.tried.clone());
        let is_forced = std::mem::take(&mut entry.is_forced);

        let mut situation = self.situation(ctx, &lost, &tried);
        if is_forced && situation.pressure.is_tight {
            situation.pressure = Pressure::MAX;
        }
        match plans(ctx.store, &ctx.map, rules, &sharers, &situation) {
            Err(StoreError::Corrupt(_)) => Ok(Vec::new()),
            planned => planned,
        }
    }

    pub(super) fn situation<'a>(
        &'a self,
        ctx: &PgContext<'_>,
        lost: &'a [u64],
        tried: &'a [u64],
    ) -> Situation<'a> {
        Situation {
            lost,
            tried,
            members: &self.members.acting,
            pressure: self.pressure(ctx),
            may_share: self.may_share(ctx),
            defragment_before_ms: self.coding.defragment_before_ms,
        }
    }

    /// Lets a hash go early if its jobs free space that is needed.
    pub(super) fn hurry_for_gain(&mut self, ctx: &PgContext<'_>, hash: u32, planned: &[Plan]) {
        let pressure = self.pressure(ctx);
        let gain_bytes = planned.iter().map(Plan::gain_bytes).sum();

        // A hash that clients are writing gets its job after their next batch, so those jobs come at the
        // pace of the writes. A survey would start all at once, and stall the writers for seconds.
        let is_written = self.coding.backlog.get_mut(hash).is_some_and(|entry| entry.written > 0);
        let may_wait = is_written && gain_bytes < LARGE_GAIN_BYTES && pressure != Pressure::MAX;
        if gain_bytes > 0 && pressure.is_tight && !may_wait {
            self.coding.backlog.hurry(hash, gain_bytes);
        }
    }

    /// Takes a hash out of the backlog. After the last repair, a survey shows that the PG is clean.
    fn dequeue(&mut self, ctx: &PgContext<'_>, hash: u32) {
        if self.coding.backlog.get_mut(hash).is_some_and(|entry| !entry.tried.is_empty()) {
            // The census must show what is left.
            self.survey_soon(ctx.now);
            return self.coding.backlog.rest(hash, ctx.now);
        }

        let was_repair = self.coding.backlog.take(hash).is_some_and(|entry| entry.is_repair);
        if was_repair && !self.coding.backlog.has_repairs() {
            self.survey_within(ctx.now, self.coding.survey_took);
        }
    }

    fn may_run_plan(&mut self, ctx: &PgContext<'_>, rules: &Rules, hash: u32, plan: &Plan) -> bool {
        if let Some(osd) = self.lacks_room_for(ctx, rules, plan) {
            self.coding.too_full = Some(osd);
            return false;
        }

        if let Plan::Recode(recode) = plan {
            // A recode leaves garbage, which must not pile up while the monitors are away.
            if self.are_deletions_stuck(ctx.now) || self.outruns_reports(ctx, rules, recode) {
                return false;
            }
            let shares = recode.profile.is_none() && recode.is_shared && !recode.is_rescue;
            if shares && !self.may_share(ctx) {
                return false;
            }
            // This copy may be the wrong one, and a recode would put it in place of all others.
            if self.scrub.doubts(hash) {
                // Blocks without parity must not wait for the next scheduled scrub to clear them.
                if recode.is_rescue && self.scrub.has_nameless_errors() && !self.scrub.is_busy() {
                    self.scrub.want(ctx.now, true, false);
                }
                return false;
            }
        }

        // To the operator, a move is backfill, and all other work is recovery.
        let flags: &[Flag] = match plan {
            Plan::Replace { is_degraded: false, .. } => &[Flag::NoBackfill, Flag::NoRebalance],
            _ => &[Flag::NoRecover],
        };
        !flags.iter().any(|&flag| ctx.map.flags().contains(flag))
    }

    /// Whether shared blocks may go to the replicas. A member that is away or behind would later get a
    /// copy of them for each of their users. Below level 4, every member gets those anyway.
    pub(super) fn may_share(&self, ctx: &PgContext<'_>) -> bool {
        let are_all_up = || ctx.map.pg_members(self.id).iter().all(|&osd| ctx.map.is_up(osd));
        !ctx.map.has(Feature::CodedUpkeep) || self.clean && are_all_up()
    }

    pub(super) fn are_deletions_stuck(&self, now: Instant) -> bool {
        let garbage = &self.coding.garbage;
        !garbage.condemned.is_empty() && now > garbage.progress_at + DELETION_WAIT_MAX
    }

    fn begin_job(&mut self, ctx: &mut PgContext<'_>, hash: u32, plan: Plan, is_throttled: bool) {
        assert!(self.coding.job.is_none(), "a PG runs one job at a time");

        // The job's own bytes are noted below, and must not lower its limits.
        let limit = |osd| Some((osd, self.limit_of_job(ctx, &plan, osd)?));
        let limits = plan.receivers().into_iter().filter_map(limit).collect();

        match &plan {
            Plan::Replace { user, stripe, moves, .. } => {
                let wanted = moves.iter().map(|it| it.at).collect();
                let fetch = Fetch::new(stripe, 0..stripe.rows(), wanted);
                self.gather(ctx, Owner::Job, 0, user, Vec::new(), vec![fetch]);
            }
            Plan::Recode(recode) => {
                let local_ranges = recode.replicated.ranges(recode.window).collect();
                let fetches = recode.stripes.iter().flat_map(|it| Fetch::of_blocks(it, it.used));
                let fetches = fetches.map(|fetch| Fetch { is_rescue: recode.is_rescue, ..fetch });
                if !recode.stripes.is_empty() {
                    ctx.shared.reclaim.note_written(ctx.now, recode.blocks().bytes());
                }
                self.gather(ctx, Owner::Job, 0, &recode.user, local_ranges, fetches.collect());
            }
        }

        ctx.shared.jobs.started(self.id);
        ctx.requests.kick.extend(ctx.shared.jobs.next());
        if is_throttled {
            ctx.shared.throttle.object_started(ctx.now);
        }

        let expires = ctx.now + TIME_MAX;
        self.coding.job =
            Some(Job::reading(hash, (plan, limits), is_throttled, self.log.head(), expires));
    }

    /// The job has all its blocks. They go to holders, or wait to be written to the replicas.
    pub(super) fn on_job_read(&mut self, ctx: &mut PgContext<'_>, mut gather: Gather) {
        let Some(rules) = self.coding.rules.clone() else { return };
        let Some(job) = &mut self.coding.job else { return };

        // Reading around bad sectors can take long, so that time does not count.
        job.expires = ctx.now + TIME_MAX;

        if let Plan::Recode(recode) = &mut job.plan
            && recode.is_rescue
        {
            let stripe = &mut recode.stripes[0];
            stripe.used = gather.keep_readable();
            if stripe.used.is_empty() {
                let tried = self.coding.backlog.get_mut(job.hash).map(|entry| &mut entry.tried);
                tried.into_iter().for_each(|tried| tried.push(stripe.shards[0].id));
                self.drop_job(ctx);
                return self.kick(ctx);
            }
            reached("erasure: rescued");
        }

        let new = match &job.plan {
            Plan::Replace { stripe, moves, .. } => {
                copies(stripe.clone(), moves, &gather.fetches[0])
            }
            Plan::Recode(recode) if recode.profile.is_some() => {
                let may_lack = recode.receivers.len() < rules.targets.len();
                let blocks = recode.blocks();
                NewStripe::encode(ctx, (&rules, may_lack), recode.window, blocks, &gather.packed())
            }
            Plan::Recode(_) => {
                job.enter(JobStage::Buffered(gather.packed()));
                return self.kick(ctx);
            }
        };
        let Some(new) = new else { return self.fail_job(ctx) };

        job.enter(JobStage::Uploading);
        self.upload(ctx, &rules, Owner::Job, &gather.object, new);
    }

    /// The job could not read this OSD's replica.
    pub(super) fn job_read_failed(
        &mut self,
        ctx: &mut PgContext<'_>,
        object: &ObjectId,
        error: &StoreError,
    ) {
        let version = usable_version(ctx.store, object).unwrap_or_default();
        let is_unchanged = self.coding.job.as_ref().is_some_and(|job| version <= job.read_at);
        self.fail_job(ctx);

        // The error shows a bad copy only if the object is still the one that was read. Recovery
        // must not replace it under a client's operation.
        let exists = version != EVersion::ZERO;
        let is_idle = self.pipeline.queue(&object.head()).is_none();
        if exists && is_unchanged && is_idle {
            self.recover_bad_copy(ctx, object, error);
        }
    }

    fn finish_job(&mut self, ctx: &mut PgContext<'_>, rules: &Rules) -> Result<(), StoreError> {
        let Some(job) = self.coding.job.as_ref().filter(|job| job.is_ready_to_switch()) else {
            return Ok(());
        };
        let hash = job.hash;

        // The job does not wait for a missing object: recovery may need its place in the throttle.
        if ctx.now >= job.expires || self.misses_hash(hash) {
            self.fail_job(ctx);
            return Ok(());
        }

        let recode = match &job.plan {
            Plan::Recode(recode) if ctx.store.has_slow_index() => Some(recode.clone()),
            Plan::Recode(_) | Plan::Replace { .. } => None,
        };
        let rows = self.plan_rows(rules, hash);
        if !self.step_has_rows(ctx, PgRows::Job, |it| rows.rehearse_switch(it, recode.as_ref())) {
            return Ok(());
        }

        // The switch is itself a write that changes the entry, so this copy is taken before it.
        let entry = self.coding.backlog.get_mut(hash).cloned().unwrap_or_default();
        if !self.switch_maps(ctx)? {
            self.coding.wake(ctx.now + POLL);
            return Ok(());
        }
        // A repair that was refused stays so, whatever else gets done.
        let was_repair = self.coding.job.as_ref().is_some_and(|job| job.plan.is_repair(rules));
        if was_repair || !self.coding.backlog.has_repairs() {
            self.coding.too_full = None;
        }
        let follow_ups = match self.coding.job.as_ref().map(|job| &job.plan) {
            Some(Plan::Recode(recode)) if recode.is_defragmenting => recode.stripes.len(),
            _ => entry.follow_ups.saturating_sub(1),
        };
        self.drop_job(ctx);

        // A hash that needs another repair keeps its place at the front.
        let next = self.plans_for(ctx, rules, hash)?;
        if entry.is_repair && next.iter().any(|plan| plan.is_repair(rules)) {
            return Ok(());
        }

        // Other work is due at once, unless clients have written meanwhile and may write again.
        self.dequeue(ctx, hash);
        if let Some(pool) = ctx.map.pool(self.id.pool).filter(|_| entry.written > 0) {
            self.coding.backlog.note_write(hash, entry.written, ctx.now, pool);
        } else if !next.is_empty() {
            self.coding.backlog.requeue(hash, &entry, follow_ups, ctx.now);
        }
        self.hurry_for_gain(ctx, hash, &next);
        Ok(())
    }

    /// Drops the job, and lets other hashes go before its next attempt.
    pub(super) fn fail_job(&mut self, ctx: &mut PgContext<'_>) {
        if let Some(job) = &self.coding.job {
            self.coding.backlog.set_due(job.hash, ctx.now + RETRY);
        }
        self.drop_job(ctx);
        self.coding.wake(ctx.now + POLL);
    }

    /// Every job ends here, and releases its places, its reads and its pins.
    pub(super) fn drop_job(&mut self, ctx: &mut PgContext<'_>) {
        ctx.shared.jobs.withdraw(self.id);
        let Some(job) = self.coding.job.take() else { return };

        ctx.shared.jobs.ended(ctx.now);
        ctx.requests.kick.extend(ctx.shared.jobs.next());
        if job.is_throttled {
            ctx.shared.throttle.object_finished(ctx.now);
        }

        self.coding.gathers.retain(|_, gather| gather.owner != Owner::Job);
        self.end_upload(Owner::Job);
    }
}
